//! A shard's store operations, in order and in batches.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use store_model::limits::{BATCH_OPERATIONS_MAX, PENDING_READS_MAX, REQUESTS_MAX};
use store_model::{
    Batch, DiskPressure, EntryPlace, Number, Numbers, Operation, Sequence, SharedAppend,
    StoreState, WallClock,
};
use wire_message::{Instant, ShardId};

use super::ack_wait::AckWait;
use super::coalesce::{drop_confirmed_entries, drop_removed_entries};
use super::operation_size::{OPERATION_BYTES, size_bytes};
use super::pacer::Pacer;
use super::promises::{PromiseId, Promises};
use crate::interface::{Output, Outputs};
use crate::limits::{JOURNAL_BYTES_MAX, OPEN_BATCH_BYTES_MAX, TRANSACTION_OPERATIONS_MAX};

/// The limit on submitted batches that are not yet durable. The rest of the store's ring is for
/// reads.
const SUBMITTED_MAX: u64 = (REQUESTS_MAX - PENDING_READS_MAX) as u64;

/// The sequence numbers skipped at startup, because an earlier incarnation may have allocated them
/// without storing anything.
const RESTART_GAP: u64 = 1 << 36;

/// What [`Journal::end_turn`] has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Submitted {
    pub(crate) batches: u64,
    pub(crate) operations: u64,
    /// The messages that needed no write.
    pub(crate) skipped: u64,
    /// The last batch that is durable because nothing of it, and nothing before it, is left to write.
    pub(crate) durable: Option<Sequence>,
}

/// A shard's pending writes to the store.
#[derive(Debug)]
pub(crate) struct Journal {
    numbers: Numbers,
    clock: WallClock,
    is_on: bool,
    state: StoreState,
    pressure: DiskPressure,
    /// When the pressure last changed.
    pressure_since: Instant,
    /// Unsubmitted batches. The last one accepts operations while `is_open`.
    batches: VecDeque<Batch>,
    is_open: bool,
    pacer: Pacer,
    ack_wait: AckWait,
    /// The batches that have become durable without the store, which numbers only the others.
    bypassed: u64,
    /// The entries that have been offered to actions. Without any, no batch has a confirmed one.
    offered: u64,
    /// The number of atomic sections that have begun and not ended.
    atomic_depth: u8,
    /// Whether the last batch is to be synced at once.
    is_last_urgent: bool,
    /// The last batch that was begun.
    last: u64,
    /// The last batch that was submitted.
    submitted: u64,
    /// The last batch that is durable.
    durable: u64,
    /// The size in bytes of each batch that is not yet durable.
    batch_sizes: VecDeque<u64>,
    size: u64,
    promises: Promises,
    operations: u64,
    /// The length of the last submitted batch, as a capacity hint.
    capacity_hint: usize,
}

impl Journal {
    /// Creates a journal whose sequence numbers start beyond `first` and any that an earlier
    /// incarnation may have allocated. `None` disables persistence.
    pub(crate) fn new(
        shard: ShardId,
        first: Option<Number>,
        clock: WallClock,
        pacer: Pacer,
    ) -> Self {
        // Zero stands for "no number".
        let begin = Number(first.map_or(1, |first| first.0.saturating_add(RESTART_GAP)));
        Self {
            numbers: Numbers::new(begin, shard),
            clock,
            is_on: first.is_some(),
            state: StoreState::Healthy,
            pressure: DiskPressure::Normal,
            pressure_since: Instant::ZERO,
            batches: VecDeque::new(),
            is_open: false,
            ack_wait: AckWait::new(pacer.interval()),
            bypassed: 0,
            offered: 0,
            pacer,
            atomic_depth: 0,
            is_last_urgent: false,
            last: 0,
            submitted: 0,
            durable: 0,
            batch_sizes: VecDeque::new(),
            size: 0,
            promises: Promises::default(),
            operations: 0,
            capacity_hint: 0,
        }
    }

    /// Whether persistence is enabled.
    pub(crate) const fn is_on(&self) -> bool {
        self.is_on
    }

    pub(crate) const fn clock(&self) -> WallClock {
        self.clock
    }

    /// Sets the clock for future timestamps.
    pub(crate) const fn set_clock(&mut self, clock: WallClock) {
        self.clock = clock;
    }

    /// Updates the store's state. After a failure, operations are discarded and nothing becomes
    /// durable.
    pub(crate) fn set_state(&mut self, state: StoreState) {
        self.state = state;
        if state == StoreState::Failed {
            self.batches.clear();
            self.flush();
            self.last = self.last.max(self.durable + 1);
        }
    }

    /// Whether appended operations eventually reach the disk.
    pub(crate) fn can_write(&self) -> bool {
        self.is_on && !self.has_failed()
    }

    /// The last batch that is on the disk.
    pub(crate) const fn durable_through(&self) -> u64 {
        self.durable
    }

    /// Whether the journal is full, so that other shards must not add to it.
    pub(crate) fn is_full(&self) -> bool {
        self.size + self.promises.bytes() >= JOURNAL_BYTES_MAX && !self.has_failed()
    }

    /// Whether the journal is at twice its limit, so that stored sessions must not add to it.
    pub(crate) const fn is_overfull(&self) -> bool {
        self.size >= 2 * JOURNAL_BYTES_MAX
    }

    /// Whether the store waits for free space. Its reads queue behind the write that it retries.
    pub(crate) fn is_paused(&self) -> bool {
        self.state == StoreState::Full
    }

    /// Whether the store has failed permanently.
    pub(crate) fn has_failed(&self) -> bool {
        self.state == StoreState::Failed
    }

    /// Allocates a unique sequence number.
    pub(crate) const fn take_number(&mut self) -> Number {
        self.numbers.take()
    }

    pub(crate) const fn numbers_mut(&mut self) -> &mut Numbers {
        &mut self.numbers
    }

    /// Appends an operation and returns its batch. After [`Self::begin`], up to
    /// [`TRANSACTION_OPERATIONS_MAX`] consecutive operations share a batch.
    pub(crate) fn push(&mut self, operation: Operation) -> Sequence {
        self.operations += 1;
        if self.has_failed() {
            return Sequence(self.last);
        }
        let full = |batch: &Batch| batch.operations.len() >= BATCH_OPERATIONS_MAX;
        if !self.is_open || self.batches.back().is_some_and(full) && self.atomic_depth == 0 {
            self.open();
        }
        let size = size_bytes(&operation);
        self.size += size;
        if let Some(last) = self.batch_sizes.back_mut() {
            *last += size;
        }
        let batch = self.batches.back_mut().expect("a batch is open");
        batch.operations.push(operation);
        batch.sequence
    }

    /// Appends an entry of an action buffer.
    pub(crate) fn push_entry(&mut self, entry: Arc<SharedAppend>) {
        self.offered += u64::from(entry.offered_by.is_some());
        self.push(Operation::Append(entry));
    }

    /// Records that a consumer has acknowledged an entry. Returns false unless that has removed it from a waiting batch.
    ///
    /// No other removal may be moved into an earlier batch: it can be part of a transaction that keeps the message elsewhere.
    pub(crate) fn acknowledge(&mut self, place: EntryPlace, now: Instant) -> bool {
        let Some(position) = self.ack_wait.acknowledge(&place, now) else {
            return false;
        };
        self.operations += 1;
        self.batches[position]
            .operations
            .push(Operation::Remove(place));
        true
    }

    /// Records that actions have confirmed some of the entries that batches wait for.
    pub(crate) fn note_confirmations(&mut self, now: Instant) {
        self.ack_wait.note_confirmations(now);
    }

    /// Begins a transaction: the following operations are not split across batches.
    pub(crate) fn begin(&mut self) {
        let room = BATCH_OPERATIONS_MAX - TRANSACTION_OPERATIONS_MAX;
        if self.is_open
            && self
                .batches
                .back()
                .is_some_and(|batch| batch.operations.len() > room)
            && self.atomic_depth == 0
        {
            self.open();
        }
    }

    /// Keeps any number of operations in one batch, until [`Self::end_atomic`]. Only a replicated store takes such a batch.
    pub(crate) fn begin_atomic(&mut self) {
        self.begin();
        self.atomic_depth += 1;
    }

    pub(crate) const fn end_atomic(&mut self) {
        self.atomic_depth -= 1;
    }

    fn open(&mut self) {
        if self.has_failed() {
            return;
        }
        self.pacer.close();
        self.last += 1;
        self.is_open = true;
        self.is_last_urgent = false;
        self.batch_sizes.push_back(0);
        self.batches.push_back(Batch {
            sequence: Sequence(self.last),
            operations: Vec::with_capacity(self.capacity_hint),
            urgent: false,
        });
    }

    /// Requests an immediate sync of everything appended so far.
    pub(crate) fn request_sync(&mut self) {
        if self.batches.is_empty() && self.last > self.durable && !self.is_last_urgent {
            // The batch is already submitted, so an empty urgent batch triggers the sync.
            self.open();
        }
        self.mark_urgent();
    }

    /// Requests an immediate sync of the next operation.
    pub(crate) fn request_sync_next(&mut self) {
        if !self.is_open {
            self.open();
        }
        self.mark_urgent();
    }

    fn mark_urgent(&mut self) {
        if let Some(batch) = self.batches.back_mut() {
            batch.urgent = true;
            self.is_last_urgent = true;
        }
    }

    /// The last batch. Once it is durable, so is everything appended so far.
    pub(crate) const fn written(&self) -> Sequence {
        Sequence(self.last)
    }

    /// Whether the store is unhealthy or lags so far that writes should pause.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_on
            && (self.state != StoreState::Healthy
                || self.last - self.durable >= SUBMITTED_MAX
                || self.size >= JOURNAL_BYTES_MAX)
    }

    /// Whether new messages that must be stored have to wait. Consumers and deletions wait only for congestion.
    pub(crate) fn holds_publishers(&self) -> bool {
        self.is_congested() || self.is_exhausted()
    }

    /// Whether a message that must be stored has to wait. One that the broker has accepted before may exceed the disk budget.
    pub(crate) fn holds(&self, is_new: bool) -> bool {
        self.is_congested() || self.is_full() || self.is_exhausted() && is_new
    }

    /// Whether the disk budget is used up.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.pressure == DiskPressure::Exhausted
    }

    pub(crate) fn exhausted_since(&self) -> Option<Instant> {
        self.is_exhausted().then_some(self.pressure_since)
    }

    pub(crate) const fn pressure(&self) -> DiskPressure {
        self.pressure
    }

    pub(crate) const fn set_pressure(&mut self, pressure: DiskPressure, now: Instant) {
        (self.pressure, self.pressure_since) = (pressure, now);
    }

    /// Whether all operations are durable.
    pub(crate) const fn is_settled(&self) -> bool {
        self.durable == self.last
    }

    /// Ends the open batch, so that it is submitted at the end of this turn.
    pub(crate) const fn close_batch(&mut self) {
        self.is_open = false;
        self.pacer.close();
    }

    /// Like [`Self::close_batch`], but while an earlier batch is being replicated, the writes until then share the next round.
    pub(crate) fn close_after_commit(&mut self, now: Instant) {
        if self.durable < self.submitted {
            self.pacer.wait_for_commit(now);
        } else {
            self.close_batch();
        }
    }

    /// Like [`Self::close_batch`], and no batch waits for acknowledgements any longer.
    pub(crate) fn flush(&mut self) {
        self.close_batch();
        self.ack_wait.release();
    }

    /// Whether the open batch must be closed when the shard becomes idle.
    pub(crate) fn waits_for_idle(&self) -> bool {
        self.pacer.waits_for_idle()
    }

    /// When a batch that has stayed open must be submitted.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.ack_wait.due().or(self.pacer.due())
    }

    /// Submits as many batches as the store's ring accepts, except those that wait for acknowledgements or can stay open.
    pub(crate) fn end_turn(&mut self, now: Instant, out: &mut Outputs) -> Submitted {
        let mut submitted = Submitted::default();
        if self.last - self.durable > SUBMITTED_MAX / 2 || self.size > JOURNAL_BYTES_MAX / 2 {
            // Sync early, before the journal fills up.
            self.mark_urgent();
            self.ack_wait.release();
        } else if self.ack_wait.is_worthwhile() && self.await_acks(now, &mut submitted, out)
            || self.is_open
                && self.batches.len() == 1
                && self.batch_sizes.back() < Some(&OPEN_BATCH_BYTES_MAX)
                && self.pacer.keeps_open(&self.batches[0], now)
        {
            return submitted;
        }
        self.close_batch();
        while self.submitted - self.durable < SUBMITTED_MAX
            && let Some(batch) = self.take_batch(&mut submitted)
        {
            if self.offered == 0 || batch.urgent || !self.bypass(&batch, &mut submitted) {
                self.submit(batch, now, &mut submitted, out);
            }
        }
        submitted
    }

    /// Ends the batches that their consumers have acknowledged. Returns whether all others can wait for that.
    fn await_acks(&mut self, now: Instant, submitted: &mut Submitted, out: &mut Outputs) -> bool {
        while self.ack_wait.pop_acknowledged()
            && let Some(batch) = self.take_batch(submitted)
        {
            self.ack_wait.note_outcome(batch.operations.is_empty());
            if !self.bypass(&batch, submitted) {
                self.submit(batch, now, submitted, out);
            }
        }
        if self.ack_wait.due().is_some_and(|due| due <= now) {
            self.ack_wait.note_late();
            return false;
        }
        let new = self.batches.len() - self.ack_wait.len();
        let may_wait = new == 1 && self.is_open && self.ack_wait.is_worthwhile();
        if may_wait
            && self
                .batches
                .back()
                .is_some_and(|it| self.ack_wait.add(it, now))
        {
            self.close_batch();
            return true;
        }
        if new > 0 && self.ack_wait.len() > 0 {
            // Mixed writes are better collected in one batch.
            self.ack_wait.give_up();
        }
        new == 0
    }

    /// Makes a batch durable without the store, if it is empty and all earlier ones are durable. Not for a replicated journal.
    fn bypass(&mut self, batch: &Batch, submitted: &mut Submitted) -> bool {
        let is_first = submitted.durable.map_or(self.durable, |it| it.0) == self.submitted;
        let can_bypass = is_first && batch.operations.is_empty();
        if can_bypass {
            (self.submitted, submitted.durable) = (batch.sequence.0, Some(batch.sequence));
            self.bypassed += 1;
        }
        can_bypass
    }

    /// Takes the first batch, without the messages that need no write any more.
    fn take_batch(&mut self, submitted: &mut Submitted) -> Option<Batch> {
        let mut batch = self.batches.pop_front()?;
        self.capacity_hint = batch.operations.len();
        submitted.skipped += drop_removed_entries(&mut batch.operations);
        if self.offered > 0 {
            submitted.skipped += drop_confirmed_entries(&mut batch.operations);
        }
        Some(batch)
    }

    fn submit(
        &mut self,
        mut batch: Batch,
        now: Instant,
        submitted: &mut Submitted,
        out: &mut Outputs,
    ) {
        submitted.batches += 1;
        submitted.operations += batch.operations.len() as u64;
        self.ack_wait.submitted(&batch, now);
        self.submitted = batch.sequence.0;
        batch.sequence.0 -= self.bypassed;
        out.actions.push(Output::Store(batch));
    }

    /// Takes the store's report that its batches up to `through` are durable, and returns the last one's number in the journal.
    pub(crate) fn store_reported(&mut self, through: Sequence, now: Instant) -> Sequence {
        // A batch bypasses the store only while that has no other, so all that it reports later came after it.
        let through = Sequence(through.0 + self.bypassed);
        self.ack_wait.durable(through, now);
        through
    }

    /// Takes the retained writes of a cluster node out of the unsubmitted batches, in order.
    pub(crate) fn take_retained(&mut self) -> Vec<Operation> {
        let mut taken = Vec::new();
        for batch in &mut self.batches {
            taken.extend(batch.operations.extract_if(.., |it| {
                matches!(
                    it,
                    Operation::PutReplica { .. } | Operation::DropRetained(_)
                )
            }));
        }
        taken
    }

    /// Whether all operations are submitted to the store.
    pub(crate) fn is_submitted(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether a batch could be submitted now.
    pub(crate) fn has_work(&self) -> bool {
        self.batches
            .get(self.ack_wait.len())
            .is_some_and(|it| !self.pacer.covers(it))
            && self.submitted - self.durable < SUBMITTED_MAX
    }

    /// The batch that the next operation is in, after [`Self::begin`].
    pub(crate) const fn next_batch(&self) -> Sequence {
        let uses_last = self.is_open || matches!(self.state, StoreState::Failed);
        if uses_last {
            Sequence(self.last)
        } else {
            Sequence(self.last + 1)
        }
    }

    /// The number of operations since startup. Callers compare it to detect writes.
    pub(crate) const fn operations(&self) -> u64 {
        self.operations
    }

    /// Batches up to `through` are durable. Returns the last watermark that is reached, which a promise can hold back.
    pub(crate) fn durable(&mut self, through: Sequence) -> Sequence {
        while self.durable < through.0 {
            self.durable += 1;
            let size = self.batch_sizes.pop_front();
            self.size -= size.expect("every pending batch has a size");
        }
        if self.durable == self.submitted {
            self.pacer.committed();
        }
        if self.has_promises() {
            return Sequence(self.promises.reached(through.0));
        }
        through
    }

    /// Announces queue entries that follow in later turns. [`Self::written`] is reached only when they are durable too.
    pub(crate) fn promise(&mut self, entries: usize) -> PromiseId {
        self.operations += 1;
        self.request_sync_next();
        self.promises
            .insert(self.last, OPERATION_BYTES * (1 + entries as u64))
    }

    /// The promised entries have been appended.
    pub(crate) fn fulfil(&mut self, id: PromiseId) {
        self.request_sync_next();
        self.promises.fulfil(id, self.last);
    }

    /// Whether an operation that is appended now can reach the disk before earlier, promised ones.
    pub(crate) const fn has_promises(&self) -> bool {
        self.promises.bytes() > 0
    }

    /// Whether so little is pending that work which can wait may add to it.
    pub(crate) fn has_spare_room(&self) -> bool {
        self.size < JOURNAL_BYTES_MAX / 32 && self.last - self.durable < SUBMITTED_MAX / 2
            || self.has_failed()
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        assert!(
            self.ack_wait.len() <= self.batches.len(),
            "a waiting batch is not submitted"
        );
        assert_eq!(self.atomic_depth, 0, "an atomic section ends in its turn");
        assert!(
            self.durable <= self.submitted && self.submitted <= self.last,
            "a batch is begun, then submitted, then durable"
        );
        assert!(
            self.submitted - self.durable <= SUBMITTED_MAX,
            "the store's ring has room for all submitted batches"
        );
        assert_eq!(
            self.size,
            self.batch_sizes.iter().sum::<u64>(),
            "the journal's size is that of its batches"
        );
        if !self.has_failed() {
            let sequences = self.batches.iter().map(|it| it.sequence.0);
            assert!(
                sequences.eq(self.submitted + 1..=self.last),
                "unsubmitted batches are consecutive"
            );
            assert_eq!(
                self.batch_sizes.len() as u64,
                self.last - self.durable,
                "every pending batch has a size"
            );
            assert!(
                !self.is_open || !self.batches.is_empty(),
                "an open batch is unsubmitted"
            );
        }
    }
}
