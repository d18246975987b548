//! Taking the messages of groups out of a session's memory.

use std::sync::Arc;

use shard_session::Delivery;
use wire_message::Message;
use wire_mqtt::PacketId;

use super::BacklogHandler;
use crate::clients::MovedEntry;
use crate::key::SessionKey;
use crate::metrics::Discard;

/// A message that has left a session, and must be redispatched to its group.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) message: Arc<Message>,
    pub(crate) group: u64,
    /// Its queue entry, if it has one.
    pub(crate) entry: Option<MovedEntry>,
}

impl BacklogHandler<'_> {
    /// Takes the unacknowledged QoS 1 deliveries of groups that `is_taken` selects.
    pub(crate) fn take_sent(
        &mut self,
        key: SessionKey,
        is_taken: impl Fn(&Delivery) -> bool,
    ) -> Vec<Taken> {
        let session = self.sessions.get_mut(key);
        let sent = session.map(|it| it.outbound.take_group_deliveries(is_taken));
        let sent = sent.into_iter().flatten();
        sent.filter_map(|(id, it)| self.take(key, it, Some(id)))
            .collect()
    }

    /// Takes the unsent deliveries that `is_taken` selects, which must be of groups.
    pub(crate) fn take_queued(
        &mut self,
        key: SessionKey,
        is_taken: impl FnMut(&Delivery) -> bool,
    ) -> Vec<Taken> {
        let Some(session) = self.sessions.get_mut(key) else {
            return Vec::new();
        };
        let limits = &self.settings.zone(session.zone).queue;
        let queued = session.queue.take_all(limits, is_taken);
        *self.queued -= queued.len() as u64;
        let queued = queued.into_iter();
        queued.filter_map(|it| self.take(key, it, None)).collect()
    }

    /// Takes a delivery that has been removed from a session, with its packet ID if it was in flight. `None` if it has no group.
    pub(crate) fn take(
        &mut self,
        key: SessionKey,
        delivery: Delivery,
        id: Option<PacketId>,
    ) -> Option<Taken> {
        Some(Taken {
            group: self.router.group_of(&delivery)?,
            entry: self.sessions.take_entry(key, &delivery, id),
            message: delivery.into_message(),
        })
    }

    /// Discards the QoS 2 deliveries of groups that have begun, for a session that ends and is not stored.
    pub(crate) fn discard_begun(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let begun = session.outbound.in_flight();
        let begun = begun.filter(|(_, it)| it.is_some_and(Delivery::is_group_qos2));
        let ids: Vec<_> = begun.map(|(id, _)| id).collect();
        for id in &ids {
            session.outbound.pubrec(*id, true, self.now);
        }
        let (counters, lost) = (&mut *self.counters, ids.len() as u64);
        counters.delivery_dropped += lost;
        counters.delivery_dropped_session_ended += lost;
        counters.discard(Discard::GroupQos2, lost, session.client.as_str());
    }
}

/// Whether a delivery is of a group, and has no queue entry.
pub(crate) fn is_memory_only(delivery: &Delivery) -> bool {
    delivery.has_group() && delivery.record().is_none()
}
