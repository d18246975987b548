//! What shards of different nodes tell each other about the sessions of clients, and about retained messages.
//!
//! ```text
//! a client connects here      its arbiter          who has the session
//!   Claim                  ->
//!                          <- Verdict
//!   Fetch Head             ->                   -> the client there has to go
//!                          <-                   <- Piece
//!   Fetch ... Tail, Done   ->                   -> it is gone there
//! ```
//!
//! Each may come twice, and none can be relied on to come: who asks asks again.

mod evacuation;
mod replicas;
mod search;

use rkyv::{Archive, Deserialize, Serialize};

use super::LinkError;
use super::content::owned;
use super::frame;

pub use self::evacuation::{Count, Counted, Delay, Delayed, Delays, Offer};
pub use self::replicas::{Differing, Lookup, Matches, Missing, Replica, Replicas, Sums};
pub use self::search::{Search, Sought, Witness, Witnesses};

macro_rules! letters {
    ($($(#[doc = $what:literal])+ $name:ident = $kind:literal,)+) => {
        /// The content of a frame from a shard to a shard: one byte for its kind, then an archive as in
        /// frames that steer a link.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Letter {
            $($(#[doc = $what])+ $name($name),)+
        }

        impl Letter {
            /// Appends the letter.
            pub fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name(letter) => {
                        out.push($kind);
                        frame::put(letter, out);
                    })+
                }
            }

            /// Reads a letter; `None` if it is of a later version's kind.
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
    /// To the arbiter of a client id.
    Claim = 0,
    /// The answer.
    Verdict = 1,
    /// To the arbiter: a session has ended.
    Release = 2,
    /// To the arbiter, after the nodes have changed.
    Report = 3,
    /// To who has the session of a client: another node has an older one.
    Older = 4,
    /// To a node that may have a session.
    Fetch = 5,
    /// The answer.
    Piece = 6,
    /// To be answered at once.
    Fence = 7,
    /// The answer.
    Fenced = 8,
    /// What the sender knows of retained messages.
    Sums = 9,
    /// The answer.
    Differing = 10,
    /// The sender has missed retained messages.
    Missing = 11,
    /// Retained messages.
    Replicas = 12,
    /// To the arbiter of a client id, from a node that gives its sessions away.
    Offer = 13,
    /// How many sessions are there?
    Count = 14,
    /// The answer.
    Counted = 15,
    /// Delayed messages, from a node that gives them away.
    Delays = 16,
    /// The answer.
    Delayed = 17,
    /// The sender has not caught up, and wants the retained messages of a filter.
    Lookup = 18,
    /// The answer.
    Matches = 19,
    /// To every shard: clients repeat QoS 2 messages.
    Search = 20,
    /// The answer.
    Witnesses = 21,
    /// To who has a session, before its rest is asked for; and before the answer to a fence.
    Unaware = 22,
}

/// A client connects to the sender.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The hash of its id.
    pub client: u64,
    /// The claim must be later than this one, which the arbiter may not know.
    pub above: u64,
    /// Not 0: there is a claim already, this one. Is it still the last? If not, the verdict's epoch is 0.
    pub confirms: u64,
}

/// The sender of a claim holds the client id from here on.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The hash of the client id.
    pub client: u64,
    /// The claim's place in the order.
    pub epoch: u64,
    /// Nodes that have a session of the client, or may have one; first the one that had it last.
    pub holders: Vec<[u8; 16]>,
}

/// A session has ended.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The hash of the client id.
    pub client: u64,
    /// The claim it was held by, perhaps with [`Release::IN_VAIN`].
    pub epoch: u64,
}

impl Release {
    /// Added to a claim that has come to nothing: another session counts as the last one. Earlier versions skip it.
    pub const IN_VAIN: u64 = 1 << 63;
}

/// Sessions that the sender has.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Hashes of client ids, and the claims they are held by.
    pub held: Vec<(u64, u64)>,
    /// With the last report: the nodes that the sender had in mind, as one number.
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

/// A part of a session is wanted.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The client id.
    pub client: Box<str>,
    /// The claim of who asks.
    pub epoch: u64,
    /// Whether who asks has a later session of the client, and wants only what waits.
    pub is_late: bool,
    /// Which part.
    pub part: Part,
}

/// A part of a session.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// All of it has arrived, and is no longer needed. Not answered.
    Done,
    /// Packet ids in use towards the client.
    Flights,
    /// What it is; its client has to go.
    Head {
        /// The session is to be thrown away.
        is_clean: bool,
    },
    /// What waits for the client.
    Queue {
        /// Priority and number of the last entry that is known.
        after: Option<(u8, u64)>,
    },
    /// QoS 2 messages of the client whose PUBREL is awaited.
    Receipts,
    /// What has come since the head was asked for. All other nodes know by now that the client is elsewhere, but for the [`Unaware`].
    Tail {
        /// The first number given since.
        from: u64,
        /// As for the queue.
        after: Option<(u8, u64)>,
    },
}

/// A part of a session.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The hash of the client id.
    pub client: u64,
    /// As in the question.
    pub epoch: u64,
    /// As in the question.
    pub is_late: bool,
    /// As in the question.
    pub part: Part,
    /// The answer.
    pub found: Found,
}

/// What there is of a session.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// Something has to be done first: ask again.
    Busy,
    /// The session there is held by a claim that is not older: this one.
    Later(u64),
    /// There is no session.
    Nothing,
    /// Records as they are stored.
    Records {
        /// Keys and values. Those that the receiver does not know it passes over.
        records: Vec<(Vec<u8>, Vec<u8>)>,
        /// Where to go on, if there is more. With the head: 0, and the first number that is given from now on.
        after: Option<(u8, u64)>,
    },
    /// The client is connecting there, later than to who asks.
    Superseded,
}

/// Nodes that may not know what the sender's sessions want. They go on sending that to where these were before.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Unaware {
    /// Their ids.
    pub nodes: Vec<[u8; 16]>,
}

/// To be answered at once: what the receiver sent before has come then, and what the sender sent before is known.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// Given back.
    pub number: u64,
}

/// The answer to a [`Fence`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// That of the question.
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
    fn what_an_evacuation_tells_comes_back() {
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
    fn letters_come_back_and_damaged_ones_are_refused() {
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
