//! Sample events, for the columns that a simulated event leaves out.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use bumpalo::Bump;
use wire_message::Qos;
use wire_mqtt::UserProperties;

use super::{Alarm, Client, Connection, Delivery, Event, EventKind, Message};

/// The start of 2024.
pub(super) const TIME_MS: i64 = 1_704_067_200_000;

const CLIENT: Client<'_> = Client {
    id: "sensor-1",
    username: Some("alice"),
    peer: Some(SocketAddr::new(
        IpAddr::V4(Ipv4Addr::new(192, 0, 2, 10)),
        50_000,
    )),
    attributes: &[],
};

const MESSAGE: Message<'_> = Message {
    id: 0x0006_0dd6_c6a1_8000_0000_0000_0000_0001,
    topic: "t/a",
    payload: br#"{"msg":"hello"}"#,
    qos: Qos::AtLeastOnce,
    retain: false,
    dup: false,
    properties: &[],
    expiry_interval_s: None,
    received_at_ms: TIME_MS,
};

const DELIVERY: Delivery<'_> = Delivery {
    publisher: &Client {
        id: "sensor-2",
        username: Some("bob"),
        ..CLIENT
    },
    client: &CLIENT,
    message: &MESSAGE,
};

const CONNECTION: Connection<'_> = Connection {
    client: &CLIENT,
    local: Some(SocketAddr::new(
        IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
        1883,
    )),
    protocol_name: "MQTT",
    protocol_version: 5,
    keep_alive_s: 60,
    clean_start: true,
    session_expiry_s: 3600,
    receive_maximum: 32,
    is_bridge: false,
    mountpoint: Some("site-1/"),
    connected_at_ms: TIME_MS - 1000,
    properties: None,
};

const ALARM: Alarm<'_> = Alarm {
    name: "high_cpu_usage",
    severity: "warning",
    message: "CPU usage is 91%",
    details: r#"{"usage":91}"#,
    activated_at_us: (TIME_MS - 1000) * 1000,
};

/// The event behind a restored output, of which only the properties are read.
pub(crate) fn with_properties<'a>(arena: &'a Bump, properties: &'a [u8]) -> &'a Event<'a> {
    let message = arena.alloc(Message {
        properties,
        // The output has come from a durable buffer, and does not record the QoS of its input.
        qos: Qos::AtLeastOnce,
        ..MESSAGE
    });
    let client = &CLIENT;
    arena.alloc(Event::Publish { client, message })
}

/// A message of the source that `event` names, as `$bridges/<type>:<name>`.
pub(super) fn source_sample(event: &[u8]) -> Event<'static> {
    let (source, columns): (_, &[_]) = if event.starts_with(b"$bridges/kafka") {
        let columns = &[
            ("topic", r#""commands""#),
            ("partition", "0"),
            ("offset", "42"),
            ("key", r#""sensor-1""#),
            ("ts", "1704067200000"),
            ("ts_type", r#""create""#),
        ];
        ("kafka_consumer:commands", columns)
    } else if event.starts_with(b"$bridges/redis") {
        let columns = &[
            ("stream", r#""commands""#),
            ("entry_id", r#""1704067200000-0""#),
            ("fields", r#"{"device":"sensor-1"}"#),
        ];
        ("redis:commands", columns)
    } else {
        return sample(EventKind::Source);
    };
    Event::Source {
        source,
        id: MESSAGE.id,
        payload: MESSAGE.payload,
        properties: &[],
        columns,
    }
}

#[expect(clippy::too_many_lines, reason = "a table with one row per kind")]
pub(super) const fn sample(kind: EventKind) -> Event<'static> {
    let (client, message, connection) = (&CLIENT, &MESSAGE, &CONNECTION);
    let (delivery, topic, qos) = (DELIVERY, MESSAGE.topic, MESSAGE.qos);
    match kind {
        EventKind::Publish => Event::Publish { client, message },
        EventKind::Delivered => Event::Delivered(delivery),
        EventKind::Acked => Event::Acked {
            delivery,
            properties: None,
        },
        EventKind::Dropped => Event::Dropped {
            client,
            message,
            reason: "no_subscribers",
        },
        EventKind::DeliveryDropped => Event::DeliveryDropped {
            delivery,
            reason: "queue_full",
        },
        EventKind::Connected => Event::Connected(connection),
        EventKind::Disconnected => Event::Disconnected {
            connection,
            reason: "normal",
            properties: None,
        },
        EventKind::Connack => Event::Connack {
            connection,
            reason_code: "success",
        },
        EventKind::Ping => Event::Ping(connection),
        EventKind::Authentication => Event::Authentication {
            client,
            reason_code: "success",
            is_superuser: false,
            is_anonymous: false,
        },
        EventKind::Authorization => Event::Authorization {
            client,
            topic,
            action: "publish",
            authz_source: "file",
            result: "allow",
        },
        EventKind::Subscribed => Event::Subscribed {
            client,
            topic,
            qos,
            properties: None,
        },
        EventKind::Unsubscribed => Event::Unsubscribed {
            client,
            topic,
            qos,
            properties: UserProperties::NONE,
        },
        EventKind::ValidationFailed => Event::ValidationFailed {
            client,
            message,
            validation: "telemetry",
        },
        EventKind::TransformationFailed => Event::TransformationFailed {
            client,
            message,
            transformation: "to_celsius",
        },
        EventKind::AlarmActivated => Event::AlarmActivated(&ALARM),
        EventKind::AlarmDeactivated => Event::AlarmDeactivated(&ALARM),
        EventKind::Audit => Event::Audit {
            details: r#"{"http_request":"/api/v5/login","kind":"login","operation_result":"success","source":"alice"}"#,
        },
        EventKind::Source => Event::Source {
            source: "mqtt:cloud",
            id: MESSAGE.id,
            payload: MESSAGE.payload,
            properties: &[],
            columns: &[
                ("topic", r#""t/a""#),
                ("qos", "1"),
                ("retain", "false"),
                ("dup", "false"),
                ("server", r#""192.0.2.2:1883""#),
                ("message_received_at", "1704067200000"),
            ],
        },
    }
}
