//! Protocol events, buffered until the client handles them.

use wire_client::Event;
use wire_message::Qos;
use wire_mqtt::{PacketId, PacketType, ReasonCode};

use super::publish::USER_PROPERTY;

/// An event without borrowed parts.
#[derive(Clone, Debug)]
pub(super) enum OwnedEvent {
    /// An in-flight message of a session that the broker discarded.
    Abandoned(PacketId),
    /// CONNACK.
    Connected {
        /// Session present.
        is_present: bool,
    },
    /// A message.
    Delivered(Box<Arrival>),
    /// DISCONNECT.
    Disconnected(ReasonCode),
    /// PUBACK, PUBCOMP, or PUBREC with an error.
    Published(PacketId, ReasonCode),
    /// PUBREC.
    Received(PacketId),
    /// PUBREL.
    Released(PacketId),
    /// CONNACK with an error.
    Refused(ReasonCode),
    /// A duplicate PUBREL.
    Repeated,
    /// SUBACK.
    Subscribed(PacketId, Vec<ReasonCode>),
    /// UNSUBACK.
    Unsubscribed(PacketId),
    /// A packet that a conforming client must never receive.
    Unexpected(String),
    /// PINGRESP.
    Pong,
}

/// A received message.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    pub(super) topic: String,
    pub(super) payload: Vec<u8>,
    pub(super) qos: Qos,
    /// The RETAIN flag.
    pub(super) retain: bool,
    /// The DUP flag.
    pub(super) dup: bool,
    pub(super) packet_id: Option<PacketId>,
    /// Seconds left.
    pub(super) expiry_s: Option<u32>,
    /// Subscription identifiers.
    pub(super) identifiers: Vec<u32>,
    /// Whether its user properties are exactly the simulator's marker.
    pub(super) has_property: bool,
}

impl From<Event<'_>> for OwnedEvent {
    fn from(event: Event<'_>) -> Self {
        match event {
            Event::Abandoned(packet_id) => Self::Abandoned(packet_id),
            Event::Connected(connack) => Self::Connected {
                is_present: connack.session_present,
            },
            Event::Delivered(delivery) => {
                let publish = delivery.publish;
                Self::Delivered(Box::new(Arrival {
                    topic: delivery.topic.as_str().to_owned(),
                    payload: publish.payload.to_vec(),
                    qos: publish.qos,
                    retain: publish.retain,
                    dup: publish.dup,
                    packet_id: publish.packet_id,
                    expiry_s: publish.properties.expiry_interval_s,
                    identifiers: publish.properties.subscription_ids.iter().collect(),
                    has_property: publish
                        .properties
                        .user_properties
                        .iter()
                        .eq([USER_PROPERTY]),
                }))
            }
            Event::Disconnected(disconnect) => Self::Disconnected(disconnect.reason),
            Event::Pong => Self::Pong,
            Event::Published(packet_id, reason) => Self::Published(packet_id, reason),
            Event::Received(packet_id, _) => Self::Received(packet_id),
            Event::Refused(connack) => Self::Refused(connack.reason),
            Event::Released(packet_id) => Self::Released(packet_id),
            // After PUBCOMP was lost with a connection.
            Event::Stray(PacketType::Pubrel, ..) => Self::Repeated,
            Event::Auth(_) | Event::Stray(..) => Self::Unexpected(format!("{event:?}")),
            Event::Subscribed(suback) => {
                Self::Subscribed(suback.packet_id, suback.codes.iter().collect())
            }
            Event::Unsubscribed(unsuback) => Self::Unsubscribed(unsuback.packet_id),
        }
    }
}
