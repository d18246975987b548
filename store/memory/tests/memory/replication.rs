//! Writing, reading and applying replication logs, shared with `store/rocks`.

use store_model::limits::CHUNK_BYTES_MAX;
use store_model::{
    Answer, BodyLink, Due, LogEncoder, LogEntry, LogState, Number, Operation, PutSequence, Read,
    SnapshotChunk, UnixMillis, WallClock, WriteLog,
};

use crate::operations::{enqueue, message, put_session};
use crate::rig::Rig;

/// The next free number in all entries.
pub(crate) const NEXT: Number = Number(5_000);

pub(crate) const fn session(partition: u16, number: u64) -> u64 {
    Number(number).in_partition(partition).0
}

/// The entry for operations of one partition.
pub(crate) fn entry(epoch: u64, operations: Vec<Operation>) -> LogEntry {
    let mut encoded =
        LogEncoder::new(WallClock::default()).encode(operations, NEXT, &mut Vec::new());
    let (_, data) = encoded.pop().unwrap_or_default();
    LogEntry {
        epoch,
        data,
        bodies: Vec::new(),
    }
}

pub(crate) fn write_log(
    partition: u16,
    after: u64,
    previous_last: u64,
    entries: &[LogEntry],
) -> Operation {
    Operation::WriteLog(Box::new(WriteLog {
        partition,
        after,
        previous_last,
        entries: entries.to_vec(),
    }))
}

/// The local operations, then those that write and apply the others at `index` of their partitions, in epoch 1.
pub(crate) fn replicate(index: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let mut all = Vec::new();
    let mut encoder = LogEncoder::new(WallClock::default());
    let entries = encoder.encode(operations, NEXT, &mut all);
    let pooled = encoder.take_pooled().unwrap_or_default();
    for (partition, data) in entries {
        let entry = LogEntry {
            epoch: 1,
            data: data.clone(),
            bodies: BodyLink::all_in(&data)
                .map(|(_, it)| pooled[&it.digest].clone())
                .collect(),
        };
        all.push(write_log(partition, index - 1, index - 1, &[entry]));
        all.push(Operation::ApplyLog {
            partition,
            index,
            data,
        });
    }
    all
}

pub(crate) const fn read_log(partition: u16, first: u64, end: u64) -> Read {
    Read::Log {
        partition,
        first,
        end,
    }
}

/// The state of an untrimmed log whose applied entries each hold one session.
pub(crate) fn state(epochs: &[(u64, u64)], applied: u64, unapplied: &[LogEntry]) -> Answer {
    let data = entry(1, vec![put_session(session(3, 1))]).data;
    Answer::LogState(LogState {
        epochs: epochs.to_vec(),
        applied,
        unapplied: unapplied.to_vec(),
        entry_bytes: applied.min(1) * data.len() as u64,
        ..LogState::default()
    })
}

/// An outbox record. Higher numbers are due earlier.
pub(crate) fn put_outbox(partition: u16, number: u64) -> Operation {
    Operation::Delay {
        number: Number(number).in_partition(partition),
        due: Due::At(UnixMillis(NEXT.0 - number)),
        message: message("a", b"out"),
    }
}

pub(crate) fn put_sequence(producer: u64, sequence: u64, partitions: &[u16]) -> Operation {
    Operation::PutSequence(Box::new(PutSequence {
        producer,
        sequence,
        partitions: partitions.to_vec(),
    }))
}

/// Message 9 with this payload.
pub(crate) fn publish(sessions: &[u64], payload: &[u8]) -> Operation {
    let mut operation = enqueue(9, sessions, 0);
    if let Operation::Enqueue(enqueue) = &mut operation {
        enqueue.message = message("a", payload);
    }
    operation
}

pub(crate) const fn trim_log(partition: u16, after: u64, through: u64) -> Operation {
    Operation::TrimLog {
        partition,
        after,
        through,
        epoch: 1,
    }
}

/// Reads the next chunk of a snapshot of partition 3.
pub(crate) fn next_chunk(rig: &mut Rig, is_first: bool) -> Option<SnapshotChunk> {
    let Answer::Snapshot(Some(chunk)) = rig.ask(Read::Snapshot {
        partition: 3,
        id: 1,
        is_first,
    }) else {
        return None;
    };
    Some(*chunk)
}

fn log_state(rig: &mut Rig) -> LogState {
    let Answer::LogState(found) = rig.ask(Read::LogState { partition: 3 }) else {
        unreachable!("the log is intact");
    };
    found
}

fn payloads(rig: &mut Rig, session: u64) -> Vec<Vec<u8>> {
    let (session, after) = (Number(session), None);
    let Answer::Queue(chunk) = rig.ask(Read::Queue { session, after }) else {
        unreachable!("a queue was read");
    };
    chunk
        .entries
        .iter()
        .map(|entry| entry.message.payload().to_vec())
        .collect()
}

#[test]
fn the_log_state_follows_appends_and_truncations() {
    let mut rig = Rig::new();
    let read = |partition| Read::LogState { partition };
    rig.write(replicate(
        1,
        vec![put_session(session(3, 1)), put_session(session(4, 1))],
    ));
    let tail = [1, 2, 5, 5, 5, 5, 9].map(|epoch| entry(epoch, vec![]));
    rig.write(vec![write_log(3, 1, 1, &tail)]);
    assert_eq!(
        rig.ask(read(3)),
        state(&[(1, 1), (2, 3), (5, 4), (9, 8)], 1, &tail)
    );
    let other = [entry(10, vec![enqueue(9, &[session(3, 1)], 0)])];
    rig.write(vec![write_log(3, 1, 8, &other)]);
    assert_eq!(rig.ask(read(3)), state(&[(1, 1), (10, 2)], 1, &other));
    assert!(payloads(&mut rig, session(3, 1)).is_empty(), "not applied");
    assert_eq!(rig.ask(read(4)), state(&[(1, 1)], 1, &[]));
    assert_eq!(rig.ask(read(2)), state(&[], 0, &[]));
}

#[test]
fn a_log_is_read_in_chunks() {
    let mut rig = Rig::new();
    let payload = vec![7; CHUNK_BYTES_MAX / 2];
    let entries = [1, 2, 3].map(|epoch| entry(epoch, vec![publish(&[session(3, 1)], &payload)]));
    rig.write(vec![write_log(3, 0, 0, &entries)]);
    for (first, end, range) in [(1, 4, 0..2), (2, 3, 1..2), (3, 9, 2..3)] {
        assert_eq!(
            rig.ask(read_log(3, first, end)),
            Answer::Log(entries[range].to_vec())
        );
    }
    for (first, end) in [(0, 2), (2, 2), (4, 5)] {
        assert_eq!(rig.ask(read_log(3, first, end)), Answer::Unreadable);
    }
    assert_eq!(
        rig.ask(Read::LogState { partition: 3 }),
        state(&[(1, 1), (2, 2), (3, 3)], 0, &entries)
    );
}

#[test]
fn messages_of_different_leaders_may_have_the_same_number() {
    let mut rig = Rig::new();
    let messages = [
        ([1, 2], b"a"),
        ([session(0, 1), session(0, 2)], b"b"),
        ([session(1, 1), session(1, 2)], b"c"),
    ];
    for (sessions, payload) in messages {
        rig.write(replicate(1, vec![publish(&sessions, payload)]));
    }
    for (sessions, payload) in messages {
        assert_eq!(payloads(&mut rig, sessions[1]), [payload]);
    }
}

#[test]
fn an_outbox_is_paged_by_number_within_its_partition() {
    let mut rig = Rig::new();
    let mut operations: Vec<_> = (1..=300).map(|number| put_outbox(3, number)).collect();
    let (number, due) = (Number(session(3, 1)), Due::At(UnixMillis(NEXT.0 - 1)));
    operations.extend([
        put_outbox(2, 1),
        put_outbox(4, 1),
        Operation::DropDelayed { due, number },
    ]);
    rig.write(replicate(1, operations));
    let mut after = None;
    for expected in [2..258, 258..301] {
        let Answer::Delayed(page) = rig.ask(Read::Outbox {
            partition: 3,
            after,
        }) else {
            unreachable!("an outbox was read");
        };
        let numbers = page.messages.iter().map(|it| it.key.number.0);
        assert!(numbers.eq(expected.map(|number| session(3, number))));
        after = page.after;
    }
    assert_eq!(after, None);
    assert!(
        matches!(rig.ask(Read::Delayed { after }), Answer::Delayed(page) if page.messages.is_empty())
    );
}

#[test]
fn a_sequence_number_goes_into_the_log_of_each_partition() {
    let mut rig = Rig::new();
    let operations = replicate(
        1,
        vec![
            put_sequence(0, 5, &[3, 4]),
            put_sequence(0, 6, &[3]),
            put_sequence(u64::MAX, 7, &[3]),
            put_sequence(1, 8, &[]),
        ],
    );
    assert_eq!(operations.len(), 4, "two entries are written and applied");
    rig.write(operations);
    for (partition, after, expected) in [
        (2, None, vec![]),
        (3, None, vec![(0, 6), (u64::MAX, 7)]),
        (3, Some(0), vec![(u64::MAX, 7)]),
        (4, None, vec![(0, 5)]),
    ] {
        assert_eq!(
            rig.ask(Read::Sequences { partition, after }),
            Answer::Sequences(expected)
        );
    }
}

#[test]
fn a_trimmed_log_remembers_the_entry_before_its_first() {
    let mut rig = Rig::new();
    for index in 1..=3 {
        rig.write(replicate(index, vec![put_session(session(3, index))]));
    }
    for (after, through) in [(0, 2), (2, 3)] {
        assert!(matches!(rig.ask(read_log(3, after + 1, 4)), Answer::Log(_)));
        rig.write(vec![trim_log(3, after, through)]);
        assert_eq!(rig.ask(read_log(3, through, 4)), Answer::Unreadable);
        let found = log_state(&mut rig);
        assert_eq!(
            (found.epochs, found.trimmed, found.applied),
            (vec![(1, through)], through, 3)
        );
        assert_eq!(
            next_chunk(&mut rig, true).map(|it| (it.epoch, it.index)),
            Some((1, 3))
        );
    }
}

#[test]
fn a_long_trim_deletes_exactly_its_entries() {
    let mut rig = Rig::new();
    let operations = |index| [3, 4].map(|it| put_session(session(it, index))).into();
    rig.write(
        (1..=40)
            .flat_map(|it| replicate(it, operations(it)))
            .collect(),
    );
    rig.write(vec![trim_log(3, 0, 38)]);
    for (partition, first, is_kept) in [(3, 1, false), (3, 38, false), (3, 39, true), (4, 1, true)]
    {
        let answer = rig.ask(read_log(partition, first, 41));
        assert_eq!(matches!(answer, Answer::Log(_)), is_kept, "{first}");
    }
    let found = log_state(&mut rig);
    assert_eq!((found.trimmed, found.applied), (38, 40));
}

#[test]
fn a_snapshot_ignores_later_writes_and_replaces_only_its_partition() {
    let (mut leader, mut follower, partition) = (Rig::new(), Rig::new(), 3);
    let (sessions, payload) = ([session(3, 1), session(3, 2)], vec![7; CHUNK_BYTES_MAX]);
    leader.write(replicate(
        1,
        vec![
            publish(&sessions, &payload),
            put_sequence(7, 1, &[3]),
            publish(&[session(4, 5)], b"other"),
        ],
    ));
    let first = next_chunk(&mut leader, true).unwrap();
    leader.write(replicate(2, vec![put_sequence(7, 2, &[3])]));
    let last = next_chunk(&mut leader, false).unwrap();
    assert_eq!((first.is_last, last.is_last, last.index), (false, true, 1));
    assert_eq!(next_chunk(&mut leader, false), None);
    assert!(next_chunk(&mut leader, true).is_some());
    leader.ask(Read::CloseSnapshot { partition, id: 1 });
    assert_eq!(next_chunk(&mut leader, false), None);

    let mut operations = replicate(1, vec![publish(&[session(3, 5), session(4, 5)], b"old")]);
    operations.extend([
        Operation::BeginSnapshot { partition },
        Operation::WriteSnapshot(first.data, first.bodies),
    ]);
    follower.write(operations);
    assert_eq!(
        log_state(&mut follower),
        LogState {
            is_incomplete: true,
            ..LogState::default()
        }
    );
    follower.write(vec![
        Operation::WriteSnapshot(last.data, last.bodies),
        Operation::FinishSnapshot {
            partition,
            index: 1,
            epoch: 1,
        },
    ]);
    assert_eq!(
        log_state(&mut follower),
        LogState {
            epochs: vec![(1, 1)],
            applied: 1,
            trimmed: 1,
            ..LogState::default()
        }
    );
    assert_eq!(payloads(&mut follower, sessions[1]), [payload]);
    assert!(payloads(&mut follower, session(3, 5)).is_empty());
    assert_eq!(payloads(&mut follower, session(4, 5)), [b"old"]);
    assert_eq!(
        follower.ask(Read::Sequences {
            partition,
            after: None
        }),
        Answer::Sequences(vec![(7, 1)])
    );
}

#[test]
fn a_pooled_message_reaches_followers_by_log_and_by_snapshot() {
    let (mut leader, partition) = (Rig::new(), 3);
    let (sessions, payload) = ([session(3, 1), session(4, 1)], vec![7; 4096]);
    leader.write(replicate(
        1,
        vec![put_session(sessions[0]), publish(&sessions, &payload)],
    ));
    let Answer::Log(entries) = leader.ask(read_log(3, 1, 2)) else {
        unreachable!("the log is intact");
    };
    let (chunk, data) = (
        next_chunk(&mut leader, true).unwrap(),
        entries[0].data.clone(),
    );
    assert!(data.len() + chunk.data.len() < payload.len());
    let by_log = vec![
        write_log(3, 0, 0, &entries),
        Operation::ApplyLog {
            partition,
            index: 1,
            data,
        },
    ];
    let by_snapshot = vec![
        Operation::BeginSnapshot { partition },
        Operation::WriteSnapshot(chunk.data, chunk.bodies),
        Operation::FinishSnapshot {
            partition,
            index: 1,
            epoch: 1,
        },
    ];
    for operations in [by_log, by_snapshot] {
        let mut follower = Rig::new();
        follower.write(operations);
        assert_eq!(payloads(&mut follower, sessions[0]), [&payload[..]]);
    }
}
