//! What a client tells its script.

use wire_client::Delivery;
use wire_message::Qos;
use wire_mqtt::{PacketId, ReasonCode};

use super::publish::USER_PROPERTY;
use crate::history::{PublishId, publish_id_in};

/// A packet from the broker, which is already in the history.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// PUBACK or PUBREC without an error.
    Accepted(PublishId),
    /// CONNACK.
    Connected {
        /// Session Present.
        is_present: bool,
    },
    /// A message.
    Delivered(Box<Arrival>),
    /// DISCONNECT.
    Disconnected(ReasonCode),
    /// The last packet of a publish: PUBACK, PUBCOMP, or PUBREC with an error.
    Finished(PublishId, ReasonCode),
    /// PINGRESP.
    Pong,
    /// CONNACK with an error.
    Refused(ReasonCode),
    /// PUBREL, which a resumed session may repeat.
    Released(PacketId),
    /// SUBACK.
    Subscribed {
        /// Whether it refuses a filter.
        has_failed: bool,
    },
    /// UNSUBACK.
    Unsubscribed {
        /// Whether it has an error.
        has_failed: bool,
    },
}

/// A received message.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags of a packet")]
pub(crate) struct Arrival {
    /// Which message, if the payload has a number.
    pub(crate) message: Option<PublishId>,
    /// Whether the session has had it before.
    pub(crate) is_repeated: bool,
    /// With the mount point of the client's tenant.
    pub(crate) topic: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) qos: Qos,
    /// The RETAIN flag.
    pub(crate) retain: bool,
    /// The DUP flag.
    pub(crate) dup: bool,
    pub(crate) packet_id: Option<PacketId>,
    /// Its position in a stream or a queue.
    pub(crate) offset: Option<u64>,
    pub(crate) response_topic: Option<String>,
    pub(crate) correlation_data: Option<Vec<u8>>,
    /// Seconds left.
    pub(super) expiry_s: Option<u32>,
    /// Subscription identifiers.
    pub(super) identifiers: Vec<u32>,
    /// Whether its user properties are exactly the simulator's marker.
    pub(super) has_property: bool,
}

impl From<Delivery<'_>> for Arrival {
    fn from(Delivery { topic, publish }: Delivery<'_>) -> Self {
        let user_properties = publish.properties.user_properties;
        let offsets = user_properties.iter().filter(|(name, _)| *name == "offset");
        Self {
            message: publish_id_in(publish.payload),
            is_repeated: false,
            topic: topic.as_str().to_owned(),
            payload: publish.payload.to_vec(),
            qos: publish.qos,
            retain: publish.retain,
            dup: publish.dup,
            packet_id: publish.packet_id,
            offset: offsets.last().and_then(|(_, it)| it.parse().ok()),
            response_topic: (publish.properties.response_topic).map(|it| it.as_str().to_owned()),
            correlation_data: publish.properties.correlation_data.map(<[u8]>::to_vec),
            expiry_s: publish.properties.expiry_interval_s,
            identifiers: publish.properties.subscription_ids.iter().collect(),
            has_property: user_properties.iter().eq([USER_PROPERTY]),
        }
    }
}
