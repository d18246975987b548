//! Who has a QoS 2 message already, which a client repeats after its node has ended.
//!
//! ```text
//! where the client is           every shard of every node
//!   Search                   ->
//!                            <- Witnesses, when what they tell of is on the disk
//! ```

use rkyv::{Archive, Deserialize, Serialize};

/// Asks for earlier attempts to publish messages.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// Given back with the answer.
    pub number: u64,
    /// What their tickets look like.
    pub sought: Vec<Sought>,
}

/// The [tickets](crate::link::Ticket) that earlier attempts had.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sought {
    /// Their digest.
    pub digest: u64,
    /// Their numbers are above this one.
    pub since: u64,
}

/// The answer to a [`Search`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Witnesses {
    /// That of the question.
    pub number: u64,
    /// Each with the place in the question of what it has seen.
    pub found: Vec<(u32, Witness)>,
}

/// Says that the sessions have a message which lived in one place at one time.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The hash of the node's id.
    pub node: u64,
    /// When the message came there, in milliseconds since 1970 by that node's clock.
    pub at: u64,
    /// The hashes of shared subscriptions that were served there, joined by exclusive or.
    pub groups: u64,
    /// The shard where the sessions lived.
    pub shard: u8,
    /// Of how many; 1: all sessions of the node.
    pub shards: u16,
}
