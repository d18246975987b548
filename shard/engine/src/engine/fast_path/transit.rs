//! The fast path for batches of publishes from another shard or node.

use wire_message::{Instant, Qos, ShardId};
use wire_mqtt::PlainPublish;

use super::FastPublish;
use crate::engine::Engine;
use crate::interface::{Outputs, PublishBatchRef};
use crate::routing::Envelope;

impl Engine {
    /// Delivers publishes that another shard sent to sessions of this one.
    pub(crate) fn packets_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let mut done = 0;
        while let Some((plain, packet)) = packets.parse(done) {
            let size = self.packet_forwarded(packets, done, (packet, &plain), out);
            if size.is_none() {
                self.forwarded_on_general_path(packets, &plain, now, out);
            }
            done += size.unwrap_or(packet.len());
        }
    }

    /// Delivers one of them, which begins at byte `at`, if its topic is known to match one filter or none, with those like it
    /// that follow. Gives their size; `None` if that is not known, and nothing was done.
    #[inline]
    fn packet_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        at: usize,
        (packet, plain): (&[u8], &PlainPublish<'_>),
        out: &mut Outputs,
    ) -> Option<usize> {
        let (clients, refused) = (&mut self.clients, &mut self.refused);
        let (routes, index) = self.router.routes_mut();
        let local = routes.current_local(plain.topic, index)?;
        if local.matches.len() > 1 {
            return None;
        }
        let Some(filter) = local.matches.first().copied() else {
            return Some(packet.len());
        };
        let sender = packets.sender;
        let mut fast = FastPublish::new(packet, plain, &sender, (local.topic, local.hash));
        fast.arrived_at = packets.arrived_at(clients.now);
        let count = fast.gather(&packets.bytes[at..], u32::MAX);
        clients.deliver_several((&mut fast, count), index.filter(filter), refused, out);
        Some(fast.packet.len())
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
                .topic_from_node(packets, plain.topic, done, out)
                .is_some()
        {}
    }

    /// Sends those on one topic that follow each other; `None` if the next one has to go another way.
    fn topic_from_node(
        &mut self,
        packets: &PublishBatchRef<'_>,
        topic: &[u8],
        done: &mut usize,
        out: &mut Outputs,
    ) -> Option<()> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let refused = &mut self.refused;
        let (current, index) = self.router.current(topic, info)?;
        let (here, route) = (info.shard, current.route);
        if !clients.fast || current.local.len() > 1 {
            return None;
        }
        // The node has sent it to the others itself.
        let is_near = |to: &ShardId| to.index() < info.shards;
        let others = || route.shards.iter().filter(|to| *to != here && is_near(to));
        let has_others = others().next().is_some();
        let is_stored = route.persistent.iter().any(|to| is_near(&to));
        let filter = current.local.first().copied();
        let filter = filter.filter(|_| route.shards.contains(here));
        let filter = filter.map(|filter| index.filter(filter));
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
            let count = fast.gather(&packets.bytes[*done..], u32::MAX);
            *done += fast.packet.len();
            clients.count_from_node(has_others || filter.is_some(), count);
            if has_others {
                let receivers = rings.collect(others(), sender, fast.packet, out);
                clients.counters.messages_forward += receivers * u64::from(count);
            }
            let Some(filter) = filter else { continue };
            clients.deliver_several((&mut fast, count), filter, refused, out);
        }
        Some(())
    }

    /// Delivers one of them by the way of all others.
    fn forwarded_on_general_path(
        &mut self,
        packets: &PublishBatchRef<'_>,
        plain: &PlainPublish<'_>,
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
