//! The fast path for QoS 1 publishes to persistent sessions of this shard.

use wire_message::TopicRef;
use wire_mqtt::{AckKind, ReasonCode};

use super::FastPublish;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::Receivers;

/// The first byte of a QoS 1 PUBLISH without DUP and RETAIN.
const PUBLISH_QOS1: u8 = 0x32;

impl Engine {
    /// Stores and delivers a simple QoS 1 PUBLISH. Returns its size, or `None` if it was not
    /// applied.
    ///
    /// Call [`Self::end_fast`] first, because the PUBACK goes through the ack queue.
    pub(crate) fn store_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<usize> {
        let (clients, info) = (&mut self.clients, &self.info);
        if input.first() != Some(&PUBLISH_QOS1)
            || clients.store.journal().is_congested()
            || self.cluster.is_replicated()
        {
            return None;
        }
        let (mut check, plain, packet) = clients.check_fast(key, (input, false), |_| true)?;
        let allows = |it: TopicRef<'_>| check.allows(it);
        let (current, index) = self
            .router
            .current(plain.topic, info, (plain.qos, allows))?;
        let route = current.route;
        let alone = route.shards.is_only(info.shard) && route.groups.is_empty();
        if !alone || route.persistent.is_empty() || check.is_blocked(&current) {
            return None;
        }
        let receivers = Receivers::of(current.local, index, &mut self.receivers)?;
        if receivers.is_empty() {
            return None;
        }
        let (_, sender, acl_reason) = check.admit(&plain, &current)?;
        clients.counters.count_allowed(acl_reason, 1);
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, current.hash));
        clients.deliver_and_store(key, &mut fast, receivers, &mut self.refused, out);
        clients.count_fast_publish(&fast);
        clients.count_fast_deliveries(&fast);
        Some(packet.len())
    }
}

impl Clients {
    /// Delivers to all receivers, and acknowledges what is stored when it is durable.
    fn deliver_and_store(
        &mut self,
        key: ConnectionKey,
        fast: &mut FastPublish<'_, '_>,
        receivers: Receivers<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let before = self.store.journal().operations();
        self.begin_message(receivers.persistent_count());
        receivers.for_each(|subscriber| {
            refused.extend(self.deliver_fast::<false>(fast, &subscriber, out));
        });
        let now = self.now;
        self.end_message(fast.envelope(now));
        let waits = self.waits_since(before);
        let waits = self.if_strict(key, waits);
        if let Some((_, id)) = fast.plain.packet_id {
            let ack = (AckKind::Puback, id, ReasonCode::Success);
            self.send_ack_after(key, ack, waits, out);
        }
    }
}
