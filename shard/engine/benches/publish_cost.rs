//! The cost of a publish, from the received bytes to the sent bytes.
//!
//! Publishes messages and prints the number of deliveries. `perf gate` counts the instructions inside the functions named
//! `counted_*` in a short and a long run; its scenarios are in perf/src/gate/catalogue.rs.
//!
//! ```sh
//! cargo run --release -p shard-engine --example engine_cost -- --messages 20000 --version 5 --shards 1
//! ```
//!
//! | option | default | |
//! | --- | --- | --- |
//! | `--messages N` | 20000 | messages published |
//! | `--connects N` | 0 | connects and disconnects instead of messages; prints the CONNACK count |
//! | `--version 4\|5` | 5 | MQTT 3.1.1 or 5.0 |
//! | `--shards 1\|2` | 1 | 2: publishers on one shard, subscribers on the other |
//! | `--spread N` | | N shards, with clients on all of them |
//! | `--is_cluster 1` | | publishers on one node, subscribers on another, with a link between them |
//! | `--compressed 1` | | the same, and what goes over the link is compressed |
//! | `--qos 0\|1\|2` | 0 | of publishes and subscriptions, with all acknowledgements |
//! | `--publishers N` | 1 | several: each with its topic, below one wildcard filter (fan-in) |
//! | `--subscribers N` | 1 | of one filter (fan-out) |
//! | `--topics KIND` | | `pairs`: a subscriber for each publisher; `new`: the same, never twice the same topic |
//! | `--kind KIND` | | of messages: `general` (without the fast path), `expiry`, `alias`, `property`, `retained`, `shared` |
//! | `--batch N` | 1 | packets per read |
//! | `--stored 0\|1` | 0 | 1: sessions outlive connections, in a store that takes no time |
//! | `--has_cached_acl 0\|1` | 0 | 1: an external ACL with cached decisions |
//! | `--rules N` | 0 | rules that read a field of each message, which is JSON then, and let none pass |
//! | `--other-rules N` | 0 | rules for other topics |
//! | `--plugin 1\|2` | 0 | a plugin that reads and passes messages: 1 these, 2 those of other topics |
//! | `--plant 1\|2` | 0 | injected overhead per message: 1 an allocation, 2 a loop; the gate must notice |

#![allow(
    missing_docs,
    clippy::print_stdout,
    reason = "a program, not a library"
)]

#[path = "publish_cost/bench.rs"]
mod bench;

use std::hint::black_box;

use bench::{Bench, BenchSettings, Kind, Topics};
use wire_message::Qos;
use wire_mqtt::Version;

const USAGE: &str = "a value follows each option; see the head of the bench";

fn main() {
    let (mut messages, mut connects, mut overhead) = (20_000, 0, 0);
    let mut settings = BenchSettings::new(Version::V5, 1);
    let mut arguments = std::env::args().skip(1);
    while let Some(name) = arguments.next() {
        let word = arguments.next().expect(USAGE);
        if name == "--topics" {
            settings.topics = Topics::named(&word).expect(USAGE);
            continue;
        }
        if name == "--kind" {
            settings.kind = Kind::named(&word).expect(USAGE);
            continue;
        }
        let value: usize = word.parse().expect(USAGE);
        match (name.as_str(), value) {
            ("--messages", _) => messages = value,
            ("--connects", _) => connects = value,
            ("--plant", _) => overhead = value,
            ("--version", 5) => settings.version = Version::V5,
            ("--version", _) => settings.version = Version::V311,
            ("--shards", _) => settings.shards = value,
            ("--spread", _) => (settings.is_spread, settings.shards) = (true, value),
            ("--far", 1) => (settings.is_cluster, settings.shards) = (true, 2),
            ("--compressed", 1) => {
                (settings.is_cluster, settings.shards, settings.compressed) = (true, 2, true);
            }
            ("--qos", 0) => settings.qos = Qos::AtMostOnce,
            ("--qos", 1) => settings.qos = Qos::AtLeastOnce,
            ("--qos", _) => settings.qos = Qos::ExactlyOnce,
            ("--publishers", _) => settings.publishers = value.max(1),
            ("--subscribers", _) => settings.subscribers = value.max(1),
            ("--stored", _) => settings.stored = value == 1,
            ("--remembered", _) => settings.has_cached_acl = value == 1,
            ("--rules", _) => settings.rules = value,
            ("--other-rules", _) => settings.other_rules = value,
            ("--plugin", 1) => settings.hooked = Some("site/plant7/#"),
            ("--plugin", _) => settings.hooked = Some("site/area1/#"),
            ("--batch", _) => settings.batch = value.max(1),
            _ => unreachable!("{USAGE}"),
        }
    }
    let mut bench = Bench::new(settings);
    if connects > 0 {
        let before = bench.connacks();
        bench.churn(connects);
        println!("{} greeted", bench.connacks() - before);
        return;
    }
    bench.run(settings.warm_up());
    match overhead {
        0 => bench.run(messages),
        _ => (0..messages).for_each(|_| {
            counted_waste(overhead);
            bench.run(1);
        }),
    }
    println!("{} messages", bench.delivered());
}

/// Injects overhead per message, to test the gate.
#[inline(never)]
fn counted_waste(overhead: usize) {
    match overhead {
        1 => drop(black_box(Box::new(black_box(0_u64)))),
        _ => (0..100_u64).for_each(|number| _ = black_box(number)),
    }
}
