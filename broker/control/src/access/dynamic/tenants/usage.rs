//! Reading, storing and summing what tenants use.

use core::cmp::Reverse;
use core::iter::zip;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shard_engine::{Tenant, TenantLevel, TenantLevels, TenantTotals};

use super::{Index, Row, TenantStore};
use crate::sync::{locked, read_locked, write_locked};

const NOTHING: TenantTotals = [0; 7];

/// A tenant's usage as one node knows it, or as several do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct TenantUsage {
    /// What it has now.
    pub levels: TenantLevels,
    /// What it has used, by writer.
    totals: BTreeMap<Box<str>, TenantTotals>,
}

impl TenantUsage {
    /// What it has used on all nodes.
    #[must_use]
    pub fn totals(&self) -> TenantTotals {
        self.totals.values().copied().fold(NOTHING, sum)
    }

    /// Adds what another node knows.
    pub(crate) fn merge(&mut self, other: Self) {
        let mut levels = sum(self.levels, other.levels);
        // Every node has a copy of the retained messages.
        for level in [TenantLevel::RetainedMessages, TenantLevel::RetainedBytes] {
            let index = level as usize;
            levels[index] = self.levels[index].max(other.levels[index]);
        }
        self.levels = levels;
        for (writer, totals) in other.totals {
            // A total only grows, so the larger is the later.
            let known = self.totals.entry(writer).or_default();
            *known = totals.max(*known);
        }
    }
}

impl TenantStore {
    /// What this node knows of the usage of these tenants.
    pub(crate) fn usage(&self, names: &[Box<str>]) -> Vec<TenantUsage> {
        let (index, writer) = (read_locked(&self.index), self.writer());
        let of_tenant = |name: &str| {
            let mut totals = index.listed.get(name).cloned().unwrap_or_default();
            let (levels, own) = self.on_node(&index, name, &writer);
            totals.insert(writer.clone(), own);
            TenantUsage { levels, totals }
        };
        names.iter().map(|name| of_tenant(name)).collect()
    }

    /// The usage on this node of the `count` tenants with the most messages there.
    pub(crate) fn busiest(&self, count: usize) -> Vec<(Box<str>, TenantLevels, TenantTotals)> {
        let (index, writer) = (read_locked(&self.index), self.writer());
        let names = index.listed.keys();
        let mut all: Vec<_> = names
            .map(|name| (name, self.on_node(&index, name, &writer)))
            .collect();
        all.sort_by_key(|(_, (_, [received, sent, ..]))| Reverse(received + sent));
        let first = all.into_iter().take(count);
        first
            .map(|(name, (levels, totals))| (name.clone(), levels, totals))
            .collect()
    }

    /// Lists the tenants that have appeared on this node, and returns whether there are any.
    pub(crate) fn list_new(&self) -> bool {
        let (mut index, mut has_new) = (write_locked(&self.index), false);
        for (name, tenant) in self.table.all() {
            let is_used = || tenant.unstored() != NOTHING || tenant.levels() != NOTHING;
            if !index.listed.contains_key(name) && !index.is_gone(name) && is_used() {
                index.listed.insert(name.into(), BTreeMap::new());
                has_new = true;
            }
        }
        has_new
    }

    /// Stores the totals that have grown, and deletes those of removed tenants. After an error, the next call stores them.
    pub(crate) fn store_totals(&self) -> io::Result<()> {
        let _guard = locked(&self.write_lock);
        let (mut rows, mut stored) = (Vec::<Row>::new(), Vec::new());
        let (index, writer) = (read_locked(&self.index), self.writer());
        for (name, tenant) in self.table.all() {
            let (writers, unstored) = (index.listed.get(name), tenant.unstored());
            if index.is_gone(name) {
                let writers = writers.into_iter().flat_map(BTreeMap::keys);
                rows.extend(writers.map(|writer| (format!("{name}/{writer}"), None)));
            } else if unstored != NOTHING {
                let before = writers.and_then(|it| it.get(&writer)).copied();
                let totals = serde_json::to_vec(&sum(before.unwrap_or_default(), unstored))?;
                rows.push((format!("{name}/{writer}"), Some(totals)));
            }
            stored.extend((unstored != NOTHING).then_some((tenant, unstored)));
        }
        drop(index);
        self.write(&rows, || {
            for (tenant, totals) in stored {
                tenant.mark_stored(totals);
            }
        })
    }

    /// The tenants whose delayed messages are limited.
    pub(crate) fn with_delayed_limit(&self) -> Vec<(&str, &Arc<Tenant>)> {
        let all = self.table.all();
        all.filter(|(_, it)| it.limits_delayed()).collect()
    }

    /// This node's delayed messages of each of those that has any.
    pub(crate) fn limited_delayed(&self) -> BTreeMap<Box<str>, u64> {
        let mut counts = BTreeMap::new();
        for (name, tenant) in self.with_delayed_limit() {
            let count = tenant.levels()[TenantLevel::DelayedMessages as usize];
            counts.extend((count > 0).then(|| (Box::<str>::from(name), count)));
        }
        counts
    }

    /// A tenant's levels and totals on this node.
    fn on_node(&self, index: &Index, name: &str, writer: &str) -> (TenantLevels, TenantTotals) {
        let stored = index.listed.get(name).and_then(|it| it.get(writer));
        let stored = stored.copied().unwrap_or_default();
        let tenant = self.table.find(name);
        tenant.map_or((NOTHING, stored), |it| {
            (it.levels(), sum(stored, it.unstored()))
        })
    }

    /// Identifies this node's totals. It is the ID of its change log, so a restored directory starts new ones.
    fn writer(&self) -> Box<str> {
        format!("{:032x}", u128::from_be_bytes(self.map.log())).into()
    }
}

fn sum(mut one: [u64; 7], other: [u64; 7]) -> [u64; 7] {
    for (total, more) in zip(&mut one, other) {
        *total = total.saturating_add(more);
    }
    one
}
