//! One or two shards that follow a script. Beyond the contract that [`Node`] checks:
//!
//! - what is sent is whole packets that a client of that version can read;
//! - rings stay within their capacity;
//! - no session's invariant is broken.

use core::net::SocketAddr;
use core::time::Duration;

use shard_engine::limits::{REQUESTS_PER_PEER_MAX, RING_RESERVE};
use shard_engine::{ControlInput, ControlRequestId, Input, Settings};
use shard_testkit::{ConnectionId, Node, ReadState, Start, Transit, shard_id};
use wire_message::{Instant, ShardId};
use wire_mqtt::{Frame, Packet, Side, Version, connect_version, frame};

use super::packets;
use super::script::Script;

/// Small, so that scripts fill the ring.
const RING_ENTRIES: usize = RING_RESERVE + 16;

/// The shards and the clock.
pub(crate) struct World {
    node: Node,
    /// Per connection: the version in its CONNECT, once that is complete.
    versions: Vec<Option<Version>>,
    /// Per shard: whether the ring to it has gained slots that the other shard does not know of.
    has_new_room: [bool; 2],
    now: Instant,
}

impl World {
    /// Creates shards whose number and settings `choice` selects.
    pub(crate) fn new(choice: u8) -> Self {
        let mut start = Start::new(1 + usize::from(choice & 1));
        start.rng_seed = 1;
        let mut world = Self {
            node: Node::boot(start, settings(choice), Instant::ZERO, |_| {}),
            versions: Vec::new(),
            has_new_room: [true; 2],
            now: Instant::ZERO,
        };
        world.node.is_manual = true;
        world.settle();
        world
    }

    /// Runs one step of the script.
    pub(crate) fn step(&mut self, script: &mut Script<'_>) {
        match script.below(16) {
            0 | 1 => self.connect(script, true),
            2 => self.connect(script, false),
            3..=8 => self.packet(script),
            9 => self.raw(script),
            10 => {
                let share = script.byte();
                self.with_connection(script, |world, id| world.complete_sends(id, share));
            }
            11 => self.with_connection(script, Self::lose),
            12 => self.pass(script),
            13 | 14 => self.deliver(script.below(8)),
            _ => self.control(script),
        }
        self.settle();
    }

    fn connect(&mut self, script: &mut Script<'_>, is_client: bool) {
        let shard = shard_id(script.below(self.node.engines.len()));
        let bytes = if is_client {
            packets::connect(script)
        } else {
            Vec::new()
        };
        let id = ConnectionId(self.versions.len());
        let peer = SocketAddr::from(([127, 0, 0, 1], 9));
        if self.node.accept(id, shard, peer, self.now).is_ok() {
            self.versions.push(None);
            // The CONNECT may come in two parts.
            let cut = script.below(2) * bytes.len() / 2;
            self.feed(id, &bytes[..cut]);
            self.feed(id, &bytes[cut..]);
        }
    }

    /// Applies `act` to a connection that the script selects, if there is any.
    fn with_connection(
        &mut self,
        script: &mut Script<'_>,
        act: impl FnOnce(&mut Self, ConnectionId),
    ) {
        let all = self.node.attached();
        if !all.is_empty() {
            act(self, all[script.below(all.len())]);
        }
    }

    fn packet(&mut self, script: &mut Script<'_>) {
        let mut bytes = Vec::new();
        let mut older = Vec::new();
        // Encode for both versions, since the connection is selected later.
        let mut copy = Script(script.0);
        for _ in 0..=script.below(3) {
            bytes.extend(packets::any(script, true));
        }
        for _ in 0..=copy.below(3) {
            older.extend(packets::any(&mut copy, false));
        }
        self.with_connection(script, |world, id| {
            let is_v5 = world.versions[id.0] == Some(Version::V5);
            world.feed(id, if is_v5 { &bytes } else { &older });
        });
    }

    fn raw(&mut self, script: &mut Script<'_>) {
        let size = script.below(64);
        let bytes = script.bytes(size).to_vec();
        self.with_connection(script, |world, id| world.feed(id, &bytes));
    }

    fn feed(&mut self, id: ConnectionId, bytes: &[u8]) {
        let unread = &mut self.node.connection_mut(id).unread.bytes;
        unread.extend_from_slice(bytes);
        if self.versions[id.0].is_none()
            && let Ok(Frame::Whole { size }) = frame(unread, 1 << 20)
        {
            self.versions[id.0] = connect_version(&unread[..size as usize]);
        }
        self.node.send(id, &[], self.now);
        self.check();
    }

    /// Completes a share of the pending sends.
    fn complete_sends(&mut self, id: ConnectionId, share: u8) {
        let state = self.node.connection_mut(id);
        let bytes = u64::from(state.unreported) * (u64::from(share) + 1) / 256;
        let bytes = u32::try_from(bytes).expect("a part of it");
        state.unreported -= bytes;
        if let Some((shard, connection)) = state.location.filter(|_| bytes > 0) {
            self.node
                .input(shard, Input::Sent { connection, bytes }, self.now);
        }
    }

    /// Breaks a connection, unless it is paused: the runtime would not notice then.
    fn lose(&mut self, id: ConnectionId) {
        if self.node.connections[&id].unread.state != ReadState::Paused {
            self.node.close(id, self.now);
        }
    }

    fn pass(&mut self, script: &mut Script<'_>) {
        let choice = script.byte();
        let millis = u64::from(choice & 0x1f) << (choice >> 5 << 1);
        self.now = self.now + Duration::from_millis(millis);
        self.node.run_timers(self.now);
    }

    /// Up to `count` entries and all answers of each ring arrive.
    fn deliver(&mut self, count: usize) {
        for shard in self.node.shards() {
            for (answers, count) in [(true, usize::MAX), (false, count)] {
                for _ in 0..count {
                    self.check();
                    if !self.node.deliver(self.now, in_ring(shard, answers)) {
                        break;
                    }
                    self.has_new_room[shard.index()] |= !answers;
                }
            }
        }
    }

    fn control(&mut self, script: &mut Script<'_>) {
        let shard = shard_id(script.below(self.node.engines.len()));
        let input = match script.below(16) {
            0 => Input::Stop,
            _ => Input::Control(Box::new(ControlInput::Report(ControlRequestId(1)))),
        };
        self.node.input(shard, input, self.now);
    }

    /// Reports free ring slots, and feeds the resumed connections.
    fn settle(&mut self) {
        self.check();
        for shard in self.node.shards() {
            let other = ShardId(1 - shard.0);
            if core::mem::take(&mut self.has_new_room[other.index()]) {
                let slots = RING_ENTRIES - self.ring_length(other, false);
                self.node.set_room(shard, slots, self.now);
                self.check();
            }
        }
        for id in self.node.attached() {
            if self.node.connections[&id].unread.state == ReadState::Again {
                self.feed(id, &[]);
            }
        }
    }

    fn ring_length(&self, shard: ShardId, answers: bool) -> usize {
        let (items, select) = (self.node.rings.iter(), in_ring(shard, answers));
        items.filter(|(to, item)| select(*to, item)).count()
    }

    fn check(&mut self) {
        self.node.hook.clear();
        for shard in self.node.shards() {
            assert!(self.ring_length(shard, false) <= RING_ENTRIES);
            assert!(self.ring_length(shard, true) <= REQUESTS_PER_PEER_MAX);
            let bugs = self.node.engines[shard.index()].counters().bugs;
            assert_eq!(bugs, 0, "a session's invariant is broken");
        }
        assert!(self.node.remote_entries.is_empty(), "there is one node");
        for (_, item) in &self.node.rings {
            let is_watermark = matches!(item, Transit::Input(Input::Durable { .. }));
            assert!(!is_watermark, "nothing is stored");
        }
        for (id, connection) in &mut self.node.connections {
            // An unknown version is refused in either encoding.
            let versions = self.versions[id.0].map_or([Version::V5, Version::V311], |it| [it; 2]);
            for packet in shard_testkit::packets(&core::mem::take(&mut connection.sent)) {
                let reads = |version| Packet::decode(packet, version, Side::Client).is_ok();
                let is_read = versions.into_iter().any(reads);
                assert!(is_read, "no client reads {packet:?} by {versions:?}");
            }
        }
    }

    /// Drains the rings, closes all connections and fires the remaining timers.
    pub(crate) fn end(mut self) {
        for round in 0.. {
            assert!(round < 100_000, "the shards do not come to rest");
            self.deliver(usize::MAX);
            self.settle();
            if self.node.rings.is_empty() {
                let open = self.node.attached();
                if open.is_empty() {
                    break;
                }
                for id in open {
                    self.lose(id);
                }
                // Any connection that is still parked waits for a timer.
                self.now = self.now + Duration::from_secs(20);
                self.node.run_timers(self.now);
            }
        }
        for _ in 0..100 {
            let Some(due) = self.node.next_timeout() else {
                break;
            };
            self.now = self.now.max(due);
            self.node.run_timers(self.now);
            self.deliver(usize::MAX);
            self.settle();
        }
    }
}

/// Selects the ring of answers to `shard`, or its ring of entries.
fn in_ring(shard: ShardId, answers: bool) -> impl Fn(ShardId, &Transit) -> bool {
    move |to, item| to == shard && answers == matches!(item, Transit::Input(Input::Answer { .. }))
}

/// Small limits, so that scripts reach them.
fn settings(choice: u8) -> Settings {
    let mut settings = Settings::default();
    settings.mqtt.connect.receive_max = 8;
    settings.mqtt.connect.topic_alias_max = 3;
    settings.mqtt.connect.packet_bytes_max = 16 << 10;
    settings.mqtt.inbound.receive_max = 8;
    settings.mqtt.inbound.awaited_max = 4;
    settings.mqtt.queue.messages_max = 6;
    settings.mqtt.subscriptions_max = 8;
    settings.mqtt.exclusive_available = true;
    settings.retained.messages_max = 4;
    settings.delayed.messages_max = 4;
    settings.listeners[0].unsent_bytes_max = 20_000;
    settings.events.subscribed = choice & 2 != 0;
    settings.mqtt.payload_format_validated = choice & 4 != 0;
    if choice & 8 != 0 {
        settings.mqtt.overlap = shard_engine::Overlap::Each;
    }
    settings.mqtt.upgrade_qos = choice & 16 != 0;
    settings
}
