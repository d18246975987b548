//! The fast path for publishes to non-persistent sessions of this node.

use shard_topics::Entry;
use wire_message::Qos;
use wire_mqtt::{AckKind, PlainPublish, ReasonCode, Version, encode_ack};

use super::FastPublish;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};

impl Engine {
    /// Takes the PUBLISH at the start of `input` if it is a simple one, with those like it that follow, and gives their size;
    /// `None` if it is not, and nothing was done.
    #[inline]
    pub(super) fn publish_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let (mut check, plain, packet) = clients.check_fast(key, input, |it| it.acks.is_none())?;
        let (current, index) = self.router.current(plain.topic, info)?;
        let (hash, route, local) = (current.hash, current.route, current.local);
        if local.len() > 1 {
            return None;
        }
        let here = info.shard;
        let alone = info.epochs.is_alone() || route.shards.is_only(here);
        let filter = (local.first().copied()).filter(|_| alone || route.shards.contains(here));
        let reachable = alone || rings.have_room(&route.shards, here);
        let waits = plain.qos != Qos::AtMostOnce
            && (!route.persistent.is_empty() || check.is_blocked(&current));
        if waits || !route.groups.is_empty() || !reachable || alone && filter.is_none() {
            return None;
        }
        let size_max = check.mqtt.connect.packet_bytes_max;
        let (session_key, sender, basis) = check.admit(&plain, &current)?;
        let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, hash));
        if input.len() > packet.len()
            && alone
            && plain.qos == Qos::AtMostOnce
            && let Some(filter) = filter
        {
            let input = (key, input, size_max);
            let filter = index.filter(filter);
            return Some(clients.publish_several(input, fast, basis, filter, refused, out));
        }
        clients.counters.count_right(basis, 1);
        if !alone {
            let goes_on = input.len() > packet.len() && plain.qos == Qos::AtMostOnce;
            let run = goes_on.then_some((plain.topic, basis));
            let to = (&route.shards, here);
            clients.counters.messages_forward += rings.collect_all(to, sender, packet, run, out);
        }
        if let Some(filter) = filter {
            clients.deliver_to_few(&mut fast, index.filter(filter), refused, out);
        }
        clients.end_fast_publish(session_key, &fast);
        Some(crate::routing::index(packet.len()))
    }
}

impl Clients {
    /// Delivers to all subscribers to a filter, which most often is one; those whose sessions are to go are `refused`.
    #[expect(
        clippy::inline_always,
        reason = "the call would take a thirtieth of the instructions of a fast publish"
    )]
    #[inline(always)]
    fn deliver_to_few(
        &mut self,
        fast: &mut FastPublish<'_, '_>,
        filter: Entry<'_>,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        if let Some(only) = filter.only_subscriber() {
            fast.is_for_one = fast.plain.qos != Qos::AtMostOnce;
            if let Some(session) = self.deliver_fast::<false>(fast, &only, out) {
                refused.push(session);
            }
        } else {
            self.deliver_to_filter(fast, filter, refused, out);
        }
    }

    /// Answers a simple publish, and counts it and what became of it.
    #[expect(clippy::inline_always, reason = "as above")]
    #[inline(always)]
    fn end_fast_publish(&mut self, session: SessionKey, fast: &FastPublish<'_, '_>) {
        self.answer_fast_publish(session, fast.plain, fast.sender.version);
        self.count_fast_publish(fast);
        self.count_fast_deliveries(fast);
    }

    /// Puts PUBACK or PUBREC to the answers, as the quality of service demands.
    #[inline]
    pub(super) fn answer_fast_publish(
        &mut self,
        session: SessionKey,
        plain: &PlainPublish<'_>,
        version: Version,
    ) {
        let Some((_, id)) = plain.packet_id else {
            return;
        };
        let kind = if plain.qos == Qos::AtLeastOnce {
            self.counters.packets_puback_sent += 1;
            AckKind::Puback
        } else {
            self.counters.packets_pubrec_sent += 1;
            self.arm_release(session);
            AckKind::Pubrec
        };
        encode_ack(kind, id, ReasonCode::Success, version, &mut self.answers);
    }

    /// Counts a simple publish.
    #[inline]
    pub(super) fn count_fast_publish(&mut self, fast: &FastPublish<'_, '_>) {
        self.count_fast_publishes(fast.packet.len(), fast.plain.qos, 1);
    }

    /// Counts so many simple publishes, which have so many bytes.
    #[inline]
    pub(super) fn count_fast_publishes(&mut self, bytes: usize, qos: Qos, count: u32) {
        let (counters, count) = (&mut self.counters, u64::from(count));
        counters.bytes_received += bytes as u64;
        counters.packets_received += count;
        counters.count_publishes_received(qos, count);
        counters.messages_publish += count;
        counters.route_hits += count;
    }
}
