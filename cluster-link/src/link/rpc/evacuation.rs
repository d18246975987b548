//! RPCs that count connections for rebalancing.

use rkyv::{Archive, Deserialize, Serialize};

/// Asks how many sessions the receiver has.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Count {
    /// Given back with the answer.
    pub number: u64,
}

/// The answer to [`Count`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CountReply {
    /// That of the question.
    pub number: u64,
    /// Sessions, with and without a client.
    pub sessions: u64,
}
