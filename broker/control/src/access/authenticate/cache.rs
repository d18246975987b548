//! The results of slow password hashes.
//!
//! A key covers the stored hash, which every login looks up anew. So nothing needs invalidation: the entries of a changed or
//! deleted user are never found again.
//!
//! Only the hashing threads read the cache. If a hit could overtake their queue, an attacker could test any number of
//! passwords while its misses wait there uncounted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use broker_access::Fingerprint;
use shard_table::Recent;
use wire_message::Seed;

use crate::sync::locked;

/// Capacity for verified passwords. Beyond it, one that was not used recently is evicted.
const VERIFIED_MAX: usize = 1 << 18;

/// Capacity for wrong passwords. Beyond it, they evict each other, but never a verified one.
const WRONG_MAX: usize = 1 << 16;

/// Remembers the results of password checks, and lets equal concurrent checks share one hash.
pub(super) struct PasswordCache {
    keeps_verified: bool,
    tables: Mutex<Tables>,
}

struct Tables {
    verified: Recent<Fingerprint, ()>,
    /// The back-off does not limit repetitions of a wrong password, so they must be cheap.
    wrong: Recent<Fingerprint, ()>,
    /// At most one entry for each hashing thread.
    running: BTreeMap<Fingerprint, Arc<OnceLock<bool>>>,
}

impl PasswordCache {
    pub(super) fn new(keeps_verified: bool, seed: Seed) -> Self {
        let tables = Mutex::new(Tables {
            verified: Recent::new(VERIFIED_MAX, seed),
            wrong: Recent::new(WRONG_MAX, seed),
            running: BTreeMap::new(),
        });
        Self {
            keeps_verified,
            tables,
        }
    }

    /// The result of `check`: from the cache, from a thread that is computing it, or else from `hash`.
    pub(super) fn verify(&self, check: Fingerprint, hash: impl FnOnce() -> bool) -> bool {
        let result = {
            let mut tables = locked(&self.tables);
            if tables.verified.find(check).is_some() {
                return true;
            }
            if tables.wrong.find(check).is_some() {
                return false;
            }
            Arc::clone(tables.running.entry(check).or_default())
        };
        *result.get_or_init(|| {
            let is_match = hash();
            let mut tables = locked(&self.tables);
            tables.running.remove(&check);
            if !is_match {
                tables.wrong.insert(check, ());
            } else if self.keeps_verified {
                tables.verified.insert(check, ());
            }
            is_match
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_passwords_are_bounded_and_evict_no_verified_one() {
        let cache = PasswordCache::new(true, Seed(1));
        let check = |number: usize| Fingerprint((number as u128).to_be_bytes());
        for number in 0..WRONG_MAX + 10 {
            assert_eq!(cache.verify(check(number), || number == 0), number == 0);
        }
        assert!(cache.verify(check(0), || panic!("hashed again")));
        let tables = locked(&cache.tables);
        assert_eq!((tables.wrong.len(), tables.running.len()), (WRONG_MAX, 0));
    }
}
