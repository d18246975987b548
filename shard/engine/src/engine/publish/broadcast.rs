//! Broadcasts: messages with so many receivers on this shard that their delivery takes several turns.
//!
//! The receivers are chosen when the message is routed. Only connected sessions that are not stored wait for their copies, so no
//! acknowledgement depends on one. Before anything else is delivered to such a session, it catches up, which keeps the order.

use core::num::NonZeroU32;
use std::collections::VecDeque;
use std::sync::Arc;

use shard_session::DropReason;
use shard_topics::{FilterId, Index};
use wire_message::{Message, Qos};

use super::fan_out::Copy;
use crate::clients::{Clients, Delivered};
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::{
    BROADCAST_BYTES_MAX, BROADCAST_SESSIONS_PER_TURN_MAX, BROADCASTS_MAX, RECEIVERS_AT_ONCE_MAX,
};
use crate::routing::{DeliveryOptions, Envelope};

/// The unfinished broadcasts of a shard.
#[derive(Debug, Default)]
pub(crate) struct Broadcasts {
    /// Oldest first.
    queue: VecDeque<Broadcast>,
    /// Whether the shard has ever had enough connections for one. Until then, subscribers are not counted.
    are_possible: bool,
}

#[derive(Debug)]
struct Broadcast {
    message: Arc<Message>,
    /// Sorted by session, with one copy for each.
    copies: VecDeque<PendingCopy>,
}

#[derive(Debug)]
struct PendingCopy {
    session: SessionKey,
    subscription_id: Option<NonZeroU32>,
    qos: Qos,
    retain: bool,
    is_delivered: bool,
}

impl Broadcasts {
    pub(crate) const fn note_connections(&mut self, connections: usize) {
        self.are_possible |= connections > RECEIVERS_AT_ONCE_MAX;
    }

    /// Whether a message for these filters may be a broadcast, or could overtake one.
    #[inline]
    pub(crate) fn affect(&self, matches: &[FilterId], index: &Index) -> bool {
        self.are_possible && !matches.is_empty() && (!self.is_empty() || is_large(matches, index))
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The number of copies that are still to be visited.
    pub(crate) fn backlog(&self) -> usize {
        self.queue.iter().map(|it| it.copies.len()).sum()
    }

    fn is_overfull(&self) -> bool {
        let bytes = |it: &Broadcast| {
            it.message.cost_bytes() + it.copies.capacity() * size_of::<PendingCopy>()
        };
        self.queue.len() > BROADCASTS_MAX
            || self.queue.len() > 1
                && self.queue.iter().map(bytes).sum::<usize>() > BROADCAST_BYTES_MAX
    }
}

#[inline(never)]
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
        let is_broadcast = copies.len() > RECEIVERS_AT_ONCE_MAX;
        let (mut pending, mut overtaking) = (VecDeque::new(), Vec::new());
        copies.retain(|copy| {
            let (session, options) = (self.clients.sessions.get(copy.session), copy.options());
            if session.is_none_or(|it| it.is_stored() || it.connection.is_none()) {
                return true;
            }
            if !is_broadcast || options.ids.len() > 1 {
                overtaking.push(copy.session);
                return true;
            }
            pending.push_back(PendingCopy {
                session: copy.session,
                subscription_id: options.ids.first().copied().and_then(NonZeroU32::new),
                qos: options.qos,
                retain: options.retain,
                is_delivered: false,
            });
            false
        });
        self.deliver_to(&overtaking, out);
        if pending.is_empty() {
            return;
        }
        let message = Arc::clone(envelope.owned());
        self.broadcasts.queue.push_back(Broadcast {
            message,
            copies: pending,
        });
        while self.broadcasts.is_overfull()
            && let Some(mut oldest) = self.broadcasts.queue.pop_front()
        {
            let mut envelope = Envelope::shared(&oldest.message, self.clients.now);
            for copy in &mut oldest.copies {
                self.refused
                    .extend(copy.deliver(self.clients, &mut envelope, out));
            }
        }
    }

    /// Serves the next receivers of the oldest broadcast. They get the later ones too, which then share a send.
    pub(crate) fn advance(&mut self, out: &mut Outputs) {
        let Some(oldest) = self.broadcasts.queue.front() else {
            return;
        };
        let next = oldest.copies.iter().take(BROADCAST_SESSIONS_PER_TURN_MAX);
        let sessions: Vec<_> = next.map(|it| it.session).collect();
        self.deliver_to(&sessions, out);
    }

    /// Delivers all that waits for a session.
    #[inline]
    pub(crate) fn catch_up(&mut self, session: SessionKey, out: &mut Outputs) {
        if !self.broadcasts.is_empty() {
            self.deliver_to(&[session], out);
        }
    }

    #[cold]
    fn deliver_to(&mut self, sessions: &[SessionKey], out: &mut Outputs) {
        self.broadcasts
            .queue
            .retain_mut(|Broadcast { message, copies }| {
                let mut envelope = Envelope::shared(message, self.clients.now);
                for session in sessions {
                    if let Ok(at) = copies.binary_search_by_key(session, |it| it.session) {
                        self.refused
                            .extend(copies[at].deliver(self.clients, &mut envelope, out));
                    }
                }
                let delivered = copies.iter().take_while(|it| it.is_delivered).count();
                copies.drain(..delivered);
                !copies.is_empty()
            });
    }
}

impl PendingCopy {
    /// Delivers the copy, at most once. Returns the session if it is to be disconnected because its queue is full.
    fn deliver(
        &mut self,
        clients: &mut Clients,
        envelope: &mut Envelope<'_>,
        out: &mut Outputs,
    ) -> Option<SessionKey> {
        if core::mem::replace(&mut self.is_delivered, true) {
            return None;
        }
        let (session, now) = (self.session, clients.now);
        if envelope.message().expiry.is_past(now) {
            clients.count_drop(session, DropReason::Expired, self.qos);
            clients.raise_delivery_dropped(session, envelope.message(), DropReason::Expired);
            return None;
        }
        let id = self.subscription_id.map(NonZeroU32::get);
        let options = DeliveryOptions {
            qos: self.qos,
            retain: self.retain,
            ids: id.as_slice(),
            group: None,
            group_hash: 0,
        };
        (clients.deliver(session, &options, envelope, now, out) == Delivered::Refused)
            .then_some(session)
    }
}
