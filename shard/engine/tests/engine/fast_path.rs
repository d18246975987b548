//! The fast path and the general path are equivalent.
//!
//! Two brokers get the same random input in lockstep, one of them with the fast path disabled. After every read, each client
//! must have received the same bytes from both, and their metrics must agree.

mod pair;
mod workload;

use std::ops::Range;

use self::workload::Workload;

/// A multiple of the number of shared subscription strategies, which the seed selects.
const SEEDS: Range<u64> = 0..42;
const STEPS: usize = 100;

fn assert_paths_agree(shards: usize) {
    let (mut fast_sends, mut general_sends, mut batches) = (0, 0, 0);
    let mut counters = shard_engine::Counters::default();
    for seed in SEEDS {
        let pair = Workload::new(seed, shards).run(STEPS);
        assert_eq!(pair.general.raw_batches, 0, "seed {seed}");
        batches += pair.fast.raw_batches;
        fast_sends += pair.fast.sends;
        general_sends += pair.general.sends;
        counters.add(&pair::total_counters(&pair.fast));
    }
    // Only the fast path forwards raw packets to other shards, and delivers a burst to each subscriber with one send.
    assert_eq!(batches > 0, shards > 1);
    assert!(
        fast_sends < general_sends,
        "{fast_sends} sends with the fast path, {general_sends} without"
    );
    for covered in [
        "delivery.dropped.expired",
        "delivery.dropped.no_local",
        "delivery.dropped.too_large",
        "delivery.redispatched",
        "messages.dropped.no_subscribers",
        "messages.retained",
        "packets.malformed",
        "packets.pubcomp.received",
        "packets.publish.inuse",
        "session.resumed",
    ] {
        let mut all = counters.iter();
        let is_covered = all.any(|(name, _, count)| name == covered && count > 0);
        assert!(is_covered, "the workload never causes {covered}");
    }
}

#[test]
fn the_paths_agree_on_one_shard() {
    assert_paths_agree(1);
}

#[test]
fn the_paths_agree_on_two_shards() {
    assert_paths_agree(2);
}

#[test]
fn the_paths_agree_on_three_shards() {
    assert_paths_agree(3);
}
