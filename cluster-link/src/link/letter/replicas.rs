//! Retained messages: what is new of them, and what one of two nodes has missed.
//!
//! ```text
//! may have missed something      may have it
//!   Sums of all topics        ->
//!                             <- Differing: which groups of slices
//!   Sums of such a group      ->
//!                             <- Differing: which slices
//!   Missing: all it has there ->
//!                             <- Replicas: what is later
//!
//! has a subscriber meanwhile
//!   Lookup of its filter      ->
//!                             <- Matches
//! ```
//!
//! A topic's *place* is its hash with the 16 bits in front that say who owns it: these are its slice, and the first
//! eight of them the group of the slice.

use rkyv::{Archive, Deserialize, Serialize};

/// What the sender knows of topics that the receiver owns too, in sums.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Sums {
    /// Given back with the answer.
    pub number: u64,
    /// By slice of this group; `None`: by group.
    pub group: Option<u8>,
    /// Slices or groups with their sums; others have no topics.
    pub sums: Vec<(u8, u64)>,
}

/// The answer to [`Sums`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Differing {
    /// That of the question.
    pub number: u64,
    /// Slices or groups whose sums are not the same.
    pub parts: Vec<u8>,
}

/// Asks for what is later in some slices than what the sender knows.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Given back with the answer.
    pub number: u64,
    /// The slices, in order.
    pub slices: Vec<u16>,
    /// Only places behind this one are asked for.
    pub after: Option<u64>,
    /// What the sender knows there: places in order, each with time and mark of its stamp.
    pub known: Vec<(u64, u64, u64)>,
    /// Whether the sender has room for messages on topics that it does not know.
    pub takes_messages: bool,
    /// Whether it has room for removals on topics that it does not know.
    pub takes_removals: bool,
}

/// What is known of topics. Told without being asked by who has it from a client.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Replicas {
    /// That of the question; 0: there was none.
    pub number: u64,
    /// In the order of their places.
    pub replicas: Vec<Replica>,
    /// The place up to which the question is answered; `None`: it is answered whole.
    pub after: Option<u64>,
}

/// Asks for the retained messages that match a filter, on topics that the sender owns too.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// Given back with the answer.
    pub number: u64,
    /// The filter.
    pub filter: Box<str>,
    /// Topics that sort before this text are left out.
    pub from: Box<str>,
}

/// The answer to [`Lookup`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Matches {
    /// That of the question.
    pub number: u64,
    /// In the order of their topics. May be none though more follow.
    pub replicas: Vec<Replica>,
    /// From where to ask again; `None`: there are no more.
    pub next: Option<Box<str>>,
    /// Whether the sender has caught up since its own start.
    pub is_whole: bool,
}

/// What is known of a topic.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The topic.
    pub topic: Box<str>,
    /// Encoded properties.
    pub properties: Vec<u8>,
    /// The application's bytes; none: there is no message any more.
    pub payload: Vec<u8>,
    /// Who published it.
    pub publisher: u64,
    /// Quality of service, 0 to 2.
    pub qos: u8,
    /// Milliseconds for which it is worth keeping; `None`: for ever.
    pub life_ms: Option<u64>,
    /// When it was written: the time of its stamp.
    pub time: u64,
    /// The mark of its stamp.
    pub mark: u64,
}
