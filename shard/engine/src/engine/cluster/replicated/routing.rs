//! Sending QoS 1 and 2 messages to replicated sessions: the engine's side of `producer.rs`.

use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::{Content, DeliveryTag, Target, Transmission};
use shard_replication::{PartitionId, Stamp};
use shard_topics::{FilterId, Lookup, Route, TopicKey};
use wire_message::{Instant, Qos, ShardId, ShardSet, TopicRef};

use super::Replicated;
use super::addressed::Offer;
use super::limits::RETRANSMISSIONS_PER_TURN_MAX;
use super::placeholders::needs_suspended;
use super::producer::{Audience, Progress};
use super::readiness::Stage;
use crate::engine::Engine;
use crate::engine::cluster::Cluster;
use crate::engine::cluster::rpc::RpcSender;
use crate::engine::publish::{DeliveryMode, RoutePlan, Routed, Scope};
use crate::interface::{Address, GroupPick, Outputs};
use crate::key::InboundLinkKey;
use crate::persistence::{CONFIRMED, CONFIRMED_RANGE, MessageRange, Watermarks};
use crate::routing::{Envelope, PinnedRoute, RouteWaiter};

/// The destinations of a message.
#[derive(Clone, Copy)]
struct Targets<'a> {
    all: ShardSet,
    /// Those that deliver to plain subscriptions.
    plain: ShardSet,
    /// Those that must commit.
    storing: ShardSet,
    picks: &'a [(ShardId, GroupPick)],
}

impl<'a> Targets<'a> {
    /// Each of `storing` must confirm, even with nothing to deliver: it may be a deposed leader, whose groups the route lacks.
    fn new(plain: ShardSet, mut storing: ShardSet, picks: &'a [(ShardId, GroupPick)]) -> Self {
        for (shard, _) in picks {
            storing.insert(*shard);
        }
        let mut all = plain;
        all.union_with(&storing);
        Self {
            all,
            plain,
            storing,
            picks,
        }
    }
}

impl Replicated {
    /// Whether messages can go to the leaders of the last view, even if a later epoch has begun.
    pub(super) fn is_sending(&self) -> bool {
        self.readiness.is_sending() && self.producer.is_live(self.settings.generation.stamp())
    }

    /// Whether messages can go to all partitions.
    pub(super) fn reaches_all(&self) -> bool {
        self.readiness.stage() == Stage::Routing && self.producer.view().suspended.is_empty()
    }

    /// Whether a deposed leader is in the fallback, as one is that was forgotten with the messages on its link. It must store
    /// nothing more in this view: after a later number, it would drop the retransmissions of earlier ones as duplicates.
    fn may_have_gap(&self, node: ShardId) -> bool {
        self.readiness.fallback().contains(node) && self.producer.is_affected(&ShardSet::one(node))
    }

    /// Whether a new message can be sent while some partitions take none. `is_held` if a suspended one must get it.
    fn can_send(
        &self,
        envelope: &Envelope<'_>,
        targets: &Targets<'_>,
        scope: Scope,
        is_held: bool,
    ) -> bool {
        let is_blocked = is_held && !self.can_be_held(envelope)
            || is_numbered(envelope) && !targets.picks.is_empty() && self.producer.blocks_offers();
        !is_blocked
            && (self.readiness.stage() == Stage::Routing
                || self.can_bypass(envelope, targets, scope))
    }

    /// A parked record would block the outbox, and cannot be refused anyway.
    const fn can_be_held(&self, envelope: &Envelope<'_>) -> bool {
        envelope.outbox_record.is_some() && self.producer.can_hold()
    }

    /// Whether a new message can go to the previous epoch's leaders, without waiting for those that still load.
    fn can_bypass(&self, envelope: &Envelope<'_>, targets: &Targets<'_>, scope: Scope) -> bool {
        let is_offer = is_numbered(envelope);
        // Any offer may be held behind another. One to a deposed node would be made twice, and a clean member would get both.
        let can_offer =
            |to| self.producer.can_hold() && !self.producer.is_affected(&ShardSet::one(to));
        let can_pick =
            |to| self.producer.view().destination(to).is_some() && (!is_offer || can_offer(to));
        self.is_sending()
            && scope == Scope::All
            && (self.can_be_held(envelope) || !self.producer.is_affected(&targets.storing))
            && targets.picks.iter().all(|(to, _)| can_pick(*to))
    }
}

/// Whether a message gets a producer number, and so is offered to shared subscriptions.
fn is_numbered(envelope: &Envelope<'_>) -> bool {
    envelope.outbox_record.is_some() || envelope.message().qos == Qos::ExactlyOnce
}

impl Cluster {
    pub(in crate::engine::cluster) fn retransmission_routed(&mut self, route: PinnedRoute) {
        self.replication().producer.set_route(Some(route));
    }

    /// Confirms a transmission from another node once `waits` is committed.
    pub(in crate::engine::cluster) fn confirm_after(
        &mut self,
        link: InboundLinkKey,
        tag: DeliveryTag,
        waits: Watermarks,
    ) {
        if let Some(state) = &mut self.replicated
            && tag.transmission.is_some()
        {
            state.confirmations.push(link, tag, waits);
        }
    }

    pub(in crate::engine::cluster) fn handle_confirmation(
        &mut self,
        from: Peer,
        stamp: Stamp,
        tag: DeliveryTag,
    ) {
        let node = self.members.node_shard(from);
        if let Some(state) = &mut self.replicated {
            state.producer.handle_confirmation(node, stamp, tag);
        }
    }
}

impl Engine {
    /// Sends a QoS 1 or 2 message that stored sessions may want. One from another node has a tag already.
    pub(in crate::engine::cluster) fn send_replicated(
        &mut self,
        envelope: &mut Envelope<'_>,
        plan: RoutePlan<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        let RoutePlan {
            route,
            picks,
            scope,
        } = plan;
        let plain_shards = if scope == Scope::All {
            route.shards
        } else {
            ShardSet::EMPTY
        };
        let mut targets = Targets::new(plain_shards, route.persistent, picks);
        if let Some(full) = self.full_ring(&targets.all) {
            self.clients.counters.ring_full += 1;
            return Routed::NoRoom(full);
        }
        if let Some(tag) = envelope.tag {
            // No backpressure, which would block the link: the sender's window is the bound.
            return Routed::Sent(true, self.transmit(envelope, &targets, tag, now, out));
        }
        let state = self.cluster.replication();
        let is_held = needs_suspended(state.producer.view(), route, scope);
        let is_routing = state.reaches_all() || state.can_send(envelope, &targets, scope, is_held);
        if self.clients.store.journal().holds(envelope.is_new) || !state.producer.admit(is_routing)
        {
            return Routed::Behind;
        }
        targets.storing = state.producer.view().live(targets.storing);
        let identity = match envelope.outbox_record {
            Some(record) => Some(state.identity_of(record)),
            None if envelope.message().qos == Qos::ExactlyOnce => {
                Some(state.producer.take_identity())
            }
            None => None,
        };
        let tag = state.producer.first_tag(identity, !picks.is_empty());
        envelope.dedup = None;
        let waits = self.transmit(envelope, &targets, tag, now, out);
        let is_plain = !targets.plain.is_empty() || is_held && scope == Scope::All;
        let (message, audience) = (Arc::clone(envelope.owned()), Audience { is_plain, scope });
        let producer = &mut self.cluster.replication().producer;
        let mut waits = producer.push(message, audience, picks, tag, &waits, is_held);
        producer.set_publisher(envelope.waiting_publisher);
        if envelope.is_awaited() {
            let clean = targets
                .plain
                .iter()
                .filter(|it| !targets.storing.contains(*it));
            self.cluster.await_receipts(&clean.collect(), &mut waits);
        }
        Routed::Sent(is_plain || is_held || !picks.is_empty(), waits)
    }

    /// Transmits to one shard or node, which must commit. Returns `None` if its ring is full.
    pub(super) fn transmit_to(
        &mut self,
        to: ShardId,
        envelope: &mut Envelope<'_>,
        tag: DeliveryTag,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Watermarks> {
        let targets = Targets::new(ShardSet::EMPTY, ShardSet::one(to), &[]);
        envelope.is_urgent = true;
        self.full_ring(&targets.all)
            .is_none()
            .then(|| self.transmit(envelope, &targets, tag, now, out))
    }

    /// Delivers a transmission on this shard. Each partition gets its writes and the producer's number in one entry.
    pub(in crate::engine::cluster) fn deliver_tagged(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[FilterId],
        mode: DeliveryMode,
        picks: &[GroupPick],
        now: Instant,
        out: &mut Outputs,
    ) {
        let tag = envelope.tag.unwrap_or_default();
        self.clients.store.journal_mut().begin_atomic();
        self.clients.cluster.filter_mut().begin(tag);
        if let Target::Partition(id, purpose) = tag.target {
            let partition = PartitionId(id);
            let is_new = self.cluster.replication().store.is_loaded(partition)
                && self
                    .clients
                    .cluster
                    .filter_mut()
                    .admits_partition(partition);
            self.write_sequences();
            if is_new {
                self.apply_addressed(partition, purpose, envelope.owned(), now, out);
            }
        } else {
            if mode.plain {
                self.deliver_plain(envelope, matches, mode.stored, now, out);
            }
            self.write_sequences();
        }
        self.clients.store.journal_mut().end_atomic();
        if let Target::Offer {
            position,
            node,
            shard,
        } = tag.target
        {
            let from = Address {
                node,
                shard: ShardId(shard),
            };
            let offer = Offer {
                from,
                position,
                identity: tag.identity,
            };
            self.answer_offer(envelope, picks, offer, now, out);
        } else {
            self.deliver_to_groups(envelope, picks, mode.stored, now, out);
        }
    }

    /// Ends the current message, and writes its producer's sequence number to the partitions that got it.
    fn write_sequences(&mut self) {
        if let Some(operation) = self.clients.cluster.filter_mut().end() {
            self.clients.store.push(operation);
        }
    }

    fn full_ring(&self, targets: &ShardSet) -> Option<ShardId> {
        targets
            .iter()
            .find(|to| *to != self.info.shard && !self.rings.has_room(*to))
    }

    /// Sends a message to all targets, whose rings must have room. Returns the watermarks of those that must commit.
    fn transmit(
        &mut self,
        envelope: &mut Envelope<'_>,
        targets: &Targets<'_>,
        tag: DeliveryTag,
        now: Instant,
        out: &mut Outputs,
    ) -> Watermarks {
        let mut waits = Watermarks::NONE;
        for to in targets.all.iter() {
            let mut mode = DeliveryMode {
                plain: targets.plain.contains(to),
                stored: targets.storing.contains(to),
            };
            let picks = targets.picks.iter().filter(|(shard, _)| *shard == to);
            let mut picks: Vec<_> = picks.map(|(_, pick)| *pick).collect();
            if mode.stored && self.info.is_node(to) && self.cluster.replication().may_have_gap(to) {
                // It is never confirmed, and so is held for the next view, which picks again.
                picks.clear();
                waits.add(to, Transmission::to_bits(tag.transmission));
                mode.stored = false;
                if !mode.plain {
                    continue;
                }
            }
            // What is only for the clean sessions of a node is not confirmed.
            let is_clean = !mode.stored && self.info.is_node(to);
            envelope.tag = Some(if is_clean {
                DeliveryTag {
                    epochs: tag.epochs.without_leaders(),
                    transmission: None,
                    ..tag
                }
            } else {
                tag
            });
            let mark = if to == self.info.shard {
                self.deliver_forwarded(envelope, mode, &picks, now, out);
                // Even if nothing was written: the removal of a subscription may be uncommitted.
                let journal = self.clients.store.journal_mut();
                journal.request_sync();
                journal.written().0
            } else {
                let entry = self.forward(to, envelope, mode, picks, out);
                if self.info.is_node(to) {
                    Transmission::to_bits(tag.transmission)
                } else {
                    entry
                }
            };
            if mode.stored {
                waits.add(to, mark);
            }
        }
        envelope.tag = Some(tag);
        waits
    }

    pub(super) fn retransmit(&mut self, now: Instant, out: &mut Outputs) {
        if !self.cluster.replication().readiness.is_sending() {
            return;
        }
        for _ in 0..RETRANSMISSIONS_PER_TURN_MAX {
            let Some((message, scope)) = self.cluster.replication().producer.next_retransmission()
            else {
                return;
            };
            if let Some(tag) = self.cluster.replication().producer.addressed_tag() {
                if self.transmit_addressed(&message, tag, now, out) {
                    continue;
                }
                return;
            }
            let Some(route) = self.retransmission_route(message.topic(), out) else {
                continue;
            };
            let mut envelope = Envelope::shared(&message, now);
            envelope.is_urgent = true;
            let adopted = self.route_to_queue(scope, Some(&route));
            let (awaits_queue, adopted) = (matches!(adopted, Some(None)), adopted.flatten());
            self.pick_shards(&envelope, &adopted.as_ref().unwrap_or(&route).groups, scope);
            let mut picks = core::mem::take(&mut self.picks);
            let producer = &mut self.cluster.replication().producer;
            let (leaders, tag) = producer.plan_retransmission(&mut picks);
            let mut storing = producer.view().live(route.persistent);
            storing.union_with(&leaders);
            let mut targets = Targets::new(leaders, storing, &picks);
            targets.storing = producer.view().live(targets.storing);
            if self.full_ring(&targets.all).is_some() {
                return;
            }
            let waits = self.transmit(&mut envelope, &targets, tag, now, out);
            let producer = &mut self.cluster.replication().producer;
            let is_held = awaits_queue || needs_suspended(producer.view(), &route, scope);
            producer.mark_sent(&picks, &waits, is_held);
        }
    }

    /// Returns the current route, or begins to query it. Every retransmission needs it, since a fallback route, which sends everything to a leader, lists none of its groups.
    fn retransmission_route(&mut self, topic: TopicRef<'_>, out: &mut Outputs) -> Option<Route> {
        let pinned = self.cluster.replication().producer.take_route();
        if let Some(pinned) = pinned.filter(|it| it.barriers == self.cluster.barriers_passed()) {
            return Some(pinned.pending.route().clone());
        }
        let key = TopicKey::new(topic, self.info.seed);
        if let Lookup::Known { route, .. } = self.router.lookup(key, &self.info) {
            return Some(route.clone());
        }
        self.cluster.replication().producer.set_route(None);
        self.query_route(&topic.to_owned(), RouteWaiter::Retransmission, true, out);
        None
    }

    /// Reports this turn's commits to other nodes, and acknowledges the messages that are committed everywhere.
    pub(super) fn confirm_commits(&mut self, now: Instant, out: &mut Outputs) {
        let (state, store) = (self.cluster.replication(), &self.clients.store);
        let was_idle = state.producer.unsent() == 0;
        let Progress {
            confirmed,
            passed,
            held,
        } = state
            .producer
            .advance(state.settings.generation.stamp(), store, self.info.shards);
        if was_idle {
            // Confirmed messages may have left assignments to send.
            self.retransmit(now, out);
        }
        let (state, store) = (self.cluster.replication(), &self.clients.store);
        let has_reopened = state.producer.take_reopened(state.reaches_all());
        for (link, tag) in state.confirmations.take_committed(store) {
            let mut sender = RpcSender::new(&self.cluster.members, &mut self.rings);
            sender.send_interest(link.peer, link.shard, Content::Confirm(tag), out);
        }
        if has_reopened {
            self.resume_store_waiters(out);
        }
        self.clients
            .store
            .waiters_mut()
            .update_held(held, confirmed);
        self.handle_durable(CONFIRMED, confirmed.0, now, out);
        self.handle_durable(
            CONFIRMED_RANGE,
            MessageRange::all_before(passed).0,
            now,
            out,
        );
    }
}
