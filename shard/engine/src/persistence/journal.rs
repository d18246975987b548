//! The operations of this shard, in batches: one for each turn, and in order.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use store_model::limits::{BATCH_OPERATIONS_MAX, PENDING_READS_MAX, REQUESTS_MAX};
use store_model::{Batch, Number, Numbers, Operation, Sequence, StoreState, WallClock};
use wire_message::ShardId;

use crate::interface::{Output, Outputs};
use crate::limits::{JOURNAL_BYTES_MAX, TRANSACTION_OPERATIONS_MAX};

/// Batches in the ring to the store that are not durable; questions have the rest.
const SUBMITTED_MAX: u64 = (REQUESTS_MAX - PENDING_READS_MAX) as u64;

/// Numbers that are passed over at a start: an earlier run may have taken so many and stored nothing under them. Other nodes
/// know some: of a session that was on its way they ask for what has come since such a number was taken.
const LOST_MAX: u64 = 1 << 36;

/// What an operation without a message weighs, bytes.
const OPERATION_BYTES: u64 = 64;

/// What this shard has the store write.
#[derive(Debug)]
pub(crate) struct Journal {
    numbers: Numbers,
    clock: WallClock,
    is_on: bool,
    state: StoreState,
    /// Not submitted yet. The last one takes operations if its sequence is `last` and it is open.
    batches: VecDeque<Batch>,
    is_open: bool,
    /// Whether the last batch is to be synced at once.
    is_last_urgent: bool,
    /// The last batch that was begun.
    last: u64,
    /// The last batch that was submitted.
    submitted: u64,
    /// The last batch that is durable.
    durable: u64,
    /// Bytes of each batch after the durable ones.
    weights: VecDeque<u64>,
    weight: u64,
    operations: u64,
    /// In the batch submitted last: the next one is likely to have as many.
    usual_operations: usize,
    /// The number by which the store knows of this run: see [`Self::mark_run`].
    marked: Option<Number>,
}

impl Journal {
    /// A journal whose numbers begin behind `first`, and behind all that an earlier run may have taken; without one
    /// nothing is stored.
    pub(crate) fn new(shard: ShardId, first: Option<Number>, clock: WallClock) -> Self {
        // Zero stands for "no number".
        let begin = Number(first.map_or(1, |first| first.0.saturating_add(LOST_MAX)));
        Self {
            numbers: Numbers::new(begin, shard),
            marked: None,
            clock,
            is_on: first.is_some(),
            state: StoreState::Healthy,
            batches: VecDeque::new(),
            is_open: false,
            is_last_urgent: false,
            last: 0,
            submitted: 0,
            durable: 0,
            weights: VecDeque::new(),
            weight: 0,
            operations: 0,
            usual_operations: 0,
        }
    }

    /// Whether anything is stored at all.
    pub(crate) const fn is_on(&self) -> bool {
        self.is_on
    }

    pub(crate) const fn clock(&self) -> WallClock {
        self.clock
    }

    /// From here on times are written by this clock.
    pub(crate) const fn set_clock(&mut self, clock: WallClock) {
        self.clock = clock;
    }

    /// The store is in another state. Once it has failed nothing more is written down, and nobody
    /// hears that anything is durable.
    pub(crate) fn set_state(&mut self, state: StoreState) {
        self.state = state;
        if state == StoreState::Failed {
            self.batches.clear();
            self.is_open = false;
            self.last = self.last.max(self.durable + 1);
        }
    }

    /// Whether what is written down gets to the disk, sooner or later.
    pub(crate) fn can_write(&self) -> bool {
        self.is_on && !self.has_failed()
    }

    /// The last batch that is on the disk.
    pub(crate) const fn durable_through(&self) -> u64 {
        self.durable
    }

    /// Whether so much waits that other shards must not add to it.
    pub(crate) fn is_heavy(&self) -> bool {
        self.weight >= JOURNAL_BYTES_MAX && !self.has_failed()
    }

    /// Whether so much waits that whoever is stored must not add to it.
    pub(crate) const fn is_overfull(&self) -> bool {
        self.weight >= 2 * JOURNAL_BYTES_MAX
    }

    /// Whether nothing becomes durable any more.
    pub(crate) fn has_failed(&self) -> bool {
        self.state == StoreState::Failed
    }

    /// A number that nothing else ever had.
    pub(crate) const fn take_number(&mut self) -> Number {
        self.numbers.take()
    }

    /// Has the next run begin behind the numbers of this one, though nothing may be stored under them: other nodes put tickets
    /// in the order of those. It holds when what is written down after it is durable.
    pub(crate) fn mark_run(&mut self) {
        if self.marked.is_none() {
            let session = *self.marked.insert(self.numbers.take());
            self.push(Operation::DropSession { session });
        }
    }

    /// Sets numbers aside: see [`Numbers::reserve`].
    pub(crate) const fn reserve(&mut self, count: u64) -> Numbers {
        self.numbers.reserve(count)
    }

    /// Writes an operation down; the batch that it is in. Operations that follow at once, up to
    /// [`TRANSACTION_OPERATIONS_MAX`], are in the same batch after [`Self::begin`].
    pub(crate) fn push(&mut self, operation: Operation) -> Sequence {
        self.operations += 1;
        if self.has_failed() {
            return Sequence(self.last);
        }
        let full = |batch: &Batch| batch.operations.len() >= BATCH_OPERATIONS_MAX;
        if !self.is_open || self.batches.back().is_some_and(full) {
            self.open();
        }
        let weight = weigh(&operation);
        self.weight += weight;
        if let Some(last) = self.weights.back_mut() {
            *last += weight;
        }
        let batch = self.batches.back_mut().expect("a batch is open");
        batch.operations.push(operation);
        batch.sequence
    }

    /// The operations that follow belong together: they must not be cut into two batches.
    pub(crate) fn begin(&mut self) {
        let room = BATCH_OPERATIONS_MAX - TRANSACTION_OPERATIONS_MAX;
        if self.is_open
            && self
                .batches
                .back()
                .is_some_and(|batch| batch.operations.len() > room)
        {
            self.open();
        }
    }

    fn open(&mut self) {
        if self.has_failed() {
            return;
        }
        self.last += 1;
        self.is_open = true;
        self.is_last_urgent = false;
        self.weights.push_back(0);
        self.batches.push_back(Batch {
            sequence: Sequence(self.last),
            operations: Vec::with_capacity(self.usual_operations),
            urgent: false,
        });
    }

    /// Somebody waits for what was written down so far: it is to be synced at once.
    pub(crate) fn hurry(&mut self) {
        if self.batches.is_empty() && self.last > self.durable && !self.is_last_urgent {
            // The batch is with the store already; an empty one has the store sync it.
            self.open();
        }
        self.mark_urgent();
    }

    /// Somebody waits for what is written down next.
    pub(crate) fn hurry_next(&mut self) {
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

    /// The last batch with operations: when it is durable, everything written down so far is.
    pub(crate) const fn written(&self) -> Sequence {
        Sequence(self.last)
    }

    /// Whether the store is so far behind that nothing more should be written down for now.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_on
            && (self.state != StoreState::Healthy
                || self.last - self.durable >= SUBMITTED_MAX
                || self.weight >= JOURNAL_BYTES_MAX)
    }

    /// Whether everything written down is durable.
    pub(crate) const fn is_settled(&self) -> bool {
        self.durable == self.last
    }

    /// Ends the turn's batch, and submits what the store's ring has room for.
    /// How many batches, and operations in them.
    pub(crate) fn end_turn(&mut self, out: &mut Outputs) -> (u64, u64) {
        let mut submitted = (0, 0);
        if self.last - self.durable > SUBMITTED_MAX / 2 || self.weight > JOURNAL_BYTES_MAX / 2 {
            // Though nobody waits for it: soon nothing more could be written down.
            self.mark_urgent();
        }
        self.is_open = false;
        while self.submitted - self.durable < SUBMITTED_MAX {
            let Some(batch) = self.batches.pop_front() else {
                break;
            };
            submitted.0 += 1;
            submitted.1 += batch.operations.len() as u64;
            self.usual_operations = batch.operations.len();
            self.submitted = batch.sequence.0;
            out.actions.push(Output::Store(batch));
        }
        submitted
    }

    /// Whether everything written down is with the store.
    pub(crate) fn is_submitted(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether a batch could be submitted now.
    pub(crate) fn has_work(&self) -> bool {
        !self.batches.is_empty() && self.submitted - self.durable < SUBMITTED_MAX
    }

    /// The batch that the next operation is in, after [`Self::begin`].
    pub(crate) const fn next_batch(&self) -> Sequence {
        let is_there = self.is_open || matches!(self.state, StoreState::Failed);
        if is_there {
            Sequence(self.last)
        } else {
            Sequence(self.last + 1)
        }
    }

    /// Operations written down since the start: tells whether something was between two looks.
    pub(crate) const fn operations(&self) -> u64 {
        self.operations
    }

    /// Batches up to `through` are durable.
    pub(crate) fn durable(&mut self, through: Sequence) {
        while self.durable < through.0 {
            self.durable += 1;
            let weight = self.weights.pop_front();
            self.weight -= weight.expect("every batch that is not durable has its weight");
        }
    }
}

fn weigh(operation: &Operation) -> u64 {
    let message = match operation {
        Operation::Delay { message, .. }
        | Operation::PutReplica { message, .. }
        | Operation::PutRetained(message) => message,
        Operation::Enqueue(enqueue) => {
            let entries = OPERATION_BYTES * enqueue.entries.len() as u64;
            return entries + enqueue.message.cost_bytes() as u64;
        }
        Operation::Append(append) => return OPERATION_BYTES + append.output.len() as u64,
        Operation::Release(release) => return OPERATION_BYTES * release.positions.len() as u64,
        Operation::PutWill(will) => &will.message,
        Operation::DropDelayed { .. }
        | Operation::DropFlight { .. }
        | Operation::DropReceipt { .. }
        | Operation::DropRetained(_)
        | Operation::DropSession { .. }
        | Operation::DropSubscription { .. }
        | Operation::DropWill { .. }
        | Operation::PutFlight { .. }
        | Operation::PutReceipt { .. }
        | Operation::PutSession(_)
        | Operation::PutSubscription(_)
        | Operation::Remove(_) => return OPERATION_BYTES,
    };
    OPERATION_BYTES + message.cost_bytes() as u64
}
