//! A test broker: engines connected by rings without delay, and their clients.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use shard_engine::{
    ConnectionKey, ControlOutput, Counters, Denial, Engine, Gauges, Input, ListenerId, Outputs,
    Refused, Settings, TransportInfo,
};
pub(crate) use shard_testkit::{ConnectionId as Client, packets};
use shard_testkit::{Node, ReadState, Start, shard_id};
use store_memory::Disk;
use wire_message::{ClientId, Instant, Seed};
use wire_mqtt::{Connect, Packet, Publish, Side, Version};

/// The seed of every test's broker.
pub(crate) const SEED: Seed = Start::SEED;

/// A node with a clock, which settles after each action of a client.
pub(crate) struct Broker {
    node: Node,
    /// Outputs for the control plane, except for denials.
    pub(crate) control: Vec<ControlOutput>,
    pub(crate) denials: Vec<Denial>,
    /// Denials that were only counted.
    pub(crate) denials_suppressed: u64,
    pub(crate) now: Instant,
    /// The protocol version of each client.
    versions: Vec<Version>,
}

/// The node name that makes a test broker a cluster node.
pub(crate) const NODE: &str = "a node";

impl Broker {
    /// One shard with default settings.
    pub(crate) fn new() -> Self {
        Self::with(Settings::default(), 1)
    }

    /// Several shards with these settings.
    pub(crate) fn with(settings: Settings, shards: usize) -> Self {
        if super::STORED {
            return Self::stored(settings, shards, Disk::new());
        }
        Self::on(settings, shards, None, |_| {})
    }

    /// A broker with a store, recovered from `disk`.
    pub(crate) fn stored(settings: Settings, shards: usize, disk: Disk) -> Self {
        Self::boot(settings, shards, disk, |_| {})
    }

    /// Like [`Self::stored`], and calls `prepare` on each engine before recovery.
    pub(crate) fn boot(
        settings: Settings,
        shards: usize,
        disk: Disk,
        prepare: impl Fn(&mut Engine),
    ) -> Self {
        Self::on(settings, shards, Some(disk), prepare)
    }

    fn on(
        settings: Settings,
        shards: usize,
        disk: Option<Disk>,
        prepare: impl Fn(&mut Engine),
    ) -> Self {
        let start = Start {
            disk,
            is_in_cluster: &*settings.node == NODE,
            ..Start::new(shards)
        };
        let now = Instant::from_secs(1_000);
        let mut broker = Self {
            node: Node::boot(start, settings, now, prepare),
            control: Vec::new(),
            denials: Vec::new(),
            denials_suppressed: 0,
            now,
            versions: Vec::new(),
        };
        broker.set_room(4096);
        broker
    }

    /// The counters of each shard.
    pub(crate) fn counters(&self) -> Vec<Counters> {
        let engines = self.engines.iter();
        engines.map(|engine| engine.counters().clone()).collect()
    }

    /// The sum of a counter over the shards.
    pub(crate) fn count(&self, counter: impl Fn(&Counters) -> u64) -> u64 {
        let engines = self.engines.iter();
        engines.map(|engine| counter(engine.counters())).sum()
    }

    /// The sum of a gauge over the shards.
    pub(crate) fn gauge(&self, gauge: impl Fn(Gauges) -> u64) -> u64 {
        self.engines.iter().map(Engine::gauges).map(gauge).sum()
    }

    /// The subscriptions that the ACL has never denied, if none of the others has ended.
    pub(crate) fn allowed_subscriptions(&self) -> u64 {
        self.gauge(|it| it.subscriptions) - self.count(|it| it.client_revoked)
    }

    /// Gives every ring this many free slots.
    pub(crate) fn set_room(&mut self, slots: usize) {
        for shard in self.node.shards() {
            self.node.set_room(shard, slots, self.now);
        }
        self.settle();
    }

    /// Calls an engine and performs its outputs.
    pub(crate) fn call<T>(
        &mut self,
        shard: usize,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = self.node.call(shard_id(shard), self.now, call);
        self.sort_reports();
        result
    }

    /// Gives an engine an input and performs its outputs.
    pub(crate) fn input(&mut self, shard: usize, input: Input) {
        self.node.input(shard_id(shard), input, self.now);
        self.sort_reports();
    }

    /// Opens a connection on a shard.
    pub(crate) fn open(&mut self, shard: usize) -> Client {
        self.open_from(shard, "127.0.0.1:4000")
    }

    fn open_from(&mut self, shard: usize, address: &str) -> Client {
        let address = address.parse().expect("valid");
        let client = Client(self.versions.len());
        self.versions.push(Version::V5);
        let accepted = self.node.accept(client, shard_id(shard), address, self.now);
        accepted.expect("the test's listener accepts");
        client
    }

    /// Whether shard 0 takes another connection.
    pub(crate) fn try_open(&mut self) -> Result<(), Refused> {
        let address = "127.0.0.1:4000".parse().expect("valid");
        self.node.engines[0]
            .accepted(ListenerId(0), address, self.now)
            .map(|_| ())
    }

    /// Opens a connection and sends CONNECT.
    pub(crate) fn connect(&mut self, connect: &Connect<'_>) -> Client {
        self.connect_from("127.0.0.1:4000", connect)
    }

    /// Like [`Self::connect`], from another address.
    pub(crate) fn connect_from(&mut self, address: &str, connect: &Connect<'_>) -> Client {
        let client = self.open_from(0, address);
        self.versions[client.0] = connect.version;
        self.send(client, &Packet::Connect(*connect));
        client
    }

    /// Connects a client and discards its CONNACK.
    pub(crate) fn client(&mut self, version: Version, id: &str) -> Client {
        let client = self.connect(&Connect::new(version, id));
        let packets = self.take(client);
        assert!(packets[0].starts_with("Connack"), "{packets:?}");
        client
    }

    /// The shard where a client's session lives.
    pub(crate) fn home(&self, id: &str) -> usize {
        ClientId::home(id, self.engines.len(), SEED).index()
    }

    /// Sends a packet.
    pub(crate) fn send(&mut self, client: Client, packet: &Packet<'_>) {
        self.send_at_once(&[(client, packet)]);
    }

    /// Sends all packets before any ring entry is delivered.
    pub(crate) fn send_at_once(&mut self, packets: &[(Client, &Packet<'_>)]) {
        for (client, packet) in packets {
            self.send_unsettled(*client, packet);
        }
        self.settle();
    }

    /// Sends a packet, and runs neither the rings nor the store.
    pub(crate) fn send_unsettled(&mut self, client: Client, packet: &Packet<'_>) {
        let mut bytes = Vec::new();
        let encoded = packet.encode(self.versions[client.0], &mut bytes);
        encoded.expect("the test's packet is valid");
        self.node.send(client, &bytes, self.now);
    }

    /// Sends bytes in one read, and settles.
    pub(crate) fn send_bytes(&mut self, client: Client, bytes: &[u8]) {
        self.node.send(client, bytes, self.now);
        self.settle();
    }

    /// Closes a connection without DISCONNECT.
    pub(crate) fn drop_connection(&mut self, client: Client) {
        self.node.close(client, self.now);
        self.settle();
    }

    pub(crate) fn set_transport_info(&mut self, client: Client, transport_info: TransportInfo) {
        let (shard, connection) = self.location_of(client);
        self.engines[shard].set_transport_info(connection, transport_info);
    }

    /// Changes the address of a connected client.
    pub(crate) fn migrate(&mut self, client: Client, address: &str) {
        let (shard, connection) = self.location_of(client);
        let peer = address.parse().expect("valid");
        self.input(shard, Input::Moved { connection, peer });
        self.settle();
    }

    /// Advances the time and fires the due timers.
    pub(crate) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.node.next_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.node.run_timers(self.now);
            self.settle();
        }
        self.now = end;
    }

    /// A connection's shard and key.
    pub(crate) fn location_of(&self, client: Client) -> (usize, ConnectionKey) {
        let (shard, key) = self.connections[&client].location.expect("it is connected");
        (shard.index(), key)
    }

    /// Whether the broker closed the connection.
    pub(crate) fn is_closed(&self, client: Client) -> bool {
        self.connections[&client].is_closed
    }

    /// Whether reading from the connection is paused.
    pub(crate) fn is_paused(&self, client: Client) -> bool {
        self.connections[&client].unread.state == ReadState::Paused
    }

    /// The bytes received since the last call.
    pub(crate) fn take_bytes(&mut self, client: Client) -> Vec<u8> {
        std::mem::take(&mut self.connection_mut(client).sent)
    }

    /// The packets received since the last call, as text.
    pub(crate) fn take(&mut self, client: Client) -> Vec<String> {
        let mut texts = Vec::new();
        self.take_with(client, |packet| texts.push(format!("{packet:?}")));
        texts
    }

    /// The publishes received since the last call: topic and payload.
    pub(crate) fn messages(&mut self, client: Client) -> Vec<(String, String)> {
        let mut messages = Vec::new();
        self.take_publishes(client, |publish| {
            let topic = publish.topic.map_or("", |topic| topic.as_str());
            let payload = String::from_utf8_lossy(publish.payload);
            messages.push((topic.to_owned(), payload.into_owned()));
        });
        messages
    }

    /// Gives each PUBLISH received since the last call to `visit`, and drops other packets.
    pub(crate) fn take_publishes(&mut self, client: Client, mut visit: impl FnMut(&Publish<'_>)) {
        self.take_with(client, |packet| {
            if let Packet::Publish(publish) = packet {
                visit(publish);
            }
        });
    }

    /// Gives each packet received since the last call to `visit`.
    pub(crate) fn take_with(&mut self, client: Client, mut visit: impl FnMut(&Packet<'_>)) {
        let version = self.versions[client.0];
        for packet in packets(&self.take_bytes(client)) {
            let packet = Packet::decode(packet, version, Side::Client);
            visit(&packet.expect("the broker sends valid packets"));
        }
    }

    /// Like [`Self::take_with`], but keeps the packets.
    pub(crate) fn peek(&mut self, client: Client, visit: impl FnMut(&Packet<'_>)) {
        let received = self.connection_mut(client).sent.clone();
        self.take_with(client, visit);
        self.connection_mut(client).sent = received;
    }

    /// Runs until the rings and the store are idle.
    pub(crate) fn settle(&mut self) {
        self.node.settle(self.now);
        self.sort_reports();
    }

    /// Ends a stall of the store, and settles.
    pub(crate) fn resume_store(&mut self) {
        self.is_store_stalled = false;
        self.settle();
    }

    fn sort_reports(&mut self) {
        for (_, output) in self.node.hook.drain(..) {
            if let ControlOutput::Denied(denial) = output {
                self.denials.push(*denial);
            } else if let ControlOutput::DeniedMore(count) = output {
                self.denials_suppressed += count;
            } else if !matches!(output, ControlOutput::Replaced(_)) {
                self.control.push(output);
            }
        }
    }
}

impl Deref for Broker {
    type Target = Node;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl DerefMut for Broker {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.node
    }
}
