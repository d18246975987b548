//! The fast path for QoS 1 publishes to persistent sessions of this shard.

use shard_topics::Entry;
use wire_message::Qos;
use wire_mqtt::{AckKind, ReasonCode};

use super::FastPublish;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};

impl Engine {
    /// Takes the PUBLISH at the start of `input` if it is such a one, and gives its size; `None` if it
    /// is not, and nothing was done. After [`Self::end_fast`]: its answer waits in the ack queue.
    pub(crate) fn store_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<usize> {
        let (clients, info) = (&mut self.clients, &self.info);
        if clients.store.journal().is_congested() {
            return None;
        }
        let (mut check, plain, packet) = clients.check_fast(key, input, |_| true)?;
        if plain.qos != Qos::AtLeastOnce {
            return None;
        }
        let (current, index) = self.router.current(plain.topic, info)?;
        let (route, &[filter]) = (current.route, current.local) else {
            return None;
        };
        let alone = route.shards.is_only(info.shard) && route.groups.is_empty();
        if !alone || route.persistent.is_empty() || check.is_blocked(&current) {
            return None;
        }
        let (_, sender, basis) = check.admit(&plain, &current)?;
        clients.counters.count_right(basis, 1);
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, current.hash));
        let (filter, refused) = (index.filter(filter), &mut self.refused);
        clients.deliver_and_store(key, &mut fast, filter, refused, out);
        clients.count_fast_publish(&fast);
        clients.count_fast_deliveries(&fast);
        Some(packet.len())
    }
}

impl Clients {
    /// Delivers to the subscribers to a filter, and acknowledges what is stored when it is durable.
    fn deliver_and_store(
        &mut self,
        key: ConnectionKey,
        fast: &mut FastPublish<'_, '_>,
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let before = self.store.journal().operations();
        let stored = filter.subscribers();
        let stored = stored.filter(|one| one.subscription.persistent);
        self.begin_message(stored.take(2).count());
        filter.for_each_subscriber(|subscriber| {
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
