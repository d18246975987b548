//! RPCs between shards. Any RPC may be duplicated or lost, so requesters retry.
//!
//! The gaps among the kinds were used up to link version 2, and can occur in stored frames. Do not reuse them.

mod evacuation;
mod messages;
mod replicas;

use rkyv::{Archive, Deserialize, Serialize};

use super::content::deserialize;
use super::frame;
use super::payload::after_archive;
use super::{LinkError, Status};

pub use self::evacuation::{Count, CountReply};
pub use self::messages::{Backlog, DelayedFull, Picked, PickedMember};
pub use self::replicas::{Differing, Digests, Lookup, Matches, Missing, Replicas, RetainedReplica};

macro_rules! rpcs {
    ($($(#[doc = $what:literal])+ $name:ident = $kind:literal,)+) => {
        /// A shard-to-shard RPC, encoded as a kind byte and a length-prefixed `rkyv` archive.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $($(#[doc = $what])+ $name($name),)+
        }

        impl Rpc {
            /// Appends the encoded RPC.
            pub fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name(rpc) => {
                        out.push($kind);
                        frame::put(rpc, out);
                    })+
                }
                if let Self::Replicas(Replicas { replicas, .. })
                | Self::Matches(Matches { replicas, .. }) = self
                {
                    replicas::write_provenance(replicas, out);
                }
            }

            /// Decodes an RPC; `None` for a kind from a later version.
            ///
            /// # Errors
            ///
            /// [`LinkError::Malformed`]; close the connection.
            pub fn read(content: &[u8]) -> Result<Option<Self>, LinkError> {
                let (kind, body) = content.split_first().ok_or(LinkError::Malformed)?;
                let mut rpc = match kind {
                    $($kind => Self::$name(deserialize(body)?),)+
                    _ => return Ok(None),
                };
                if let Self::Replicas(Replicas { replicas, .. })
                | Self::Matches(Matches { replicas, .. }) = &mut rpc
                {
                    replicas::read_provenance(replicas, after_archive(body)?)?;
                }
                Ok(Some(rpc))
            }
        }
    };
}

rpcs! {
    /// A flush barrier, answered immediately.
    BarrierRequest = 7,
    /// The reply to [`BarrierRequest`].
    BarrierAck = 8,
    /// Digests of the sender's retained messages.
    Digests = 9,
    /// The reply to [`Digests`].
    Differing = 10,
    /// Requests retained messages that the sender has missed.
    Missing = 11,
    /// Retained messages.
    Replicas = 12,
    /// Requests the connection count.
    Count = 14,
    /// The reply to [`Count`].
    CountReply = 15,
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
pub struct BarrierRequest {
    /// Request ID, echoed in the reply.
    pub number: u64,
}

/// The answer to a [`BarrierRequest`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct BarrierAck {
    /// Copied from the request.
    pub number: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica() -> RetainedReplica {
        RetainedReplica {
            topic: "t".into(),
            properties: vec![1],
            payload: vec![2, 3],
            publisher: 4,
            qos: 1,
            life_ms: Some(5),
            time: 6,
            mark: 7,
            provenance: Vec::new(),
        }
    }

    #[test]
    fn rpcs_round_trip_and_corrupt_ones_are_rejected() {
        let rpcs = [
            Rpc::BarrierRequest(BarrierRequest { number: 7 }),
            Rpc::Digests(Digests {
                number: 1,
                group: Some(2),
                digests: vec![(3, 4)],
            }),
            Rpc::Missing(Missing {
                number: 1,
                slices: vec![2],
                after: Some(3),
                known: vec![(4, 5, 6)],
                accepts_messages: true,
                accepts_tombstones: false,
            }),
            Rpc::Replicas(Replicas {
                number: 0,
                replicas: vec![replica()],
                after: None,
            }),
        ];
        for rpc in rpcs {
            let mut bytes = Vec::new();
            rpc.write(&mut bytes);
            assert_eq!(Rpc::read(&bytes), Ok(Some(rpc)));
            for end in 0..bytes.len() {
                assert_eq!(Rpc::read(&bytes[..end]), Err(LinkError::Malformed));
            }
            bytes[0] = 99;
            assert_eq!(Rpc::read(&bytes), Ok(None), "of a later version");
        }
    }
}
