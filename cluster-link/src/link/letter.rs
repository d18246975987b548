//! RPCs between shards. Any RPC may be duplicated or lost, so requesters retry.
//!
//! The gaps among the kinds were used up to link version 2, and can occur in stored frames. Do not reuse them.

mod evacuation;
mod messages;
mod replicas;

use rkyv::{Archive, Deserialize, Serialize};

use super::content::owned;
use super::frame;
use super::{LinkError, Status};

pub use self::evacuation::{Count, Counted};
pub use self::messages::{Backlog, DelayedFull, Picked, PickedMember};
pub use self::replicas::{Differing, Lookup, Matches, Missing, Replica, Replicas, Sums};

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
    /// Requests the session count.
    Count = 14,
    /// The reply to [`Count`].
    Counted = 15,
    /// The sender has not caught up, and wants the retained messages of a filter.
    Lookup = 18,
    /// The reply to [`Lookup`].
    Matches = 19,
    /// The sender's progress in adopting a partition map.
    Status = 23,
    /// The member of a shared subscription that was picked for a QoS 2 message.
    Picked = 24,
    /// Pulls the messages that wait for offline members of a shared subscription.
    Backlog = 25,
    /// Partitions that take no more delayed messages.
    DelayedFull = 26,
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
    fn rpcs_round_trip_and_corrupt_ones_are_rejected() {
        let letters = [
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
