//! Requests of a connected client: REGISTER, PUBLISH, SUBSCRIBE and UNSUBSCRIBE.
//!
//! A message id is also the MQTT packet id, so that QoS 2 holds across connections.

use std::collections::VecDeque;

use wire_message::{Instant, TopicRef};
use wire_mqtt::{FilterRequest, Packet as Mqtt, PacketId, ReasonCode};
use wire_mqtt_sn::{Filter, Packet, Publish, Qos, ReturnCode, Topic};

use super::limits::{COMPLETED_LIFETIME, COMPLETED_MAX, REQUESTS_MAX};
use super::topics::{Predefined, Topics};
use super::{mqtt_qos, send};
use crate::upstream::{self, Upstream, fingerprint, success};
use crate::{Context, Counter};

/// The requests in progress.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    pending: Vec<Request>,
    /// Completed QoS 2 publishes, kept to detect late duplicates, each with its expiry time.
    completed: VecDeque<(Request, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    message_id: u16,
    topic_id: u16,
    /// Of the payload, at QoS 2.
    fingerprint: u64,
    /// PUBREC was sent.
    is_received: bool,
}

/// The state of a client that is borrowed to handle one request.
pub(super) struct Handler<'a> {
    pub(super) uplink: &'a mut Uplink,
    pub(super) topics: &'a mut Topics,
    pub(super) predefined: &'a Predefined,
    pub(super) upstream: &'a Upstream,
}

impl Handler<'_> {
    pub(super) fn register(&mut self, message_id: u16, topic: &str, context: &mut Context<'_>) {
        let id = TopicRef::from_bytes(topic.as_bytes())
            .ok()
            .and_then(|topic| self.register_topic(topic, context));
        let code = id.map_or(ReturnCode::NOT_SUPPORTED, |_| ReturnCode::ACCEPTED);
        send(
            Packet::Regack {
                topic_id: id.unwrap_or(0),
                message_id,
                code,
            },
            context,
        );
    }

    pub(super) fn publish(&mut self, publish: Publish<'_>, context: &mut Context<'_>) {
        let Err(code) = self.try_publish(publish, context) else {
            return;
        };
        if publish.qos == Qos::Connectionless {
            context.count(Counter::MessagesDropped);
        } else {
            let (topic_id, message_id) = (publish.topic.id(), publish.message_id);
            send(
                Packet::Puback {
                    topic_id,
                    message_id,
                    code,
                },
                context,
            );
        }
    }

    fn try_publish(
        &mut self,
        publish: Publish<'_>,
        context: &mut Context<'_>,
    ) -> Result<(), ReturnCode> {
        let name = match &publish.topic {
            Topic::Registered(id) => self.topics.name(*id).or_else(|| self.predefined.name(*id)),
            Topic::Predefined(id) => self.predefined.name(*id),
            Topic::Short(name) => str::from_utf8(name).ok(),
        };
        let topic = name.and_then(|name| TopicRef::from_bytes(name.as_bytes()).ok());
        let mut message =
            wire_mqtt::Publish::new(topic.ok_or(ReturnCode::INVALID_TOPIC_ID)?, publish.payload);
        (message.qos, message.retain) = (mqtt_qos(publish.qos), publish.retain);
        let mut request = Request::new(publish.message_id, publish.topic.id());
        if publish.qos == Qos::ExactlyOnce {
            request.fingerprint = fingerprint(publish.payload);
            if self.uplink.has_received(request, context.now) {
                context.count(Counter::Duplicates);
                send(Packet::Pubrec(request.message_id), context);
                return Ok(());
            }
        }
        if matches!(publish.qos, Qos::AtLeastOnce | Qos::ExactlyOnce) {
            if !self
                .uplink
                .admit(request.message_id, self.upstream.window(), context)?
            {
                return Ok(());
            }
            message.packet_id = Some(packet_id(request.message_id));
        }
        if !self.upstream.publish(&message, context) {
            return Err(ReturnCode::NOT_SUPPORTED);
        }
        self.uplink
            .pending
            .extend(message.packet_id.map(|_| request));
        Ok(())
    }

    pub(super) fn subscribe(
        &mut self,
        message_id: u16,
        filter: Filter<'_>,
        qos: Qos,
        context: &mut Context<'_>,
    ) {
        if let Err(code) = self.try_subscribe(message_id, filter, qos, context) {
            send(
                Packet::Suback {
                    qos,
                    topic_id: 0,
                    message_id,
                    code,
                },
                context,
            );
        }
    }

    fn try_subscribe(
        &mut self,
        message_id: u16,
        filter: Filter<'_>,
        qos: Qos,
        context: &mut Context<'_>,
    ) -> Result<(), ReturnCode> {
        let name = filter_name(&filter, self.predefined).ok_or(ReturnCode::INVALID_TOPIC_ID)?;
        if !self.uplink.admit(message_id, REQUESTS_MAX, context)? {
            return Ok(());
        }
        let topic_id = match (filter, TopicRef::new(name)) {
            (Filter::Predefined(id), _) => id,
            (Filter::Name(_), Ok(topic)) => self
                .register_topic(topic, context)
                .ok_or(ReturnCode::NOT_SUPPORTED)?,
            (Filter::Name(_) | Filter::Short(_), _) => 0,
        };
        let request = FilterRequest::new(name, mqtt_qos(qos));
        if upstream::subscribe(packet_id(message_id), request, None, context) {
            self.uplink.pending.push(Request::new(message_id, topic_id));
        }
        Ok(())
    }

    pub(super) fn unsubscribe(
        &mut self,
        message_id: u16,
        filter: Filter<'_>,
        context: &mut Context<'_>,
    ) {
        let Some(name) = filter_name(&filter, self.predefined) else {
            return send(Packet::Unsuback(message_id), context);
        };
        // UNSUBACK has no return code: under congestion, the client's retransmission is the retry.
        if self.uplink.admit(message_id, REQUESTS_MAX, context) == Ok(true)
            && upstream::unsubscribe(packet_id(message_id), name, context)
        {
            self.uplink.pending.push(Request::new(message_id, 0));
        }
    }

    /// Finds or assigns a topic's id and marks it as known to the client. The caller sends it in REGACK or SUBACK.
    fn register_topic(&mut self, topic: TopicRef<'_>, context: &Context<'_>) -> Option<u16> {
        let id = self
            .predefined
            .id(topic.as_str())
            .or_else(|| self.topics.assign(topic, context))?;
        self.topics.set_known(id, true);
        Some(id)
    }
}

impl Uplink {
    /// Handles PUBREL. The broker also completes an id that it does not know.
    pub(super) fn release(&self, message_id: u16, context: &mut Context<'_>) {
        let id = packet_id(message_id);
        if self
            .position(id)
            .is_none_or(|at| self.pending[at].is_received)
        {
            context.mqtt(&Mqtt::Pubrel(success(id)));
        }
    }

    /// Passes the broker's answer to a request on to the client.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are not answers")]
    pub(super) fn deliver(&mut self, packet: &Mqtt<'_>, context: &mut Context<'_>) {
        let answer = match packet {
            Mqtt::Pubrec(ack) if !ack.reason.is_error() => self.position(ack.packet_id).map(|at| {
                self.pending[at].is_received = true;
                Packet::Pubrec(self.pending[at].message_id)
            }),
            Mqtt::Puback(ack) | Mqtt::Pubrec(ack) => {
                self.take(ack.packet_id).map(|request| Packet::Puback {
                    topic_id: request.topic_id,
                    message_id: request.message_id,
                    code: return_code(ack.reason),
                })
            }
            Mqtt::Pubcomp(ack) => Some(Packet::Pubcomp(self.complete(ack.packet_id, context.now))),
            Mqtt::Suback(suback) => self.take(suback.packet_id).map(|request| {
                let reason = suback
                    .codes
                    .iter()
                    .next()
                    .unwrap_or(ReasonCode::UnspecifiedError);
                let qos = match reason {
                    ReasonCode::GrantedQos1 => Qos::AtLeastOnce,
                    ReasonCode::GrantedQos2 => Qos::ExactlyOnce,
                    _ => Qos::AtMostOnce,
                };
                let Request {
                    topic_id,
                    message_id,
                    ..
                } = request;
                Packet::Suback {
                    qos,
                    topic_id,
                    message_id,
                    code: return_code(reason),
                }
            }),
            Mqtt::Unsuback(unsuback) => self
                .take(unsuback.packet_id)
                .map(|request| Packet::Unsuback(request.message_id)),
            _ => None,
        };
        if let Some(answer) = answer {
            send(answer, context);
        }
    }

    /// Makes the ids of completed publishes free at once: a client that connects or sleeps may restart its message ids.
    pub(super) fn forget_completed(&mut self) {
        self.completed = VecDeque::new();
    }

    /// A packet id for a publish of the translator's own.
    pub(super) fn unused_id(&self) -> PacketId {
        let mut ids = (1..=u16::MAX).rev().map(packet_id);
        ids.find(|id| self.position(*id).is_none())
            .unwrap_or(PacketId::MIN)
    }

    /// Whether a request is new; an error if there is no room for it.
    fn admit(
        &self,
        message_id: u16,
        window: usize,
        context: &mut Context<'_>,
    ) -> Result<bool, ReturnCode> {
        if self.position(packet_id(message_id)).is_some() {
            context.count(Counter::Duplicates);
            Ok(false)
        } else if self.pending.len() >= window.min(REQUESTS_MAX) {
            Err(ReturnCode::CONGESTION)
        } else {
            Ok(true)
        }
    }

    /// Whether a QoS 2 publish duplicates one that awaits PUBREL or was recently completed.
    fn has_received(&self, request: Request, now: Instant) -> bool {
        let key = |one: &Request| (one.message_id, one.topic_id, one.fingerprint);
        let is_open = |one: &Request| one.is_received && one.message_id == request.message_id;
        self.pending.iter().any(is_open)
            || self
                .completed
                .iter()
                .any(|(one, end)| now < *end && key(one) == key(&request))
    }

    /// Records the PUBCOMP of a QoS 2 publish, and returns the client's message id.
    fn complete(&mut self, id: PacketId, now: Instant) -> u16 {
        let Some(at) = self.position(id).filter(|at| self.pending[*at].is_received) else {
            return id.value();
        };
        let request = self.pending.swap_remove(at);
        if self.completed.len() == COMPLETED_MAX {
            self.completed.pop_front();
        }
        self.completed
            .push_back((request, now + COMPLETED_LIFETIME));
        request.message_id
    }

    fn position(&self, id: PacketId) -> Option<usize> {
        self.pending
            .iter()
            .position(|request| packet_id(request.message_id) == id)
    }

    fn take(&mut self, id: PacketId) -> Option<Request> {
        self.position(id).map(|at| self.pending.swap_remove(at))
    }
}

impl Request {
    const fn new(message_id: u16, topic_id: u16) -> Self {
        Self {
            message_id,
            topic_id,
            fingerprint: 0,
            is_received: false,
        }
    }
}

/// Some clients use the message id 0, which MQTT forbids.
fn packet_id(message_id: u16) -> PacketId {
    PacketId::new(message_id).unwrap_or(PacketId::MAX)
}

fn filter_name<'a>(filter: &'a Filter<'_>, predefined: &'a Predefined) -> Option<&'a str> {
    let name = match filter {
        Filter::Name(name) => Some(*name),
        Filter::Predefined(id) => predefined.name(*id),
        Filter::Short(name) => str::from_utf8(name).ok(),
    };
    name.filter(|name| upstream::is_filter(name))
}

pub(super) fn return_code(reason: ReasonCode) -> ReturnCode {
    if !reason.is_error() {
        ReturnCode::ACCEPTED
    } else if upstream::is_transient(reason) {
        ReturnCode::CONGESTION
    } else {
        ReturnCode::NOT_SUPPORTED
    }
}
