//! Decoding traced packets for display.

use core::fmt::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_engine::TraceEvent;
use utoipa::ToSchema;
use wire_message::TopicRef;
use wire_mqtt::{Frame, Packet, PacketId, PacketType, ReasonCode, Side, frame_lenient};

use crate::request::time;

/// The encoding of payloads
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PayloadForm)]
pub(crate) enum PayloadEncoding {
    /// Hexadecimal
    Hex,
    /// Payloads are omitted
    #[default]
    Hidden,
    /// UTF-8, with a replacement character for invalid bytes
    Text,
}

/// A packet from or to a client
#[derive(Debug, Default, Serialize, ToSchema)]
#[schema(as = SeenPacket)]
pub(crate) struct TracedPacket {
    time: String,
    /// Empty if the client has not named itself
    clientid: String,
    /// Address and port
    peername: String,
    /// The sender: `client` or `broker`
    from: &'static str,
    /// Packet type, such as `PUBLISH`
    packet: &'static str,
    /// Size of the whole packet in bytes
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    packet_id: Option<u16>,
    /// For PUBLISH; empty if a topic alias is used
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    qos: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retain: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dup: Option<bool>,
    /// The beginning of the payload, if requested
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
    /// The same bytes in Base64, if they are not the UTF-8 that `payload` shows
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    /// The size of the whole payload in bytes, if `payload` is only its beginning
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_size: Option<usize>,
    /// For SUBSCRIBE and UNSUBSCRIBE
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topic_filters: Vec<String>,
    /// MQTT 5.0 reason codes of an acknowledgement
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reason_codes: Vec<u8>,
    /// Topics and filters in the packet that the traced rule allowed
    #[serde(skip_serializing_if = "Vec::is_empty")]
    allowed: Vec<String>,
    /// Topics and filters in the packet that the traced rule denied
    #[serde(skip_serializing_if = "Vec::is_empty")]
    denied: Vec<String>,
    /// Number of packet bursts skipped before this packet because of too much traffic
    #[serde(skip_serializing_if = "is_zero")]
    missed: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Decodes the packets of a trace event, in order, with payloads truncated to `bytes_max`. Passwords are never shown.
pub(crate) fn packets(
    event: &TraceEvent,
    payload: PayloadEncoding,
    bytes_max: usize,
) -> Vec<TracedPacket> {
    let (from, reader) = if event.is_from_client {
        ("client", Side::Server)
    } else {
        ("broker", Side::Client)
    };
    let mut rows = Vec::new();
    let mut rest = &event.packets[..];
    while let Ok(Frame::Whole { size }) = frame_lenient(rest, u32::MAX) {
        let (packet, more) = rest.split_at(size as usize);
        rest = more;
        let mut row = TracedPacket {
            time: time::text(event.at),
            clientid: event.client.to_string(),
            peername: event.peer.to_string(),
            from,
            packet: packet.first().map_or("", |first| name(*first)),
            size: packet.len(),
            missed: if rows.is_empty() { event.missed } else { 0 },
            ..TracedPacket::default()
        };
        if let Ok(packet) = Packet::decode_lenient(packet, event.version, reader) {
            row.describe(&packet, payload, bytes_max);
        }
        // The packet may carry only a topic alias.
        if let Some(topic) = &event.topic {
            row.topic = Some(topic.as_str().to_owned());
        }
        if let Some(decision) = &event.acl_trace {
            let texts = |topics: &[Box<str>]| topics.iter().map(ToString::to_string).collect();
            (row.allowed, row.denied) = (texts(&decision.allowed), texts(&decision.denied));
        }
        rows.push(row);
    }
    rows
}

fn name(first_byte: u8) -> &'static str {
    match PacketType::of(first_byte) {
        Some(PacketType::Connect) => "CONNECT",
        Some(PacketType::Connack) => "CONNACK",
        Some(PacketType::Publish) => "PUBLISH",
        Some(PacketType::Puback) => "PUBACK",
        Some(PacketType::Pubrec) => "PUBREC",
        Some(PacketType::Pubrel) => "PUBREL",
        Some(PacketType::Pubcomp) => "PUBCOMP",
        Some(PacketType::Subscribe) => "SUBSCRIBE",
        Some(PacketType::Suback) => "SUBACK",
        Some(PacketType::Unsubscribe) => "UNSUBSCRIBE",
        Some(PacketType::Unsuback) => "UNSUBACK",
        Some(PacketType::Pingreq) => "PINGREQ",
        Some(PacketType::Pingresp) => "PINGRESP",
        Some(PacketType::Disconnect) => "DISCONNECT",
        Some(PacketType::Auth) => "AUTH",
        None => "",
    }
}

impl TracedPacket {
    fn show_payload(&mut self, payload: &[u8], encoding: PayloadEncoding, bytes_max: usize) {
        let shown = &payload[..payload.len().min(bytes_max)];
        self.payload = Some(match (encoding, str::from_utf8(payload)) {
            (PayloadEncoding::Hidden, _) => return,
            (PayloadEncoding::Hex, _) => hex::encode(shown),
            (PayloadEncoding::Text, Ok(text)) => text[..text.floor_char_boundary(bytes_max)].into(),
            (PayloadEncoding::Text, Err(_)) => {
                self.payload_base64 = Some(BASE64_STANDARD.encode(shown));
                String::from_utf8_lossy(shown).into_owned()
            }
        });
        self.payload_size = (shown.len() < payload.len()).then_some(payload.len());
    }

    fn describe(&mut self, packet: &Packet<'_>, encoding: PayloadEncoding, bytes_max: usize) {
        let id = |id: PacketId| Some(id.value());
        match packet {
            Packet::Connack(connack) => self.reason_codes = vec![connack.reason.byte()],
            Packet::Publish(publish) => {
                self.packet_id = publish.packet_id.map(PacketId::value);
                self.topic = Some(publish.topic.map_or("", TopicRef::as_str).to_owned());
                self.qos = Some(publish.qos.bits());
                self.retain = Some(publish.retain);
                self.dup = Some(publish.dup);
                self.show_payload(publish.payload, encoding, bytes_max);
            }
            Packet::Puback(ack)
            | Packet::Pubrec(ack)
            | Packet::Pubrel(ack)
            | Packet::Pubcomp(ack) => {
                self.packet_id = id(ack.packet_id);
                self.reason_codes = vec![ack.reason.byte()];
            }
            Packet::Subscribe(subscribe) => {
                self.packet_id = id(subscribe.packet_id);
                let requests = subscribe.requests.iter();
                self.topic_filters = requests.map(|it| it.filter.to_owned()).collect();
            }
            Packet::Suback(suback) => {
                self.packet_id = id(suback.packet_id);
                self.reason_codes = suback.codes.iter().map(ReasonCode::byte).collect();
            }
            Packet::Unsubscribe(unsubscribe) => {
                self.packet_id = id(unsubscribe.packet_id);
                let filters = unsubscribe.filters.iter();
                self.topic_filters = filters.map(str::to_owned).collect();
            }
            Packet::Unsuback(unsuback) => {
                self.packet_id = id(unsuback.packet_id);
                self.reason_codes = unsuback.codes.iter().map(ReasonCode::byte).collect();
            }
            Packet::Disconnect(disconnect) => self.reason_codes = vec![disconnect.reason.byte()],
            Packet::Auth(_) | Packet::Connect(_) | Packet::Pingreq | Packet::Pingresp => {}
        }
    }
}

/// Formats a packet from `/watch` as a human-readable line.
#[must_use]
pub fn packet_line(packet: &Value) -> String {
    let field = |name: &str| packet[name].as_str().unwrap_or_default();
    let arrow = if packet["from"] == "client" {
        "->"
    } else {
        "<-"
    };
    let time = field("time").get(11..23).unwrap_or_default();
    let client = match field("clientid") {
        id if id.contains(char::is_control) => id.escape_debug().to_string(),
        id => id.to_owned(),
    };
    let mut line = format!("{time} {arrow} {client} {}", field("packet"));
    for name in [
        "topic",
        "topic_filters",
        "qos",
        "packet_id",
        "retain",
        "dup",
        "reason_codes",
        "payload",
        "payload_base64",
        "payload_size",
        "allowed",
        "denied",
        "missed",
    ] {
        let value = &packet[name];
        if !value.is_null() && *value != false {
            // Writing to a `String` can't fail.
            _ = write!(line, " {name}={value}");
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_packet_is_a_line() {
        let packet = json!({"time": "2026-02-28T23:59:59.125+00:00", "clientid": "c", "from": "client",
            "packet": "PUBLISH", "topic": "a b", "qos": 1, "retain": false, "packet_id": 7});
        let line = "23:59:59.125 -> c PUBLISH topic=\"a b\" qos=1 packet_id=7";
        assert_eq!(packet_line(&packet), line);
    }
}
