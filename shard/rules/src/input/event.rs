//! Events, and the borrowed parts that they are made of.

use core::net::SocketAddr;

use wire_message::Qos;
use wire_mqtt::{
    ConnectProperties, DisconnectProperties, ReasonProperties, SubscribeProperties, UserProperties,
};

use super::EventKind;
use crate::encoding::Record;

/// The client that an event is about.
#[derive(Clone, Copy, Debug, Default)]
pub struct Client<'a> {
    /// `clientid`
    pub id: &'a str,
    /// `username`
    pub username: Option<&'a str>,
    /// `peername` and `peerhost`; `None` for the broker's own messages.
    pub peer: Option<SocketAddr>,
    /// `client_attrs`
    pub attributes: &'a [(&'a str, &'a str)],
}

/// A published message.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// `id`, which rules see as 32 hexadecimal digits.
    pub id: u128,
    /// `topic`
    pub topic: &'a str,
    /// `payload`
    pub payload: &'a [u8],
    /// `qos`
    pub qos: Qos,
    /// `flags.retain`
    pub retain: bool,
    /// `flags.dup`
    pub dup: bool,
    /// `pub_props`, encoded as in [`wire_message::MessageRef::properties`].
    pub properties: &'a [u8],
    /// `pub_props.'Message-Expiry-Interval'`
    pub expiry_interval_s: Option<u32>,
    /// `publish_received_at`, as Unix time.
    pub received_at_ms: i64,
}

/// A message on its way to one subscriber.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    /// `from_clientid` and `from_username`
    pub publisher: &'a Client<'a>,
    /// The subscriber.
    pub client: &'a Client<'a>,
    /// The message, with the QoS and flags of this delivery.
    pub message: &'a Message<'a>,
}

/// A client's connection.
#[derive(Clone, Copy, Debug)]
pub struct Connection<'a> {
    /// The client.
    pub client: &'a Client<'a>,
    /// `sockname`
    pub local: Option<SocketAddr>,
    /// `proto_name`, such as `MQTT`.
    pub protocol_name: &'a str,
    /// `proto_ver`, such as 4 for MQTT 3.1.1.
    pub protocol_version: u8,
    /// `keepalive`
    pub keep_alive_s: u16,
    /// `clean_start`
    pub clean_start: bool,
    /// `expiry_interval`
    pub session_expiry_s: u32,
    /// `receive_maximum`
    pub receive_maximum: u16,
    /// `is_bridge`
    pub is_bridge: bool,
    /// `mountpoint`
    pub mountpoint: Option<&'a str>,
    /// `connected_at`, as Unix time.
    pub connected_at_ms: i64,
    /// `conn_props`; authentication data is never shown to rules.
    pub properties: Option<&'a ConnectProperties<'a>>,
}

/// An alarm of the node.
#[derive(Clone, Copy, Debug)]
pub struct Alarm<'a> {
    /// `name`
    pub name: &'a str,
    /// `severity`: `critical` or `warning`.
    pub severity: &'a str,
    /// `message`
    pub message: &'a str,
    /// `details`, as JSON text.
    pub details: &'a str,
    /// `activated_at`, as Unix time.
    pub activated_at_us: i64,
}

/// Something that rules can select from. [`EventKind`] says when each occurs.
///
/// `timestamp`, `disconnected_at` and `deactivated_at` are the time of the environment.
#[derive(Clone, Copy, Debug)]
#[expect(
    missing_docs,
    reason = "a field is named after the column that it fills"
)]
pub enum Event<'a> {
    /// [`EventKind::Publish`]
    Publish {
        client: &'a Client<'a>,
        message: &'a Message<'a>,
    },
    /// [`EventKind::Delivered`]
    Delivered(Delivery<'a>),
    /// [`EventKind::Acked`]
    Acked {
        delivery: Delivery<'a>,
        properties: Option<&'a ReasonProperties<'a>>,
    },
    /// [`EventKind::Dropped`]
    Dropped {
        client: &'a Client<'a>,
        message: &'a Message<'a>,
        reason: &'a str,
    },
    /// [`EventKind::DeliveryDropped`]
    DeliveryDropped {
        delivery: Delivery<'a>,
        reason: &'a str,
    },
    /// [`EventKind::Connected`]
    Connected(&'a Connection<'a>),
    /// [`EventKind::Disconnected`]
    Disconnected {
        connection: &'a Connection<'a>,
        reason: &'a str,
        properties: Option<&'a DisconnectProperties<'a>>,
    },
    /// [`EventKind::Connack`]
    Connack {
        connection: &'a Connection<'a>,
        reason_code: &'a str,
    },
    /// [`EventKind::Ping`]
    Ping(&'a Connection<'a>),
    /// [`EventKind::Authentication`]
    Authentication {
        client: &'a Client<'a>,
        reason_code: &'a str,
        is_superuser: bool,
        is_anonymous: bool,
    },
    /// [`EventKind::Authorization`]
    Authorization {
        client: &'a Client<'a>,
        topic: &'a str,
        action: &'a str,
        authz_source: &'a str,
        result: &'a str,
    },
    /// [`EventKind::Subscribed`]
    Subscribed {
        client: &'a Client<'a>,
        topic: &'a str,
        qos: Qos,
        properties: Option<&'a SubscribeProperties<'a>>,
    },
    /// [`EventKind::Unsubscribed`]
    Unsubscribed {
        client: &'a Client<'a>,
        topic: &'a str,
        qos: Qos,
        properties: UserProperties<'a>,
    },
    /// [`EventKind::ValidationFailed`]
    ValidationFailed {
        client: &'a Client<'a>,
        message: &'a Message<'a>,
        validation: &'a str,
    },
    /// [`EventKind::TransformationFailed`]
    TransformationFailed {
        client: &'a Client<'a>,
        message: &'a Message<'a>,
        transformation: &'a str,
    },
    /// [`EventKind::AlarmActivated`]
    AlarmActivated(&'a Alarm<'a>),
    /// [`EventKind::AlarmDeactivated`]
    AlarmDeactivated(&'a Alarm<'a>),
    /// [`EventKind::Source`]; `source` is `<type>:<name>`.
    ///
    /// `columns` has the names and the JSON text of those columns that this type of source has.
    /// For Kafka, `value` defaults to the payload. For MQTT, `pub_props` derives from `properties`,
    /// which are encoded as in a PUBLISH and include the expiry interval.
    Source {
        source: &'a str,
        id: u128,
        payload: &'a [u8],
        properties: &'a [u8],
        columns: &'a [(&'a str, &'a str)],
    },
    /// [`EventKind::Audit`]; `details` is the entry as a JSON object.
    Audit { details: &'a str },
    /// An event for testing a rule. `columns` is a JSON object; what it lacks gets sample values.
    Simulated { kind: EventKind, columns: &'a [u8] },
    /// An event from [`Evaluation::record`](crate::Evaluation::record).
    Recorded { columns: &'a [u8] },
}

impl<'a> Event<'a> {
    /// Its kind.
    #[must_use]
    pub const fn kind(&self) -> EventKind {
        match self {
            Self::Publish { .. } => EventKind::Publish,
            Self::Delivered(_) => EventKind::Delivered,
            Self::Acked { .. } => EventKind::Acked,
            Self::Dropped { .. } => EventKind::Dropped,
            Self::DeliveryDropped { .. } => EventKind::DeliveryDropped,
            Self::Connected(_) => EventKind::Connected,
            Self::Disconnected { .. } => EventKind::Disconnected,
            Self::Connack { .. } => EventKind::Connack,
            Self::Ping(_) => EventKind::Ping,
            Self::Authentication { .. } => EventKind::Authentication,
            Self::Authorization { .. } => EventKind::Authorization,
            Self::Subscribed { .. } => EventKind::Subscribed,
            Self::Unsubscribed { .. } => EventKind::Unsubscribed,
            Self::ValidationFailed { .. } => EventKind::ValidationFailed,
            Self::TransformationFailed { .. } => EventKind::TransformationFailed,
            Self::AlarmActivated(_) => EventKind::AlarmActivated,
            Self::AlarmDeactivated(_) => EventKind::AlarmDeactivated,
            Self::Source { .. } => EventKind::Source,
            Self::Audit { .. } => EventKind::Audit,
            Self::Simulated { kind, .. } => *kind,
            Self::Recorded { columns } => Record::kind(columns),
        }
    }

    /// The payload of its message.
    pub(crate) fn payload(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Recorded { columns } => {
                let payload = Record::split(columns)?.payload;
                (!payload.is_empty()).then_some(payload)
            }
            Self::Source { payload, .. } => Some(payload),
            _ => self.message().map(|message| message.payload),
        }
    }

    /// The encoded properties of its message.
    pub(super) fn properties(&self) -> &'a [u8] {
        let properties = match *self {
            Self::Recorded { columns } => Record::split(columns).map(|record| record.properties),
            Self::Source { properties, .. } => Some(properties),
            _ => self.message().map(|message| message.properties),
        };
        properties.unwrap_or_default()
    }

    /// Its message, if it is about one.
    #[must_use]
    pub fn message(&self) -> Option<&'a Message<'a>> {
        match *self {
            Self::Publish { message, .. }
            | Self::Dropped { message, .. }
            | Self::ValidationFailed { message, .. }
            | Self::TransformationFailed { message, .. } => Some(message),
            _ => self.delivery().map(|delivery| delivery.message),
        }
    }

    /// The client that it is about, if any. For a delivery, that is the subscriber.
    #[must_use]
    pub fn client(&self) -> Option<&'a Client<'a>> {
        match *self {
            Self::Publish { client, .. }
            | Self::Dropped { client, .. }
            | Self::Authentication { client, .. }
            | Self::Authorization { client, .. }
            | Self::Subscribed { client, .. }
            | Self::Unsubscribed { client, .. }
            | Self::ValidationFailed { client, .. }
            | Self::TransformationFailed { client, .. } => Some(client),
            _ => {
                let connected = self.connection().map(|connection| connection.client);
                connected.or(self.delivery().map(|delivery| delivery.client))
            }
        }
    }

    pub(super) const fn delivery(&self) -> Option<Delivery<'a>> {
        match *self {
            Self::Delivered(delivery)
            | Self::Acked { delivery, .. }
            | Self::DeliveryDropped { delivery, .. } => Some(delivery),
            _ => None,
        }
    }

    pub(super) const fn connection(&self) -> Option<&'a Connection<'a>> {
        match *self {
            Self::Connected(connection)
            | Self::Ping(connection)
            | Self::Disconnected { connection, .. }
            | Self::Connack { connection, .. } => Some(connection),
            _ => None,
        }
    }
}
