//! RPCs that count connections for rebalancing.

use rkyv::{Archive, Deserialize, Serialize};

/// Requests the number of connections that the receiving shard has accepted.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Count {
    /// Request ID, echoed in the reply.
    pub number: u64,
}

/// The reply to [`Count`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CountReply {
    /// Copied from the request.
    pub number: u64,
    /// Connections whose sockets are on the shard.
    pub connections: u64,
}
