//! Routing a message: from its topic to shards, and from there to sessions.

mod resolve;

use std::borrow::Cow;
use std::sync::Arc;

use shard_topics::{GroupRoute, Lookup, Pick, Route, Strategy, TopicKey};
use wire_message::{Instant, MessageRef, Qos, ShardId, ShardSet};

use crate::clients::served;
use crate::engine::Engine;
use crate::interface::{
    BatchOrigin, GroupPick, Output, Outputs, Picks, Publish, RingMessage, RingReply,
};
use crate::persistence::Watermarks;
use crate::routing::{Envelope, PinnedRoute, is_placeholder};

/// Which subscriptions a publish is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All that match.
    All,
    /// One shared subscription, by its hash, whose last pick did not keep the message.
    Group(u64),
}

/// A route, with a shard or node picked for each shared subscription in scope.
#[derive(Clone, Copy)]
pub(crate) struct RoutePlan<'a> {
    pub(crate) route: &'a Route,
    pub(crate) picks: &'a [(ShardId, GroupPick)],
    pub(crate) scope: Scope,
}

/// What a shard does with a message, besides delivering it to the groups that it was picked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryMode {
    /// It delivers to non-shared subscriptions.
    pub(crate) plain: bool,
    /// The sender waits until its writes are durable.
    pub(crate) stored: bool,
}

/// The result of routing a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Routed {
    /// Routed. Holds whether it had subscribers, and what must be durable before it is
    /// acknowledged.
    Sent(bool, Watermarks),
    /// Not routed: it is for stored sessions, and the store is congested.
    Behind,
    /// Not routed: the ring to this shard is full.
    NoRoom(ShardId),
    /// Not routed: a route query is needed.
    Unknown,
}

impl Engine {
    /// Routes a message to all its destinations or to none.
    ///
    /// `pinned` is the result of a route query for this message.
    pub(super) fn route(
        &mut self,
        envelope: &mut Envelope<'_>,
        pinned: Option<&PinnedRoute>,
        scope: Scope,
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        let key = TopicKey::new(envelope.message().topic, self.info.seed);
        let mut matches = self.router.take_matches();
        // A barrier invalidates a pinned route.
        let is_good = |pinned: &&PinnedRoute| pinned.barriers == self.cluster.barriers_passed();
        let routed = match pinned.filter(is_good) {
            Some(pinned) => {
                matches.extend_from_slice(self.router.local_matches(key));
                self.send_on_route(envelope, pinned.pending.route(), &matches, scope, now, out)
            }
            None => match self.router.lookup(key, &self.info) {
                Lookup::Ask(_) => Routed::Unknown,
                Lookup::Known { route, local } => {
                    matches.extend_from_slice(local);
                    self.clients.counters.route_hits += 1;
                    let here = self.info.shard;
                    let is_plain = scope == Scope::All
                        && route.groups.is_empty()
                        && envelope.outbox_record.is_none();
                    if is_plain && route.shards.is_only(here) && route.persistent.is_empty() {
                        // The common single-shard case needs no copy of the route.
                        let before = self.clients.store.journal().operations();
                        let any = self.deliver_plain(envelope, &matches, false, now, out);
                        Routed::Sent(any, self.clients.store.waits_since(before))
                    } else {
                        let route = route.clone();
                        self.send_on_route(envelope, &route, &matches, scope, now, out)
                    }
                }
            },
        };
        self.router.return_matches(matches);
        routed
    }

    /// Sends a message along a known route.
    pub(crate) fn send_on_route(
        &mut self,
        envelope: &mut Envelope<'_>,
        route: &Route,
        matches: &[shard_topics::FilterId],
        scope: Scope,
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        self.pick_shards(envelope, &route.groups, scope);
        let picks = core::mem::take(&mut self.picks);
        let plan = RoutePlan {
            route,
            picks: &picks,
            scope,
        };
        let routed = self.send_to_targets(envelope, plan, matches, now, out);
        self.picks = picks;
        routed
    }

    /// The same once a shard has been picked for each shared subscription.
    fn send_to_targets(
        &mut self,
        envelope: &mut Envelope<'_>,
        plan: RoutePlan<'_>,
        matches: &[shard_topics::FilterId],
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        let here = self.info.shard;
        let RoutePlan { route, picks, .. } = plan;
        let is_whole_route = plan.scope == Scope::All;
        let (mut targets, mut storing) = if is_whole_route {
            (route.shards, route.persistent)
        } else {
            (ShardSet::EMPTY, ShardSet::EMPTY)
        };
        for (shard, _) in picks {
            targets.insert(*shard);
        }
        if !picks.is_empty() && self.clients.store.journal().is_on() {
            self.add_storing_picks(plan, &mut storing);
        }
        if envelope.message().qos == Qos::AtMostOnce {
            storing = ShardSet::EMPTY;
            self.skip_slow_nodes(&mut targets);
        } else if let Some(routed) = self.send_to_leaders(envelope, (plan, &storing), now, out) {
            return routed;
        } else if !storing.is_empty()
            && (self.clients.store.journal().holds(envelope.is_new)
                || storing.iter().any(|shard| self.rings.is_behind(shard)))
        {
            return Routed::Behind;
        }
        let is_full = |to: &ShardId| *to != here && !self.rings.has_room(*to);
        if let Some(full) = targets.iter().find(is_full) {
            self.clients.counters.ring_full += 1;
            return Routed::NoRoom(full);
        }
        let any = !targets.is_empty() || !envelope.earlier_records().is_empty();
        if let Some(dedup_tag) = &mut envelope.dedup {
            dedup_tag.receipt.parts = u16::try_from(storing.iter().count()).unwrap_or(u16::MAX);
        }
        let mut waits = Watermarks::NONE;
        for shard in targets.iter() {
            let stored = storing.contains(shard);
            let picked = picks.iter().filter(|(to, _)| *to == shard);
            let picked = picked.map(|(_, pick)| *pick);
            let mode = DeliveryMode {
                plain: is_whole_route && route.shards.contains(shard),
                stored,
            };
            if shard == here {
                let before = self.clients.store.journal().operations();
                let picked = match picks {
                    [(to, only)] if *to == here => Cow::Borrowed(core::slice::from_ref(only)),
                    _ => picked.collect(),
                };
                self.deliver_here(envelope, matches, mode, &picked, now, out);
                waits.join(&self.clients.store.waits_since(before));
                continue;
            }
            let number = self.forward_packet(shard, envelope, mode, picked, out);
            if stored {
                waits.add(shard, number);
            }
        }
        if self.cluster.is_replicated() && envelope.is_awaited() {
            self.cluster.await_receipts(&targets, &mut waits);
        }
        Routed::Sent(any, waits)
    }

    /// Removes nodes with a full ring from the targets of a QoS 0 message, so that they do not block the publisher.
    fn skip_slow_nodes(&mut self, targets: &mut ShardSet) {
        if !self.info.versions.is_in_cluster() {
            return;
        }
        for shard in targets.iter() {
            if self.info.is_node(shard) && !self.rings.has_room(shard) {
                targets.remove(shard);
                self.clients.counters.messages_nodes_dropped += 1;
            }
        }
    }

    /// Adds the picked shards and nodes that may store the message, and so must confirm it.
    fn add_storing_picks(&self, plan: RoutePlan<'_>, storing: &mut ShardSet) {
        // A redispatched message may be stored already, and must stay so if a stored member joins meanwhile.
        let may_store =
            plan.scope != Scope::All || plan.route.groups.iter().any(|it| it.has_persistent);
        for (shard, _) in plan.picks {
            // Other nodes do not announce whether their members are stored.
            if may_store || self.info.is_node(*shard) {
                storing.insert(*shard);
            }
        }
    }

    /// Like [`Self::forward`], but another shard gets the packet's bytes if the envelope has them. It then allocates and frees
    /// its own copy of the message, if it needs one.
    fn forward_packet(
        &mut self,
        to: ShardId,
        envelope: &mut Envelope<'_>,
        mode: DeliveryMode,
        picked: impl Iterator<Item = GroupPick>,
        out: &mut Outputs,
    ) -> u64 {
        let Some((packet, version)) = envelope.packet.filter(|_| !self.info.is_node(to)) else {
            return self.forward(to, envelope, mode, picked.collect(), out);
        };
        self.clients.counters.messages_forward += 1;
        let message = envelope.message();
        let origin = BatchOrigin::new(message.publisher, version, message.received_at);
        let flags = (mode.plain, mode.stored, envelope.is_urgent);
        self.rings
            .collect_for(to, (origin, packet), flags, picked, out)
    }

    /// Sends a message to another shard or node, for which there is room, and returns the number of its entry.
    pub(crate) fn forward(
        &mut self,
        to: ShardId,
        envelope: &mut Envelope<'_>,
        mode: DeliveryMode,
        picked: Vec<GroupPick>,
        out: &mut Outputs,
    ) -> u64 {
        self.clients.counters.messages_forward += 1;
        let DeliveryMode { plain, stored } = mode;
        let dedup = envelope.dedup.clone();
        let publish = Publish {
            message: Arc::clone(envelope.owned()),
            picks: Picks::boxed(picked, envelope.tag),
            dedup: dedup.filter(|it| stored || !it.earlier_records.is_empty()),
            plain,
            stored,
            urgent: envelope.is_urgent,
        };
        if self.info.is_node(to) {
            let entry = self.rings.push_now(to, RingMessage::Publish(publish), out);
            if envelope.is_awaited() {
                let (publisher, now) = (envelope.waiting_publisher, self.clients.now);
                self.cluster.expect_receipt((to, entry), publisher, now);
            }
            entry
        } else {
            self.rings.push_publish(to, publish, out)
        }
    }

    /// Delivers to this shard's sessions, and writes a dedup record if the message needs one.
    pub(crate) fn deliver_here(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[shard_topics::FilterId],
        mode: DeliveryMode,
        picked: &[GroupPick],
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.deliver_as_leader(envelope, (matches, picked), mode, now, out) {
            return;
        }
        let DeliveryMode { plain, stored } = mode;
        let dedup_tag = envelope.dedup.take();
        if let Some(dedup_tag) = &dedup_tag {
            if !picked.is_empty() && !self.broadcasts.is_empty() {
                // The members catch up inside this transaction, so it gets a whole batch.
                self.clients.store.journal_mut().close_batch();
            }
            self.clients.begin_skipping(&dedup_tag.earlier_records);
        }
        if plain {
            self.deliver_plain(envelope, matches, stored, now, out);
        }
        // Groups that have the message already were not picked.
        self.clients.end_skipping();
        let groups = self.deliver_to_groups(envelope, picked, stored, now, out);
        if let Some(dedup_tag) = dedup_tag.as_ref().filter(|_| stored) {
            self.clients.write_dedup_record(dedup_tag, groups);
        }
        envelope.dedup = dedup_tag;
    }

    /// Picks a shard for each shared subscription that has not got the message before, into `self.picks`.
    pub(crate) fn pick_shards(
        &mut self,
        envelope: &Envelope<'_>,
        groups: &[GroupRoute],
        scope: Scope,
    ) {
        self.picks.clear();
        if groups.is_empty() {
            return;
        }
        self.budget.charge(groups.len());
        let served = served(envelope.earlier_records(), groups);
        for group in groups.iter().filter(|group| !served.contains(&group.hash)) {
            if matches!(scope, Scope::Group(only) if only != group.hash)
                || is_placeholder(&group.group)
            {
                continue;
            }
            let strategy = self.clients.settings.shared.strategy_of(&group.group);
            let pick = self.pick(envelope.message(), strategy);
            if let Some((shard, online)) =
                self.cluster
                    .pick_shard(group, &pick, self.router.cursors_mut(), &self.info)
            {
                let hash = group.hash;
                if self.info.is_node(shard) {
                    self.clients
                        .gaps
                        .note_group(hash, &group.group, &group.filter);
                }
                self.picks.push((shard, GroupPick { hash, online }));
            }
        }
    }

    /// The inputs for picking a group member.
    pub(super) fn pick(&mut self, message: &MessageRef<'_>, strategy: Strategy) -> Pick {
        Pick {
            strategy,
            local: self.info.shard,
            client: message.publisher.0,
            topic: if strategy == Strategy::HashTopic {
                self.info.seed.hash(message.topic.as_str().as_bytes())
            } else {
                0
            },
            random: self.rng.next(),
        }
    }

    /// A message that another shard sent to sessions of this one.
    pub(crate) fn forwarded(&mut self, publish: Publish, now: Instant, out: &mut Outputs) {
        let Publish {
            message,
            picks,
            dedup,
            plain,
            stored,
            urgent: _,
        } = publish;
        let mut envelope = Envelope::shared(&message, now);
        envelope.dedup = dedup;
        envelope.tag = picks.as_ref().and_then(|picks| picks.tag);
        let picks = picks.as_ref().map_or(&[][..], |picks| &picks.groups);
        let mode = DeliveryMode { plain, stored };
        self.deliver_forwarded(&mut envelope, mode, picks, now, out);
    }

    /// Delivers a message from another shard to plain subscriptions and to one member of each
    /// picked group.
    pub(crate) fn deliver_forwarded(
        &mut self,
        envelope: &mut Envelope<'_>,
        mode: DeliveryMode,
        picks: &[GroupPick],
        now: Instant,
        out: &mut Outputs,
    ) {
        let mut matches = self.router.take_matches();
        if mode.plain {
            let key = TopicKey::new(envelope.message().topic, self.info.seed);
            matches.extend_from_slice(self.router.local_matches(key));
        }
        self.deliver_here(envelope, &matches, mode, picks, now, out);
        self.router.return_matches(matches);
    }

    /// Answers another shard.
    pub(crate) fn answer(to: ShardId, answer: RingReply, out: &mut Outputs) {
        out.actions.push(Output::Answer { to, answer });
    }
}
