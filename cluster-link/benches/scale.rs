//! Per-node costs in a very large cluster, printed as `name value` lines.
//!
//! `cargo bench -p cluster-link --bench scale -- [FILTERS]`: the total of exact filters on 20 peers
//! (100,000,000).
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::cast_precision_loss,
    reason = "a benchmark reads the clock and its arguments, and prints"
)]

#[path = "fleet/peers.rs"]
mod fleet;
#[path = "../tests/gossip/world.rs"]
#[expect(dead_code, reason = "the tests need more of it")]
mod world;

use std::hint::black_box;
use std::time::{Duration, Instant as Clock};

use cluster_link::interest::{InterestEntry, Wanted};
use cluster_link::membership::Event;
use cluster_link::{Peer, PeerSet};
use wire_message::TopicRef;

use fleet::{PEERS, SEED, hash, learn, nothing, tell, text};
use world::World;

/// Bits that tell filters and nodes apart, as in the broker.
const PRECISION: u32 = 38;

/// Iterations of each timed operation.
const TIMES: u64 = 1_000_000;

const GOSSIPERS: usize = 100;

/// Virtual time over which idle gossip traffic is measured.
const REST: Duration = Duration::from_mins(10);

fn main() {
    let mut numbers = std::env::args().filter_map(|text| text.parse::<u64>().ok());
    let filters = numbers.next().unwrap_or(100_000_000);
    interest(filters);
    gossip();
}

fn say(name: &str, value: f64) {
    println!("{name} {value}");
}

/// Mean nanoseconds for each of `count` operations.
fn nanoseconds(count: u64, act: impl FnOnce()) -> f64 {
    let start = Clock::now();
    act();
    start.elapsed().as_secs_f64() * 1e9 / count as f64
}

/// Bytes that `act` leaves allocated.
fn bytes_left(act: impl FnOnce()) -> f64 {
    allocation_counter::measure(act).bytes_current as f64
}

fn interest(filters: u64) {
    let (mut interest, mut announcers) = (nothing(PRECISION), Vec::new());
    let each = filters / u64::from(PEERS);
    // Load in bulk, as a joining node does, which is cheaper per filter.
    let bytes = bytes_left(|| announcers = learn(&mut interest, each, each));
    let known = interest.len() as f64;
    say("filters", known);
    say("filters_nodes", f64::from(PEERS));
    say("filter_bytes", bytes / known);

    let (mut wanted, mut buffer) = (Wanted::default(), String::new());
    let step = (each * u64::from(PEERS) / TIMES).max(1);
    let look_up = || {
        for number in 0..TIMES {
            text(number * step, &mut buffer);
            let topic = TopicRef::new(&buffer).expect("made without wildcards");
            wanted.peers = PeerSet::EMPTY;
            interest.lookup(topic, SEED.hash(buffer.as_bytes()), &mut wanted);
            black_box(&wanted);
        }
    };
    say("look_up_ns", nanoseconds(TIMES, look_up));
    let mut buffer = String::new();
    let change = || {
        for number in filters..filters + TIMES {
            announcers[0].change(true, InterestEntry::Exact(hash(number, &mut buffer)));
            tell(&mut interest, Peer(0), &mut announcers[0]);
        }
    };
    say("change_ns", nanoseconds(TIMES, change));
}

/// Measures gossip in virtual time with 1% datagram loss.
fn gossip() {
    let mut world = World::settled(1, GOSSIPERS);
    world.run(REST);
    let deaths = world.events.iter();
    let deaths = deaths.filter(|(_, _, event)| matches!(event, Event::Down(_)));
    say("gossip_nodes", GOSSIPERS as f64);
    say("gossip_wrong_deaths", deaths.count() as f64);
    let sent = world.sent as f64 / GOSSIPERS as f64 / REST.as_secs_f64();
    say("gossip_bytes_per_s", sent);
    world.nodes.remove(&(GOSSIPERS - 1));
    let noticed = world.run_until(Duration::from_mins(1), World::is_complete);
    say(
        "gossip_death_s",
        noticed.expect("a death is noticed").as_secs_f64(),
    );
}
