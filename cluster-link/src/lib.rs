//! The cluster protocols: membership, interest replication and ordered links between nodes.
//!
//! Each is a pure state machine, without sockets, clocks or randomness other than an injected seed. A driver feeds it
//! datagrams, frames and the time, and executes its outputs. Nothing here parses MQTT packets.
//!
//! Start with [`membership::Membership`].

mod claim_map;
mod feature_level;
pub mod interest;
mod key_file;
pub mod link;
pub mod membership;
mod node_id;
mod peer;

pub use claim_map::ClaimMap;
pub use feature_level::{FeatureLevel, LevelMismatch, Levels, Release, TooOld};
pub use key_file::{KeyFile, KeyFileError};
pub use node_id::NodeId;
pub use peer::{PEERS_MAX, Peer, PeerSet};
