//! Purging queued messages of subscriptions that have ended, or that the ACL denies.
//!
//! The former are recognized by matching none of the client's subscriptions. So ended subscriptions need not be remembered, and
//! what is read from the disk later is dropped as well.

use shard_session::Delivery;
use shard_topics::{FilterId, Index, SubscriptionId, TopicKey};
use wire_message::{Qos, TopicRef};
use wire_mqtt::PacketId;

use crate::access::{AclAction, Permission};
use crate::clients::{Clients, Session};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::routing::Router;

impl Clients {
    /// Drops the messages queued in memory that match none of the session's subscriptions. MQTT 5.0
    /// section 3.10.4 allows this for messages that have not been sent. Returns those of shared subscriptions instead,
    /// and those of the groups in which it is denied.
    pub(crate) fn purge(&mut self, key: SessionKey, router: &mut Router) -> Vec<Delivery> {
        let ((index, matches), seed) = (router.index_and_matches(), self.seed);
        let Some(session) = self.sessions.get_mut(key) else {
            return Vec::new();
        };
        let (subscriptions, number) = (&session.subscriptions, session.number);
        let limits = &self.settings.zone(session.zone).queue;
        let filtered = &self.filtered;
        let dropped = session.queue.take_all(limits, |delivery| {
            let topic = TopicKey::new(delivery.message().topic(), seed);
            filtered.is_denied_member(key, delivery.group())
                || !matches_subscription(index, topic, matches, |id| {
                    subscriptions.contains(id.to_bits())
                })
        });
        self.queued -= dropped.len() as u64;
        let (returned, dropped): (Vec<_>, Vec<_>) =
            dropped.into_iter().partition(Delivery::has_group);
        self.counters.count_revoked(dropped.len());
        let acknowledged = dropped.iter().filter(|it| it.qos() != Qos::AtMostOnce);
        self.discard(key, Discard::NotSubscribed, acknowledged.count() as u64);
        for delivery in &dropped {
            self.write_removal(number, delivery, None);
        }
        returned
    }

    /// Withdraws a resumed session's in-flight messages that match no subscription and whose topic
    /// the client may not subscribe to. A client that merely unsubscribed still gets them,
    /// \[v5 3.10.4-3\]. Also withdraws those that a denied or filtered subscription may not receive. Returns the QoS 1 deliveries of
    /// shared subscriptions instead.
    pub(crate) fn withdraw_unauthorized(
        &mut self,
        key: SessionKey,
        router: &mut Router,
    ) -> Vec<(PacketId, Delivery)> {
        let Some(session) = self.sessions.get(key) else {
            return Vec::new();
        };
        let ((index, matches), seed) = (router.index_and_matches(), self.seed);
        let subscriptions = &session.subscriptions;
        let unauthorized = session.outbound.in_flight().filter_map(|(id, delivery)| {
            let delivery = delivery?;
            let topic = delivery.message().topic();
            if let Some(reason) = self.withholding_reason(key, topic, delivery.group()) {
                return Some((id, reason));
            }
            let topic_key = TopicKey::new(topic, seed);
            let is_allowed = matches_subscription(index, topic_key, matches, |id| {
                subscriptions.contains(id.to_bits())
            }) || self.may_receive(key, session, topic, delivery.qos());
            (!is_allowed).then_some((id, Discard::NotSubscribed))
        });
        let unauthorized: Vec<(PacketId, Discard)> = unauthorized.collect();
        let mut returned = Vec::new();
        for (id, reason) in unauthorized {
            if let Some(delivery) = self.withdraw(key, id) {
                returned.push((id, delivery));
            } else {
                self.counters.count_revoked(1);
                self.discard(key, reason, 1);
            }
        }
        returned
    }

    /// Whether an ACL or a mount point restricts the client's topics.
    pub(crate) fn has_topic_restrictions(&self, key: SessionKey) -> bool {
        let session = self.sessions.get(key);
        self.authorizer.is_restricted()
            || self.filtered.has_denied(key)
            || session.is_some_and(|session| !session.mount().is_empty())
    }

    /// Whether the local policy allows a client to subscribe to a topic.
    fn may_receive(
        &self,
        key: SessionKey,
        session: &Session,
        topic: TopicRef<'_>,
        qos: Qos,
    ) -> bool {
        let Some(filter) = self.settings.acl_topic(topic.as_str(), session.mount()) else {
            return false;
        };
        let action = AclAction::Subscribe { filter, qos };
        !self.authorizer.is_restricted() || self.permission(key, &action) == Permission::Allow
    }

    /// Cancels the retransmission of an in-flight message. A QoS 2 exchange continues with PUBREL. Returns the delivery if it
    /// can go to another member of its group.
    fn withdraw(&mut self, key: SessionKey, id: PacketId) -> Option<Delivery> {
        let session = self.sessions.get_mut(key)?;
        let (number, delivery) = (session.number, session.outbound.withdraw(id)?);
        if delivery.qos() == Qos::ExactlyOnce {
            self.write_release(number, &delivery, id);
        } else if delivery.has_group() {
            return Some(delivery);
        } else {
            self.write_removal(number, &delivery, Some(id));
        }
        None
    }
}

/// Whether a topic matches a subscription for which `has` returns true.
fn matches_subscription(
    index: &Index,
    topic: TopicKey<'_>,
    matches: &mut Vec<FilterId>,
    has: impl Fn(SubscriptionId) -> bool,
) -> bool {
    matches.clear();
    index.lookup(topic, matches);
    matches.iter().any(|filter| {
        let mut groups = index.filter(*filter).groups().iter();
        has((*filter).into()) || groups.any(|group| has((*group).into()))
    })
}
