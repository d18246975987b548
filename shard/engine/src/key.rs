//! The keys of connections, sessions and other table entries.

use cluster_link::Peer;
use shard_table::Key;
use wire_message::ShardId;

/// Marks keys of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OfConnection {}

/// A connection of one shard: index and generation, so that an old key never names a new connection.
pub type ConnectionKey = Key<OfConnection>;

/// Marks keys of sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum OfSession {}

/// A session of this shard.
pub(crate) type SessionKey = Key<OfSession>;

/// Marks keys of internal publishes.
#[derive(Debug)]
pub(crate) enum OfInternal {}

pub(crate) type InternalKey = Key<OfInternal>;

/// Marks keys of SUBSCRIBEs in progress.
#[derive(Debug)]
pub(crate) enum OfSubscribe {}

pub(crate) type SubscribeKey = Key<OfSubscribe>;

/// The link from a shard of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InboundLinkKey {
    /// The node.
    pub peer: Peer,
    /// Its shard.
    pub shard: ShardId,
}
