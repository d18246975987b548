//! Limits on the concurrent streams and waiting requests of viewers and tenants, which reserve capacity for others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_control::locked;

use super::keys::Caller;

/// Maximum number of streams per viewer. More are rejected.
const SLOTS_PER_KEY_MAX: usize = 4;

/// Maximum for all viewers together, half of the broker's capacity. More are rejected.
const SLOTS_MAX: usize = 8;

/// The name under which all callers without a tenant hold their share.
const OPERATOR: &str = "";

/// The number of slots in use, by caller name. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatchSlots(Arc<Mutex<BTreeMap<Box<str>, usize>>>);

/// A slot that is released on drop.
#[derive(Debug)]
pub(crate) struct WatchSlot {
    pool: WatchSlots,
    key: Box<str>,
}

impl WatchSlots {
    /// Acquires a slot; `None` if either limit is reached.
    pub(crate) fn take(&self, key: &str) -> Option<WatchSlot> {
        self.take_within(key, SLOTS_PER_KEY_MAX, SLOTS_MAX, 0)
    }

    /// Acquires one of `all_max` slots, of which the keys of one tenant get a quarter. Another quarter is kept for the operator.
    pub(crate) fn take_share(&self, caller: &Caller, all_max: usize) -> Option<WatchSlot> {
        match &caller.tenant {
            Some(tenant) => self.take_within(tenant, all_max / 4, all_max, all_max / 4),
            None => self.take_within(OPERATOR, all_max, all_max, 0),
        }
    }

    /// `reserved` of the `all_max` slots count as the operator's, even if it uses fewer.
    fn take_within(
        &self,
        key: &str,
        own_max: usize,
        all_max: usize,
        reserved: usize,
    ) -> Option<WatchSlot> {
        let mut taken = locked(&self.0);
        let own = taken.get(key).copied().unwrap_or(0);
        let unused = reserved.saturating_sub(taken.get(OPERATOR).copied().unwrap_or(0));
        if own >= own_max || taken.values().sum::<usize>() + unused >= all_max {
            return None;
        }
        taken.insert(key.into(), own + 1);
        Some(WatchSlot {
            pool: self.clone(),
            key: key.into(),
        })
    }
}

impl Drop for WatchSlot {
    fn drop(&mut self) {
        let mut taken = locked(&self.pool.0);
        if let Some(own) = taken.get_mut(&self.key) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Role;

    #[test]
    fn tenants_leave_a_quarter_to_the_operator() {
        let slots = WatchSlots::default();
        let many = |tenant: Option<&str>| {
            let mut caller = Caller::user("ann", Role::Administrator, [1; 32]);
            caller.tenant = tenant.map(Box::from);
            let all: Vec<_> = (0..20)
                .map_while(|_| slots.take_share(&caller, 16))
                .collect();
            all
        };
        let held = [Some("a"), Some("b"), Some("c"), Some("d"), None].map(many);
        assert_eq!(held.each_ref().map(Vec::len), [4, 4, 4, 0, 4]);
    }

    #[test]
    fn slots_are_limited_and_released_on_drop() {
        let slots = WatchSlots::default();
        let many = |key| {
            let all: Vec<_> = (0..20).map_while(|_| slots.take(key)).collect();
            all
        };
        let ann = many("ann");
        let bob = many("bob");
        assert_eq!((ann.len(), bob.len(), many("cid").len()), (4, 4, 0));
        drop(ann);
        assert_eq!(many("cid").len(), 4);
        drop(bob);
        assert!(locked(&slots.0).is_empty());
    }
}
