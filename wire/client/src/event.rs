//! Events that the client reports to its caller.

use wire_message::TopicRef;
use wire_mqtt::{
    Auth, Connack, Disconnect, PacketId, PacketType, Publish, ReasonCode, Suback, Unsuback,
};

/// Something that the broker sent; borrowed from the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// An in-flight message was dropped because the broker did not resume the session.
    Abandoned(PacketId),
    /// An AUTH packet of enhanced authentication.
    Auth(Auth<'a>),
    /// The broker accepted the connection.
    Connected(Connack<'a>),
    /// An application message. QoS 2 duplicates are filtered out.
    Delivered(Delivery<'a>),
    /// The broker ends the connection.
    Disconnected(Disconnect<'a>),
    /// The broker answered a ping.
    Pong,
    /// A publish completed or failed: PUBACK, PUBCOMP, or a PUBREC with an error.
    Published(PacketId, ReasonCode),
    /// PUBREC for a QoS 2 publish; PUBCOMP is still outstanding.
    Received(PacketId, ReasonCode),
    /// The broker refused the connection.
    Refused(Connack<'a>),
    /// PUBREL for a QoS 2 message that the broker delivered.
    Released(PacketId),
    /// An acknowledgement with an unknown packet id, perhaps for a packet that the caller injected.
    Stray(PacketType, PacketId, ReasonCode),
    /// SUBACK.
    Subscribed(Suback<'a>),
    /// UNSUBACK.
    Unsubscribed(Unsuback<'a>),
}

/// A message from the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery<'a> {
    /// The topic, with any alias resolved.
    pub topic: TopicRef<'a>,
    /// The packet as received.
    pub publish: Publish<'a>,
}
