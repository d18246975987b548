//! Publishers, subscribers, and the engines between them.

mod crowd;
mod link;
mod plugins;
mod replication;
mod rules;
mod traffic;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AclTrigger, ConnectionKey, ControlInput, ControlOutput, Engine, EventSettings, ExternalAccess,
    Input, ListenerId, Next, Output, Outputs, Permission, Received, Settings, ShardInfo,
};
use shard_topics::Epochs;
use store_memory::MemoryStore;
use store_model::{Event, Number, UnixMillis, WallClock};
use wire_message::{ClientId, Instant, Qos, Seed, ShardId, ShardSet};
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Frame, Packet, PacketId, Subscribe,
    SubscribeProperties, Version, frame,
};

use link::{Link, OTHER, counted_carry, counted_progress, counted_push};
pub(crate) use traffic::{Kind, Topics};

const SEED: Seed = Seed(1);
const NOW: Instant = Instant::from_secs(1);

/// What is measured.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub(crate) struct LaneSettings {
    pub(crate) version: Version,
    /// 1: everybody is on one shard; 2: the publishers on the first, the subscribers on the second.
    pub(crate) shards: usize,
    /// Whether publishers and subscribers are on all shards instead.
    pub(crate) is_spread: bool,
    pub(crate) topics: Topics,
    pub(crate) kind: Kind,
    /// Whether these are shards of different nodes.
    pub(crate) far: bool,
    /// Whether the link between nodes is compressed.
    pub(crate) compressed: bool,
    pub(crate) qos: Qos,
    /// Each with a topic of its own, below one filter if there are several.
    pub(crate) publishers: usize,
    pub(crate) subscribers: usize,
    /// Packets that come at once.
    pub(crate) batch: usize,
    /// Whether all sessions outlive their connections, in a store that takes no time.
    pub(crate) stored: bool,
    /// Whether others say who may do what, once for all messages.
    pub(crate) remembered: bool,
    /// Rules that read each message and let none pass.
    pub(crate) rules: usize,
    /// Rules for other topics.
    pub(crate) other_rules: usize,
    /// The filter of a plugin's publish hook.
    pub(crate) hooked: Option<&'static str>,
}

impl LaneSettings {
    /// One publisher, one subscriber, QoS 0, one message at a time.
    pub(crate) const fn new(version: Version, shards: usize) -> Self {
        Self {
            version,
            shards,
            is_spread: false,
            topics: Topics::Same,
            kind: Kind::Plain,
            far: false,
            compressed: false,
            qos: Qos::AtMostOnce,
            publishers: 1,
            subscribers: 1,
            batch: 1,
            stored: false,
            remembered: false,
            rules: 0,
            other_rules: 0,
            hooked: None,
        }
    }
}

/// A client: where it is, what it sends next.
struct Client {
    shard: usize,
    key: ConnectionKey,
    unsent: Vec<u8>,
}

/// Lanes from publishers to subscribers.
pub(crate) struct Lane {
    settings: LaneSettings,
    engines: Vec<Engine>,
    outs: Vec<Outputs>,
    /// From each node to the other, if they are nodes.
    links: Vec<Link>,
    stores: Vec<MemoryStore>,
    /// What follows from sending: nothing, for clients are fast.
    nothing: Outputs,
    clients: Vec<Client>,
    /// Clients by shard and index of their connection.
    places: Vec<Vec<usize>>,
    /// Clients that have something to send.
    ready: Vec<usize>,
    /// Clients that publish, and a packet of each.
    publishers: Vec<(usize, Vec<u8>)>,
    /// Where in a packet its packet id stands.
    packet_id_at: usize,
    next_id: u16,
    delivered: u64,
    greeted: u64,
    /// Messages published, for new topics.
    sequence: usize,
    /// Entries and replies that went through rings.
    entries: u64,
    /// Wakes, if every shard that is sent something sleeps.
    wakes: u64,
}

impl Lane {
    /// Connects and subscribes everybody.
    pub(crate) fn new(settings: LaneSettings) -> Self {
        let events = EventSettings {
            connected: false,
            disconnected: false,
            moved: false,
            subscribed: false,
            unsubscribed: false,
        };
        let defaults = Settings::default();
        let engine_settings = Arc::new(Settings {
            route_cache_topics: Self::routes_cached(&settings)
                .unwrap_or(defaults.route_cache_topics),
            events,
            access: Arc::new(ExternalAccess {
                connecting: false,
                acting: settings.remembered,
            }),
            rules: rules::rule_set(&settings),
            ..defaults
        });
        let shards = settings.shards;
        let epochs = Arc::new(Epochs::new(shards));
        let engine = |shard: usize| {
            let (shard, shards, epochs) = if settings.far {
                (0, 1, Arc::new(Epochs::in_cluster(1)))
            } else {
                (shard, shards, Arc::clone(&epochs))
            };
            let place = ShardInfo {
                shard: shard_id(shard),
                shards,
                seed: SEED,
                epochs,
                clock: WallClock::new(UnixMillis(0)),
                store: (settings.stored || settings.far).then_some(Number(0)),
                rng_seed: 1,
            };
            Engine::new(Arc::clone(&engine_settings), place, NOW)
        };
        let mut lane = Self {
            settings,
            engines: (0..shards).map(engine).collect(),
            outs: (0..shards).map(|_| Outputs::default()).collect(),
            links: Vec::new(),
            stores: Vec::new(),
            nothing: Outputs::default(),
            clients: Vec::new(),
            places: vec![Vec::new(); shards],
            ready: Vec::new(),
            publishers: Vec::new(),
            packet_id_at: 0,
            next_id: 1,
            delivered: 0,
            greeted: 0,
            sequence: 0,
            entries: 0,
            wakes: 0,
        };
        lane.meet();
        lane.add_clients();
        lane
    }

    /// Publishes `messages` times, by one publisher after the other; every batch is delivered, and
    /// acknowledged, before the next.
    #[allow(dead_code, reason = "not everybody measures messages")]
    pub(crate) fn run(&mut self, messages: usize) {
        let mut turn = 0;
        for _ in 0..messages.div_ceil(self.settings.batch) {
            self.publish(turn);
            turn = (turn + 1) % self.publishers.len();
            self.end_turns();
            while let Some(client) = self.ready.pop() {
                self.send(client);
                self.end_turns();
            }
        }
    }

    /// Tells shards of each other, and connects nodes.
    fn meet(&mut self) {
        self.room();
        if !self.settings.far {
            return;
        }
        for (node, engine) in self.engines.iter_mut().enumerate() {
            self.stores
                .push(replication::join(node, engine, &mut self.outs[node]));
            engine.expect_node(OTHER);
        }
        for (from, to) in [(0, 1), (1, 0)] {
            let (engine, out) = (&mut self.engines[to], &mut self.outs[to]);
            let link = Link::new(from, self.settings.compressed, engine, out);
            self.links.push(link);
        }
        self.carry();
        (0..2).for_each(|node| self.perform(node));
        self.end_turns();
        self.lead_partitions();
    }

    /// Has everything arrive that nodes have for each other.
    fn carry(&mut self) {
        let mut is_idle = self.links.is_empty();
        while !is_idle {
            is_idle = true;
            for (from, to) in [(0, 1), (1, 0)] {
                let (link, out) = (&mut self.links[from], &mut self.outs[to]);
                is_idle &= !counted_carry(link, &mut self.engines[to], out);
                self.perform(to);
                let [one, other] = &mut self.engines[..] else {
                    unreachable!("there are two nodes");
                };
                let (here, there) = if from == 0 {
                    (one, other)
                } else {
                    (other, one)
                };
                let (link, out) = (&mut self.links[from], &mut self.outs[from]);
                counted_progress(link, here, there, out);
                self.perform(from);
            }
        }
    }

    /// What was written down is durable at once.
    fn end_turns(&mut self) {
        if self.settings.far {
            for node in 0..2 {
                counted_end(&mut self.engines[node], &mut self.outs[node]);
                self.perform(node);
            }
            return self.carry();
        }
        if !self.settings.stored {
            return;
        }
        for shard in 0..self.engines.len() {
            counted_end(&mut self.engines[shard], &mut self.outs[shard]);
            self.perform(shard);
        }
    }

    /// Deliveries so far.
    #[allow(dead_code, reason = "not everybody measures messages")]
    pub(crate) const fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Ring entries and wakes so far.
    #[allow(dead_code, reason = "only one program counts them")]
    pub(crate) const fn crossings(&self) -> (u64, u64) {
        (self.entries, self.wakes)
    }

    /// The first shard, and its time, to be asked something.
    #[allow(dead_code, reason = "only one program asks")]
    pub(crate) fn engine(&mut self) -> (&mut Engine, Instant) {
        (&mut self.engines[0], NOW)
    }

    /// Clients greeted so far.
    #[allow(dead_code, reason = "the benchmark has more options than the test")]
    pub(crate) const fn greeted(&self) -> u64 {
        self.greeted
    }

    /// Gives an engine what a client has to send.
    fn send(&mut self, client: usize) {
        let Client { shard, key, unsent } = &mut self.clients[client];
        let (shard, key) = (*shard, *key);
        let mut bytes = core::mem::take(unsent);
        let mut start = 0;
        while start < bytes.len() {
            let out = &mut self.outs[shard];
            let received = counted_received(&mut self.engines[shard], key, &bytes[start..], out);
            start += received.consumed;
            self.perform(shard);
            if received.next == Next::Paused {
                self.replicate();
            }
            if received.next == Next::Gone {
                break;
            }
        }
        bytes.clear();
        // What came to it meanwhile is answered in its turn.
        let unsent = &mut self.clients[client].unsent;
        bytes.extend_from_slice(unsent);
        *unsent = bytes;
    }

    fn room(&mut self) {
        if self.settings.far {
            return;
        }
        for from in 0..self.engines.len() {
            for to in (0..self.engines.len()).filter(|to| *to != from) {
                let input = Input::Room {
                    to: shard_id(to),
                    // Entries arrive at once.
                    slots: usize::MAX,
                };
                counted_input(&mut self.engines[from], input, &mut self.outs[from]);
                self.perform(from);
            }
        }
    }

    fn connect(&mut self, shard: usize, prefix: &str) -> usize {
        let name = self.name_on(shard, prefix);
        let client = self.clients.len();
        self.accept(shard, client);
        self.introduce(client, &name);
        client
    }

    /// A client sends CONNECT.
    fn introduce(&mut self, client: usize, name: &str) {
        let version = self.settings.version;
        let mut connect = Connect::new(version, name);
        connect.clean_start = !self.settings.stored;
        if self.settings.stored && version == Version::V5 {
            connect.properties.session_expiry_interval_s = Some(3_600);
        }
        self.feed(client, &Packet::Connect(connect));
        self.end_turns();
    }

    /// A client id whose home is the shard.
    fn name_on(&self, shard: usize, prefix: &str) -> String {
        if self.settings.far {
            return prefix.into();
        }
        let home = |name: &String| ClientId::home(name, self.engines.len(), SEED).index();
        (0..1_000)
            .map(|number| format!("{prefix}{number}"))
            .find(|name| home(name) == shard)
            .expect("a name for it")
    }

    /// A new connection of a client, which may be new, too.
    fn accept(&mut self, shard: usize, client: usize) {
        let peer = "127.0.0.1:5000".parse().expect("valid");
        let key = counted_accepted(&mut self.engines[shard], peer);
        let places = &mut self.places[shard];
        places.resize(places.len().max(key.index() as usize + 1), usize::MAX);
        places[key.index() as usize] = client;
        match self.clients.get_mut(client) {
            Some(client) => (client.shard, client.key) = (shard, key),
            None => self.clients.push(Client {
                shard,
                key,
                unsent: Vec::new(),
            }),
        }
    }

    fn subscribe(&mut self, client: usize, filter: &str) {
        let requests = [FilterRequest::new(filter, self.settings.qos)];
        let subscribe = Subscribe {
            packet_id: PacketId::new(1).expect("not zero"),
            properties: SubscribeProperties::default(),
            requests: FilterRequests::new(&requests),
        };
        self.feed(client, &Packet::Subscribe(subscribe));
        self.end_turns();
    }

    fn feed(&mut self, client: usize, packet: &Packet<'_>) {
        let unsent = &mut self.clients[client].unsent;
        packet.encode(self.settings.version, unsent).expect("valid");
        self.send(client);
    }

    /// Does what the driver would: bytes are sent at once, entries arrive at once.
    fn perform(&mut self, shard: usize) {
        if self.outs[shard].is_empty() {
            return;
        }
        let mut out = core::mem::take(&mut self.outs[shard]);
        let mut woken = ShardSet::EMPTY;
        for action in &out.actions {
            if let Output::Push { to, .. } | Output::Answer { to, .. } = action {
                self.entries += 1;
                self.wakes += u64::from(woken.insert(*to));
            }
        }
        for action in out.actions.drain(..) {
            self.perform_one(shard, action, &out.bytes);
        }
        out.clear();
        self.outs[shard] = out;
    }

    fn perform_one(&mut self, shard: usize, action: Output, bytes: &[u8]) {
        let from = shard_id(shard);
        match action {
            Output::Send {
                connection,
                range,
                packet_id,
            } => {
                let length = range.end - range.start;
                let bytes = &bytes[range.start as usize..range.end as usize];
                self.answer(
                    self.places[shard][connection.index() as usize],
                    bytes,
                    packet_id,
                );
                let input = Input::Sent {
                    connection,
                    bytes: length,
                };
                counted_input(&mut self.engines[shard], input, &mut self.nothing);
                assert!(self.nothing.is_empty(), "clients are fast");
            }
            Output::Push { entry, .. } if self.settings.far => {
                counted_push(&mut self.engines[shard], &mut self.links[shard], entry);
            }
            Output::Push { to, entry } => {
                let to = to.index();
                let input = Input::Entry { from, entry };
                counted_input(&mut self.engines[to], input, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Answer { to, answer } => {
                let to = to.index();
                let input = Input::Answer { from, answer };
                counted_input(&mut self.engines[to], input, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Resume { .. }
            | Output::Close { .. }
            | Output::HandOver { .. }
            | Output::SendPayload { .. } => {}
            Output::Control(said) => self.allow(shard, *said),
            Output::Durable { to, through } => {
                let to = to.index();
                let input = Input::Durable { from, through };
                counted_input(&mut self.engines[to], input, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Store(batch) if self.settings.far => {
                self.stores[shard]
                    .submit(ShardId(0), batch)
                    .expect("there is room");
            }
            Output::Store(batch) => {
                let through = batch.sequence;
                let input = Input::Store(Event::Durable { through });
                counted_input(&mut self.engines[shard], input, &mut self.outs[shard]);
                self.perform(shard);
                // Other shards hear of it in the next turn.
                counted_end(&mut self.engines[shard], &mut self.outs[shard]);
                self.perform(shard);
            }
            Output::Ask(id, read) => self.stores[shard].ask(ShardId(0), id, read),
        }
    }

    /// Answers as the control side that a client may do what it wants, for as long as this runs.
    fn allow(&mut self, shard: usize, said: ControlOutput) {
        let ControlOutput::Authorize {
            connection,
            requests: wishes,
            ..
        } = said
        else {
            return;
        };
        let answer = ControlInput::Authorized {
            connection,
            trigger: AclTrigger::Packet,
            verdicts: vec![Permission::Allow; wishes.len()],
            ttl: Duration::from_hours(24),
        };
        let input = Input::Control(Box::new(answer));
        counted_input(&mut self.engines[shard], input, &mut self.outs[shard]);
        self.perform(shard);
    }

    /// Reads packets as a client and notes its answers.
    fn answer(&mut self, client: usize, bytes: &[u8], packet_id: Option<(u32, PacketId)>) {
        let unsent = &mut self.clients[client].unsent;
        let was_empty = unsent.is_empty();
        let mut rest = bytes;
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            let packet;
            (packet, rest) = rest.split_at(size as usize);
            let (first, id) = match packet[0] >> 4 {
                2 => {
                    self.greeted += 1;
                    continue;
                }
                3 => {
                    self.delivered += 1;
                    let at = self.packet_id_at;
                    let own = packet_id.map(|(_, id)| id.value().to_be_bytes());
                    let id = own.unwrap_or([packet[at], packet[at + 1]]);
                    match packet[0] & 6 {
                        0 => continue,
                        2 => (0x40, id),
                        _ => (0x50, id),
                    }
                }
                5 => (0x62, [packet[2], packet[3]]),
                6 => (0x70, [packet[2], packet[3]]),
                _ => continue,
            };
            unsent.extend_from_slice(&[first, 2, id[0], id[1]]);
        }
        if was_empty && !unsent.is_empty() {
            self.ready.push(client);
        }
    }
}

fn shard_id(shard: usize) -> ShardId {
    ShardId(u8::try_from(shard).expect("few shards"))
}

// Every call of an engine goes through one of these. What happens inside of a function with such a
// name is counted, all else is the clients' part and is not.

#[inline(never)]
fn counted_accepted(engine: &mut Engine, peer: SocketAddr) -> ConnectionKey {
    let accepted = engine.accepted(ListenerId(0), peer, NOW);
    accepted.expect("nothing limits connections")
}

#[inline(never)]
fn counted_end(engine: &mut Engine, out: &mut Outputs) {
    engine.end_turn(NOW, out);
}

#[inline(never)]
fn counted_input(engine: &mut Engine, input: Input, out: &mut Outputs) {
    engine.handle_input(input, NOW, out);
}

#[inline(never)]
fn counted_received(
    engine: &mut Engine,
    key: ConnectionKey,
    bytes: &[u8],
    out: &mut Outputs,
) -> Received {
    engine.received(key, bytes, NOW, out)
}
