//! The engine's view of the rings to other shards: free slots, outstanding requests, waiting connections.

mod batch;

use std::collections::VecDeque;

use wire_message::{Seed, ShardId, ShardSet};

use self::batch::OpenBatch;
use super::requests::{Request, Requests};
use crate::interface::{BatchBuffer, Output, Outputs, Publish, Recipients, RequestId, RingMessage};
use crate::key::ConnectionKey;
use crate::limits::{PACKETS_BYTES_MAX, REQUESTS_PER_PEER_MAX, RING_RESERVE};

/// The ring to one shard.
#[derive(Debug, Default)]
struct Ring {
    /// The free slots that the driver last reported, minus later pushes.
    room: usize,
    /// Requests without an answer yet.
    outstanding: usize,
    /// Messages that cannot be pushed yet, in order.
    outbox: VecDeque<RingMessage>,
    /// Connections parked until a slot is free.
    waiting: Vec<ConnectionKey>,
    /// The open batch of simple publishes, whose slot is reserved. Empty between calls.
    packets: BatchBuffer,
    /// The bitwise OR of the packets' first bytes, which gives the highest QoS.
    first_bytes: u8,
    /// Whether an acknowledgement waits for the receiver to confirm the batch.
    is_awaited: bool,
    /// Whether any packet of the batch was routed speculatively.
    is_speculative: bool,
    /// The recipients of the batch, if its messages are routed one by one.
    recipients: Option<Box<Recipients>>,
    /// Entries pushed so far, without handovers: the number of the last one.
    pushed: u64,
    /// The last entry that [`Rings::push_publish`] made.
    last_publish: LastPublish,
    /// Whether the destination shard's journal is full.
    is_behind: bool,
}

/// An entry that further messages may join while it is the ring's last one and the driver has not taken it.
#[derive(Debug, Default)]
struct LastPublish {
    number: u64,
    /// The index in the output actions.
    place: usize,
    bytes: usize,
}

/// The rings to all shards (this shard's own is unused), and the requests that await replies.
#[derive(Debug)]
pub(crate) struct Rings {
    peers: Vec<Ring>,
    batch: OpenBatch,
    requests: Requests,
}

impl Rings {
    pub(crate) fn new(shards: usize, seed: Seed) -> Self {
        Self {
            peers: (0..shards).map(|_| Ring::default()).collect(),
            batch: OpenBatch::default(),
            requests: Requests::new(seed),
        }
    }

    /// Registers a request; its id goes with the ring message.
    pub(crate) fn register(&mut self, request: Request) -> RequestId {
        self.requests.insert(request)
    }

    pub(crate) const fn requests_mut(&mut self) -> &mut Requests {
        &mut self.requests
    }

    /// Adds a ring for the link to another node.
    pub(crate) fn add_node(&mut self, node: ShardId) {
        if node.index() >= self.peers.len() {
            self.peers.resize_with(node.index() + 1, Ring::default);
        }
    }

    /// The ring to a shard or node. Other shards may route to a node before this one sees it join.
    /// Its ring has no free slots until then, so messages wait.
    fn ring(&mut self, to: ShardId) -> &mut Ring {
        self.add_node(to);
        &mut self.peers[to.index()]
    }

    /// Whether a publish may be pushed now.
    pub(crate) fn has_room(&self, to: ShardId) -> bool {
        let ring = self.peers.get(to.index());
        ring.is_some_and(|ring| ring.outbox.is_empty() && ring.room > RING_RESERVE)
    }

    /// Whether all `shards` except `here` have room for a publish.
    pub(crate) fn have_room(&self, shards: &ShardSet, here: ShardId) -> bool {
        shards.iter().all(|to| to == here || self.has_room(to))
    }

    /// Whether a handover may be pushed now. Handovers use half of the reserve, so that publishes
    /// cannot starve connects. Requests use the other half.
    pub(crate) fn has_room_for_handover(&self, to: ShardId) -> bool {
        let ring = &self.peers[to.index()];
        ring.outbox.is_empty() && ring.room > RING_RESERVE / 2
    }

    /// Takes the slot that [`Self::has_room`] or [`Self::has_room_for_handover`] promised.
    pub(crate) fn take_slot(&mut self, to: ShardId) {
        let ring = &mut self.peers[to.index()];
        assert!(ring.room > 0, "only after `has_room`");
        ring.room -= 1;
    }

    /// Pushes a message, or queues it in the outbox while the ring is full.
    ///
    /// The outbox is bounded because each connection has at most one packet in progress, of bounded
    /// size.
    pub(crate) fn push(&mut self, to: ShardId, entry: RingMessage, out: &mut Outputs) {
        let ring = self.ring(to);
        ring.outbox.push_back(entry);
        ring.drain(to, out);
    }

    /// Pushes a message after [`Self::has_room`] returned true. Returns the entry's sequence
    /// number.
    pub(crate) fn push_now(&mut self, to: ShardId, entry: RingMessage, out: &mut Outputs) -> u64 {
        self.take_slot(to);
        let ring = &mut self.peers[to.index()];
        ring.pushed += 1;
        out.actions.push(Output::Push { to, entry });
        ring.pushed
    }

    /// Like [`Self::push_now`], but appends the publish to the previous entry if possible.
    pub(crate) fn push_publish(&mut self, to: ShardId, publish: Publish, out: &mut Outputs) -> u64 {
        let ring = &mut self.peers[to.index()];
        let (last, bytes) = (&mut ring.last_publish, publish.message.cost_bytes());
        if last.number == ring.pushed
            && last.bytes + bytes <= PACKETS_BYTES_MAX
            && let Some(Output::Push { to: same, entry }) = out.actions.get_mut(last.place)
            && *same == to
        {
            entry.join(publish);
            last.bytes += bytes;
            return last.number;
        }
        *last = LastPublish {
            number: ring.pushed + 1,
            place: out.actions.len(),
            bytes,
        };
        self.push_now(to, RingMessage::Publish(publish), out)
    }

    /// Whether the destination shard's journal is full.
    pub(crate) fn is_behind(&self, shard: ShardId) -> bool {
        let ring = self.peers.get(shard.index());
        ring.is_some_and(|ring| ring.is_behind)
    }

    /// Records whether a shard's journal is full.
    pub(crate) fn set_behind(&mut self, shard: ShardId, is_behind: bool) {
        self.peers[shard.index()].is_behind = is_behind;
    }

    /// Notifies the other shards whether this shard's journal is full.
    pub(crate) fn notify_behind(
        &mut self,
        (here, shards): (ShardId, usize),
        is_behind: bool,
        out: &mut Outputs,
    ) {
        for to in (0..).map(ShardId).take(shards).filter(|to| *to != here) {
            self.push(to, RingMessage::StoreBehind(is_behind), out);
        }
    }

    /// Registers `connection` as waiting for a free slot.
    pub(crate) fn wait(&mut self, to: ShardId, connection: ConnectionKey) {
        self.ring(to).waiting.push(connection);
    }

    /// Updates the free slots from the driver's report, and drains the outbox.
    pub(crate) fn set_room(&mut self, to: ShardId, slots: usize, out: &mut Outputs) {
        let ring = &mut self.peers[to.index()];
        ring.room = slots;
        ring.drain(to, out);
    }

    /// Records a reply, which allows another request. Returns whether that emptied the outbox and
    /// so unblocked publishes.
    pub(crate) fn answered(&mut self, from: ShardId, out: &mut Outputs) -> bool {
        let ring = &mut self.peers[from.index()];
        assert!(ring.outstanding > 0, "every reply has a request");
        ring.outstanding -= 1;
        let was_blocked = !ring.outbox.is_empty();
        ring.drain(from, out);
        was_blocked && ring.outbox.is_empty()
    }

    /// Takes the waiting connections if the ring has room.
    pub(crate) fn take_waiting(&mut self, to: ShardId) -> Vec<ConnectionKey> {
        if self.has_room(to) {
            core::mem::take(&mut self.peers[to.index()].waiting)
        } else {
            Vec::new()
        }
    }

    /// Whether all messages to local shards are pushed and all requests answered. Rings from index
    /// `shards` on belong to other nodes.
    pub(crate) fn is_idle(&self, shards: usize) -> bool {
        if !self.requests.is_empty() {
            return false;
        }
        self.peers
            .iter()
            .take(shards)
            .all(|ring| ring.outbox.is_empty() && ring.outstanding == 0)
    }
}

impl Ring {
    fn drain(&mut self, to: ShardId, out: &mut Outputs) {
        while self.room > 0 {
            let Some(entry) = self.outbox.front() else {
                return;
            };
            let is_request = entry.is_request();
            if is_request && self.outstanding == REQUESTS_PER_PEER_MAX {
                return;
            }
            self.outstanding += usize::from(is_request);
            self.room -= 1;
            self.pushed += 1;
            let entry = self.outbox.pop_front().expect("the outbox is not empty");
            out.actions.push(Output::Push { to, entry });
        }
    }
}
