//! The fast path for batches of publishes from another shard or node.

use wire_message::{Instant, Qos, ShardId, TopicRef};
use wire_mqtt::RawPublish;

use super::FastPublish;
use crate::clients::keeps_limits;
use crate::engine::Engine;
use crate::interface::{Outputs, PublishBatchRef};
use crate::routing::{Envelope, Receivers};

impl Engine {
    /// Delivers publishes that another shard sent to sessions of this one, from byte `done` on and until the budget is spent.
    /// Returns how many matched no filter, and the byte that it has come to.
    pub(crate) fn packets_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        mut done: usize,
        now: Instant,
        out: &mut Outputs,
    ) -> (u64, usize) {
        let mut unwanted = 0;
        while let Some((plain, packet)) = packets.parse(done) {
            if let Some((size, dropped)) =
                self.packet_forwarded(packets, done, (packet, &plain), out)
            {
                done += size;
                unwanted += u64::from(dropped);
            } else {
                self.forwarded_on_general_path(packets, &plain, now, out);
                done += packet.len();
                if self.budget.is_spent() {
                    break;
                }
            }
        }
        (unwanted, done)
    }

    /// Delivers one of them, which begins at byte `at`, with those like it that follow, and gives their size and
    /// how many matched no filter. `None` if subscriptions of a session overlap, and nothing was done.
    #[inline]
    fn packet_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        at: usize,
        (packet, plain): (&[u8], &RawPublish<'_>),
        out: &mut Outputs,
    ) -> Option<(usize, u32)> {
        let (clients, refused) = (&mut self.clients, &mut self.refused);
        let (routes, index) = self.router.routes_mut();
        let local = routes.current_local(plain.topic, plain.qos, index)?;
        let receivers = Receivers::of(local.matches, index, &mut self.receivers)?;
        let sender = packets.sender;
        let mut fast = FastPublish::new(packet, plain, &sender, (local.topic, local.hash));
        fast.arrived_at = packets.arrived_at(clients.now);
        fast.gather(&packets.bytes[at..], u32::MAX);
        clients.deliver_several(&mut fast, receivers, refused, out);
        Some((
            fast.packet.len(),
            if receivers.is_empty() { fast.count } else { 0 },
        ))
    }

    /// Sends another node's to all who want them on this one, from byte `done` on and up to the first for which something
    /// is stored, or of which not all is known. [`Rings::send_packets`](crate::routing::Rings::send_packets) must follow.
    pub(crate) fn packets_from_node(
        &mut self,
        packets: &PublishBatchRef<'_>,
        done: &mut usize,
        out: &mut Outputs,
    ) {
        while let Some((plain, _)) = packets.parse(*done)
            && self
                .topic_from_node(packets, (plain.topic, plain.qos), done, out)
                .is_some()
        {}
    }

    /// Sends those on one topic that follow each other; `None` if the next one has to go another way.
    fn topic_from_node(
        &mut self,
        packets: &PublishBatchRef<'_>,
        (topic, qos): (&[u8], Qos),
        done: &mut usize,
        out: &mut Outputs,
    ) -> Option<()> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let allows = |it: TopicRef<'_>| keeps_limits(it.as_str(), &clients.settings.mqtt);
        let (current, index) = self.router.current(topic, info, (qos, allows))?;
        let (here, route) = (info.shard, current.route);
        if !clients.fast {
            return None;
        }
        // The node has sent it to the others itself.
        let is_near = |to: &ShardId| to.index() < info.shards;
        let others = || route.shards.iter().filter(|to| *to != here && is_near(to));
        let has_others = others().next().is_some();
        let is_stored = route.persistent.iter().any(|to| is_near(&to));
        let local = if route.shards.contains(here) {
            current.local
        } else {
            &[]
        };
        let receivers = Receivers::of(local, index, &mut self.receivers)?;
        let sender = packets.sender;
        while let Some((plain, packet)) = packets.parse(*done) {
            let is_acknowledged = plain.qos != Qos::AtMostOnce;
            let has_room = !has_others || others().all(|to| rings.has_room(to));
            if plain.topic != topic {
                break;
            }
            if is_stored && is_acknowledged || !has_room {
                return None;
            }
            let mut fast = FastPublish::new(packet, &plain, &sender, (current.topic, current.hash));
            fast.arrived_at = packets.arrived_at(clients.now);
            fast.gather(&packets.bytes[*done..], u32::MAX);
            *done += fast.packet.len();
            clients.count_from_node(has_others || !receivers.is_empty(), fast.count);
            if has_others {
                let shards = rings.collect(others(), sender, fast.packet, out);
                clients.counters.messages_forward += shards * u64::from(fast.count);
            }
            clients.deliver_several(&mut fast, receivers, refused, out);
        }
        Some(())
    }

    /// Delivers one of them by the way of all others.
    fn forwarded_on_general_path(
        &mut self,
        packets: &PublishBatchRef<'_>,
        plain: &RawPublish<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(message) = packets.checked(plain) else {
            return;
        };
        let mut envelope = Envelope::borrowed(message, now).arrived(packets.arrived_at(now));
        self.deliver_forwarded(&mut envelope, (true, false), &[], now, out);
    }
}
