//! Broadcasts: messages with so many receivers on this shard that their delivery takes several turns.
//!
//! The receivers are chosen when the message is routed. Before anything else is delivered to one of them, it catches up, which keeps
//! the order. Stored copies follow at the pace of the store, and are promised to the journal, so acknowledgements wait for the last.

use std::collections::VecDeque;
use std::sync::Arc;

use shard_session::DropReason;
use shard_topics::{FilterId, Index};
use store_model::Sequence;
use wire_message::{Message, Qos};

use super::fan_out::Copy;
use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::{
    BROADCAST_BYTES_MAX, BROADCAST_SESSIONS_PER_TURN_MAX, BROADCAST_STORED_PER_TURN_MAX,
    BROADCASTS_MAX, RECEIVERS_AT_ONCE_MAX, STORED_BROADCAST_BYTES_MAX,
};
use crate::persistence::PromiseId;
use crate::routing::Envelope;

/// The unfinished broadcasts of a shard.
#[derive(Debug, Default)]
pub(crate) struct Broadcasts {
    /// Oldest first.
    queue: VecDeque<Broadcast>,
    /// Whether the shard has ever had enough sessions for one. Until then, subscribers are not counted.
    are_possible: bool,
    /// The batch of the last stored copies.
    last_batch: Option<Sequence>,
}

#[derive(Debug)]
struct Broadcast {
    message: Arc<Message>,
    /// Sorted by session. All are written or none, so that a slow disk delays no other receiver.
    copies: VecDeque<Copy>,
    promise: Option<PromiseId>,
}

impl Broadcasts {
    pub(crate) const fn note_sessions(&mut self, sessions: usize) {
        self.are_possible |= sessions > RECEIVERS_AT_ONCE_MAX;
    }

    /// Whether a message for these filters may be a broadcast, or could overtake one.
    pub(crate) fn affect(&self, matches: &[FilterId], index: &Index) -> bool {
        self.are_possible && !matches.is_empty() && (!self.is_empty() || is_large(matches, index))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The number of copies that are still to be visited.
    pub(crate) fn backlog(&self) -> usize {
        self.queue.iter().map(|it| it.copies.len()).sum()
    }

    fn is_overfull(&self) -> bool {
        let bytes =
            |it: &Broadcast| it.message.cost_bytes() + it.copies.capacity() * size_of::<Copy>();
        self.queue.len() > BROADCASTS_MAX
            || self.queue.len() > 1
                && self.queue.iter().map(bytes).sum::<usize>() > BROADCAST_BYTES_MAX
    }
}

fn is_large(matches: &[FilterId], index: &Index) -> bool {
    let counts = matches
        .iter()
        .map(|id| index.filter(*id).subscribers_count());
    counts.sum::<usize>() > RECEIVERS_AT_ONCE_MAX
}

/// Queues and delivers the copies of broadcasts.
pub(crate) struct BroadcastHandler<'a> {
    pub(crate) broadcasts: &'a mut Broadcasts,
    pub(crate) clients: &'a mut Clients,
    /// The sessions to disconnect because their queues are full.
    pub(crate) refused: &'a mut Vec<SessionKey>,
}

impl BroadcastHandler<'_> {
    /// Takes the copies that can wait out of `copies`, if there are many. The caller must deliver the rest at once.
    pub(super) fn defer(
        &mut self,
        copies: &mut Vec<Copy>,
        envelope: &mut Envelope<'_>,
        out: &mut Outputs,
    ) {
        if copies.len() > RECEIVERS_AT_ONCE_MAX {
            let message = Arc::clone(envelope.owned());
            let unwritten = copies.extract_if(.., |it| !it.is_written).collect();
            self.push(&message, unwritten, out);
            // A record that prevents duplicates must be atomic with all copies.
            let is_atomic = envelope.message().qos == Qos::ExactlyOnce
                || envelope.tag.is_some_and(|it| it.identity.is_some());
            if copies.len() > RECEIVERS_AT_ONCE_MAX
                && !is_atomic
                && envelope.message().payload.len() <= STORED_BROADCAST_BYTES_MAX
            {
                self.push(&message, core::mem::take(copies), out);
            }
        }
        let overtaking: Vec<_> = copies.iter().map(|it| it.session).collect();
        self.deliver_to(&overtaking, usize::MAX, out);
    }

    fn push(&mut self, message: &Arc<Message>, copies: Vec<Copy>, out: &mut Outputs) {
        let Some(first) = copies.first() else { return };
        let is_awaited = first.is_written && message.qos() != Qos::AtMostOnce;
        let journal = self.clients.store.journal_mut();
        self.broadcasts.queue.push_back(Broadcast {
            message: Arc::clone(message),
            promise: is_awaited.then(|| journal.promise(copies.len())),
            copies: copies.into(),
        });
        while self.broadcasts.is_overfull() {
            self.serve(0, 1, out);
        }
    }

    /// Serves the next receivers of the oldest broadcast that need not wait for the store. Returns whether to call it again.
    pub(crate) fn advance(&mut self, out: &mut Outputs) -> bool {
        let (journal, queue) = (self.clients.store.journal(), &self.broadcasts.queue);
        let may_write = journal.has_spare_room()
            || self.broadcasts.last_batch <= Some(Sequence(journal.durable_through()));
        let Some(index) = queue
            .iter()
            .position(|it| may_write || !it.copies[0].is_written)
        else {
            return false;
        };
        if queue[index].copies[0].is_written {
            self.serve(index, index + 1, out);
            let journal = self.clients.store.journal_mut();
            journal.request_sync();
            self.broadcasts.last_batch = Some(journal.written());
        } else {
            // They get the later broadcasts too, which then share a send.
            self.serve(index, usize::MAX, out);
        }
        !self.broadcasts.is_empty()
    }

    /// Delivers the oldest `count` broadcasts to the next receivers of the one at `index`.
    fn serve(&mut self, index: usize, count: usize, out: &mut Outputs) {
        let copies = &self.broadcasts.queue[index].copies;
        let limit = if copies[0].is_written {
            BROADCAST_STORED_PER_TURN_MAX
        } else {
            BROADCAST_SESSIONS_PER_TURN_MAX
        };
        let sessions: Vec<_> = copies.iter().take(limit).map(|it| it.session).collect();
        self.deliver_to(&sessions, count, out);
    }

    /// Delivers all that waits for a session.
    pub(crate) fn catch_up(&mut self, session: SessionKey, out: &mut Outputs) {
        if !self.broadcasts.is_empty() {
            self.deliver_to(&[session], usize::MAX, out);
        }
    }

    /// Delivers the oldest `count` broadcasts to these sessions.
    fn deliver_to(&mut self, sessions: &[SessionKey], count: usize, out: &mut Outputs) {
        let clients = &mut *self.clients;
        for broadcast in self.broadcasts.queue.iter_mut().take(count) {
            let due = broadcast.take(sessions);
            let mut envelope = Envelope::shared(&broadcast.message, clients.now);
            if envelope.message().expiry.is_past(clients.now) {
                for copies in due.chunk_by(|one, other| one.session == other.session) {
                    let Copy { session, qos, .. } = copies[0];
                    clients.count_drop(session, DropReason::Expired, qos);
                    clients.raise_delivery_dropped(
                        session,
                        envelope.message(),
                        DropReason::Expired,
                    );
                }
            } else {
                // A single session can catch up inside another message's transaction, which a shared body would end.
                let shares_body = sessions.len() > 1 && due.first().is_some_and(|it| it.is_written);
                clients.deliver_copies(&due, &mut envelope, shares_body, self.refused, out);
            }
            if let Some(promise) = broadcast.promise.filter(|_| broadcast.copies.is_empty()) {
                clients.store.journal_mut().fulfil(promise);
            }
        }
        self.broadcasts.queue.retain(|it| !it.copies.is_empty());
    }
}

impl Broadcast {
    /// Takes the copies of these sessions that are still pending.
    fn take(&mut self, sessions: &[SessionKey]) -> Vec<Copy> {
        let mut due = Vec::new();
        for session in sessions {
            let first = self.copies.partition_point(|it| it.session < *session);
            let own = self.copies.range_mut(first..);
            for copy in own.take_while(|it| it.session == *session && !it.is_delivered) {
                copy.is_delivered = true;
                due.push(*copy);
            }
        }
        let delivered = self.copies.iter().take_while(|it| it.is_delivered).count();
        self.copies.drain(..delivered);
        due
    }
}
