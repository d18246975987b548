//! Limits that the clients of one tenant or zone share across all shards.

use core::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use shard_session::Rate;
use wire_message::Instant;

use super::connection_limiter::{ConnectionLimiter, Cost, DeliveryRates, Rates, Refused};
use super::tenant_usage::{TenantLevel, TenantLevels, TenantTotal, TenantTotals};
use crate::metrics::Traffic;

/// Limits of each tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantSettings {
    /// The connection limit. Further clients get 0x97, Quota exceeded.
    pub connections_max: u32,
    /// The connect rate limit. Further clients get 0x9F, Connection rate exceeded.
    pub connect_rate: Option<Rate>,
    /// The total publish rate. Exceeding it pauses reading.
    pub messages_rate: Option<Rate>,
    /// The total inbound byte rate. Exceeding it pauses reading.
    pub bytes_rate: Option<Rate>,
    /// The total subscribe rate. Exceeding it pauses reading.
    pub subscribes_rate: Option<Rate>,
    /// The total delivery rates. Excess messages wait in the session queues.
    pub delivery_rates: DeliveryRates,
    /// The limit on the subscriptions of all connected clients. Further ones get 0x97, but a
    /// resumed session keeps its own.
    pub subscriptions_max: u32,
    /// The limit on sessions, connected or offline. This and the following limits need isolation.
    pub sessions_max: u64,
    /// The limit on the bytes of session queues on disk.
    pub waiting_bytes_max: u64,
    /// The limit on retained messages.
    pub retained_messages_max: u64,
    /// The limit on their bytes.
    pub retained_bytes_max: u64,
    /// The limit on delayed messages.
    pub delayed_messages_max: u64,
}

impl TenantSettings {
    /// The limits of a removed tenant, which admit no client and no stored message.
    #[must_use]
    pub fn removed() -> Self {
        Self {
            connections_max: 0,
            retained_messages_max: 0,
            delayed_messages_max: 0,
            ..Self::default()
        }
    }

    pub(crate) const fn is_removed(&self) -> bool {
        self.connections_max == 0
    }

    const fn inbound_rates(&self) -> Rates {
        Rates {
            messages: self.messages_rate,
            subscriptions: self.subscribes_rate,
            bytes: self.bytes_rate,
        }
    }
}

impl Default for TenantSettings {
    /// No limits.
    fn default() -> Self {
        Self {
            connections_max: u32::MAX,
            connect_rate: None,
            messages_rate: None,
            bytes_rate: None,
            subscribes_rate: None,
            delivery_rates: DeliveryRates::default(),
            subscriptions_max: u32::MAX,
            sessions_max: u64::MAX,
            waiting_bytes_max: u64::MAX,
            retained_messages_max: u64::MAX,
            retained_bytes_max: u64::MAX,
            delayed_messages_max: u64::MAX,
        }
    }
}

/// A tenant's limits and usage counters, shared by all shards without locks.
#[derive(Debug, Default)]
pub struct Tenant {
    settings: ArcSwap<TenantSettings>,
    /// The number of changes of `settings`.
    version: AtomicU32,
    limiter: Arc<ConnectionLimiter>,
    subscriptions: Arc<AtomicU32>,
    /// By [`TenantLevel`], except for those that the two fields above count.
    levels: [AtomicU64; 7],
    /// By [`TenantTotal`]: what is not stored yet.
    totals: [AtomicU64; 7],
    /// Its delayed messages on other nodes at the last exchange, plus those that are on their way to a shard.
    delayed_elsewhere: AtomicU64,
}

/// A client's connection slot in its tenant, released on drop.
#[derive(Debug)]
pub struct TenantPermit {
    tenant: Arc<Tenant>,
    /// False while the client waits for the slot of a connection that it replaces, and once it is replaced itself.
    has_slot: AtomicBool,
    /// This client's subscription count.
    subscriptions: AtomicU32,
    /// The messages and bytes of its connection that the tenant's totals include: those received, then those sent.
    counted: [(AtomicU32, AtomicU64); 2],
    /// The version of the settings that its connection follows.
    version: AtomicU32,
    /// A further permit whose limits also apply to the client.
    chained: Option<Arc<Self>>,
}

impl Tenant {
    /// A tenant without clients.
    #[must_use]
    pub fn new(settings: TenantSettings) -> Self {
        Self {
            settings: ArcSwap::from_pointee(settings),
            ..Self::default()
        }
    }

    /// The same tenant with other limits for new clients. Both share their usage counters.
    #[must_use]
    pub fn with_settings(&self, settings: TenantSettings) -> Self {
        Self {
            limiter: Arc::clone(&self.limiter),
            subscriptions: Arc::clone(&self.subscriptions),
            ..Self::new(settings)
        }
    }

    /// Changes its limits, and returns whether they differ. What exceeds them stays.
    ///
    /// A connected client that had no rate limit, or waits for one, gets the new rates at the next [`crate::AdminQuery::MeterTenants`].
    pub fn set_settings(&self, settings: TenantSettings) -> bool {
        let is_changed = **self.settings() != settings;
        if is_changed {
            self.settings.store(Arc::new(settings));
            self.limiter.refill();
            self.version.fetch_add(1, Ordering::Release);
        }
        is_changed
    }

    pub(crate) fn settings(&self) -> Guard<Arc<TenantSettings>> {
        self.settings.load()
    }

    /// What it has on this node.
    #[must_use]
    pub fn levels(&self) -> TenantLevels {
        let mut levels = self.levels.each_ref().map(|it| it.load(Ordering::Relaxed));
        let subscriptions = self.subscriptions.load(Ordering::Relaxed);
        levels[TenantLevel::Connections as usize] = self.connections().into();
        levels[TenantLevel::Subscriptions as usize] = subscriptions.into();
        levels
    }

    /// One of the levels that [`Self::add`] changes.
    pub(crate) fn level(&self, level: TenantLevel) -> u64 {
        self.levels[level as usize].load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, level: TenantLevel, change: i64) {
        // Atomic addition wraps, so this also handles a decrease.
        self.levels[level as usize].fetch_add(change.cast_unsigned(), Ordering::Relaxed);
    }

    /// What it has used on this node, less what was passed to [`Self::mark_stored`].
    #[must_use]
    pub fn unstored(&self) -> TenantTotals {
        self.totals.each_ref().map(|it| it.load(Ordering::Relaxed))
    }

    /// Subtracts a result of [`Self::unstored`].
    pub fn mark_stored(&self, stored: TenantTotals) {
        for (total, stored) in self.totals.iter().zip(stored) {
            total.fetch_sub(stored, Ordering::Relaxed);
        }
    }

    pub(crate) fn count(&self, total: TenantTotal, count: u64) {
        if count > 0 {
            self.totals[total as usize].fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Counts messages that have no client, and charges them to its rates on credit. Returns false while a rate is used up.
    pub fn admit_messages(&self, messages: u64, bytes: u64, now: Instant) -> bool {
        let rates = self.settings().inbound_rates();
        if !self.limiter.has_tokens(&rates, now) {
            self.count(TenantTotal::MessagesRefused, messages);
            return false;
        }
        let cost = Cost {
            messages,
            subscriptions: 0,
            bytes,
        };
        self.limiter.reserve(&rates, cost, now);
        self.count(TenantTotal::MessagesReceived, messages);
        self.count(TenantTotal::BytesReceived, bytes);
        true
    }

    /// Whether its delayed messages are limited.
    #[must_use]
    pub fn limits_delayed(&self) -> bool {
        self.settings().delayed_messages_max < u64::MAX
    }

    /// Sets how many of its delayed messages the other nodes hold.
    pub fn set_delayed_elsewhere(&self, count: u64) {
        self.delayed_elsewhere.store(count, Ordering::Relaxed);
    }

    /// Reserves room for a delayed message, which any shard of the cluster may store. Returns false at the limit.
    pub(crate) fn reserve_delayed(&self) -> bool {
        let (order, held) = (Ordering::Relaxed, self.level(TenantLevel::DelayedMessages));
        let max = self.settings().delayed_messages_max;
        let one_more = |count: u64| (held + count < max).then(|| count + 1);
        let reserved = self.delayed_elsewhere.try_update(order, order, one_more);
        reserved.is_ok()
    }

    /// Ends a reservation, because its message is stored on this node or has failed.
    pub(crate) fn release_delayed(&self) {
        let (order, reserved) = (Ordering::Relaxed, &self.delayed_elsewhere);
        _ = reserved.try_update(order, order, |count| count.checked_sub(1));
    }

    /// The current number of connections.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.limiter.connections()
    }

    /// Whether there are no connections and the rate limits are back in their initial state.
    #[must_use]
    pub fn is_idle(&self, now: Instant) -> bool {
        self.limiter.is_idle(now)
    }

    /// Acquires a connection slot.
    ///
    /// # Errors
    ///
    /// [`Refused::Connections`] at the connection limit, and [`Refused::Rate`] above the connect
    /// rate.
    pub fn admit(self: &Arc<Self>, now: Instant) -> Result<TenantPermit, Refused> {
        let settings = self.settings();
        let admitted = self
            .limiter
            .admit(settings.connections_max, settings.connect_rate, now);
        let is_final = admitted == Err(Refused::Rate);
        self.count(TenantTotal::ConnectionsRefused, is_final.into());
        admitted.map(|()| self.permit(true))
    }

    /// A permit without a slot, for a client at the connection limit. Its shard refuses it unless it replaces a connection.
    #[must_use]
    pub fn admit_for_takeover(self: &Arc<Self>) -> TenantPermit {
        self.permit(false)
    }

    fn permit(self: &Arc<Self>, has_slot: bool) -> TenantPermit {
        TenantPermit {
            tenant: Arc::clone(self),
            has_slot: AtomicBool::new(has_slot),
            subscriptions: AtomicU32::new(0),
            counted: Default::default(),
            version: AtomicU32::new(self.version.load(Ordering::Acquire)),
            chained: None,
        }
    }
}

impl TenantPermit {
    /// Whether it counts as one of its tenant's connections.
    #[must_use]
    pub fn has_slot(&self) -> bool {
        self.has_slot.load(Ordering::Relaxed)
    }

    /// The client's tenant, or its zone if it has none.
    pub(crate) fn tenant(&self) -> &Tenant {
        self.chained.as_deref().map_or(&*self.tenant, Self::tenant)
    }

    /// Whether the tenant's limits have changed since the last call, or since the permit was acquired.
    pub(crate) fn take_change(&self) -> bool {
        let version = self.tenant().version.load(Ordering::Acquire);
        self.version.swap(version, Ordering::Relaxed) != version
    }

    /// Adds to the tenant's totals what the client's connection has received and sent since the last call.
    pub(crate) fn count_traffic(&self, received: Traffic, sent: Traffic) {
        use TenantTotal::{BytesReceived, BytesSent, MessagesReceived, MessagesSent};
        let (tenant, order) = (self.tenant(), Ordering::Relaxed);
        let directions = [
            (received, MessagesReceived, BytesReceived),
            (sent, MessagesSent, BytesSent),
        ];
        for (counted, (traffic, messages, bytes)) in self.counted.iter().zip(directions) {
            let before = counted.0.swap(traffic.messages, order);
            tenant.count(messages, traffic.messages.wrapping_sub(before).into());
            let before = counted.1.swap(traffic.bytes, order);
            tenant.count(bytes, traffic.bytes.saturating_sub(before));
        }
    }

    /// Acquires a free slot, or that of the connection which the client replaces, if that belongs to the same tenant.
    pub(crate) fn take_slot(&self, replaced: Option<&Self>, now: Instant) -> Result<(), Refused> {
        let (settings, limiter) = (self.tenant.settings(), &self.tenant.limiter);
        let mut chain = core::iter::successors(replaced, |it| it.chained.as_deref());
        let replaced = chain.find(|it| Arc::ptr_eq(&it.tenant, &self.tenant) && it.has_slot());
        let connections_max = replaced.map_or(settings.connections_max, |_| u32::MAX);
        limiter.admit(connections_max, settings.connect_rate, now)?;
        self.has_slot.store(true, Ordering::Relaxed);
        if let Some(replaced) = replaced {
            replaced.release_slot();
        }
        Ok(())
    }

    fn release_slot(&self) {
        if self.has_slot.swap(false, Ordering::Relaxed) {
            self.tenant.limiter.leave();
        }
    }

    /// Chains another permit, so that the limits of both apply.
    pub(crate) fn chained(mut self, other: Option<Arc<Self>>) -> Self {
        self.chained = other;
        self
    }

    /// Whether any inbound rate limit applies.
    pub(crate) fn is_limited(&self) -> bool {
        let settings = self.tenant.settings();
        let rates = [
            settings.messages_rate,
            settings.bytes_rate,
            settings.subscribes_rate,
        ];
        rates.iter().any(Option::is_some) || self.chained.as_deref().is_some_and(Self::is_limited)
    }

    /// Whether any delivery rate limit applies.
    pub(crate) fn limits_deliveries(&self) -> bool {
        let is_limited = self.tenant.settings().delivery_rates.is_limited();
        is_limited || self.chained.as_deref().is_some_and(Self::limits_deliveries)
    }

    /// Reserves tokens for an inbound packet. Returns when it may proceed, or `None` for
    /// immediately.
    pub(crate) fn reserve(&self, cost: Cost, now: Instant) -> Option<Instant> {
        let (settings, limiter) = (self.tenant.settings(), &self.tenant.limiter);
        let own = limiter.reserve(&settings.inbound_rates(), cost, now);
        let chained = self.chained.as_ref();
        let chained = chained.and_then(|permit| permit.reserve(cost, now));
        own.max(chained)
    }

    /// Like [`Self::reserve`], for a delivery.
    pub(crate) fn reserve_delivery(&self, cost: Cost, now: Instant) -> Option<Instant> {
        let (settings, limiter) = (self.tenant.settings(), &self.tenant.limiter);
        let own = limiter.reserve_delivery(&settings.delivery_rates.into(), cost, now);
        let chained = self.chained.as_ref();
        let chained = chained.and_then(|permit| permit.reserve_delivery(cost, now));
        own.max(chained)
    }

    /// Counts a new subscription. Returns false if the limit is reached.
    pub(crate) fn add_subscription(&self) -> bool {
        if !self.add_own_subscription() {
            return false;
        }
        let is_added = self.chained.as_deref().is_none_or(Self::add_subscription);
        if !is_added {
            let order = Ordering::Relaxed;
            self.subscriptions.fetch_sub(1, order);
            self.tenant.subscriptions.fetch_sub(1, order);
        }
        is_added
    }

    fn add_own_subscription(&self) -> bool {
        let (order, limit) = (Ordering::Relaxed, self.tenant.settings().subscriptions_max);
        let one_more = |count: u32| (count < limit).then(|| count + 1);
        let all = &self.tenant.subscriptions;
        let is_added = all.try_update(order, order, one_more).is_ok();
        self.subscriptions.fetch_add(is_added.into(), order);
        is_added
    }

    /// Sets the client's subscription count without checking the limit.
    pub(crate) fn set_subscriptions(&self, count: usize) {
        self.set_own_subscriptions(count);
        if let Some(chained) = &self.chained {
            chained.set_subscriptions(count);
        }
    }

    fn set_own_subscriptions(&self, count: usize) {
        let order = Ordering::Relaxed;
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let before = self.subscriptions.swap(count, order);
        // Atomic addition wraps, so this also handles a decrease.
        let all = &self.tenant.subscriptions;
        all.fetch_add(count.wrapping_sub(before), order);
    }
}

impl Drop for TenantPermit {
    fn drop(&mut self) {
        self.set_own_subscriptions(0);
        self.release_slot();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn publish(bytes: u64) -> Cost {
        Cost {
            messages: 1,
            subscriptions: 0,
            bytes,
        }
    }

    #[test]
    fn dropping_a_permit_frees_its_slot() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            connections_max: 2,
            ..TenantSettings::default()
        }));
        let permits = [0; 3].map(|_| tenant.admit(Instant::ZERO));
        assert_eq!(permits[2].as_ref().err(), Some(&Refused::Connections));
        assert_eq!(tenant.connections(), 2);
        drop(permits);
        assert_eq!(tenant.connections(), 0);
        let permit = tenant.admit(Instant::ZERO);
        assert!(permit.is_ok_and(|permit| !permit.is_limited()));
    }

    #[test]
    fn clients_above_the_connect_rate_are_refused() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            connect_rate: Some(Rate::per_second(1, 2)),
            ..TenantSettings::default()
        }));
        let arrive = |ms| tenant.admit(Instant::from_millis(ms)).map(drop);
        let refused = Err(Refused::Rate);
        let connected_at = [1000, 1000, 1000, 1900, 2000, 2000].map(arrive);
        assert_eq!(
            connected_at,
            [Ok(()), Ok(()), refused, refused, Ok(()), refused]
        );
    }

    #[test]
    fn subscriptions_are_counted_for_all_and_go_with_their_clients() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            subscriptions_max: 3,
            ..TenantSettings::default()
        }));
        let permits = [0; 2].map(|_| tenant.admit(Instant::ZERO).expect("there is room"));
        // A resumed session exceeds the limit.
        permits[0].set_subscriptions(4);
        assert!(!permits[1].add_subscription());
        permits[0].set_subscriptions(2);
        assert!(permits[1].add_subscription() && !permits[1].add_subscription());
        let [one, other] = permits;
        drop(one);
        assert!(other.add_subscription() && other.add_subscription());
        assert!(!other.add_subscription());
        drop(other);
        assert_eq!(tenant.subscriptions.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn messages_without_a_client_are_refused_until_their_debt_is_paid() {
        let tenant = Tenant::new(TenantSettings {
            messages_rate: Some(Rate::per_second(1, 1)),
            ..TenantSettings::default()
        });
        let admit = |seconds| tenant.admit_messages(3, 10, Instant::from_secs(seconds));
        assert_eq!([10, 10, 12, 13].map(admit), [true, false, false, true]);
        assert_eq!(tenant.unstored(), [6, 0, 20, 0, 0, 0, 6]);
    }

    #[test]
    fn chained_permits_enforce_both_limits() {
        let of = |subscriptions_max, per_second| {
            Arc::new(Tenant::new(TenantSettings {
                subscriptions_max,
                messages_rate: Some(Rate::per_second(per_second, 1)),
                ..TenantSettings::default()
            }))
        };
        let now = Instant::from_millis(1000);
        for tenants in [[of(1, 10), of(2, 5)], [of(2, 5), of(1, 10)]] {
            let [own, other] = tenants
                .each_ref()
                .map(|it| it.admit(now).expect("there is room"));
            let permit = own.chained(Some(Arc::new(other)));
            assert!(permit.is_limited());
            assert!(permit.add_subscription() && !permit.add_subscription());
            let subscriptions = tenants.each_ref();
            let subscriptions = subscriptions.map(|it| it.subscriptions.load(Ordering::Relaxed));
            assert_eq!(subscriptions, [1, 1]);
            assert_eq!(permit.reserve(publish(1), now), None);
            assert_eq!(
                permit.reserve(publish(1), now),
                Some(Instant::from_millis(1200))
            );
            assert!(!tenants[0].is_idle(Instant::from_secs(9)));
            drop(permit);
            for tenant in tenants {
                assert_eq!(tenant.subscriptions.load(Ordering::Relaxed), 0);
                assert!(!tenant.is_idle(now) && tenant.is_idle(Instant::from_secs(9)));
            }
        }
    }

    #[test]
    fn the_later_of_both_rates_says_when_a_packet_passes() {
        let rate = |per_second| Some(Rate::per_second(per_second, 1));
        let tenant = Arc::new(Tenant::new(TenantSettings {
            messages_rate: rate(10),
            bytes_rate: rate(1000),
            ..TenantSettings::default()
        }));
        let now = Instant::from_millis(1000);
        let permits = [0; 2].map(|_| tenant.admit(now).expect("there is room"));
        let after = |ms: u64| Some(Instant::from_millis(1000 + ms));
        assert_eq!(permits[0].reserve(publish(50), now), None);
        assert_eq!(permits[1].reserve(publish(50), now), after(100));
        assert_eq!(permits[0].reserve(publish(500), now), after(200));
        assert_eq!(permits[1].reserve(publish(1), now), after(600));
    }
}
