//! Wills: kept at CONNECT, recovered after a crash, and published before anything that the
//! client's next connection sends.
//!
//! The will of a stored session is part of that session. Any other will that must survive a crash
//! is written with [`Due::OnRestart`], so the next start publishes it.

use core::num::NonZeroU64;
use std::collections::BTreeMap;
use std::sync::Arc;

use shard_session::Will;
use store_model::{DelayedKey, Due, Number, Operation};
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId};
use wire_mqtt::Connect;

use crate::clients::{Author, Clients, Session, Wait};
use crate::engine::publish::InternalPublishes;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::settings::ShardInfo;

/// Wills that are due and not routed yet, by client. At most one entry per queued will.
#[derive(Debug, Default)]
pub(crate) struct PendingWills {
    clients: BTreeMap<PublisherId, PendingWill>,
}

#[derive(Debug, Default)]
struct PendingWill {
    wills: u32,
    /// The client's newest connection, which is not read until the wills are routed.
    parked: Option<ConnectionKey>,
}

impl PendingWills {
    pub(crate) fn add(&mut self, client: PublisherId) {
        self.clients.entry(client).or_default().wills += 1;
    }

    pub(crate) fn contains(&self, client: PublisherId) -> bool {
        self.clients.contains_key(&client)
    }

    /// A will has been routed. Returns the connection to resume if it was the client's last.
    pub(crate) fn remove(&mut self, client: PublisherId) -> Option<ConnectionKey> {
        let pending = self.clients.get_mut(&client)?;
        pending.wills -= 1;
        if pending.wills > 0 {
            return None;
        }
        self.clients.remove(&client)?.parked
    }

    /// Registers a connection behind the client's pending wills; false if there are none.
    fn park(&mut self, client: PublisherId, connection: ConnectionKey) -> bool {
        let Some(pending) = self.clients.get_mut(&client) else {
            return false;
        };
        pending.parked = Some(connection);
        true
    }
}

/// Stores wills, and orders a client's new connection after its earlier wills.
pub(crate) struct WillHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) internal: &'a mut InternalPublishes,
    pub(crate) info: &'a ShardInfo,
}

impl WillHandler<'_> {
    /// Keeps the will, \[v5 3.1.2-7\], \[v311 3.1.2-8\]; one from an earlier connection is gone,
    /// \[v5 3.1.3-9\].
    pub(crate) fn set_will(
        &mut self,
        key: SessionKey,
        connect: &Connect<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let clients = &mut *self.clients;
        let effective = connect.will.as_ref().and_then(|will| {
            let connection = clients.sessions.connection_of(key);
            if connection.is_some_and(|it| clients.is_will_withheld(it)) {
                return None;
            }
            let effective = clients.effective_topic(Author::Client(key), will.topic);
            let report = |reason: &_| clients.deny_will(|it| it.principal(key), will, *reason, out);
            effective.inspect_err(report).ok()
        });
        self.clients.discard_will(key);
        let (Some(will), Some(effective)) = (connect.will.as_ref(), effective) else {
            return;
        };
        // Always, because a rule or a stream may be added before the will is published.
        let provenance = self.clients.provenance_of(Author::Client(key), None);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let mut properties = Vec::new();
        will.properties.forward(&mut properties);
        let message = MessageRef {
            topic: effective.as_ref(),
            payload: will.payload,
            properties: &properties,
            qos: will.qos,
            retain: will.retain,
            expiry: Expiry::NEVER,
            received_at: now,
            publisher: session.publisher,
            provenance: Provenance::new(&provenance),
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
    /// always, and in a cluster any that its partition has no copy of. Skipped while the store cannot take more.
    pub(super) fn record_will(&mut self, key: SessionKey, now: Instant) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let Some(will) = session.will() else { return };
        let (message, journal) = (will.message_at(now), self.clients.store.journal());
        let is_needed = (message.retain || self.info.versions.is_in_cluster())
            && will.copy().is_none()
            && self.clients.needs_will_record(session);
        if !is_needed || !journal.can_write() || journal.is_overfull() {
            return;
        }
        let message = Arc::new(message.to_message());
        let number = self.clients.store.journal_mut().take_number();
        self.clients.store.push(Operation::Delay {
            number,
            due: Due::OnRestart,
            message,
        });
        let session = self.clients.sessions.get_mut(key);
        if let Some(will) = session.and_then(|session| session.will_mut()) {
            will.set_record(NonZeroU64::new(number.0));
        }
    }

    /// Stops reading a new connection until its client's earlier wills are routed, for at most
    /// `store.wait_max`.
    pub(super) fn park_behind_will(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        now: Instant,
    ) {
        let session = self.clients.sessions.get(session);
        if session.is_some_and(|session| self.internal.wills.park(session.publisher, key)) {
            let until = now + self.clients.settings.store_wait_max;
            self.clients.park(key, Wait::Will(until));
            self.clients.arm_connection(key, until);
        }
    }

    /// Reads a connection again if [`Self::park_behind_will`] still holds it.
    pub(crate) fn resume_behind_will(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let waiting = self.clients.pending(key).and_then(|it| it.waiting);
        if let Some(wait @ Wait::Will(_)) = waiting {
            self.clients.resume(key, wait, out);
            if let Some(connection) = self.clients.connections.get_mut(key) {
                // No packet is parked, so free the pending state to keep an idle connection small.
                connection.pending.take_if(|it| it.exchange.is_none());
            }
        }
    }

    /// Returns the record of a will that is due. For a stored session, it replaces the session's will record.
    pub(crate) fn write_due(
        &mut self,
        session: Option<Number>,
        will: &Will,
        message: &Arc<Message>,
        now: Instant,
    ) -> Option<DelayedKey> {
        let Some(session) = session else {
            return record_of(will);
        };
        self.clients.store.journal_mut().begin();
        let record = self.clients.store.write_delayed(now, message)?;
        self.clients.store.push(Operation::DropWill { session });
        Some(record)
    }
}

impl Clients {
    /// Whether a session's will can survive a crash only as a record of its own.
    pub(crate) fn needs_will_record(&self, session: &Session) -> bool {
        !session.is_stored()
            && !session.expiry.outlives_connection()
            && session
                .connection
                .is_some_and(|it| self.is_durable_listener(it))
    }

    /// Deletes the local record of a will, if it has one.
    pub(crate) fn drop_will_record(&mut self, key: SessionKey) {
        if let Some(will) = self.sessions.get_mut(key).and_then(Session::will_mut)
            && let Some(DelayedKey { due, number }) = record_of(will)
        {
            will.set_record(None);
            self.store.push(Operation::DropDelayed { due, number });
        }
    }

    /// Forgets a session's will without publishing it, in memory and in the store.
    pub(crate) fn discard_will(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(will) = session.take_will() else {
            return;
        };
        self.cluster.end_will(session, &will);
        if let Some(DelayedKey { due, number }) = record_of(&will) {
            self.store.push(Operation::DropDelayed { due, number });
        } else if let Some(session) = self.sessions.stored(key) {
            self.store.push(Operation::DropWill { session });
        }
    }
}

fn record_of(will: &Will) -> Option<DelayedKey> {
    will.record().map(|number| DelayedKey {
        due: Due::OnRestart,
        number: Number(number.get()),
    })
}
