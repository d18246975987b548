//! Fan-out from matching filters to sessions, for plain and shared subscriptions.

use core::num::NonZeroU32;

use shard_session::Overflow;
use shard_topics::{FilterId, GroupId, Member, SessionIndex, Subscriber, Subscription};
use wire_message::{Instant, MessageRef, Qos};
use wire_mqtt::{ReasonCode, Version};

use super::backpressure::Shedding;
use crate::clients::{Clients, Delivered, Dropped};
use crate::engine::Engine;
use crate::interface::{GroupPick, Outputs, SampledDrop};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::routing::{DeliveryOptions, Envelope, Receivers};
use crate::settings::Overlap;
use crate::streams::Streams;

/// What one subscription gets of a message. The adjacent copies of a session are delivered as one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Copy {
    pub(super) session: SessionKey,
    id: Option<NonZeroU32>,
    pub(super) qos: Qos,
    retain: bool,
    /// Whether it is for a stored session's queue.
    pub(super) is_written: bool,
    /// Whether a broadcast has delivered it.
    pub(super) is_delivered: bool,
}

impl Engine {
    /// Delivers to the plain subscriptions of this shard's sessions; false if there are none.
    pub(crate) fn deliver_plain(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[FilterId],
        stored: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        if matches.is_empty() || self.is_expired(envelope.message(), now) {
            return !matches.is_empty();
        }
        if self.clients.cluster.catch_up().is_some() {
            return self.deliver_in_catch_up(envelope, matches, stored, now, out);
        }
        self.budget.charge(matches.len());
        if self.broadcasts.affect(matches, self.router.index()) {
            return self.deliver_paced(envelope, matches, stored, |_, _| true, out);
        }
        let merges = self.clients.settings.mqtt.overlap == Overlap::One;
        let mut refused = core::mem::take(&mut self.refused);
        let mut scratch = core::mem::take(&mut self.receivers);
        let (clients, index) = (&mut self.clients, self.router.index());
        let mut any = false;
        let mut deliver = |receivers: Receivers<'_>| {
            if stored {
                clients.begin_message(receivers.persistent_count());
            }
            receivers.for_each(|subscriber| {
                any = true;
                if let Some(session) =
                    clients.deliver_to(&mut self.streams, &subscriber, envelope, now, out)
                {
                    refused.push(session);
                }
            });
            if stored {
                clients.end_message(envelope);
            }
        };
        if let Some(receivers) = Receivers::of(matches, index, &mut scratch) {
            deliver(receivers);
        } else if merges {
            let copies;
            (any, copies) = self.copies(envelope.message(), matches, |_, _| true);
            self.clients
                .deliver_copies(&copies, envelope, stored, &mut refused, out);
        } else {
            let filters = matches.iter().map(|id| index.filter(*id));
            filters.map(Receivers::Filter).for_each(deliver);
        }
        (self.refused, self.receivers) = (refused, scratch);
        any
    }

    /// Whether these filters have any subscriber, and the copies for those that `is_for` accepts, sorted by session.
    fn copies(
        &mut self,
        message: &MessageRef<'_>,
        matches: &[FilterId],
        is_for: impl Fn(SessionIndex, FilterId) -> bool,
    ) -> (bool, Vec<Copy>) {
        let (clients, index) = (&mut self.clients, self.router.index());
        let filters = matches.iter().map(|id| index.filter(*id));
        let count = filters.fold(0, |count, it| count + it.subscribers_count());
        let mut copies = Vec::with_capacity(count);
        for id in matches {
            index.filter(*id).subscribers().for_each(|subscriber| {
                if is_for(subscriber.session, *id)
                    && let Some((session, options)) =
                        clients.options_for(&mut self.streams, &subscriber, message)
                {
                    let is_written = clients.sessions.get(session).is_some_and(|it| {
                        it.is_stored()
                            && (message.qos != Qos::AtMostOnce || it.connection.is_none())
                    });
                    copies.push(Copy {
                        session,
                        id: subscriber.subscription.identifier,
                        qos: options.qos,
                        retain: options.retain,
                        is_written,
                        is_delivered: false,
                    });
                }
            });
        }
        if !copies.is_sorted_by_key(|it| it.session) {
            copies.sort_by_key(|it| it.session);
        }
        (count > 0, copies)
    }

    /// Like [`Self::deliver_plain`], for a [broadcast](super::broadcast) or while one is unfinished. Only the
    /// subscriptions that `is_for` accepts get the message.
    pub(crate) fn deliver_paced(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[FilterId],
        stored: bool,
        is_for: impl Fn(SessionIndex, FilterId) -> bool,
        out: &mut Outputs,
    ) -> bool {
        let merges = self.clients.settings.mqtt.overlap == Overlap::One;
        let mut any = false;
        for filters in matches.chunks(if merges { matches.len() } else { 1 }) {
            let (has_subscribers, mut copies) = self.copies(envelope.message(), filters, &is_for);
            any |= has_subscribers;
            self.budget.charge(copies.len());
            self.broadcast_handler().defer(&mut copies, envelope, out);
            self.clients
                .deliver_copies(&copies, envelope, stored, &mut self.refused, out);
        }
        self.has_long_work |= !self.broadcasts.is_empty();
        any
    }

    /// Delivers to one member of each picked shared subscription.
    ///
    /// If this shard was picked for its online members and has none left, the message is
    /// redispatched, through the outbox if the sender takes it for `stored`. Returns the XOR of the hashes of the groups served.
    pub(crate) fn deliver_to_groups(
        &mut self,
        envelope: &mut Envelope<'_>,
        picks: &[GroupPick],
        stored: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> u64 {
        let mut served = 0;
        if picks.is_empty() || self.is_expired(envelope.message(), now) {
            return served;
        }
        self.budget.charge(picks.len());
        for pick in picks {
            if !pick.online && self.append_adopted(envelope.message(), pick.hash) {
                served ^= pick.hash;
            } else if let Some(member) = self.pick_member(envelope.message(), *pick) {
                if self.deliver_to_member(envelope, pick.hash, member, now, out) {
                    served ^= pick.hash;
                }
            } else if self.redispatch_pick(envelope.owned(), pick.hash, stored) {
                // The local members have left. The filter's owner knows the current ones.
                served ^= pick.hash;
            }
        }
        served
    }

    /// Picks one of this shard's members, unless those that it was picked for have left.
    pub(crate) fn pick_member(
        &mut self,
        message: &MessageRef<'_>,
        pick: GroupPick,
    ) -> Option<(GroupId, Member)> {
        let id = self.router.index().group_by_hash(pick.hash)?;
        let group = self.router.index().group(id);
        if group.online() == 0 {
            // With a single shard, routes do not track which members are online, and no other shard could take the message.
            if pick.online && !self.info.versions.is_alone() {
                return None;
            }
            if self.clients.has_denied_member(id, group) {
                let allowed = self.clients.allowed_member(id, group);
                if allowed.is_some() || !self.info.versions.is_alone() {
                    return allowed.map(|member| (id, member));
                }
            }
        }
        let strategy = self.clients.settings.shared.strategy_of(group.name());
        let choice = self.pick(message, strategy);
        let clients = &self.clients;
        let group = self.router.index_mut().group_mut(id);
        let member = group.pick(&choice, |session| {
            let session = clients.sessions.get(clients.sessions.session_key(session));
            session.map_or(0, |session| {
                // A slow member has few messages in flight only because its window is small.
                let held_back = session.queue.len().min(session.outbound.reserve());
                saturate(session.outbound.len() + held_back)
            })
        })?;
        if self.group_backlog.is_pulling() {
            let handler = self.backlog_handler();
            return Some((id, handler.prefer_idle(pick.hash, strategy, member)));
        }
        Some((id, member))
    }

    /// Delivers to a member of a shared subscription, and returns whether its session exists.
    pub(crate) fn deliver_to_member(
        &mut self,
        envelope: &mut Envelope<'_>,
        group_hash: u64,
        (id, member): (GroupId, Member),
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let subscriber = Subscriber {
            session: member.session,
            subscription: Subscription {
                no_local: false,
                ..member.subscription
            },
        };
        let Some((session, options)) =
            self.clients
                .options_for(&mut self.streams, &subscriber, envelope.message())
        else {
            return false;
        };
        let ids = member.subscription.identifier.map(Into::into);
        let options = DeliveryOptions {
            ids: ids.as_slice(),
            group: Some(id.to_bits()),
            group_hash,
            ..options
        };
        self.broadcast_handler().catch_up(session, out);
        if self.clients.deliver(session, &options, envelope, now, out) == Delivered::Refused {
            self.refused.push(session);
        }
        let found = self.clients.sessions.get(session);
        if !member.online || found.is_some_and(|it| !it.is_drained()) {
            self.backlog_handler().hold(session, id);
        }
        true
    }

    /// Whether a message has expired. If so, counts it as dropped.
    pub(crate) fn is_expired(&mut self, message: &MessageRef<'_>, now: Instant) -> bool {
        let expired = message.expiry.is_past(now);
        if expired {
            self.clients.counters.messages_dropped += 1;
            self.clients.counters.messages_dropped_expired += 1;
            let count = u64::from(message.qos != Qos::AtMostOnce);
            self.clients.counters.discard(Discard::Expired, count, "");
            let topic = message.topic.as_str().as_bytes();
            self.clients
                .sample_drop(SampledDrop::Expired, message.publisher, topic);
        }
        expired
    }

    /// Disconnects the clients whose queues overflowed under a policy that forbids drops.
    ///
    /// Must not run during fan-out: ending a session removes matched filters from the index.
    pub(crate) fn disconnect_refused(&mut self, now: Instant, out: &mut Outputs) {
        while let Some(session) = self.refused.pop() {
            if self.clients.mqtt_of(session).queue.overflow == Overflow::Backpressure {
                self.shed(session, Shedding::QueueLimit, now, out);
                continue;
            }
            let connection = self.clients.sessions.connection_of(session);
            if let Some(connection) = connection {
                self.disconnect(connection, ReasonCode::QuotaExceeded, now, out);
            }
        }
    }
}

fn saturate(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl Clients {
    /// Delivers one message to each session, with the highest granted QoS and all subscription identifiers of its copies. Adds
    /// the sessions that must be disconnected for a full queue to `refused`.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.4-2\], \[v5 3.3.4-3\], \[v5 3.3.4-4\], \[v5 3.3.4-5\], \[v311 3.3.5-1\].
    pub(super) fn deliver_copies(
        &mut self,
        copies: &[Copy],
        envelope: &mut Envelope<'_>,
        stored: bool,
        refused: &mut Vec<SessionKey>,
        out: &mut Outputs,
    ) {
        let by_session = || copies.chunk_by(|one, other| one.session == other.session);
        if stored {
            let stored = by_session().filter(|it| self.sessions.stored(it[0].session).is_some());
            let receivers = stored.take(2).count();
            self.begin_message(receivers);
        }
        let mut ids = Vec::new();
        for copies in by_session() {
            let session = copies[0].session;
            ids.clear();
            ids.extend(copies.iter().filter_map(|it| it.id).map(NonZeroU32::get));
            let options = DeliveryOptions {
                qos: copies
                    .iter()
                    .fold(Qos::AtMostOnce, |qos, it| qos.max(it.qos)),
                retain: copies.iter().any(|it| it.retain),
                ids: &ids,
                group: None,
                group_hash: 0,
            };
            if self.deliver(session, &options, envelope, self.now, out) == Delivered::Refused {
                refused.push(session);
            }
        }
        if stored {
            self.end_message(envelope);
        }
    }

    /// Delivers to one plain subscription. Returns the session if it is to be disconnected because its queue is full.
    pub(crate) fn deliver_to(
        &mut self,
        streams: &mut Streams,
        subscriber: &Subscriber,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<SessionKey> {
        let (session, options) = self.options_for(streams, subscriber, envelope.message())?;
        let id = subscriber.subscription.identifier.map(Into::into);
        let options = DeliveryOptions {
            ids: id.as_slice(),
            ..options
        };
        let delivered = self.deliver(session, &options, envelope, now, out);
        (delivered == Delivered::Refused).then_some(session)
    }

    /// A subscriber's delivery options, without identifiers. `None` if No Local applies or the
    /// session has the message already.
    fn options_for(
        &mut self,
        streams: &mut Streams,
        subscriber: &Subscriber,
        message: &MessageRef<'_>,
    ) -> Option<(SessionKey, DeliveryOptions<'static>)> {
        let no_local = subscriber.subscription.no_local;
        let Some((key, session)) = self.sessions.at_mut(subscriber.session.0) else {
            self.append_to_stream(streams, subscriber.session, message);
            return None;
        };
        if !self.cluster.filter_mut().admits(session.number) {
            return None;
        }
        if message.retain {
            let is_connected = session.connection.is_some();
            if let Some(replays) = session.replays_mut() {
                replays.supersede(message.topic, is_connected);
            }
        }
        let own = session.publisher == message.publisher;
        if !self.writing.earlier_records.is_empty() && self.is_already_stored(key) {
            return None;
        }
        // [v5 3.8.3-3].
        if own && (no_local || self.settings.mqtt.ignore_loop_deliver && self.is_v3(key)) {
            self.counters.delivery_dropped += 1;
            self.counters.delivery_dropped_no_local += 1;
            let topic = message.topic.as_str().as_bytes();
            self.sample_drop(SampledDrop::NoLocal, message.publisher, topic);
            self.raise_delivery_dropped(key, message, Dropped::NO_LOCAL);
            return None;
        }
        Some((key, self.options_of(subscriber.subscription, message)))
    }

    /// The QoS and RETAIN flag with which a subscription gets a message.
    pub(super) fn options_of(
        &self,
        subscription: Subscription,
        message: &MessageRef<'_>,
    ) -> DeliveryOptions<'static> {
        let qos = if self.settings.mqtt.upgrade_qos {
            subscription.qos
        } else {
            subscription.qos.min(message.qos)
        };
        DeliveryOptions {
            qos,
            // [v5 3.3.1-12], [v5 3.3.1-13], [v311 3.3.1-9].
            retain: subscription.retain_as_published && message.retain,
            ids: &[],
            group: None,
            group_hash: 0,
        }
    }

    fn is_v3(&self, key: SessionKey) -> bool {
        let connection = self.sessions.connection_of(key);
        let connection = connection.and_then(|key| self.connections.get(key));
        connection.is_some_and(|connection| connection.version != Version::V5)
    }
}
