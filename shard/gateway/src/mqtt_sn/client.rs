//! The states of one device: connecting, active, asleep and awake.

mod connect;

use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use serde_json::{Map, Value};
use wire_message::Instant;
use wire_mqtt::{Connect, Packet as Mqtt, ReasonCode, Version};
use wire_mqtt_sn::{Packet, Publish, ReturnCode};

use super::downlink::Downlink;
use super::limits::{
    DELIVERY_BYTES_MAX, DTLS_DELIVERY_BYTES_MAX, FIELD_BYTES_MAX, IDLE_TIME, RETRIES_MAX,
};
use super::topics::Topics;
use super::uplink::{Handler, Uplink, return_code};
use super::will::{Dialog, Will, set_will_payload, set_will_topic};
use super::{MqttSn, PROTOCOL_ID, send};
use crate::upstream::{Upstream, earliest, is_due};
use crate::{Context, Counter, Translator};

/// The translator of one device.
pub(super) struct Client {
    settings: Arc<MqttSn>,
    upstream: Upstream,
    topics: Topics,
    uplink: Uplink,
    downlink: Downlink,
    state: State,
    id: Box<str>,
    /// The host that the broker has authenticated.
    host: Option<IpAddr>,
    will: Option<Box<Will>>,
    /// The will differs from the one in the MQTT connection.
    is_will_updated: bool,
    /// QoS -1 messages behind a CONNECT that the broker has not answered.
    unconfirmed: u16,
    /// A CONNECT that is being authenticated, or whose will is being asked for.
    dialog: Option<Box<Dialog>>,
    /// The keep alive, or the duration of sleep.
    silence_max_s: u16,
    heard_at: Instant,
    /// The maximum size of a delivery, set at the first datagram. Only DTLS has a validated address
    /// by then.
    delivery_bytes_max: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No session. A repeated DISCONNECT is answered this many more times.
    Disconnected(u8),
    Connecting,
    Active,
    Asleep,
    Awake,
    /// Awake with an empty queue: the answer to an MQTT PINGREQ shows that no more is on its way.
    Draining,
}

impl Translator for Client {
    fn receive(&mut self, bytes: &[u8], context: &mut Context<'_>) {
        let Ok(packet) = Packet::decode(bytes) else {
            return context.count(Counter::Malformed);
        };
        let size_max = if context.credit == usize::MAX {
            DTLS_DELIVERY_BYTES_MAX
        } else {
            DELIVERY_BYTES_MAX
        };
        self.delivery_bytes_max.get_or_insert(size_max);
        if context.is_new_address {
            // A new port on the same host is NAT rebinding. Any other sender needs a connection of
            // its own.
            let is_own = |id| self.is_connected_as(id) && self.host == Some(context.peer.ip());
            if matches!(packet, Packet::Connect { client_id: id, .. } | Packet::Pingreq(id) if is_own(id))
            {
                context.rebind();
            } else if matches!(packet, Packet::Connect { .. }) {
                return context.decline();
            } else {
                return send(Packet::Disconnect(None), context);
            }
        }
        self.heard_at = context.now;
        self.handle(packet, context);
        self.flush(context);
    }

    fn deliver(&mut self, packet: &Mqtt<'_>, context: &mut Context<'_>) {
        self.upstream.deliver(packet, context.now);
        if self.upstream.is_open() {
            self.unconfirmed = 0;
        }
        match (packet, self.state) {
            (_, State::Disconnected(_)) => {}
            (Mqtt::Connack(connack), _) => {
                self.state = if self.upstream.is_open() {
                    State::Active
                } else {
                    State::Disconnected(0)
                };
                send(Packet::Connack(return_code(connack.reason)), context);
            }
            (Mqtt::Publish(publish), _) => self.downlink.push(publish, context),
            (Mqtt::Pubrel(ack), _) => self.downlink.release(ack.packet_id),
            (Mqtt::Pingresp, State::Draining) => {
                self.state = State::Asleep;
                send(Packet::Pingresp, context);
            }
            _ => self.uplink.deliver(packet, context),
        }
        self.flush(context);
    }

    fn authenticated(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        match self.dialog.take_if(|dialog| !dialog.is_authenticated) {
            Some(_) if reason.is_error() => send(Packet::Connack(return_code(reason)), context),
            Some(request) => self.proceed(*request, context),
            None => {}
        }
        self.flush(context);
    }

    fn disconnected(&mut self, context: &mut Context<'_>) {
        for _ in 0..core::mem::take(&mut self.unconfirmed) {
            context.count(Counter::MessagesDropped);
        }
        match self.state {
            State::Disconnected(_) | State::Asleep => {}
            State::Connecting => send(Packet::Connack(ReturnCode::CONGESTION), context),
            State::Active | State::Awake | State::Draining => {
                send(Packet::Disconnect(None), context);
            }
        }
        self.upstream = Upstream::default();
        self.end_session(0);
    }

    fn recognizes(&self, _: &[u8], sender: IpAddr) -> bool {
        self.host == Some(sender)
    }

    fn next_timeout(&self) -> Option<Instant> {
        earliest([
            self.lost_at(),
            self.upstream.next_timeout(),
            self.downlink.next_timeout(),
        ])
    }

    fn handle_timeout(&mut self, context: &mut Context<'_>) {
        let is_answering = self.downlink.handle_timeout(context);
        if is_due(self.lost_at(), context.now) || (!is_answering && self.state == State::Active) {
            return self.lose(context);
        }
        if !is_answering {
            self.state = State::Asleep;
        }
        self.upstream.handle_timeout(context);
        self.flush(context);
    }

    fn describe(&self, fields: &mut Map<String, Value>) {
        let is_asleep = matches!(self.state, State::Asleep | State::Awake | State::Draining);
        fields.insert("asleep".to_owned(), is_asleep.into());
    }
}

impl Client {
    pub(super) fn new(settings: Arc<MqttSn>) -> Self {
        Self {
            settings,
            upstream: Upstream::default(),
            topics: Topics::default(),
            uplink: Uplink::default(),
            downlink: Downlink::default(),
            state: State::Disconnected(0),
            id: Box::default(),
            host: None,
            will: None,
            is_will_updated: false,
            unconfirmed: 0,
            dialog: None,
            silence_max_s: 0,
            heard_at: Instant::ZERO,
            delivery_bytes_max: None,
        }
    }

    fn handle(&mut self, packet: Packet<'_>, context: &mut Context<'_>) {
        match (packet, self.state) {
            (
                Packet::Connect {
                    has_will,
                    clean_session,
                    protocol_id,
                    keep_alive_s,
                    client_id,
                },
                _,
            ) => {
                let request = Dialog {
                    id: client_id.into(),
                    clean_session,
                    keep_alive_s,
                    has_will,
                    is_authenticated: false,
                    will: None,
                };
                if protocol_id != PROTOCOL_ID || client_id.len() > FIELD_BYTES_MAX {
                    context.report_refusal("unknown protocol ID, or the client ID is too long");
                    send(Packet::Connack(ReturnCode::NOT_SUPPORTED), context);
                } else {
                    self.admit(request, context);
                }
            }
            (Packet::WillTopic(_) | Packet::WillMessage(_), _) => {
                self.continue_dialog(packet, context);
            }
            (Packet::Publish(publish), _) if publish.qos == wire_mqtt_sn::Qos::Connectionless => {
                self.publish_connectionless(publish, context);
            }
            (Packet::Disconnect(_), State::Disconnected(answers @ 1..)) => {
                self.state = State::Disconnected(answers - 1);
                send(Packet::Disconnect(None), context);
            }
            (Packet::SearchGateway { .. }, _) | (_, State::Disconnected(_)) => {
                self.settings.answer_unconnected(packet, context);
            }
            (Packet::Disconnect(None | Some(0)), _) => {
                self.upstream.disconnect(context);
                self.end_session(RETRIES_MAX);
                send(Packet::Disconnect(None), context);
            }
            (_, State::Connecting) => {}
            _ => self.handle_connected(packet, context),
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are acknowledgements, or not a client's"
    )]
    fn handle_connected(&mut self, packet: Packet<'_>, context: &mut Context<'_>) {
        match packet {
            Packet::Register {
                message_id, topic, ..
            } => self.handler().register(message_id, topic, context),
            Packet::Publish(publish) => self.handler().publish(publish, context),
            Packet::Pubrel(id) => self.uplink.release(id, context),
            Packet::Subscribe {
                qos,
                message_id,
                filter,
                ..
            } => self.handler().subscribe(message_id, filter, qos, context),
            Packet::Unsubscribe { message_id, filter } => {
                self.handler().unsubscribe(message_id, filter, context);
            }
            Packet::Pingreq(id) if self.state != State::Active && id == &*self.id => {
                if self.state == State::Asleep {
                    self.state = State::Awake;
                }
            }
            Packet::Pingreq(_) => send(Packet::Pingresp, context),
            Packet::Disconnect(Some(duration_s)) => {
                (self.state, self.silence_max_s) = (State::Asleep, duration_s);
                self.uplink.forget_completed();
                self.downlink.pause();
                send(Packet::Disconnect(None), context);
            }
            Packet::WillTopicUpdate(topic) => {
                let code = set_will_topic(&mut self.will, topic);
                self.is_will_updated |= code == ReturnCode::ACCEPTED;
                send(Packet::WillTopicResponse(code), context);
            }
            Packet::WillMessageUpdate(payload) => {
                let code = set_will_payload(&mut self.will, payload);
                self.is_will_updated |= code == ReturnCode::ACCEPTED;
                send(Packet::WillMessageResponse(code), context);
            }
            _ => self.downlink.acknowledge(packet, &mut self.topics, context),
        }
    }

    fn handler(&mut self) -> Handler<'_> {
        Handler {
            uplink: &mut self.uplink,
            topics: &mut self.topics,
            predefined: &self.settings.predefined,
            upstream: &self.upstream,
        }
    }

    /// QoS -1 uses the device's connection or an anonymous one, so access control applies.
    fn publish_connectionless(&mut self, publish: Publish<'_>, context: &mut Context<'_>) {
        if !self.settings.enable_qos3 {
            return context.count(Counter::MessagesDropped);
        }
        if self.upstream.is_closed() {
            let connect = Connect {
                clean_start: true,
                keep_alive_s: 0,
                ..Connect::new(Version::V5, "")
            };
            self.upstream.connect(connect, DELIVERY_BYTES_MAX, context);
        }
        let written = context.effects.mqtt.len();
        self.handler().publish(publish, context);
        if !self.upstream.is_open() && context.effects.mqtt.len() > written {
            self.unconfirmed = self.unconfirmed.saturating_add(1);
        }
    }

    fn is_connected(&self) -> bool {
        !matches!(self.state, State::Disconnected(_) | State::Connecting)
    }

    fn is_connected_as(&self, id: &str) -> bool {
        self.is_connected() && *self.id == *id
    }

    fn flush(&mut self, context: &mut Context<'_>) {
        if matches!(
            self.state,
            State::Disconnected(_) | State::Connecting | State::Asleep
        ) {
            return;
        }
        self.upstream.validate(self.settings.validation, context);
        if self.state == State::Draining && !self.downlink.is_empty() {
            self.state = State::Awake;
        }
        self.downlink
            .flush(&mut self.topics, &self.settings.predefined, context);
        if self.state == State::Awake && self.downlink.is_empty() {
            self.state = State::Draining;
            context.mqtt(&Mqtt::Pingreq);
        }
    }

    /// When a silent client times out, which MQTT-SN calls lost.
    fn lost_at(&self) -> Option<Instant> {
        let silence = match self.state {
            State::Disconnected(_) | State::Connecting => IDLE_TIME,
            _ if self.silence_max_s == 0 => return None,
            State::Active | State::Asleep | State::Awake | State::Draining => {
                Duration::from_secs(self.silence_max_s.into()) * 3 / 2
            }
        };
        Some(self.heard_at + silence)
    }

    /// Closes a lost client. MQTT cannot change the will of a connection, so an updated one is
    /// published from here.
    fn lose(&mut self, context: &mut Context<'_>) {
        if self.is_will_updated || matches!(self.state, State::Disconnected(_)) {
            let will = self.will.as_deref();
            if let Some(will) = will.filter(|_| !matches!(self.state, State::Disconnected(_))) {
                will.publish(self.uplink.unused_id(), &self.upstream, context);
            }
            self.upstream.disconnect(context);
        }
        context.close();
    }

    /// Drops the requests and deliveries in progress. A retransmitted DISCONNECT is then answered
    /// up to `answers` times.
    fn end_session(&mut self, answers: u8) {
        self.state = State::Disconnected(answers);
        self.uplink = Uplink::default();
        self.downlink = Downlink::default();
    }
}
