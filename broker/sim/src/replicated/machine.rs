//! The engines and store of one node, connected by rings without delay.

mod perform;
mod restore;
mod stepped;

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::Peer;
use shard_engine::{
    BufferEvent, ConnectionKey, Engine, Handover, Input, ListenerId, Next, Outputs, RingMessage,
    RingReply, Settings, ShardInfo,
};
use shard_replication::ReplicationSettings;
use shard_topics::Epochs;
use store_memory::{Disk, FaultPlan, MemoryStore, Rng};
use store_model::{Event, Operation, Sequence, WallClock};
use wire_message::{Instant, Seed, ShardId};

/// The hash seed. All nodes share it, as they do through the key file of a real cluster.
pub(crate) const SEED: Seed = Seed(7);

/// Slots of a ring.
const RING_SLOTS: usize = 4096;

/// A client's connection; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(pub(crate) usize);

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) engines: Vec<Engine>,
    pub(crate) buffer_events: Vec<BufferEvent>,
    store: MemoryStore,
    /// Decides how far the store advances per tick.
    rng: Rng,
    out: Outputs,
    rings: VecDeque<(ShardId, ShardId, Item)>,
    keys: BTreeMap<(ShardId, ConnectionKey), ConnectionId>,
    client_sockets: BTreeMap<ConnectionId, ClientSocket>,
    /// Messages for other nodes.
    remote_entries: Vec<(ShardId, Peer, RingMessage)>,
    /// Send completions, delivered after all current outputs are performed.
    send_completions: Vec<(ShardId, Input)>,
    /// Per shard: whether it has had input since it last ended a turn.
    has_input: Vec<bool>,
    /// Submitted operations that are not synced yet.
    unsynced: Vec<(ShardId, Sequence, Vec<Operation>)>,
}

#[derive(Debug)]
enum Item {
    Handover(Box<Handover>, ConnectionId),
    Answer(RingReply),
    Durable(u64),
    Entry(RingMessage),
    Store(Event),
}

/// The broker's end of a connection.
#[derive(Debug, Default)]
struct ClientSocket {
    /// Its shard and key; `None` during a handover.
    location: Option<(ShardId, ConnectionKey)>,
    unread: Vec<u8>,
    sent: Vec<u8>,
    is_paused: bool,
    is_closed: bool,
}

/// Startup parameters.
pub(crate) struct Start {
    pub(crate) disk: Disk,
    pub(crate) shards: usize,
    pub(crate) clock: WallClock,
    pub(crate) rng_seed: u64,
}

impl Machine {
    /// Opens the store and restores the engines, without running a turn.
    pub(crate) fn boot(
        start: Start,
        settings: Settings,
        replication: &ReplicationSettings,
        now: Instant,
    ) -> Self {
        let Start {
            disk,
            shards,
            clock,
            rng_seed,
        } = start;
        let no_faults = FaultPlan::calm(rng_seed);
        let opened = MemoryStore::open(disk, no_faults, shards, clock, SEED);
        let (store, opened) = opened.expect("the disk is sound");
        let (settings, epochs) = (Arc::new(settings), Arc::new(Epochs::in_cluster(shards)));
        let engine = |shard: ShardId| {
            let info = ShardInfo {
                shard,
                shards,
                seed: opened.seed,
                epochs: Arc::clone(&epochs),
                clock,
                store: Some(opened.first),
                rng_seed: rng_seed.wrapping_add(shard.index() as u64),
            };
            let mut engine = Engine::new(Arc::clone(&settings), info, now);
            engine.enable_replication(replication.clone());
            engine
        };
        let all = (0..=u8::MAX).map(ShardId).take(shards);
        let mut machine = Self {
            engines: all.map(engine).collect(),
            store,
            rng: Rng::new(rng_seed),
            out: Outputs::default(),
            rings: VecDeque::new(),
            keys: BTreeMap::new(),
            client_sockets: BTreeMap::new(),
            remote_entries: Vec::new(),
            buffer_events: Vec::new(),
            send_completions: Vec::new(),
            has_input: vec![true; shards],
            unsynced: Vec::new(),
        };
        machine.restore(clock, now);
        machine
    }

    /// Simulates a power loss and returns the surviving disk.
    pub(crate) fn crash(self) -> Disk {
        self.store.crash()
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=u8::MAX).map(ShardId).take(self.engines.len())
    }

    /// Calls an engine and performs its outputs.
    pub(crate) fn call<T>(
        &mut self,
        shard: ShardId,
        now: Instant,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = call(&mut self.engines[shard.index()], now, &mut self.out);
        self.perform(shard, now);
        result
    }

    pub(crate) fn input(&mut self, shard: ShardId, input: Input, now: Instant) {
        self.has_input[shard.index()] = true;
        self.call(shard, now, |engine, now, out| {
            engine.handle_input(input, now, out);
        });
    }

    /// Tells a shard that its rings are empty.
    pub(crate) fn report_room(&mut self, shard: ShardId, now: Instant) {
        for to in self.shards().filter(|to| *to != shard) {
            self.input(
                shard,
                Input::Room {
                    to,
                    slots: RING_SLOTS,
                },
                now,
            );
        }
    }

    /// Takes the pending messages for other nodes.
    pub(crate) fn take_remote_entries(&mut self) -> Vec<(ShardId, Peer, RingMessage)> {
        core::mem::take(&mut self.remote_entries)
    }

    /// A client connects.
    pub(crate) fn open(&mut self, connection_id: ConnectionId, now: Instant) {
        let shard = ShardId(0);
        let peer = SocketAddr::from(([127, 0, 0, 1], 4000));
        let accepted = self.engines[shard.index()].accepted(ListenerId(0), peer, now);
        let location = accepted.ok().map(|key| (shard, key));
        if let Some(location) = location {
            self.keys.insert(location, connection_id);
        }
        let is_closed = location.is_none();
        let socket = ClientSocket {
            location,
            is_closed,
            ..ClientSocket::default()
        };
        self.client_sockets.insert(connection_id, socket);
    }

    /// A client sends bytes.
    pub(crate) fn send(&mut self, connection_id: ConnectionId, bytes: &[u8], now: Instant) {
        if let Some(state) = self.client_sockets.get_mut(&connection_id) {
            state.unread.extend_from_slice(bytes);
            self.read(connection_id, now);
        }
    }

    /// Takes the bytes for a client, and returns whether the broker then closed the connection.
    pub(crate) fn take(&mut self, connection_id: ConnectionId) -> (Vec<u8>, bool) {
        let Some(state) = self.client_sockets.get_mut(&connection_id) else {
            return (Vec::new(), true);
        };
        let (sent, is_closed) = (core::mem::take(&mut state.sent), state.is_closed);
        if is_closed {
            self.client_sockets.remove(&connection_id);
        }
        (sent, is_closed)
    }

    /// A client's connection is lost.
    pub(crate) fn disconnect(&mut self, connection_id: ConnectionId, now: Instant) {
        let state = self.client_sockets.remove(&connection_id);
        if let Some(location) = state.and_then(|state| state.location) {
            self.keys.remove(&location);
            let (shard, connection) = location;
            self.input(shard, Input::Closed { connection }, now);
        }
    }

    fn read(&mut self, connection_id: ConnectionId, now: Instant) {
        loop {
            let Some(state) = self.client_sockets.get_mut(&connection_id) else {
                return;
            };
            let Some((shard, key)) = state.location.filter(|_| !state.is_paused) else {
                return;
            };
            self.has_input[shard.index()] = true;
            let bytes = core::mem::take(&mut state.unread);
            let engine = &mut self.engines[shard.index()];
            let received = engine.received(key, &bytes, now, &mut self.out);
            state.unread = bytes[received.consumed..].to_vec();
            state.is_paused = received.next == Next::Paused;
            self.perform(shard, now);
            if received.next != Next::Again {
                return;
            }
        }
    }
}
