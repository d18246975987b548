//! The store's state for each shard.

use std::collections::VecDeque;

use store_model::{Batch, Event, Read, RequestId, Sequence};

/// One shard's pending requests and events.
#[derive(Debug, Default)]
pub(crate) struct ShardState {
    /// Batches that are not written yet.
    pub(crate) batches: VecDeque<Batch>,
    /// The last batch submitted.
    pub(crate) submitted: Sequence,
    /// The last batch that is written.
    pub(crate) written: Sequence,
    /// The last batch reported durable.
    pub(crate) synced: Sequence,
    /// Pending reads, each with the last batch that it must reflect.
    pub(crate) reads: VecDeque<(RequestId, Read, Sequence)>,
    /// Events on their way, each with the step at which it arrives.
    events: VecDeque<(u64, Event)>,
}

impl ShardState {
    /// Sends an event that arrives at step `due`, and not before those sent earlier.
    pub(crate) fn notify(&mut self, event: Event, due: u64) {
        let due = self.events.back().map_or(due, |(last, _)| due.max(*last));
        self.events.push_back((due, event));
    }

    /// The next event that has arrived by `step`.
    pub(crate) fn poll(&mut self, step: u64) -> Option<Event> {
        if self.events.front()?.0 > step {
            return None;
        }
        self.events.pop_front().map(|(_, event)| event)
    }

    /// Whether an event has not arrived by `step`.
    pub(crate) fn is_waiting(&self, step: u64) -> bool {
        self.events.back().is_some_and(|(due, _)| *due > step)
    }

    /// Whether the next read is ready to run.
    pub(crate) fn has_ready_read(&self) -> bool {
        let first = self.reads.front();
        first.is_some_and(|(_, _, wanted)| *wanted <= self.written)
    }

    /// Takes the next read if it is ready.
    pub(crate) fn take_ready_read(&mut self) -> Option<(RequestId, Read)> {
        if !self.has_ready_read() {
            return None;
        }
        let (request, read, _) = self.reads.pop_front()?;
        Some((request, read))
    }
}
