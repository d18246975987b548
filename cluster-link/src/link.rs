//! Ordered streams between nodes that survive their connections.
//!
//! A shard has one [`Sender`] for each other node, and that node a [`Receiver`] for it. Frames are
//! numbered and kept until the receiver is done with them, so a new connection goes on where the last
//! one broke off: nothing is lost, nothing comes twice. What a frame holds is the driver's business.
//!
//! ```text
//! sender                                receiver
//!   Hello: who, versions, oldest frame ->
//!          <- Welcome: version, next frame
//!   Content 1, 2, 3 ...               ->
//!          <- Progress: done up to 2, window
//! ```

mod content;
mod frame;
mod freight;
mod greeting;
mod introduction;
mod leavers;
mod letter;
pub mod limits;
mod packed;
mod receiver;
mod register;
mod sealed_stream;
mod sender;
mod ticket;
mod words;

use thiserror::Error;

use self::limits::{VERSION_MAX, VERSION_MIN};
use crate::NodeId;

pub use self::content::Content;
pub use self::frame::FRAME_ROOM;
pub use self::freight::{Freight, MessageFreight, PacketsFreight};
pub use self::greeting::Greeting;
pub use self::introduction::Introduction;
pub use self::leavers::Leavers;
pub use self::letter::{
    Claim, Count, Counted, Delay, Delayed, Delays, Differing, Fence, Fenced, Fetch, Found, Letter,
    Lookup, Matches, Missing, Offer, Older, Part, Piece, Release, Replica, Replicas, Report,
    Search, Sought, Sums, Unaware, Verdict, Witness, Witnesses,
};
pub use self::limits::RECORD_BYTES;
pub use self::receiver::Receiver;
pub use self::register::{Change, Changes, Clearance, Feeds, Places, RegisterWord, Removed};
pub use self::sealed_stream::{End, Exchange, SealedStream, Unsealed};
pub use self::sender::{Full, Sender};
pub use self::ticket::Ticket;

/// Who opens a link, and from where on it can send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sending node.
    pub node: NodeId,
    /// Its run: frames of another run are another stream.
    pub run: u64,
    /// The sending shard.
    pub shard: u8,
    /// The number of shards there.
    pub shards: u16,
    /// The number of the oldest frame it still has, or of its next one.
    pub first: u64,
    /// The oldest and the latest version it speaks.
    pub versions: (u16, u16),
}

/// Why a connection must be closed. The stream itself is unharmed, and goes on with the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LinkError {
    /// The peer names frames that this end does not have.
    #[error("peer is at frame {next}, which does not exist here")]
    Disorder {
        /// The frame it named.
        next: u64,
    },
    /// What came is no frame, or none that may come now.
    #[error("frame is malformed")]
    Malformed,
    /// The nodes have no version in common.
    #[error("peer speaks versions {min} to {max}")]
    Version {
        /// The oldest it speaks.
        min: u16,
        /// The latest it speaks.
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
