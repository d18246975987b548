//! Tests of batching, urgency and the journal's limits.

use core::time::Duration;
use std::sync::Arc;

use store_model::{EntryPlace, Queued};
use wire_message::{Expiry, MessageRef, PublisherId, Qos, TopicRef};

use super::*;
use crate::limits::OPEN_BATCH_OPERATIONS_MAX;
use crate::lockstep::LockstepDetector;
use crate::settings::CommitSettings;

const START: Instant = Instant::from_secs(10);

fn pacer() -> Pacer {
    pacer_with(LockstepDetector::new(2).into())
}

fn pacer_with(lockstep: Arc<LockstepDetector>) -> Pacer {
    let settings = CommitSettings {
        interval: Duration::from_millis(5),
        ..CommitSettings::PACED
    };
    Pacer::new(settings, 2, false, lockstep)
}

fn journal() -> Journal {
    Journal::new(ShardId(3), Some(Number(0)), WallClock::default(), pacer())
}

fn write(journal: &mut Journal) -> u64 {
    let session = journal.take_number();
    journal.push(Operation::DropSession { session }).0
}

fn submitted(journal: &mut Journal) -> Vec<Batch> {
    submitted_at(journal, 0)
}

fn submitted_at(journal: &mut Journal, millis: u64) -> Vec<Batch> {
    let mut out = Outputs::default();
    journal.end_turn(START + Duration::from_millis(millis), &mut out);
    let mut batches = Vec::new();
    for output in out.actions {
        if let Output::Store(batch) = output {
            batches.push(batch);
        }
    }
    batches
}

#[test]
fn a_turn_is_a_batch() {
    let mut journal = journal();
    assert_eq!((write(&mut journal), write(&mut journal)), (1, 1));
    assert!(journal.has_work() && !journal.is_settled());
    let batches = submitted(&mut journal);
    assert_eq!(batches.len(), 1);
    assert_eq!(
        (batches[0].sequence, batches[0].operations.len()),
        (Sequence(1), 2)
    );
    assert_eq!(write(&mut journal), 2);
    journal.durable(Sequence(1));
    assert!(!journal.is_settled());
    assert_eq!(submitted(&mut journal).len(), 1);
    journal.durable(Sequence(2));
    assert!(journal.is_settled() && submitted(&mut journal).is_empty());
}

#[test]
fn numbers_are_never_zero() {
    let mut journal = Journal::new(ShardId(0), Some(Number(0)), WallClock::default(), pacer());
    assert!(journal.take_number().0 > 0);
}

#[test]
fn a_transaction_is_not_split_across_batches() {
    let mut journal = journal();
    for _ in 0..BATCH_OPERATIONS_MAX - 1 {
        write(&mut journal);
    }
    journal.begin();
    assert_eq!((write(&mut journal), write(&mut journal)), (2, 2));
    for _ in 0..BATCH_OPERATIONS_MAX {
        write(&mut journal);
    }
    let lengths: Vec<usize> = submitted(&mut journal)
        .iter()
        .map(|batch| batch.operations.len())
        .collect();
    assert_eq!(lengths, [BATCH_OPERATIONS_MAX - 1, BATCH_OPERATIONS_MAX, 2]);
}

#[test]
fn the_store_never_gets_more_batches_than_its_ring_has_room_for() {
    let mut journal = journal();
    for _ in 0..SUBMITTED_MAX {
        write(&mut journal);
        assert_eq!(submitted(&mut journal).len(), 1);
    }
    assert!(journal.is_congested());
    write(&mut journal);
    assert!(submitted(&mut journal).is_empty() && !journal.is_submitted());
    journal.durable(Sequence(1));
    assert_eq!(submitted(&mut journal).len(), 1);
}

#[test]
fn a_submitted_batch_can_be_synced_on_request() {
    let mut journal = journal();
    write(&mut journal);
    assert!(!submitted(&mut journal)[0].urgent);
    journal.request_sync();
    let batches = submitted(&mut journal);
    assert!(batches[0].urgent && batches[0].operations.is_empty());
    journal.request_sync();
    assert!(submitted(&mut journal).is_empty(), "once is enough");
    journal.durable(Sequence(2));
    journal.request_sync();
    assert!(submitted(&mut journal).is_empty(), "nothing is waited for");
}

#[test]
fn a_sync_is_requested_before_the_journal_fills() {
    let mut journal = journal();
    let mut urgent = 0;
    for _ in 0..SUBMITTED_MAX - 1 {
        write(&mut journal);
        let batches = submitted(&mut journal);
        urgent += batches.iter().filter(|batch| batch.urgent).count();
    }
    assert!(urgent > 0 && !journal.is_congested());
}

#[test]
fn a_failed_store_gets_nothing_and_nothing_is_durable() {
    let mut journal = journal();
    write(&mut journal);
    journal.set_state(StoreState::Failed);
    let mark = write(&mut journal);
    assert!(mark > journal.durable && !journal.is_settled());
    assert!(submitted(&mut journal).is_empty());
}

/// Queues a message whose acknowledgement waits.
/// Real IDs are hashes, of which the pacer skips the lowest byte.
fn publish(journal: &mut Journal, publisher: u64, millis: u64) {
    let message = MessageRef {
        topic: TopicRef::new("t").expect("it is valid"),
        payload: b"",
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: START + Duration::from_millis(millis),
        publisher: PublisherId(publisher << 8),
    };
    let entry = Queued {
        session: Number(1),
        priority: 0,
        qos: Qos::AtLeastOnce,
        retain: false,
        packet_id: None,
        group: None,
        subscription_ids: Vec::new(),
    };
    let number = journal.take_number();
    journal.push(Operation::Enqueue(Box::new(Enqueue {
        number,
        message: Arc::new(message.to_message()),
        entries: vec![entry],
        receipt: None,
    })));
    journal.request_sync();
}

fn remove(journal: &mut Journal, number: Number) {
    journal.push(Operation::Remove(EntryPlace {
        session: Number(1),
        priority: 0,
        number,
        is_shared: false,
    }));
}

/// A journal that has had a message of another publisher in each of its first 100 milliseconds.
fn busy_journal() -> Journal {
    let mut journal = journal();
    for millis in 0..=100 {
        publish(&mut journal, millis, millis);
        let is_due = millis % 5 == 0;
        assert!(submitted_at(&mut journal, millis).len() == usize::from(is_due) || millis < 10);
    }
    journal
}

#[test]
fn occasional_publishers_share_a_commit_only_while_the_shard_is_busy() {
    let mut journal = busy_journal();
    publish(&mut journal, 200, 101);
    assert!(submitted_at(&mut journal, 101).is_empty() && !journal.has_work());
    assert_eq!(
        journal.next_timeout(),
        Some(START + Duration::from_millis(105))
    );
    let batch = submitted_at(&mut journal, 105).remove(0);
    assert!(batch.urgent && batch.sync_delay_us > 0);
    publish(&mut journal, 201, 201);
    assert_eq!(submitted_at(&mut journal, 201)[0].sync_delay_us, 0);
}

#[test]
fn a_publisher_in_lockstep_does_not_wait() {
    for (mut journal, recognized_at) in [(journal(), 101), (busy_journal(), 104)] {
        for millis in 101..130 {
            publish(&mut journal, 200, millis);
            publish(&mut journal, millis, millis);
            let batches = submitted_at(&mut journal, millis);
            assert!(millis < recognized_at || batches[0].sync_delay_us == 0);
        }
    }
}

/// How many messages of a publisher in lockstep wait for a commit, if it visits all the busy shards of a cluster in turn.
fn delayed_in_lockstep(nodes: usize, shards: usize) -> usize {
    let detectors: Vec<_> = (0..nodes)
        .map(|_| Arc::new(LockstepDetector::new(shards)))
        .collect();
    let journal = |index: usize| {
        let pacer = pacer_with(Arc::clone(&detectors[index % nodes]));
        let mut journal = Journal::new(ShardId(0), Some(Number(0)), WallClock::default(), pacer);
        journal.set_nodes(nodes);
        journal
    };
    let mut journals: Vec<_> = (0..nodes * shards).map(journal).collect();
    let (mut device, mut sent, mut delayed, mut next_at) = (1, 0, 0, 21);
    for millis in 0..400 {
        for journal in &mut journals {
            device += 1;
            publish(journal, device, millis);
            submitted_at(journal, millis);
        }
        if millis == next_at {
            let journal = &mut journals[sent % (nodes * shards)];
            publish(journal, 1, millis);
            let waits = submitted_at(journal, millis).is_empty();
            (sent, delayed) = (sent + 1, delayed + usize::from(waits));
            next_at += if waits { 5 } else { 1 };
        }
    }
    delayed
}

#[test]
fn a_publisher_in_lockstep_is_recognized_over_many_shards_and_nodes() {
    assert_eq!(delayed_in_lockstep(1, 64), 3);
    assert_eq!(delayed_in_lockstep(12, 32), 3 * 12);
}

#[test]
fn a_removal_waits_for_another_write_a_waiter_or_its_limits() {
    let triggers: [(fn(&mut Journal), _); 5] = [
        (|_| {}, 100),
        (|it| _ = write(it), 99),
        (Journal::request_sync, 99),
        (Journal::close_batch, 99),
        (
            |it| (0..OPEN_BATCH_OPERATIONS_MAX).for_each(|_| remove(it, Number(9))),
            99,
        ),
    ];
    for (trigger, at) in triggers {
        let mut journal = journal();
        for millis in [0, 98] {
            remove(&mut journal, Number(millis));
            assert!(submitted_at(&mut journal, millis).is_empty());
        }
        trigger(&mut journal);
        assert_eq!(journal.has_work(), at < 100);
        assert_eq!(submitted_at(&mut journal, at).len(), 1);
        assert_eq!(journal.next_timeout(), None);
    }
}
