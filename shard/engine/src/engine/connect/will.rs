//! Wills: kept at CONNECT, recovered after a crash, and published before anything that the
//! client's next connection sends.
//!
//! The will of a stored session is part of that session. Any other will that must survive a crash
//! is written as a delayed message that is already due, so the next start publishes it.

use core::num::NonZeroU64;
use std::collections::BTreeMap;
use std::sync::Arc;

use shard_session::Will;
use store_model::{DelayedKey, Number, Operation, StoredDelayed, UnixMillis};
use wire_message::{Expiry, Instant, MessageRef, PublisherId};
use wire_mqtt::Connect;

use crate::clients::{Clients, EventClient, Session, Wait};
use crate::engine::Engine;
use crate::interface::{Outputs, Retaining};
use crate::key::{ConnectionKey, InternalKey, SessionKey};
use crate::rules::Publisher;
use crate::settings::RewriteAction;

/// The due time that marks a delayed record as the will of a live connection.
pub(crate) const RECORD_DUE: UnixMillis = UnixMillis(0);

/// Wills that are due and not routed yet, by client. At most one entry per queued will.
#[derive(Debug, Default)]
pub(crate) struct PendingWills {
    clients: BTreeMap<PublisherId, PendingWill>,
}

#[derive(Debug, Default)]
struct PendingWill {
    wills: u32,
    /// The client's newest connection, which is not read until the wills are routed.
    held: Option<ConnectionKey>,
}

impl PendingWills {
    pub(crate) fn add(&mut self, client: PublisherId) {
        self.clients.entry(client).or_default().wills += 1;
    }

    /// A will has been routed. Returns the connection to resume if it was the client's last.
    pub(crate) fn remove(&mut self, client: PublisherId) -> Option<ConnectionKey> {
        let pending = self.clients.get_mut(&client)?;
        pending.wills -= 1;
        if pending.wills > 0 {
            return None;
        }
        self.clients.remove(&client)?.held
    }

    /// Registers a connection behind the client's pending wills; false if there are none.
    fn park(&mut self, client: PublisherId, connection: ConnectionKey) -> bool {
        let Some(pending) = self.clients.get_mut(&client) else {
            return false;
        };
        pending.held = Some(connection);
        true
    }
}

impl Engine {
    /// Keeps the will, \[v5 3.1.2-7\], \[v311 3.1.2-8\]; one from an earlier connection is gone,
    /// \[v5 3.1.3-9\].
    pub(super) fn set_will(
        &mut self,
        key: SessionKey,
        connect: &Connect<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let clients = &mut self.clients;
        let named = connect.will.as_ref().and_then(|will| {
            let named = clients.name_topic(key, will.topic, RewriteAction::Publish);
            let tell = |reason: &_| clients.deny_will(|it| it.asker(key), will, *reason, out);
            named.inspect_err(tell).ok()
        });
        self.clients.discard_will(key);
        let (Some(will), Some(named)) = (connect.will.as_ref(), named) else {
            return;
        };
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let mut properties = Vec::new();
        will.properties.forward(&mut properties);
        let message = MessageRef {
            topic: named.as_ref(),
            payload: will.payload,
            properties: &properties,
            qos: will.qos,
            retain: will.retain,
            expiry: Expiry::NEVER,
            received_at: now,
            publisher: session.publisher,
        };
        let delay_s = will.properties.delay_interval_s.unwrap_or(0);
        let cap_s = self.clients.settings.mqtt.message_expiry_max_s;
        let expiry_s = will.properties.expiry_interval_s;
        let expiry_s = expiry_s.into_iter().chain(cap_s).min();
        let will = Will::new(&message, expiry_s, delay_s);
        session.set_will(Box::new(will));
        self.clients.write_will(key, now);
    }

    /// Makes the will of a session that ends with its connection survive a crash: a retained will
    /// always, any will in a cluster. Skipped while the store cannot take more.
    pub(super) fn record_will(&mut self, key: SessionKey, now: Instant) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let Some(will) = session.will() else { return };
        let (message, journal) = (will.message_at(now), self.clients.store.journal());
        let is_needed = (message.retain || self.info.epochs.is_in_cluster())
            && !session.is_stored()
            && !session.expiry.outlives_connection()
            && session
                .connection
                .is_some_and(|it| self.is_durable_listener(it));
        if !is_needed || !journal.can_write() || journal.is_overfull() {
            return;
        }
        let message = Arc::new(message.to_message());
        let number = self.clients.store.journal_mut().take_number();
        self.clients.store.push(Operation::Delay {
            number,
            due: RECORD_DUE,
            message,
        });
        let session = self.clients.sessions.get_mut(key);
        if let Some(will) = session.and_then(|session| session.will_mut()) {
            will.set_record(NonZeroU64::new(number.0));
        }
    }

    /// Publishes the will of a connection that was open when the previous run ended.
    pub(crate) fn recover_will(&mut self, stored: &StoredDelayed, now: Instant) {
        let recorded = (*stored.message).as_ref();
        // The expiry interval counts from publication, not from CONNECT.
        let end = recorded.expiry.instant();
        let life = end.map(|end| end.since(recorded.received_at));
        let message = MessageRef {
            expiry: life.map_or(Expiry::NEVER, |life| Expiry::at(now + life)),
            received_at: now,
            ..recorded
        };
        let item = self.publish_stored(Arc::new(message.to_message()), stored.key);
        self.internal.mark_will(item, Retaining::RecoveredWill);
    }

    /// Publishes a session's will and forgets it, \[v5 3.1.2-8\], \[v5 3.1.2-10\].
    pub(crate) fn publish_will(&mut self, key: SessionKey, now: Instant) {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        if let Some(will) = session.take_will() {
            let retaining = if session.unread {
                Retaining::RecoveredWill
            } else {
                Retaining::Internal
            };
            let is_tapped = self.clients.rules.is_active();
            let author = is_tapped.then(|| {
                Publisher::new(session.publisher, &EventClient::new(session, None).client())
            });
            let item = self.publish_will_of(self.clients.stored(key), &will, retaining, now);
            if let Some(author) = author {
                self.internal.set_author(item, Arc::new(author));
            }
        }
    }

    /// Publishes the will of a session, which is stored if it has a number.
    ///
    /// A stored session's will becomes a delayed record that is due now: the next connection may
    /// overwrite the session's will record before all subscribers have this one.
    pub(crate) fn publish_will_of(
        &mut self,
        session: Option<Number>,
        will: &Will,
        retaining: Retaining,
        now: Instant,
    ) -> InternalKey {
        // Wills bypass the queue limit: their number is bounded by the sessions.
        let message = Arc::new(will.message_at(now).to_message());
        if let Some(item) = session.and_then(|it| self.will_to_outbox(it, &message)) {
            return item;
        }
        let mut record = record_of(will);
        if let Some(session) = session {
            self.clients.store.journal_mut().begin();
            record = self.clients.write_delayed(now, &message);
            if record.is_some() {
                self.clients.store.push(Operation::DropWill { session });
            }
        }
        let item = match record {
            Some(record) => self.publish_stored(message, record),
            None => self.internal.push(message, Vec::new()),
        };
        self.internal.mark_will(item, retaining);
        item
    }

    /// Stops reading a new connection until its client's earlier wills are routed, for at most
    /// `store.wait_max`.
    pub(super) fn hold_behind_will(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        now: Instant,
    ) {
        let session = self.clients.sessions.get(session);
        if session.is_some_and(|session| self.internal.wills.park(session.publisher, key)) {
            let until = now + self.clients.settings.store_wait_max;
            self.park(key, Wait::Will(until));
            self.clients.arm_connection(key, until);
        }
    }

    /// Reads a connection again if [`Self::hold_behind_will`] still holds it.
    pub(crate) fn resume_behind_will(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let waiting = self.clients.pending(key).and_then(|it| it.waiting);
        if let Some(wait @ Wait::Will(_)) = waiting {
            self.resume(key, wait, out);
            if let Some(connection) = self.clients.connections.get_mut(key) {
                // No packet is parked, so free the pending state to keep an idle connection small.
                connection.pending.take_if(|it| it.exchange.is_none());
            }
        }
    }
}

impl Clients {
    /// Forgets a session's will without publishing it, in memory and in the store.
    pub(crate) fn discard_will(&mut self, key: SessionKey) {
        let session = self.sessions.get_mut(key);
        let Some(will) = session.and_then(Session::take_will) else {
            return;
        };
        if let Some(DelayedKey { due, number }) = record_of(&will) {
            self.store.push(Operation::DropDelayed { due, number });
        } else if let Some(session) = self.stored(key) {
            self.store.push(Operation::DropWill { session });
        }
    }
}

fn record_of(will: &Will) -> Option<DelayedKey> {
    will.record().map(|number| DelayedKey {
        due: RECORD_DUE,
        number: Number(number.get()),
    })
}
