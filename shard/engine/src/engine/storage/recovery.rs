//! Recovery at startup: restoring the store's contents into the engines before their first turn.

use shard_session::{Inbound, Outbound, Queue, SessionExpiry, Subscriptions, Will};
use shard_topics::{Mark, SessionIndex};
use store_model::{
    ClientSession, Due, Forward, Operation, PutSession, SessionKind, StoredDelayed, StoredRetained,
    StoredSession, StoredSubscription,
};
use wire_message::{FilterTarget, Instant, ShardId, TopicFilter};

use crate::clients::{Origin, Session, UNARMED, expiry_reason, from_record};
use crate::engine::Engine;
use crate::engine::cluster::RetainedEvent;
use crate::interface::{Interested, Outputs, Retaining, RingMessage};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::routing::{Request, counts_as_wildcard};

/// A restored subscription, to pass to [`Engine::restore_for`] on the filter's owner.
#[derive(Clone, Debug)]
pub enum Restored {
    /// An exclusive subscription's claim on its topic.
    Claim(TopicFilter, SessionIndex),
    /// Interest in a filter.
    Interest(Interested),
}

impl Engine {
    /// Restores a stored session as offline. Returns the updates to pass to [`Self::restore_for`]
    /// on other shards.
    ///
    /// Restore sessions in the order of their numbers: for a duplicate client ID, the later one
    /// wins.
    pub fn restore_session(
        &mut self,
        stored: &StoredSession,
        now: Instant,
    ) -> Vec<(ShardId, Restored)> {
        // No output is lost: before the first turn, ring messages stay in the outbox.
        self.restore_record(stored, now, &mut Outputs::default())
    }

    /// Like [`Self::restore_session`], at any time.
    pub(crate) fn restore_record(
        &mut self,
        stored: &StoredSession,
        now: Instant,
        out: &mut Outputs,
    ) -> Vec<(ShardId, Restored)> {
        self.clients.now = now;
        match &stored.kind {
            SessionKind::Client(record) => return self.restore_client(stored, record, now, out),
            SessionKind::Stream(declaration) => {
                let mut others = Vec::new();
                if let Some(interested) =
                    self.with_streams(out, |it| it.restore(stored, declaration))
                {
                    self.interest_handler().restore(&interested, &mut others);
                }
                return others;
            }
            SessionKind::Ended(_) => self
                .backlog_handler()
                .restore_ended(stored, Discard::SessionEnded),
            SessionKind::Partial(_) => {
                let session = stored.number;
                self.clients.store.push(Operation::DropSession { session });
            }
            SessionKind::LegacyQueue | SessionKind::Spool => {}
        }
        Vec::new()
    }

    fn restore_client(
        &mut self,
        stored: &StoredSession,
        record: &ClientSession,
        now: Instant,
        out: &mut Outputs,
    ) -> Vec<(ShardId, Restored)> {
        if let Some(earlier) = self.clients.find(stored.client.as_str()) {
            self.end_session(earlier, now, out);
        }
        let clock = self.clients.store.clock();
        let (granted, source) = (SessionExpiry::of(record.expiry_s), record.expiry_source());
        let zone = self.clients.listeners.zone_named(&record.zone);
        let expiry = self.clients.expiry_in_force(granted, source, zone);
        let detached_at = record.detached_at.map_or(now, |at| clock.instant(at));
        if expiry.ends_at(detached_at).is_some_and(|end| end <= now) {
            self.end_restored(stored, expiry_reason(source), now);
            return Vec::new();
        }
        if record.detached_at.is_none() {
            // The time of the disconnect is unknown, so the expiry interval starts now.
            let head = PutSession {
                session: stored.number,
                client: stored.client.clone(),
                kind: SessionKind::Client(ClientSession {
                    detached_at: Some(clock.at(now)),
                    ..record.clone()
                }),
            };
            let head = Operation::PutSession(Box::new(head));
            self.clients.store.push(head);
        }
        for operation in stored.repairs() {
            self.clients.store.push(operation);
        }
        self.clients.store.recount_mut().begin();
        self.insert_restored_session(stored, record, now)
    }

    /// Creates an offline session from its record, and returns the updates for its filters' owners.
    pub(crate) fn insert_restored_session(
        &mut self,
        stored: &StoredSession,
        record: &ClientSession,
        now: Instant,
    ) -> Vec<(ShardId, Restored)> {
        let clock = self.clients.store.clock();
        let publisher = self.clients.publisher_id(stored.client.as_str());
        let mut session = Session {
            client: stored.client.clone(),
            connection: None,
            publisher,
            subscriptions: Subscriptions::new(),
            outbound: Outbound::new(1),
            queue: Queue::new(),
            inbound: Inbound::new(),
            extras: None,
            disk: None,
            number: stored.number,
            armed: UNARMED,
            origin: Origin::new(now, self.clients.stored_owner(record)),
            detached_at: record.detached_at.map_or(now, |at| clock.instant(at)),
            expiry: SessionExpiry::of(record.expiry_s),
            expiry_source: record.expiry_source(),
            mark: Mark::Persistent,
            zone: self.clients.listeners.zone_named(&record.zone),
            never_loaded: true,
        };
        if let Some(will) = will_of(stored) {
            session.set_will(will);
        }
        let key = self.clients.insert(session);
        self.broadcasts.note_sessions(self.clients.sessions.len());
        let mut others = Vec::new();
        for subscription in &stored.subscriptions {
            self.restore_subscription(key, subscription, &mut others);
        }
        if let Some(due) = self.session_due(key, now) {
            self.clients.arm_session(key, due);
        }
        others
    }

    /// Removes a stored session that expired while the broker was down, and publishes its will.
    fn end_restored(&mut self, stored: &StoredSession, reason: Discard, now: Instant) {
        let session = stored.number;
        self.clients.counters.session_terminated += 1;
        if let Some(will) = &will_of(stored) {
            self.publish_will_of(Some(session), will, Retaining::RecoveredWill, now);
        }
        self.backlog_handler().restore_ended(stored, reason);
    }

    /// Restores a subscription, appending the updates for other shards to `others`.
    pub(crate) fn restore_subscription(
        &mut self,
        key: SessionKey,
        stored: &StoredSubscription,
        others: &mut Vec<(ShardId, Restored)>,
    ) {
        let Ok(target) = FilterTarget::parse(&stored.filter) else {
            return;
        };
        let index = SessionIndex(key.index());
        let qos_max = self.clients.settings.mqtt.connect.qos_max;
        let session = self.clients.sessions.get(key);
        let mark = session.map_or(Mark::Persistent, |session| session.mark);
        let mut subscription = from_record(&stored.subscription, qos_max);
        subscription.persistent = mark == Mark::Persistent;
        let filters = self.router.index_mut();
        let subscribed = filters.subscribe(target, index, subscription);
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.add_subscription(subscribed.id, counts_as_wildcard(target));
        }
        if subscribed.replaced.is_some() {
            return;
        }
        self.clients
            .filter_imported(key, target.filter(), subscription.qos);
        if stored.subscription.owes_retained {
            // Replay progress is not stored, so start over.
            self.replay_handler().start(
                key,
                subscribed.id,
                target.filter().to_owned(),
                subscription,
            );
        }
        let position = stored.subscription.position.unwrap_or_default();
        let Some(interested) =
            self.subscription_handler()
                .complete(key, subscribed.id, target, false, position)
        else {
            return;
        };
        if let Some(group) = subscribed.id.group() {
            self.backlog_handler().hold(key, group);
        }

        self.interest_handler().restore(&interested, others);
        if subscription.exclusive {
            let filter = target.filter().to_owned();
            let owner = self.interest_handler().exclusive_owner(&filter);
            if owner == self.info.shard {
                self.interest_handler().claim(&filter, owner, index);
            } else {
                others.push((owner, Restored::Claim(filter, index)));
            }
        }
    }

    /// Sends the updates of a session that was restored at run time to its filters' owners.
    pub(crate) fn notify_owners(&mut self, updates: Vec<(ShardId, Restored)>, out: &mut Outputs) {
        for (owner, restored) in updates {
            let id = self.rings.register(Request::Ignored);
            let entry = match restored {
                Restored::Claim(filter, session) => {
                    RingMessage::ExclusiveClaim(id, Box::new(filter), session)
                }
                Restored::Interest(interested) => {
                    RingMessage::InterestAdd(id, Box::new(interested))
                }
            };
            self.rings.push(owner, entry, out);
        }
    }

    /// Applies an update from a session restored on shard `from`.
    pub fn restore_for(&mut self, from: ShardId, restored: &Restored) {
        match restored {
            Restored::Claim(filter, session) => {
                self.interest_handler().claim(filter, from, *session);
            }
            Restored::Interest(interested) => {
                self.interest_handler().add_interest(interested, from);
            }
        }
    }

    /// Restores a retained message. Call it on the owner of its topic.
    pub fn restore_retained(&mut self, stored: StoredRetained, now: Instant) {
        if self.info.versions.is_in_cluster() {
            self.replicate_retained(RetainedEvent::Restored(stored), now);
            return;
        }
        let message = stored.message;
        let topic = message.topic().to_owned();
        // A store written in cluster mode may contain tombstones.
        let is_removal = message.payload().is_empty();
        if is_removal
            || message.expiry().is_past(now)
            || self.retained.messages_mut().set(message).is_err()
        {
            self.clients.counters.messages_retained_dropped += u64::from(!is_removal);
            self.clients.store.push(Operation::DropRetained(topic));
        }
    }

    /// Restores a delayed message, the will of a clean session, or a message that was moving between the members of a group.
    /// Call it on any one shard.
    pub fn restore_delayed(&mut self, stored: StoredDelayed, now: Instant) {
        if stored.key.due == Due::Now(Forward::Group) {
            self.outbox_writer()
                .queue_record(stored.key, &stored.message, None);
            return;
        }
        let Due::At(due) = stored.key.due else {
            return self.recover_will(&stored, now);
        };
        let due = self.clients.store.clock().instant(due);
        self.delayed_handler()
            .schedule(due.max(now), stored.message, Some(stored.key));
    }
}

fn will_of(stored: &StoredSession) -> Option<Box<Will>> {
    let will = stored.will.as_ref()?;
    let message = will.message.as_ref();
    Some(Box::new(Will::new(&message, will.expiry_s, will.delay_s)))
}
