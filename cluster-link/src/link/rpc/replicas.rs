//! RPCs for push replication and anti-entropy of retained messages.
//!
//! ```text
//! requester                      responder
//!   Digests of all topics     ->
//!                             <- Differing: which groups of slices
//!   Digests of such a group   ->
//!                             <- Differing: which slices
//!   Missing: its own entries  ->
//!                             <- Replicas: newer entries
//!
//! on a subscription during catch-up
//!   Lookup of its filter      ->
//!                             <- Matches
//! ```
//!
//! A topic's *position* is its hash with the 16 bits that select its owner moved to the front. These bits are its
//! slice, and their first eight are the slice's group.

use rkyv::with::Skip;
use rkyv::{Archive, Deserialize, Serialize};

use crate::link::content::deserialize;
use crate::link::{LinkError, frame};

/// Digests of the topics that both sender and receiver own.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Digests {
    /// Request ID, echoed in the reply.
    pub number: u64,
    /// The group whose slices the digests cover; `None` for one digest per group.
    pub group: Option<u8>,
    /// The digest of each slice or group that is not empty.
    pub digests: Vec<(u8, u64)>,
}

/// The answer to [`Digests`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Differing {
    /// Copied from the request.
    pub number: u64,
    /// Slices or groups whose digests differ.
    pub parts: Vec<u8>,
}

/// Requests the entries of some slices that are newer than the sender's.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Request ID, echoed in the reply.
    pub number: u64,
    /// The slices, in order.
    pub slices: Vec<u16>,
    /// Cursor: only positions after this one are requested.
    pub after: Option<u64>,
    /// The sender's entries in order, as position, timestamp and tie-breaker.
    pub known: Vec<(u64, u64, u64)>,
    /// Whether the sender has room for messages on topics that it does not know.
    pub accepts_messages: bool,
    /// Whether it has room for tombstones on topics that it does not know.
    pub accepts_tombstones: bool,
}

/// Retained entries, sent as a reply or pushed by the node that received them from a client.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Replicas {
    /// The request ID, or 0 for a push.
    pub number: u64,
    /// The entries, ordered by position.
    pub replicas: Vec<RetainedReplica>,
    /// The last position covered; `None` if the reply is complete.
    pub after: Option<u64>,
}

/// Asks for the retained messages that match a filter, on topics that the sender owns too.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// Request ID, echoed in the reply.
    pub number: u64,
    /// The filter.
    pub filter: Box<str>,
    /// Topics that sort before this text are left out.
    pub from: Box<str>,
}

/// The answer to [`Lookup`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Matches {
    /// Copied from the request.
    pub number: u64,
    /// The entries, ordered by topic. May be empty even if more follow.
    pub replicas: Vec<RetainedReplica>,
    /// The cursor for the next request; `None` on the last page.
    pub next: Option<Box<str>>,
    /// Whether the sender has caught up since its own start.
    pub is_complete: bool,
}

/// A topic's retained message or tombstone.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RetainedReplica {
    /// The topic.
    pub topic: Box<str>,
    /// Encoded properties.
    pub properties: Vec<u8>,
    /// The application payload; empty for a tombstone.
    pub payload: Vec<u8>,
    /// The publisher's ID.
    pub publisher: u64,
    /// Quality of service, 0 to 2.
    pub qos: u8,
    /// Milliseconds until expiry; `None`: never.
    pub life_ms: Option<u64>,
    /// The last-writer-wins timestamp.
    pub time: u64,
    /// The tie-breaker for equal timestamps.
    pub mark: u64,
    /// The encoded [`wire_message::Provenance`]. It is sent in a second archive, which earlier versions skip.
    #[rkyv(with = Skip)]
    pub provenance: Vec<u8>,
}

/// Appends the archive with the provenance of each replica, unless none has one.
pub(super) fn write_provenance(replicas: &[RetainedReplica], out: &mut Vec<u8>) {
    if replicas.iter().any(|it| !it.provenance.is_empty()) {
        let all: Vec<_> = replicas.iter().map(|it| it.provenance.clone()).collect();
        frame::put(&all, out);
    }
}

/// The inverse of [`write_provenance`].
pub(super) fn read_provenance(
    replicas: &mut [RetainedReplica],
    rest: &[u8],
) -> Result<(), LinkError> {
    if !rest.is_empty() {
        for (replica, provenance) in replicas.iter_mut().zip(deserialize::<Vec<Vec<u8>>>(rest)?) {
            replica.provenance = provenance;
        }
    }
    Ok(())
}
