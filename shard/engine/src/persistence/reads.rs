//! Outstanding store reads, and what each is for.

use std::collections::VecDeque;

use cluster_link::NodeId;
use shard_table::Slab;
use store_model::limits::PENDING_READS_MAX;
use store_model::{QueueChunk, Read, RequestId};
use wire_message::ShardId;

use super::bodies::Bodies;
use crate::interface::QuestionId;
use crate::key::{ExportKey, InboundLinkKey, InternalKey, SessionKey};
use crate::limits::COUNTS_MAX;

/// Store reads that are outstanding or queued. As many as there are sessions that are being read, times three; and one for each
/// session of an earlier run that gets a message.
#[derive(Debug)]
pub(crate) struct PendingReads {
    asked: Slab<(Reader, Priority)>,
    waiting: VecDeque<(RequestId, Read)>,
    /// Queues to be measured, when others have been asked.
    background: VecDeque<(RequestId, Read)>,
    open: usize,
    /// Of these, queues that are being measured.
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
    Admin(QuestionId),
    /// Another node, for a session that goes there.
    Export(ExportKey),
    /// A shard, for what waits for an absent member of a shared subscription.
    Group(ShardId),
    /// A link from another node, for what has come over it before the start.
    InboundLink(InboundLinkKey),
    /// A publish of the engine itself, for receipts from before a crash.
    Item(InternalKey),
    /// A link to another node, for what waits for that.
    Node(NodeId),
    Session(SessionKey, ReadKind),
}

/// What is read of a session. Numbers tell late answers from those that are awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// Entries in flight that stand behind those that were read.
    Apart(u16),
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
            asked: Slab::new(),
            waiting: VecDeque::new(),
            background: VecDeque::new(),
            open: 0,
            open_background: 0,
            bodies: Bodies::default(),
        }
    }

    /// Queues a read. It is issued at the end of a turn.
    pub(crate) fn push(&mut self, reader: Reader, read: Read) {
        let (priority, queue) = if matches!(read, Read::Measure { .. }) {
            (Priority::Background, &mut self.background)
        } else {
            (Priority::Foreground, &mut self.waiting)
        };
        let id = RequestId(self.asked.insert((reader, priority)).index());
        queue.push_back((id, read));
    }

    /// Completes a read, and returns what it was for.
    pub(crate) fn answered(&mut self, id: RequestId) -> Option<Reader> {
        let key = self.asked.key_from(id.0)?;
        let (reader, priority) = self.asked.remove(key)?;
        self.open -= 1;
        self.open_background -= usize::from(priority == Priority::Background);
        Some(reader)
    }

    /// Replaces the messages of a page by copies that other sessions have read already.
    pub(crate) fn share(&mut self, chunk: &mut QueueChunk) {
        self.bodies.share(&mut chunk.entries);
    }

    /// The next question that may be asked now. Those who come back don't wait for what is only counted, of which there
    /// may be much after a start.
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

    /// Questions that are not answered.
    pub(crate) const fn len(&self) -> usize {
        self.asked.len()
    }
}
