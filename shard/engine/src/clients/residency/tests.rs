//! Residency intervals and their expiry.

use shard_table::Slab;

use super::*;
use crate::key::OfSession;

const HERE: u64 = 1;
const THERE: u64 = 2;

fn keys(count: usize) -> Vec<SessionKey> {
    let mut sessions = Slab::<(), OfSession>::new();
    (0..count).map(|_| sessions.insert(())).collect()
}

/// A session that was there from 10 to 20, and is here since 30.
fn with_one(key: SessionKey) -> Residencies {
    let mut all = Residencies {
        own: HERE,
        ..Residencies::default()
    };
    let stay = Stay {
        node: THERE,
        since: UnixMillis(10),
        until: UnixMillis(20),
        epoch: 7,
        below: Number(99),
        closed: Some(Number(5)),
        ..Stay::default()
    };
    let (since, former) = (UnixMillis(30), vec![stay]);
    all.put(key, Stays { since, former });
    all
}

fn was(all: &Residencies, key: SessionKey, node: u64, at: u64) -> bool {
    all.was_with(key, &witness(node, Home::ALL, UnixMillis(at), 0))
}

#[test]
fn a_session_has_what_came_to_a_node_while_it_was_there() {
    let keys = keys(2);
    let all = with_one(keys[0]);
    let times = [10, 11, 19, 20, 30, 31];
    let there = times.map(|at| was(&all, keys[0], THERE, at));
    assert_eq!(there, [false, true, true, false, false, false]);
    let here = times.map(|at| was(&all, keys[0], HERE, at));
    assert_eq!(here, [false, false, false, false, false, true]);
    assert!(was(&all, keys[1], HERE, 1) && !was(&all, keys[1], THERE, 15));
}

#[test]
fn nobody_is_taken_to_have_been_here_before_one_came_who_is_forgotten() {
    let keys = keys(STAYS_MAX + 1);
    let mut all = with_one(keys[0]);
    for key in &keys[1..] {
        let (since, former) = (UnixMillis(40), Vec::new());
        all.put(*key, Stays { since, former });
    }
    assert_eq!(
        (all.sessions.len(), all.by_age.len()),
        (STAYS_MAX, STAYS_MAX)
    );
    assert_eq!(all.of(keys[0]), None);
    assert!(!was(&all, keys[0], HERE, 25) && was(&all, keys[0], HERE, 31));
}

#[test]
fn what_was_left_behind_is_known_by_its_node_and_its_claim() {
    let key = keys(1)[0];
    let all = with_one(key);
    assert_eq!(all.left_behind(key, THERE, 7), all.former(key).first());
    assert_eq!(all.left_behind(key, THERE, 8), None, "it was used since");
    assert_eq!(all.left_behind(key, 3, 7), None);
}

#[test]
fn with_too_many_released_packet_ids_nothing_counts_as_repeated() {
    let key = keys(1)[0];
    let mut all = with_one(key);
    let mut ids = (1..).filter_map(PacketId::new);
    for id in ids.by_ref().take(RELEASED_MAX) {
        assert!(all.release(key, id) && !all.release(key, id));
    }
    assert!(all.former(key)[0].closed.is_some());
    assert!(all.release(key, ids.next().expect("there are more")));
    assert_eq!(all.former(key)[0].closed, None);
}

#[test]
fn groups_are_found_in_what_they_were_joined_to() {
    let hashes = [0x11, 0x202, 0x4004, 0x8_0008];
    assert_eq!(parts_of(0x202, &hashes), [0x202]);
    let some = [0x11, 0x4004, 0x8_0008];
    assert_eq!(parts_of(joined(some), &hashes), some);
    assert!(
        parts_of(joined([0x11, 0x500]), &hashes).is_empty(),
        "one is gone"
    );
}
