//! Simulated peers with one filter for each of many devices.

use core::fmt::Write;

use cluster_link::Peer;
use cluster_link::interest::{Announcer, InterestEntry, RemoteInterest, Scope};
use wire_message::{Seed, ShardId};

pub(crate) const PEERS: u8 = 20;
pub(crate) const SEED: Seed = Seed(1);

/// An empty interest table for a node with one shard.
pub(crate) fn nothing(precision: u32) -> RemoteInterest {
    RemoteInterest::new(Scope {
        shard: ShardId(0),
        shards: 1,
        seed: SEED,
        precision,
    })
}

/// The text of a device's topic; no two numbers give the same one.
pub(crate) fn text(number: u64, out: &mut String) {
    out.clear();
    write!(out, "fleet/r{}/dev{number}/state", number % 7).expect("a string has room");
}

pub(crate) fn hash(number: u64, buffer: &mut String) -> u64 {
    text(number, buffer);
    SEED.hash(buffer.as_bytes())
}

/// Has every peer announce `each` filters in deltas of `at_once`, and returns the announcers.
pub(crate) fn learn(interest: &mut RemoteInterest, each: u64, at_once: u64) -> Vec<Announcer> {
    let mut buffer = String::new();
    let peers = (0..PEERS).map(|peer| {
        let mut announcer = meet(interest, Peer(peer));
        let (mut next, end) = (u64::from(peer) * each, (u64::from(peer) + 1) * each);
        while next < end {
            for number in next..end.min(next + at_once) {
                announcer.change(true, InterestEntry::Exact(hash(number, &mut buffer)));
            }
            next += at_once;
            tell(interest, Peer(peer), &mut announcer);
        }
        announcer
    });
    peers.collect()
}

/// Adds a peer that is in sync and has no filters.
pub(crate) fn meet(interest: &mut RemoteInterest, peer: Peer) -> Announcer {
    interest.open(peer, 1);
    let announcer = Announcer::default();
    assert!(!interest.handle_repair(peer, ShardId(0), &announcer.summary()));
    announcer
}

/// Applies a peer's pending delta.
pub(crate) fn tell(interest: &mut RemoteInterest, peer: Peer, announcer: &mut Announcer) {
    let delta = announcer.flush().expect("something changed");
    assert!(!interest.handle_delta(peer, ShardId(0), &delta));
}
