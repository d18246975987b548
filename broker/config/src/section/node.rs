//! `node`: this process.

use crate::field::section;
use crate::value::{Auto, ByteCount, CpuList, Limit, NodeIo, NodeRole};

section! {
    /// This process.
    pub struct NodeConfig {
        /// Node name, as shown in `$SYS` topics and `/status`.
        name: String = "skein@127.0.0.1",
        /// Data directory. If missing, it is created with access for the broker's user only.
        data_dir: String = "data",
        /// This node's share of a cluster's partitions, relative to other nodes: weight 3 means three times as many as weight 1. It is
        /// also its share of the connections after `skein cluster rebalance`.
        weight: u16 = "1"; in "1..100",
        /// This node's rack or availability zone. The replicas of a partition go to different racks where possible.
        rack: String = "",
        /// `core` nodes store partitions, and up to five of them vote on the [cluster's configuration](configuring.md). A
        /// `replicant` does neither. Both accept clients alike.
        role: NodeRole = "core",
        /// Number of shards, the threads that serve clients. `auto`: one per CPU in `cpus` if that is set. Otherwise one per available CPU,
        /// except that one CPU in sixteen, and at least one, is left for the kernel, the store and the control plane.
        shards: Auto<u16> = "auto"; in "1..256",
        /// CPUs that shards are pinned to, in order. `auto`: the last CPUs of the process's affinity mask, which leaves the first for
        /// interrupts. With `auto`, a lightly loaded shard may run on the CPU that receives its packets, and shards are not pinned if
        /// every CPU has one.
        cpus: Auto<CpuList> = "auto",
        /// [I/O backend](containers.md#io-backends) of the shards. `auto`: `io_uring`, or `epoll` with a warning if `io_uring` is
        /// forbidden or locked memory is short.
        io: NodeIo = "auto",
        /// Memory budget of the process. From 80 % on it refuses new sessions, subscriptions, retained and delayed messages, and
        /// disconnects the clients that hold most; from 90 % on it refuses all connections and publishes. `auto`: three quarters
        /// of the machine's memory, or of the cgroup's limit.
        max_memory: Auto<Limit<ByteCount>> = "auto"; in "64MB..infinity",
    }
}
