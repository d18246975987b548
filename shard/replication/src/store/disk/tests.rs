//! Tests of when held entries reach the local store.

use core::iter::{from_fn, once};
use core::time::Duration;

use cluster_link::link::Epoch;
use store_model::{Append, EntryKey, EntryPlace, LogEncoder, Number, UnixMillis, WallClock};

use super::*;
use crate::limits::{HELD_BYTES_MAX, HELD_FOR};

const fn session(partition: u16) -> Number {
    Number(1).in_partition(partition)
}

/// A disk that holds entries 1 and 2 of the partitions 3, 4 and 5.
fn holding() -> Disk<()> {
    let mut disk = Disk::new();
    disk.set_holding(true);
    for partition in 3..6 {
        for index in 1..3 {
            let session = session(partition);
            commit(&mut disk, index, Operation::DropWill { session });
        }
    }
    assert!(disk.is_idle());
    disk
}

fn commit(disk: &mut Disk<()>, index: u64, operation: Operation) {
    let mut encoder = LogEncoder::new(WallClock::default());
    for (partition, data) in encoder.encode(vec![operation], Number(9), &mut Vec::new()) {
        let (epoch, bodies) = (1, Vec::new());
        let entry = LogEntry {
            epoch,
            data,
            bodies,
        };
        disk.apply(PartitionId(partition), LogIndex(index), &entry);
    }
}

fn requests(disk: &mut Disk<()>) -> Vec<String> {
    let describe = |operation| {
        if let Operation::ApplyLog {
            partition, index, ..
        } = operation
        {
            format!("apply {partition} through {index}")
        } else {
            format!("{operation:?}")
        }
    };
    let all = from_fn(|| disk.next_request()).flat_map(|request| match request {
        StoreRequest::Read(..) => vec!["read".to_owned()],
        StoreRequest::Write(batch) => batch.operations.into_iter().map(describe).collect(),
    });
    all.collect()
}

#[test]
fn a_read_follows_the_entries_of_its_partitions_and_no_others() {
    let key = |partition| EntryKey {
        session: session(partition),
        priority: 0,
        number: Number(1),
    };
    let sessions = |after, until| Read::Sessions { after, until };
    let (partition, first) = (4, Number(0).in_partition(4));
    let cases = [
        (
            Read::Queue {
                session: session(4),
                after: None,
            },
            4..5,
        ),
        (
            Read::Queue {
                session: Number(1),
                after: None,
            },
            0..0,
        ),
        (
            Read::Snapshot {
                partition,
                id: 1,
                is_first: true,
            },
            4..5,
        ),
        (
            Read::Entries {
                places: vec![key(5), key(4)],
            },
            4..6,
        ),
        (sessions(Some(first), Some(Number::partition_end(4))), 4..5),
        (sessions(Some(first), None), 4..6),
        (sessions(None, None), 3..6),
        (Read::Retained { after: None }, 0..0),
    ];
    for (read, partitions) in cases {
        let mut disk = holding();
        disk.read((), read.clone());
        let applies = partitions.map(|it| format!("apply {it} through 2"));
        let expected: Vec<_> = applies.chain(once("read".to_owned())).collect();
        assert_eq!(requests(&mut disk), expected, "{read:?}");
    }
}

#[test]
fn entries_are_applied_after_their_time_and_before_their_trim() {
    let mut disk = holding();
    for index in 1..3 {
        let through = LogId {
            epoch: Epoch(1),
            index: LogIndex(index),
        };
        disk.trim(PartitionId(4), LogIndex(index - 1), through);
    }
    disk.handle_timeout(Instant::ZERO + HELD_FOR.saturating_sub(Duration::from_millis(1)));
    assert!(disk.is_idle());
    disk.handle_timeout(Instant::ZERO + HELD_FOR);
    let trim = "TrimLog { partition: 4, after: 0, through: 2, epoch: 1 }";
    let expected = [
        "apply 3 through 2",
        "apply 4 through 2",
        trim,
        "apply 5 through 2",
    ];
    assert_eq!(requests(&mut disk), expected);
}

/// Commits an entry of a little more than `bytes`.
fn commit_large(disk: &mut Disk<()>, partition: u16, bytes: usize) {
    let (session, filter) = (session(partition), "a".repeat(bytes).into());
    commit(disk, 3, Operation::DropSubscription { session, filter });
}

#[test]
fn the_oldest_entries_are_applied_when_too_much_is_held() {
    let (mut disk, bytes) = (holding(), RELEASED_BYTES_MAX / 2);
    for partition in (100..200).rev().take(HELD_BYTES_MAX / bytes) {
        assert!(disk.is_idle());
        disk.handle_timeout(Instant::ZERO + Duration::from_millis((200 - partition).into()));
        commit_large(&mut disk, partition, bytes);
    }
    let applied = ["3 through 2", "4 through 2", "5 through 2", "199 through 3"];
    assert_eq!(requests(&mut disk), applied.map(|it| format!("apply {it}")));
}

#[test]
fn little_is_applied_at_once() {
    let mut disk = holding();
    commit_large(&mut disk, 5, RELEASED_BYTES_MAX);
    assert_eq!(requests(&mut disk), ["apply 5 through 3"]);
    for partition in 0..4 {
        commit_large(&mut disk, partition, RELEASED_BYTES_MAX / 2);
    }
    for (count, has_more) in [(2, true), (2, true), (1, false)] {
        disk.handle_timeout(Instant::ZERO + HELD_FOR);
        assert_eq!(
            (requests(&mut disk).len(), disk.has_due_entries()),
            (count, has_more)
        );
    }
}

#[test]
fn everything_is_applied_when_holding_ends() {
    let mut disk = holding();
    disk.set_holding(false);
    assert_eq!(
        requests(&mut disk),
        [3, 4, 5].map(|it| format!("apply {it} through 2"))
    );
}

#[test]
fn after_a_snapshot_any_message_may_be_in_the_store() {
    for has_snapshot in [false, true] {
        let mut disk = holding();
        disk.set_holding(false);
        if has_snapshot {
            disk.write(once(Operation::BeginSnapshot { partition: 4 }), true);
        }
        requests(&mut disk);
        let place = EntryPlace {
            session: session(4),
            priority: 0,
            number: Number(9),
            is_shared: false,
        };
        commit(&mut disk, 3, Operation::Remove(place));
        let Some(StoreRequest::Write(batch)) = disk.next_request() else {
            panic!("the entry is applied");
        };
        let has_write =
            matches!(&batch.operations[..], [Operation::ApplyLog { data, .. }] if data.len() > 8);
        assert_eq!(has_write, has_snapshot);
    }
}

#[test]
fn an_entry_for_an_action_buffer_is_applied_at_once() {
    let append = Append {
        action: "http:sink".into(),
        order_key: 0,
        created: UnixMillis(0),
        rule: "rule".into(),
        output: b"output"[..].into(),
    };
    let mut disk = holding();
    commit(
        &mut disk,
        3,
        Operation::AppendAt(session(4), Box::new(append)),
    );
    assert_eq!(requests(&mut disk), ["apply 4 through 3"]);
}

#[test]
fn nothing_is_applied_to_a_partition_that_was_deleted() {
    let mut disk = holding();
    disk.write(once(Operation::ClearPartition { partition: 3 }), true);
    disk.write(once(Operation::BeginSnapshot { partition: 4 }), true);
    disk.handle_timeout(Instant::ZERO + HELD_FOR);
    assert_eq!(requests(&mut disk)[2..], ["apply 5 through 2"]);
}
