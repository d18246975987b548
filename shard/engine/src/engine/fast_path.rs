//! The fast path: PUBLISH packets that are forwarded without being decoded, and four-byte acknowledgements.
//!
//! Its unit is a [run](run): consecutive publishes that differ only in packet ID and payload. A run is checked, authorized, looked
//! up and acknowledged once. It is delivered as one block, unless its route needs a decision for each message. Any other
//! packet is left to the general path before anything has changed.

mod ack;
mod check;
mod deliver;
mod normalize;
mod run;
mod transit;

use shard_topics::{FilterId, Route};
use wire_message::{Qos, ShardId, TopicRef};
use wire_mqtt::{RawPublish, ReasonCode, Version};

use self::check::Admitted;
use self::deliver::FanOut;
use self::normalize::Normalizer;
use self::run::packets;
use super::Engine;
use super::publish::{Routed, Scope};
use crate::clients::{Clients, Connection};
use crate::interface::{MemoryPressure, Outputs, simple_message};
use crate::key::ConnectionKey;
use crate::limits::LOOKAHEAD_PACKETS_MAX;
use crate::persistence::Watermarks;
use crate::routing::{Envelope, Receivers, index};
use crate::settings::Settings;

/// Buffers that the fast path keeps for their allocations.
#[derive(Debug, Default)]
pub(super) struct FastPathBuffers {
    normalizer: Normalizer,
    normalized: Vec<u8>,
    /// The local filters that match the topic of the run being routed.
    matches: Vec<FilterId>,
}

impl Settings {
    /// Whether these settings are compatible with the fast path.
    pub(crate) fn allows_fast_path(&self) -> bool {
        let mqtt = &self.mqtt;
        self.rewrite.is_empty()
            && mqtt.message_expiry_max_s.is_none()
            && !mqtt.upgrade_qos
            && !mqtt.ignore_loop_deliver
    }
}

impl Clients {
    /// Removes a connection. The fast path may have been off because of its rewrite rules.
    pub(crate) fn remove_connection(&mut self, key: ConnectionKey) -> Option<Connection> {
        if self
            .generations
            .release(self.connections.get(key)?.generation)
        {
            self.update_fast_path();
        }
        self.connections.remove(key)
    }

    /// Turns the fast path off while anything needs to see every publish.
    pub(crate) fn update_fast_path(&mut self) {
        self.fast = self.settings.allows_fast_path()
            && !self.generations.has_rewrites()
            && !self.cluster.has_outbox()
            && !self.cluster.is_holding_input()
            && self.cluster.catch_up().is_none()
            && self.memory.pressure() < MemoryPressure::Critical
            && !self.authorizer.is_traced()
            && !self.rules.needs_general_path();
    }
}

impl Engine {
    /// Handles packets at the start of `input` and returns the bytes consumed. `None` leaves the first one to the general path.
    pub(super) fn take_fast(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<usize> {
        let size = if let 0x30..=0x3f = input.first()? {
            let size = self.publish_run(key, input, None, out);
            size.or_else(|| self.publish_prepared(key, input, out))?
        } else {
            let (size, backlogged) = self.clients.take_acks(key, input, self.router.routes())?;
            if let Some(session) = backlogged {
                self.pump(session, self.clients.now, out);
            }
            size
        };
        Some(size as usize)
    }

    /// Flushes batched publishes and acknowledgements. Must precede any work on the general path.
    pub(super) fn end_fast(&mut self, key: ConnectionKey, out: &mut Outputs) {
        self.rings.send_packets(out);
        if !self.clients.answers.is_empty() {
            self.clients.flush_acks(key, out);
        }
    }

    /// Publishes the run at the start of `input`, and returns the bytes consumed.
    ///
    /// A run with the RETAIN flag must be in the retained store already; `retained` is the position of that write.
    fn publish_run(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        retained: Option<&Watermarks>,
        out: &mut Outputs,
    ) -> Option<u32> {
        let (clients, info, rings) = (&mut self.clients, &self.info, &mut self.rings);
        let (mut check, first) = clients.check_fast(key, input, retained.is_some())?;
        let allows = check.topic_limits();
        let (current, filters) = self
            .router
            .current(first.topic, info, (first.qos, allows))?;
        let (here, route) = (info.shard, current.route);

        let is_local = info.versions.is_alone() || route.shards.is_only(here);
        let is_stored = first.qos != Qos::AtMostOnce && !route.persistent.is_empty();
        if !is_local && !rings.have_room(&route.shards, here)
            || is_stored && (self.cluster.is_replicated() || !check.can_store(first.qos))
        {
            return None;
        }

        let is_here = is_local || route.shards.contains(here);
        let local = if is_here { current.local } else { &[] };
        let receivers = if can_send_as_block(route, &first, (is_local, is_stored), info.shards)
            && !self.broadcasts.affect(local, filters)
        {
            Receivers::of(local, filters, &mut self.receivers)
        } else {
            None
        };
        // With many stored subscribers, a whole run could overfill the journal.
        let fits = |it: &Receivers<'_>| !it.is_empty() && (!is_stored || it.only().is_some());
        let receivers = receivers.filter(|it| !is_local || fits(it));
        // QoS 2 may need a dedup record, and a route to this shard without a local match is stale.
        if receivers.is_none()
            && (first.qos == Qos::ExactlyOnce || local.is_empty() && route.shards.contains(here))
        {
            return None;
        }
        let run = check.admit(input, &first, &current)?;
        let Some(receivers) = receivers else {
            local.clone_into(&mut self.fast_path.matches);
            let route = route.clone();
            return self.route_run(run, &route, retained, out);
        };
        check.count_received(&run);
        if !is_local {
            let others = route.shards.iter().filter(|to| *to != here);
            let shards = rings.collect(others, run.origin, run.packets, out);
            clients.counters.messages_forward += shards * u64::from(run.count);
            if current.is_speculative {
                rings.mark_speculative(&route.shards);
            }
        }
        let topic = (current.topic, current.hash);
        let mut fan_out = FanOut::new((run.packets, run.count), &first, &run.origin, topic);
        clients.counters.messages_publish += u64::from(run.count);
        run.count_in(&mut clients.counters, first.qos);
        let (streams, refused) = (&mut *self.streams, &mut self.refused);
        if !is_stored {
            clients.deliver_run(&mut fan_out, receivers, streams, refused, out);
        }
        let may_await_nodes =
            !is_local && first.qos != Qos::AtMostOnce && self.cluster.is_replicated();
        if is_stored || may_await_nodes || retained.is_some() || run.has_ack_queue {
            let mut waits = retained.cloned().unwrap_or_default();
            if is_stored {
                waits.join(&clients.store_run(&fan_out, receivers, streams, refused, out));
            } else if may_await_nodes && clients.is_strict(key) {
                let expect = |entry| self.cluster.expect_receipt(entry, Some(key), clients.now);
                rings.await_collected(&route.shards, expect, &mut waits);
            }
            clients.acknowledge_run_after(run, ReasonCode::Success, waits, out);
        } else {
            clients.acknowledge_run(&run, &first);
        }
        Some(index(run.packets.len()))
    }

    /// Routes the messages of a run one by one, up to the first that has to wait. Returns the bytes consumed.
    fn route_run(
        &mut self,
        mut run: Admitted<'_>,
        route: &Route,
        retained: Option<&Watermarks>,
        out: &mut Outputs,
    ) -> Option<u32> {
        let (origin, now) = (run.origin, run.origin.now);
        let (first, _) = RawPublish::parse(run.packets, origin.version)?;
        // Checked before picking members: the general path would pick again, and so skip one.
        let mut members = route.groups.iter().flat_map(|group| &group.shards);
        let is_open =
            |to| to == self.info.shard || self.rings.has_room(to) && !self.rings.is_behind(to);
        let is_blocked =
            self.cluster.is_replicated() || self.clients.store.journal().holds_publishers();
        if is_blocked && first.qos != Qos::AtMostOnce || !members.all(|it| is_open(it.shard)) {
            return None;
        }
        let topic = TopicRef::from_bytes(first.topic).ok()?;
        let matches = core::mem::take(&mut self.fast_path.matches);
        let is_urgent = self.clients.is_strict(run.connection);
        let mut waits = retained.cloned().unwrap_or_default();
        let (mut size, mut count, mut reason) = (0, 0, ReasonCode::Success);
        // A batch with recipients holds one run only.
        self.rings.send_packets(out);
        for (publish, packet) in packets(run.packets, origin.version) {
            let message = simple_message(&publish, topic, origin.publisher, now);
            let mut envelope = Envelope::borrowed(message, now);
            envelope.is_urgent = is_urgent;
            envelope.packet = (run.count > 1).then_some((packet, origin.version));
            self.clients.store.journal_mut().begin();
            let routed = self.send_on_route(&mut envelope, route, &matches, Scope::All, now, out);
            let Routed::Sent(any, written) = routed else {
                break;
            };
            waits.join(&written);
            self.clients.count_published(&message, any);
            if !any {
                self.clients.note_unmatched(&message, false);
                reason = ReasonCode::NoMatchingSubscribers;
            }
            (size, count) = (size + packet.len(), count + 1);
            if self.budget.is_spent() {
                break;
            }
        }
        self.rings.send_packets(out);
        self.fast_path.matches = matches;
        (run.packets, run.count) = (&run.packets[..size], count);
        let connection = self.clients.connections.get_mut(run.connection);
        connection.filter(|_| count > 0)?.count_run(&run);
        run.count_in(&mut self.clients.counters, first.qos);
        self.clients.acknowledge_run_after(run, reason, waits, out);
        Some(index(size))
    }

    /// Publishes a run that needs a step before it: its retained message was stored ahead, or it must be [normalized](normalize).
    fn publish_prepared(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        if !self.clients.fast {
            return None;
        }
        let connection = self.clients.connections.get_mut(key)?;
        if let Some(pending) = connection.pending.take_if(|it| it.waiting.is_none()) {
            let size = pending.retained.forwardable().and_then(|(bytes, waits)| {
                self.publish_run(key, input.get(..bytes)?, Some(waits), out)
            });
            let connection = self.clients.connections.get_mut(key)?;
            connection.pending = Some(pending);
            connection.consume(size?);
            return size;
        }
        if connection.version != Version::V5 || !normalize::is_needed(input) {
            return None;
        }
        // One first: normalizing many would be wasted on a topic that the fast path declines.
        let first = self.publish_normalized(key, input, 1, out)?;
        let rest = &input[first as usize..];
        if !normalize::is_repeated(input, rest) || self.budget.is_spent() {
            return Some(first);
        }
        let more = self.publish_normalized(key, rest, LOOKAHEAD_PACKETS_MAX, out);
        Some(first + more.unwrap_or(0))
    }

    fn publish_normalized(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        packets_max: usize,
        out: &mut Outputs,
    ) -> Option<u32> {
        let connection = self.clients.connections.get(key)?;
        let limits = &self
            .clients
            .generations
            .of(connection.generation)
            .zone(connection.zone)
            .connect;
        let aliases = connection.aliases.as_ref();
        let topic_of = |alias| aliases?.inbound.get(alias, limits.topic_alias_max).ok();
        let bounds = (packets_max, limits.packet_bytes_max);
        let buffers = &mut self.fast_path;
        let mut size =
            buffers
                .normalizer
                .encode(input, bounds, topic_of, &mut buffers.normalized)?;
        let normalized = core::mem::take(&mut buffers.normalized);
        let taken = self.publish_run(key, &normalized, None, out);
        self.fast_path.normalized = normalized;
        let (taken, normalized) = (taken?, &self.fast_path.normalized);
        if taken as usize != normalized.len() {
            let pairs = packets(input, Version::V5)
                .zip(packets(&normalized[..taken as usize], Version::V5));
            size = pairs.map(|((_, packet), _)| index(packet.len())).sum();
        }
        // Count the bytes as received, not as normalized.
        let connection = self.clients.connections.get_mut(key)?;
        for bytes in [
            &mut connection.received.bytes,
            &mut self.clients.counters.bytes_received,
        ] {
            *bytes = *bytes - u64::from(taken) + u64::from(size);
        }
        Some(size)
    }
}

/// Whether a run can be forwarded as one block: its messages have the same destinations, and no other shard stores them.
/// Blocks for other nodes must have neither RETAIN nor properties.
fn can_send_as_block(
    route: &Route,
    first: &RawPublish<'_>,
    (is_local, is_stored): (bool, bool),
    shards: usize,
) -> bool {
    let is_node = |to: ShardId| to.index() >= shards;
    route.groups.is_empty()
        && (is_local
            || !route.shards.is_empty()
                && !is_stored
                && (first.is_plain() || !route.shards.iter().any(is_node)))
}
