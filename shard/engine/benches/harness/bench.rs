//! Publishers, subscribers, and the engines between them. It allocates nothing per message, unlike `shard/testkit`.

mod connections;
mod link;
mod plugins;
mod replication;
mod rules;
mod traffic;

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AclTrigger, ConnectionKey, ControlInput, ControlOutput, Engine, EventSettings, ExternalAccess,
    Input, ListenerId, Next, Output, Outputs, Permission, Settings, ShardInfo,
};
use shard_topics::RouteVersions;
use store_memory::MemoryStore;
use store_model::{Event, Number, UnixMillis, WallClock};
use wire_message::{ClientId, Instant, Qos, Seed, ShardId};
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Frame, Packet, PacketId, Subscribe,
    SubscribeProperties, Version, frame,
};

use link::{Link, OTHER};
pub(crate) use traffic::{Kind, Topics};

const SEED: Seed = Seed(1);
const NOW: Instant = Instant::from_secs(1);

/// What is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BenchSettings {
    pub(crate) version: Version,
    /// With 2, the publishers are on the first shard and the subscribers on the second.
    pub(crate) shards: usize,
    pub(crate) topics: Topics,
    pub(crate) kind: Kind,
    /// Whether these are shards of different nodes.
    pub(crate) is_cluster: bool,
    pub(crate) qos: Qos,
    /// Each with a topic of its own, below one filter if there are several.
    pub(crate) publishers: usize,
    pub(crate) subscribers: usize,
    /// Packets per read.
    pub(crate) batch: usize,
    /// Whether all sessions outlive their connections, in a store that takes no time.
    pub(crate) stored: bool,
    /// Whether an external ACL decides, with cached results.
    pub(crate) has_cached_acl: bool,
    /// Rules that read each message and let none pass.
    pub(crate) rules: usize,
    /// Rules for other topics.
    pub(crate) other_rules: usize,
    /// The filter of a plugin's publish hook.
    pub(crate) hooked: Option<&'static str>,
}

impl BenchSettings {
    /// One publisher, one subscriber, QoS 0, one message at a time.
    pub(crate) const fn new(version: Version, shards: usize) -> Self {
        Self {
            version,
            shards,
            topics: Topics::Same,
            kind: Kind::Plain,
            is_cluster: false,
            qos: Qos::AtMostOnce,
            publishers: 1,
            subscribers: 1,
            batch: 1,
            stored: false,
            has_cached_acl: false,
            rules: 0,
            other_rules: 0,
            hooked: None,
        }
    }
}

/// A client's connection and send buffer.
struct Client {
    shard: usize,
    key: ConnectionKey,
    unsent: Vec<u8>,
}

/// The engines and clients of a benchmark.
pub(crate) struct Bench {
    settings: BenchSettings,
    engines: Vec<Engine>,
    outs: Vec<Outputs>,
    /// The link in each direction, if the engines are nodes.
    links: Vec<Link>,
    stores: Vec<MemoryStore>,
    /// The outputs of send completions, which must stay empty.
    sent_outputs: Outputs,
    clients: Vec<Client>,
    /// Clients by shard and index of their connection.
    clients_by_connection: Vec<Vec<usize>>,
    /// Clients that have something to send.
    ready: Vec<usize>,
    /// Clients that publish, and a packet of each.
    publishers: Vec<(usize, Vec<u8>)>,
    /// The offset of the packet ID in a PUBLISH.
    packet_id_at: usize,
    next_id: u16,
    delivered: u64,
    /// Messages published, for new topics.
    sequence: usize,
}

impl Bench {
    /// Connects and subscribes all clients.
    pub(crate) fn new(settings: BenchSettings) -> Self {
        let events = EventSettings {
            connected: false,
            disconnected: false,
            moved: false,
            subscribed: false,
            unsubscribed: false,
        };
        let mut defaults = Settings::default();
        defaults.mqtt.message_expiry_max_s = (settings.kind == Kind::General).then_some(3_600);
        let engine_settings = Arc::new(Settings {
            route_cache_topics: Self::routes_cached(&settings)
                .unwrap_or(defaults.route_cache_topics),
            events,
            access: Arc::new(ExternalAccess {
                connecting: false,
                acting: settings.has_cached_acl,
            }),
            rules: rules::rule_set(&settings),
            ..defaults
        });
        let shards = settings.shards;
        let versions = Arc::new(RouteVersions::new(shards));
        let engine = |shard: usize| {
            let (shard, shards, versions) = if settings.is_cluster {
                (0, 1, Arc::new(RouteVersions::in_cluster(1)))
            } else {
                (shard, shards, Arc::clone(&versions))
            };
            let info = ShardInfo {
                shard: shard_id(shard),
                shards,
                seed: SEED,
                versions,
                clock: WallClock::new(UnixMillis(0)),
                store: (settings.stored || settings.is_cluster).then_some(Number(0)),
                rng_seed: 1,
            };
            Engine::new(Arc::clone(&engine_settings), info, NOW)
        };
        let mut bench = Self {
            settings,
            engines: (0..shards).map(engine).collect(),
            outs: (0..shards).map(|_| Outputs::default()).collect(),
            links: Vec::new(),
            stores: Vec::new(),
            sent_outputs: Outputs::default(),
            clients: Vec::new(),
            clients_by_connection: vec![Vec::new(); shards],
            ready: Vec::new(),
            publishers: Vec::new(),
            packet_id_at: 0,
            next_id: 1,
            delivered: 0,
            sequence: 0,
        };
        bench.connect_engines();
        bench.add_clients();
        bench
    }

    /// Publishes `messages` times, by one publisher after the other; every batch is delivered, and
    /// acknowledged, before the next.
    #[allow(dead_code, reason = "not used by every benchmark")]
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

    /// Connects the shards or nodes to each other.
    fn connect_engines(&mut self) {
        self.room();
        if !self.settings.is_cluster {
            return;
        }
        for (node, engine) in self.engines.iter_mut().enumerate() {
            self.stores
                .push(replication::join(node, engine, &mut self.outs[node]));
            engine.expect_node(OTHER);
        }
        for (from, to) in [(0, 1), (1, 0)] {
            let (engine, out) = (&mut self.engines[to], &mut self.outs[to]);
            let link = Link::new(from, engine, out);
            self.links.push(link);
        }
        self.carry();
        (0..2).for_each(|node| self.perform(node));
        self.end_turns();
        self.lead_partitions();
    }

    /// Transfers frames between the nodes until both links are idle.
    fn carry(&mut self) {
        let mut is_idle = self.links.is_empty();
        while !is_idle {
            is_idle = true;
            for (from, to) in [(0, 1), (1, 0)] {
                let (link, out) = (&mut self.links[from], &mut self.outs[to]);
                is_idle &= !link.carry(&mut self.engines[to], out);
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
                link.acknowledge(here, there, out);
                self.perform(from);
            }
        }
    }

    /// Ends each engine's turn. Writes become durable immediately.
    fn end_turns(&mut self) {
        if self.settings.is_cluster {
            for node in 0..2 {
                self.engines[node].end_turn(NOW, &mut self.outs[node]);
                self.perform(node);
            }
            return self.carry();
        }
        if !self.settings.stored {
            return;
        }
        for shard in 0..self.engines.len() {
            self.engines[shard].end_turn(NOW, &mut self.outs[shard]);
            self.perform(shard);
        }
    }

    /// Deliveries so far.
    #[allow(dead_code, reason = "not used by every benchmark")]
    pub(crate) const fn delivered(&self) -> u64 {
        self.delivered
    }

    /// The first engine and the current time.
    #[allow(dead_code, reason = "only one program asks")]
    pub(crate) fn engine(&mut self) -> (&mut Engine, Instant) {
        (&mut self.engines[0], NOW)
    }

    /// Feeds a client's send buffer to its engine.
    fn send(&mut self, client: usize) {
        let Client { shard, key, unsent } = &mut self.clients[client];
        let (shard, key) = (*shard, *key);
        let mut bytes = core::mem::take(unsent);
        let mut start = 0;
        while start < bytes.len() {
            let out = &mut self.outs[shard];
            let received = self.engines[shard].received(key, &bytes[start..], NOW, out);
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
        // Keep the acknowledgements that were queued meanwhile.
        let unsent = &mut self.clients[client].unsent;
        bytes.extend_from_slice(unsent);
        *unsent = bytes;
    }

    fn room(&mut self) {
        if self.settings.is_cluster {
            return;
        }
        for from in 0..self.engines.len() {
            for to in (0..self.engines.len()).filter(|to| *to != from) {
                let input = Input::Room {
                    to: shard_id(to),
                    // Entries arrive at once.
                    slots: usize::MAX,
                };
                self.engines[from].handle_input(input, NOW, &mut self.outs[from]);
                self.perform(from);
            }
        }
    }

    fn connect(&mut self, shard: usize, prefix: &str) -> usize {
        let name = self.name_on(shard, prefix);
        let client = self.clients.len();
        self.accept(shard, client);
        self.send_connect(client, &name);
        client
    }

    /// A client sends CONNECT.
    fn send_connect(&mut self, client: usize, name: &str) {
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
        if self.settings.is_cluster {
            return prefix.into();
        }
        let home = |name: &String| ClientId::home(name, self.engines.len(), SEED).index();
        (0..1_000)
            .map(|number| format!("{prefix}{number}"))
            .find(|name| home(name) == shard)
            .expect("a name for it")
    }

    /// Opens a connection for a new or existing client.
    fn accept(&mut self, shard: usize, client: usize) {
        let peer = "127.0.0.1:5000".parse().expect("valid");
        let accepted = self.engines[shard].accepted(ListenerId(0), peer, NOW);
        let key = accepted.expect("nothing limits connections");
        let clients_by_connection = &mut self.clients_by_connection[shard];
        clients_by_connection.resize(
            clients_by_connection.len().max(key.index() as usize + 1),
            usize::MAX,
        );
        clients_by_connection[key.index() as usize] = client;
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

    /// Performs an engine's outputs without delay.
    fn perform(&mut self, shard: usize) {
        if self.outs[shard].is_empty() {
            return;
        }
        let mut out = core::mem::take(&mut self.outs[shard]);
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
                    self.clients_by_connection[shard][connection.index() as usize],
                    bytes,
                    packet_id,
                );
                self.engines[shard].sent(connection, length, NOW, &mut self.sent_outputs);
                assert!(self.sent_outputs.is_empty(), "clients are fast");
            }
            Output::Push { entry, .. } if self.settings.is_cluster => {
                self.links[shard].push(&mut self.engines[shard], entry);
            }
            Output::Push { to, entry } => {
                let to = to.index();
                let input = Input::Entry { from, entry };
                self.engines[to].handle_input(input, NOW, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Answer { to, answer } => {
                let to = to.index();
                let input = Input::Answer { from, answer };
                self.engines[to].handle_input(input, NOW, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Resume { .. }
            | Output::Close { .. }
            | Output::HandOver { .. }
            | Output::SendPayload { .. } => {}
            Output::Control(output) => self.allow(shard, *output),
            Output::Durable { to, through } => {
                let to = to.index();
                let input = Input::Durable { from, through };
                self.engines[to].handle_input(input, NOW, &mut self.outs[to]);
                self.perform(to);
            }
            Output::Store(batch) if self.settings.is_cluster => {
                self.stores[shard]
                    .submit(ShardId(0), batch)
                    .expect("there is room");
            }
            Output::Store(batch) => {
                let through = batch.sequence;
                let input = Input::Store(Event::Durable { through });
                self.engines[shard].handle_input(input, NOW, &mut self.outs[shard]);
                self.perform(shard);
                // The watermark goes to other shards in the next turn.
                self.engines[shard].end_turn(NOW, &mut self.outs[shard]);
                self.perform(shard);
            }
            Output::Ask(id, read) => self.stores[shard].ask(ShardId(0), id, read),
        }
    }

    /// Allows an authorization request, with a TTL that outlasts the run.
    fn allow(&mut self, shard: usize, output: ControlOutput) {
        let ControlOutput::Authorize {
            connection,
            requests,
            ..
        } = output
        else {
            return;
        };
        let answer = ControlInput::Authorized {
            connection,
            trigger: AclTrigger::Packet,
            verdicts: vec![Permission::Allow; requests.len()],
            ttl: Duration::from_hours(24),
        };
        let input = Input::Control(Box::new(answer));
        self.engines[shard].handle_input(input, NOW, &mut self.outs[shard]);
        self.perform(shard);
    }

    /// Parses packets as a client, and queues the acknowledgements.
    fn answer(&mut self, client: usize, bytes: &[u8], packet_id: Option<(u32, PacketId)>) {
        let unsent = &mut self.clients[client].unsent;
        let was_empty = unsent.is_empty();
        let mut rest = bytes;
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            let packet;
            (packet, rest) = rest.split_at(size as usize);
            let (first, id) = match packet[0] >> 4 {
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
