//! Lock-out after failed logins.
//!
//! Failures count for a user name at one address, so that nobody can lock an administrator out from elsewhere.

use core::net::{IpAddr, Ipv6Addr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Mutex;

use broker_control::locked;
use wire_message::Instant;

use crate::auth::keys::hash;

/// Maximum number of tracked pairs of name and address. Full: one is evicted, see [`Failures`].
const ENTRIES_MAX: usize = 4096;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LockoutSettings {
    pub(crate) attempts_max: u16,
    pub(crate) duration: Duration,
}

/// The hash of a name, which may be long, and an address.
pub(crate) type LoginKey = ([u8; 32], Option<IpAddr>);

/// The failed logins under one key. The field order defines the eviction order: unknown user names
/// go first, then the lowest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Failures {
    is_user: bool,
    count: u16,
    until: Instant,
}

/// Recent failed logins on this node.
#[derive(Debug, Default)]
pub(crate) struct Lockout(Mutex<BTreeMap<LoginKey, Failures>>);

/// The key under which failures are counted. IPv6 addresses are grouped by /64, which one host usually owns.
pub(crate) fn login_key(name: &str, address: Option<IpAddr>) -> LoginKey {
    let network = address.map(|address| match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    });
    (hash(name.as_bytes()), network)
}

impl Lockout {
    /// Counts an attempt as failed before it is checked, so that parallel ones gain nothing; false if locked out.
    pub(crate) fn attempt(
        &self,
        login_key: LoginKey,
        is_user: bool,
        settings: LockoutSettings,
        now: Instant,
    ) -> bool {
        let mut all = locked(&self.0);
        all.retain(|_, failures| now < failures.until);
        let count = all.get(&login_key).map_or(0, |failures| failures.count);
        if count >= settings.attempts_max.max(1) {
            return false;
        }
        if count == 0 && all.len() >= ENTRIES_MAX {
            let least = all.iter().min_by_key(|(_, failures)| **failures);
            if let Some(least) = least.map(|(login_key, _)| *login_key) {
                all.remove(&least);
            }
        }
        let (count, until) = (count + 1, now + settings.duration);
        all.insert(
            login_key,
            Failures {
                is_user,
                count,
                until,
            },
        );
        true
    }

    /// Resets the failure count after a successful login.
    pub(crate) fn succeed(&self, login_key: LoginKey) {
        locked(&self.0).remove(&login_key);
    }

    /// Lifts all lock-outs of a user whose password was reset.
    pub(crate) fn unlock(&self, name: &str) {
        let name = hash(name.as_bytes());
        locked(&self.0).retain(|(other, _), _| *other != name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: LockoutSettings = LockoutSettings {
        attempts_max: 2,
        duration: Duration::from_secs(10),
    };

    #[test]
    fn failures_lock_one_name_at_one_network_for_a_while() {
        let lockout = Lockout::default();
        let attempt = |name, address: &str, s| {
            let login_key = login_key(name, address.parse().ok());
            lockout.attempt(login_key, true, SETTINGS, Instant::from_secs(s))
        };
        assert!(attempt("ada", "fd00::1", 0) && attempt("ada", "fd00::2", 1));
        assert!(!attempt("ada", "fd00::3", 10));
        assert!(attempt("bob", "fd00::1", 10) && attempt("ada", "fd01::1", 10));
        assert!(attempt("ada", "fd00::1", 11) && attempt("ada", "fd00::1", 11));
        lockout.unlock("ada");
        assert!(attempt("ada", "fd00::1", 11));
    }

    #[test]
    fn unknown_names_do_not_evict_users() {
        let lockout = Lockout::default();
        let attempt = |name: &str| {
            lockout.attempt(
                login_key(name, None),
                name == "ada",
                SETTINGS,
                Instant::ZERO,
            )
        };
        assert!(attempt("ada") && attempt("ada"));
        for number in 0..=ENTRIES_MAX {
            assert!(attempt(&number.to_string()));
        }
        assert!(!attempt("ada"));
        assert_eq!(locked(&lockout.0).len(), ENTRIES_MAX);
    }
}
