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

/// The same on all nodes, as a cluster's key file says.
pub(crate) const SEED: Seed = Seed(7);

/// Slots of a ring.
const ROOM: usize = 4096;

/// A client's connection; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LineId(pub(crate) usize);

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) engines: Vec<Engine>,
    pub(crate) buffer_events: Vec<BufferEvent>,
    store: MemoryStore,
    /// Decides how far the store advances per tick.
    rng: Rng,
    out: Outputs,
    rings: VecDeque<(ShardId, ShardId, Item)>,
    keys: BTreeMap<(ShardId, ConnectionKey), LineId>,
    lines: BTreeMap<LineId, Line>,
    /// Messages for other nodes.
    posted: Vec<(ShardId, Peer, RingMessage)>,
    /// Send completions, delivered after all current outputs are performed.
    taken: Vec<(ShardId, Input)>,
    /// Per shard: whether it has had input since it last ended a turn.
    has_input: Vec<bool>,
    /// Submitted operations that are not synced yet.
    unsynced: Vec<(ShardId, Sequence, Vec<Operation>)>,
}

#[derive(Debug)]
enum Item {
    Adopt(Box<Handover>, LineId),
    Answer(RingReply),
    Durable(u64),
    Entry(RingMessage),
    Store(Event),
}

/// The broker's end of a connection.
#[derive(Debug, Default)]
struct Line {
    /// Its shard and key; `None` during a handover.
    place: Option<(ShardId, ConnectionKey)>,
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
    pub(crate) chance: u64,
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
            chance,
        } = start;
        let plan = FaultPlan::calm(chance);
        let opened = MemoryStore::open(disk, plan, shards, clock, SEED);
        let (store, opened) = opened.expect("the disk is sound");
        let (settings, epochs) = (Arc::new(settings), Arc::new(Epochs::in_cluster(shards)));
        let engine = |shard: ShardId| {
            let place = ShardInfo {
                shard,
                shards,
                seed: opened.seed,
                epochs: Arc::clone(&epochs),
                clock,
                store: Some(opened.first),
                rng_seed: chance.wrapping_add(shard.index() as u64),
            };
            let mut engine = Engine::new(Arc::clone(&settings), place, now);
            engine.enable_replication(replication.clone());
            engine
        };
        let all = (0..=u8::MAX).map(ShardId).take(shards);
        let mut machine = Self {
            engines: all.map(engine).collect(),
            store,
            rng: Rng::new(chance),
            out: Outputs::default(),
            rings: VecDeque::new(),
            keys: BTreeMap::new(),
            lines: BTreeMap::new(),
            posted: Vec::new(),
            buffer_events: Vec::new(),
            taken: Vec::new(),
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
            self.input(shard, Input::Room { to, slots: ROOM }, now);
        }
    }

    /// Takes the pending messages for other nodes.
    pub(crate) fn take_posted(&mut self) -> Vec<(ShardId, Peer, RingMessage)> {
        core::mem::take(&mut self.posted)
    }

    /// A client connects.
    pub(crate) fn open(&mut self, line: LineId, now: Instant) {
        let shard = ShardId(0);
        let peer = SocketAddr::from(([127, 0, 0, 1], 4000));
        let accepted = self.engines[shard.index()].accepted(ListenerId(0), peer, now);
        let place = accepted.ok().map(|key| (shard, key));
        if let Some(place) = place {
            self.keys.insert(place, line);
        }
        let is_closed = place.is_none();
        let line_state = Line {
            place,
            is_closed,
            ..Line::default()
        };
        self.lines.insert(line, line_state);
    }

    /// A client sends bytes.
    pub(crate) fn send(&mut self, line: LineId, bytes: &[u8], now: Instant) {
        if let Some(state) = self.lines.get_mut(&line) {
            state.unread.extend_from_slice(bytes);
            self.read(line, now);
        }
    }

    /// Takes the bytes for a client, and returns whether the broker then closed the connection.
    pub(crate) fn take(&mut self, line: LineId) -> (Vec<u8>, bool) {
        let Some(state) = self.lines.get_mut(&line) else {
            return (Vec::new(), true);
        };
        let (sent, is_closed) = (core::mem::take(&mut state.sent), state.is_closed);
        if is_closed {
            self.lines.remove(&line);
        }
        (sent, is_closed)
    }

    /// A client's connection is lost.
    pub(crate) fn lose(&mut self, line: LineId, now: Instant) {
        let state = self.lines.remove(&line);
        if let Some(place) = state.and_then(|state| state.place) {
            self.keys.remove(&place);
            let (shard, connection) = place;
            self.input(shard, Input::Closed { connection }, now);
        }
    }

    fn read(&mut self, line: LineId, now: Instant) {
        loop {
            let Some(state) = self.lines.get_mut(&line) else {
                return;
            };
            let Some((shard, key)) = state.place.filter(|_| !state.is_paused) else {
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
