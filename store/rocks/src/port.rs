//! A shard's handle to the store.

use std::sync::Arc;
use std::thread::Thread;

use rtrb::{Consumer, Producer, PushError};
use store_model::limits::{BATCH_OPERATIONS_MAX, PENDING_READS_MAX};
use store_model::{Answer, Batch, Event, Read, RequestId, Sequence, WallClock};

use crate::clock::SharedClock;

/// Wakes a shard when events are available.
///
/// Called frequently on the store's threads, so it must not block or panic. Wakeups may be spurious.
pub trait Wake: Send + Sync {
    /// Asks the shard to poll its [`Port`].
    fn wake(&self);
}

/// A request from a shard. Reads and batches share one ring, which preserves their order.
#[derive(Debug)]
pub(crate) enum Request {
    Read(RequestId, Read),
    Batch(Batch),
}

/// A shard's non-blocking handle to the store.
#[derive(Debug)]
pub struct Port {
    requests: Producer<Request>,
    events: Consumer<Event>,
    answers: Consumer<(RequestId, Answer)>,
    writer: Thread,
    clock: Arc<SharedClock>,
    submitted: Sequence,
    /// Number of outstanding reads.
    pending_reads: usize,
}

/// The writer's ends of a port's rings, and the shard's waker.
pub(crate) struct WriterEnds {
    pub(crate) requests: Consumer<Request>,
    pub(crate) events: Producer<Event>,
    pub(crate) wake: Arc<dyn Wake>,
}

impl Port {
    pub(crate) const fn new(
        requests: Producer<Request>,
        events: Consumer<Event>,
        answers: Consumer<(RequestId, Answer)>,
        writer: Thread,
        clock: Arc<SharedClock>,
    ) -> Self {
        Self {
            requests,
            events,
            answers,
            writer,
            clock,
            submitted: Sequence(0),
            pending_reads: 0,
        }
    }

    /// Replaces the clock for all shards, after a wall clock step or a suspend.
    pub fn set_clock(&self, clock: WallClock) {
        self.clock.set(clock);
    }

    /// Submits the next batch in sequence.
    ///
    /// # Errors
    ///
    /// Returns the batch if [`REQUESTS_MAX`](store_model::limits::REQUESTS_MAX) requests are queued.
    ///
    /// # Panics
    ///
    /// If the batch is out of sequence or larger than [`BATCH_OPERATIONS_MAX`].
    pub fn submit(&mut self, batch: Batch) -> Result<(), Batch> {
        let expected = Sequence(self.submitted.0 + 1);
        assert_eq!(batch.sequence, expected, "batches come in order");
        let operations = batch.operations.len();
        assert!(operations <= BATCH_OPERATIONS_MAX, "{operations} at once");
        match self.requests.push(Request::Batch(batch)) {
            Ok(()) => {
                self.submitted = expected;
                self.writer.unpark();
                Ok(())
            }
            Err(PushError::Full(Request::Batch(batch))) => Err(batch),
            Err(PushError::Full(Request::Read(..))) => unreachable!("push returns the same batch"),
        }
    }

    /// Submits a read, whose reply arrives as an event. The reply reflects all earlier batches, or is
    /// [`Answer::Unreadable`] if the store fails before writing them.
    ///
    /// # Errors
    ///
    /// Returns the read if [`PENDING_READS_MAX`] are outstanding or [`REQUESTS_MAX`](store_model::limits::REQUESTS_MAX)
    /// requests are queued.
    pub fn ask(&mut self, request: RequestId, read: Read) -> Result<(), Read> {
        if self.pending_reads == PENDING_READS_MAX {
            return Err(read);
        }
        match self.requests.push(Request::Read(request, read)) {
            Ok(()) => {
                self.pending_reads += 1;
                self.writer.unpark();
                Ok(())
            }
            Err(PushError::Full(Request::Read(_, read))) => Err(read),
            Err(PushError::Full(Request::Batch(_))) => unreachable!("push returns the same read"),
        }
    }

    /// The next event, if any. Replies are not ordered relative to other events.
    pub fn poll(&mut self) -> Option<Event> {
        if let Ok(event) = self.events.pop() {
            return Some(event);
        }
        if self.pending_reads == 0 {
            return None;
        }
        let (request, answer) = self.answers.pop().ok()?;
        self.pending_reads -= 1;
        Some(Event::Answer(request, answer))
    }
}
