//! A broker of several engines with rings that deliver at once, and clients that send packets.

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

/// Its clock.
pub(crate) const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

/// Engines, rings and the far ends of connections.
pub(crate) struct Broker {
    /// The engines, by shard.
    pub(crate) engines: Vec<Engine>,
    /// What was told to the control side.
    pub(crate) control: Vec<ControlOutput>,
    /// What it was told of denials.
    pub(crate) denials: Vec<Denial>,
    /// Those that it was told only the number of.
    pub(crate) denials_untold: u64,
    /// The time.
    pub(crate) now: Instant,
    wires: BTreeMap<(usize, ConnectionKey), usize>,
    peers: Vec<Peer>,
    rings: VecDeque<(ShardId, Item)>,
    out: Outputs,
    /// Entries pushed into rings so far.
    pub(crate) entries: usize,
    /// The number of ring entries that were batches of raw packets.
    pub(crate) raw_batches: usize,
    /// The number of sends to clients.
    pub(crate) sends: usize,
    /// What the outputs being performed have sent.
    sent: Vec<(ConnectionKey, u32)>,
    pub(crate) store: Option<MemoryStore>,
    /// Whether the store does nothing for now.
    pub(crate) store_rests: bool,
    /// Entries for other nodes: from which shard, and to which node by its number.
    pub(crate) posted: Vec<(usize, usize, RingMessage)>,
}

/// What brokers are called that are nodes of a cluster.
pub(crate) const NODE: &str = "a node";

/// What is on its way to a shard.
enum Item {
    Adopt(Handover, usize),
    Input(Input),
}

fn shard_id(index: usize) -> ShardId {
    ShardId(u8::try_from(index).expect("few shards"))
}

/// The far end of a connection.
#[derive(Default)]
struct Peer {
    place: Option<(usize, ConnectionKey)>,
    unread: Vec<u8>,
    received: Vec<u8>,
    paused: bool,
    closed: bool,
    version: Option<Version>,
}

/// Names a client's connection in a test.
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

    /// Several shards whose sessions are stored, on a disk that may have some.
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
        reason = "other answers are to other questions"
    )]
    fn restore(&mut self, answer: StoreAnswer) {
        let (now, shards) = (self.now, self.engines.len());
        match answer {
            StoreAnswer::Sessions(chunk) => {
                for session in chunk.sessions {
                    let home = ClientId::home(session.client.as_str(), shards, SEED);
                    let told = self.engines[home.index()].restore_session(&session, now);
                    for (to, restored) in told {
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
            let place = ShardInfo {
                shard: shard_id(shard),
                shards,
                seed,
                epochs: Arc::clone(&epochs),
                clock: CLOCK,
                store,
                rng_seed: shard as u64,
            };
            Engine::new(Arc::clone(&settings), place, now)
        };
        let mut broker = Self {
            engines: (0..shards).map(engine).collect(),
            control: Vec::new(),
            denials: Vec::new(),
            denials_untold: 0,
            now,
            wires: BTreeMap::new(),
            peers: Vec::new(),
            rings: VecDeque::new(),
            out: Outputs::default(),
            entries: 0,
            raw_batches: 0,
            sends: 0,
            sent: Vec::new(),
            store: None,
            store_rests: false,
            posted: Vec::new(),
        };
        broker.set_room(4096);
        broker
    }

    /// The counters of all shards.
    pub(crate) fn counters(&self) -> Vec<Counters> {
        let engines = self.engines.iter();
        engines.map(|engine| engine.counters().clone()).collect()
    }

    /// A counter of all shards.
    pub(crate) fn count(&self, counter: impl Fn(&Counters) -> u64) -> u64 {
        let engines = self.engines.iter();
        engines.map(|engine| counter(engine.counters())).sum()
    }

    /// A gauge of all shards.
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

    /// Calls an engine, and does what follows.
    pub(crate) fn call<T>(
        &mut self,
        shard: usize,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = call(&mut self.engines[shard], self.now, &mut self.out);
        self.perform(shard);
        result
    }

    /// Tells an engine what happened.
    pub(crate) fn input(&mut self, shard: usize, input: Input) {
        self.engines[shard].handle_input(input, self.now, &mut self.out);
        self.perform(shard);
    }

    /// A connection that some shard accepts.
    pub(crate) fn open(&mut self, shard: usize) -> Client {
        self.open_from(shard, "127.0.0.1:4000")
    }

    fn open_from(&mut self, shard: usize, address: &str) -> Client {
        let address = address.parse().expect("valid");
        let accepted = self.engines[shard].accepted(ListenerId(0), address, self.now);
        let key = accepted.expect("the test's listener accepts");
        self.peers.push(Peer {
            place: Some((shard, key)),
            ..Peer::default()
        });
        let client = self.peers.len() - 1;
        self.wires.insert((shard, key), client);
        Client(client)
    }

    /// Whether shard 0 takes another connection.
    pub(crate) fn try_open(&mut self) -> Result<(), Refused> {
        let address = "127.0.0.1:4000".parse().expect("valid");
        self.engines[0]
            .accepted(ListenerId(0), address, self.now)
            .map(|_| ())
    }

    /// A connection whose CONNECT is sent; CONNACK is the first packet received.
    pub(crate) fn connect(&mut self, connect: &Connect<'_>) -> Client {
        self.connect_from("127.0.0.1:4000", connect)
    }

    /// The same from elsewhere.
    pub(crate) fn connect_from(&mut self, address: &str, connect: &Connect<'_>) -> Client {
        let client = self.open_from(0, address);
        self.peers[client.0].version = Some(connect.version);
        self.send(client, &Packet::Connect(*connect));
        client
    }

    /// A connected client of this name, whose CONNACK was taken.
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

    /// Sends packets of several clients, and only then lets everything happen that follows.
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

    /// Sends bytes, and lets everything happen that follows.
    pub(crate) fn send_bytes(&mut self, client: Client, bytes: &[u8]) {
        self.peers[client.0].unread.extend_from_slice(bytes);
        self.read(client.0);
        self.settle();
    }

    /// The client's transport is lost.
    pub(crate) fn lose(&mut self, client: Client) {
        let peer = &mut self.peers[client.0];
        peer.closed = true;
        if let Some((shard, connection)) = peer.place.take() {
            self.input(shard, Input::Closed { connection });
        }
        self.settle();
    }

    /// Its transport has found out who the client is.
    pub(crate) fn introduce(&mut self, client: Client, introduction: TransportInfo) {
        let (shard, connection) = self.peers[client.0].place.expect("it is connected");
        self.engines[shard].set_transport_info(connection, introduction);
    }

    /// The client goes on from another address.
    pub(crate) fn relocate(&mut self, client: Client, address: &str) {
        let (shard, connection) = self.peers[client.0].place.expect("it is connected");
        let peer = address.parse().expect("valid");
        self.input(shard, Input::Moved { connection, peer });
        self.settle();
    }

    /// Time passes; what is due happens.
    pub(crate) fn pass(&mut self, time: Duration) {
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

    /// The shard that a client is on, and what it is called there.
    pub(crate) fn place_of(&self, client: Client) -> (usize, ConnectionKey) {
        self.peers[client.0].place.expect("it is connected")
    }

    /// Whether the broker closed the connection.
    pub(crate) fn is_closed(&self, client: Client) -> bool {
        self.peers[client.0].closed
    }

    /// Whether the driver is not to read the connection.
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

    /// Gives each PUBLISH received since the last call to `look`, and drops other packets.
    pub(crate) fn take_publishes(&mut self, client: Client, mut look: impl FnMut(&Publish<'_>)) {
        self.take_with(client, |packet| {
            if let Packet::Publish(publish) = packet {
                look(publish);
            }
        });
    }

    /// Gives each packet received since the last call to `look`.
    pub(crate) fn take_with(&mut self, client: Client, mut look: impl FnMut(&Packet<'_>)) {
        let peer = &mut self.peers[client.0];
        let version = peer.version.unwrap_or(Version::V5);
        let bytes = std::mem::take(&mut peer.received);
        let mut rest = &bytes[..];
        while let Frame::Whole { size } = frame(rest, u32::MAX).expect("the broker sends packets") {
            let (packet, more) = rest.split_at(size as usize);
            let packet = Packet::decode(packet, version, Side::Client);
            look(&packet.expect("the broker sends valid packets"));
            rest = more;
        }
        assert!(rest.is_empty(), "the broker sends whole packets");
    }

    /// Looks at the packets received without taking them.
    pub(crate) fn peek(&mut self, client: Client, look: impl FnMut(&Packet<'_>)) {
        let received = self.peers[client.0].received.clone();
        self.take_with(client, look);
        self.peers[client.0].received = received;
    }

    fn read(&mut self, client: usize) {
        loop {
            let peer = &mut self.peers[client];
            let Some((shard, key)) = peer.place else {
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

    /// Lets everything happen that is on its way between shards.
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

    /// Lets the store work again, and everything settle.
    pub(crate) fn resume_store(&mut self) {
        self.store_rests = false;
        self.settle();
    }

    /// Lets the store do what it has to; whether it told anybody anything.
    fn settle_store(&mut self) -> bool {
        let Some(store) = self.store.as_mut().filter(|_| !self.store_rests) else {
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
                Item::Adopt(handover, client) => {
                    let key = self.engines[to].accept_handover(&handover, self.now);
                    self.peers[client].place = Some((to, key));
                    self.wires.insert((to, key), client);
                    self.read(client);
                }
                Item::Input(input) => self.input(to, input),
            }
        }
    }
}
