//! The engines of one process, with their rings, store and connections.

use core::mem::take;
use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use shard_engine::{
    ConnectionKey, ControlOutput, Engine, Handover, Input, ListenerId, Next, Output, Outputs,
    Refused, RingMessage, Settings, ShardInfo,
};
use shard_topics::RouteVersions;
use store_memory::{Disk, FaultPlan, MemoryStore};
use store_model::{UnixMillis, WallClock};
use wire_message::{Instant, Seed, ShardId};

use crate::{Connection, ConnectionId, ReadState, call_engine, restore, sent_bytes};

/// Sees every output before the node performs it.
pub trait Hook {
    /// Returns the output to perform, if any. The node discards those for the control plane.
    fn output(&mut self, shard: ShardId, output: Output) -> Option<Output>;
}

/// The hook that collects the outputs for the control plane.
pub type Reports = Vec<(ShardId, ControlOutput)>;

impl Hook for Reports {
    fn output(&mut self, shard: ShardId, output: Output) -> Option<Output> {
        let Output::Control(report) = output else {
            return Some(output);
        };
        self.push((shard, *report));
        None
    }
}

/// Startup parameters.
pub struct Start {
    /// The number of shards.
    pub shards: usize,
    /// The disk, if there is a store.
    pub disk: Option<Disk>,
    /// Whether there may be other nodes.
    pub is_in_cluster: bool,
    /// The wall clock.
    pub clock: WallClock,
    /// The seed of the engines' and the store's random numbers.
    pub rng_seed: u64,
}

impl Start {
    /// The hash seed. All nodes share it, as they do through the key file of a real cluster.
    pub const SEED: Seed = Seed(7);

    /// The default wall clock.
    pub const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

    /// A standalone node without a store.
    #[must_use]
    pub const fn new(shards: usize) -> Self {
        Self {
            shards,
            disk: None,
            is_in_cluster: false,
            clock: Self::CLOCK,
            rng_seed: 0,
        }
    }
}

/// An item on its way to a shard.
#[derive(Debug)]
pub enum Transit {
    /// A connection that moves to its home shard.
    Handover(Box<Handover>, ConnectionId),
    /// Anything else.
    Input(Input),
}

/// Engines and what drives them. A test either calls [`Self::settle`], or schedules the turns.
#[derive(Debug, Default)]
pub struct Node<H = Reports> {
    /// The engines, by shard.
    pub engines: Vec<Engine>,
    /// The test's view of the outputs.
    pub hook: H,
    /// All connections; closed ones stay until the test removes them.
    pub connections: BTreeMap<ConnectionId, Connection>,
    /// The connections that an engine has written to or closed, until the test takes them.
    pub changed: BTreeSet<ConnectionId>,
    /// The content of all rings with its receivers, oldest first.
    pub rings: VecDeque<(ShardId, Transit)>,
    /// Entries for other nodes, with their source shard and peer number.
    pub remote_entries: Vec<(usize, usize, RingMessage)>,
    /// The store, if there is one.
    pub store: Option<MemoryStore>,
    /// Whether [`Self::settle`] leaves the store out.
    pub is_store_stalled: bool,
    /// Whether the test completes sends and feeds resumed connections. Otherwise both happen at once.
    pub is_manual: bool,
    /// Entries pushed so far.
    pub entries: usize,
    /// Those of them that were batches of raw packets for another shard.
    pub raw_batches: usize,
    /// Sends to clients so far.
    pub sends: usize,
    keys: BTreeMap<(ShardId, ConnectionKey), ConnectionId>,
    out: Outputs,
    /// The sends among the current outputs, with their sizes.
    completions: Vec<(ConnectionKey, u32)>,
    /// The connections that the current outputs resume.
    resumed: Vec<ConnectionId>,
    /// Per shard: whether it has had input since it last ended a turn.
    has_input: Vec<bool>,
}

impl<H: Hook + Default> Node<H> {
    /// Creates the engines, calls `prepare` on each, and restores what is stored. Runs no turn.
    pub fn boot(
        start: Start,
        settings: Settings,
        now: Instant,
        prepare: impl Fn(&mut Engine),
    ) -> Self {
        let (shards, clock, faults) = (start.shards, start.clock, FaultPlan::calm(start.rng_seed));
        let open = |disk| MemoryStore::open(disk, faults, shards, clock, Start::SEED);
        let opened = start.disk.map(open).transpose();
        let (store, opened) = opened.expect("the disk is sound").unzip();
        let seed = opened.map_or(Start::SEED, |opened| opened.seed);
        let versions = if start.is_in_cluster {
            RouteVersions::in_cluster(shards)
        } else {
            RouteVersions::new(shards)
        };
        let (settings, versions) = (Arc::new(settings), Arc::new(versions));
        let engine = |index: usize| {
            let info = ShardInfo {
                shard: shard_id(index),
                shards,
                seed,
                versions: Arc::clone(&versions),
                clock,
                store: opened.map(|opened| opened.first),
                rng_seed: start.rng_seed.wrapping_add(index as u64),
            };
            Engine::new(Arc::clone(&settings), info, now)
        };
        let mut engines: Vec<_> = (0..shards).map(engine).collect();
        engines.iter_mut().for_each(prepare);
        if let Some(store) = &store {
            let mut engines: Vec<_> = engines.iter_mut().collect();
            restore(&mut engines, store.image(), clock, seed, now, |_| true);
        }
        Self {
            engines,
            store,
            has_input: vec![true; shards],
            ..Self::default()
        }
    }

    /// All shards.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<H> {
        (0..self.engines.len()).map(shard_id)
    }

    /// Calls an engine and performs its outputs.
    pub fn call<T>(
        &mut self,
        shard: ShardId,
        now: Instant,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = call_engine(|| call(&mut self.engines[shard.index()], now, &mut self.out));
        self.perform(shard, now);
        result
    }

    /// Gives an engine an input and performs its outputs.
    pub fn input(&mut self, shard: ShardId, input: Input, now: Instant) {
        self.has_input[shard.index()] = true;
        self.call(shard, now, |engine, now, out| {
            engine.handle_input(input, now, out);
        });
    }

    /// Tells a shard that each of its rings has this many free slots.
    pub fn set_room(&mut self, shard: ShardId, slots: usize, now: Instant) {
        for to in self.shards().filter(|to| *to != shard) {
            self.input(shard, Input::Room { to, slots }, now);
        }
    }

    /// Accepts a connection on the first listener.
    ///
    /// # Errors
    ///
    /// If the engine refuses it.
    pub fn accept(
        &mut self,
        id: ConnectionId,
        shard: ShardId,
        peer: SocketAddr,
        now: Instant,
    ) -> Result<(), Refused> {
        let key = call_engine(|| self.engines[shard.index()].accepted(ListenerId(0), peer, now))?;
        self.connections.insert(id, Connection::default());
        self.attach(id, shard, key);
        Ok(())
    }

    /// A connection that was accepted and not removed.
    pub fn connection_mut(&mut self, id: ConnectionId) -> &mut Connection {
        self.connections.get_mut(&id).expect("it was accepted")
    }

    /// The connections that are on a shard, by shard and key.
    #[must_use]
    pub fn attached(&self) -> Vec<ConnectionId> {
        self.keys.values().copied().collect()
    }

    /// Appends bytes from a client, and feeds the engine for as long as it asks.
    pub fn send(&mut self, id: ConnectionId, bytes: &[u8], now: Instant) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.unread.bytes.extend_from_slice(bytes);
        }
        while let Some(connection) = self.connections.get_mut(&id)
            && let Some((shard, key)) = connection.location
            && connection.unread.state != ReadState::Paused
        {
            self.has_input[shard.index()] = true;
            let engine = &mut self.engines[shard.index()];
            let next = connection.unread.feed(engine, key, now, &mut self.out).next;
            self.perform(shard, now);
            let is_left = next == Next::Gone && self.keys.contains_key(&(shard, key));
            assert!(!is_left, "{key:?} is gone without a close or a handover");
            if next != Next::Again {
                return;
            }
        }
    }

    /// Closes a connection from the client's side.
    pub fn close(&mut self, id: ConnectionId, now: Instant) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.is_closed = true;
        if let Some((shard, connection)) = connection.location {
            self.detach(shard, connection);
            self.input(shard, Input::Closed { connection }, now);
        }
    }

    /// Delivers the oldest item in the rings that `select` accepts. Returns whether there was one.
    pub fn deliver(&mut self, now: Instant, select: impl Fn(ShardId, &Transit) -> bool) -> bool {
        let index = self.rings.iter().position(|(to, item)| select(*to, item));
        match index.and_then(|index| self.rings.remove(index)) {
            None => return false,
            Some((to, Transit::Input(input))) => self.input(to, input, now),
            Some((to, Transit::Handover(handover, id))) => {
                let engine = &mut self.engines[to.index()];
                let connection = call_engine(|| engine.accept_handover(&handover, now));
                if self.connections.get(&id).is_some_and(|it| !it.is_closed) {
                    self.attach(id, to, connection);
                    self.send(id, &[], now);
                } else {
                    self.input(to, Input::Closed { connection }, now);
                }
            }
        }
        true
    }

    /// Whether a shard has had input since its last turn, or has some waiting.
    #[must_use]
    pub fn needs_turn(&self, shard: ShardId) -> bool {
        self.has_input[shard.index()] || self.rings.iter().any(|(to, _)| *to == shard)
    }

    /// Delivers what waits for a shard, and fires its due timers.
    pub fn begin_turn(&mut self, shard: ShardId, now: Instant) {
        while self.deliver(now, |to, _| to == shard) {}
        let due = self.engines[shard.index()].next_timeout();
        if due.is_some_and(|due| due <= now) {
            self.call(shard, now, Engine::handle_timeout);
        }
    }

    /// Ends a shard's turn.
    pub fn end_turn(&mut self, shard: ShardId, now: Instant) {
        self.has_input[shard.index()] = false;
        self.call(shard, now, Engine::end_turn);
    }

    /// The earliest timeout of all shards.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        self.engines.iter().filter_map(Engine::next_timeout).min()
    }

    /// Runs the timers of all shards, due or not.
    pub fn run_timers(&mut self, now: Instant) {
        for shard in self.shards() {
            self.call(shard, now, Engine::handle_timeout);
        }
    }

    /// Runs until the rings and the store are idle.
    pub fn settle(&mut self, now: Instant) {
        loop {
            while self.deliver(now, |_, _| true) {}
            self.shards().for_each(|shard| self.end_turn(shard, now));
            if !self.run_store(now) && self.rings.is_empty() {
                return;
            }
        }
    }

    /// Runs the store until it is idle, and returns whether it had any event.
    fn run_store(&mut self, now: Instant) -> bool {
        if self.store.is_none() || self.is_store_stalled {
            return false;
        }
        while self.store_mut().step() {}
        let mut had_event = false;
        for shard in self.shards() {
            while let Some(event) = self.store_mut().poll(shard) {
                had_event = true;
                self.input(shard, Input::Store(event), now);
            }
        }
        had_event
    }

    /// The store, which must exist.
    pub fn store_mut(&mut self) -> &mut MemoryStore {
        self.store.as_mut().expect("the node has a store")
    }

    fn attach(&mut self, id: ConnectionId, shard: ShardId, key: ConnectionKey) {
        let connection = self.connection_mut(id);
        connection.location = Some((shard, key));
        connection.unread.state = ReadState::Reading;
        let previous = self.keys.insert((shard, key), id);
        assert!(previous.is_none(), "{key:?} was given out twice");
    }

    fn detach(&mut self, shard: ShardId, key: ConnectionKey) -> ConnectionId {
        let id = self.id_of(shard, key);
        self.keys.remove(&(shard, key));
        self.connection_mut(id).location = None;
        id
    }

    fn id_of(&self, shard: ShardId, key: ConnectionKey) -> ConnectionId {
        let id = self.keys.get(&(shard, key));
        *id.expect("outputs refer to open connections")
    }

    fn perform(&mut self, shard: ShardId, now: Instant) {
        // Like the runtime, which skips this if there is no output.
        if !self.out.is_empty() {
            call_engine(|| self.engines[shard.index()].divert_proxied(&mut self.out));
        }
        let mut out = take(&mut self.out);
        for output in out.actions.drain(..) {
            if let Some(output) = self.hook.output(shard, output) {
                self.perform_one(shard, output, &out.bytes);
            }
        }
        out.clear();
        self.out = out;
        // These cause more outputs, so they wait until the current ones are performed.
        let (completions, resumed) = (take(&mut self.completions), take(&mut self.resumed));
        if !self.is_manual {
            for (connection, bytes) in completions {
                self.input(shard, Input::Sent { connection, bytes }, now);
            }
        }
        for id in resumed {
            self.connection_mut(id).unread.state = ReadState::Again;
            if !self.is_manual {
                self.send(id, &[], now);
            }
        }
    }

    fn perform_one(&mut self, from: ShardId, output: Output, bytes: &[u8]) {
        let mut push = |to, input| {
            assert_ne!(from, to, "a shard has no ring to itself");
            self.rings.push_back((to, Transit::Input(input)));
        };
        match output {
            Output::Answer { to, answer } => push(to, Input::Answer { from, answer }),
            Output::Ask(request, read) => self.store_mut().ask(from, request, read),
            Output::Close { connection, .. } => {
                let id = self.detach(from, connection);
                self.connection_mut(id).is_closed = true;
                self.changed.insert(id);
            }
            Output::Control(_) => {}
            Output::Durable { to, through } => push(to, Input::Durable { from, through }),
            Output::HandOver {
                connection,
                to,
                handover,
            } => {
                let has_sent = self.completions.iter().any(|(key, _)| *key == connection);
                assert!(!has_sent, "sent before it was handed over");
                assert_ne!(from, to, "a shard has no ring to itself");
                let id = self.detach(from, connection);
                self.rings.push_back((to, Transit::Handover(handover, id)));
            }
            Output::Push { to, entry } => {
                self.entries += 1;
                if let Some(peer) = to.index().checked_sub(self.engines.len()) {
                    self.remote_entries.push((from.index(), peer, entry));
                } else {
                    self.raw_batches += usize::from(matches!(entry, RingMessage::Packets(_)));
                    push(to, Input::Entry { from, entry });
                }
            }
            Output::Resume { connection } => self.resumed.push(self.id_of(from, connection)),
            Output::Send {
                connection,
                range,
                packet_id,
            } => self.write(from, connection, &sent_bytes(bytes, range, packet_id)),
            Output::SendPayload {
                connection,
                message,
            } => self.write(from, connection, message.payload()),
            Output::Store(batch) => {
                let submitted = self.store_mut().submit(from, batch);
                submitted.expect("the engine counts the room");
            }
        }
    }

    fn write(&mut self, shard: ShardId, key: ConnectionKey, bytes: &[u8]) {
        let size = u32::try_from(bytes.len()).expect("packets are short");
        let id = self.id_of(shard, key);
        self.connection_mut(id).sent.extend_from_slice(bytes);
        if self.is_manual {
            self.connection_mut(id).unreported += size;
        }
        self.changed.insert(id);
        self.completions.push((key, size));
        self.sends += 1;
    }
}

/// The shard with this index.
#[must_use]
pub fn shard_id(index: usize) -> ShardId {
    ShardId(u8::try_from(index).expect("there are few shards"))
}
