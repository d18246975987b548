//! Stamps, digests and tombstones.

use core::time::Duration;

use cluster_link::link::Missing;
use wire_message::{Expiry, MessageRef, Provenance, PublisherId, Qos};

use super::absences::CATCH_UP_TIME;
use super::*;

const WALL: UnixMillis = UnixMillis(1_700_000_000_000);

fn replicas(shard: usize, shards: usize) -> Replicas {
    Replicas {
        own: Share::new(shard, shards).expect("the shard index is in range"),
        seed: Seed(5),
        entries: BTreeMap::new(),
        tombstones: BTreeSet::new(),
        refusals: 0,
        pinned: BTreeSet::new(),
        absences: Absences::default(),
        digests: Vec::new(),
        latest: 0,
        clock_error_ms: 0,
        restored_until: Instant::ZERO,
        unpushed: BTreeSet::new(),
        anti_entropy: AntiEntropy::default(),
        read_through: None,
    }
}

fn message(topic: &str, payload: &[u8]) -> Arc<Message> {
    let message = MessageRef {
        topic: TopicRef::new(topic).expect("valid"),
        payload,
        properties: &[],
        qos: Qos::AtMostOnce,
        retain: true,
        expiry: Expiry::at(Instant::from_secs(9)),
        received_at: Instant::ZERO,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

fn put(replicas: &mut Replicas, topic: &str, payload: &[u8], time: u64) -> u64 {
    let message = message(topic, payload);
    let position = replicas.position_of(message.topic());
    replicas.put(
        position,
        TopicReplica::new(LwwTimestamp { time, mark: 1 }, message),
    );
    position
}

#[test]
fn timestamps_exceed_all_seen_before() {
    let mut replicas = replicas(0, 1);
    let message = message("t", b"x");
    let first = replicas.next_stamp(WALL, &message);
    assert_eq!(first.time, LwwTimestamp::at(WALL).time);
    let second = replicas.next_stamp(WALL, &message);
    let earlier = UnixMillis(WALL.0 - 5_000);
    let third = replicas.next_stamp(earlier, &message);
    assert!(first < second && second < third);
    // Another node's clock is ahead by an hour.
    let ahead = LwwTimestamp::at(UnixMillis(WALL.0 + 3_600_000));
    put(&mut replicas, "t", b"y", ahead.time);
    assert!(replicas.next_stamp(WALL, &message) > ahead);
}

#[test]
fn concurrent_writes_have_one_order_on_all_nodes() {
    let (here, there) = (message("t", b"here"), message("t", b"there"));
    let stamps = |first: &Message, second: &Message| {
        let one = replicas(0, 1).next_stamp(WALL, first);
        (one, replicas(1, 3).next_stamp(WALL, second))
    };
    let (one, other) = stamps(&here, &there);
    assert_ne!(one, other);
    assert_eq!(stamps(&there, &here), (other, one));
}

#[test]
fn digests_match_when_shared_slices_are_equal() {
    let mut whole = replicas(0, 1);
    let mut parts: Vec<Replicas> = (0..3).map(|shard| replicas(shard, 3)).collect();
    let (all, same) = (whole.own, |parts: &[Replicas], whole: &Replicas| {
        let parts = parts.iter();
        let equal =
            parts.map(|part| part.digests(None, whole.own) == whole.digests(None, part.own));
        equal.collect::<Vec<bool>>()
    });
    for number in 0..500 {
        let topic = format!("t/{number}");
        let slice = slice_of(put(&mut whole, &topic, b"x", number));
        let owner = usize::from(slice % 3);
        put(&mut parts[owner], &topic, b"x", number);
    }
    assert_eq!(same(&parts, &whole), [true; 3]);
    let position = put(&mut whole, "t/7", b"x", 1_000);
    let owner = usize::from(slice_of(position) % 3);
    let mut expected = [true; 3];
    expected[owner] = false;
    assert_eq!(same(&parts, &whole), expected);
    let [group, slice] = slice_of(position).to_be_bytes();
    let there = parts[owner].digests(Some(group), all);
    let here = whole.digests(Some(group), parts[owner].own);
    assert_ne!(here.get(&slice), there.get(&slice));
    whole.remove(position);
    put(&mut whole, "t/7", b"x", 7);
    assert_eq!(same(&parts, &whole), [true; 3]);
}

#[test]
fn shares_overlap_if_a_slice_belongs_to_both() {
    for (shards, others) in [(1, 4), (2, 4), (4, 6), (3, 5), (254, 253)] {
        for shard in 0..shards.min(7) {
            for other in 0..others.min(7) {
                let share = Share::new(shard, shards).expect("the shard index is in range");
                let theirs = Share::new(other, others).expect("the shard index is in range");
                let mut slices = 0..=u16::MAX;
                let common = slices.any(|slice| share.has(slice) && theirs.has(slice));
                assert_eq!(share.overlaps(theirs), common, "{share:?} {theirs:?}");
            }
        }
    }
}

/// Drops or pins all surplus tombstones, and returns the topics of the pinned ones.
fn sweep(replicas: &mut Replicas) -> Vec<String> {
    while let Some(position) = replicas.surplus_tombstone(Instant::ZERO) {
        replicas.forget(position);
    }
    let pinned = replicas.pinned.iter().map(|it| &replicas.entries[&it.1]);
    pinned
        .map(|it| it.message.topic().as_str().to_owned())
        .collect()
}

fn minute(number: u64) -> UnixMillis {
    UnixMillis(WALL.0 + number * 60_000)
}

fn write_at(replicas: &mut Replicas, topic: &str, payload: &[u8], number: u64) {
    put(
        replicas,
        topic,
        payload,
        LwwTimestamp::at(minute(number)).time,
    );
}

/// Writes and removes twice as many topics as have tombstones.
fn churn(replicas: &mut Replicas, number: u64) {
    for index in 0..2 * replicas.tombstones_max() {
        for payload in [&b"x"[..], b""] {
            write_at(replicas, &format!("churn/{index}"), payload, number);
        }
    }
}

/// Reports one node as absent, or none.
fn set_absent(replicas: &mut Replicas, is_absent: bool, number: u64) {
    let absent = BTreeSet::from_iter(is_absent.then_some(NodeId([1; 16])));
    replicas.set_absent(
        &absent,
        minute(number),
        Instant::ZERO + Duration::from_mins(number),
    );
}

#[test]
fn the_removal_of_what_an_absent_node_has_is_kept_until_it_has_caught_up() {
    let (mut replicas, catch_up) = (replicas(0, 254), CATCH_UP_TIME.as_secs() / 60);
    set_absent(&mut replicas, false, 0);
    for (topic, payload) in [
        ("seen", &b"x"[..]),
        ("seen", &b""[..]),
        ("missed", &b"x"[..]),
    ] {
        write_at(&mut replicas, topic, payload, 15);
    }
    set_absent(&mut replicas, false, 15);
    set_absent(&mut replicas, true, 20);
    write_at(&mut replicas, "missed", b"y", 21);
    write_at(&mut replicas, "missed", b"", 22);
    churn(&mut replicas, 23);
    for (is_absent, number) in [(true, 1000), (false, 2000), (false, 1999 + catch_up)] {
        set_absent(&mut replicas, is_absent, number);
        assert_eq!(sweep(&mut replicas), ["missed"]);
        assert_eq!(replicas.entries.len(), replicas.tombstones_max() + 1);
    }
    set_absent(&mut replicas, false, 2000 + catch_up);
    assert!(sweep(&mut replicas).is_empty());
    assert_eq!(replicas.entries.len(), replicas.tombstones_max());
}

#[test]
fn a_restarted_node_keeps_its_stored_tombstones_if_another_turns_out_to_be_absent() {
    for is_absent in [false, true] {
        let mut replicas = replicas(0, 254);
        write_at(&mut replicas, "stored", b"", 0);
        set_absent(&mut replicas, false, 100);
        churn(&mut replicas, 102);
        assert_eq!(sweep(&mut replicas), ["stored"]);
        set_absent(&mut replicas, is_absent, 101);
        set_absent(&mut replicas, is_absent, 200);
        assert_eq!(sweep(&mut replicas).len(), usize::from(is_absent));
    }
}

#[test]
fn the_oldest_tombstone_is_dropped_only_at_the_limit() {
    let mut replicas = replicas(0, 1);
    set_absent(&mut replicas, false, 0);
    set_absent(&mut replicas, false, 20);
    let late = Instant::ZERO + Duration::from_hours(24 * 365);
    put(&mut replicas, "kept", b"x", 1);
    for time in (3..).take(replicas.tombstones_max()) {
        put(&mut replicas, &format!("removed/{time}"), b"", time);
    }
    assert_eq!(replicas.surplus_tombstone(late), None);
    let before = replicas.digests(None, replicas.own);
    let position = put(&mut replicas, "oldest", b"", 2);
    assert_eq!(replicas.surplus_tombstone(late), Some(position));
    assert!(replicas.forget(position).is_some() && replicas.surplus_tombstone(late).is_none());
    assert!(!replicas.entries.contains_key(&position));
    assert_eq!(replicas.digests(None, replicas.own), before);
}

#[test]
fn a_stored_tombstone_with_an_expiry_is_replicated_after_it() {
    let mut replicas = replicas(0, 1);
    let position = put(&mut replicas, "removed", b"", 2);
    let missing = Missing {
        number: 1,
        slices: vec![slice_of(position)],
        after: None,
        known: Vec::new(),
        accepts_messages: true,
        accepts_tombstones: true,
    };
    let told = replicas.later(&missing, Instant::from_secs(10));
    assert_eq!(told.replicas.len(), 1);
}

#[test]
fn the_positions_stamps_and_digests_that_nodes_compare_match_their_samples() {
    let mut samples = scripts_golden::Samples::open(env!("CARGO_MANIFEST_DIR"), "retained");
    let mut replicas = replicas(0, 1);
    let stamp = replicas.next_stamp(WALL, &message("site/7", b"on"));
    let position = put(&mut replicas, "site/7", b"on", stamp.time);
    let slice = slice_of(position);
    samples.pin("time", &stamp.time.to_be_bytes());
    samples.pin("mark", &stamp.mark.to_be_bytes());
    samples.pin("position", &position.to_be_bytes());
    samples.pin("slice", &slice.to_be_bytes());
    samples.pin(
        "digest",
        &replicas.digests[usize::from(slice)].to_be_bytes(),
    );
}
