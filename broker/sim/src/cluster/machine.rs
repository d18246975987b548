//! The engines and store of one node, connected by rings without delay.

mod perform;
mod restore;

use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::Peer;
use shard_engine::{
    ConnectionKey, Engine, Handover, Input, ListenerId, Next, Outputs, RingMessage, RingReply,
    Settings, ShardInfo,
};
use shard_topics::Epochs;
use store_memory::{Disk, FaultPlan, MemoryStore, Rng};
use store_model::WallClock;
use wire_message::{Instant, Seed, ShardId};

/// The same on all nodes, as a cluster's key file says.
pub(super) const SEED: Seed = Seed(7);

/// Slots of a ring.
const ROOM: usize = 4096;

/// A client's connection; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineId(pub(super) usize);

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) engines: Vec<Engine>,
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
}

#[derive(Debug)]
enum Item {
    Adopt(Box<Handover>, LineId),
    Answer(RingReply),
    Durable(u64),
    Entry(RingMessage),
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
pub(super) struct Start {
    pub(super) disk: Disk,
    pub(super) shards: usize,
    pub(super) clock: WallClock,
    pub(super) chance: u64,
}

impl Machine {
    pub(super) fn new(start: Start, settings: Settings, now: Instant) -> Self {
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
                chance: chance.wrapping_add(shard.index() as u64),
            };
            Engine::new(Arc::clone(&settings), place, now)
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
            taken: Vec::new(),
        };
        machine.restore(clock, now);
        machine.settle(now);
        machine
    }

    /// Simulates a power loss and returns the surviving disk.
    pub(super) fn crash(self) -> Disk {
        self.store.crash()
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=u8::MAX).map(ShardId).take(self.engines.len())
    }

    /// Calls an engine and performs its outputs.
    pub(super) fn call<T>(
        &mut self,
        shard: ShardId,
        now: Instant,
        call: impl FnOnce(&mut Engine, Instant, &mut Outputs) -> T,
    ) -> T {
        let result = call(&mut self.engines[shard.index()], now, &mut self.out);
        self.perform(shard, now);
        result
    }

    pub(super) fn input(&mut self, shard: ShardId, input: Input, now: Instant) {
        self.call(shard, now, |engine, now, out| {
            engine.handle_input(input, now, out);
        });
    }

    /// Fires due timers and processes their effects.
    pub(super) fn tick(&mut self, now: Instant) {
        for shard in self.shards() {
            let others = self.shards().filter(|to| *to != shard);
            for to in others {
                let slots = ROOM;
                self.input(shard, Input::Room { to, slots }, now);
            }
            let due = self.engines[shard.index()].next_timeout();
            if due.is_some_and(|due| due <= now) {
                self.call(shard, now, Engine::handle_timeout);
            }
        }
        self.settle(now);
    }

    /// Drains the rings and advances the store by a random number of steps.
    pub(super) fn settle(&mut self, now: Instant) {
        loop {
            self.settle_rings(now);
            for shard in self.shards() {
                self.call(shard, now, Engine::end_turn);
            }
            let mut has_moved = false;
            while self.rng.chance(900) {
                has_moved |= self.store.step();
            }
            for shard in self.shards() {
                while let Some(event) = self.store.poll(shard) {
                    has_moved = true;
                    self.input(shard, Input::Store(event), now);
                }
            }
            if !has_moved && self.rings.is_empty() {
                return;
            }
        }
    }

    /// Takes the pending messages for other nodes.
    pub(super) fn take_posted(&mut self) -> Vec<(ShardId, Peer, RingMessage)> {
        core::mem::take(&mut self.posted)
    }

    /// A client connects.
    pub(super) fn open(&mut self, line: LineId, now: Instant) {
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
    pub(super) fn send(&mut self, line: LineId, bytes: &[u8], now: Instant) {
        if let Some(state) = self.lines.get_mut(&line) {
            state.unread.extend_from_slice(bytes);
            self.read(line, now);
        }
    }

    /// Takes the bytes for a client, and returns whether the broker then closed the connection.
    pub(super) fn take(&mut self, line: LineId) -> (Vec<u8>, bool) {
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
    pub(super) fn lose(&mut self, line: LineId, now: Instant) {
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
