//! A datagram gateway between a test's device and a scripted MQTT 5 server, and a lossy network.

use core::net::SocketAddr;
use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use scripts_golden::Random;
use serde_json::Value;
use shard_gateway::{CommandError, Context, Counter, Effects, Gateway, Route, Translator};
use wire_message::{FilterRef, Instant, Qos, TopicRef};
use wire_mqtt::{
    Ack, Connack, ConnackProperties, Disconnect, Packet, PacketId, Publish, ReasonCode,
    ReasonCodes, ReasonProperties, Side, Suback, SubscriptionIds, Unsuback, Version,
};

/// A message as the server sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Published {
    pub(crate) topic: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) qos: u8,
    pub(crate) retain: bool,
}

pub(crate) fn message(topic: &str, payload: impl AsRef<[u8]>, qos: u8) -> Published {
    Published {
        topic: topic.into(),
        payload: payload.as_ref().into(),
        qos,
        retain: false,
    }
}

/// Refuses the client id and the topic `denied`, and takes four unacknowledged publishes.
#[derive(Default)]
pub(crate) struct Server {
    pub(crate) published: Vec<Published>,
    pub(crate) retained: Vec<Published>,
    pub(crate) client_id: Option<String>,
    pub(crate) connections: usize,
    pub(crate) subscriptions: BTreeMap<String, (Qos, Option<u32>)>,
    pub(crate) inflight: BTreeSet<PacketId>,
    /// Deliveries that were acknowledged with an error.
    pub(crate) refused: usize,
    /// Whether publishes cannot be authorized.
    pub(crate) is_unavailable: bool,
    will: Option<Published>,
    window: usize,
    last_id: u16,
    queue: VecDeque<Published>,
    received: BTreeSet<PacketId>,
    out: VecDeque<Vec<u8>>,
}

impl Server {
    fn send(&mut self, packet: &Packet<'_>) {
        let mut bytes = Vec::new();
        packet.encode(Version::V5, &mut bytes).unwrap();
        self.out.push_back(bytes);
    }

    fn end(&mut self) {
        self.published.extend(self.will.take());
        self.client_id = None;
        self.out.clear();
    }

    fn connect(&mut self, connect: &wire_mqtt::Connect<'_>) {
        self.end();
        self.connections += 1;
        let reason = verdict(connect.client_id);
        if !reason.is_error() {
            self.client_id = Some(connect.client_id.into());
            self.window = connect.properties.receive_maximum.unwrap().get().into();
            self.will = connect
                .will
                .map(|will| message(will.topic.as_str(), will.payload, will.qos.bits()));
        }
        if connect.clean_start {
            self.subscriptions.clear();
        }
        let properties = ConnackProperties {
            receive_maximum: NonZeroU16::new(4),
            ..Default::default()
        };
        self.send(&Packet::Connack(Connack {
            session_present: false,
            reason,
            properties,
        }));
    }

    fn publish(&mut self, publish: &Publish<'_>) {
        let topic = publish.topic.unwrap().as_str();
        let reason = if self.is_unavailable {
            ReasonCode::ImplementationSpecificError
        } else {
            verdict(topic)
        };
        let is_new = publish.qos != Qos::ExactlyOnce
            || reason.is_error()
            || self.received.insert(publish.packet_id.unwrap());
        assert!(self.received.len() <= 4, "Receive Maximum is exceeded");
        if is_new && !reason.is_error() {
            self.published.push(Published {
                retain: publish.retain,
                ..message(topic, publish.payload, publish.qos.bits())
            });
        }
        match (publish.qos, publish.packet_id) {
            (Qos::ExactlyOnce, Some(id)) => self.send(&Packet::Pubrec(Ack::new(id, reason))),
            (_, Some(id)) => self.send(&Packet::Puback(Ack::new(id, reason))),
            (_, None) => {}
        }
    }

    fn handle(&mut self, packet: &Packet<'_>) {
        let properties = ReasonProperties::default();
        match packet {
            Packet::Connect(connect) => self.connect(connect),
            _ if self.client_id.is_none() => {}
            Packet::Publish(publish) => self.publish(publish),
            Packet::Pubrel(ack) => {
                self.received.remove(&ack.packet_id);
                self.send(&Packet::Pubcomp(*ack));
            }
            Packet::Pubrec(ack) if !ack.reason.is_error() => self.send(&Packet::Pubrel(*ack)),
            Packet::Puback(ack) | Packet::Pubrec(ack) | Packet::Pubcomp(ack) => {
                assert!(self.inflight.remove(&ack.packet_id), "acknowledged twice");
                self.refused += usize::from(ack.reason.is_error());
            }
            Packet::Subscribe(subscribe) => {
                let request = subscribe.requests.iter().next().unwrap();
                let mut code = verdict(request.filter);
                if !code.is_error() {
                    code = ReasonCode::from_byte(request.qos.bits()).unwrap();
                    self.subscriptions.insert(
                        request.filter.into(),
                        (request.qos, subscribe.properties.subscription_id),
                    );
                    self.queue.extend(
                        self.retained
                            .iter()
                            .filter(|one| one.topic == request.filter)
                            .cloned(),
                    );
                }
                self.send(&Packet::Suback(Suback {
                    packet_id: subscribe.packet_id,
                    properties,
                    codes: ReasonCodes::new(&[code]),
                }));
            }
            Packet::Unsubscribe(unsubscribe) => {
                self.subscriptions
                    .remove(unsubscribe.filters.iter().next().unwrap());
                let codes = ReasonCodes::new(&[ReasonCode::Success]);
                self.send(&Packet::Unsuback(Unsuback {
                    packet_id: unsubscribe.packet_id,
                    properties,
                    codes,
                }));
            }
            Packet::Pingreq => self.send(&Packet::Pingresp),
            Packet::Disconnect(_) => self.will = None,
            Packet::Connack(_)
            | Packet::Suback(_)
            | Packet::Unsuback(_)
            | Packet::Pingresp
            | Packet::Auth(_) => panic!("{packet:?}"),
        }
        self.dispatch();
    }

    fn dispatch(&mut self) {
        while self.client_id.is_some()
            && self.inflight.len() < self.window
            && let Some(one) = self.queue.pop_front()
        {
            let topic = TopicRef::new(&one.topic).unwrap();
            let matching = self
                .subscriptions
                .iter()
                .filter(|(filter, _)| FilterRef::new(filter).unwrap().matches(topic));
            let (levels, ids): (Vec<_>, Vec<_>) = matching.map(|(_, one)| *one).unzip();
            let ids = ids.into_iter().flatten().collect::<Vec<_>>();
            let Some(granted) = levels.into_iter().max() else {
                continue;
            };
            let mut publish = Publish::new(topic, &one.payload);
            (publish.qos, publish.retain) =
                (granted.min(Qos::from_bits(one.qos).unwrap()), one.retain);
            publish.properties.subscription_ids = SubscriptionIds::new(&ids);
            self.last_id += 1;
            publish.packet_id =
                PacketId::new(self.last_id).filter(|_| publish.qos != Qos::AtMostOnce);
            self.inflight.extend(publish.packet_id);
            self.send(&Packet::Publish(publish));
        }
    }
}

fn verdict(name: &str) -> ReasonCode {
    if name == "denied" {
        ReasonCode::NotAuthorized
    } else {
        ReasonCode::Success
    }
}

/// One device's translator. Every call checks the amplification limit.
pub(crate) struct World {
    gateway: Arc<dyn Gateway>,
    pub(crate) translator: Option<Box<dyn Translator>>,
    pub(crate) server: Server,
    pub(crate) now: Instant,
    /// Where the device's next datagram comes from.
    pub(crate) source: SocketAddr,
    /// Where the gateway sends to.
    pub(crate) bound: SocketAddr,
    /// Who DTLS has proved the device to be.
    pub(crate) identity: Option<&'static str>,
    pub(crate) credit: usize,
    pub(crate) inbox: VecDeque<Vec<u8>>,
    pub(crate) counted: Vec<Counter>,
    /// The answer to [`Context::authenticate`] that is on its way.
    verdict: Option<ReasonCode>,
    is_declined: bool,
    random: Random,
}

impl World {
    /// A device on loopback.
    pub(crate) fn new(gateway: impl Gateway + 'static, seed: u64) -> Self {
        let address = SocketAddr::from(([127, 0, 0, 1], 1000));
        Self {
            gateway: Arc::new(gateway),
            translator: None,
            server: Server::default(),
            now: Instant::from_secs(1),
            source: address,
            bound: address,
            identity: None,
            credit: 0,
            verdict: None,
            is_declined: false,
            inbox: VecDeque::new(),
            counted: Vec::new(),
            random: Random::new(seed),
        }
    }

    pub(crate) fn receive(&mut self, datagram: &[u8]) {
        let is_stranger = self.translator.is_none() || self.source != self.bound;
        let kept = self.credit;
        self.credit = if is_stranger { 0 } else { kept }.saturating_add(3 * datagram.len());
        if is_stranger {
            let gateway = Arc::clone(&self.gateway);
            match self.call(false, |_, context| gateway.route(datagram, context)) {
                Route::Done => return,
                Route::Client(id)
                    if self.translator.is_some() && self.server.client_id.as_ref() == Some(&id) => {
                }
                Route::Client(_) | Route::New => {
                    (self.translator, self.bound) = (Some(gateway.translator()), self.source);
                }
            }
        }
        self.call(self.source != self.bound, |translator, context| {
            translator.unwrap().receive(datagram, context);
        });
        if self.is_declined {
            self.translator = None;
            return self.receive(datagram);
        }
        if self.source != self.bound {
            self.credit = kept;
        }
        self.settle();
    }

    /// Has the server end the connection.
    pub(crate) fn kick(&mut self, reason: ReasonCode) {
        self.server
            .send(&Packet::Disconnect(Disconnect::new(reason)));
        self.settle();
    }

    /// Publishes as another MQTT client.
    pub(crate) fn publish(&mut self, message: Published) {
        self.server.queue.push_back(message);
        self.server.dispatch();
        self.settle();
    }

    pub(crate) fn command(&mut self, name: &str, arguments: &Value) -> Result<Value, CommandError> {
        let arguments = arguments.as_object().unwrap();
        let result = self.call(false, |translator, context| {
            translator.unwrap().command(name, arguments, context)
        });
        self.settle();
        result
    }

    pub(crate) fn wait(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        let mut calls = 0;
        while let Some(due) = self
            .translator
            .as_ref()
            .and_then(|one| one.next_timeout())
            .filter(|due| *due <= end)
        {
            calls += 1;
            assert!(calls < 10_000, "a timeout is never cleared");
            self.now = self.now.max(due);
            self.call(false, |translator, context| {
                translator.unwrap().handle_timeout(context);
            });
            self.settle();
        }
        self.now = end;
    }

    pub(crate) fn count(&self, counter: Counter) -> usize {
        self.counted.iter().filter(|one| **one == counter).count()
    }

    fn settle(&mut self) {
        if let Some(reason) = self.verdict.take() {
            self.call(false, |translator, context| {
                translator.unwrap().authenticated(reason, context);
            });
        }
        while let Some(bytes) = self.server.out.pop_front() {
            let packet = Packet::decode(&bytes, Version::V5, Side::Client).unwrap();
            self.call(false, |translator, context| {
                translator.unwrap().deliver(&packet, context);
            });
        }
        if self.verdict.is_some() {
            self.settle();
        }
    }

    fn call<T>(
        &mut self,
        is_new_address: bool,
        call: impl FnOnce(Option<&mut Box<dyn Translator>>, &mut Context<'_>) -> T,
    ) -> T {
        let mut effects = Effects::default();
        let mut context = Context {
            now: self.now,
            peer: if is_new_address {
                self.source
            } else {
                self.bound
            },
            identity: self.identity,
            is_new_address,
            credit: self.credit,
            random: &mut || self.random.draw(),
            effects: &mut effects,
        };
        let result = call(self.translator.as_mut(), &mut context);
        if effects.prove {
            self.credit = usize::MAX;
        }
        for datagram in effects.datagrams() {
            // The runtime drops what exceeds the credit; only small datagrams may rely on that.
            assert!(
                datagram.len() <= self.credit.max(16),
                "{datagram:?} exceeds the credit"
            );
            if datagram.len() <= self.credit {
                self.credit -= if self.credit == usize::MAX {
                    0
                } else {
                    datagram.len()
                };
                self.inbox.push_back(datagram.to_vec());
            }
        }
        self.counted.extend(&effects.counted);
        let mut rest = effects.mqtt.as_slice();
        while !rest.is_empty() {
            let header = 2 + rest[1..].iter().take_while(|byte| **byte >= 128).count();
            let body = rest[1..header]
                .iter()
                .rfold(0, |sum, byte| sum * 128 + usize::from(byte & 127));
            let packet = rest.split_off(..header + body).unwrap();
            self.server
                .handle(&Packet::decode(packet, Version::V5, Side::Server).unwrap());
        }
        if let Ok(Packet::Connect(connect)) =
            Packet::decode(&effects.candidate, Version::V5, Side::Server)
        {
            self.verdict = Some(verdict(connect.client_id));
        }
        self.is_declined = effects.decline;
        if effects.rebind {
            self.bound = self.source;
        }
        if effects.abort || effects.close {
            self.server.end();
        }
        if effects.close {
            self.translator = None;
        }
        result
    }
}

/// One of `samples`, of which one in three has a byte changed.
pub(crate) fn mutation(random: &mut Random, samples: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = samples[random.below(samples.len())].clone();
    if random.below(3) == 0 {
        let at = random.below(bytes.len());
        bytes[at] = random.byte();
    }
    bytes
}

/// Loses a fifth of the datagrams, duplicates a fifth, and delays each by up to 1.5 seconds.
///
/// The same bytes are lost at most twice, so that no sender runs out of retransmissions.
pub(crate) struct Network {
    random: Random,
    /// Arrival, whether it goes to the gateway, and the datagram.
    inflight: Vec<(Instant, bool, Vec<u8>)>,
    losses: BTreeMap<Vec<u8>, u8>,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(!seed),
            inflight: Vec::new(),
            losses: BTreeMap::new(),
        }
    }

    /// Sends from the device.
    pub(crate) fn send(&mut self, world: &World, datagram: &[u8]) {
        self.carry(world.now, true, datagram);
    }

    /// Lets 100 ms pass, and returns what reaches the device.
    pub(crate) fn step(&mut self, world: &mut World) -> Vec<Vec<u8>> {
        world.wait(100);
        let now = world.now;
        let mut arrived = Vec::new();
        for (_, is_upward, datagram) in self.inflight.extract_if(.., |(at, ..)| *at <= now) {
            if is_upward {
                world.receive(&datagram);
            } else {
                arrived.push(datagram);
            }
        }
        for datagram in world.inbox.drain(..) {
            self.carry(now, false, &datagram);
        }
        arrived
    }

    fn carry(&mut self, now: Instant, is_upward: bool, datagram: &[u8]) {
        let losses = self.losses.entry(datagram.to_vec()).or_default();
        let copies = match self.random.below(5) {
            0 if *losses < 2 => 0,
            1 => 2,
            _ => 1,
        };
        *losses += u8::from(copies == 0);
        for _ in 0..copies {
            let delay = Duration::from_millis(self.random.below(1500));
            self.inflight
                .push((now + delay, is_upward, datagram.to_vec()));
        }
    }
}
