//! Outstanding store reads, and what each is for.

use std::collections::VecDeque;

use shard_table::Slab;
use shard_topics::SessionIndex;
use store_model::limits::PENDING_READS_MAX;
use store_model::{EntryKey, Number, QueueChunk, Read, RequestId};

use super::bodies::Bodies;
use crate::interface::ControlRequestId;
use crate::key::{InternalKey, SessionKey};
use crate::limits::COUNTS_MAX;

/// Outstanding and queued store reads. At most three per loading session, and one per recovered
/// session that receives a message.
#[derive(Debug)]
pub(crate) struct PendingReads {
    pending: Slab<(Reader, Priority)>,
    waiting: VecDeque<(RequestId, Read)>,
    /// Queue measurements, issued after all other reads.
    background: VecDeque<(RequestId, Read)>,
    open: usize,
    /// The number of outstanding queue measurements.
    open_background: usize,
    /// Messages from earlier answers.
    bodies: Bodies,
}

/// Whether a client waits for a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Priority {
    Foreground,
    Background,
}

/// What a read is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reader {
    /// The control plane, for an admin query.
    Admin(ControlRequestId),
    /// The backlog of a shared subscription, with its ID for the read.
    Group(u64),
    /// An internal publish, for dedup records from before a crash.
    Internal(InternalKey),
    Session(SessionKey, ReadKind),
    /// A stream under the number of its session record: for a request, or else for its maintenance.
    Stream(SessionIndex, Number, bool),
    Withdrawal(Withdrawing),
}

/// The removal of an entry that is only on disk, for an admin query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Withdrawing {
    pub(crate) request: ControlRequestId,
    pub(crate) key: SessionKey,
    /// The session's read generation, which changes if its client comes or goes.
    pub(crate) generation: u16,
    pub(crate) entry: EntryKey,
}

/// The part of a session to read. The `u16` is a generation that detects stale replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// In-flight entries beyond the pages read.
    InflightEntries(u16),
    /// Packet ids in use.
    Flights(u16),
    /// The length of the queue.
    Measure,
    /// The oldest entries.
    Oldest { only_qos0: bool },
    /// The next entries.
    Page(u16),
    /// QoS 2 messages from the client.
    Receipts(u16),
}

impl PendingReads {
    pub(super) fn new() -> Self {
        Self {
            pending: Slab::new(),
            waiting: VecDeque::new(),
            background: VecDeque::new(),
            open: 0,
            open_background: 0,
            bodies: Bodies::default(),
        }
    }

    /// Queues a read. It is issued at the end of a turn.
    pub(crate) fn push(&mut self, reader: Reader, read: Read) {
        let (priority, queue) =
            if matches!(read, Read::Measure { .. }) && !matches!(reader, Reader::Admin(_)) {
                (Priority::Background, &mut self.background)
            } else {
                (Priority::Foreground, &mut self.waiting)
            };
        let id = RequestId(self.pending.insert((reader, priority)).index());
        queue.push_back((id, read));
    }

    /// Completes a read, and returns what it was for.
    pub(crate) fn answered(&mut self, id: RequestId) -> Option<Reader> {
        let key = self.pending.key_from(id.0)?;
        let (reader, priority) = self.pending.remove(key)?;
        self.open -= 1;
        self.open_background -= usize::from(priority == Priority::Background);
        Some(reader)
    }

    /// Replaces the messages of a page by copies that other sessions have read already.
    pub(crate) fn share(&mut self, chunk: &mut QueueChunk) {
        self.bodies.share(&mut chunk.entries);
    }

    /// The next read to issue. Session loads take priority over queue measurements, which can be
    /// numerous after a restart.
    pub(crate) fn next(&mut self) -> Option<(RequestId, Read)> {
        if self.open >= PENDING_READS_MAX {
            return None;
        }
        let next = self.waiting.pop_front().or_else(|| {
            let next = self
                .background
                .pop_front_if(|_| self.open_background < COUNTS_MAX)?;
            self.open_background += 1;
            Some(next)
        })?;
        self.open += 1;
        Some(next)
    }

    /// Whether [`Self::next`] has one.
    pub(crate) fn has_next(&self) -> bool {
        let has_background = !self.background.is_empty() && self.open_background < COUNTS_MAX;
        self.open < PENDING_READS_MAX && (has_background || !self.waiting.is_empty())
    }

    /// Whether a queue measurement is queued or outstanding.
    pub(crate) fn is_measuring(&self) -> bool {
        self.open_background + self.background.len() > 0
    }

    /// The number of queued and outstanding reads.
    pub(crate) const fn len(&self) -> usize {
        self.pending.len()
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.pending.len(),
            self.open + self.waiting.len() + self.background.len(),
            "a read is queued or outstanding"
        );
        assert!(
            self.open <= PENDING_READS_MAX && self.open_background <= self.open.min(COUNTS_MAX),
            "outstanding reads are bounded"
        );
    }

    /// What the queued and outstanding reads are for.
    pub(crate) fn readers(&self) -> impl Iterator<Item = Reader> {
        self.pending.iter().map(|(_, (reader, _))| *reader)
    }
}
