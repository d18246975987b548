//! What a request asks of the CoAP gateway.

use wire_coap::{Block, Code, Kind, Message, option};
use wire_message::{Instant, Qos, TopicName, TopicRef};
use wire_mqtt::PacketId;

use super::Coap;
use crate::upstream::is_filter;

/// A response code and the cause that it stands for.
pub(super) type Refusal = (Code, &'static str);

/// The meaning of a request's method, path and query.
#[derive(Debug)]
pub(super) enum Operation {
    Connect,
    Heartbeat,
    Disconnect,
    Publish {
        topic: TopicName,
        qos: Qos,
        retain: bool,
        expiry_s: Option<u32>,
    },
    Observe(String, Qos),
    Cancel(String),
    /// The retained message, or a further block of a body.
    Read(String),
}

/// What a request waits for from the broker. A `u32` is a subscription identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    /// The verdict on credentials that would replace those of the open connection.
    Authentication,
    Connack,
    Ack(PacketId),
    Suback(u32),
    Retained(u32, Instant),
}

impl Operation {
    pub(super) fn of(request: &Message, settings: &Coap) -> Result<Self, Refusal> {
        let path = request
            .path()
            .ok_or((Code::BAD_REQUEST, "the path is not UTF-8"))?;
        let topic = match (path.as_slice(), request.code) {
            (["mqtt", "connection"], Code::POST) => return Ok(Self::Connect),
            (["mqtt", "connection"], Code::PUT) => return Ok(Self::Heartbeat),
            (["mqtt", "connection"], Code::DELETE) => return Ok(Self::Disconnect),
            (["ps", levels @ ..], Code::GET | Code::POST | Code::PUT) => levels.join("/"),
            (["mqtt", "connection"] | ["ps", ..], _) => return Err((Code::METHOD_NOT_ALLOWED, "")),
            _ => return Err((Code::NOT_FOUND, "expected /ps/<topic> or /mqtt/connection")),
        };
        if request.code != Code::GET {
            return Self::publish(request, &topic, settings);
        }
        if !is_filter(&topic) {
            return Err((Code::BAD_REQUEST, "invalid topic filter"));
        }
        let block = request.uint(option::BLOCK2).map(Block::from_value);
        match (block, request.uint(option::OBSERVE)) {
            (Some(None), _) => Err((Code::BAD_REQUEST, "invalid Block2 option")),
            (Some(Some(block)), _) if block.offset() > 0 => Ok(Self::Read(topic)),
            (_, Some(0)) => Ok(Self::Observe(topic, qos(request, settings.subscribe_qos)?)),
            (_, Some(1)) => Ok(Self::Cancel(topic)),
            (_, None) if !topic.contains(['+', '#']) => Ok(Self::Read(topic)),
            (_, None) => Err((Code::BAD_REQUEST, "wildcards need Observe")),
            (_, Some(_)) => Err((Code::BAD_REQUEST, "Observe must be 0 or 1")),
        }
    }

    fn publish(request: &Message, topic: &str, settings: &Coap) -> Result<Self, Refusal> {
        let expiry_s = request.query("expiry").map(str::parse).transpose();
        Ok(Self::Publish {
            topic: TopicRef::from_bytes(topic.as_bytes())
                .map(TopicRef::to_owned)
                .map_err(|_| (Code::BAD_REQUEST, "invalid topic name"))?,
            qos: qos(request, settings.publish_qos)?,
            retain: match request.query("retain") {
                Some("true" | "1") => true,
                Some("false" | "0") | None => false,
                Some(_) => return Err((Code::BAD_REQUEST, "retain must be true or false")),
            },
            expiry_s: expiry_s
                .map_err(|_| (Code::BAD_REQUEST, "expiry must be in seconds"))?
                .filter(|seconds| *seconds > 0),
        })
    }
}

fn qos(request: &Message, configured: Option<Qos>) -> Result<Qos, Refusal> {
    let by_type = if request.kind == Kind::Confirmable {
        Qos::AtLeastOnce
    } else {
        Qos::AtMostOnce
    };
    match request.query("qos") {
        Some(text) => text
            .parse()
            .ok()
            .and_then(Qos::from_bits)
            .ok_or((Code::BAD_REQUEST, "qos must be 0, 1 or 2")),
        None => Ok(configured.unwrap_or(by_type)),
    }
}
