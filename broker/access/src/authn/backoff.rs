//! Wrong passwords make the next attempt wait, longer each time.
//!
//! They are counted for the user, wherever they come from, and for the address, whoever it names. Both
//! counts go down with time, so whoever goes on guessing ends at one guess in each longest delay, and an
//! address at [`SHARE`] of them. A user who was let in from an address before has a count of his own
//! there: strangers who guess at his password, or at others' from his network, don't keep him out.
//!
//! An attempt that comes too early is not looked at, and costs nothing: clients that try again and again
//! don't lock themselves out.

use core::net::IpAddr;
use core::time::Duration;

use ipnet::IpNet;
use shard_table::Recent;
use wire_message::{Instant, Seed};

/// How many users may be wrong at an address before it is treated as one of them.
const SHARE: u32 = 20;

/// Users and addresses that are remembered, of those with wrong passwords and of those without, each. More: who has
/// tried nothing for longest is forgotten.
const REMEMBERED_MAX: usize = 1 << 16;

/// Doublings of the delay at the most.
const DOUBLINGS_MAX: u32 = 16;

/// What wrong passwords cost; by default nothing.
#[derive(Clone, Debug, Default)]
pub struct BackoffSettings {
    /// How many cost nothing.
    pub free: u32,
    /// How long the next attempt has to wait after the first that does; doubled by each further one. Zero: never.
    pub delay: Duration,
    /// The longest that it waits. One wrong password is forgiven in this time.
    pub delay_max: Duration,
    /// Addresses that many clients have in common, as behind a proxy: nothing is counted for them.
    pub shared: Vec<IpNet>,
}

/// Who tries to get in.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    /// By what name.
    pub name: &'a str,
    /// From where.
    pub address: IpAddr,
}

/// Who has to wait for how long. Bounded, whoever tries what.
#[derive(Debug)]
pub struct LoginBackoff {
    settings: BackoffSettings,
    seed: Seed,
    /// Users and addresses with wrong passwords.
    wrong: Recent<u64, Record>,
    /// Users at the addresses where they were let in.
    known: Recent<u64, Record>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// When everything is forgiven.
    clean_at: Instant,
    /// When the next attempt is looked at.
    free_at: Instant,
}

impl LoginBackoff {
    /// Nobody has to wait. `seed` has to be secret: names are kept as their hashes only.
    #[must_use]
    pub fn new(settings: BackoffSettings, seed: Seed) -> Self {
        Self {
            settings,
            seed,
            wrong: Recent::new(REMEMBERED_MAX, seed),
            known: Recent::new(REMEMBERED_MAX, seed),
        }
    }

    /// How long the client has to wait before its password is looked at; zero: it may be now.
    pub fn wait(&mut self, attempt: &Attempt<'_>, now: Instant) -> Duration {
        if self.settings.delay.is_zero() {
            return Duration::ZERO;
        }
        let keys = self.keys(attempt);
        if let Some(record) = self.known.find(keys.both) {
            return record.free_at.since(now);
        }
        let concerned = [Some(keys.name), keys.address].into_iter().flatten();
        let records = concerned.filter_map(|key| self.wrong.find(key).copied());
        let free_at = records.map(|record| record.free_at).max();
        free_at.unwrap_or_default().since(now)
    }

    /// The client's password was wrong.
    pub fn note_wrong(&mut self, attempt: &Attempt<'_>, now: Instant) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        if let Some(record) = self.known.find(keys.both) {
            record.add(&self.settings, 1, now);
            return;
        }
        self.count(keys.name, 1, now);
        if let Some(address) = keys.address {
            self.count(address, SHARE, now);
        }
    }

    /// The same password was wrong for another name as well, and its address is counted already.
    pub fn note_also_wrong(&mut self, attempt: &Attempt<'_>, now: Instant) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        match self.known.find(keys.both) {
            Some(record) => record.add(&self.settings, 1, now),
            None => self.count(keys.name, 1, now),
        }
    }

    fn count(&mut self, key: u64, share: u32, now: Instant) {
        let mut record = self.wrong.find(key).copied().unwrap_or_default();
        record.add(&self.settings, share, now);
        self.wrong.insert(key, record);
    }

    /// The client's password was right.
    pub fn note_right(&mut self, attempt: &Attempt<'_>) {
        if self.settings.delay.is_zero() {
            return;
        }
        let keys = self.keys(attempt);
        if self.known.find(keys.both).is_none() {
            self.known.insert(keys.both, Record::default());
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
            // Whoever has one address has all of its network.
            IpAddr::V6(address) => address.to_bits() >> 64 << 64 | 1 << 63,
        };
        let address = u128::to_be_bytes(address);
        let name = attempt.name.as_bytes();
        Keys {
            name: self.seed.hash(&[&b"n"[..], name].concat()),
            address: (!is_shared).then(|| self.seed.hash(&address)),
            both: self.seed.hash(&[&b"b"[..], &address, name].concat()),
        }
    }
}

/// Under what an attempt is counted.
struct Keys {
    name: u64,
    address: Option<u64>,
    both: u64,
}

impl Record {
    /// Adds a wrong password of somebody who may have `share` times as many as one user.
    fn add(&mut self, settings: &BackoffSettings, share: u32, now: Instant) {
        let each = settings.delay_max / share;
        let counted_max = settings.free + DOUBLINGS_MAX + 1;
        self.clean_at = self.clean_at.max(now) + each;
        self.clean_at = self.clean_at.min(now + settings.delay_max * counted_max);
        // What is forgiven in part counts as a whole.
        let left = self.clean_at.since(now).as_nanos();
        let counted = left.div_ceil(settings.delay_max.as_nanos().max(1));
        let counted = u32::try_from(counted).unwrap_or(u32::MAX);
        let Some(doublings) = counted.checked_sub(settings.free + 1) else {
            return;
        };
        let delay = settings.delay * (1 << doublings.min(DOUBLINGS_MAX));
        self.free_at = now + delay.min(settings.delay_max);
    }
}

#[cfg(test)]
mod tests;
