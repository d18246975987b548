//! The engines and store of one node. Shards and store run separately, so that each can stall.

use core::net::SocketAddr;
use core::ops::{Deref, DerefMut};

use cluster_link::Peer;
use shard_engine::{
    AdminReply, BufferEvent, ControlOutput, ControlRequestId, Input, Output, RingMessage,
    RuleReport, Settings,
};
use shard_replication::ReplicationSettings;
pub(crate) use shard_testkit::{ConnectionId, Start};
use shard_testkit::{Hook, Node, Transit, shard_id};
use store_memory::{Disk, Image, Rng};
use store_model::{Event, Operation, Sequence};
use wire_message::{Instant, ShardId};

use super::defect::ReplicatedDefect;
use crate::tenancy::is_for_workload;

/// Slots of a ring.
const RING_SLOTS: usize = 4096;

#[derive(Debug)]
pub(crate) struct Machine {
    node: Node<Tap>,
    /// Decides how far the store advances per tick.
    rng: Rng,
}

/// What the simulator needs of the engines' outputs.
#[derive(Debug, Default)]
pub(crate) struct Tap {
    pub(crate) defect: Option<ReplicatedDefect>,
    pub(crate) buffer_events: Vec<BufferEvent>,
    /// Whether each imported chunk was committed.
    pub(crate) replies: Vec<(ControlRequestId, bool)>,
    pub(crate) for_workload: Vec<(ShardId, ControlOutput)>,
    /// Whether the store has had a request since it was last idle.
    has_request: bool,
    /// Submitted operations that are not synced yet.
    unsynced: Vec<(ShardId, Sequence, Vec<Operation>)>,
}

impl Hook for Tap {
    fn output(&mut self, shard: ShardId, mut output: Output) -> Option<Output> {
        if let Some(defect) = self.defect {
            output = defect.corrupt_output(output)?;
        }
        if let Output::Control(report) = output {
            if is_for_workload(&report) {
                self.for_workload.push((shard, *report));
                return None;
            }
            if let ControlOutput::Reply { id, reply } = &*report {
                self.replies
                    .push((*id, matches!(reply, AdminReply::Done(true))));
            }
            if let ControlOutput::Rule(RuleReport::Buffers(event)) = *report {
                self.buffer_events.push(event);
            }
            return None;
        }
        self.has_request |= matches!(output, Output::Ask(..) | Output::Store(_));
        if let Output::Store(batch) = &output {
            self.unsynced
                .push((shard, batch.sequence, batch.operations.clone()));
        }
        Some(output)
    }
}

impl Machine {
    /// Opens the store and restores the engines, without running a turn.
    pub(crate) fn boot(
        start: Start,
        settings: Settings,
        replication: &ReplicationSettings,
        now: Instant,
    ) -> Self {
        let rng = Rng::new(start.rng_seed);
        let node = Node::boot(start, settings, now, |engine| {
            engine.enable_replication(replication.clone());
        });
        Self { node, rng }
    }

    /// Simulates a power loss and returns the surviving disk.
    pub(crate) fn crash(self) -> Disk {
        self.node.store.expect("a node has a store").crash()
    }

    /// Everything that is written, synced or not.
    pub(crate) fn image(&self) -> &Image {
        self.store.as_ref().expect("a node has a store").image()
    }

    /// Tells a shard that its rings are empty.
    pub(crate) fn report_room(&mut self, shard: ShardId, now: Instant) {
        self.set_room(shard, RING_SLOTS, now);
    }

    /// Takes the pending messages for other nodes.
    pub(crate) fn take_remote_entries(&mut self) -> Vec<(ShardId, Peer, RingMessage)> {
        let entries = self.remote_entries.drain(..).map(|(shard, peer, entry)| {
            let peer = Peer(u8::try_from(peer).expect("the node count fits in a byte"));
            (shard_id(shard), peer, entry)
        });
        entries.collect()
    }

    /// A client connects. It learns of a refusal from [`Self::take`].
    pub(crate) fn open(&mut self, id: ConnectionId, now: Instant) {
        let peer = SocketAddr::from(([127, 0, 0, 1], 4000));
        _ = self.accept(id, ShardId(0), peer, now);
    }

    /// Takes the bytes for a client, and returns whether the broker then closed the connection.
    pub(crate) fn take(&mut self, id: ConnectionId) -> (Vec<u8>, bool) {
        let Some(state) = self.connections.get_mut(&id) else {
            return (Vec::new(), true);
        };
        let (sent, is_closed) = (core::mem::take(&mut state.sent), state.is_closed);
        if is_closed {
            self.connections.remove(&id);
        }
        (sent, is_closed)
    }

    /// A client's connection is lost.
    pub(crate) fn disconnect(&mut self, id: ConnectionId, now: Instant) {
        self.close(id, now);
        self.connections.remove(&id);
    }

    /// Whether the store has a write or a read to complete.
    pub(crate) const fn has_store_work(&self) -> bool {
        self.node.hook.has_request
    }

    /// Runs a few steps of the store, or all if it `drains`, and returns the operations that they synced.
    pub(crate) fn step_store(&mut self, drains: bool) -> Vec<Operation> {
        let mut synced = Vec::new();
        self.hook.has_request &= !drains;
        if !self.store_mut().step() {
            self.hook.has_request = false;
            return synced;
        }
        while drains && self.store_mut().step() {}
        while self.rng.chance(600) {
            self.store_mut().step();
        }
        for shard in self.shards() {
            while let Some(mut event) = self.store_mut().poll(shard) {
                if let (Some(defect), Event::Answer(_, answer)) = (self.hook.defect, &mut event) {
                    defect.corrupt_answer(answer);
                }
                if let Event::Durable { through } = &event {
                    let unsynced = &mut self.hook.unsynced;
                    let batches =
                        unsynced.extract_if(.., |it| it.0 == shard && it.1.0 <= through.0);
                    synced.extend(batches.flat_map(|(_, _, operations)| operations));
                }
                self.rings
                    .push_back((shard, Transit::Input(Input::Store(event))));
            }
        }
        synced
    }
}

impl Deref for Machine {
    type Target = Node<Tap>;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl DerefMut for Machine {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.node
    }
}
