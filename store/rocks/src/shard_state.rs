//! The writer thread's state for each shard.

use std::sync::Arc;

use rtrb::{Consumer, Producer};
use store_model::{Batch, DiskSpace, Event, Read, RequestId, Sequence, StoreState};

use crate::port::{Request, Wake, WriterEnds};

/// One shard's rings, batch progress and unsent notifications.
pub(crate) struct ShardState {
    requests: Consumer<Request>,
    events: Producer<Event>,
    wake: Arc<dyn Wake>,
    /// The last batch taken from the ring.
    taken: Sequence,
    /// The last batch that is written.
    written: Sequence,
    /// The last batch that is known to be synced.
    durable: Sequence,
    /// The last durable batch reported to the shard.
    sent_durable: Sequence,
    state: StoreState,
    sent_state: StoreState,
    space: DiskSpace,
    sent_space: DiskSpace,
    /// Reads that wait for earlier batches to be written.
    waiting: Vec<(RequestId, Read)>,
}

/// What was taken from a shard's ring.
pub(crate) enum Dequeued {
    Batch(Batch),
    /// A read that can run now, because all earlier batches are written.
    Ready(RequestId, Read),
    /// A read that was deferred until earlier batches are written.
    Deferred,
}

impl ShardState {
    pub(crate) fn new(ends: WriterEnds) -> Self {
        Self {
            requests: ends.requests,
            events: ends.events,
            wake: ends.wake,
            taken: Sequence(0),
            written: Sequence(0),
            durable: Sequence(0),
            sent_durable: Sequence(0),
            state: StoreState::Healthy,
            sent_state: StoreState::Healthy,
            space: DiskSpace::UNLIMITED,
            sent_space: DiskSpace::UNLIMITED,
            waiting: Vec::new(),
        }
    }

    /// Takes the next request.
    pub(crate) fn take(&mut self) -> Option<Dequeued> {
        Some(match self.requests.pop().ok()? {
            Request::Batch(batch) => {
                self.taken = batch.sequence;
                Dequeued::Batch(batch)
            }
            Request::Read(request, read) if self.taken == self.written => {
                Dequeued::Ready(request, read)
            }
            Request::Read(request, read) => {
                self.waiting.push((request, read));
                Dequeued::Deferred
            }
        })
    }

    /// Operations in the batches that have not been taken.
    pub(crate) fn waiting_operations(&mut self) -> usize {
        let slots = self.requests.slots();
        let Ok(chunk) = self.requests.read_chunk(slots) else {
            return 0;
        };
        let (first, second) = chunk.as_slices();
        let operations = first.iter().chain(second).map(|request| match request {
            Request::Read(..) => 0,
            Request::Batch(batch) => batch.operations.len(),
        });
        operations.sum()
    }

    /// Takes the next request only if it is a read that can run now.
    pub(crate) fn take_ready_read(&mut self) -> Option<(RequestId, Read)> {
        if self.taken != self.written || !matches!(self.requests.peek(), Ok(Request::Read(..))) {
            return None;
        }
        match self.take()? {
            Dequeued::Ready(request, read) => Some((request, read)),
            Dequeued::Batch(_) | Dequeued::Deferred => unreachable!("the request is a ready read"),
        }
    }

    /// Marks all dequeued batches as written and returns the reads that this unblocks.
    pub(crate) fn note_written(&mut self) -> Vec<(RequestId, Read)> {
        self.written = self.taken;
        self.take_waiting()
    }

    /// Takes the deferred reads.
    pub(crate) fn take_waiting(&mut self) -> Vec<(RequestId, Read)> {
        std::mem::take(&mut self.waiting)
    }

    /// Marks all written batches as durable.
    pub(crate) fn note_durable(&mut self) {
        self.durable = self.written;
    }

    pub(crate) const fn note_state(&mut self, state: StoreState) {
        self.state = state;
    }

    pub(crate) const fn note_space(&mut self, space: DiskSpace) {
        self.space = space;
    }

    /// Whether something is written that is not synced.
    pub(crate) fn is_unsynced(&self) -> bool {
        self.durable < self.written
    }

    /// Sends pending events and wakes the shard; false if its ring is full.
    pub(crate) fn notify(&mut self) -> bool {
        let through = self.durable;
        let mut notified = false;
        if self.sent_state != self.state && self.events.push(Event::State(self.state)).is_ok() {
            self.sent_state = self.state;
            notified = true;
        }
        if self.sent_space != self.space && self.events.push(Event::Space(self.space)).is_ok() {
            self.sent_space = self.space;
            notified = true;
        }
        if self.sent_durable < through && self.events.push(Event::Durable { through }).is_ok() {
            self.sent_durable = through;
            notified = true;
        }
        if notified {
            self.wake.wake();
        }
        self.sent_durable == through
            && self.sent_state == self.state
            && self.sent_space == self.space
    }
}
