//! Writing the records of sessions, subscriptions and wills.

use std::sync::Arc;

use store_model::{
    ClientSession, LegacyOwnership, Number, Operation, PutSession, PutSubscription, PutWill,
    SessionKind, Subscription, canonical_filter,
};
use wire_message::{ClientId, Instant, Qos};

use crate::clients::{Clients, Sessions};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{Persistence, Watermarks};

impl Clients {
    /// Writes the record of a stored session.
    pub(crate) fn write_session(&mut self, key: SessionKey) {
        self.write_session_as(key, SessionKind::Client);
    }

    /// Writes the record of a stored session as this kind.
    pub(crate) fn write_session_as(
        &mut self,
        key: SessionKey,
        kind: fn(ClientSession) -> SessionKind,
    ) {
        let Some(session) = self.sessions.get(key).filter(|session| session.is_stored()) else {
            return;
        };
        let clock = self.store.clock();
        let detached_at = session.connection.is_none();
        let is_of_account = session.origin.owner().is_some_and(|it| it.is_account);
        let head = PutSession {
            session: session.number,
            client: session.client.clone(),
            kind: kind(ClientSession {
                username: session.username().map(Into::into),
                mount: session.mount().into(),
                expiry_s: session.expiry.interval_s(),
                detached_at: detached_at.then(|| clock.at(session.detached_at)),
                zone: self.listeners.stored_zone_name(session.zone).into(),
                legacy: LegacyOwnership::new(session.expiry_source, is_of_account),
            }),
        };
        self.store.push(Operation::PutSession(Box::new(head)));
    }

    /// Deletes a stored session.
    pub(crate) fn write_end(&mut self, key: SessionKey) {
        let session = self.sessions.get(key).filter(|session| session.is_stored());
        if let Some(session) = session {
            let (client, session) = (session.client.clone(), session.number);
            self.store
                .end_session(client, Operation::DropSession { session });
        }
    }

    /// The watermark that must be durable before CONNACK may report no session.
    pub(crate) fn waits_ended(&self, client: &ClientId) -> Watermarks {
        Watermarks::on(self.here, self.store.ending(client))
    }

    /// Writes a stored session's will, if it has one.
    pub(crate) fn write_will(&mut self, key: SessionKey, now: Instant) {
        let will = self.sessions.get(key).and_then(|session| session.will());
        if let Some((session, will)) = self.sessions.stored(key).zip(will) {
            let put = PutWill {
                session,
                message: Arc::new(will.message_at(now).to_message()),
                expiry_s: will.expiry_s(),
                delay_s: will.delay_s(),
            };
            self.store.push(Operation::PutWill(Box::new(put)));
        }
    }

    /// Puts the number of a new stored session into the partition of its CONNECT, if it has one.
    pub(crate) fn session_number(&self, key: ConnectionKey, number: Number) -> Number {
        let partition = self.pending(key).and_then(|it| it.partition);
        partition
            .filter(|_| number != Number(0))
            .map_or(number, |it| number.in_partition(it.0))
    }
}

/// Converts a subscription to its stored form, with `owes_retained` unset.
pub(crate) fn to_record(subscription: &shard_topics::Subscription) -> Subscription {
    Subscription {
        qos: subscription.qos,
        no_local: subscription.no_local,
        retain_as_published: subscription.retain_as_published,
        retain_handling: match subscription.retain_handling {
            shard_topics::RetainHandling::Always => 0,
            shard_topics::RetainHandling::IfNew => 1,
            shard_topics::RetainHandling::Never => 2,
        },
        exclusive: subscription.exclusive,
        identifier: subscription.identifier,
        owes_retained: false,
        position: None,
    }
}

/// Converts a stored subscription back, capping its QoS.
pub(crate) fn from_record(subscription: &Subscription, qos_max: Qos) -> shard_topics::Subscription {
    shard_topics::Subscription {
        qos: subscription.qos.min(qos_max),
        no_local: subscription.no_local,
        retain_as_published: subscription.retain_as_published,
        retain_handling: match subscription.retain_handling {
            0 => shard_topics::RetainHandling::Always,
            1 => shard_topics::RetainHandling::IfNew,
            _ => shard_topics::RetainHandling::Never,
        },
        exclusive: subscription.exclusive,
        persistent: true,
        identifier: subscription.identifier,
    }
}

impl Sessions {
    /// Writes a stored session's subscription, and whether its retained replay is unfinished.
    pub(crate) fn write_subscription(
        &self,
        store: &mut Persistence,
        key: SessionKey,
        filter: &str,
        subscription: &shard_topics::Subscription,
        owes_retained: bool,
    ) {
        let Some(session) = self.stored(key) else {
            return;
        };
        let put = PutSubscription {
            session,
            filter: canonical_filter(filter).into(),
            subscription: Subscription {
                owes_retained,
                ..to_record(subscription)
            },
        };
        store.push(Operation::PutSubscription(Box::new(put)));
    }

    /// Deletes a stored session's subscription.
    pub(crate) fn write_unsubscription(
        &self,
        store: &mut Persistence,
        key: SessionKey,
        filter: Box<str>,
    ) {
        if let Some(session) = self.stored(key) {
            let operation = Operation::DropSubscription { session, filter };
            store.push(operation);
        }
    }
}
