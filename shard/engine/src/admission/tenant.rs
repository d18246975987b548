//! Limits that the clients of one tenant or zone share across all shards.

use core::sync::atomic::{AtomicU32, Ordering};
use std::sync::Arc;

use shard_session::Rate;
use wire_message::Instant;

use super::connection_limiter::{ConnectionLimiter, Cost, DeliveryRates, Rates, Refused};

/// Limits of each tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantSettings {
    /// Clients that are connected at the most. More: told 0x97, Quota exceeded.
    pub connections_max: u32,
    /// New connections. More: told 0x9F, Connection rate exceeded.
    pub connect_rate: Option<Rate>,
    /// Messages that all of them may publish. More: they are not read for a while.
    pub messages_rate: Option<Rate>,
    /// Bytes that all of them may send. More: they are not read for a while.
    pub bytes_rate: Option<Rate>,
    /// Subscriptions that all of them may ask for. More: they are not read for a while.
    pub subscribes_rate: Option<Rate>,
    /// Messages that all of them may get. More: they wait in the sessions' queues.
    pub delivery_rates: DeliveryRates,
    /// Subscriptions of all who are connected. More: told 0x97; those of a session that a client comes back to stay.
    pub subscriptions_max: u32,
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
        }
    }
}

/// The clients of one tenant, counted by all shards together, of which none waits for another.
#[derive(Debug, Default)]
pub struct Tenant {
    settings: TenantSettings,
    limiter: ConnectionLimiter,
    subscriptions: AtomicU32,
}

/// A client's connection slot in its tenant. It is free again when this is dropped.
#[derive(Debug)]
pub struct TenantPermit {
    tenant: Arc<Tenant>,
    /// Of this client.
    subscriptions: AtomicU32,
    /// Its place among others, with whom it shares other limits.
    beside: Option<Arc<Self>>,
}

impl Tenant {
    /// A tenant without clients.
    #[must_use]
    pub fn new(settings: TenantSettings) -> Self {
        Self {
            settings,
            ..Self::default()
        }
    }

    /// Clients that have a place now.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.limiter.connections()
    }

    /// Whether it has no clients, and is as if it never had any.
    #[must_use]
    pub fn is_idle(&self, now: Instant) -> bool {
        self.limiter.is_idle(now)
    }

    /// A place for another client.
    ///
    /// # Errors
    ///
    /// [`Refused::Connections`] if all are taken, [`Refused::Rate`] if too many come at once.
    pub fn admit(self: &Arc<Self>, now: Instant) -> Result<TenantPermit, Refused> {
        let settings = &self.settings;
        let admitted = self
            .limiter
            .admit(settings.connections_max, settings.connect_rate, now);
        admitted.map(|()| TenantPermit {
            tenant: Arc::clone(self),
            subscriptions: AtomicU32::new(0),
            beside: None,
        })
    }
}

impl TenantPermit {
    /// The same for a client that has a place among others, too. The limits of both hold.
    pub(crate) fn beside(mut self, other: Option<Arc<Self>>) -> Self {
        self.beside = other;
        self
    }

    /// Whether there are rates to be kept by what clients send.
    pub(crate) fn is_limited(&self) -> bool {
        let settings = &self.tenant.settings;
        let rates = [
            settings.messages_rate,
            settings.bytes_rate,
            settings.subscribes_rate,
        ];
        rates.iter().any(Option::is_some) || self.beside.as_deref().is_some_and(Self::is_limited)
    }

    /// Whether there are rates to be kept by what clients get.
    pub(crate) fn limits_deliveries(&self) -> bool {
        let is_limited = self.tenant.settings.delivery_rates.is_limited();
        is_limited || self.beside.as_deref().is_some_and(Self::limits_deliveries)
    }

    /// Pays for a packet, and says when it may pass; `None`: now.
    pub(crate) fn reserve(&self, cost: Cost, now: Instant) -> Option<Instant> {
        let Tenant {
            settings, limiter, ..
        } = &*self.tenant;
        let rates = Rates {
            messages: settings.messages_rate,
            subscriptions: settings.subscribes_rate,
            bytes: settings.bytes_rate,
        };
        let own = limiter.reserve(&rates, cost, now);
        let beside = self.beside.as_ref();
        let beside = beside.and_then(|permit| permit.reserve(cost, now));
        own.max(beside)
    }

    /// The same for a message to the client.
    pub(crate) fn reserve_delivery(&self, cost: Cost, now: Instant) -> Option<Instant> {
        let Tenant {
            settings, limiter, ..
        } = &*self.tenant;
        let own = limiter.reserve_delivery(&settings.delivery_rates.into(), cost, now);
        let beside = self.beside.as_ref();
        let beside = beside.and_then(|permit| permit.reserve_delivery(cost, now));
        own.max(beside)
    }

    /// Counts another subscription in; false if the tenant has as many as it may.
    pub(crate) fn add_subscription(&self) -> bool {
        if !self.add_own_subscription() {
            return false;
        }
        let is_added = self.beside.as_deref().is_none_or(Self::add_subscription);
        if !is_added {
            let order = Ordering::Relaxed;
            self.subscriptions.fetch_sub(1, order);
            self.tenant.subscriptions.fetch_sub(1, order);
        }
        is_added
    }

    fn add_own_subscription(&self) -> bool {
        let (order, limit) = (Ordering::Relaxed, self.tenant.settings.subscriptions_max);
        let one_more = |count: u32| (count < limit).then(|| count + 1);
        let all = &self.tenant.subscriptions;
        let is_added = all.fetch_update(order, order, one_more).is_ok();
        self.subscriptions.fetch_add(is_added.into(), order);
        is_added
    }

    /// Says how many subscriptions the client has now, whether they were counted or not.
    pub(crate) fn set_subscriptions(&self, count: usize) {
        self.set_own_subscriptions(count);
        if let Some(beside) = &self.beside {
            beside.set_subscriptions(count);
        }
    }

    fn set_own_subscriptions(&self, count: usize) {
        let order = Ordering::Relaxed;
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let before = self.subscriptions.swap(count, order);
        // Atomic numbers wrap, so that this takes away as well.
        let all = &self.tenant.subscriptions;
        all.fetch_add(count.wrapping_sub(before), order);
    }
}

impl Drop for TenantPermit {
    fn drop(&mut self) {
        self.set_own_subscriptions(0);
        self.tenant.limiter.leave();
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
    fn a_place_is_free_again_when_its_client_is_gone() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            connections_max: 2,
            ..TenantSettings::default()
        }));
        let seats = [0; 3].map(|_| tenant.admit(Instant::ZERO));
        assert_eq!(seats[2].as_ref().err(), Some(&Refused::Connections));
        assert_eq!(tenant.connections(), 2);
        drop(seats);
        assert_eq!(tenant.connections(), 0);
        let permit = tenant.admit(Instant::ZERO);
        assert!(permit.is_ok_and(|permit| !permit.is_limited()));
    }

    #[test]
    fn clients_that_come_too_fast_have_no_place() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            connect_rate: Some(Rate::per_second(1, 2)),
            ..TenantSettings::default()
        }));
        let arrive = |ms| tenant.admit(Instant::from_millis(ms)).map(drop);
        let refused = Err(Refused::Rate);
        let came = [1000, 1000, 1000, 1900, 2000, 2000].map(arrive);
        assert_eq!(came, [Ok(()), Ok(()), refused, refused, Ok(()), refused]);
    }

    #[test]
    fn subscriptions_are_counted_for_all_and_go_with_their_clients() {
        let tenant = Arc::new(Tenant::new(TenantSettings {
            subscriptions_max: 3,
            ..TenantSettings::default()
        }));
        let seats = [0; 2].map(|_| tenant.admit(Instant::ZERO).expect("there is room"));
        // One comes back to more than there may be.
        seats[0].set_subscriptions(4);
        assert!(!seats[1].add_subscription());
        seats[0].set_subscriptions(2);
        assert!(seats[1].add_subscription() && !seats[1].add_subscription());
        let [one, other] = seats;
        drop(one);
        assert!(other.add_subscription() && other.add_subscription());
        assert!(!other.add_subscription());
        drop(other);
        assert_eq!(tenant.subscriptions.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn who_has_two_places_keeps_the_limits_of_both() {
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
            let permit = own.beside(Some(Arc::new(other)));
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
        let seats = [0; 2].map(|_| tenant.admit(now).expect("there is room"));
        let after = |ms: u64| Some(Instant::from_millis(1000 + ms));
        assert_eq!(seats[0].reserve(publish(50), now), None);
        assert_eq!(seats[1].reserve(publish(50), now), after(100));
        assert_eq!(seats[0].reserve(publish(500), now), after(200));
        assert_eq!(seats[1].reserve(publish(1), now), after(600));
    }
}
