//! Clients that answer requests.

use std::collections::VecDeque;

use loadgen_plan::Responding;
use wire_message::Qos;
use wire_mqtt::{Packet, PacketId, Publish, PublishProperties, Version};

use super::ClientPool;
use super::header::packet_id_at;
use crate::Out;
use crate::limits::RESPONSES_MAX;

/// Response state of one client.
#[derive(Debug, Default)]
pub(super) struct Responder {
    last_id: u16,
    /// Unacknowledged QoS 1 responses.
    unacknowledged: u16,
    receive_maximum: u16,
    /// Encoded responses blocked by Receive Maximum. Packet ids are filled in on sending.
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    packet: Box<[u8]>,
    packet_id_at: u32,
}

impl Responder {
    /// Resets the state for a new connection.
    pub(super) fn restart(&mut self) {
        self.unacknowledged = 0;
        self.waiting.clear();
    }

    fn next_id(&mut self) -> PacketId {
        self.last_id = self.last_id.checked_add(1).unwrap_or(1).max(2);
        PacketId::new(self.last_id).expect("the number is two at least")
    }

    /// Writes queued responses up to the broker's Receive Maximum.
    fn flush(&mut self, out: &mut Vec<u8>) {
        while self.unacknowledged < self.receive_maximum {
            let Some(mut waiting) = self.waiting.pop_front() else {
                return;
            };
            let at = waiting.packet_id_at as usize;
            let id = self.next_id().value().to_be_bytes();
            waiting.packet[at..at + 2].copy_from_slice(&id);
            out.extend_from_slice(&waiting.packet);
            self.unacknowledged += 1;
        }
    }
}

impl ClientPool {
    pub(super) fn set_responder_receive_maximum(&mut self, local: u32, receive_maximum: u16) {
        let group = self.members[local as usize].group;
        if self.plan.groups[usize::from(group)].respond.is_some() {
            let responder = self.member(local).responder.get_or_insert_default();
            responder.receive_maximum = receive_maximum;
        }
    }

    /// Responds to a request by echoing its payload.
    pub(super) fn respond(&mut self, local: u32, request: &Publish<'_>, out: &mut Out) {
        let member = &mut self.members[local as usize];
        let Some(Responding { qos }) = self.plan.groups[usize::from(member.group)].respond else {
            return;
        };
        let Some(topic) = request.properties.response_topic else {
            return;
        };
        let response = Publish {
            qos,
            packet_id: PacketId::new(1),
            properties: PublishProperties {
                correlation_data: request.properties.correlation_data,
                ..PublishProperties::default()
            },
            ..Publish::new(topic, request.payload)
        };
        let packet = Packet::Publish(response);
        // Encoding cannot fail: the same fields fitted in the request.
        if qos == Qos::AtMostOnce {
            let _ = packet.encode(Version::V5, &mut out.bytes);
            return;
        }
        let Some(responder) = member.responder.as_mut() else {
            return;
        };
        let mut bytes = Vec::new();
        if packet.encode(Version::V5, &mut bytes).is_err()
            || responder.waiting.len() >= RESPONSES_MAX
        {
            return;
        }
        let packet_id_at = packet_id_at(&bytes, topic.as_str().as_bytes());
        responder.waiting.push_back(Waiting {
            packet: bytes.into_boxed_slice(),
            packet_id_at: u32::try_from(packet_id_at).expect("a topic is short"),
        });
        responder.flush(&mut out.bytes);
    }

    /// Handles the PUBACK for a response.
    pub(super) fn response_acknowledged(&mut self, local: u32, out: &mut Out) {
        if let Some(responder) = &mut self.member(local).responder {
            responder.unacknowledged = responder.unacknowledged.saturating_sub(1);
            responder.flush(&mut out.bytes);
        }
    }
}
