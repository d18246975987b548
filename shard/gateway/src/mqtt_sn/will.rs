//! The will of a client, whose topic and payload arrive in separate packets.

use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet as Mqtt, PacketId, Publish, WillProperties};
use wire_mqtt_sn::{Packet, ReturnCode, WillTopic};

use super::limits::FIELD_BYTES_MAX;
use super::{mqtt_qos, send};
use crate::Context;
use crate::upstream::{Upstream, success};

/// A will. Until it has a topic, it is not published.
#[derive(Default)]
pub(super) struct Will {
    topic: Box<str>,
    payload: Box<[u8]>,
    qos: Qos,
    retain: bool,
}

/// A CONNECT, with as much of its will as has arrived.
pub(super) struct Dialog {
    pub(super) id: Box<str>,
    pub(super) clean_session: bool,
    pub(super) keep_alive_s: u16,
    /// The Will flag.
    pub(super) has_will: bool,
    /// The gateway requests the will only after authentication.
    pub(super) is_authenticated: bool,
    pub(super) will: Option<Box<Will>>,
}

impl Dialog {
    /// Handles WILLTOPIC or WILLMSG; true if the will is complete.
    pub(super) fn advance(&mut self, packet: Packet<'_>, context: &mut Context<'_>) -> bool {
        let code = match (packet, &self.will) {
            (Packet::WillTopic(topic), _) => set_will_topic(&mut self.will, topic),
            (Packet::WillMessage(payload), Some(_)) => set_will_payload(&mut self.will, payload),
            _ => return false,
        };
        let needs_payload = matches!(packet, Packet::WillTopic(_)) && self.will.is_some();
        if code != ReturnCode::ACCEPTED {
            context.report_refusal("the will is invalid or too large");
            send(Packet::Connack(code), context);
        } else if needs_payload {
            send(Packet::WillMessageRequest, context);
        }
        code == ReturnCode::ACCEPTED && !needs_payload
    }
}

impl Will {
    /// Publishes the will as the client's own message.
    pub(super) fn publish(&self, id: PacketId, upstream: &Upstream, context: &mut Context<'_>) {
        let Ok(topic) = TopicRef::new(&self.topic) else {
            return;
        };
        let mut publish = Publish::new(topic, &self.payload);
        (publish.qos, publish.retain) = (self.qos, self.retain);
        publish.packet_id = (self.qos != Qos::AtMostOnce).then_some(id);
        if upstream.publish(&publish, context) && self.qos == Qos::ExactlyOnce {
            context.mqtt(&Mqtt::Pubrel(success(id)));
        }
    }

    pub(super) fn as_mqtt(&self) -> Option<wire_mqtt::Will<'_>> {
        let topic = TopicRef::new(&self.topic).ok()?;
        Some(wire_mqtt::Will {
            topic,
            payload: &self.payload,
            qos: self.qos,
            retain: self.retain,
            properties: WillProperties::default(),
        })
    }
}

pub(super) fn set_will_topic(
    will: &mut Option<Box<Will>>,
    topic: Option<WillTopic<'_>>,
) -> ReturnCode {
    match topic.filter(|new| !new.topic.is_empty()) {
        None => *will = None,
        Some(new)
            if new.topic.len() > FIELD_BYTES_MAX
                || TopicRef::from_bytes(new.topic.as_bytes()).is_err() =>
        {
            return ReturnCode::NOT_SUPPORTED;
        }
        Some(new) => {
            let will = will.get_or_insert_default();
            (will.topic, will.qos, will.retain) = (new.topic.into(), mqtt_qos(new.qos), new.retain);
        }
    }
    ReturnCode::ACCEPTED
}

pub(super) fn set_will_payload(will: &mut Option<Box<Will>>, payload: &[u8]) -> ReturnCode {
    if payload.len() > FIELD_BYTES_MAX {
        return ReturnCode::NOT_SUPPORTED;
    }
    will.get_or_insert_default().payload = payload.into();
    ReturnCode::ACCEPTED
}
