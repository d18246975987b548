//! The states of an in-flight delivery.

use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;

use super::Resend;
use crate::Delivery;

/// Metadata of an in-flight message that is not kept for retransmission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InflightMetadata {
    /// Hash of its topic.
    pub topic_hash: u64,
    /// When the broker received it.
    pub received_at: Instant,
    /// The size of its payload.
    pub payload_bytes: u32,
    /// The QoS of the delivery.
    pub qos: Qos,
}

/// A message that awaits PUBACK or PUBREC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unacked<'a> {
    /// The delivery is kept for retransmission.
    Kept(&'a Delivery),
    /// Only metadata is kept.
    Metadata(InflightMetadata),
}

/// The state of an in-flight delivery.
#[derive(Debug)]
pub(super) enum Stage {
    /// PUBLISH was sent, and the message is kept to be sent again.
    Kept(Delivery),
    /// PUBLISH was sent, and will not be sent again; `None` once PUBREL was sent. A third variant would cost 8 bytes.
    MetadataOnly(Option<InflightMetadata>),
}

/// The acknowledgement that a packet id waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Puback,
    Pubrec,
    /// PUBREL was sent.
    Pubcomp,
}

impl Stage {
    /// PUBREL was sent.
    pub(super) const RELEASED: Self = Self::MetadataOnly(None);

    pub(super) fn awaited(&self) -> Awaited {
        match self {
            Self::Kept(delivery) if delivery.qos() == Qos::AtLeastOnce => Awaited::Puback,
            Self::MetadataOnly(Some(metadata)) if metadata.qos == Qos::AtLeastOnce => {
                Awaited::Puback
            }
            Self::Kept(_) | Self::MetadataOnly(Some(_)) => Awaited::Pubrec,
            Self::MetadataOnly(None) => Awaited::Pubcomp,
        }
    }

    /// The message, if it awaits PUBACK or PUBREC.
    pub(super) const fn unacked(&self) -> Option<Unacked<'_>> {
        match self {
            Self::Kept(delivery) => Some(Unacked::Kept(delivery)),
            Self::MetadataOnly(Some(metadata)) => Some(Unacked::Metadata(*metadata)),
            Self::MetadataOnly(None) => None,
        }
    }

    pub(super) fn into_delivery(self) -> Option<Delivery> {
        match self {
            Self::Kept(delivery) => Some(delivery),
            Self::MetadataOnly(_) => None,
        }
    }

    pub(super) const fn delivery(&self) -> Option<&Delivery> {
        match self {
            Self::Kept(delivery) => Some(delivery),
            Self::MetadataOnly(_) => None,
        }
    }

    /// Bytes of the message, if it is kept.
    pub(super) fn kept_bytes(&self) -> usize {
        self.delivery().map_or(0, |it| it.message().cost_bytes())
    }

    /// The packet to retransmit; `None` if the message is not kept.
    pub(super) const fn resend(&self, id: PacketId) -> Option<Resend<'_>> {
        match self {
            Self::Kept(delivery) => Some(Resend::Publish(id, delivery)),
            Self::MetadataOnly(Some(_)) => None,
            Self::MetadataOnly(None) => Some(Resend::Pubrel(id)),
        }
    }
}
