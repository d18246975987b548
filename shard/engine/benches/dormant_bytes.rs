//! Memory of dormant sessions: requested bytes, without allocator overhead.
//!
//! Creates offline persistent sessions on two shards and prints the heap growth, which `perf gate` divides by their number.
//!
//! ```sh
//! cargo run -p shard-engine --example dormant_bytes -- --subscribed --sessions 100000
//! ```
//!
//! | option | |
//! | --- | --- |
//! | `--sessions N` | the number of sessions |
//! | `--subscribed` | each with an exact filter of its own, which costs both shards |

#![allow(
    missing_docs,
    clippy::print_stdout,
    reason = "a program, not a library"
)]

#[path = "harness/bench.rs"]
mod bench;

use allocation_counter::measure;
use bench::{Bench, BenchSettings};
use wire_message::Qos;
use wire_mqtt::Version;

fn main() {
    let (mut sessions, mut subscribes) = (100_000, false);
    let mut arguments = std::env::args().skip(1);
    while let Some(name) = arguments.next() {
        match name.as_str() {
            "--sessions" => {
                let number = arguments.next().and_then(|value| value.parse().ok());
                sessions = number.expect("a number follows --sessions");
            }
            "--subscribed" => subscribes = true,
            // `cargo bench` adds a flag of its own.
            _ => {}
        }
    }
    let mut bench = Bench::new(BenchSettings {
        stored: true,
        qos: Qos::AtLeastOnce,
        ..BenchSettings::new(Version::V5, 2)
    });
    let held = measure(|| bench.create_offline_sessions(sessions, subscribes));
    println!("{} bytes", held.bytes_current);
}
