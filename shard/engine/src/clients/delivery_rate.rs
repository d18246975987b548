//! Delivery rate limits.
//!
//! Messages over the limit wait in the session's queue, within the usual queue bounds. Only clients with such a limit have a
//! limiter, and a timer while something waits.

use shard_session::{Charge, Limiter};
use wire_message::{Instant, MessageRef, Qos};

use super::connection::Connection;
use super::listeners::Listeners;
use super::{Clients, Wait};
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
    /// The earliest time for the next delivery.
    until: Instant,
    /// Whether tokens for the next delivery are already reserved.
    is_reserved: bool,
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
    /// Charges a delivery. Returns when it may be sent, or `None` for immediately.
    fn acquire(
        &mut self,
        settings: &ListenerSettings,
        tenant: Option<&TenantPermit>,
        cost: Cost,
        now: Instant,
    ) -> Option<Instant> {
        if core::mem::take(&mut self.is_reserved) {
            return None;
        }
        // A client blocked by its own limits must not consume shared tokens.
        let own = self.charge(settings.delivery_rates, cost, now);
        let wait = own.or_else(|| {
            let rates = settings.total_delivery_rates.into();
            let listener = settings.limiter.reserve_delivery(&rates, cost, now);
            let tenant = tenant.and_then(|permit| permit.reserve_delivery(cost, now));
            let shared_wait = listener.max(tenant);
            self.is_reserved = shared_wait.is_some();
            shared_wait
        });
        self.until = wait.unwrap_or(self.until);
        wait
    }

    /// Charges both of the client's buckets, or neither.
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
    /// Charges a delivery. Returns when it may be sent, or `None` for immediately.
    pub(crate) fn charge_delivery(
        &mut self,
        (listeners, counters): (&Listeners, &mut Counters),
        message: &MessageRef<'_>,
        now: Instant,
    ) -> Option<Instant> {
        let throttle = self.throttle.as_deref_mut()?;
        let buckets = throttle.deliveries.as_deref_mut()?;
        if now < buckets.until {
            return Some(buckets.until);
        }
        let bytes = message.topic.as_str().len() + message.properties.len() + message.payload.len();
        let cost = Cost {
            messages: 1,
            subscriptions: 0,
            bytes: bytes as u64,
        };
        let settings = listeners.of(self.listener);
        let wait = buckets.acquire(settings, throttle.tenant.as_deref(), cost, now);
        counters.delivery_throttled += u64::from(wait.is_some());
        wait
    }

    /// Has what waits for a rate limit, in either direction, charged anew. Returns whether its timer must fire for that.
    pub(super) fn end_rate_waits(&mut self, now: Instant) -> bool {
        let Some(throttle) = self.throttle.as_deref_mut() else {
            return false;
        };
        if let Some(buckets) = throttle.deliveries.as_deref_mut() {
            (buckets.until, buckets.is_reserved) = (now, false);
        }
        if let Some(pending) = self.pending.as_deref_mut()
            && matches!(pending.waiting, Some(Wait::Rate(_)))
        {
            (pending.waiting, pending.charged) = (Some(Wait::Rate(now)), false);
        }
        true
    }

    /// Whether deliveries to the client are rate-limited.
    pub(crate) fn is_delivery_limited(&self) -> bool {
        let throttle = self.throttle.as_ref();
        throttle.is_some_and(|throttle| throttle.deliveries.is_some())
    }

    /// When the client may get the next message, if that has to wait.
    pub(crate) fn throttled_until(&self, now: Instant) -> Option<Instant> {
        let buckets = self.throttle.as_ref()?.deliveries.as_ref()?;
        (now < buckets.until).then_some(buckets.until)
    }
}

impl Clients {
    /// Charges a delivery. Returns true, and arms the connection's timer, if it must wait.
    pub(crate) fn is_throttled(
        &mut self,
        key: ConnectionKey,
        message: &MessageRef<'_>,
        now: Instant,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let account = (&self.listeners, &mut self.counters);
        let wait = connection.charge_delivery(account, message, now);
        if let Some(until) = wait {
            self.schedule_throttled(key, until);
        }
        wait.is_some()
    }

    /// Schedules a retry of throttled deliveries.
    pub(super) fn schedule_throttled(&mut self, key: ConnectionKey, until: Instant) {
        self.arm_connection(key, until);
        let connection = self.connections.get(key);
        if let Some(session) = connection.and_then(|connection| connection.session) {
            self.note(session, Cause::Paced, None);
        }
    }

    /// Whether deliveries to the client are rate-limited.
    pub(super) fn is_delivery_limited(&self, key: SessionKey) -> bool {
        let session = self.sessions.get(key);
        let connection = session.and_then(|session| self.connections.get(session.connection?));
        connection.is_some_and(Connection::is_delivery_limited)
    }

    /// Like [`Self::is_throttled`], for the session's next pending delivery.
    pub(super) fn is_next_throttled(&mut self, key: SessionKey, now: Instant) -> bool {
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
        if receiver.throttled_until(now).is_some() {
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
        self.is_throttled(connection, &(*message).as_ref(), now)
    }
}
