//! Connection limits and shared rate limits of a listener or a tenant.

use core::sync::atomic::{AtomicU32, Ordering};

use shard_session::{Charge, Rate, SharedLimiter};
use wire_message::Instant;
use wire_mqtt::{Packet, PacketType, Side, Version};

use super::connect_rate::ConnectRates;

/// The connection count, connect rate and shared traffic limits of a listener or tenant.
///
/// All shards share it, so limits are exact however the kernel distributes connections. It is
/// written on connect and disconnect, and per packet only if a shared rate limit is set.
#[derive(Debug, Default)]
pub struct ConnectionLimiter {
    connections: AtomicU32,
    rate: SharedLimiter,
    received: Buckets,
    delivered: Buckets,
    /// The connect rates per client and per address.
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
    /// The cost of a complete packet from a client.
    pub(crate) fn of(packet: &[u8], version: Version) -> Self {
        let is = |kind: PacketType| packet[0] >> 4 == kind as u8;
        let mut cost = Self {
            messages: is(PacketType::Publish).into(),
            subscriptions: 0,
            bytes: packet.len() as u64,
        };
        // A malformed SUBSCRIBE is refused later, so only its bytes are charged.
        if is(PacketType::Subscribe)
            && let Ok(Packet::Subscribe(it)) = Packet::decode_lenient(packet, version, Side::Server)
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
        let charge = |(key, rate)| self.connect_rates.charge(key, rate, now);
        // Check the client first and charge it last, so that a refusal by one limit costs no token
        // of the other.
        client.is_none_or(|(key, rate)| self.connect_rates.has(key, rate, now))
            && address.is_none_or(charge)
            && client.is_none_or(charge)
    }

    /// The current number of connections.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Whether there are no connections and the rate limits are back in their initial state.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        let are_full = self.received.are_full(now) && self.delivered.are_full(now);
        self.connections() == 0 && self.rate.is_full(now) && are_full
    }

    /// Admits and counts a connection if the limits allow it.
    pub(crate) fn admit(
        &self,
        connections_max: u32,
        connect_rate: Option<Rate>,
        now: Instant,
    ) -> Result<(), Refused> {
        let order = Ordering::Relaxed;
        let one_more = |count: u32| (count < connections_max).then(|| count + 1);
        let admitted = self.connections.try_update(order, order, one_more);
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

    /// Reserves tokens for an inbound packet. Returns when it may proceed, or `None` for
    /// immediately.
    pub(crate) fn reserve(&self, rates: &Rates, cost: Cost, now: Instant) -> Option<Instant> {
        self.received.reserve(rates, cost, now)
    }

    /// Whether the inbound buckets of messages and bytes each have a token.
    pub(crate) fn has_tokens(&self, rates: &Rates, now: Instant) -> bool {
        let buckets = &self.received;
        rates
            .messages
            .is_none_or(|it| buckets.messages.has(1, it, now))
            && rates.bytes.is_none_or(|it| buckets.bytes.has(1, it, now))
    }

    /// Like [`Self::reserve`], for a delivery.
    pub(crate) fn reserve_delivery(
        &self,
        rates: &Rates,
        cost: Cost,
        now: Instant,
    ) -> Option<Instant> {
        self.delivered.reserve(rates, cost, now)
    }

    /// Forgets the tokens that were taken at former rates.
    pub(crate) fn refill(&self) {
        self.rate.refill();
        for buckets in [&self.received, &self.delivered] {
            buckets.messages.refill();
            buckets.subscriptions.refill();
            buckets.bytes.refill();
        }
    }

    /// Releases a connection's slot. A handover between shards keeps the slot.
    pub(crate) fn leave(&self) {
        let before = self.connections.fetch_sub(1, Ordering::Relaxed);
        assert!(before > 0, "only admitted connections are released");
    }
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The connection limit of the listener or tenant is reached.
    Connections,
    /// The connect rate limit is exceeded.
    Rate,
    /// The machine or cgroup has no memory for more sockets.
    Memory,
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
