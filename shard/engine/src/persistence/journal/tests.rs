//! Tests of batching, urgency and the journal's limits.

use core::time::Duration;
use std::sync::Arc;

use store_model::{
    Append, Enqueue, EntryPlace, Home, Origin, Queued, Receipt, SharedAppend, UnixMillis,
};
use wire_message::{Expiry, MessageRef, Provenance, PublisherId, Qos, TopicRef};
use wire_mqtt::PacketId;

use super::*;
use crate::limits::{
    ACK_WAIT_SLACK, BEHIND_COMMIT_MAX, OPEN_BATCH_OPERATIONS_MAX, QUICK_BATCHES_MAX,
    QUICK_BATCHES_MIN, WASTED_WAITS_MAX,
};
use crate::settings::CommitSettings;

const START: Instant = Instant::from_secs(10);

fn pacer() -> Pacer {
    let settings = CommitSettings {
        interval: Duration::from_millis(5),
        ..CommitSettings::PACED
    };
    Pacer::new(settings)
}

fn journal() -> Journal {
    Journal::new(ShardId(3), Some(Number(0)), WallClock::default(), pacer())
}

fn write(journal: &mut Journal) -> u64 {
    let session = journal.take_number();
    journal.push(Operation::DropSession { session }).0
}

/// What a shard submits that becomes idle.
fn submitted(journal: &mut Journal) -> Vec<Batch> {
    let mut batches = submitted_at(journal, 0);
    if journal.waits_for_idle() {
        journal.close_batch();
        batches.extend(submitted_at(journal, 0));
    }
    batches
}

/// What a busy shard submits.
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
fn publish(journal: &mut Journal, change: fn(&mut Enqueue)) -> Number {
    let number = enqueue(journal, change);
    journal.request_sync();
    number
}

fn enqueue(journal: &mut Journal, change: fn(&mut Enqueue)) -> Number {
    let message = MessageRef {
        topic: TopicRef::new("t").expect("it is valid"),
        payload: b"",
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: START,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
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
    let mut enqueue = Enqueue {
        number,
        message: Arc::new(message.to_message()),
        entries: [entry].into(),
        receipt: None,
    };
    change(&mut enqueue);
    journal.push(Operation::Enqueue(Box::new(enqueue)));
    number
}

fn remove(journal: &mut Journal, number: Number) {
    journal.push(Operation::Remove(place(1, number)));
}

const fn place(session: u64, number: Number) -> EntryPlace {
    EntryPlace {
        session: Number(session),
        priority: 0,
        number,
        is_shared: false,
    }
}

#[test]
fn a_busy_shard_collects_writes_for_the_commit_interval() {
    let mut journal = journal();
    for millis in 10..15 {
        publish(&mut journal, |_| {});
        assert!(submitted_at(&mut journal, millis).is_empty());
        assert!(journal.waits_for_idle() && !journal.has_work());
    }
    let due = START + Duration::from_millis(15);
    assert_eq!(journal.next_timeout(), Some(due));
    let batch = submitted_at(&mut journal, 15).remove(0);
    assert!(batch.urgent && batch.operations.len() == 5);
    assert!(!journal.waits_for_idle());
}

#[test]
fn without_a_commit_interval_nothing_waits() {
    let pacer = Pacer::new(CommitSettings {
        interval: Duration::ZERO,
        ..CommitSettings::PACED
    });
    let mut journal = Journal::new(ShardId(0), Some(Number(0)), WallClock::default(), pacer);
    remove(&mut journal, Number(9));
    assert_eq!(submitted_at(&mut journal, 0).len(), 1);
    publish(&mut journal, |_| {});
    assert_eq!(submitted_at(&mut journal, 0).len(), 1);
}

#[test]
fn a_removal_waits_for_another_write_a_waiter_or_its_limits() {
    let triggers: [(fn(&mut Journal), _); 5] = [
        (|_| {}, 100),
        (|it| _ = write(it), 55),
        (Journal::request_sync, 55),
        (Journal::close_batch, 50),
        (
            |it| (0..OPEN_BATCH_OPERATIONS_MAX).for_each(|_| remove(it, Number(9))),
            50,
        ),
    ];
    for (trigger, due) in triggers {
        let mut journal = journal();
        for millis in [0, 49] {
            remove(&mut journal, Number(millis));
            assert!(submitted_at(&mut journal, millis).is_empty() && !journal.waits_for_idle());
        }
        trigger(&mut journal);
        assert_eq!(journal.has_work(), due < 100);
        for millis in 50..due {
            assert!(submitted_at(&mut journal, millis).is_empty());
            assert_eq!(journal.waits_for_idle(), due < 100);
        }
        assert_eq!(submitted_at(&mut journal, due).len(), 1);
        assert_eq!(journal.next_timeout(), None);
    }
}

#[test]
fn messages_that_nothing_waits_for_share_a_batch_on_an_idle_shard() {
    let mut journal = journal();
    let kept = enqueue(&mut journal, |_| {});
    for millis in 0..100 {
        let number = enqueue(&mut journal, |_| {});
        assert!(submitted_at(&mut journal, millis).is_empty() && !journal.waits_for_idle());
        remove(&mut journal, number);
    }
    let batch = submitted_at(&mut journal, 100).remove(0);
    assert!(matches!(&batch.operations[..], [Operation::Enqueue(it)] if it.number == kept));
    assert!(!batch.urgent);
}

#[test]
fn a_message_that_is_removed_in_its_batch_is_not_written() {
    let mut journal = journal();
    let earlier = publish(&mut journal, |_| {});
    assert_eq!(submitted(&mut journal).len(), 1);
    let [first, kept, last] = [(); 3].map(|()| publish(&mut journal, |_| {}));
    for number in [last, earlier, first] {
        remove(&mut journal, number);
    }
    let batch = submitted(&mut journal).remove(0);
    let [Operation::Enqueue(enqueue), Operation::Remove(place)] = &batch.operations[..] else {
        panic!("{batch:?}");
    };
    assert_eq!((enqueue.number, place.number), (kept, earlier));
    assert!(batch.urgent);
}

#[test]
fn a_turn_counts_the_messages_that_it_does_not_write() {
    let mut journal = journal();
    let [first, _, last] = [(); 3].map(|()| publish(&mut journal, |_| {}));
    remove(&mut journal, first);
    remove(&mut journal, last);
    journal.close_batch();
    let turn = journal.end_turn(START, &mut Outputs::default());
    assert_eq!((turn.batches, turn.operations, turn.skipped), (1, 1, 2));
}

#[test]
fn a_replicated_message_is_written_even_if_its_batch_removes_it() {
    let mut journal = journal();
    let number = publish(&mut journal, |it| {
        it.entries[0].session = Number(1).in_partition(0);
    });
    journal.push(Operation::Remove(EntryPlace {
        session: Number(1).in_partition(0),
        priority: 0,
        number,
        is_shared: false,
    }));
    assert_eq!(submitted(&mut journal)[0].operations.len(), 2);
}

#[test]
fn a_removal_cancels_no_message_that_has_other_effects() {
    let changes: [fn(&mut Enqueue); 4] = [
        |it| it.entries[0].session = Number(2),
        |it| it.entries[0].priority = 1,
        |it| {
            let session = Number(2);
            it.entries.push(Queued {
                session,
                ..it.entries[0].clone()
            });
        },
        |it| {
            let origin = Origin {
                number: Number(3),
                packet_id: None,
            };
            let receipt = Receipt {
                parts: 1,
                taken_at: UnixMillis(0),
                ticket: None,
                groups: 0,
            };
            it.receipt = Some((origin, Home::ALL, receipt));
        },
    ];
    for change in changes {
        let mut journal = journal();
        let number = publish(&mut journal, change);
        remove(&mut journal, number);
        assert_eq!(submitted(&mut journal)[0].operations.len(), 2);
    }
}

const SYNC: Duration = Duration::from_millis(2);

/// A shard that becomes idle after each turn, and a store that takes [`SYNC`].
struct Idle {
    journal: Journal,
    now: Instant,
    /// The batches that the store has been given.
    written: Vec<Batch>,
}

impl Idle {
    /// One whose consumers have acknowledged enough batches, either before or after each was durable.
    fn new(is_quick: bool) -> Self {
        let mut idle = Self {
            journal: journal(),
            now: START,
            written: Vec::new(),
        };
        for _ in 0..QUICK_BATCHES_MIN {
            let number = idle.send(1);
            assert_eq!(idle.turn(), (1, None));
            if is_quick {
                assert!(!idle.journal.acknowledge(place(1, number), idle.now));
            }
            idle.sync();
        }
        idle
    }

    /// Sends a message to the sessions from 1 to `sessions`.
    fn send(&mut self, sessions: u64) -> Number {
        let number = publish(&mut self.journal, |it| {
            it.entries[0].packet_id = PacketId::new(1);
        });
        let batch = self.journal.batches.back_mut().unwrap();
        if let Some(Operation::Enqueue(it)) = batch.operations.last_mut() {
            let first = it.entries[0].clone();
            it.entries.extend((2..=sessions).map(|it| Queued {
                session: Number(it),
                ..first.clone()
            }));
        }
        number
    }

    /// The number of batches that are submitted, and the last that is durable without the store.
    fn turn(&mut self) -> (usize, Option<u64>) {
        let mut out = Outputs::default();
        let mut durable = self.journal.end_turn(self.now, &mut out).durable;
        if self.journal.waits_for_idle() {
            self.journal.close_batch();
            durable = durable.or(self.journal.end_turn(self.now, &mut out).durable);
        }
        let count = out.actions.len();
        for output in out.actions {
            if let Output::Store(batch) = output {
                assert_eq!(batch.sequence.0, self.written.len() as u64 + 1);
                self.written.push(batch);
            }
        }
        let durable = durable.map(|it| self.journal.durable(it).0);
        self.journal.check_invariants();
        (count, durable)
    }

    fn sync(&mut self) {
        self.now = self.now + SYNC;
        let through = self
            .journal
            .store_reported(Sequence(self.written.len() as u64), self.now);
        self.journal.durable(through);
    }
}

#[test]
fn a_message_is_durable_without_the_store_once_all_its_consumers_have_acknowledged_it() {
    let mut idle = Idle::new(true);
    let first = idle.send(2);
    assert_eq!(idle.turn(), (0, None));
    let (first_batch, second) = (idle.journal.written().0, idle.send(1));
    assert_eq!(idle.turn(), (0, None));
    assert!(idle.journal.acknowledge(place(2, first), idle.now));
    assert_eq!(idle.turn(), (0, None));
    assert!(idle.journal.acknowledge(place(1, first), idle.now));
    assert_eq!(idle.turn(), (0, Some(first_batch)));
    assert!(idle.journal.acknowledge(place(1, second), idle.now));
    assert_eq!(idle.turn(), (0, Some(first_batch + 1)));
    write(&mut idle.journal);
    assert_eq!(idle.turn(), (1, None));
    assert!(!idle.journal.is_settled());
    idle.sync();
    assert!(idle.journal.is_settled());
}

#[test]
fn nothing_waits_for_slow_or_offline_consumers() {
    let mut slow = Idle::new(false);
    slow.send(1);
    assert_eq!(slow.turn(), (1, None));
    let mut quick = Idle::new(true);
    publish(&mut quick.journal, |_| {});
    assert_eq!(quick.turn(), (1, None));
}

#[test]
fn a_wait_lasts_about_as_long_as_a_sync_and_is_not_repeated() {
    let mut idle = Idle::new(true);
    let number = idle.send(2);
    assert_eq!(idle.turn(), (0, None));
    assert!(idle.journal.acknowledge(place(1, number), idle.now));
    let due = idle.journal.next_timeout().unwrap();
    let latest = idle.now + SYNC + ACK_WAIT_SLACK;
    assert!(latest.since(due) < SYNC / 8 && due <= latest);
    idle.now = due;
    assert_eq!(idle.turn(), (1, None));
    let batch = idle.written.last().unwrap();
    assert!(
        batch.urgent
            && matches!(
                batch.operations[..],
                [Operation::Enqueue(_), Operation::Remove(_)]
            )
    );
    idle.send(1);
    assert_eq!(idle.turn(), (1, None));
}

#[test]
fn one_late_consumer_ends_no_long_series_of_waits_but_four_do() {
    let mut idle = Idle::new(true);
    for _ in 0..2 * QUICK_BATCHES_MAX {
        let number = idle.send(1);
        assert_eq!(idle.turn(), (0, None));
        assert!(idle.journal.acknowledge(place(1, number), idle.now));
        assert!(idle.turn().1.is_some());
    }
    for _ in 0..4 {
        idle.send(1);
        assert_eq!(idle.turn(), (0, None));
        idle.now = idle.journal.next_timeout().unwrap();
        assert_eq!(idle.turn(), (1, None));
    }
    idle.send(1);
    assert_eq!(idle.turn(), (1, None));
}

#[test]
fn another_write_ends_the_wait_and_cancels_no_waiting_message() {
    let mut idle = Idle::new(true);
    let number = idle.send(1);
    assert_eq!(idle.turn(), (0, None));
    remove(&mut idle.journal, number);
    write(&mut idle.journal);
    assert_eq!(idle.turn(), (2, None));
    assert!(matches!(
        idle.written[idle.written.len() - 2].operations[..],
        [Operation::Enqueue(_)]
    ));
}

#[test]
fn an_acknowledged_batch_is_not_durable_before_an_earlier_one() {
    let mut idle = Idle::new(true);
    write(&mut idle.journal);
    assert_eq!(idle.turn(), (1, None));
    let number = idle.send(1);
    assert_eq!(idle.turn(), (0, None));
    assert!(idle.journal.acknowledge(place(1, number), idle.now));
    assert_eq!(idle.turn(), (1, None));
    assert!(idle.written.last().unwrap().urgent);
}

#[test]
fn a_consumer_that_is_quicker_than_the_disk_but_not_than_the_commit_interval_is_not_awaited() {
    let mut idle = Idle::new(false);
    for _ in 0..=QUICK_BATCHES_MIN {
        let number = idle.send(1);
        assert_eq!(idle.turn(), (1, None));
        idle.now = idle.now + pacer().interval();
        assert!(!idle.journal.acknowledge(place(1, number), idle.now));
        idle.sync();
    }
}

#[test]
fn batches_stop_waiting_if_they_are_written_all_the_same() {
    let mut idle = Idle::new(true);
    for _ in 0..WASTED_WAITS_MAX {
        remove(&mut idle.journal, Number(1));
        let number = idle.send(1);
        assert_eq!(idle.turn(), (0, None));
        assert!(idle.journal.acknowledge(place(1, number), idle.now));
        assert_eq!(idle.turn(), (1, None));
        idle.sync();
    }
    idle.send(1);
    assert_eq!(idle.turn(), (1, None));
}

#[test]
fn replicated_writes_share_the_round_after_the_one_under_way() {
    let mut journal = journal();
    let write_and_idle = |journal: &mut Journal| {
        write(journal);
        assert!(submitted_at(journal, 0).is_empty());
        if journal.waits_for_idle() {
            journal.close_after_commit(START);
        }
        submitted_at(journal, 0).len()
    };
    assert_eq!([(); 3].map(|()| write_and_idle(&mut journal)), [1, 0, 0]);
    journal.durable(Sequence(1));
    assert_eq!(submitted(&mut journal)[0].operations.len(), 2);

    assert_eq!(write_and_idle(&mut journal), 0);
    assert_eq!(journal.next_timeout(), Some(START + BEHIND_COMMIT_MAX));
    assert_eq!(submitted_at(&mut journal, 1).len(), 1);
}

/// Journals an entry that is offered to its action.
fn offer(journal: &mut Journal) -> Arc<SharedAppend> {
    let append = Append {
        action: "mqtt:a".into(),
        order_key: 0,
        created: UnixMillis(0),
        rule: "r".into(),
        output: Box::default(),
    };
    let entry = Arc::new(SharedAppend::new(append, Some(ShardId(3))));
    journal.push_entry(Arc::clone(&entry));
    entry
}

#[test]
fn an_entry_is_durable_without_the_store_once_a_quick_action_has_confirmed_it() {
    let mut idle = Idle::new(false);
    for round in 0..=QUICK_BATCHES_MIN {
        let entry = offer(&mut idle.journal);
        idle.journal.request_sync();
        let is_awaited = round == QUICK_BATCHES_MIN;
        assert_eq!(idle.turn(), (usize::from(!is_awaited), None));
        assert_eq!(entry.confirm(false).awaited_by, Some(ShardId(3)));
        idle.journal.note_confirmations(idle.now);
        if !is_awaited {
            idle.sync();
        }
    }
    assert_eq!(idle.turn(), (0, Some(idle.journal.written().0)));
}

#[test]
fn an_entry_that_its_action_does_not_confirm_in_time_is_synced() {
    let mut idle = Idle::new(true);
    let entries = [(); 2].map(|()| offer(&mut idle.journal));
    idle.journal.request_sync();
    assert_eq!(idle.turn(), (0, None));
    assert!(!entries[0].confirm(false).needs_release);
    idle.journal.note_confirmations(idle.now);
    assert_eq!(idle.turn(), (0, None));
    idle.now = idle.journal.next_timeout().unwrap();
    assert_eq!(idle.turn(), (1, None));
    let batch = idle.written.last().unwrap();
    assert!(batch.urgent);
    assert!(
        matches!(&batch.operations[..], [Operation::Append(it)] if Arc::ptr_eq(it, &entries[1]))
    );
}

#[test]
fn an_offered_entry_that_nothing_waits_for_lingers_and_wakes_no_shard() {
    let mut idle = Idle::new(false);
    let entry = offer(&mut idle.journal);
    assert_eq!(idle.turn(), (0, None));
    assert_eq!(entry.confirm(false).awaited_by, None);
    idle.now = idle.journal.next_timeout().unwrap();
    assert_eq!(idle.turn(), (0, Some(idle.journal.written().0)));
}

#[test]
fn a_lingering_batch_ends_in_a_pause_between_offers_and_never_late() {
    let tick = Duration::from_micros(100);
    for (ticks_per_offer, ticks_to_confirm, is_written) in [
        (20, 1, false),
        (33, 1, false),
        (50, 1, false),
        (310, 30, false),
        (5, 1, true),
    ] {
        let mut idle = Idle::new(false);
        let latest = idle.now + CommitSettings::PACED.linger;
        let (mut entry, mut outcome) = (None, (0, None));
        for count in 0.. {
            if count % ticks_per_offer == 0 {
                entry = Some(offer(&mut idle.journal));
            } else if count % ticks_per_offer == ticks_to_confirm {
                _ = entry.take().map(|it| it.confirm(false));
            }
            outcome = idle.turn();
            if outcome != (0, None) {
                break;
            }
            assert!(idle.now < latest);
            idle.now = idle.now + tick;
        }
        assert_eq!(outcome.0, usize::from(is_written), "{ticks_per_offer}");
    }
}
