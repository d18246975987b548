//! How much of each limited resource a node uses.

use core::fmt;

use broker_config::Config;
use shard_runtime::{BoundListener, StoreMetrics};

use super::snapshot::ShardMetrics;

/// A resource that can run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Connections, against the open file limit or a listener's `max_connections`.
    Connections,
    /// Bytes of memory, against the memory budget.
    Memory,
    /// Bytes of the store's tables, against the disk budget.
    Disk,
    /// Bytes of the session queues on disk, against `store.max_waiting_bytes`.
    Queues,
    /// Bytes of an action's buffer, against its `max_buffer_bytes`.
    Buffer,
}

impl Resource {
    /// The machine-readable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Memory => "memory",
            Self::Disk => "disk",
            Self::Queues => "queues",
            Self::Buffer => "buffer",
        }
    }
}

/// The used part of a resource, and its limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceUsage {
    /// What is measured.
    pub resource: Resource,
    /// The amount in use.
    pub used: u64,
    /// `None` if it is unlimited.
    pub limit: Option<u64>,
    /// The listener, shard or action whose limit this is.
    pub subject: Option<String>,
}

impl ResourceUsage {
    pub(crate) const fn new(resource: Resource, used: u64, limit: Option<u64>) -> Self {
        Self {
            resource,
            used,
            limit,
            subject: None,
        }
    }

    /// The used share of the limit, rounded down. A limit of zero is used up.
    #[must_use]
    pub fn percent(&self) -> Option<u64> {
        let share = self.used.saturating_mul(100).checked_div(self.limit?);
        Some(share.unwrap_or(100))
    }

    /// The usage of the connection limit that is nearest to being reached. `max` is what the open file limit allows.
    pub(crate) fn of_connections(
        (all, max): (u64, u64),
        listeners: &[BoundListener],
        config: Option<&Config>,
    ) -> Option<Self> {
        let connections = |it: &BoundListener| u64::from(it.limiter.connections());
        // QUIC connections need no file descriptors.
        let quic = listeners.iter().filter(|it| it.name.starts_with("quic:"));
        let sockets = all.saturating_sub(quic.map(connections).sum());
        let limited = listeners.iter().filter_map(|listener| {
            let mut configured = config?.listening().filter(|it| it.gateway.is_none());
            let configured = configured.find(|it| it.to_string() == *listener.name)?;
            let limit = configured.config.max_connections.finite()?.into();
            Some(Self {
                subject: Some(listener.name.to_string()),
                ..Self::new(Resource::Connections, connections(listener), Some(limit))
            })
        });
        fullest(limited.chain([Self::new(Resource::Connections, sockets, Some(max))]))
    }

    /// The session queues of all shards; `None` without a limit.
    pub(crate) fn of_queues(shards: &[Option<ShardMetrics>]) -> Option<Self> {
        let gauges = shards.iter().flatten().map(|it| &it.gauges);
        let used = gauges.clone().map(|it| it.waiting_bytes).sum();
        let limit = gauges.map(|it| it.waiting_limit_bytes).sum();
        (limit > 0).then(|| Self::new(Resource::Queues, used, Some(limit)))
    }

    /// The usage of the disk budget; `None` if the disk cannot be read.
    pub(crate) fn of_disk(store: &StoreMetrics) -> Option<Self> {
        let space = store.space.as_ref()?;
        let on_disk = space.tables_bytes.saturating_add(space.free_bytes);
        // The store does not measure its budget while the disk is so full that writes pause.
        let measured = Some(store.budget_bytes).filter(|it| *it > 0);
        let limit = on_disk.saturating_sub(space.reserve_bytes);
        let limit = limit.min(measured.unwrap_or(u64::MAX));
        Some(Self::new(Resource::Disk, space.tables_bytes, Some(limit)))
    }
}

/// Such as `1.5 GiB of 6.0 GiB (25%)`, followed by the subject.
impl fmt::Display for ResourceUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let amount = |value: u64| {
            if self.resource == Resource::Connections {
                value.to_string()
            } else {
                format_bytes(value)
            }
        };
        let used = amount(self.used);
        match self.limit.zip(self.percent()) {
            None => write!(f, "{used}, no limit")?,
            Some((0, _)) => write!(f, "{used}, no room left")?,
            Some((limit, percent)) => write!(f, "{used} of {} ({percent}%)", amount(limit))?,
        }
        self.subject.iter().try_for_each(|it| write!(f, ", {it}"))
    }
}

/// The messages that wait for the actions of bridges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BridgeBacklog {
    /// Messages that no target has confirmed yet.
    pub messages: u64,
    /// The usage of the fullest buffer; `None` without actions.
    pub fullest: Option<ResourceUsage>,
}

impl BridgeBacklog {
    /// Adds the buffer of `action`.
    pub fn add(&mut self, action: &str, messages: u64, bytes: u64, bytes_max: u64) {
        let usage = ResourceUsage {
            subject: Some(action.to_owned()),
            ..ResourceUsage::new(Resource::Buffer, bytes, Some(bytes_max))
        };
        self.messages += messages;
        self.fullest = fullest(self.fullest.take().into_iter().chain([usage]));
    }
}

/// The one that uses the largest share of its limit. Among equals, it is the one with the lowest limit.
fn fullest(all: impl Iterator<Item = ResourceUsage>) -> Option<ResourceUsage> {
    let limit = |it: &ResourceUsage| u128::from(it.limit.unwrap_or(u64::MAX));
    let scaled = |a: &ResourceUsage, b: &ResourceUsage| u128::from(a.used) * limit(b);
    all.max_by(|a, b| (scaled(a, b), limit(b)).cmp(&(scaled(b, a), limit(a))))
}

/// Formats a size in binary units, rounded down, such as `1.5 GiB`.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10).min(4);
    let unit = ["B", "KiB", "MiB", "GiB", "TiB"][power as usize];
    if power == 0 {
        return format!("{bytes} {unit}");
    }
    let tenths = (u128::from(bytes) * 10) >> (10 * power);
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use shard_runtime::StoreSpace;

    use super::*;

    #[test]
    fn the_disk_limit_is_the_budget_or_what_the_reserve_leaves() {
        for (tables_mib, free_mib, budget_mib, expected) in [
            (1536, 5632, 6144, "1.5 GiB of 6.0 GiB (25%)"),
            (32, 5632, 64, "32.0 MiB of 64.0 MiB (50%)"),
            (0, 704, 0, "0 B, no room left"),
            // Another program has filled the disk since the budget was measured.
            (1124, 400, 6144, "1.0 GiB of 500.0 MiB (224%)"),
        ] {
            let store = StoreMetrics {
                budget_bytes: budget_mib << 20,
                space: Some(StoreSpace {
                    tables_bytes: tables_mib << 20,
                    free_bytes: free_mib << 20,
                    reserve_bytes: 1 << 30,
                    ..StoreSpace::default()
                }),
                ..StoreMetrics::default()
            };
            let usage = ResourceUsage::of_disk(&store).unwrap();
            assert_eq!(usage.to_string(), expected);
        }
    }

    #[test]
    fn a_backlog_sums_messages_and_keeps_the_fullest_buffer() {
        let mut backlog = BridgeBacklog::default();
        backlog.add("http:large", 30, 900, 1_000_000);
        backlog.add("http:small", 2, 100, 1000);
        backlog.add("http:empty", 0, 0, 10);
        assert_eq!(backlog.messages, 32);
        let fullest = backlog.fullest.unwrap().to_string();
        assert_eq!(fullest, "100 B of 1000 B (10%), http:small");
    }
}
