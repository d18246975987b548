//! What the driver and an engine exchange about other nodes.

use cluster_link::Peer;
use cluster_link::link::{Content, Rpc};
use wire_message::ShardId;
use wire_mqtt::ReasonCode;

/// Another node in one incarnation, from a start to the next stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIncarnation {
    /// Its number, the same on all shards of this process.
    pub peer: Peer,
    /// The incarnation number.
    pub run: u64,
    /// The node's shard count.
    pub shards: u16,
}

/// An update about subscribed filters between a shard of this node and one of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterestUpdate {
    /// The other node.
    pub incarnation: PeerIncarnation,
    /// The other node's shard.
    pub shard: ShardId,
    /// The update.
    pub content: Content,
}

/// A shard, of this node or of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The node; `None`: this one.
    pub node: Option<Peer>,
    /// The shard there.
    pub shard: ShardId,
}

/// An RPC between shards, with its addressing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcEnvelope {
    /// The destination when sending, and the source when receiving.
    pub address: Address,
    /// The RPC.
    pub rpc: Rpc,
}

/// The terms on which a node redirects its clients to others.
///
/// # Specification
///
/// MQTT 5.0 section 4.11.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evacuation {
    /// Connections evicted per second.
    pub rate: u32,
    /// The reason code for MQTT 5 clients: [`ReasonCode::UseAnotherServer`], or
    /// [`ReasonCode::ServerMoved`] if the node leaves permanently.
    pub reason: ReasonCode,
    /// The Server Reference to send, if any.
    pub server_reference: Option<Box<str>>,
    /// Whether to evacuate all connections, or only those above this node's share.
    pub is_whole: bool,
}
