//! Deliveries to a client: in order, one unacknowledged packet at a time.
//!
//! The broker gets its acknowledgement only after the client's.

use core::time::Duration;
use std::collections::VecDeque;

use wire_message::{Instant, TopicName};
use wire_mqtt::{Ack, Packet as Mqtt, PacketId, ReasonCode};
use wire_mqtt_sn::{Packet, Publish, Qos, ReturnCode, Topic};

use super::limits::{QUEUE_BYTES_MAX, QUEUE_MAX, RETRIES_MAX, RETRY_INTERVAL, UNPROVEN_BYTES_MAX};
use super::send;
use super::topics::{Predefined, Topics};
use crate::upstream::{is_due, random_id, success};
use crate::{Context, Counter};

/// The topic of the REGISTER that validates a client's address: nothing else in MQTT-SN makes every
/// client echo a number. No delivery uses it.
const PROBE: (u16, &str) = (0x7ffe, "$");

/// Bytes of anti-amplification credit that are reserved for two probes.
const PROBE_RESERVE: usize = 14;

/// The queue of a client, and what its head waits for.
#[derive(Debug, Default)]
pub(super) struct Downlink {
    queue: VecDeque<Item>,
    bytes: usize,
    awaited: Option<Awaited>,
    retry_at: Option<Instant>,
    retries: u8,
    /// The last message id. Ids start at a random value, so that an acknowledgement validates the
    /// address.
    last_id: Option<u16>,
}

#[derive(Debug)]
enum Item {
    Publish(Delivery),
    /// The client has sent PUBREC, and the broker has not sent PUBREL yet.
    Received(PacketId),
    Release(PacketId),
}

#[derive(Debug)]
struct Delivery {
    topic: TopicName,
    payload: Box<[u8]>,
    expires_at: Option<Instant>,
    packet_id: Option<PacketId>,
    /// Of the first transmission.
    message_id: Option<u16>,
    qos: Qos,
    retain: bool,
    dup: bool,
    /// The client has rejected the topic id once.
    was_rejected: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Regack {
        topic_id: u16,
        message_id: u16,
    },
    /// PUBACK or PUBREC.
    PublishAck(u16),
    Pubcomp(u16),
}

impl Downlink {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn push(&mut self, publish: &wire_mqtt::Publish<'_>, context: &mut Context<'_>) {
        let Some(topic) = publish.topic else {
            return;
        };
        let bytes_max = if context.credit == usize::MAX {
            QUEUE_BYTES_MAX
        } else {
            UNPROVEN_BYTES_MAX
        };
        // Receive Maximum bounds the others.
        if publish.packet_id.is_none() && (self.queue.len() >= QUEUE_MAX || self.bytes >= bytes_max)
        {
            return context.count(Counter::MessagesDropped);
        }
        let lifetime = publish.properties.expiry_interval_s;
        let qos =
            [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce][usize::from(publish.qos.bits())];
        let delivery = Delivery {
            topic: topic.to_owned(),
            payload: publish.payload.into(),
            expires_at: lifetime.map(|seconds| context.now + Duration::from_secs(seconds.into())),
            packet_id: publish.packet_id,
            // At QoS 2, the id must be the same on the session's next connection.
            message_id: publish
                .packet_id
                .filter(|_| qos == Qos::ExactlyOnce)
                .map(PacketId::value),
            qos,
            retain: publish.retain,
            dup: publish.dup,
            was_rejected: false,
        };
        self.bytes += delivery.size();
        self.queue.push_back(Item::Publish(delivery));
    }

    /// Handles the broker's PUBREL.
    pub(super) fn release(&mut self, id: PacketId) {
        match self.queue.front_mut() {
            Some(head) if matches!(*head, Item::Received(other) if other == id) => {
                *head = Item::Release(id);
            }
            _ => self.queue.push_back(Item::Release(id)),
        }
    }

    /// Handles an acknowledgement from the client.
    pub(super) fn acknowledge(
        &mut self,
        packet: Packet<'_>,
        topics: &mut Topics,
        context: &mut Context<'_>,
    ) {
        if let Packet::Puback {
            topic_id,
            code: ReturnCode::INVALID_TOPIC_ID,
            ..
        } = packet
        {
            topics.set_known(topic_id, false);
        }
        match (self.awaited, packet, self.queue.front_mut()) {
            (
                Some(Awaited::Regack {
                    topic_id,
                    message_id,
                }),
                Packet::Regack {
                    message_id: id,
                    code,
                    ..
                },
                _,
            ) if id == message_id => {
                context.prove();
                match code {
                    _ if topic_id == PROBE.0 => {}
                    ReturnCode::ACCEPTED => topics.set_known(topic_id, true),
                    ReturnCode::CONGESTION => return,
                    _ => self.discard(context),
                }
            }
            (
                Some(Awaited::PublishAck(id)),
                Packet::Puback {
                    message_id, code, ..
                },
                Some(Item::Publish(head)),
            ) if id == message_id => match code {
                ReturnCode::ACCEPTED if head.qos == Qos::AtLeastOnce => {
                    context.prove();
                    if let Some(id) = head.packet_id {
                        context.mqtt(&Mqtt::Puback(success(id)));
                    }
                    self.pop();
                }
                ReturnCode::ACCEPTED | ReturnCode::CONGESTION => return,
                ReturnCode::INVALID_TOPIC_ID if !head.was_rejected => head.was_rejected = true,
                _ => self.discard(context),
            },
            (Some(Awaited::PublishAck(awaited)), Packet::Pubrec(id), Some(Item::Publish(head)))
                if awaited == id && head.qos == Qos::ExactlyOnce =>
            {
                let id = head.packet_id.unwrap_or(PacketId::MAX);
                context.mqtt(&Mqtt::Pubrec(success(id)));
                self.pop();
                self.queue.push_front(Item::Received(id));
            }
            (Some(Awaited::Pubcomp(awaited)), Packet::Pubcomp(id), Some(Item::Release(head)))
                if awaited == id =>
            {
                context.mqtt(&Mqtt::Pubcomp(success(*head)));
                self.pop();
            }
            _ => return,
        }
        self.awaited = None;
        self.pause();
    }

    /// Stops retransmitting. The next [`Self::flush`] sends the head again.
    pub(super) const fn pause(&mut self) {
        (self.retry_at, self.retries) = (None, 0);
    }

    pub(super) const fn next_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Makes the next [`Self::flush`] retransmit if that is due; false if the client is lost.
    pub(super) fn handle_timeout(&mut self, context: &mut Context<'_>) -> bool {
        if !is_due(self.retry_at, context.now) {
            return true;
        }
        if self.retries == RETRIES_MAX {
            self.pause();
            return false;
        }
        context.count(Counter::Retransmissions);
        (self.retry_at, self.retries) = (None, self.retries + 1);
        true
    }

    /// Sends until a packet needs an acknowledgement.
    pub(super) fn flush(
        &mut self,
        topics: &mut Topics,
        predefined: &Predefined,
        context: &mut Context<'_>,
    ) {
        while self.retry_at.is_none() {
            match self.queue.front() {
                None | Some(Item::Received(_)) => return,
                Some(&Item::Release(id)) => {
                    send(Packet::Pubrel(id.value()), context);
                    self.wait(Awaited::Pubcomp(id.value()), context.now);
                }
                Some(Item::Publish(head)) => {
                    let name = head.topic.as_str();
                    let topic = (predefined.id(name).map(Topic::Predefined))
                        .or_else(|| topics.known_id(name).map(Topic::Registered))
                        .or_else(|| name.as_bytes().try_into().ok().map(Topic::Short));
                    let size = 9 + topic.map_or(name.len(), |_| head.payload.len());
                    if !head.dup && head.expires_at.is_some_and(|end| end < context.now) {
                        self.discard(context);
                    } else if size + PROBE_RESERVE > context.credit {
                        self.register(PROBE.0, PROBE.1, context);
                    } else if let Some(topic) = topic {
                        self.publish(topic, context);
                    } else if let Some(id) = topics.assign(head.topic.as_ref(), context) {
                        self.register(id, topics.name(id).unwrap_or_default(), context);
                    } else {
                        self.discard(context);
                    }
                }
            }
        }
    }

    fn register(&mut self, topic_id: u16, topic: &str, context: &mut Context<'_>) {
        let message_id = match self.awaited {
            Some(Awaited::Regack {
                topic_id: same,
                message_id,
            }) if same == topic_id => message_id,
            _ => next_id(&mut self.last_id, context),
        };
        send(
            Packet::Register {
                topic_id,
                message_id,
                topic,
            },
            context,
        );
        self.wait(
            Awaited::Regack {
                topic_id,
                message_id,
            },
            context.now,
        );
    }

    fn publish(&mut self, topic: Topic, context: &mut Context<'_>) {
        let Some(Item::Publish(head)) = self.queue.front_mut() else {
            return;
        };
        if head.qos == Qos::AtLeastOnce && head.message_id.is_none() {
            head.message_id = Some(next_id(&mut self.last_id, context));
        }
        let Delivery {
            qos,
            retain,
            dup,
            message_id,
            ..
        } = *head;
        let publish = Publish {
            dup,
            qos,
            retain,
            topic,
            message_id: message_id.unwrap_or(0),
            payload: &head.payload,
        };
        send(Packet::Publish(publish), context);
        head.dup = true;
        match message_id {
            Some(id) => self.wait(Awaited::PublishAck(id), context.now),
            None => self.pop(),
        }
    }

    fn wait(&mut self, awaited: Awaited, now: Instant) {
        self.awaited = Some(awaited);
        self.retry_at = Some(now + RETRY_INTERVAL);
    }

    /// Drops the head, and frees its place in the broker's window.
    fn discard(&mut self, context: &mut Context<'_>) {
        if let Some(Item::Publish(Delivery {
            packet_id: Some(id),
            qos,
            ..
        })) = self.queue.front()
        {
            let ack = Ack::new(*id, ReasonCode::UnspecifiedError);
            context.mqtt(&if *qos == Qos::ExactlyOnce {
                Mqtt::Pubrec(ack)
            } else {
                Mqtt::Puback(ack)
            });
        }
        context.count(Counter::MessagesDropped);
        self.pop();
    }

    fn pop(&mut self) {
        if let Some(Item::Publish(delivery)) = self.queue.pop_front() {
            self.bytes -= delivery.size();
        }
        self.awaited = None;
        self.pause();
        if self.queue.is_empty() {
            self.queue.shrink_to(4);
        }
    }
}

impl Delivery {
    fn size(&self) -> usize {
        size_of::<Self>() + self.topic.as_str().len() + self.payload.len()
    }
}

/// The gateway's message ids, like its topic ids, stay below 0x8000: some clients treat them as signed.
fn next_id(last: &mut Option<u16>, context: &mut Context<'_>) -> u16 {
    let id = last.unwrap_or_else(|| random_id(context)) % 0x7fff + 1;
    *last = Some(id);
    id
}
