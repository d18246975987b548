//! The messages that a client publishes outside its stream: responses and birth messages.

use std::collections::VecDeque;

use loadgen_plan::Responding;
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Packet, PacketId, Publish, PublishProperties, ReasonCode, Version};

use super::ClientPool;
use super::header::{DUP, packet_id_at};
use super::member::Phase;
use crate::Out;
use crate::inflight::{FIRST, UPPER_HALF};
use crate::limits::RESPONSES_MAX;
use crate::stamp::{BIRTH, Stamp, WILL};

/// The QoS 1 messages of one client, from their encoding to their PUBACK. They use the packet ids
/// below [`UPPER_HALF`].
#[derive(Debug, Default)]
pub(super) struct Outbox {
    last_id: u16,
    receive_maximum: u16,
    /// Unacknowledged on this connection, oldest first.
    sent: VecDeque<Encoded>,
    /// Blocked by Receive Maximum.
    waiting: VecDeque<Encoded>,
}

#[derive(Debug)]
struct Encoded {
    packet: Box<[u8]>,
    packet_id_at: usize,
    /// Assigned when it is first sent.
    packet_id: Option<u16>,
    is_birth: bool,
}

impl Outbox {
    /// Its share of the broker's Receive Maximum.
    pub(super) fn unacknowledged(&self) -> u16 {
        u16::try_from(self.sent.len()).expect("each has its own packet id")
    }

    /// Queues a message, and returns whether it fits.
    fn push(&mut self, publish: &Publish<'_>, version: Version, is_birth: bool) -> bool {
        let mut bytes = Vec::new();
        let encoded = Packet::Publish(*publish).encode(version, &mut bytes);
        let fits = encoded.is_ok() && self.waiting.len() < RESPONSES_MAX;
        let Some(topic) = publish.topic.filter(|_| fits) else {
            return false;
        };
        self.waiting.push_back(Encoded {
            packet_id_at: packet_id_at(&bytes, topic.as_str().as_bytes()),
            packet: bytes.into_boxed_slice(),
            packet_id: None,
            is_birth,
        });
        true
    }

    /// Writes what Receive Maximum allows while the client's stream has `in_flight` messages.
    fn flush(&mut self, in_flight: u16, out: &mut Vec<u8>) {
        while self.unacknowledged() < self.receive_maximum.saturating_sub(in_flight) {
            let next_id = Some(self.last_id + 1).filter(|id| (FIRST..UPPER_HALF).contains(id));
            let next_id = next_id.unwrap_or(FIRST);
            let oldest_id = self.sent.front().and_then(|it| it.packet_id);
            let has_id = |it: &mut Encoded| it.packet_id.is_some() || oldest_id != Some(next_id);
            let Some(mut message) = self.waiting.pop_front_if(has_id) else {
                return;
            };
            if message.packet_id.is_none() {
                (self.last_id, message.packet_id) = (next_id, Some(next_id));
                message.packet[message.packet_id_at..][..2].copy_from_slice(&next_id.to_be_bytes());
            }
            out.extend_from_slice(&message.packet);
            message.packet[0] |= DUP;
            self.sent.push_back(message);
        }
    }

    /// Keeps the responses for retransmission. Drops the birth message, because the next connection
    /// has its own, and returns whether there was one.
    pub(super) fn end_connection(&mut self) -> bool {
        self.sent.append(&mut self.waiting);
        core::mem::swap(&mut self.sent, &mut self.waiting);
        let before = self.waiting.len();
        self.waiting.retain(|it| !it.is_birth);
        self.waiting.len() < before
    }
}

impl ClientPool {
    /// Prepares the outbox for a new connection, and queues the birth message.
    pub(super) fn open_outbox(
        &mut self,
        local: u32,
        receive_maximum: u16,
        session_present: bool,
        now: Instant,
    ) {
        if !self.group_of(local).has_outbox {
            return;
        }
        let variables = self.variables(local);
        let member = &mut self.members[local as usize];
        let outbox = member.outbox.get_or_insert_default();
        outbox.receive_maximum = receive_maximum;
        if !session_present {
            outbox.waiting.clear();
        }
        let planned = &self.plan.groups[usize::from(member.group)].connect;
        let Some(will) = planned.will.as_ref().filter(|will| will.birth) else {
            return;
        };
        let stamp = Stamp {
            stream: WILL | variables.number,
            sequence: BIRTH,
            run: self.run.0,
            intended: now,
            sent: Some(now),
        };
        let (topic, mut payload) = (will.topic.text(&variables), Vec::new());
        self.filler.append(will.bytes.into(), &stamp, &mut payload);
        let topic = TopicRef::new(&topic).expect("the audience has checked all topics");
        let birth = Publish {
            qos: will.qos,
            retain: will.retain,
            packet_id: PacketId::new(1),
            ..Publish::new(topic, &payload)
        };
        self.counters.births_open += u64::from(outbox.push(&birth, planned.version, true));
    }

    /// Responds to a request by echoing its payload.
    pub(super) fn respond(&mut self, local: u32, request: &Publish<'_>, out: &mut Out) {
        let member = &mut self.members[local as usize];
        let responding = self.plan.groups[usize::from(member.group)].respond;
        let (Some(Responding { qos, .. }), Some(topic)) =
            (responding, request.properties.response_topic)
        else {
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
        if qos == Qos::AtMostOnce {
            // Encoding cannot fail: the same fields fitted in the request.
            let _ = Packet::Publish(response).encode(Version::V5, &mut out.bytes);
        } else if let Some(outbox) = &mut member.outbox {
            outbox.push(&response, Version::V5, false);
        }
    }

    /// Writes the queued messages that Receive Maximum allows. The caller must then call
    /// [`Self::emit_send`].
    pub(super) fn flush_outbox(&mut self, local: u32, out: &mut Out) {
        let member = &mut self.members[local as usize];
        if let Some(outbox) = &mut member.outbox
            && member.phase == Phase::Ready
        {
            let publisher = member.publisher.map(|at| &self.publishers[at as usize]);
            let inflight = publisher.and_then(|it| it.inflight.as_ref());
            outbox.flush(inflight.map_or(0, |it| it.open()), &mut out.bytes);
        }
    }

    /// Handles a PUBACK that is not for the client's stream.
    pub(super) fn outbox_acknowledged(&mut self, local: u32, id: PacketId, reason: ReasonCode) {
        let member = &mut self.members[local as usize];
        let message = member.outbox.as_mut().and_then(|outbox| {
            let mut ids = outbox.sent.iter().map(|it| it.packet_id);
            let at = ids.position(|it| it == Some(id.value()))?;
            outbox.sent.remove(at)
        });
        let Some(message) = message else {
            return;
        };
        if let Some(publisher) = member.publisher {
            self.queue_send(publisher as usize);
        }
        self.counters.births_open -= u64::from(message.is_birth);
        if reason.is_error() {
            self.counters.tally.messages.refused += 1;
            self.checker.faults.count_denials(reason, 1);
        } else if message.is_birth && self.awaits_wills {
            let (client, _) = self.number(local);
            self.counters.births_due += u64::from(self.audience.will_copies(client.0));
        }
    }

    /// The birth messages that are unacknowledged, or follow a reconnect that is scheduled.
    pub(super) fn pending_births(&self) -> u64 {
        let reconnects = self.reconnects.iter();
        let scheduled = reconnects.filter(|(_, local)| self.group_of(*local).has_birth);
        self.counters.births_open + scheduled.count() as u64
    }
}
