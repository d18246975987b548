//! Ordered streams between nodes that survive their connections.
//!
//! A shard has one [`Sender`] per remote node, which has a matching [`Receiver`]. Frames are numbered and buffered
//! until acknowledged, so a new connection resumes the stream without loss or duplicates. The driver defines the
//! payloads.
//!
//! ```text
//! sender                                receiver
//!   Hello: who, versions, oldest frame ->
//!          <- Welcome: version, next frame
//!   Content 1, 2, 3 ...               ->
//!          <- Progress: done up to 2, window
//! ```

mod compression;
mod content;
mod delivery;
mod epoch;
mod frame;
mod history;
mod identity;
mod integers;
mod introduction;
pub mod limits;
mod lww;
mod numbering;
mod payload;
mod receiver;
mod rpc;
mod sealed_stream;
mod sender;

use thiserror::Error;

use self::limits::{VERSION_MAX, VERSION_MIN};
use crate::NodeId;

pub use self::content::Content;
pub use self::delivery::{DeliveryTag, Purpose, Status, Target};
pub use self::epoch::{Epoch, EpochRange};
pub use self::frame::FRAME_ROOM;
pub use self::history::{HistoryDecoder, HistoryEncoder};
pub use self::identity::LinkIdentity;
pub use self::introduction::Introduction;
pub use self::limits::RECORD_BYTES;
pub use self::lww::{
    CacheInvalidation, Change, ChangeLogs, Changes, LwwMessage, Positions, Removed,
};
pub use self::numbering::{
    MessageIdentity, ProducerId, ProducerNumber, QueuePosition, Transmission,
};
pub use self::payload::{MessagePayload, PacketsPayload, Payload};
pub use self::receiver::Receiver;
pub use self::rpc::{
    Backlog, BarrierAck, BarrierRequest, Count, CountReply, DelayedFull, Differing, Digests,
    Lookup, Matches, Missing, Picked, PickedMember, Replicas, RetainedReplica, Rpc,
};
pub use self::sealed_stream::{DecryptError, End, Exchange, SealedStream};
pub use self::sender::{Full, Sender};

/// The opening frame of a link, with the sender's identity and resume position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sending node.
    pub node: NodeId,
    /// The sender's incarnation. Each incarnation has its own stream.
    pub run: u64,
    /// The sending shard.
    pub shard: u8,
    /// The node's shard count.
    pub shards: u16,
    /// The number of the oldest frame it still has, or of its next one.
    pub first: u64,
    /// The minimum and maximum protocol versions that it supports.
    pub versions: (u16, u16),
}

/// Why a connection must be closed. The stream resumes on the next connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LinkError {
    /// The peer refers to a frame out of sequence.
    #[error("peer is at frame {next}, which does not exist here")]
    OutOfSequence {
        /// The sequence number that it sent.
        next: u64,
    },
    /// The frame is invalid, or not allowed in this state.
    #[error("frame is malformed")]
    Malformed,
    /// The nodes have no version in common.
    #[error("peer speaks versions {min} to {max}")]
    Version {
        /// The peer's minimum version.
        min: u16,
        /// The peer's maximum version.
        max: u16,
    },
}

impl Hello {
    /// The latest version that both ends speak.
    fn version(&self) -> Result<u16, LinkError> {
        let (min, max) = self.versions;
        let version = max.min(VERSION_MAX);
        if version < min.max(VERSION_MIN) {
            return Err(LinkError::Version { min, max });
        }
        Ok(version)
    }
}
