//! RPCs between shards of different nodes, for sessions and retained messages.
//!
//! ```text
//! accepting node              coordinator          session owner
//!   Claim                  ->
//!                          <- Verdict
//!   Fetch Head             ->                   -> disconnects the client
//!                          <-                   <- Piece
//!   Fetch ... Tail, Done   ->                   -> deletes its copy
//! ```
//!
//! Any RPC may be duplicated or lost, so requesters retry.

mod evacuation;
mod replicas;
mod search;

use rkyv::{Archive, Deserialize, Serialize};

use super::content::owned;
use super::frame;
use super::{LinkError, Status};

pub use self::evacuation::{Count, Counted, Delay, Delayed, Delays, Offer};
pub use self::replicas::{Differing, Lookup, Matches, Missing, Replica, Replicas, Sums};
pub use self::search::{Search, Sought, Witness, Witnesses};

macro_rules! letters {
    ($($(#[doc = $what:literal])+ $name:ident = $kind:literal,)+) => {
        /// A shard-to-shard RPC, encoded as a kind byte and a length-prefixed `rkyv` archive.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Letter {
            $($(#[doc = $what])+ $name($name),)+
        }

        impl Letter {
            /// Appends the encoded RPC.
            pub fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name(letter) => {
                        out.push($kind);
                        frame::put(letter, out);
                    })+
                }
            }

            /// Decodes an RPC; `None` for a kind from a later version.
            ///
            /// # Errors
            ///
            /// [`LinkError::Malformed`]; close the connection.
            pub fn read(content: &[u8]) -> Result<Option<Self>, LinkError> {
                let (kind, body) = content.split_first().ok_or(LinkError::Malformed)?;
                Ok(match kind {
                    $($kind => Some(Self::$name(owned(body)?)),)+
                    _ => None,
                })
            }
        }
    };
}

letters! {
    /// Claims a client ID at its coordinator.
    Claim = 0,
    /// The reply to [`Claim`].
    Verdict = 1,
    /// Notifies the coordinator that a session has ended.
    Release = 2,
    /// Reports sessions to the coordinator after a membership change.
    Report = 3,
    /// Notifies a session's owner that another node has an older session.
    Older = 4,
    /// Requests part of a session from a node that may have it.
    Fetch = 5,
    /// The reply to [`Fetch`].
    Piece = 6,
    /// A flush barrier, answered immediately.
    Fence = 7,
    /// The reply to [`Fence`].
    Fenced = 8,
    /// Digests of the sender's retained messages.
    Sums = 9,
    /// The reply to [`Sums`].
    Differing = 10,
    /// Requests retained messages that the sender has missed.
    Missing = 11,
    /// Retained messages.
    Replicas = 12,
    /// Offers a session of an evacuating node to its coordinator.
    Offer = 13,
    /// Requests the session count.
    Count = 14,
    /// The reply to [`Count`].
    Counted = 15,
    /// Delayed messages from an evacuating node.
    Delays = 16,
    /// The reply to [`Delays`].
    Delayed = 17,
    /// The sender has not caught up, and wants the retained messages of a filter.
    Lookup = 18,
    /// The reply to [`Lookup`].
    Matches = 19,
    /// Asks every shard for evidence of QoS 2 messages that clients have retransmitted.
    Search = 20,
    /// The reply to [`Search`].
    Witnesses = 21,
    /// Lists nodes with stale routes. Precedes the request for a session's tail, and the reply to a barrier.
    Unaware = 22,
    /// The sender's progress in adopting a partition map.
    Status = 23,
}

/// A claim to the ID of a client that is connecting to the sender.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The hash of its id.
    pub client: u64,
    /// An epoch that the new one must exceed, and that the coordinator may not know.
    pub above: u64,
    /// If not 0, the epoch of an existing claim to confirm. The reply has epoch 0 if that claim is superseded.
    pub confirms: u64,
}

/// The reply to a claim, which makes the claimant the owner of the client ID.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The hash of the client id.
    pub client: u64,
    /// The epoch assigned to the claim.
    pub epoch: u64,
    /// Nodes that have a session of the client, or may have one; first the one that had it last.
    pub holders: Vec<[u8; 16]>,
}

/// A session has ended.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The hash of the client id.
    pub client: u64,
    /// The epoch of its claim, optionally with [`Release::IN_VAIN`].
    pub epoch: u64,
}

impl Release {
    /// Flag that annuls a claim, so that any other session outranks it. Earlier versions ignore such a release.
    pub const IN_VAIN: u64 = 1 << 63;
}

/// Sessions that the sender has.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Client ID hashes with the epochs of their claims.
    pub held: Vec<(u64, u64)>,
    /// In the final report, a digest of the sender's member set.
    pub voters: Option<u64>,
}

/// A node has an older session of a client, which is to be joined to the present one.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Older {
    /// The hash of the client id.
    pub client: u64,
    /// The node.
    pub node: [u8; 16],
}

/// A request for part of a session.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The client id.
    pub client: Box<str>,
    /// The epoch of the requester's claim.
    pub epoch: u64,
    /// Whether the requester has a newer session of the client, and needs only the pending messages.
    pub is_late: bool,
    /// Which part.
    pub part: Part,
}

/// A part of a session.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Confirms the transfer, so the source can delete its copy. Has no reply.
    Done,
    /// Packet ids in use towards the client.
    Flights,
    /// The session record. Requesting it disconnects the client.
    Head {
        /// The session is to be thrown away.
        is_clean: bool,
    },
    /// The queued messages.
    Queue {
        /// Cursor: the priority and number of the last entry received.
        after: Option<(u8, u64)>,
    },
    /// QoS 2 messages of the client whose PUBREL is awaited.
    Receipts,
    /// Messages queued since the head was requested. By now all nodes but the [`Unaware`] route to the new owner.
    Tail {
        /// The first message number assigned since then.
        from: u64,
        /// Cursor: the priority and number of the last entry received.
        after: Option<(u8, u64)>,
    },
}

/// The reply to a [`Fetch`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The hash of the client id.
    pub client: u64,
    /// Copied from the request.
    pub epoch: u64,
    /// Copied from the request.
    pub is_late: bool,
    /// Copied from the request.
    pub part: Part,
    /// The answer.
    pub found: Found,
}

/// The result of a [`Fetch`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The source is not ready; retry.
    Busy,
    /// The source holds the session under this epoch, which is not older than the requester's.
    Later(u64),
    /// There is no session.
    Nothing,
    /// Records as they are stored.
    Records {
        /// Keys and values. The receiver skips unknown keys.
        records: Vec<(Vec<u8>, Vec<u8>)>,
        /// The cursor, if more records follow. For the head: 0 and the next message number to be assigned.
        after: Option<(u8, u64)>,
    },
    /// The client has begun a more recent connection to the source.
    Superseded,
}

/// Nodes that may lack the interest of the sender's sessions, and still route to their previous node.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Unaware {
    /// Their ids.
    pub nodes: Vec<[u8; 16]>,
}

/// A flush barrier, answered immediately. The reply proves that earlier frames in both directions have arrived.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// Request ID, echoed in the reply.
    pub number: u64,
}

/// The answer to a [`Fence`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// Copied from the request.
    pub number: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica() -> Replica {
        Replica {
            topic: "t".into(),
            properties: vec![1],
            payload: vec![2, 3],
            publisher: 4,
            qos: 1,
            life_ms: Some(5),
            time: 6,
            mark: 7,
        }
    }

    #[test]
    fn evacuation_rpcs_round_trip() {
        let delay = Delay {
            delay_ms: 1,
            topic: "t".into(),
            properties: vec![2],
            payload: vec![3],
            publisher: 4,
            qos: 2,
            retain: true,
            life_ms: None,
        };
        let letters = [
            Letter::Offer(Offer {
                client: "c".into(),
                epoch: 5,
            }),
            Letter::Delays(Delays {
                number: 8,
                delays: vec![delay],
            }),
        ];
        for letter in letters {
            let mut bytes = Vec::new();
            letter.write(&mut bytes);
            assert_eq!(Letter::read(&bytes), Ok(Some(letter)));
        }
    }

    #[test]
    fn rpcs_round_trip_and_corrupt_ones_are_rejected() {
        let tail = Part::Tail {
            from: 3,
            after: Some((1, 2)),
        };
        let letters = [
            Letter::Claim(Claim {
                client: 1,
                above: 2,
                confirms: 0,
            }),
            Letter::Verdict(Verdict {
                client: 1,
                epoch: 2,
                holders: vec![[3; 16]],
            }),
            Letter::Report(Report {
                held: vec![(1, 2)],
                voters: Some(3),
            }),
            Letter::Fetch(Fetch {
                client: "c".into(),
                epoch: 4,
                is_late: true,
                part: tail,
            }),
            Letter::Piece(Piece {
                client: 1,
                epoch: 4,
                is_late: false,
                part: tail,
                found: Found::Records {
                    records: vec![(vec![1], vec![2, 3])],
                    after: None,
                },
            }),
            Letter::Fence(Fence { number: 7 }),
            Letter::Sums(Sums {
                number: 1,
                group: Some(2),
                sums: vec![(3, 4)],
            }),
            Letter::Missing(Missing {
                number: 1,
                slices: vec![2],
                after: Some(3),
                known: vec![(4, 5, 6)],
                takes_messages: true,
                takes_removals: false,
            }),
            Letter::Replicas(Replicas {
                number: 0,
                replicas: vec![replica()],
                after: None,
            }),
        ];
        for letter in letters {
            let mut bytes = Vec::new();
            letter.write(&mut bytes);
            assert_eq!(Letter::read(&bytes), Ok(Some(letter)));
            for end in 0..bytes.len() {
                assert_eq!(Letter::read(&bytes[..end]), Err(LinkError::Malformed));
            }
            bytes[0] = 99;
            assert_eq!(Letter::read(&bytes), Ok(None), "of a later version");
        }
    }
}
