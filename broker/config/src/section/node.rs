//! `node`: this process.

use crate::field::section;
use crate::value::{Auto, ByteCount, CpuList, Limit, NodeIo, NodeRole};

section! {
    /// This process.
    pub struct NodeConfig {
        /// Name of the node, as it stands in `$SYS` topics and in `/status`.
        name: String = "skein@127.0.0.1",
        /// Folder for what the broker keeps; made if it is missing, and then for the broker's user only.
        data_dir: String = "data",
        /// Share of the clients of a cluster that this node takes, relative to other nodes: one with 3 is to have three times as many
        /// sessions as one with 1. It decides about the home of sessions that are given away (`skein cluster rebalance`), and about who
        /// keeps the register of clients, and not where clients connect.
        weight: u16 = "1" => AtReload; in "1..100",
        /// Up to five `core` nodes vote on changes of the [cluster's configuration](cluster-management.md); a `replicant` only follows.
        /// Both serve clients alike.
        role: NodeRole = "core",
        /// Shards, which is threads that serve clients; `auto`: one for each processor of `cpus` if
        /// those are named, otherwise one for each but one of sixteen, and at least one, which are
        /// left to the kernel, the store and the control side.
        shards: Auto<u16> = "auto"; in "1..256",
        /// Processors that shards are pinned to, in turn; `auto`: the last of those that the process may
        /// use, so that the first stay free for interrupts unless there are as many shards as
        /// processors. With `auto`, a shard with little to do may run where its packets arrive.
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
