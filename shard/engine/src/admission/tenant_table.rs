//! The isolated tenants of a node, by name.

use core::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use wire_message::Seed;

use super::tenant::{Tenant, TenantSettings};
use crate::limits::COUNTED_TENANTS_MAX;

/// The slots that are tried for a tenant.
const PROBES: usize = 256;

type Slot = OnceLock<Box<(Box<str>, Arc<Tenant>)>>;

/// The limits and the usage of each tenant, shared by all shards and the control plane.
///
/// Recovered sessions and messages pass no authentication, so shards find a tenant by its name, without a lock.
pub struct TenantTable {
    /// The limits with which a tenant is added.
    defaults: ArcSwap<TenantSettings>,
    /// An insert-only hash table with linear probing.
    slots: Box<[Slot]>,
}

impl TenantTable {
    /// An empty table.
    #[must_use]
    pub fn new(defaults: TenantSettings) -> Self {
        let slots = core::iter::repeat_with(Slot::new);
        Self {
            defaults: ArcSwap::from_pointee(defaults),
            slots: slots.take(COUNTED_TENANTS_MAX / 3 * 4).collect(),
        }
    }

    /// Changes the limits of the tenants that are added from now on.
    pub fn set_defaults(&self, defaults: TenantSettings) {
        self.defaults.store(Arc::new(defaults));
    }

    /// A tenant that has been added.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Arc<Tenant>> {
        let mut taken = self.probe(name).map_while(OnceLock::get);
        taken.find(|it| &*it.0 == name).map(|it| &it.1)
    }

    /// Finds or adds a tenant; always `None` if the name is invalid, or the table has had no place for it.
    #[must_use]
    pub fn find_or_add(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.find(name).or_else(|| self.add(name))
    }

    fn add(&self, name: &str) -> Option<&Arc<Tenant>> {
        if name.is_empty() || name.contains(|it: char| "/+#:".contains(it) || it.is_control()) {
            return None;
        }
        let new = || Box::new((Box::from(name), self.unlisted()));
        let mut taken = self.probe(name).map(|slot| slot.get_or_init(new));
        taken.find(|it| &*it.0 == name).map(|it| &it.1)
    }

    /// All tenants with their names, in no particular order.
    pub fn all(&self) -> impl Iterator<Item = (&str, &Arc<Tenant>)> {
        let taken = self.slots.iter().filter_map(OnceLock::get);
        taken.map(|it| (&*it.0, &it.1))
    }

    /// A tenant with the default limits that is not in the table.
    pub(crate) fn unlisted(&self) -> Arc<Tenant> {
        Arc::new(Tenant::new(**self.defaults.load()))
    }

    fn probe(&self, name: &str) -> impl Iterator<Item = &Slot> + use<'_> {
        let first = Seed(0).hash(name.as_bytes()) % self.slots.len() as u64;
        let (before, after) = self.slots.split_at(usize::try_from(first).unwrap_or(0));
        after.iter().chain(before).take(PROBES)
    }
}

impl fmt::Debug for TenantTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TenantTable")
            .field("defaults", &self.defaults)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::TenantLevel;

    #[test]
    fn colliding_tenants_never_share_counters() {
        let table = TenantTable {
            defaults: ArcSwap::default(),
            slots: core::iter::repeat_with(Slot::new).take(3).collect(),
        };
        assert!(table.find("a").is_none() && table.find_or_add("a/b").is_none());
        for round in 1..=2 {
            for name in ["a", "b", "c"] {
                let tenant = table.find_or_add(name).expect("there is room");
                tenant.add(TenantLevel::Sessions, 1);
                let found = table.find(name).map(|it| it.level(TenantLevel::Sessions));
                assert_eq!(found, Some(round));
            }
            assert!(table.find_or_add("d").is_none());
        }
        assert_eq!(table.all().count(), 3);
    }
}
