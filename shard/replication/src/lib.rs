//! Primary-backup replication of fixed partitions, with in-sync replicas (ISR) as in Kafka.
//!
//! A consensus group holds the [`PartitionMap`] and applies [`Command`]s to it. The group's leader runs the [`Controller`],
//! which detects failed nodes. Each copy of a partition is a [`Replica`], which follows the map and holds no elections.

mod bodies;
mod channel;
mod claims;
mod codec;
mod controller;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod generation;
mod limits;
mod log;
mod log_index;
mod map;
mod mesh;
mod protocol;
mod replica;
mod settings;
mod store;

pub use channel::{Channels, Endpoint, MalformedFrame, Service};
pub use claims::{Claim, ClaimMessage, ClaimNumber, ClaimTable};
pub use cluster_link::link::Epoch;
pub use controller::{Controller, Exclusion, FlapDetector, Health, Heartbeat, Stalls};
pub use generation::{NodeGeneration, Stamp};
pub use limits::{PARTITIONS_AUTO_MIN, PARTITIONS_MAX, UNCOMMITTED_ENTRIES_MAX};
pub use log::{Entry, Log, LogId};
pub use log_index::LogIndex;
pub use map::{
    Balancer, Command, Incarnation, Leader, MapDelta, MapError, Member, Move, MoveStep, Partition,
    PartitionId, PartitionMap, Registration, Version,
};
pub use mesh::Mesh;
pub use protocol::{AppendHeader, Input, Message, Output, WriteId};
pub use replica::{AppendError, Replica};
pub use settings::ReplicationSettings;
pub use store::{LocalBatch, ReplicatedStore, StoreEvent, StoreRequest};
