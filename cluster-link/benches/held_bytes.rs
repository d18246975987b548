//! Bytes allocated for remote filters and for claims. `perf gate` divides them by the entry count.
//!
//! `cargo run -p cluster-link --example held_bytes -- exact|wildcard|claim COUNT`
#![expect(clippy::print_stdout, reason = "a program, not a library")]

#[path = "fleet/peers.rs"]
#[allow(dead_code, reason = "other benchmarks need more of it")]
mod fleet;

use std::hint::black_box;

use allocation_counter::measure;
use cluster_link::interest::{InterestEntry, Pattern};
use cluster_link::{ClaimMap, Peer};

use fleet::{PEERS, SEED, learn, meet, nothing, tell};

/// Six bits fewer than in the broker, so one million filters model 64 million.
const PRECISION: u32 = 32;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let what = arguments.next().unwrap_or_else(|| "exact".to_owned());
    let count = arguments.next().and_then(|text| text.parse().ok());
    let count: u64 = count.unwrap_or(1_000_000);
    let held = measure(|| match what.as_str() {
        "exact" => exact(count),
        "wildcard" => wildcard(count),
        "claim" => claim(count),
        _ => unreachable!("usage: exact|wildcard|claim COUNT"),
    });
    println!("{} bytes", held.bytes_current);
}

fn exact(count: u64) {
    let mut interest = nothing(PRECISION);
    let each = count / u64::from(PEERS);
    drop(learn(&mut interest, each, each));
    std::mem::forget(black_box(interest));
}

/// Filters of 24 characters.
fn wildcard(count: u64) {
    let mut interest = nothing(PRECISION);
    let each = count / u64::from(PEERS);
    for peer in 0..PEERS {
        let mut announcer = meet(&mut interest, Peer(peer));
        let first = u64::from(peer) * each;
        for number in first..first + each {
            let pattern = Pattern {
                filter: format!("fleet/r3/dev{number:06}/+/set").into(),
                group: "".into(),
            };
            announcer.change(true, InterestEntry::Pattern(pattern));
        }
        tell(&mut interest, Peer(peer), &mut announcer);
    }
    std::mem::forget(black_box(interest));
}

fn claim(count: u64) {
    let mut claims = ClaimMap::default();
    for client in 0..count {
        claims.insert(SEED.hash(&client.to_le_bytes()), 3, 1_800_000_000_000);
    }
    std::mem::forget(black_box(claims));
}
