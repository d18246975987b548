//! Projects the nodes that each resource needs, from the busiest measured threads.

use super::measured::{Measured, NODES, SessionCost, TransportCost};
use crate::fleet::sample::Sample;
use crate::fleet::threads::{SHARDS, Threads};
use crate::fleet::workload::RECONNECT_EVERY;

/// The share of a machine's memory at which the broker refuses sessions: 80 % of the default `node.max_memory`.
const BUDGET_SHARE: f64 = 0.8 * 0.75;

/// The share at which it does so with the kernel's sockets included.
const MACHINE_SHARE: f64 = 0.8;

/// Maximum utilization of a thread, and of a machine, in normal operation.
const CPU_SHARE_MAX: f64 = 0.6;

/// The largest cluster and node that the broker supports.
pub(super) const NODES_MAX: u32 = 128;
const SHARDS_MAX: u32 = 128;

/// The most partitions that a cluster can have.
const PARTITIONS: u32 = 4096;

/// The store's one writer thread, and the pool that it waits for.
const WRITER: [&str; 2] = ["store", "store-write"];

/// The workload and the machine size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fleet {
    pub(super) devices: f64,
    pub(super) messages_per_s: f64,
    /// Of one machine.
    pub(super) cores: u32,
    pub(super) memory_bytes: f64,
}

/// What a node can run out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Memory,
    BusiestShard,
    StoreWriter,
    OtherThread,
    AllCores,
}

/// A fleet with one kind of session and one transport.
pub(super) struct Projection<'a> {
    pub(super) fleet: Fleet,
    pub(super) measured: &'a Measured,
    pub(super) session: &'a SessionCost,
    pub(super) transport: TransportCost,
}

impl Fleet {
    /// The broker's default, which leaves one core in sixteen to other threads.
    pub(super) fn shards(self) -> u32 {
        (self.cores - (self.cores / 16).max(1)).clamp(1, SHARDS_MAX)
    }
}

impl Resource {
    pub(super) const ALL: [Self; 5] = [
        Self::Memory,
        Self::BusiestShard,
        Self::StoreWriter,
        Self::OtherThread,
        Self::AllCores,
    ];
}

impl SessionCost {
    /// The time of the store's serial path per stored copy, with large groups; zero if nothing is stored.
    fn writer_us(&self) -> f64 {
        let time = |it: &Sample| {
            WRITER
                .iter()
                .map(|name| it.threads.pool(name).busiest)
                .sum()
        };
        self.saturated.as_ref().map_or(0.0, time)
    }

    /// The name and time of the busiest thread that is neither a shard nor a writer.
    pub(super) fn other_thread(&self) -> (&str, f64) {
        let pools = self.above_idle.pools().into_iter();
        let others = pools.filter(|name| *name != SHARDS && !WRITER.contains(name));
        let times = others.map(|name| {
            let is_store = name.starts_with("store") || name.starts_with("rocksdb");
            let threads = if is_store {
                self.store()
            } else {
                &self.above_idle
            };
            (name, threads.pool(name).busiest)
        });
        times.max_by(|a, b| a.1.total_cmp(&b.1)).unwrap_or_default()
    }

    fn store(&self) -> &Threads {
        self.saturated
            .as_ref()
            .map_or(&self.above_idle, |it| &it.threads)
    }
}

impl Projection<'_> {
    /// The resource that needs the most nodes.
    pub(super) fn limit(&self) -> Resource {
        let nodes = |it: &Resource| self.nodes_for(*it).unwrap_or(u32::MAX);
        Resource::ALL
            .into_iter()
            .rev()
            .max_by_key(nodes)
            .expect("there are resources")
    }

    /// The fewest nodes that have enough of everything; `None` if no cluster does.
    pub(super) fn nodes(&self) -> Option<u32> {
        self.nodes_for(self.limit())
    }

    /// The fewest nodes that have enough of one resource.
    pub(super) fn nodes_for(&self, resource: Resource) -> Option<u32> {
        let (threads, measured_nodes) = (&self.session.paced.threads, f64::from(NODES));
        let cores = f64::from(self.fleet.cores);
        fewest(|nodes| {
            let time_us = match resource {
                Resource::Memory => return self.has_memory(nodes - 1),
                Resource::BusiestShard => self.shard_us(threads.pool(SHARDS).busiest, nodes),
                Resource::StoreWriter => return self.writer_share(nodes) <= CPU_SHARE_MAX,
                Resource::OtherThread => self.session.other_thread().1 * measured_nodes,
                Resource::AllCores => (threads.total() + self.transport.message_us) / cores,
            };
            self.has_time(time_us, nodes)
        })
    }

    /// The nodes if further shards take none of the busiest shard's work beyond the median.
    pub(super) fn nodes_if_serial(&self) -> Option<u32> {
        let shards = self.session.paced.threads.pool(SHARDS);
        let serial_us = (shards.busiest - shards.median) * f64::from(NODES);
        let nodes =
            fewest(|nodes| self.has_time(self.shard_us(shards.median, nodes) + serial_us, nodes))?;
        Some(nodes.max(self.nodes()?))
    }

    /// Used on each node, the kernel's sockets included.
    pub(super) fn memory_bytes(&self, nodes: u32) -> f64 {
        let own = self.session.bytes + self.transport.broker_bytes + self.transport.kernel_bytes;
        let everywhere = self.measured.status_bytes + self.measured.filter_bytes;
        self.fleet.devices * (own / f64::from(nodes) + everywhere)
    }

    /// Client and cluster traffic per node.
    pub(super) fn network_bytes_per_s(&self, nodes: u32) -> f64 {
        self.load_per_s(nodes) * self.session.paced.network_bytes
    }

    /// A projected shard's time per message of its node, from a measured one's per message of its cluster.
    fn shard_us(&self, measured_us: f64, nodes: u32) -> f64 {
        let all = measured_us * f64::from(NODES) * f64::from(self.measured.shards);
        // Clients are placed by partition, and the busiest shard has a whole number of them.
        let partitions = PARTITIONS.div_ceil(nodes * self.fleet.shards());
        (all + self.transport.message_us) * f64::from(partitions * nodes) / f64::from(PARTITIONS)
    }

    /// The writer stores its share of three copies of each message, and the will of every reconnect in the cluster.
    fn writer_share(&self, nodes: u32) -> f64 {
        let copies = self.fleet.messages_per_s * f64::from(NODES) / f64::from(nodes);
        let wills = self.fleet.messages_per_s / f64::from(RECONNECT_EVERY);
        let [_, replicated] = &self.measured.sessions;
        (copies * self.session.writer_us() + wills * replicated.writer_us()) / 1e6
    }

    /// Whether a thread can spend this time on every message of its node.
    fn has_time(&self, time_us: f64, nodes: u32) -> bool {
        self.load_per_s(nodes) * time_us / 1e6 <= CPU_SHARE_MAX
    }

    /// Whether the nodes still accept sessions.
    fn has_memory(&self, nodes: u32) -> bool {
        let (used, machine) = (self.memory_bytes(nodes), self.fleet.memory_bytes);
        let sockets = self.fleet.devices * self.transport.kernel_bytes / f64::from(nodes);
        used <= machine * MACHINE_SHARE && used - sockets <= machine * BUDGET_SHARE
    }

    /// A node's messages, weighted by how many more of their hops leave the node than in the measurement.
    fn load_per_s(&self, nodes: u32) -> f64 {
        let remote = |nodes: u32| 1.0 - 1.0 / f64::from(nodes);
        self.fleet.messages_per_s / f64::from(nodes) * remote(nodes) / remote(NODES.into())
    }
}

fn fewest(fits: impl Fn(u32) -> bool) -> Option<u32> {
    (NODES.into()..=NODES_MAX).find(|nodes| fits(*nodes))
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

    /// Nodes of 16 shards, which take 1 µs each per message of the cluster, and further threads.
    fn measured(more: &[(u32, &str, f64)]) -> Measured {
        let threads = Threads::of(&[&[(1, "shard-0", 1.0), (1, "shard-1", 1.0)], more].concat());
        let mut measured = Measured {
            shards: 16,
            status_bytes: 190.0,
            filter_bytes: 10.0,
            ..Measured::default()
        };
        measured.sessions[1].bytes = 1_000.0;
        measured.sessions[1].paced.threads = threads.clone();
        measured.sessions[1].above_idle = threads;
        measured.sessions[1].saturated = Some(measured.sessions[1].paced.clone());
        measured.transports[0].kernel_bytes = 4_000.0;
        measured
    }

    fn project(fleet: Fleet, measured: &Measured) -> Projection<'_> {
        Projection {
            fleet,
            measured,
            session: &measured.sessions[1],
            transport: measured.transports[0],
        }
    }

    fn outcome(fleet: Fleet, more: &[(u32, &str, f64)]) -> (Resource, Option<u32>) {
        let measured = measured(more);
        let projection = project(fleet, &measured);
        (projection.limit(), projection.nodes())
    }

    #[test]
    fn memory_must_suffice_with_one_node_down() {
        // 500 GB of connections, and 102.4 GB per node of which statuses and filters take 20.
        assert_eq!(outcome(FLEET, &[]), (Resource::Memory, Some(8)));
    }

    #[test]
    fn no_cluster_fits_if_the_statuses_alone_fill_a_node() {
        let fleet = Fleet {
            memory_bytes: 32e9,
            ..FLEET
        };
        assert_eq!(outcome(fleet, &[]), (Resource::Memory, None));
    }

    #[test]
    fn the_busiest_shard_sets_the_size_however_idle_the_others_are() {
        // A partition takes 17 % of a core, so no shard may lead more than three.
        let hot = [(1, "shard-2", 10.0)];
        assert_eq!(outcome(FLEET, &hot), (Resource::BusiestShard, Some(23)));
        assert_eq!(project(FLEET, &measured(&hot)).nodes_if_serial(), Some(69));
    }

    #[test]
    fn more_cores_do_not_relieve_a_single_thread() {
        let writer = [(1, "store", 3.0), (1, "store-write", 1.0)];
        for cores in [64, 128] {
            let fleet = Fleet { cores, ..FLEET };
            assert_eq!(outcome(fleet, &writer), (Resource::StoreWriter, Some(22)));
            assert_eq!(
                outcome(fleet, &[(1, "control", 4.0)]),
                (Resource::OtherThread, Some(29))
            );
        }
    }
}
