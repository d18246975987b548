//! An MQTT client that keeps standard session state and records all its events.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::rc::Rc;
use std::time::Duration;

use wire_client::State;
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, ConnectProperties, Disconnect, FilterRequest, PacketId, Publish, PublishProperties,
    SubscribeProperties, UserProperties, Version, Will, WillProperties,
};

use crate::connection::{Connection, Ended};
use crate::history::{Client, ClientId, Event, Kind, MessageId};
use crate::log::Log;
use crate::mqtt::{ClientEvent, Mqtt};
use crate::payload;

/// The connection parameters of a client.
#[derive(Clone, Debug)]
pub(crate) struct Profile {
    pub(crate) name: String,
    pub(crate) version: Version,
    /// Seconds that the session outlives a connection; before 5.0 two hours, which no release's default is below.
    pub(crate) expiry_s: u32,
    /// Receive Maximum, MQTT 5 only.
    pub(crate) receive_maximum: Option<u16>,
    /// Maximum in-flight publishes.
    pub(crate) window: u16,
    /// Where it connects, see [`Client::node`].
    pub(crate) node: usize,
}

/// A topic filter and its subscription options.
#[derive(Clone, Debug)]
pub(crate) struct FilterSpec {
    pub(crate) filter: Rc<str>,
    pub(crate) qos: Qos,
    /// 0 for none.
    pub(crate) identifier: u32,
}

/// A message to publish.
#[derive(Debug)]
pub(crate) struct MessageSpec {
    pub(crate) topic: Rc<str>,
    pub(crate) qos: Qos,
    pub(crate) kind: Kind,
    pub(crate) padding: usize,
}

/// A pending SUBSCRIBE or UNSUBSCRIBE.
#[derive(Debug)]
struct Request {
    filter: Rc<str>,
    subscribes: bool,
}

/// The client.
pub(crate) struct Device {
    pub(crate) id: ClientId,
    profile: Profile,
    mqtt: Mqtt,
    connection: Option<Connection>,
    /// In-flight publishes, and whether each is acknowledged.
    publishing: BTreeMap<PacketId, (MessageId, bool)>,
    requests: BTreeMap<PacketId, Request>,
    /// Filters with a SUBACK and without an UNSUBSCRIBE.
    granted: BTreeSet<Rc<str>>,
    /// The next connection starts clean, until one was accepted.
    pub(crate) clean: bool,
    /// Whether it ignores its input, and so acknowledges nothing. It cannot recover from that.
    pub(crate) is_hung: bool,
    /// The will of the next connection.
    pub(crate) will: Option<MessageSpec>,
    /// The will of the last connection.
    pub(crate) last_will: Option<MessageId>,
}

impl Device {
    pub(crate) fn new(profile: Profile, log: &mut Log) -> Self {
        let known = Client {
            name: profile.name.clone(),
            expiry: Duration::from_secs(profile.expiry_s.into()),
            node: profile.node,
        };
        Self {
            id: log.history.add_client(known),
            mqtt: Mqtt::new(log.seed, profile.window),
            profile,
            connection: None,
            publishing: BTreeMap::new(),
            requests: BTreeMap::new(),
            granted: BTreeSet::new(),
            clean: false,
            is_hung: false,
            will: None,
            last_will: None,
        }
    }

    pub(crate) fn version(&self) -> Version {
        self.profile.version
    }

    pub(crate) const fn node(&self) -> usize {
        self.profile.node
    }

    /// Whether there is a connection, accepted or not.
    pub(crate) const fn is_open(&self) -> bool {
        self.connection.is_some()
    }

    /// Whether CONNACK has arrived.
    pub(crate) fn is_connected(&self) -> bool {
        self.mqtt.client.state() == State::Connected
    }

    /// Number of in-flight publishes.
    pub(crate) fn inflight(&self) -> usize {
        self.mqtt.client.unfinished()
    }

    /// Discards inbound QoS 2 packet ids that the broker may have lost, see
    /// [`wire_client::Client`].
    pub(crate) fn forget_unreleased(&mut self) {
        self.mqtt.client.forget_unreleased();
    }

    pub(crate) fn is_subscribed(&self, filter: &str) -> bool {
        self.granted.contains(filter)
    }

    pub(crate) fn has_pending_request(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Connects, if the broker accepts.
    pub(crate) fn connect(&mut self, address: SocketAddr, log: &mut Log) {
        let Some(connection) = Connection::open(address) else {
            return;
        };
        let will = self.will.as_ref().map(|will| {
            let id = log.message(self.id, &will.topic, will.qos, will.kind);
            (id, payload::encode(log.seed, id, will.padding))
        });
        let is_v5 = self.profile.version == Version::V5;
        let properties = ConnectProperties {
            session_expiry_interval_s: is_v5.then_some(self.profile.expiry_s),
            receive_maximum: self.profile.receive_maximum.and_then(NonZeroU16::new),
            ..ConnectProperties::default()
        };
        let mut connect = Connect {
            clean_start: self.clean,
            properties,
            ..Connect::new(self.profile.version, &self.profile.name)
        };
        if let (Some(spec), Some((_, bytes))) = (&self.will, &will) {
            connect.will = Some(build_will(spec, bytes));
        }
        let written = self
            .mqtt
            .client
            .connect(&connect, Instant::ZERO, &mut self.mqtt.out);
        written.expect("a short CONNECT can be encoded");
        self.last_will = will.map(|(id, _)| id);
        if let Some(id) = self.last_will {
            log.record(Event::Sent(id));
        }
        log.record(Event::Connecting {
            client: self.id,
            clean: self.clean,
        });
        self.requests.clear();
        self.connection = Some(connection);
    }

    /// Closes without DISCONNECT.
    pub(crate) fn close(&mut self, log: &mut Log) {
        if self.connection.take().is_some() {
            self.mqtt.client.connection_lost();
            self.mqtt.out.clear();
            log.record(Event::Closed(self.id));
        }
    }

    /// Sends DISCONNECT and lets the broker close.
    pub(crate) fn disconnect(&mut self) {
        // Without a connection there is nothing to do.
        let _ = self
            .mqtt
            .client
            .disconnect(&Disconnect::default(), &mut self.mqtt.out);
    }

    /// Publishes if the window allows.
    pub(crate) fn publish(&mut self, spec: &MessageSpec, log: &mut Log) {
        let id = log.message(self.id, &spec.topic, spec.qos, spec.kind);
        let mut expiry_interval_s = None;
        let mut topic = spec.topic.to_string();
        let mut payload = payload::encode(log.seed, id, spec.padding);
        match spec.kind {
            Kind::Clear => payload.clear(),
            Kind::Delayed(delay) => topic = format!("$delayed/{}/{topic}", delay.as_secs()),
            Kind::Expiring(expiry) => expiry_interval_s = u32::try_from(expiry.as_secs()).ok(),
            Kind::Plain | Kind::Retained | Kind::Will(_) => {}
        }
        let topic = TopicRef::new(&topic).expect("topics of rounds are valid");
        let publish = Publish {
            qos: spec.qos,
            retain: matches!(spec.kind, Kind::Clear | Kind::Retained),
            properties: PublishProperties {
                expiry_interval_s,
                ..PublishProperties::default()
            },
            ..Publish::new(topic, &payload)
        };
        let sent = self
            .mqtt
            .client
            .publish(&publish, Instant::ZERO, &mut self.mqtt.out);
        // If the window is full, the message is not sent and no event is recorded.
        if let Ok(packet_id) = sent {
            self.publishing
                .extend(packet_id.map(|it| (it, (id, false))));
            log.record(Event::Sent(id));
        }
    }

    pub(crate) fn subscribe(&mut self, spec: &FilterSpec, log: &mut Log) {
        let identifier = if self.profile.version == Version::V5 {
            spec.identifier
        } else {
            0
        };
        let properties = SubscribeProperties {
            subscription_id: Some(identifier).filter(|identifier| *identifier > 0),
            ..SubscribeProperties::default()
        };
        let request = [FilterRequest::new(&spec.filter, spec.qos)];
        let client = &mut self.mqtt.client;
        let sent = client.subscribe(&request, properties, Instant::ZERO, &mut self.mqtt.out);
        if let Ok(packet_id) = sent {
            let filter = Rc::clone(&spec.filter);
            self.requests.insert(
                packet_id,
                Request {
                    filter,
                    subscribes: true,
                },
            );
            let (client, filter, qos) = (self.id, Rc::clone(&spec.filter), spec.qos);
            log.record(Event::Subscribing {
                client,
                filter,
                qos,
                identifier,
            });
        }
    }

    pub(crate) fn unsubscribe(&mut self, filter: &Rc<str>, log: &mut Log) {
        let none = UserProperties::default();
        let client = &mut self.mqtt.client;
        let sent = client.unsubscribe(&[filter], none, Instant::ZERO, &mut self.mqtt.out);
        if let Ok(packet_id) = sent {
            let request = Request {
                filter: Rc::clone(filter),
                subscribes: false,
            };
            self.requests.insert(packet_id, request);
            self.granted.remove(filter);
            log.record(Event::Unsubscribing(self.id, Rc::clone(filter)));
        }
    }

    /// Flushes output and handles input.
    pub(crate) fn poll(&mut self, log: &mut Log) {
        let Some(connection) = &mut self.connection else {
            return;
        };
        let mut bytes = Vec::new();
        // Read even after a send error: bytes received before the close still count.
        let sent = connection.send(&mut self.mqtt.out);
        let received = connection.receive(&mut bytes);
        if self.is_hung {
            bytes.clear();
        }
        for event in self.mqtt.handle_input(&bytes) {
            self.handle_event(event, log);
        }
        let answered = match &mut self.connection {
            Some(connection) => connection.send(&mut self.mqtt.out),
            None => Ok(()),
        };
        if let (Err(Ended), ..) | (_, Err(Ended), _) | (.., Err(Ended)) = (sent, received, answered)
        {
            self.close(log);
        }
    }

    fn handle_event(&mut self, event: ClientEvent, log: &mut Log) {
        match event {
            ClientEvent::Abandoned(packet_id) => drop(self.publishing.remove(&packet_id)),
            ClientEvent::Connected(present) => self.connected(present, log),
            ClientEvent::Delivered(delivery) => log.record(Event::Delivered(self.id, delivery)),
            ClientEvent::Ended => self.close(log),
            ClientEvent::Finished(packet_id, reason) => {
                let ended = self.publishing.remove(&packet_id);
                match ended {
                    Some((id, false)) if !reason.is_error() => log.record(Event::Acknowledged(id)),
                    Some((_, false)) => {
                        log.record(Event::Fault(
                            self.id,
                            format!("PUBLISH refused: {reason:?}"),
                        ));
                    }
                    // A repeated PUBREL may find nothing left.
                    Some((_, true)) | None => {}
                }
            }
            ClientEvent::Refused(why) => {
                log.record(Event::Fault(self.id, why));
                self.close(log);
            }
            ClientEvent::RequestAnswered(packet_id, granted) => {
                self.request_answered(packet_id, granted, log);
            }
            ClientEvent::Acknowledged(packet_id) => {
                if let Some((id, is_acknowledged)) = self.publishing.get_mut(&packet_id) {
                    *is_acknowledged = true;
                    log.record(Event::Acknowledged(*id));
                }
            }
        }
    }

    fn connected(&mut self, present: bool, log: &mut Log) {
        log.record(Event::Connected {
            client: self.id,
            present,
        });
        self.clean = false;
        if !present {
            self.granted.clear();
        }
        // The client has just retransmitted these.
        for (id, _) in self
            .publishing
            .values()
            .filter(|(_, is_acknowledged)| !is_acknowledged)
        {
            log.record(Event::Sent(*id));
        }
    }

    fn request_answered(&mut self, packet_id: PacketId, granted: bool, log: &mut Log) {
        let Some(request) = self.requests.remove(&packet_id) else {
            return;
        };
        let filter = request.filter;
        if !granted {
            log.record(Event::Fault(
                self.id,
                format!("subscription to {filter} refused"),
            ));
        } else if request.subscribes {
            self.granted.insert(Rc::clone(&filter));
            log.record(Event::Subscribed(self.id, filter));
        } else {
            log.record(Event::Unsubscribed(self.id, filter));
        }
    }
}

fn build_will<'a>(spec: &'a MessageSpec, payload: &'a [u8]) -> Will<'a> {
    let mut delay_interval_s = None;
    if let Kind::Will(delay) = spec.kind {
        delay_interval_s = u32::try_from(delay.as_secs()).ok();
    }
    Will {
        topic: TopicRef::new(&spec.topic).expect("topics of rounds are valid"),
        payload,
        qos: spec.qos,
        retain: false,
        properties: WillProperties {
            delay_interval_s,
            ..WillProperties::default()
        },
    }
}
