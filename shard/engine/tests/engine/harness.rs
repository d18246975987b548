//! A test broker: engines connected by rings without delay, and their clients.

mod perform;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    ConnectionKey, ControlOutput, Counters, Denial, Engine, Gauges, Handover, Input, ListenerId,
    Next, Outputs, Refused, RingMessage, Settings, ShardInfo, TransportInfo,
};
use shard_topics::{Epochs, TopicKey};
use store_memory::{Disk, FaultPlan, MemoryStore};
use store_model::{Answer as StoreAnswer, Number, Read, Reader, UnixMillis, WallClock};
use wire_message::{ClientId, Instant, Seed, ShardId};
use wire_mqtt::{Connect, Frame, Packet, Publish, Side, Version, frame};

/// The seed of every test's broker.
pub(crate) const SEED: Seed = Seed(7);

/// The wall clock of every test's broker.
pub(crate) const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

/// Engines, rings and client connections.
pub(crate) struct Broker {
    /// The engines, by shard.
    pub(crate) engines: Vec<Engine>,
    /// Outputs for the control plane, except for denials.
    pub(crate) control: Vec<ControlOutput>,
    pub(crate) denials: Vec<Denial>,
    /// Denials that were only counted.
    pub(crate) denials_suppressed: u64,
    pub(crate) now: Instant,
    connections: BTreeMap<(usize, ConnectionKey), usize>,
    peers: Vec<Peer>,
    rings: VecDeque<(ShardId, Item)>,
    out: Outputs,
    /// Entries pushed into rings so far.
    pub(crate) entries: usize,
    /// The number of ring entries that were batches of raw packets.
    pub(crate) raw_batches: usize,
    /// The number of sends to clients.
    pub(crate) sends: usize,
    /// Send completions for the current outputs.
    sent: Vec<(ConnectionKey, u32)>,
    pub(crate) store: Option<MemoryStore>,
    /// Whether the store is stalled.
    pub(crate) is_store_stalled: bool,
    /// Entries for other nodes, with their source shard and peer number.
    pub(crate) remote_entries: Vec<(usize, usize, RingMessage)>,
}

/// The node name that makes a test broker a cluster node.
pub(crate) const NODE: &str = "a node";

/// An item in transit to a shard.
enum Item {
    Handover(Handover, usize),
    Input(Input),
}

fn shard_id(index: usize) -> ShardId {
    ShardId(u8::try_from(index).expect("few shards"))
}

/// The client side of a connection.
#[derive(Default)]
struct Peer {
    location: Option<(usize, ConnectionKey)>,
    unread: Vec<u8>,
    received: Vec<u8>,
    paused: bool,
    closed: bool,
    version: Option<Version>,
}

/// The handle of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Client(usize);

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
        Self::on(settings, shards, SEED, None)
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
        let plan = FaultPlan::calm(1);
        let opened = MemoryStore::open(disk, plan, shards, CLOCK, SEED);
        let (store, opened) = opened.expect("the disk is sound");
        let sources = [
            Read::Sessions {
                after: None,
                until: Some(Number::FIRST_REPLICATED),
            },
            Read::Retained { after: None },
            Read::Delayed { after: None },
        ];
        let image = store.image();
        let answers = sources.map(|read| {
            let answer = Reader::new(image, CLOCK).answer(&read);
            answer.expect("an image can be read")
        });
        let mut broker = Self::on(settings, shards, opened.seed, Some(opened.first));
        broker.store = Some(store);
        broker.engines.iter_mut().for_each(prepare);
        for answer in answers {
            broker.restore(answer);
        }
        broker.settle();
        broker
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "recovery makes no other reads"
    )]
    fn restore(&mut self, answer: StoreAnswer) {
        let (now, shards) = (self.now, self.engines.len());
        match answer {
            StoreAnswer::Sessions(chunk) => {
                for session in chunk.sessions {
                    let home = ClientId::home(session.client.as_str(), shards, SEED);
                    let remote = self.engines[home.index()].restore_session(&session, now);
                    for (to, restored) in remote {
                        self.engines[to.index()].restore_for(home, &restored);
                    }
                }
            }
            StoreAnswer::Retained(chunk) => {
                for retained in chunk.messages {
                    let owner = TopicKey::new(retained.message.topic(), SEED).owner(shards);
                    self.engines[owner.index()].restore_retained(retained, now);
                }
            }
            StoreAnswer::Delayed(chunk) => {
                for delayed in chunk.messages {
                    self.engines[0].restore_delayed(delayed, now);
                }
            }
            other => unreachable!("{other:?} is no answer"),
        }
    }

    fn on(settings: Settings, shards: usize, seed: Seed, store: Option<Number>) -> Self {
        let epochs = if &*settings.node == NODE {
            Epochs::in_cluster(shards)
        } else {
            Epochs::new(shards)
        };
        let (settings, epochs) = (Arc::new(settings), Arc::new(epochs));
        let now = Instant::from_secs(1_000);
        let engine = |shard: usize| {
            let info = ShardInfo {
                shard: shard_id(shard),
                shards,
                seed,
                epochs: Arc::clone(&epochs),
                clock: CLOCK,
                store,
                rng_seed: shard as u64,
            };
            Engine::new(Arc::clone(&settings), info, now)
        };
        let mut broker = Self {
            engines: (0..shards).map(engine).collect(),
            control: Vec::new(),
            denials: Vec::new(),
            denials_suppressed: 0,
            now,
            connections: BTreeMap::new(),
            peers: Vec::new(),
            rings: VecDeque::new(),
            out: Outputs::default(),
            entries: 0,
            raw_batches: 0,
            sends: 0,
            sent: Vec::new(),
            store: None,
            is_store_stalled: false,
            remote_entries: Vec::new(),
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

    /// Gives every ring this many free slots.
    pub(crate) fn set_room(&mut self, slots: usize) {
        let shards = self.engines.len();
        for from in 0..shards {
            for to in (0..shards).filter(|to| *to != from) {
                let to = shard_id(to);
                self.input(from, Input::Room { to, slots });
            }
        }
        self.settle();
    }

    /// Calls an engine and performs its outputs.
    pub(crate) fn call<T>(
        &mut self,
        shard: usize,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = call(&mut self.engines[shard], self.now, &mut self.out);
        self.perform(shard);
        result
    }

    /// Gives an engine an input and performs its outputs.
    pub(crate) fn input(&mut self, shard: usize, input: Input) {
        self.engines[shard].handle_input(input, self.now, &mut self.out);
        self.perform(shard);
    }

    /// Opens a connection on a shard.
    pub(crate) fn open(&mut self, shard: usize) -> Client {
        self.open_from(shard, "127.0.0.1:4000")
    }

    fn open_from(&mut self, shard: usize, address: &str) -> Client {
        let address = address.parse().expect("valid");
        let accepted = self.engines[shard].accepted(ListenerId(0), address, self.now);
        let key = accepted.expect("the test's listener accepts");
        self.peers.push(Peer {
            location: Some((shard, key)),
            ..Peer::default()
        });
        let client = self.peers.len() - 1;
        self.connections.insert((shard, key), client);
        Client(client)
    }

    /// Whether shard 0 takes another connection.
    pub(crate) fn try_open(&mut self) -> Result<(), Refused> {
        let address = "127.0.0.1:4000".parse().expect("valid");
        self.engines[0]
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
        self.peers[client.0].version = Some(connect.version);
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
            let peer = &mut self.peers[client.0];
            let version = peer.version.unwrap_or(Version::V5);
            let encoded = packet.encode(version, &mut peer.unread);
            encoded.expect("the test's packet is valid");
            self.read(client.0);
        }
        self.settle();
    }

    /// Sends bytes in one read, and settles.
    pub(crate) fn send_bytes(&mut self, client: Client, bytes: &[u8]) {
        self.peers[client.0].unread.extend_from_slice(bytes);
        self.read(client.0);
        self.settle();
    }

    /// Closes a connection without DISCONNECT.
    pub(crate) fn drop_connection(&mut self, client: Client) {
        let peer = &mut self.peers[client.0];
        peer.closed = true;
        if let Some((shard, connection)) = peer.location.take() {
            self.input(shard, Input::Closed { connection });
        }
        self.settle();
    }

    pub(crate) fn set_transport_info(&mut self, client: Client, transport_info: TransportInfo) {
        let (shard, connection) = self.peers[client.0].location.expect("it is connected");
        self.engines[shard].set_transport_info(connection, transport_info);
    }

    /// Changes the address of a connected client.
    pub(crate) fn migrate(&mut self, client: Client, address: &str) {
        let (shard, connection) = self.peers[client.0].location.expect("it is connected");
        let peer = address.parse().expect("valid");
        self.input(shard, Input::Moved { connection, peer });
        self.settle();
    }

    /// Advances the time and fires the due timers.
    pub(crate) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = self.engines.iter().filter_map(Engine::next_timeout).min();
            let Some(due) = due.filter(|due| *due <= end) else {
                break;
            };
            self.now = self.now.max(due);
            for shard in 0..self.engines.len() {
                self.engines[shard].handle_timeout(self.now, &mut self.out);
                self.perform(shard);
            }
            self.settle();
        }
        self.now = end;
    }

    /// A connection's shard and key.
    pub(crate) fn location_of(&self, client: Client) -> (usize, ConnectionKey) {
        self.peers[client.0].location.expect("it is connected")
    }

    /// Whether the broker closed the connection.
    pub(crate) fn is_closed(&self, client: Client) -> bool {
        self.peers[client.0].closed
    }

    /// Whether reading from the connection is paused.
    pub(crate) fn is_paused(&self, client: Client) -> bool {
        self.peers[client.0].paused
    }

    /// The bytes received since the last call.
    pub(crate) fn take_bytes(&mut self, client: Client) -> Vec<u8> {
        std::mem::take(&mut self.peers[client.0].received)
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
        let version = self.peers[client.0].version.unwrap_or(Version::V5);
        for packet in packets(&self.take_bytes(client)) {
            let packet = Packet::decode(packet, version, Side::Client);
            visit(&packet.expect("the broker sends valid packets"));
        }
    }

    /// Like [`Self::take_with`], but keeps the packets.
    pub(crate) fn peek(&mut self, client: Client, visit: impl FnMut(&Packet<'_>)) {
        let received = self.peers[client.0].received.clone();
        self.take_with(client, visit);
        self.peers[client.0].received = received;
    }

    fn read(&mut self, client: usize) {
        loop {
            let peer = &mut self.peers[client];
            let Some((shard, key)) = peer.location else {
                return;
            };
            if peer.paused {
                return;
            }
            let bytes = std::mem::take(&mut peer.unread);
            let received = self.engines[shard].received(key, &bytes, self.now, &mut self.out);
            let peer = &mut self.peers[client];
            peer.unread = bytes[received.consumed..].to_vec();
            peer.paused = received.next == Next::Paused;
            self.perform(shard);
            if received.next != Next::Again {
                return;
            }
        }
    }

    /// Runs until the rings and the store are idle.
    pub(crate) fn settle(&mut self) {
        loop {
            self.settle_rings();
            for shard in 0..self.engines.len() {
                self.engines[shard].end_turn(self.now, &mut self.out);
                self.perform(shard);
            }
            let moved = self.settle_store();
            if !moved && self.rings.is_empty() {
                return;
            }
        }
    }

    /// Ends a stall of the store, and settles.
    pub(crate) fn resume_store(&mut self) {
        self.is_store_stalled = false;
        self.settle();
    }

    /// Runs the store, and returns whether it had any event.
    fn settle_store(&mut self) -> bool {
        let Some(store) = self.store.as_mut().filter(|_| !self.is_store_stalled) else {
            return false;
        };
        while store.step() {}
        let mut moved = false;
        for shard in 0..self.engines.len() {
            let id = shard_id(shard);
            while let Some(event) = self.store.as_mut().and_then(|store| store.poll(id)) {
                moved = true;
                self.input(shard, Input::Store(event));
            }
        }
        moved
    }

    fn settle_rings(&mut self) {
        while let Some((to, item)) = self.rings.pop_front() {
            let to = to.index();
            match item {
                Item::Handover(handover, client) => {
                    let key = self.engines[to].accept_handover(&handover, self.now);
                    self.peers[client].location = Some((to, key));
                    self.connections.insert((to, key), client);
                    self.read(client);
                }
                Item::Input(input) => self.input(to, input),
            }
        }
    }
}

/// Splits a broker's output into packets.
pub(crate) fn packets(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let Ok(Frame::Whole { size }) = frame(bytes, u32::MAX) else {
            assert!(bytes.is_empty(), "the broker sends whole packets");
            return None;
        };
        bytes.split_off(..size as usize)
    })
}
