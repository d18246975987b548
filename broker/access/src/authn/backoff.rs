//! Exponential back-off after failed logins.
//!
//! Failures are counted per user name and per address. Both counts decay, so sustained guessing is
//! limited to one attempt per maximum delay for a user, and [`ADDRESS_FACTOR`] attempts for an address. A
//! user and address that have logged in together get a separate count, so attacks on that user or
//! from that network do not lock it out.
//!
//! An attempt during the delay is neither checked nor counted, so a client that retries in a loop
//! does not extend its own lockout.

use core::net::IpAddr;
use core::time::Duration;

use ipnet::IpNet;
use shard_table::Recent;
use wire_message::{Instant, Seed};

/// How many failures from an address weigh as much as one failure for a user.
const ADDRESS_FACTOR: u32 = 20;

/// Capacity of each of the two tables. Eviction is approximately LRU.
const ENTRIES_MAX: usize = 1 << 16;

/// Maximum number of times the delay doubles.
const DOUBLINGS_MAX: u32 = 16;

/// Login back-off settings. The default disables back-off.
#[derive(Clone, Debug, Default)]
pub struct BackoffSettings {
    /// Number of failures allowed without delay.
    pub free: u32,
    /// The initial delay, doubled by each further failure. Zero disables back-off.
    pub delay: Duration,
    /// The maximum delay, which is also the time in which one failure decays.
    pub delay_max: Duration,
    /// Addresses shared by many clients, such as proxies, which are exempt from the per-address
    /// count.
    pub shared: Vec<IpNet>,
}

/// A login attempt.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    /// The user name or client ID being authenticated.
    pub name: &'a str,
    /// The source address.
    pub address: IpAddr,
}

/// Tracks login delays in bounded memory.
#[derive(Debug)]
pub struct LoginBackoff {
    settings: BackoffSettings,
    seed: Seed,
    /// Failures by user and by address.
    failures: Recent<u64, Record>,
    /// Failures by pair of user and address, for pairs that have logged in successfully.
    trusted: Recent<u64, Record>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// When the failure count will have decayed to zero.
    decayed_at: Instant,
    /// When the next attempt is allowed.
    retry_at: Instant,
}

impl LoginBackoff {
    /// Creates an empty tracker. `seed` must be secret, because names are identified only by their
    /// hashes.
    #[must_use]
    pub fn new(settings: BackoffSettings, seed: Seed) -> Self {
        Self {
            settings,
            seed,
            failures: Recent::new(ENTRIES_MAX, seed),
            trusted: Recent::new(ENTRIES_MAX, seed),
        }
    }

    /// The time until this attempt is allowed; zero if it is allowed now.
    pub fn wait(&mut self, attempt: &Attempt<'_>, now: Instant) -> Duration {
        if self.settings.delay.is_zero() {
            return Duration::ZERO;
        }
        let keys = self.keys(attempt);
        if let Some(record) = self.trusted.find(keys.pair) {
            return record.retry_at.since(now);
        }
        let applicable = [Some(keys.name), keys.address].into_iter().flatten();
        let records = applicable.filter_map(|key| self.failures.find(key).copied());
        let retry_at = records.map(|record| record.retry_at).max();
        retry_at.unwrap_or_default().since(now)
    }

    /// Records a failure for the name and the address.
    pub fn record_failure(&mut self, attempt: &Attempt<'_>, now: Instant) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        if let Some(record) = self.trusted.find(keys.pair) {
            record.add(&self.settings, 1, now);
            return;
        }
        self.count(keys.name, 1, now);
        if let Some(address) = keys.address {
            self.count(address, ADDRESS_FACTOR, now);
        }
    }

    /// Records the same failure for an additional name, without counting the address again.
    pub fn record_additional_failure(&mut self, attempt: &Attempt<'_>, now: Instant) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        match self.trusted.find(keys.pair) {
            Some(record) => record.add(&self.settings, 1, now),
            None => self.count(keys.name, 1, now),
        }
    }

    /// Adds a failure to the record of a name or an address.
    fn count(&mut self, key: u64, divisor: u32, now: Instant) {
        let mut record = self.failures.find(key).copied().unwrap_or_default();
        record.add(&self.settings, divisor, now);
        self.failures.insert(key, record);
    }

    /// Records a successful login.
    pub fn record_success(&mut self, attempt: &Attempt<'_>) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        if self.trusted.find(keys.pair).is_none() {
            self.trusted.insert(keys.pair, Record::default());
        }
    }

    fn keys(&self, attempt: &Attempt<'_>) -> Keys {
        let address = attempt.address.to_canonical();
        let is_shared = self
            .settings
            .shared
            .iter()
            .any(|net| net.contains(&address));
        let address = match address {
            IpAddr::V4(address) => address.to_bits().into(),
            // Count per /64, since one host can use every address in it.
            IpAddr::V6(address) => address.to_bits() >> 64 << 64 | 1 << 63,
        };
        let address = u128::to_be_bytes(address);
        let name = attempt.name.as_bytes();
        Keys {
            name: self.seed.hash(&[&b"n"[..], name].concat()),
            address: (!is_shared).then(|| self.seed.hash(&address)),
            pair: self.seed.hash(&[&b"b"[..], &address, name].concat()),
        }
    }
}

/// The table keys of an attempt.
struct Keys {
    name: u64,
    address: Option<u64>,
    pair: u64,
}

impl Record {
    /// Adds a failure with a weight of `1 / divisor`.
    fn add(&mut self, settings: &BackoffSettings, divisor: u32, now: Instant) {
        let decay_time = settings.delay_max / divisor;
        let counted_max = settings.free + DOUBLINGS_MAX + 1;
        self.decayed_at = self.decayed_at.max(now) + decay_time;
        self.decayed_at = self.decayed_at.min(now + settings.delay_max * counted_max);
        // Round up, so that a partly decayed failure counts in full.
        let left = self.decayed_at.since(now).as_nanos();
        let counted = left.div_ceil(settings.delay_max.as_nanos().max(1));
        let counted = u32::try_from(counted).unwrap_or(u32::MAX);
        let Some(doublings) = counted.checked_sub(settings.free + 1) else {
            return;
        };
        let delay = settings.delay * (1 << doublings.min(DOUBLINGS_MAX));
        self.retry_at = now + delay.min(settings.delay_max);
    }
}

#[cfg(test)]
mod tests;
