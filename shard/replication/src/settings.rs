//! What a shard needs to take part in replication.

use core::time::Duration;

use crate::generation::NodeGeneration;
use crate::map::Member;

/// The same for all shards of a process.
#[derive(Clone, Debug)]
pub struct ReplicationSettings {
    /// This node.
    pub member: Member,
    /// The number of partitions that is assumed until a map has another.
    pub partitions: u16,
    /// The silence after which a node counts as failed, and the lag that removes a follower from the ISR.
    pub failover_timeout: Duration,
    /// How long a CONNECT waits for its partition's leader.
    pub session_wait: Duration,
    /// The seconds for which a will waits when the cluster itself has ended a stored session's connection.
    pub will_grace_s: u32,
    /// The applied log that a node keeps for absent or lagging followers, divided evenly among the partitions.
    pub log_bytes_max: u64,
    /// Shared by the shards.
    pub generation: NodeGeneration,
}
