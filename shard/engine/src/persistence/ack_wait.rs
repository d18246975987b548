//! Keeps batches from the store while their consumers and actions are about to acknowledge them, so that they need no write.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use store_model::{Batch, EntryPlace, Number, Operation, Queued, Sequence, SharedAppend};
use wire_message::{Instant, Qos};

use crate::limits::{
    ACK_WAIT_SLACK, AWAITED_ENTRIES_MAX, QUICK_BATCHES_MAX, QUICK_BATCHES_MIN, WASTED_WAITS_MAX,
};

/// The batches that wait for acknowledgements, and whether waiting has been quicker than a sync.
#[derive(Debug)]
pub(super) struct AckWait {
    /// The longest wait. Zero: none.
    limit: Duration,
    /// One for each of the journal's first unsubmitted batches.
    waiting: VecDeque<Unacknowledged>,
    /// A submitted batch that shows whether waiting would have helped.
    sample: Option<(Sequence, Unacknowledged)>,
    /// The credit of the batches that were acknowledged within the limit, and sooner than a sync.
    quick_batches: u8,
    /// How many acknowledged batches in a row had something else to write.
    wasted_waits: u8,
    /// The moving average of the time until a sample is durable.
    sync_time: Duration,
}

/// What a batch has in flight.
#[derive(Debug)]
struct Unacknowledged {
    /// Queue entries, by message and session.
    entries: VecDeque<(Number, Number)>,
    /// Entries of action buffers.
    offers: Vec<Arc<SharedAppend>>,
    since: Instant,
}

impl AckWait {
    pub(super) const fn new(limit: Duration) -> Self {
        Self {
            limit,
            waiting: VecDeque::new(),
            sample: None,
            quick_batches: 0,
            wasted_waits: 0,
            sync_time: Duration::ZERO,
        }
    }

    /// The number of batches that wait.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether a batch waits, or could.
    pub(super) const fn is_worthwhile(&self) -> bool {
        self.quick_batches >= QUICK_BATCHES_MIN
    }

    /// Makes the batch after the waiting ones wait too, if acknowledgements can cancel its messages. Only a batch that somebody
    /// waits for begins a wait.
    pub(super) fn add(&mut self, batch: &Batch, now: Instant) -> bool {
        let is_first = self.waiting.is_empty();
        if is_first && !batch.urgent {
            return false;
        }
        let added = Unacknowledged::of(batch, now).filter(|it| !is_first || !it.is_empty());
        added
            .map(|it| self.waiting.push_back(it.awaited()))
            .is_some()
    }

    /// Records a consumer's acknowledgement. Returns the position of the waiting batch that has its entry.
    pub(super) fn acknowledge(&mut self, place: &EntryPlace, now: Instant) -> Option<usize> {
        if let Some((_, sample)) = &mut self.sample
            && now.since(sample.since) < self.limit
        {
            sample.remove(place);
        }
        self.waiting.iter_mut().position(|it| it.remove(place))
    }

    /// Forgets the buffer entries that their actions have confirmed.
    pub(super) fn note_confirmations(&mut self, now: Instant) {
        let sample = self.sample.iter_mut().map(|(_, it)| it);
        let sample = sample.filter(|it| now.since(it.since) < self.limit);
        for batch in sample.chain(&mut self.waiting) {
            batch.offers.retain(|it| !it.is_confirmed());
        }
    }

    /// When the first batch must be submitted. It is due at once if it is acknowledged.
    pub(super) fn due(&self) -> Option<Instant> {
        let first = self.waiting.front()?;
        let wait = (self.sync_time + ACK_WAIT_SLACK).min(self.limit);
        Some(if first.is_empty() {
            first.since
        } else {
            first.since + wait
        })
    }

    /// Ends the wait of the first batch if it is acknowledged.
    pub(super) fn pop_acknowledged(&mut self) -> bool {
        self.waiting.pop_front_if(|it| it.is_empty()).is_some()
    }

    /// Records whether anything of an acknowledged batch is left to write. The first ones after a sync have the removals of its messages.
    pub(super) fn note_outcome(&mut self, is_empty: bool) {
        self.wasted_waits = if is_empty { 0 } else { self.wasted_waits + 1 };
        if self.wasted_waits == WASTED_WAITS_MAX {
            self.give_up();
        } else if is_empty {
            self.note_quick();
        }
    }

    fn note_quick(&mut self) {
        self.quick_batches = QUICK_BATCHES_MAX.min(self.quick_batches + 1);
    }

    /// Ends all waits because a consumer is late. Later batches still wait if that is rare.
    pub(super) fn note_late(&mut self) {
        self.release();
        self.quick_batches = self.quick_batches.saturating_sub(QUICK_BATCHES_MIN);
    }

    /// Ends all waits.
    pub(super) fn release(&mut self) {
        self.waiting.clear();
    }

    /// Ends all waits because they do not help. Batches wait again once enough samples have been quick.
    pub(super) fn give_up(&mut self) {
        self.release();
        (self.quick_batches, self.wasted_waits) = (0, 0);
    }

    /// Takes a batch that is submitted for a sync as the sample, unless there is one.
    pub(super) fn submitted(&mut self, batch: &Batch, now: Instant) {
        if self.sample.is_none() && batch.urgent && !self.limit.is_zero() {
            let sample = Unacknowledged::of(batch, now).filter(|it| !it.is_empty());
            self.sample = sample.map(|it| (batch.sequence, it.awaited()));
        }
    }

    pub(super) fn durable(&mut self, through: Sequence, now: Instant) {
        let Some((_, sample)) = self.sample.take_if(|(sequence, _)| *sequence <= through) else {
            return;
        };
        let took = now.since(sample.since).min(self.limit);
        self.sync_time = (self.sync_time * 3 + took) / 4;
        if sample.is_empty() {
            self.note_quick();
        } else if !self.is_worthwhile() {
            // Otherwise the waits themselves show who is late.
            self.give_up();
        }
    }
}

impl Unacknowledged {
    /// `None` unless the batch is small, and only removes entries or adds ones that are in flight.
    fn of(batch: &Batch, since: Instant) -> Option<Self> {
        if batch.operations.len() > 2 * AWAITED_ENTRIES_MAX {
            return None;
        }
        let mut all = Self {
            entries: VecDeque::new(),
            offers: Vec::new(),
            since,
        };
        for operation in &batch.operations {
            if let Operation::Remove(place) = operation {
                all.remove(place);
            } else if let Operation::Enqueue(enqueue) = operation
                && enqueue.receipt.is_none()
                && all.entries.len() + enqueue.entries.len() <= AWAITED_ENTRIES_MAX
                && enqueue.entries.iter().all(is_in_flight)
            {
                all.entries.extend(
                    enqueue
                        .entries
                        .iter()
                        .map(|it| (enqueue.number, it.session)),
                );
            } else if let Operation::Append(entry) = operation
                && entry.offered_by.is_some()
                && all.offers.len() < AWAITED_ENTRIES_MAX
            {
                all.offers.push(Arc::clone(entry));
            } else if !matches!(operation, Operation::Release(_)) {
                return None;
            }
        }
        Some(all)
    }

    /// Has the actions wake the shard for the entries that they have not confirmed yet.
    fn awaited(mut self) -> Self {
        self.offers.retain(|it| it.await_confirmation());
        self
    }

    fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.offers.is_empty()
    }

    fn remove(&mut self, place: &EntryPlace) -> bool {
        let position = self
            .entries
            .iter()
            .position(|it| *it == (place.number, place.session));
        position.and_then(|it| self.entries.remove(it)).is_some()
    }
}

/// QoS 2 is sent only once it is durable, and a replicated entry is always written.
fn is_in_flight(entry: &Queued) -> bool {
    entry.packet_id.is_some()
        && entry.qos == Qos::AtLeastOnce
        && entry.session.partition().is_none()
}
