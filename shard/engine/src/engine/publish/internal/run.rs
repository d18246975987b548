//! Routing the broker's own publishes.

use core::time::Duration;
use std::sync::Arc;

use shard_rules::{Event, EventKind};
use shard_topics::TopicKey;
use wire_message::{Instant, Message, MessageRef, Qos};

use super::Ready;
use super::group_routes::Found;
use crate::clients::{TimerId, describe};
use crate::engine::Engine;
use crate::engine::cluster::ShardEvent;
use crate::engine::publish::job::Job;
use crate::engine::publish::route::{Routed, Scope};
use crate::engine::publish::rules::client_of;
use crate::engine::publish::{DelayError, OutboxRecord};
use crate::interface::Outputs;
use crate::key::InternalKey;
use crate::limits::PUMP_MESSAGES_MAX;
use crate::persistence::Watermarks;
use crate::routing::{Envelope, PinnedRoute, RouteWaiter};

/// The interval at which a message looks for a group member, a queue or a partition that is out of reach.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl Engine {
    /// Runs the ready internal work, within a budget.
    pub(crate) fn run_internal(&mut self, now: Instant, out: &mut Outputs) {
        if self.budget.internal_waits() {
            return;
        }
        for _ in 0..PUMP_MESSAGES_MAX {
            let Some(work) = self.internal.ready.pop_front() else {
                return;
            };
            match work {
                Ready::Connection(key) => self.will_handler().resume_behind_will(key, out),
                Ready::InboundLink(key) => self.shard_event(ShardEvent::LinkReady(key), now, out),
                Ready::Streams => self.run_streams(now, out),
                Ready::Item(key) => {
                    self.run_item(key, now, out);
                    if self.clients.cluster.has_outbox() {
                        self.shard_event(ShardEvent::OutboxMoved, now, out);
                    }
                }
            }
            if self.budget.is_spent() {
                return self.budget.defer_internal();
            }
        }
    }

    /// Reschedules all blocked work.
    pub(crate) fn unblock_internal(&mut self) {
        let blocked = core::mem::take(&mut self.internal.blocked);
        // In front, because it is older than the work that is ready.
        for work in blocked.into_iter().rev() {
            self.internal.ready.push_front(work);
        }
    }

    /// The number of work items ready to run.
    pub(crate) fn ready_internal(&self) -> usize {
        self.internal.ready.len()
    }

    fn run_item(&mut self, key: InternalKey, now: Instant, out: &mut Outputs) {
        if self.cluster.is_warming_up(now) {
            return self.internal.blocked.push(Ready::Item(key));
        }
        let Some(item) = self.internal.items.get_mut(key) else {
            return;
        };
        let (scope, route, record) = (item.scope, item.route.take(), item.outbox_record);
        let (message, job) = (Arc::clone(&item.message), item.job.as_deref());
        // A record must stay until the nodes of clean subscribers have it, or a later leader's messages would overtake it.
        let is_urgent = record.is_some() || job.is_some_and(Job::is_urgent);
        let publisher = job.and_then(|it| it.repeating_publisher(&self.clients));
        let adds_data = job.is_some_and(Job::is_new);
        let (is_stored, is_new) = (item.stored, record.is_none_or(|it| it.is_new()));
        if scope == Scope::All && is_new && job.is_none() && self.is_delayed(&message) {
            return self.delay_item(key, &message, now, out);
        }
        if !is_stored && !self.retain_item(key, now, out) {
            return;
        }
        if let Some(record) = record.filter(|it| it.target.is_some()) {
            return self.run_assigned(key, record, message, now, out);
        }
        let mut envelope = Envelope::shared(&message, now);
        (envelope.is_urgent, envelope.outbox_record) = (is_urgent, record.map(|it| it.key.number));
        (envelope.is_new, envelope.waiting_publisher) = (adds_data, publisher);
        let dedup = self.internal.dedup(key).cloned();
        envelope.dedup = dedup
            .as_ref()
            .map(|dedup| Box::new(dedup.tag(&self.clients.store, now)));
        let pinned = route.as_deref();
        let routed = match scope {
            Scope::All => Some(self.route_item(&mut envelope, pinned, scope, now, out)),
            Scope::Group(group) => self.route_to_group(key, group, &mut envelope, pinned, out),
        };
        let Some(routed) = routed else { return };
        match routed {
            Routed::Sent(any, mut waits) => {
                if let Some(item) = self.internal.finish(key) {
                    let after = match dedup {
                        Some(dedup) => {
                            dedup.with_dedup_cleanup(item.after, &waits, &self.clients.store)
                        }
                        None => item.after,
                    };
                    waits.join(&item.waits);
                    // Rules have seen a client's message when it entered the outbox.
                    if !is_new && !any {
                        self.raise_dropped(envelope.message(), now);
                    }
                    let is_tapped = scope == Scope::All && is_new && self.clients.rules.is_active();
                    if is_tapped || item.job.is_some() {
                        let (message, follow_up) =
                            ((envelope.message(), item.author), (item.job, after));
                        self.tap_internal(message, (any, waits), follow_up, now, out);
                    } else {
                        self.clients.store.write_after(waits, after);
                        self.sample_untapped(envelope.message(), any, is_new);
                    }
                }
                self.record_published(envelope.message(), scope, any);
            }
            Routed::NoRoom(_) | Routed::Behind => {
                if let Some(item) = self.internal.items.get_mut(key) {
                    item.route = route;
                    self.internal.blocked.push(Ready::Item(key));
                }
            }
            Routed::Unknown => {
                let topic = message.topic().to_owned();
                self.query_route(&topic, RouteWaiter::Internal(key), false, out);
            }
        }
    }

    /// Schedules a will or a dead letter that has a `$delayed` topic. Its record is deleted once the delayed message is durable.
    fn delay_item(&mut self, key: InternalKey, message: &Message, now: Instant, out: &mut Outputs) {
        let waits = match self.delay(&message.as_ref(), (None, None), now, out) {
            Ok(waits) => waits,
            Err(DelayError::Unavailable) => {
                let retry = TimerId::InternalRetry(key);
                self.clients.timers.schedule(now + RETRY_INTERVAL, retry);
                return;
            }
            // It cannot be refused any more, so it is published early.
            Err(DelayError::Full | DelayError::TenantFull) => {
                if let Ok((_, target)) = self.delayed_handler().parse(&message.as_ref(), now)
                    && let Some(item) = self.internal.items.get_mut(key)
                {
                    item.message = target;
                    self.internal.make_ready(key);
                    return;
                }
                Watermarks::NONE
            }
            Err(DelayError::TooLong | DelayError::Topic) => {
                self.clients.counters.messages_dropped += 1;
                Watermarks::NONE
            }
        };
        if let Some(item) = self.internal.finish(key) {
            self.clients.store.write_after(waits, item.after);
        }
    }

    fn route_item(
        &mut self,
        envelope: &mut Envelope<'_>,
        pinned: Option<&PinnedRoute>,
        scope: Scope,
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        let topic = envelope.message().topic.as_str();
        if pinned.is_none() && self.rings.requests_mut().resolving_mut(topic).is_some() {
            // Filters that were cached meanwhile would let it overtake the publishes that wait for this query.
            return Routed::Unknown;
        }
        self.clients.store.journal_mut().begin();
        self.route(envelope, pinned, scope, now, out)
    }

    /// Routes a redispatched message: to the shard or node that has asked for it, to any member, or to the queue that has replaced
    /// its group. Returns `None` if it waits.
    fn route_to_group(
        &mut self,
        key: InternalKey,
        group: u64,
        envelope: &mut Envelope<'_>,
        pinned: Option<&PinnedRoute>,
        out: &mut Outputs,
    ) -> Option<Routed> {
        let (item, scope, now) = (
            self.internal.items.get(key)?,
            Scope::Group(group),
            self.clients.now,
        );
        let (serial, destination, reason) = (item.serial, item.destination, item.discard_reason);
        let (message, mut shared) = (*envelope.message(), None);
        // A lone shard needs no query.
        if pinned.is_none() && !self.info.versions.is_alone() {
            match self.internal.group_routes.find(group, key, serial) {
                Found::Route(route) => shared = Some(route),
                Found::Awaited => return None,
                Found::Missing(serial) => {
                    let waiter = RouteWaiter::Group { group, serial };
                    self.query_route(&message.topic.to_owned(), waiter, true, out);
                    return None;
                }
            }
        }
        let pinned = pinned.or(shared.as_deref());
        let route = pinned.map(|it| it.pending.route());
        let adopted = self.route_to_queue(scope, route);
        let is_unlisted = route.is_some_and(|it| it.groups.iter().all(|it| it.hash != group));
        if let Some(Some(route)) = &adopted {
            // A queue delivers at least once, so the message needs no exchange of QoS 2.
            let qos = message.qos.min(Qos::AtLeastOnce);
            let mut envelope = Envelope::borrowed(MessageRef { qos, ..message }, now);
            return Some(self.send_on_route(&mut envelope, route, &[], scope, now, out));
        } else if message.qos != Qos::AtMostOnce
            && (adopted.is_some() || is_unlisted && self.cluster.is_recovering(now))
        {
            self.internal.items.get_mut(key)?.serial = self.internal.group_routes.next_serial();
            self.clients
                .timers
                .schedule(now + RETRY_INTERVAL, TimerId::InternalRetry(key));
            return None;
        }
        let towards = pinned.zip(destination);
        let routed = match towards.and_then(|(it, to)| self.cluster.route_towards(it, group, to)) {
            Some(route) => self.send_on_route(envelope, &route, &[], scope, now, out),
            None => self.route_item(envelope, pinned, scope, now, out),
        };
        if message.qos != Qos::AtMostOnce && matches!(routed, Routed::Sent(false, _)) {
            // The group has ended with the session of its last member.
            self.clients
                .counters
                .discard(reason, 1, message.topic.as_str());
            self.clients.gaps.count_for_group(group, 1);
        }
        Some(routed)
    }

    /// Sends an outbox record to the partition of its group member.
    fn run_assigned(
        &mut self,
        key: InternalKey,
        record: OutboxRecord,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(waits) = self.send_to_member(record, message, now, out) else {
            return self.internal.blocked.push(Ready::Item(key));
        };
        if let Some(item) = self.internal.finish(key) {
            self.clients.store.write_after(waits, item.after);
        }
    }

    /// Tells rules and hooks that a client's message from the outbox had no subscribers.
    fn raise_dropped(&mut self, message: &MessageRef<'_>, now: Instant) {
        if !self.clients.rules.wants(EventKind::Dropped) {
            return;
        }
        let author = self.clients.publisher_of(message.publisher);
        let client = client_of(message, author.as_deref());
        let journal = self.clients.store.journal();
        let message = describe(message, journal.clock(), now);
        let event = Event::Dropped {
            client: &client,
            message: &message,
            reason: "no_subscribers",
        };
        self.clients.rules.raise(&event, client.id, journal, now);
    }

    /// Offers an unmatched message as an example of a drop, unless a rule may have consumed it when it entered the outbox.
    fn sample_untapped(&mut self, message: &MessageRef<'_>, any: bool, is_new: bool) {
        if !any
            && !message.topic.as_str().starts_with("$SYS/")
            && (is_new || !self.clients.rules.select(message.topic))
        {
            self.clients.note_unmatched(message, false);
        }
    }

    /// Counts a routed internal publish. `any` is whether it had a subscriber.
    fn record_published(&mut self, message: &MessageRef<'_>, scope: Scope, any: bool) {
        let topic = message.topic;
        let is_system = topic.as_str().starts_with("$SYS/");
        // A `$SYS` message without subscribers does not count as dropped.
        if scope == Scope::All {
            self.clients.count_published(message, any || is_system);
        } else {
            self.clients.count_routed(any || is_system);
        }
        if is_system {
            // Most `$SYS` topics contain a client ID and are used once. Caching their routes would
            // take more memory than the clients do.
            let (routes, _) = self.router.routes_mut();
            routes.forget(TopicKey::new(topic, self.info.seed));
        }
    }

    /// Completes an item's route query.
    pub(crate) fn item_routed(&mut self, key: InternalKey, route: Box<PinnedRoute>) {
        if let Some(item) = self.internal.items.get_mut(key) {
            item.route = Some(route);
            self.internal.make_ready(key);
        }
    }

    /// Retains an item's message. Returns whether it can be routed now.
    fn retain_item(&mut self, key: InternalKey, now: Instant, out: &mut Outputs) -> bool {
        let Some((message, retaining)) = self.retain_handler().request(key, out) else {
            return false;
        };
        let before = self.clients.store.journal().operations();
        let stored = self.store_retained(&message, retaining, now, out);
        let stored = stored.map(|()| self.clients.store.waits_since(before));
        self.retain_handler().apply_result(key, stored, now)
    }
}
