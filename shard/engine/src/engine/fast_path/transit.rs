//! The fast path for batches of publishes from another shard or node.

use wire_message::{Instant, Qos, ShardId, TopicRef};
use wire_mqtt::RawPublish;

use super::FastPublish;
use crate::clients::is_within_limits;
use crate::engine::Engine;
use crate::interface::{Outputs, PublishBatchRef, SampledDrop};
use crate::routing::{Envelope, Receivers};

impl Engine {
    /// Delivers a batch from another shard, from offset `done` until the budget is spent. Returns
    /// the number of unmatched publishes and the new offset. With `has_guess`, those are drops.
    pub(crate) fn packets_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        mut done: usize,
        has_guess: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> (u64, usize) {
        let mut unwanted = 0;
        while let Some((plain, packet)) = packets.parse(done) {
            if let Some((size, dropped)) =
                self.packet_forwarded(packets, done, (packet, &plain), out)
            {
                done += size;
                if dropped > 0 {
                    unwanted += u64::from(dropped);
                    if has_guess {
                        let client = packets.sender.publisher;
                        self.clients
                            .sample_drop(SampledDrop::NoSubscribers, client, plain.topic);
                    }
                }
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

    /// Delivers the run of similar publishes at offset `at`. Returns its size and the number of
    /// unmatched publishes, or `None` without delivering if a session's subscriptions overlap.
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
        clients.deliver_gathered(&mut fast, receivers, refused, out);
        Some((
            fast.packet.len(),
            if receivers.is_empty() { fast.count } else { 0 },
        ))
    }

    /// Routes a batch from another node locally, advancing `done` up to the first publish that
    /// needs the store or a route query. The caller must then flush the rings' batches.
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

    /// Routes consecutive publishes on one topic. Returns `None` if the next needs the general
    /// path.
    fn topic_from_node(
        &mut self,
        packets: &PublishBatchRef<'_>,
        (topic, qos): (&[u8], Qos),
        done: &mut usize,
        out: &mut Outputs,
    ) -> Option<()> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let allows = |it: TopicRef<'_>| is_within_limits(it.as_str(), &clients.settings.mqtt);
        let (current, index) = self.router.current(topic, info, (qos, allows))?;
        let (here, route) = (info.shard, current.route);
        if !clients.fast {
            return None;
        }
        // Local shards only: the sender forwards to the other nodes itself.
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
            clients.deliver_gathered(&mut fast, receivers, refused, out);
        }
        Some(())
    }

    /// Delivers one publish of a batch on the general path.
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
