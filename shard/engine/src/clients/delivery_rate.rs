//! Delivery rate limits.
//!
//! Messages over the limit wait in the session's queue, within the usual queue bounds. Only clients with such a limit have a
//! limiter, and a timer while something waits.

use shard_session::{Charge, Limiter};
use wire_message::{Instant, MessageRef, Qos};

use super::Clients;
use super::connection::Connection;
use super::listeners::Listeners;
use crate::admission::{Cost, DeliveryRates, Rates, TenantPermit};
use crate::interface::Cause;
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Counters;
use crate::settings::ListenerSettings;

/// A client's token buckets for deliveries.
#[derive(Debug, Default)]
pub(crate) struct DeliveryLimiter {
    messages: Limiter,
    bytes: Limiter,
    /// Nothing goes before.
    until: Instant,
    /// What goes then is paid for.
    is_paid: bool,
}

impl From<DeliveryRates> for Rates {
    fn from(DeliveryRates { messages, bytes }: DeliveryRates) -> Self {
        Self {
            messages,
            subscriptions: None,
            bytes,
        }
    }
}

impl DeliveryLimiter {
    /// Pays for a delivery, and says when it may go; `None`: now.
    fn pay(
        &mut self,
        settings: &ListenerSettings,
        tenant: Option<&TenantPermit>,
        cost: Cost,
        now: Instant,
    ) -> Option<Instant> {
        if core::mem::take(&mut self.is_paid) {
            return None;
        }
        // Who has to wait for his own rates takes nothing from others.
        let own = self.charge(settings.delivery_rates, cost, now);
        let wait = own.or_else(|| {
            let rates = settings.total_delivery_rates.into();
            let listener = settings.limiter.reserve_delivery(&rates, cost, now);
            let tenant = tenant.and_then(|permit| permit.reserve_delivery(cost, now));
            let together = listener.max(tenant);
            self.is_paid = together.is_some();
            together
        });
        self.until = wait.unwrap_or(self.until);
        wait
    }

    /// Pays by the client's own rates. All or nothing.
    fn charge(&mut self, rates: DeliveryRates, cost: Cost, now: Instant) -> Option<Instant> {
        let (mut messages, mut bytes) = (self.messages, self.bytes);
        if let Some(rate) = rates.messages
            && let Charge::Wait(until) = messages.charge(cost.messages, rate, now)
        {
            return Some(until);
        }
        if let Some(rate) = rates.bytes
            && let Charge::Wait(until) = bytes.charge(cost.bytes, rate, now)
        {
            return Some(until);
        }
        (self.messages, self.bytes) = (messages, bytes);
        None
    }
}

impl Connection {
    /// Pays for a message to the client, and says when it may go if that is not now.
    #[inline]
    pub(crate) fn delays(
        &mut self,
        (listeners, counters): (&Listeners, &mut Counters),
        message: &MessageRef<'_>,
        now: Instant,
    ) -> Option<Instant> {
        let throttle = self.throttle.as_deref_mut()?;
        let pace = throttle.deliveries.as_deref_mut()?;
        if now < pace.until {
            return Some(pace.until);
        }
        let bytes = message.topic.as_str().len() + message.properties.len() + message.payload.len();
        let cost = Cost {
            messages: 1,
            subscriptions: 0,
            bytes: bytes as u64,
        };
        let settings = listeners.of(self.listener);
        let wait = pace.pay(settings, throttle.tenant.as_deref(), cost, now);
        counters.delivery_throttled += u64::from(wait.is_some());
        wait
    }

    /// Whether the client has a pace.
    pub(crate) fn is_paced(&self) -> bool {
        let throttle = self.throttle.as_ref();
        throttle.is_some_and(|throttle| throttle.deliveries.is_some())
    }

    /// When the client may get the next message, if that has to wait.
    pub(crate) fn paced_until(&self, now: Instant) -> Option<Instant> {
        let pace = self.throttle.as_ref()?.deliveries.as_ref()?;
        (now < pace.until).then_some(pace.until)
    }
}

impl Clients {
    /// Pays for a message to a client; true if it may not go yet. Then the client's timer looks again.
    pub(crate) fn is_early(
        &mut self,
        key: ConnectionKey,
        message: &MessageRef<'_>,
        now: Instant,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let account = (&self.listeners, &mut self.counters);
        let wait = connection.delays(account, message, now);
        if let Some(until) = wait {
            self.hold_back(key, until);
        }
        wait.is_some()
    }

    /// Has what waits for a client looked at again when it may go.
    pub(super) fn hold_back(&mut self, key: ConnectionKey, until: Instant) {
        self.arm_connection(key, until);
        let connection = self.connections.get(key);
        if let Some(session) = connection.and_then(|connection| connection.session) {
            self.note(session, Cause::Paced, None);
        }
    }

    /// Whether a session's client has a pace.
    pub(super) fn is_paced(&self, key: SessionKey) -> bool {
        let session = self.sessions.get(key);
        let connection = session.and_then(|session| self.connections.get(session.connection?));
        connection.is_some_and(Connection::is_paced)
    }

    /// The same as [`Self::is_early`] for what waits for a client first.
    pub(super) fn is_next_early(&mut self, key: SessionKey, now: Instant) -> bool {
        let Some(session) = self.sessions.get(key) else {
            return false;
        };
        let Some(connection) = session.connection else {
            return false;
        };
        let receiver = self.connections.get(connection);
        let Some(receiver) = receiver.filter(|receiver| !receiver.congested) else {
            return false;
        };
        if receiver.paced_until(now).is_some() {
            return true;
        }
        let limits = &self.settings.zone(session.zone).queue;
        let has_room = session.outbound.has_room();
        let next = if session.outbound.has_resends() {
            session.outbound.peek_resend()
        } else {
            let mut queue = session.queue.iter(limits);
            let next = queue.find(|delivery| !delivery.message().expiry().is_past(now));
            next.filter(|delivery| has_room || delivery.qos() == Qos::AtMostOnce)
        };
        let Some(message) = next.map(|delivery| delivery.message().clone()) else {
            return false;
        };
        self.is_early(connection, &(*message).as_ref(), now)
    }
}
