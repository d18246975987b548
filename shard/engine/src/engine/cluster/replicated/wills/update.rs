//! What a node tells a partition about a will. It is the header of a message's payload; integers are big-endian.
//!
//! ```text
//! 0 | client 8 | number 8                                                                   withdrawal
//! 1 | client 8 | number 8 | node 16 | incarnation 8                                         deletion of a copy
//! 2 | client 8 | number 8 | node 16 | incarnation 8 | expiry 8 | length 4 | client ID | payload   copy
//! 3 | client 8 | number 8 | node 16 | incarnation 8                                         publication of a copy
//! ```

use std::sync::Arc;

use bytes::{Buf, BufMut};
use cluster_link::NodeId;
use shard_replication::{Incarnation, Member};
use shard_session::Will;
use wire_message::{
    ClientId, Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef,
};

use crate::routing::index;

/// Identifies the will of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WillId {
    /// The hash of the client ID.
    pub(crate) client: u64,
    /// For a stored session the Unix time of CONNECT in milliseconds, and for any other a claim number.
    pub(crate) number: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WillUpdate {
    /// The client of a stored session has sent DISCONNECT.
    Withdraw(WillId),
    /// The process that runs a clean session has published or discarded its will.
    Delete(WillId, Member),
    /// That process has accepted a will.
    Copy(WillId, Member, ClientId, Box<Will>),
    /// That process has lost the connection during a pause, so the client may be connected elsewhere.
    /// As a stored record, it is the tombstone of a copy that was published or dropped.
    Publish(WillId, Member),
}

impl WillUpdate {
    pub(crate) fn encode(&self, now: Instant) -> Arc<Message> {
        let (kind, id, owner) = match self {
            Self::Withdraw(id) => (0, id, None),
            Self::Delete(id, owner) => (1, id, Some(owner)),
            Self::Copy(id, owner, ..) => (2, id, Some(owner)),
            Self::Publish(id, owner) => (3, id, Some(owner)),
        };
        let mut payload: Vec<u8> = vec![kind];
        payload.put_u64(id.client);
        payload.put_u64(id.number);
        if let Some(owner) = owner {
            payload.put_slice(&owner.node.0);
            payload.put_u64(owner.incarnation.0);
        }
        let topic = TopicRef::new("$will");
        let mut message = MessageRef {
            topic: topic.expect("the topic is valid"),
            payload: &[],
            properties: &[],
            qos: Qos::AtLeastOnce,
            retain: false,
            expiry: Expiry::NEVER,
            received_at: now,
            publisher: PublisherId::BROKER,
            provenance: Provenance::NONE,
        };
        if let Self::Copy(_, _, client, will) = self {
            message = will.message_at(now);
            payload.put_u64(will.expiry_s().map_or(u64::MAX, u64::from));
            payload.put_u32(index(client.as_str().len()));
            payload.put_slice(client.as_str().as_bytes());
            payload.put_slice(message.payload);
        }
        (message.payload, message.expiry) = (&payload, Expiry::NEVER);
        Arc::new(message.to_message())
    }

    /// `None` if the header is malformed.
    pub(crate) fn decode(message: &Message) -> Option<Self> {
        let mut rest: &[u8] = message.payload();
        let kind = rest.try_get_u8().ok().filter(|kind| *kind <= 3)?;
        let (client, number) = (rest.try_get_u64().ok()?, rest.try_get_u64().ok()?);
        let id = WillId { client, number };
        if kind == 0 {
            return Some(Self::Withdraw(id));
        }
        let owner = Member {
            node: NodeId(rest.try_get_u128().ok()?.to_be_bytes()),
            incarnation: Incarnation(rest.try_get_u64().ok()?),
        };
        if kind == 1 {
            return Some(Self::Delete(id, owner));
        }
        if kind == 3 {
            return Some(Self::Publish(id, owner));
        }
        let expiry_s = u32::try_from(rest.try_get_u64().ok()?).ok();
        let length = rest.try_get_u32().ok()? as usize;
        let client = ClientId::new(str::from_utf8(rest.split_off(..length)?).ok()?);
        let will = MessageRef {
            payload: rest,
            ..message.as_ref()
        };
        Some(Self::Copy(
            id,
            owner,
            client,
            Box::new(Will::new(&will, expiry_s, 0)),
        ))
    }
}

#[cfg(test)]
mod tests {
    use scripts_golden::Samples;

    use super::*;

    #[test]
    fn updates_match_their_samples_and_truncated_headers_are_rejected() {
        let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "will_updates");
        let id = WillId {
            client: 1,
            number: 2,
        };
        let owner = Member {
            node: NodeId([3; 16]),
            incarnation: Incarnation(4),
        };
        let any = WillUpdate::Withdraw(id).encode(Instant::ZERO);
        let with = |payload: &[u8]| {
            MessageRef {
                payload,
                ..(*any).as_ref()
            }
            .to_message()
        };
        let will = Box::new(Will::new(&with(b"x").as_ref(), Some(5), 0));
        for (name, update) in [
            ("withdraw", WillUpdate::Withdraw(id)),
            ("delete", WillUpdate::Delete(id, owner)),
            ("publish", WillUpdate::Publish(id, owner)),
            (
                "copy",
                WillUpdate::Copy(id, owner, ClientId::new("c"), will),
            ),
        ] {
            let sample = samples.pin(name, update.encode(Instant::ZERO).payload());
            assert_eq!(WillUpdate::decode(&with(&sample)), Some(update));
            for end in 0..sample.len() - 1 {
                assert_eq!(WillUpdate::decode(&with(&sample[..end])), None);
            }
        }
    }
}
