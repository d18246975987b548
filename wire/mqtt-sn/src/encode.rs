//! Packet to datagram.

use crate::packet::{CLEAN_SESSION, DUP, RETAIN, WILL};
use crate::{EncodeError, Filter, Packet, Publish, Qos, Topic, WillTopic};

impl Packet<'_> {
    /// Appends the packet to `out`, with the shorter form of the length field.
    ///
    /// # Errors
    /// If the packet is larger than 65535 bytes; `out` is then unchanged.
    #[rustfmt::skip] // One packet type per arm reads as a table.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match *self {
            Self::Advertise { gateway_id, duration_s } => {
                put(out, &[&[0x00, gateway_id], &duration_s.to_be_bytes()])
            }
            Self::SearchGateway { radius } => put(out, &[&[0x01, radius]]),
            Self::GatewayInfo { gateway_id, address } => put(out, &[&[0x02, gateway_id], address]),
            Self::Connect { has_will, clean_session, protocol_id, keep_alive_s, client_id } => {
                let flags = flag(has_will, WILL) | flag(clean_session, CLEAN_SESSION);
                let head = [0x04, flags, protocol_id];
                put(out, &[&head, &keep_alive_s.to_be_bytes(), client_id.as_bytes()])
            }
            Self::Connack(code) => put(out, &[&[0x05, code.0]]),
            Self::WillTopicRequest => put(out, &[&[0x06]]),
            Self::WillTopic(will) => put_will(out, 0x07, will),
            Self::WillMessageRequest => put(out, &[&[0x08]]),
            Self::WillMessage(payload) => put(out, &[&[0x09], payload]),
            Self::Publish(publish) => put_publish(out, publish),
            Self::Pubcomp(id) => put(out, &[&[0x0e], &id.to_be_bytes()]),
            Self::Pubrec(id) => put(out, &[&[0x0f], &id.to_be_bytes()]),
            Self::Pubrel(id) => put(out, &[&[0x10], &id.to_be_bytes()]),
            Self::Unsuback(id) => put(out, &[&[0x15], &id.to_be_bytes()]),
            Self::Pingreq(client_id) => put(out, &[&[0x16], client_id.as_bytes()]),
            Self::Pingresp => put(out, &[&[0x17]]),
            Self::Disconnect(None) => put(out, &[&[0x18]]),
            Self::Disconnect(Some(seconds)) => put(out, &[&[0x18], &seconds.to_be_bytes()]),
            Self::WillTopicUpdate(will) => put_will(out, 0x1a, will),
            Self::WillTopicResponse(code) => put(out, &[&[0x1b, code.0]]),
            Self::WillMessageUpdate(payload) => put(out, &[&[0x1c], payload]),
            Self::WillMessageResponse(code) => put(out, &[&[0x1d, code.0]]),
            Self::Register { topic_id, message_id, topic } => {
                put_ids(out, &[0x0a], topic_id, message_id, topic.as_bytes())
            }
            Self::Regack { topic_id, message_id, code } => {
                put_ids(out, &[0x0b], topic_id, message_id, &[code.0])
            }
            Self::Puback { topic_id, message_id, code } => {
                put_ids(out, &[0x0d], topic_id, message_id, &[code.0])
            }
            Self::Suback { qos, topic_id, message_id, code } => {
                put_ids(out, &[0x13, bits(qos)], topic_id, message_id, &[code.0])
            }
            Self::Subscribe { dup, qos, message_id, filter } => {
                put_filter(out, 0x12, flag(dup, DUP) | bits(qos), message_id, filter)
            }
            Self::Unsubscribe { message_id, filter } => {
                put_filter(out, 0x14, 0, message_id, filter)
            }
        }
    }
}

fn put_publish(out: &mut Vec<u8>, publish: Publish<'_>) -> Result<(), EncodeError> {
    let id_type = match publish.topic {
        Topic::Registered(_) => 0,
        Topic::Predefined(_) => 1,
        Topic::Short(_) => 2,
    };
    let flags = flag(publish.dup, DUP) | bits(publish.qos) | flag(publish.retain, RETAIN) | id_type;
    put_ids(
        out,
        &[0x0c, flags],
        publish.topic.id(),
        publish.message_id,
        publish.payload,
    )
}

fn put_ids(
    out: &mut Vec<u8>,
    head: &[u8],
    topic_id: u16,
    message_id: u16,
    tail: &[u8],
) -> Result<(), EncodeError> {
    put(
        out,
        &[
            head,
            &topic_id.to_be_bytes(),
            &message_id.to_be_bytes(),
            tail,
        ],
    )
}

fn put_filter(
    out: &mut Vec<u8>,
    kind: u8,
    flags: u8,
    message_id: u16,
    filter: Filter<'_>,
) -> Result<(), EncodeError> {
    let id = message_id.to_be_bytes();
    match filter {
        Filter::Name(name) => put(out, &[&[kind, flags], &id, name.as_bytes()]),
        Filter::Predefined(topic) => put(out, &[&[kind, flags | 1], &id, &topic.to_be_bytes()]),
        Filter::Short(name) => put(out, &[&[kind, flags | 2], &id, &name]),
    }
}

fn put_will(out: &mut Vec<u8>, kind: u8, will: Option<WillTopic<'_>>) -> Result<(), EncodeError> {
    let Some(will) = will else {
        return put(out, &[&[kind]]);
    };
    let flags = bits(will.qos) | flag(will.retain, RETAIN);
    put(out, &[&[kind, flags], will.topic.as_bytes()])
}

/// Writes the length field, which counts itself, and then the parts.
fn put(out: &mut Vec<u8>, parts: &[&[u8]]) -> Result<(), EncodeError> {
    let size = parts.iter().map(|part| part.len()).sum::<usize>();
    if let Ok(length) = u8::try_from(size + 1) {
        out.reserve(size + 1);
        out.push(length);
    } else {
        let length = u16::try_from(size + 3).map_err(|_| EncodeError::TooLarge)?;
        out.push(1);
        out.extend_from_slice(&length.to_be_bytes());
    }
    for part in parts {
        out.extend_from_slice(part);
    }
    Ok(())
}

const fn flag(is_set: bool, bit: u8) -> u8 {
    if is_set { bit } else { 0 }
}

const fn bits(qos: Qos) -> u8 {
    (qos as u8) << 5
}
