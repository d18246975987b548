//! Connection limits and shared rate limits of a listener or a tenant.

use core::sync::atomic::{AtomicU32, Ordering};

use shard_session::{Charge, Rate, SharedLimiter};
use wire_message::Instant;
use wire_mqtt::{Packet, PacketType, Side, Version};

use super::connect_rate::ConnectRates;

/// The connections of a listener, or of a tenant, on all shards, the rate at which they come, and what they may send together.
///
/// Shards count together, so that limits hold exactly however the kernel spreads connections. It is
/// written when a connection comes and when it goes, and for packets only where a rate is limited that clients share.
#[derive(Debug, Default)]
pub struct ConnectionLimiter {
    connections: AtomicU32,
    rate: SharedLimiter,
    received: Buckets,
    delivered: Buckets,
    /// What each client has left.
    connect_rates: ConnectRates,
}

/// Token buckets that several clients share.
#[derive(Debug, Default)]
struct Buckets {
    messages: SharedLimiter,
    subscriptions: SharedLimiter,
    bytes: SharedLimiter,
}

/// What a packet is charged against rate limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) messages: u64,
    pub(crate) subscriptions: u64,
    pub(crate) bytes: u64,
}

/// Rate limits that several clients share.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    pub(crate) messages: Option<Rate>,
    pub(crate) subscriptions: Option<Rate>,
    pub(crate) bytes: Option<Rate>,
}

impl Buckets {
    fn are_full(&self, now: Instant) -> bool {
        let all = [&self.messages, &self.subscriptions, &self.bytes];
        all.iter().all(|limiter| limiter.is_full(now))
    }

    fn reserve(&self, rates: &Rates, cost: Cost, now: Instant) -> Option<Instant> {
        let reserve = |limiter: &SharedLimiter, rate: Option<Rate>, units| {
            let rate = rate.filter(|_| units > 0)?;
            limiter.reserve(units, rate, now)
        };
        let messages = reserve(&self.messages, rates.messages, cost.messages);
        let subscriptions = reserve(&self.subscriptions, rates.subscriptions, cost.subscriptions);
        let bytes = reserve(&self.bytes, rates.bytes, cost.bytes);
        messages.max(subscriptions).max(bytes)
    }
}

impl Cost {
    /// What a whole packet of a client costs.
    pub(crate) fn of(packet: &[u8], version: Version) -> Self {
        let is = |kind: PacketType| packet[0] >> 4 == kind as u8;
        let mut cost = Self {
            messages: is(PacketType::Publish).into(),
            subscriptions: 0,
            bytes: packet.len() as u64,
        };
        // One that can't be decoded is not held back, but refused.
        if is(PacketType::Subscribe)
            && let Ok(Packet::Subscribe(it)) = Packet::decode(packet, version, Side::Server)
        {
            cost.subscriptions = it.requests.iter().count() as u64;
        }
        cost
    }
}

impl ConnectionLimiter {
    /// Charges a CONNECT to the rates of its client and of its address, each with its hash; false if either is used up.
    pub(crate) fn admit_connect(
        &self,
        client: Option<(u64, Rate)>,
        address: Option<(u64, Rate)>,
        now: Instant,
    ) -> bool {
        let charge = |(whose, rate)| self.connect_rates.charge(whose, rate, now);
        // A client that has to wait takes nothing from others, nor do they take anything from it.
        client.is_none_or(|(whose, rate)| self.connect_rates.has(whose, rate, now))
            && address.is_none_or(charge)
            && client.is_none_or(charge)
    }

    /// Connections that are inside now.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Whether nobody is inside, and somebody who came now would be treated as the first one ever.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        let are_full = self.received.are_full(now) && self.delivered.are_full(now);
        self.connections() == 0 && self.rate.is_full(now) && are_full
    }

    /// Counts a new connection in, if these limits allow it.
    pub(crate) fn admit(
        &self,
        connections_max: u32,
        connect_rate: Option<Rate>,
        now: Instant,
    ) -> Result<(), Refused> {
        let order = Ordering::Relaxed;
        let one_more = |count: u32| (count < connections_max).then(|| count + 1);
        let admitted = self.connections.fetch_update(order, order, one_more);
        if admitted.is_err() {
            return Err(Refused::Connections);
        }
        if let Some(rate) = connect_rate
            && self.rate.charge(1, rate, now) != Charge::Passed
        {
            self.leave();
            return Err(Refused::Rate);
        }
        Ok(())
    }

    /// Pays for a packet by these rates, and says when it may pass; `None`: now.
    pub(crate) fn reserve(&self, rates: &Rates, cost: Cost, now: Instant) -> Option<Instant> {
        self.received.reserve(rates, cost, now)
    }

    /// The same for a message to a client.
    pub(crate) fn reserve_delivery(
        &self,
        rates: &Rates,
        cost: Cost,
        now: Instant,
    ) -> Option<Instant> {
        self.delivered.reserve(rates, cost, now)
    }

    /// Counts a connection out. One that moves to another shard stays inside.
    pub(crate) fn leave(&self) {
        let before = self.connections.fetch_sub(1, Ordering::Relaxed);
        assert!(before > 0, "only who came in leaves");
    }
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The listener has as many connections as it may, or the tenant.
    Connections,
    /// More may come in a moment.
    Rate,
    /// The engine is stopping.
    Stopping,
}

/// Rate limits for deliveries to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryRates {
    /// Messages.
    pub messages: Option<Rate>,
    /// Bytes of their topics, payloads and properties.
    pub bytes: Option<Rate>,
}

impl DeliveryRates {
    pub(crate) const fn is_limited(&self) -> bool {
        self.messages.is_some() || self.bytes.is_some()
    }
}
