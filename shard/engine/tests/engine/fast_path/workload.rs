//! Random clients that drive a [`Pair`].

use std::collections::VecDeque;
use std::num::{NonZeroU16, NonZeroU32};
use std::time::Duration;

use shard_engine::{Overlap, Settings};
use shard_topics::Strategy;
use store_memory::Rng;
use wire_message::Qos;
use wire_mqtt::{
    AckKind, Connect, FilterRequest, Packet, PacketId, PayloadFormat, Publish, PublishProperties,
    ReasonCode, RetainHandling, Side, UserProperties, Version, encode_ack,
};

use super::super::clients::{id, subscribe_packet, topic};
use super::super::harness::{Client, packets};
use super::pair::Pair;

const CLIENTS: usize = 6;
const TOPICS: [&str; 5] = ["a/x", "a/y", "b/x", "b/x/long/topic/name", "c"];
const WILDCARDS: [&str; 5] = ["a/+", "a/#", "+/x", "b/#", "#"];
const SHARED: [&str; 4] = [
    "$share/g/a/x",
    "$share/g/a/+",
    "$share/h/a/x",
    "$share/h/b/#",
];
const QOS: [Qos; 3] = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];
const STRATEGIES: [Strategy; 7] = [
    Strategy::HashClientId,
    Strategy::HashTopic,
    Strategy::LeastInflight,
    Strategy::Local,
    Strategy::Random,
    Strategy::RoundRobin,
    Strategy::Sticky,
];

/// Packets that are invalid in MQTT 5, and most of them in MQTT 3 too.
const INVALID: [&[u8]; 14] = [
    b"\x36\x08\0\x03a/x\0\x01\0",                         // QoS 3
    b"\x38\x06\0\x03a/x\0",                               // DUP at QoS 0
    b"\x32\x08\0\x03a/x\0\0\0",                           // packet ID 0
    b"\x30\x06\0\x03a/+\0",                               // wildcard
    b"\x30\x06\0\x03a/\xff\0",                            // not UTF-8
    b"\x31\x07\0\x03a/\0\0p",                             // null character
    b"\x30\x03\0\0\0",                                    // no topic
    b"\x30\x86\0\0\x03a/x\0",                             // overlong length
    b"\x30\x06\0\x03a/x\x09",                             // truncated properties
    b"\x30\x08\0\x03a/x\x02\x0b\x01",                     // subscription identifier
    b"\x30\x06\0\0\x03\x23\0\x63",                        // unknown alias
    b"\x31\x0b\0\x03a/x\x04\x08\0\x01#p",                 // wildcard in the response topic
    b"\x30\x10\0\x03a/x\x0a\x02\0\0\0\x09\x02\0\0\0\x09", // repeated expiry
    b"\x40\x02\0\0",                                      // PUBACK for packet ID 0
];

/// What a run may use. Each run disables a random subset, or few of its publishes would qualify for the fast path.
#[derive(Clone, Copy)]
enum Feature {
    Aliases,
    ClientLimits,
    Duplicates,
    Expiry,
    InvalidPackets,
    LargePayloads,
    Mqtt3,
    NewTopics,
    Persistence,
    Properties,
    Retain,
    Shared,
    SplitReads,
    SubscriptionOptions,
    Wildcards,
}

/// The client side of a connection.
struct Connection {
    client: Client,
    version: Version,
    /// The topics of the aliases that it has set, from alias 1 on.
    aliases: [String; 2],
    unsent_acks: VecDeque<(AckKind, PacketId)>,
    /// Whether retained messages of its last SUBSCRIBE may still wait for its acknowledgements.
    is_replaying: bool,
}

/// One run: a pair of brokers and their clients.
pub(super) struct Workload {
    seed: u64,
    rng: Rng,
    /// The probability of each [`Feature`], in thousandths.
    probabilities: [u32; Feature::Wildcards as usize + 1],
    pair: Pair,
    connections: Vec<Connection>,
    /// The number of publishes so far, from which packet IDs, payloads and new topics derive.
    sequence: u16,
}

impl Workload {
    pub(super) fn new(seed: u64, shards: usize) -> Self {
        let mut rng = Rng::new(seed << 8 | shards as u64);
        let mut settings = Settings::default();
        let index = usize::try_from(seed).expect("a small seed");
        settings.shared.strategy = STRATEGIES[index % STRATEGIES.len()];
        settings.route_cache_topics = rng.pick(&[4, 1_024, 1_024]);
        settings.retained.clear_is_silent = rng.chance(200);
        let mqtt = &mut settings.mqtt;
        mqtt.overlap = rng.pick(&[Overlap::One, Overlap::Each]);
        mqtt.payload_format_validated = rng.chance(200);
        if rng.chance(150) {
            mqtt.connect.packet_bytes_max = rng.pick(&[150, 5_000]);
        }
        if rng.chance(150) {
            (mqtt.connect.receive_max, mqtt.inbound.receive_max) = (8, 8);
        }
        let mut probabilities = std::array::from_fn(|_| rng.pick(&[0, 0, 200, 700]));
        if seed.is_multiple_of(4) {
            // Messages only expire in a queue, which a small Receive Maximum fills.
            probabilities[Feature::Expiry as usize] = 700;
            probabilities[Feature::ClientLimits as usize] = 700;
        }
        Self {
            seed,
            probabilities,
            rng,
            pair: Pair::new(settings, shards),
            connections: Vec::new(),
            sequence: 0,
        }
    }

    /// Takes random steps, compares the brokers after each, and returns them.
    pub(super) fn run(mut self, steps: usize) -> Pair {
        for index in 0..CLIENTS {
            let connection = self.connect(index);
            self.connections.push(connection);
            self.subscribe(index);
        }
        for step in 0..steps {
            self.pair.context = format!("seed {}, step {step}", self.seed);
            self.pair.apply(|broker| broker.set_room(4_096));
            self.step();
            self.compare();
        }
        self.pair
    }

    fn uses(&mut self, feature: Feature) -> bool {
        self.rng.chance(self.probabilities[feature as usize])
    }

    fn step(&mut self) {
        let index = self.rng.below(CLIENTS);
        let client = self.connections[index].client;
        if self.pair.fast.is_closed(client) {
            self.connections[index] = self.connect(index);
            return self.subscribe(index);
        }
        match self.rng.below(100) {
            0..3 => self.pair.apply(|broker| broker.drop_connection(client)),
            3..9 => {
                let filter = self.filter();
                self.pair.apply(|broker| broker.unsubscribe(client, filter));
            }
            9..17 => self.subscribe(index),
            17..25 => {
                let time = Duration::from_millis(self.rng.pick(&[1, 400, 1_000, 2_700]));
                self.pair.apply(|broker| broker.advance(time));
            }
            _ => self.send_burst(index),
        }
    }

    /// Compares the brokers, and queues the acknowledgements for what the clients have received.
    fn compare(&mut self) {
        for connection in &mut self.connections {
            for bytes in packets(&self.pair.take_equal_bytes(connection.client)) {
                let packet = Packet::decode(bytes, connection.version, Side::Client);
                let ack = ack_for(&packet.expect("the broker sends valid packets"));
                connection.unsent_acks.extend(ack);
            }
            connection.is_replaying &= !connection.unsent_acks.is_empty();
        }
        self.pair.assert_equal_metrics();
    }

    fn connect(&mut self, index: usize) -> Connection {
        let name = format!("client{index}");
        let mut connect = Connect::new(Version::V5, &name);
        connect.keep_alive_s = self.rng.pick(&[0, 0, 3]);
        connect.clean_start = !self.uses(Feature::Persistence);
        if self.uses(Feature::Mqtt3) {
            connect.version = self.rng.pick(&[Version::V31, Version::V311, Version::V311]);
        } else {
            let properties = &mut connect.properties;
            properties.session_expiry_interval_s = (!connect.clean_start).then_some(3_600);
            if self.uses(Feature::ClientLimits) {
                properties.receive_maximum = NonZeroU16::new(self.rng.pick(&[0, 1, 5]));
                properties.maximum_packet_size =
                    NonZeroU32::new(self.rng.pick(&[0, 0, 130, 5_000]));
                properties.topic_alias_maximum = self.rng.pick(&[None, None, Some(2)]);
            }
        }
        Connection {
            client: self.pair.apply(|broker| broker.connect(&connect)),
            version: connect.version,
            aliases: Default::default(),
            unsent_acks: VecDeque::new(),
            is_replaying: false,
        }
    }

    fn filter(&mut self) -> &'static str {
        if self.uses(Feature::Shared) {
            self.rng.pick(&SHARED)
        } else if self.uses(Feature::Wildcards) {
            self.rng.pick(&WILDCARDS)
        } else {
            self.rng.pick(&TOPICS)
        }
    }

    fn subscribe(&mut self, index: usize) {
        let Connection {
            client, version, ..
        } = self.connections[index];
        let mut request = FilterRequest::new(self.filter(), self.rng.pick(&QOS));
        let mut identifier = None;
        if version == Version::V5 && self.uses(Feature::SubscriptionOptions) {
            request.no_local = self.rng.chance(500) && !SHARED.contains(&request.filter);
            request.retain_as_published = self.rng.chance(500);
            request.retain_handling = self.rng.pick(&[
                RetainHandling::Always,
                RetainHandling::IfNew,
                RetainHandling::Never,
            ]);
            identifier = self.rng.pick(&[None, None, Some(1), Some(300)]);
        }
        self.connections[index].is_replaying = self.probabilities[Feature::Retain as usize] > 0;
        let requests = [request];
        let mut subscribe = subscribe_packet(u16::MAX, &requests);
        subscribe.properties.subscription_id = identifier;
        self.pair
            .apply(|broker| broker.send(client, &Packet::Subscribe(subscribe)));
    }

    /// Sends a mix of packets, in one read or split at random offsets.
    fn send_burst(&mut self, index: usize) {
        let Connection {
            client, version, ..
        } = self.connections[index];
        let (mut bytes, mut pauses) = (Vec::new(), Vec::new());
        for _ in 0..self.rng.between(1, 4) {
            match self.rng.below(20) {
                0 if self.uses(Feature::InvalidPackets) => bytes.extend(self.rng.pick(&INVALID)),
                1 => Packet::Pingreq
                    .encode(version, &mut bytes)
                    .expect("a valid packet"),
                2..10 => {
                    let acks = &mut self.connections[index].unsent_acks;
                    let count = acks.len().min(self.rng.pick(&[1, 5, usize::MAX]));
                    for (kind, id) in acks.drain(..count) {
                        encode_ack(kind, id, ReasonCode::Success, version, &mut bytes);
                    }
                    // A replay that these resume asks other shards, and has no order relative to the rest of the same read.
                    if self.connections[index].is_replaying && self.pair.fast.engines.len() > 1 {
                        pauses.push(bytes.len());
                    }
                }
                _ => self.encode_publishes(index, &mut bytes),
            }
        }
        let send = |pair: &mut Pair, mut from: usize, to: usize| {
            let within = from + 1..to;
            for end in pauses.iter().filter(|it| within.contains(it)).chain([&to]) {
                pair.apply(|broker| broker.send_bytes(client, &bytes[from..*end]));
                from = *end;
            }
        };
        let mut start = 0;
        while start < bytes.len() && self.uses(Feature::SplitReads) {
            let end = start + 1 + self.rng.below(bytes.len() - start);
            send(&mut self.pair, start, end);
            self.compare();
            start = end;
        }
        send(&mut self.pair, start, bytes.len());
    }

    /// Appends publishes that mostly share their topic, flags and properties, so that the fast path can batch them.
    fn encode_publishes(&mut self, index: usize, bytes: &mut Vec<u8>) {
        let version = self.connections[index].version;
        let is_long = self.rng.chance(5);
        let count = if is_long {
            300
        } else {
            self.rng.pick(&[1, 2, 4, 12])
        };
        let mut name = self.rng.pick(&TOPICS).to_owned();
        let has_new_topics = self.uses(Feature::NewTopics);
        let mut template = self.template(version);
        for _ in 0..count {
            if !(self.uses(Feature::Duplicates) && self.rng.chance(100)) {
                self.sequence += 1;
            }
            if has_new_topics && self.rng.chance(700) {
                name = format!("{}/{}", self.rng.pick(&["a", "b", "d"]), self.sequence);
            }
            if self.rng.chance(50) {
                template = self.template(version);
            }
            let payload = self.payload();
            let is_acknowledged = template.qos != Qos::AtMostOnce;
            let mut publish = Publish {
                topic: Some(topic(&name)),
                packet_id: is_acknowledged.then(|| id(self.sequence + 1)),
                dup: is_acknowledged && self.uses(Feature::Duplicates) && self.rng.chance(100),
                payload: &payload,
                ..template
            };
            if let Some(alias) = publish.properties.topic_alias {
                let aliased = &mut self.connections[index].aliases[usize::from(alias.get()) - 1];
                publish.topic = publish.topic.filter(|_| *aliased != name);
                aliased.clone_from(&name);
            }
            Packet::Publish(publish)
                .encode(version, bytes)
                .expect("a valid packet");
        }
    }

    /// A PUBLISH with random flags and properties.
    fn template(&mut self, version: Version) -> Publish<'static> {
        let mut publish = Publish::new(topic(TOPICS[0]), &[]);
        publish.qos = self.rng.pick(&QOS);
        publish.retain = self.uses(Feature::Retain);
        if version == Version::V5 {
            publish.properties = self.properties();
        }
        publish
    }

    fn properties(&mut self) -> PublishProperties<'static> {
        let mut properties = PublishProperties::default();
        if self.uses(Feature::Properties) {
            let pairs = &[("k", "1"), ("key", ""), ("k", "2")];
            properties.user_properties = UserProperties::new(&pairs[self.rng.below(4)..]);
            properties.payload_format =
                self.rng
                    .pick(&[None, Some(PayloadFormat::Bytes), Some(PayloadFormat::Text)]);
            properties.content_type = self.rng.pick(&[None, Some("text"), Some("json")]);
            properties.response_topic = self.rng.chance(300).then(|| topic("reply"));
            properties.correlation_data = self.rng.chance(300).then_some(&[7; 120]);
        }
        if self.uses(Feature::Expiry) {
            properties.expiry_interval_s = Some(self.rng.pick(&[0, 1, 3, 600, u32::MAX]));
        }
        if self.uses(Feature::Aliases) {
            properties.topic_alias = NonZeroU16::new(self.rng.pick(&[1, 2]));
        }
        properties
    }

    /// A distinct payload, often with a size at which the encoding or the path changes.
    fn payload(&mut self) -> Vec<u8> {
        let size = if self.uses(Feature::LargePayloads) && self.rng.chance(300) {
            self.rng
                .pick(&[3_000, 8_200, 8_200, 9_000, 16_384, 16_384, 65_540, 100_000])
                - self.rng.below(16)
        } else {
            self.rng.pick(&[0, 8, 16, 16, 110, 120, 600]) + self.rng.pick(&[0, 0, 1, 2, 7])
        };
        let mut payload = format!("{:07} ", self.sequence)
            .into_bytes()
            .repeat(size.div_ceil(8));
        payload.truncate(size);
        if self.uses(Feature::InvalidPackets) && self.rng.chance(50) {
            // Invalid if the payload is declared as text.
            payload.push(0xff);
        }
        payload
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other packets need no reply"
)]
fn ack_for(packet: &Packet<'_>) -> Option<(AckKind, PacketId)> {
    match packet {
        Packet::Publish(publish) if publish.qos == Qos::AtLeastOnce => {
            Some((AckKind::Puback, publish.packet_id?))
        }
        Packet::Publish(publish) => Some((AckKind::Pubrec, publish.packet_id?)),
        Packet::Pubrec(ack) if !ack.reason.is_error() => Some((AckKind::Pubrel, ack.packet_id)),
        Packet::Pubrel(ack) => Some((AckKind::Pubcomp, ack.packet_id)),
        _ => None,
    }
}
