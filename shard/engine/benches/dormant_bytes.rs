//! Memory of dormant sessions: bytes that are allocated, as the program asked for them.
//!
//! Clients with stored sessions come and lose their connections; what two shards then hold more than
//! before is printed. `perf gate` divides it by their number.
//!
//! ```sh
//! cargo run --release -p shard-engine --example dormant_bytes -- --subscribed --sessions 100000
//! ```
//!
//! | option | |
//! | --- | --- |
//! | `--sessions N` | how many |
//! | `--subscribed` | each with an exact filter of its own, which costs both shards |

#![allow(
    missing_docs,
    clippy::print_stdout,
    reason = "a program, not a library"
)]

#[path = "publish_cost/lane.rs"]
mod lane;

use allocation_counter::measure;
use lane::{Lane, LaneSettings};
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
    let mut lane = Lane::new(LaneSettings {
        stored: true,
        qos: Qos::AtLeastOnce,
        ..LaneSettings::new(Version::V5, 2)
    });
    let held = measure(|| lane.leave_dormant(sessions, subscribes));
    println!("{} bytes", held.bytes_current);
}
