//! Projects the nodes that each resource needs. Both brokers and both workloads use the same formulas.

use super::series::Line;
use crate::fleet::workload::RECONNECT_EVERY;

/// The largest cluster and node that Skein supports, and its most partitions.
pub(super) const NODES_MAX: u32 = 128;
const SHARDS_MAX: u32 = 128;
const PARTITIONS: u32 = 4096;

/// Copies of a replicated session, one per zone. Also the size of the measured cluster.
pub(super) const REPLICAS: u32 = 3;

/// The workload and the machine size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fleet {
    pub(super) devices: f64,
    pub(super) messages_per_s: f64,
    /// Of one machine.
    pub(super) cores: u32,
    pub(super) memory_bytes: f64,
}

/// The unit costs of one broker under one workload.
#[derive(Clone, Debug, Default)]
pub(super) struct Costs {
    pub(super) title: &'static str,
    pub(super) is_replicated: bool,
    pub(super) keep_alive_s: f64,
    pub(super) shard: Line,
    pub(super) ping_us: f64,
    /// The threads that a larger node has no more of, each with its time over the rate of the node.
    pub(super) serial: Vec<(String, Line)>,
    /// Flushes and compactions per message, for all its copies. `None` if no message is stored.
    pub(super) table_us: Option<[f64; 2]>,
    /// A connected device, on all nodes together.
    pub(super) session_bytes: f64,
    pub(super) socket_bytes: f64,
    /// What every node keeps per device of the cluster.
    pub(super) filter_bytes: f64,
    pub(super) status_bytes: f64,
}

/// The shares of a machine that may be used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    cpu: f64,
    /// Without and with the kernel's sockets.
    broker_memory: f64,
    memory: f64,
    /// The memory must suffice without these nodes.
    spare_nodes: u32,
}

/// For production. With default settings, Skein refuses sessions beyond these shares of the memory.
pub(super) const HEADROOM: Limits = Limits {
    cpu: 0.6,
    broker_memory: 0.8 * 0.75,
    memory: 0.8,
    spare_nodes: 1,
};

/// The utilization that EMQ reported.
pub(super) const AS_PUBLISHED: Limits = Limits {
    cpu: 0.97,
    broker_memory: 0.9,
    memory: 0.9,
    spare_nodes: 0,
};

/// How much more EMQ measured than this model gives for EMQX.
const CPU_ERROR: f64 = 97.0 / 32.5;
const MEMORY_ERROR: f64 = 113.0 / 90.7;

/// [`HEADROOM`], if the model errs as much for Skein.
pub(super) const WITH_ERRORS: Limits = Limits {
    cpu: HEADROOM.cpu / CPU_ERROR,
    broker_memory: HEADROOM.broker_memory / MEMORY_ERROR,
    memory: HEADROOM.memory / MEMORY_ERROR,
    ..HEADROOM
};

/// What a node can run out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Memory,
    Shards,
    SerialThread,
    /// By default one compaction runs at a time, so flushes and compactions each count as one thread.
    Compaction,
}

pub(super) const RESOURCES: [Resource; 4] = [
    Resource::Memory,
    Resource::Shards,
    Resource::SerialThread,
    Resource::Compaction,
];

/// A fleet with one set of costs.
pub(super) struct Projection<'a> {
    pub(super) fleet: Fleet,
    pub(super) costs: &'a Costs,
}

impl Fleet {
    /// Skein's default, which leaves one core in sixteen to other threads.
    pub(super) fn shards(self) -> u32 {
        (self.cores - (self.cores / 16).max(1)).clamp(1, SHARDS_MAX)
    }
}

impl Projection<'_> {
    /// The fewest nodes that have enough of these resources; `None` if no cluster does.
    pub(super) fn nodes(&self, resources: &[Resource], limits: Limits) -> Option<u32> {
        (REPLICAS..=NODES_MAX).find(|&nodes| {
            resources.iter().all(|resource| match resource {
                Resource::Memory => self.free_bytes(nodes, limits) >= 0.0,
                Resource::Shards => self.shard_utilization(nodes) <= limits.cpu,
                Resource::SerialThread => self
                    .busiest_serial(nodes)
                    .is_none_or(|it| it.1 <= limits.cpu),
                Resource::Compaction => {
                    let mut times = self.costs.table_us.into_iter().flatten();
                    times.all(|it| self.node_rate(nodes) * it / 1e6 <= limits.cpu)
                }
            })
        })
    }

    /// Used on each node, the kernel's sockets included.
    pub(super) fn memory_bytes(&self, nodes: u32) -> f64 {
        let own = (self.costs.session_bytes + self.costs.socket_bytes) / f64::from(nodes);
        self.fleet.devices * (own + self.costs.filter_bytes + self.costs.status_bytes)
    }

    /// The retained statuses that fit into the cluster, since every node holds them all.
    pub(super) fn statuses_max(&self, nodes: u32) -> f64 {
        (self.fleet.devices + self.free_bytes(nodes, HEADROOM) / self.costs.status_bytes).max(0.0)
    }

    /// No message is assumed to replace a PINGREQ.
    pub(super) fn pings_per_s(&self) -> f64 {
        self.fleet.devices / self.costs.keep_alive_s
    }

    /// The share of a core that the busiest shard uses.
    pub(super) fn shard_utilization(&self, nodes: u32) -> f64 {
        let share = self.shard_share(nodes);
        let pings = share * self.pings_per_s() * self.costs.ping_us / 1e6;
        self.costs
            .shard
            .utilization(share * self.fleet.messages_per_s)
            + pings
    }

    /// The busiest shard's share of the fleet's work.
    pub(super) fn shard_share(&self, nodes: u32) -> f64 {
        let shards = nodes * self.fleet.shards();
        if !self.costs.is_replicated {
            return 1.0 / f64::from(shards);
        }
        // It leads a whole number of partitions, and more hops leave the node than in the measurement.
        let remote = |nodes: u32| 1.0 - 1.0 / f64::from(nodes);
        let led = f64::from(PARTITIONS.div_ceil(shards)) / f64::from(PARTITIONS);
        led * remote(nodes) / remote(REPLICAS)
    }

    /// The busiest thread other than a shard, and the share of a core that it uses.
    pub(super) fn busiest_serial(&self, nodes: u32) -> Option<(&str, f64)> {
        let (rate, threads) = (self.node_rate(nodes), self.costs.serial.iter());
        let shares = threads.map(|(name, line)| (name.as_str(), line.utilization(rate)));
        shares.max_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// The messages per second of one node's devices.
    pub(super) fn node_rate(&self, nodes: u32) -> f64 {
        let mut share = 1.0 / f64::from(nodes);
        if self.costs.is_replicated {
            // Every node stores the retained will of every reconnect, at the cost of one copy of a message.
            share += 1.0 / f64::from(RECONNECT_EVERY * REPLICAS);
        }
        share * self.fleet.messages_per_s
    }

    fn free_bytes(&self, nodes: u32, limits: Limits) -> f64 {
        let (nodes, machine) = (nodes - limits.spare_nodes, self.fleet.memory_bytes);
        let sockets = self.fleet.devices * self.costs.socket_bytes / f64::from(nodes);
        let usable = (machine * limits.memory).min(machine * limits.broker_memory + sockets);
        usable - self.memory_bytes(nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLEET: Fleet = Fleet {
        devices: 100e6,
        messages_per_s: 1e6,
        cores: 64,
        memory_bytes: 128e9,
    };

    fn costs() -> Costs {
        Costs {
            keep_alive_s: 100.0,
            session_bytes: 1_000.0,
            socket_bytes: 4_000.0,
            status_bytes: 200.0,
            ..Costs::default()
        }
    }

    fn nodes(fleet: Fleet, costs: &Costs, limits: Limits) -> Option<u32> {
        Projection { fleet, costs }.nodes(&RESOURCES, limits)
    }

    #[test]
    fn with_headroom_memory_must_suffice_with_one_node_down() {
        // 500 GB of connections, and 102.4 or 115.2 GB per node of which statuses take 20.
        assert_eq!(nodes(FLEET, &costs(), HEADROOM), Some(8));
        assert_eq!(nodes(FLEET, &costs(), AS_PUBLISHED), Some(6));
    }

    #[test]
    fn no_cluster_fits_if_the_statuses_alone_fill_a_node() {
        let (mut fleet, costs) = (FLEET, &costs());
        fleet.memory_bytes = 32e9;
        assert_eq!(nodes(fleet, costs, HEADROOM), None);
        // Sessions take 1 GB of the broker's 19.2.
        assert!((Projection { fleet, costs }.statuses_max(101) - 91e6).abs() < 1.0);
    }

    #[test]
    fn shards_pay_for_fixed_cost_messages_and_pings() {
        let mut costs = costs();
        (costs.shard.message_us, costs.ping_us) = (300.0, 50.0);
        assert_eq!(nodes(FLEET, &costs, HEADROOM), Some(10));
        costs.shard.fixed_us_per_s = 300_000.0;
        assert_eq!(nodes(FLEET, &costs, HEADROOM), Some(20));
        // A partition takes 12 % of a core, so no shard may lead more than two.
        costs.is_replicated = true;
        assert_eq!(nodes(FLEET, &costs, HEADROOM), Some(35));
    }

    fn serial(name: &str, fixed_us_per_s: f64, message_us: f64) -> (String, Line) {
        let line = Line {
            fixed_us_per_s,
            message_us,
        };
        (name.to_owned(), line)
    }

    #[test]
    fn a_serial_thread_pays_its_fixed_cost_once_at_any_rate() {
        let costs = Costs {
            serial: vec![serial("store", 150_000.0, 5.0)],
            ..costs()
        };
        assert_eq!(nodes(FLEET, &costs, HEADROOM), Some(12));
    }

    #[test]
    fn more_cores_do_not_relieve_a_serial_thread() {
        let costs = Costs {
            is_replicated: true,
            serial: vec![serial("store", 0.0, 12.0), serial("control", 0.0, 1.0)],
            ..costs()
        };
        for cores in [64, 128] {
            assert_eq!(nodes(Fleet { cores, ..FLEET }, &costs, HEADROOM), Some(22));
        }
    }

    #[test]
    fn the_slower_of_flushes_and_compactions_limits_a_node() {
        for table_us in [[12.0, 5.0], [5.0, 12.0]] {
            let costs = Costs {
                is_replicated: true,
                table_us: Some(table_us),
                ..costs()
            };
            let range = [AS_PUBLISHED, HEADROOM, WITH_ERRORS].map(|it| nodes(FLEET, &costs, it));
            assert_eq!(range, [13, 22, 75].map(Some));
        }
    }
}
