//! How long the body pool keeps a message.

use store_memory::{Disk, MemoryStore};
use store_model::limits::SWEEP_CHUNK;
use store_model::{Answer, Family, Number, Operation, Read, Sink as _, WallClock, Wrong, check};

use crate::operations::put_session;
use crate::replication::{publish, replicate, session, trim_log};
use crate::rig::{ask, open, submit};

const PAYLOAD: [u8; 2000] = [7; 2000];

/// Writes and applies a message for one session in each partition.
fn broadcast(partitions: u16) -> Vec<Operation> {
    let sessions: Vec<_> = (0..partitions).map(|id| session(id, 1)).collect();
    let mut operations: Vec<_> = sessions.iter().copied().map(put_session).collect();
    operations.push(publish(&sessions, &PAYLOAD));
    replicate(1, operations)
}

/// Writes, collects all garbage, and returns the number of stored copies of the payload.
fn copies_after(store: &mut MemoryStore, batch: u64, operations: Vec<Operation>) -> usize {
    submit(store, batch, operations);
    while store.step() {}
    assert_eq!(check(store.image()).findings, []);
    let copies = |family| {
        store
            .image()
            .prefixed(family, &[])
            .filter(|(_, value)| value.len() >= PAYLOAD.len())
            .count()
    };
    Family::ALL.map(copies).iter().sum()
}

fn end_session(partition: u16) -> Vec<Operation> {
    replicate(
        2,
        vec![Operation::DropSession {
            session: Number(session(partition, 1)),
        }],
    )
}

#[test]
fn a_message_is_kept_while_a_queue_or_a_log_has_it() {
    let trim = || vec![trim_log(0, 0, 1), trim_log(1, 0, 1)];
    for steps in [
        [end_session(0), end_session(1), trim()],
        [trim(), end_session(1), end_session(0)],
    ] {
        let mut store = open(Disk::new(), WallClock::default());
        assert_eq!(copies_after(&mut store, 1, broadcast(2)), 1);
        let copies = (2..)
            .zip(steps)
            .map(|(batch, step)| copies_after(&mut store, batch, step));
        assert_eq!(copies.collect::<Vec<_>>(), [1, 1, 0]);
        assert_eq!(store.image().prefixed(Family::Bodies, &[]).count(), 0);
    }
}

#[test]
fn the_message_of_an_unapplied_entry_survives_a_restart() {
    let (mut store, mut operations) = (open(Disk::new(), WallClock::default()), broadcast(2));
    operations.retain(|it| matches!(it, Operation::WriteLog(_)));
    let Operation::WriteLog(written) = operations[0].clone() else {
        unreachable!("the others were removed");
    };
    copies_after(&mut store, 1, operations);
    let mut store = open(store.crash(), WallClock::default());
    assert_eq!(copies_after(&mut store, 1, Vec::new()), 1);
    let answer = ask(&mut store, Read::LogState { partition: 0 });
    assert!(matches!(answer, Answer::LogState(state) if state.unapplied == written.entries));
}

#[test]
fn a_deleted_message_can_be_pooled_again() {
    let mut store = open(Disk::new(), WallClock::default());
    let last = u16::try_from(SWEEP_CHUNK).unwrap() + 1;
    let clear = |partition| Operation::ClearPartition { partition };
    assert_eq!(copies_after(&mut store, 1, broadcast(last + 1)), 1);
    assert_eq!(
        copies_after(&mut store, 2, (0..last).map(clear).collect()),
        1
    );
    assert_eq!(copies_after(&mut store, 3, vec![clear(last)]), 0);
    assert_eq!(copies_after(&mut store, 4, broadcast(2)), 1);
}

#[test]
fn a_check_reports_a_missing_message() {
    let mut store = open(Disk::new(), WallClock::default());
    copies_after(&mut store, 1, broadcast(2));
    let (key, _) = store
        .image()
        .prefixed(Family::Bodies, &[0xfe])
        .next()
        .unwrap();
    let mut image = store.image().clone();
    image.delete(Family::Bodies, key);
    let findings = check(&image).findings.into_iter().map(|it| it.wrong);
    assert!(findings.eq([Wrong::BodyMissing, Wrong::BodyMissing]));
}
