//! RPCs about shared subscriptions and delayed messages.

use rkyv::{Archive, Deserialize, Serialize};

use crate::link::QueuePosition;

/// The member that a node selected in one shared subscription, for a QoS 2 message sent as
/// [`Target::Offer`](crate::link::Target::Offer).
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Picked {
    /// Copied from the offer.
    pub position: QueuePosition,
    /// The bits of the message's [number](crate::link::ProducerNumber), which tells the incarnations of a node apart.
    pub number: u64,
    /// The hash of the shared subscription.
    pub group: u64,
    /// Whether nothing is left to do: an unreplicated member has the message, or it has expired.
    pub is_done: bool,
    /// The selected member with a replicated session, if there is one.
    pub member: Option<PickedMember>,
}

/// A replicated member of a shared subscription.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct PickedMember {
    /// Its partition.
    pub partition: u16,
    /// The index of its session on the leader's shard.
    pub session: u32,
    /// Whether its client was connected.
    pub is_online: bool,
}

/// A request or a reply about the messages that a shard holds for a group.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// Whether it is a request.
    pub is_request: bool,
    /// The hash of the shared subscription.
    pub group: u64,
    /// Always zero; a part of the frame's layout.
    pub shard: u8,
    /// The code of what is requested or offered.
    pub member: u32,
    /// Always `None`; a part of the frame's layout.
    pub after: Option<(u64, u8, u64)>,
}

/// The sender is at its limit of delayed messages.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct DelayedFull {
    /// The partitions that it leads.
    pub partitions: Vec<u16>,
}
