//! Questions to the store, and what each is for.

use std::collections::VecDeque;

use cluster_link::NodeId;
use shard_table::Slab;
use store_model::limits::QUESTIONS_MAX;
use store_model::{Read, RequestId};
use wire_message::ShardId;

use super::bodies::Bodies;
use crate::key::{ExportKey, InboundLinkKey, InternalKey, SessionKey};
use crate::limits::COUNTS_MAX;

/// Questions under way, and those that wait for their turn. As many as there are sessions that are
/// being read, times three; and one for each session of an earlier run that gets a message.
#[derive(Debug)]
pub(crate) struct PendingReads {
    pub(crate) asked: Slab<(Reader, Priority)>,
    pub(crate) waiting: VecDeque<(RequestId, Read)>,
    /// Queues to be measured, when others have been asked.
    pub(crate) patient: VecDeque<(RequestId, Read)>,
    pub(crate) open: usize,
    /// Of these, queues that are being measured.
    pub(crate) open_patient: usize,
    /// Messages from earlier answers.
    pub(crate) bodies: Bodies,
}

/// Whether somebody waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Hasty,
    Patient,
}

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reader {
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

/// What is asked about a session. Numbers tell late answers from those that are awaited.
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
    pub(crate) fn new() -> Self {
        Self {
            asked: Slab::new(),
            waiting: VecDeque::new(),
            patient: VecDeque::new(),
            open: 0,
            open_patient: 0,
            bodies: Bodies::default(),
        }
    }

    /// The next question that may be asked now. Those who come back don't wait for what is only counted, of which there
    /// may be much after a start.
    pub(crate) fn next(&mut self) -> Option<(RequestId, Read)> {
        if self.open >= QUESTIONS_MAX {
            return None;
        }
        let next = self.waiting.pop_front().or_else(|| {
            let next = self
                .patient
                .pop_front_if(|_| self.open_patient < COUNTS_MAX)?;
            self.open_patient += 1;
            Some(next)
        })?;
        self.open += 1;
        Some(next)
    }

    /// Whether [`Self::next`] has one.
    pub(crate) fn has_next(&self) -> bool {
        let has_patient = !self.patient.is_empty() && self.open_patient < COUNTS_MAX;
        self.open < QUESTIONS_MAX && (has_patient || !self.waiting.is_empty())
    }

    /// Questions that are not answered.
    pub(crate) const fn len(&self) -> usize {
        self.asked.len()
    }
}
