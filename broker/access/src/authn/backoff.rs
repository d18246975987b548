//! Exponential back-off after failed logins.
//!
//! Failures are counted per user name and per address. Both counts decay, so sustained guessing is
//! limited to one attempt per maximum delay for a user, and [`ADDRESS_FACTOR`] attempts for an address. A
//! user and address that have logged in together get a separate count, so attacks on that user or
//! from that network do not lock it out.
//!
//! An attempt during the delay is neither checked nor counted, so a client that retries in a loop
//! does not extend its own lockout. Neither does a device that repeats an outdated password lock
//! out the others of its user: see [`LoginBackoff::is_new_guess`].

use core::net::IpAddr;
use core::time::Duration;

use ipnet::IpNet;
use shard_table::Recent;
use wire_message::{Instant, Seed};

use super::fingerprint::Fingerprint;

/// How many failures from an address weigh as much as one failure for a user.
const ADDRESS_FACTOR: u32 = 20;

/// Capacity of each table. Eviction is approximately LRU.
const ENTRIES_MAX: usize = 1 << 16;

/// Maximum number of times the delay doubles.
const DOUBLINGS_MAX: u32 = 16;

/// For how many maximum delays a guess is remembered. A backend can change a password unnoticed,
/// so an attacker must not collect ever more guesses that are free to repeat.
const GUESS_LIFETIME_FACTOR: u32 = 60;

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
    /// Wrong guesses, with the time from which they count again.
    guesses: Recent<Fingerprint, Instant>,
    /// The keys of all current [`Reservation`]s.
    reserved: Vec<u64>,
}

/// The permission to run one password check. Pass it to [`LoginBackoff::release`].
#[derive(Debug, Default)]
pub struct Reservation(Vec<u64>);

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
            guesses: Recent::new(ENTRIES_MAX, seed),
            reserved: Vec::new(),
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

    /// Reserves a check for one login under all of its names. `None` if running checks would start
    /// a delay for it by failing, so that parallel checks allow no more guesses than serial ones.
    pub fn reserve(&mut self, attempts: &[Attempt<'_>], now: Instant) -> Option<Reservation> {
        let mut reservation = Reservation::default();
        for attempt in attempts {
            let keys = self.keys(attempt);
            let (table, counts) = if self.trusted.find(keys.pair).is_some() {
                (&mut self.trusted, [Some((keys.pair, 1)), None])
            } else {
                let address = keys.address.map(|key| (key, ADDRESS_FACTOR));
                (&mut self.failures, [Some((keys.name, 1)), address])
            };
            for (key, divisor) in counts.into_iter().flatten() {
                let mut record = table.find(key).copied().unwrap_or_default();
                for _ in self.reserved.iter().filter(|reserved| **reserved == key) {
                    record.add(&self.settings, divisor, now);
                    if record.retry_at > now {
                        return None;
                    }
                }
            }
            // The pair may become trusted while the check runs, so all keys are reserved.
            reservation.0.extend([keys.name, keys.pair]);
            reservation.0.extend(keys.address);
        }
        self.reserved.extend(&reservation.0);
        Some(reservation)
    }

    /// Ends a check, after its result has been recorded.
    pub fn release(&mut self, reservation: Reservation) {
        for key in reservation.0 {
            if let Some(index) = self.reserved.iter().position(|reserved| *reserved == key) {
                self.reserved.swap_remove(index);
            }
        }
    }

    /// Remembers a wrong guess, and returns whether it counts as a failure. A repetition does not,
    /// because it reveals nothing. `guess` must cover the password and all that selects the account.
    pub fn is_new_guess(&mut self, guess: Fingerprint, now: Instant) -> bool {
        let is_known = self.guesses.find(guess).is_some_and(|until| now < *until);
        if !is_known {
            let lifetime = self.settings.delay_max * GUESS_LIFETIME_FACTOR;
            self.guesses.insert(guess, now + lifetime);
        }
        !is_known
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
