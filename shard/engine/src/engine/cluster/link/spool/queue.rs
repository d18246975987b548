//! The in-memory state of the spool queues of one node.

use std::collections::VecDeque;

use store_model::{EntryKey, EntryPlace, Number};
use wire_message::Instant;

/// The spool queues of one node.
#[derive(Debug)]
pub(super) struct Waiting {
    /// The last one grows, unless it is of an earlier run.
    pub(super) queues: VecDeque<Queue>,
    /// Entries of the ring to the node with the batches that have them, as long as those are not durable.
    pub(super) unwritten: VecDeque<Unwritten>,
    /// When to read on; `None`: the disk has been asked.
    pub(super) read_at: Option<Instant>,
    pub(super) since: Instant,
}

/// An entry of the ring to a node that is not known to be on the disk.
#[derive(Debug)]
pub(super) struct Unwritten {
    pub(super) entry: u64,
    pub(super) batch: u64,
    pub(super) since: Instant,
}

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) session: Number,
    /// The mark.
    pub(super) after: Option<EntryKey>,
    /// Entries behind it; `None`: nobody has counted them, for they are of an earlier run.
    pub(super) behind: Option<u64>,
    /// Entries that are on their way.
    pub(super) ahead: u64,
    /// Bytes of all entries, as far as they were counted.
    pub(super) bytes: u64,
    /// Something has come since the disk was asked last.
    pub(super) has_grown: bool,
}

impl Queue {
    pub(crate) const fn new(session: Number, behind: Option<u64>) -> Self {
        Self {
            session,
            after: None,
            behind,
            ahead: 0,
            bytes: 0,
            has_grown: false,
        }
    }

    pub(crate) const fn is_read(&self) -> bool {
        matches!(self.behind, Some(0))
    }
}

impl Waiting {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            queues: VecDeque::new(),
            unwritten: VecDeque::new(),
            read_at: Some(now),
            since: now,
        }
    }

    /// Whether something is behind a mark.
    pub(crate) fn has_more(&self) -> bool {
        !self.queues.iter().all(Queue::is_read)
    }

    /// Entries behind the marks; `None`: they are not counted.
    pub(crate) fn behind(&self) -> Option<u64> {
        let queues = self.queues.iter();
        queues.map(|queue| queue.behind).sum()
    }

    /// Forgets queues of which nothing is left; their numbers.
    pub(super) fn tidy(&mut self) -> Vec<Number> {
        let is_over = |queue: &Queue| queue.is_read() && queue.ahead == 0;
        let over = self.queues.iter().filter(|queue| is_over(queue));
        let over = over.map(|queue| queue.session).collect();
        self.queues.retain(|queue| !is_over(queue));
        over
    }
}

impl Queue {
    /// An entry is on its way.
    pub(crate) fn pass(&mut self, place: EntryPlace) {
        self.after = Some(place.key());
        self.ahead += 1;
        self.behind = self.behind.map(|behind| behind.saturating_sub(1));
    }
}
