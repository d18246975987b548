//! Memory, lookup and update costs of the interest of 20 peers.
//!
//! `cargo bench -p cluster-link --bench interest -- [FILTERS] [PRECISION]`: the total of exact filters (20,000,000),
//! and the fingerprint precision in bits (36).
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::cast_precision_loss,
    reason = "a benchmark reads the clock and its arguments, and prints"
)]

#[path = "fleet/peers.rs"]
mod fleet;

use std::hint::black_box;
use std::time::Instant as Clock;

use cluster_link::interest::{InterestEntry, RemoteInterest, Wanted};
use cluster_link::{Peer, PeerSet};
use wire_message::TopicRef;

use fleet::{PEERS, SEED, hash, learn, nothing, tell, text};

const LOOKUPS: u64 = 1_000_000;

fn report(name: &str, count: u64, act: impl FnOnce()) {
    let start = Clock::now();
    act();
    let nanoseconds = start.elapsed().as_secs_f64() * 1e9 / count as f64;
    println!(
        "{name:<52} {nanoseconds:>7.0} ns each, {:>6.2} M/s",
        1e3 / nanoseconds
    );
}

/// Looks up `LOOKUPS` topics from `first` on, spread over all filters; how many peers want them.
fn look_up(interest: &RemoteInterest, first: u64, step: u64) -> u64 {
    let (mut wanted, mut buffer, mut found) = (Wanted::default(), String::new(), 0);
    for number in 0..LOOKUPS {
        text(first + number * step, &mut buffer);
        let topic = TopicRef::new(&buffer).expect("made without wildcards");
        wanted.peers = PeerSet::EMPTY;
        wanted.groups.clear();
        interest.lookup(topic, SEED.hash(buffer.as_bytes()), &mut wanted);
        found += wanted.peers.iter().count() as u64;
    }
    black_box(found)
}

fn main() {
    let mut numbers = std::env::args().filter_map(|text| text.parse::<u64>().ok());
    let filters = numbers.next().unwrap_or(20_000_000);
    let precision = numbers.next().unwrap_or(36);
    let precision = u32::try_from(precision).expect("a small number");
    let mut interest = nothing(precision);
    let (each, mut buffer) = (filters / u64::from(PEERS), String::new());
    println!("{filters} exact filters on {PEERS} peers, {precision} bits");

    let mut announcers = Vec::new();
    report("learn them (deltas of 50,000)", filters, || {
        announcers = learn(&mut interest, each, 50_000);
    });
    let bytes = interest.exact_bytes() as f64 / interest.len() as f64;
    println!("{:<52} {bytes:>7.2} bytes a filter and peer", "memory");

    report("look up a topic that one peer wants", LOOKUPS, || {
        assert!(look_up(&interest, 0, each * u64::from(PEERS) / LOOKUPS) >= LOOKUPS);
    });
    let mut mistaken = 0;
    report("look up a topic that nobody wants", LOOKUPS, || {
        mistaken = look_up(&interest, filters, 1);
    });
    let rate = mistaken as f64 / LOOKUPS as f64 / f64::from(PEERS) * 100.0;
    println!(
        "{:<52} {rate:>7.4} % of look-ups and peer",
        "false positives"
    );
    report(
        "the same without any filter: text, check and hash",
        LOOKUPS,
        || {
            look_up(&nothing(precision), filters, 1);
        },
    );

    let mut slowest = 0.0_f64;
    let mut change = |is_wanted, number| {
        announcers[3].change(is_wanted, InterestEntry::Exact(hash(number, &mut buffer)));
        let start = Clock::now();
        tell(&mut interest, Peer(3), &mut announcers[3]);
        slowest = slowest.max(start.elapsed().as_secs_f64() * 1e6);
    };
    report("a filter comes (delta of one)", LOOKUPS, || {
        (0..LOOKUPS).for_each(|number| change(true, filters + number));
    });
    report("a filter goes (delta of one)", LOOKUPS, || {
        (0..LOOKUPS).for_each(|number| change(false, filters + number));
    });
    println!("{:<52} {slowest:>7.0} us", "the slowest of them");
}
