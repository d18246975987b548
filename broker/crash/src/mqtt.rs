//! Owned copies of the MQTT client's events.

use std::rc::Rc;

use wire_client::{Event, Settings};
use wire_message::{Instant, Qos};
use wire_mqtt::{PacketId, ReasonCode};

use crate::history::Delivery;
use crate::payload;

/// An event of the client.
#[derive(Debug)]
pub(crate) enum ClientEvent {
    Abandoned(PacketId),
    Connected(bool),
    Delivered(Delivery),
    /// The broker is stopping, not ready or no longer the leader, which is not a violation.
    Ended,
    /// PUBACK, PUBCOMP, or a PUBREC with an error.
    Finished(PacketId, ReasonCode),
    Refused(String),
    /// SUBACK or UNSUBACK, and whether it grants all that was asked for.
    RequestAnswered(PacketId, bool),
    /// PUBREC.
    Acknowledged(PacketId),
}

/// The protocol state machine and its output buffer.
pub(crate) struct Mqtt {
    pub(crate) client: wire_client::Client,
    pub(crate) out: Vec<u8>,
    seed: u64,
}

impl Mqtt {
    pub(crate) fn new(seed: u64, inflight_max: u16) -> Self {
        let settings = Settings {
            inflight_max,
            ..Settings::default()
        };
        Self {
            client: wire_client::Client::new(settings),
            out: Vec::new(),
            seed,
        }
    }

    /// Decodes input into events. A protocol error becomes the last event.
    pub(crate) fn handle_input(&mut self, bytes: &[u8]) -> Vec<ClientEvent> {
        let (mut events, seed) = (Vec::new(), self.seed);
        let result = self
            .client
            .handle_input(bytes, Instant::ZERO, &mut self.out, |event| {
                events.extend(ClientEvent::of(&event, seed));
            });
        if let Err(error) = result {
            events.push(ClientEvent::Refused(error.to_string()));
        }
        events
    }
}

impl ClientEvent {
    fn of(event: &Event<'_>, seed: u64) -> Option<Self> {
        let owned = match event {
            Event::Abandoned(id) => Self::Abandoned(*id),
            Event::Connected(connack) => Self::Connected(connack.session_present),
            Event::Delivered(delivery) => {
                let (topic, publish) = (delivery.topic, &delivery.publish);
                let offset = publish
                    .properties
                    .user_properties
                    .iter()
                    .find(|(name, _)| *name == "offset");
                Self::Delivered(Delivery {
                    message: payload::decode(seed, publish.payload),
                    topic: Rc::from(topic.as_str()),
                    qos: publish.qos,
                    retain: publish.retain,
                    empty: publish.payload.is_empty(),
                    identifiers: publish.properties.subscription_ids.iter().collect(),
                    offset: offset.and_then(|(_, it)| it.parse().ok()),
                })
            }
            Event::Disconnected(disconnect) => ended("disconnected", disconnect.reason),
            Event::Published(id, reason) => Self::Finished(*id, *reason),
            Event::Received(id, _) => Self::Acknowledged(*id),
            Event::Refused(connack) => ended("refused", connack.reason),
            Event::Subscribed(suback) => {
                let granted = suback.codes.iter().all(|code| !code.is_error());
                Self::RequestAnswered(suback.packet_id, granted)
            }
            Event::Unsubscribed(unsuback) => Self::RequestAnswered(unsuback.packet_id, true),
            Event::Auth(_) => Self::Refused("unsolicited AUTH".to_owned()),
            Event::Pong | Event::Released(_) | Event::Stray(..) => return None,
        };
        Some(owned)
    }
}

/// Classifies a refusal or disconnect by the broker.
fn ended(how: &str, reason: ReasonCode) -> ClientEvent {
    let transient = [
        ReasonCode::ServerShuttingDown,
        ReasonCode::ServerUnavailable,
        ReasonCode::ServerBusy,
        ReasonCode::UseAnotherServer,
    ];
    if transient.contains(&reason) {
        return ClientEvent::Ended;
    }
    ClientEvent::Refused(format!("{how}: {reason:?}"))
}

/// QoS 1 and 2, by number.
pub(crate) const fn qos(bits: u64) -> Qos {
    if bits == 2 {
        Qos::ExactlyOnce
    } else {
        Qos::AtLeastOnce
    }
}
