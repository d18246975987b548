//! Places among those who watch clients: keys that may change nothing leave some to those that may.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_control::locked;

/// Clients, addresses and topics that one such key can watch at once. More: refused.
const KEY_PLACES_MAX: usize = 4;

/// The same for all of them together, which is half of all that can be watched. More: refused.
const PLACES_MAX: usize = 8;

/// Who has how many places, by the names of keys. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatchSlots(Arc<Mutex<BTreeMap<Box<str>, usize>>>);

/// A place that is free again when this goes.
#[derive(Debug)]
pub(crate) struct WatchSlot {
    of: WatchSlots,
    key: Box<str>,
}

impl WatchSlots {
    /// A place for a key; `None`: it has as many as it can have, or there is none left.
    pub(crate) fn take(&self, key: &str) -> Option<WatchSlot> {
        let mut taken = locked(&self.0);
        let own = taken.get(key).copied().unwrap_or(0);
        if own >= KEY_PLACES_MAX || taken.values().sum::<usize>() >= PLACES_MAX {
            return None;
        }
        taken.insert(key.into(), own + 1);
        Some(WatchSlot {
            of: self.clone(),
            key: key.into(),
        })
    }
}

impl Drop for WatchSlot {
    fn drop(&mut self) {
        let mut taken = locked(&self.of.0);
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

    #[test]
    fn nobody_takes_all_places_and_each_is_free_again() {
        let places = WatchSlots::default();
        let many = |key| {
            let all: Vec<_> = (0..20).map_while(|_| places.take(key)).collect();
            all
        };
        let ann = many("ann");
        let bob = many("bob");
        assert_eq!((ann.len(), bob.len(), many("cid").len()), (4, 4, 0));
        drop(ann);
        assert_eq!(many("cid").len(), 4);
        drop(bob);
        assert!(locked(&places.0).is_empty());
    }
}
