//! `store`: persistence.

use crate::field::section;
use crate::value::{Auto, ByteCount, Durability, Interval, Limit};

section! {
    /// Persistence in `node.data_dir`.
    pub struct StoreConfig {
        /// Enable persistence of sessions, their queues, and retained and delayed messages. If `false`, they are lost when the process
        /// ends, and data already on disk is left untouched.
        enabled: bool = "true",
        /// Durability guarantee. `strict`: acknowledge only after fsync, or once all subscribers and bridge targets have acknowledged
        /// the message. `relaxed`: acknowledge at once and fsync within about `sync_interval`; a crash can lose what is not yet synced.
        /// `memory`: sessions are not persisted.
        durability: Durability = "strict",
        /// Maximum delay before fsync for writes that no acknowledgement waits for.
        sync_interval: Interval = "1s"; in "1ms..1m",
        /// How long a shard may collect writes for one commit: while it has no CPU time to spare, or while subscribers or bridge
        /// targets are about to acknowledge their messages. 0 commits in every iteration of the event loop.
        commit_interval: Interval = "8ms"; in "0s..100ms",
        /// How long a publish waits while the disk is full or too slow, before it is refused with 0x97, Quota exceeded.
        wait_max: Interval = "10s"; in "0s..1h",
        /// Disk budget of a node for sessions, streams, queues, buffers, follower copies and replication logs together. At the limit,
        /// publishes that must be stored are refused, while consuming and deleting go on. `reserve_bytes` applies in any case.
        max_bytes: Limit<ByteCount> = "infinity"; in "32MB..infinity",
        /// Minimum free disk space. Below it, publishes that must be stored are refused. Consuming and deleting may use half of it.
        reserve_bytes: ByteCount = "1GB"; in "0B..1024GB",
        /// Memory for the store's write buffers and read cache. More speeds up a large store.
        memory_bytes: ByteCount = "32MB"; in "8MB..64GB",
        /// Maximum bytes of all session queues on disk, including follower copies; a message that several share counts once. Beyond that, the longest queues
        /// lose messages, so that shorter ones lose none. `auto`: half of the disk budget, because compaction needs as much again.
        max_waiting_bytes: Auto<Limit<ByteCount>> = "auto"; in "1MB..infinity",
        /// Number of threads that read queues, streams and the sessions of a partition. `auto`: one per four shards, at most 16.
        reader_threads: Auto<u16> = "auto"; in "1..64",
        /// Number of threads that write a large group commit. `auto`: one per two shards, at least 1 and at most 8.
        writer_threads: Auto<u16> = "auto"; in "1..64",
        /// Maximum number of checkpoints in the directory `checkpoints` of `node.data_dir`. At the limit, `skein data checkpoint` fails
        /// until one is deleted. 0 disables checkpoints.
        checkpoints_max: u16 = "16"; in "0..1024",
    }
}
