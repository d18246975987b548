//! The fast path for batches of publishes from another shard or node.

use wire_message::{Instant, Qos, ShardId, TopicRef};
use wire_mqtt::RawPublish;

use super::deliver::FanOut;
use super::run::{RunLimits, may_continue, measure_run};
use crate::clients::{Clients, is_within_limits};
use crate::engine::Engine;
use crate::engine::publish::DeliveryMode;
use crate::interface::{Outputs, PublishBatchRef, SampledDrop};
use crate::routing::{Envelope, Receivers};

impl Engine {
    /// Delivers a batch from another shard, from offset `done` until the budget is spent. Returns
    /// the number of unmatched publishes and the new offset. With `is_speculative`, those are drops.
    pub(crate) fn packets_forwarded(
        &mut self,
        packets: &PublishBatchRef<'_>,
        mut done: usize,
        is_speculative: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> (u64, usize) {
        let mut unmatched = 0;
        while let Some((publish, packet)) = packets.parse(done) {
            if let Some((size, dropped)) =
                self.packet_forwarded((packets, is_speculative), done, (packet, &publish), out)
            {
                done += size;
                if dropped > 0 {
                    unmatched += u64::from(dropped);
                    if is_speculative {
                        let client = packets.sender.publisher;
                        self.clients
                            .sample_drop(SampledDrop::NoSubscribers, client, publish.topic);
                    }
                }
            } else {
                self.forwarded_on_general_path(packets, &publish, now, out);
                done += packet.len();
                if self.budget.is_spent() {
                    break;
                }
            }
        }
        (unmatched, done)
    }

    /// Delivers the run of similar publishes at offset `at`. Returns its size and the number of
    /// unmatched publishes, or `None` without delivering if a session's subscriptions overlap,
    /// a broadcast or a catch-up is involved, or an expiry interval may have to be reduced.
    fn packet_forwarded(
        &mut self,
        (packets, is_speculative): (&PublishBatchRef<'_>, bool),
        at: usize,
        (packet, publish): (&[u8], &RawPublish<'_>),
        out: &mut Outputs,
    ) -> Option<(usize, u32)> {
        let (clients, refused) = (&mut self.clients, &mut self.refused);
        if !publish.properties.is_empty() && packets.has_aged(clients.now)
            || clients.cluster.catch_up().is_some()
        {
            return None;
        }
        let (routes, index) = self.router.routes_mut();
        // The sender speculates only on a topic that its own cache has not admitted.
        let local = if is_speculative && publish.qos == Qos::AtMostOnce {
            routes.match_once(publish.topic, index)?
        } else {
            routes.current_local(publish.topic, publish.qos, index)?
        };
        if self.broadcasts.affect(local.matches, index) {
            return None;
        }
        let receivers = Receivers::of(local.matches, index, &mut self.receivers)?;
        let sender = packets.sender;
        let run @ (bytes, count) = run_at(packets, at, publish, packet);
        let mut fan_out = FanOut::new(run, publish, &sender, (local.topic, local.hash));
        fan_out.arrived_at = packets.arrived_at(clients.now);
        clients.deliver_run(&mut fan_out, receivers, &mut self.streams, refused, out);
        Some((bytes.len(), if receivers.is_empty() { count } else { 0 }))
    }

    /// Routes a batch from another node locally, advancing `done` up to the first publish that
    /// needs the store or a route query. The caller must then flush the rings' batches.
    pub(crate) fn packets_from_node(
        &mut self,
        packets: &PublishBatchRef<'_>,
        done: &mut usize,
        out: &mut Outputs,
    ) {
        while let Some((publish, _)) = packets.parse(*done)
            && self
                .topic_from_node(packets, (publish.topic, publish.qos), done, out)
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
        let is_shard = |to: &ShardId| to.index() < info.shards;
        let others = || route.shards.iter().filter(|to| *to != here && is_shard(to));
        let has_others = others().next().is_some();
        let is_stored = route.persistent.iter().any(|to| is_shard(&to));
        let local = if route.shards.contains(here) {
            current.local
        } else {
            &[]
        };
        if self.broadcasts.affect(local, index) {
            return None;
        }
        let receivers = Receivers::of(local, index, &mut self.receivers)?;
        let sender = packets.sender;
        while let Some((publish, packet)) = packets.parse(*done) {
            let is_acknowledged = publish.qos != Qos::AtMostOnce;
            let has_room = !has_others || others().all(|to| rings.has_room(to));
            if publish.topic != topic {
                break;
            }
            if is_stored && is_acknowledged || !has_room {
                return None;
            }
            let run @ (bytes, count) = run_at(packets, *done, &publish, packet);
            let mut fan_out = FanOut::new(run, &publish, &sender, (current.topic, current.hash));
            fan_out.arrived_at = packets.arrived_at(clients.now);
            *done += bytes.len();
            clients.count_from_node(has_others || !receivers.is_empty(), count);
            if has_others {
                let shards = rings.collect(others(), sender, bytes, out);
                clients.counters.messages_forward += shards * u64::from(count);
            }
            clients.deliver_run(&mut fan_out, receivers, &mut self.streams, refused, out);
        }
        Some(())
    }

    /// Delivers one publish of a batch on the general path.
    fn forwarded_on_general_path(
        &mut self,
        packets: &PublishBatchRef<'_>,
        publish: &RawPublish<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(message) = packets.checked(publish) else {
            return;
        };
        let mut envelope = Envelope::borrowed(message, now).arrived(packets.arrived_at(now));
        let mode = DeliveryMode {
            plain: true,
            stored: false,
        };
        self.deliver_forwarded(&mut envelope, mode, &[], now, out);
    }
}

/// The run that begins with `packet` at offset `at` of a batch, and the number of its publishes.
fn run_at<'a>(
    batch: &PublishBatchRef<'a>,
    at: usize,
    first: &RawPublish<'_>,
    packet: &'a [u8],
) -> (&'a [u8], u32) {
    let rest = &batch.bytes[at..];
    if !may_continue(first, &rest[packet.len()..]) {
        return (packet, 1);
    }
    let (size, count) = measure_run(rest, batch.sender.version, &RunLimits::BATCH);
    (&rest[..size], count)
}

impl Clients {
    /// Counts messages from another node. `any` is whether they had a local subscriber.
    pub(crate) fn count_from_node(&mut self, any: bool, count: u32) {
        let count = u64::from(count);
        self.counters.messages_nodes_received += count;
        self.counters.messages_nodes_unwanted += if any { 0 } else { count };
    }
}
