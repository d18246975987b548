//! The engine's view of the rings to other shards: free slots, outstanding requests, waiting connections.

mod batch;

use std::collections::VecDeque;

use wire_message::{Seed, ShardId, ShardSet};

use self::batch::OpenBatch;
use super::requests::{Request, Requests};
use crate::interface::{BatchBuffer, Output, Outputs, Publish, RequestId, RingMessage};
use crate::key::ConnectionKey;
use crate::limits::{PACKETS_BYTES_MAX, REQUESTS_PER_PEER_MAX, RING_RESERVE};

/// The ring to one shard.
#[derive(Debug, Default)]
struct Ring {
    /// Free slots, less what was pushed since the driver last said.
    room: usize,
    /// Requests without an answer yet.
    outstanding: usize,
    /// What packets in progress want to push and can't yet, in order.
    outbox: VecDeque<RingMessage>,
    /// Connections that hold a packet until there is room.
    waiting: Vec<ConnectionKey>,
    /// Simple publishes that go together, and have their slot; empty between calls.
    packets: BatchBuffer,
    /// The first bytes of them, all in one: that tells their qualities of service.
    firsts: u8,
    /// Whether one of them is acknowledged only when the other end has it.
    is_awaited: bool,
    /// Whether the route of one of them is a guess.
    has_guess: bool,
    /// Entries pushed so far, without handovers: the number of the last one.
    pushed: u64,
    /// The last entry that [`Rings::push_publish`] made.
    last_publish: LastPublish,
    /// The shard has as much to write as it may.
    is_behind: bool,
}

/// An entry that further messages may join while it is the ring's last one and the driver has not taken it.
#[derive(Debug, Default)]
struct LastPublish {
    number: u64,
    /// Its place among the actions of the outputs.
    place: usize,
    bytes: usize,
}

/// The rings to all shards (this shard's own is unused), and the requests that await replies.
#[derive(Debug)]
pub(crate) struct Rings {
    peers: Vec<Ring>,
    run: OpenBatch,
    requests: Requests,
}

impl Rings {
    pub(crate) fn new(shards: usize, seed: Seed) -> Self {
        Self {
            peers: (0..shards).map(|_| Ring::default()).collect(),
            run: OpenBatch::default(),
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

    /// There is a link to another node, under this number.
    pub(crate) fn add_node(&mut self, node: ShardId) {
        if node.index() >= self.peers.len() {
            self.peers.resize_with(node.index() + 1, Ring::default);
        }
    }

    /// The link to a shard or node. Other shards may have told of a node before this one hears that it joins; what is for
    /// the node waits until then, because there is no room.
    fn link(&mut self, to: ShardId) -> &mut Ring {
        self.add_node(to);
        &mut self.peers[to.index()]
    }

    /// Whether a publish may be pushed now.
    pub(crate) fn has_room(&self, to: ShardId) -> bool {
        let link = self.peers.get(to.index());
        link.is_some_and(|link| link.outbox.is_empty() && link.room > RING_RESERVE)
    }

    /// Whether a publish may be pushed now to every one of `shards`, of which there is one, apart
    /// from `here`.
    pub(crate) fn have_room(&self, shards: &ShardSet, here: ShardId) -> bool {
        !shards.is_empty() && shards.iter().all(|to| to == here || self.has_room(to))
    }

    /// Whether a handover may be pushed now: into what publishes leave, so that they can't keep
    /// clients from connecting; requests have the other half.
    pub(crate) fn has_room_for_handover(&self, to: ShardId) -> bool {
        let link = &self.peers[to.index()];
        link.outbox.is_empty() && link.room > RING_RESERVE / 2
    }

    /// Takes the slot that [`Self::has_room`] or [`Self::has_room_for_handover`] promised.
    pub(crate) fn take_slot(&mut self, to: ShardId) {
        let link = &mut self.peers[to.index()];
        assert!(link.room > 0, "only after `has_room`");
        link.room -= 1;
    }

    /// Pushes what can't be refused; it waits in the outbox while there is no room.
    ///
    /// The outbox is bounded by what the packets in progress ask for: a connection has one packet
    /// in progress, and a packet has a bounded size.
    pub(crate) fn push(&mut self, to: ShardId, entry: RingMessage, out: &mut Outputs) {
        let link = self.link(to);
        link.outbox.push_back(entry);
        link.drain(to, out);
    }

    /// Pushes what [`Self::has_room`] has promised a slot for; its number.
    pub(crate) fn push_now(&mut self, to: ShardId, entry: RingMessage, out: &mut Outputs) -> u64 {
        self.take_slot(to);
        let link = &mut self.peers[to.index()];
        link.pushed += 1;
        out.actions.push(Output::Push { to, entry });
        link.pushed
    }

    /// The same for a message to a shard, which shares an entry with those before it if it can.
    pub(crate) fn push_publish(&mut self, to: ShardId, publish: Publish, out: &mut Outputs) -> u64 {
        let link = &mut self.peers[to.index()];
        let (last, bytes) = (&mut link.last_publish, publish.message.cost_bytes());
        if last.number == link.pushed
            && last.bytes + bytes <= PACKETS_BYTES_MAX
            && let Some(Output::Push { to: same, entry }) = out.actions.get_mut(last.place)
            && *same == to
        {
            entry.join(publish);
            last.bytes += bytes;
            return last.number;
        }
        *last = LastPublish {
            number: link.pushed + 1,
            place: out.actions.len(),
            bytes,
        };
        self.push_now(to, RingMessage::Publish(publish), out)
    }

    /// Whether a shard can't take more for its stored sessions.
    pub(crate) fn is_behind(&self, shard: ShardId) -> bool {
        let link = self.peers.get(shard.index());
        link.is_some_and(|link| link.is_behind)
    }

    /// A shard has as much to write as it may, or no longer.
    pub(crate) fn set_behind(&mut self, shard: ShardId, is_behind: bool) {
        self.peers[shard.index()].is_behind = is_behind;
    }

    /// Tells the other ones of the first `shards` the same of this one.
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

    /// Leaves a note that `connection` waits for room.
    pub(crate) fn wait(&mut self, to: ShardId, connection: ConnectionKey) {
        self.link(to).waiting.push(connection);
    }

    /// The driver's word on free slots.
    pub(crate) fn set_room(&mut self, to: ShardId, slots: usize, out: &mut Outputs) {
        let link = &mut self.peers[to.index()];
        link.room = slots;
        link.drain(to, out);
    }

    /// An answer came: another request may go. Whether that was the last that publishes had to wait for.
    pub(crate) fn answered(&mut self, from: ShardId, out: &mut Outputs) -> bool {
        let link = &mut self.peers[from.index()];
        assert!(
            link.outstanding > 0,
            "a shard answers only what it was asked"
        );
        link.outstanding -= 1;
        let was_blocked = !link.outbox.is_empty();
        link.drain(from, out);
        was_blocked && link.outbox.is_empty()
    }

    /// Those who waited for room, if there is some now; each is told once.
    pub(crate) fn take_waiting(&mut self, to: ShardId) -> Vec<ConnectionKey> {
        if self.has_room(to) {
            core::mem::take(&mut self.peers[to.index()].waiting)
        } else {
            Vec::new()
        }
    }

    /// Whether everything that packets in progress asked of the first so many shards is on its way and
    /// answered. Behind them come other nodes.
    pub(crate) fn is_idle(&self, shards: usize) -> bool {
        if !self.requests.is_empty() {
            return false;
        }
        self.peers
            .iter()
            .take(shards)
            .all(|link| link.outbox.is_empty() && link.outstanding == 0)
    }
}

impl Ring {
    fn drain(&mut self, to: ShardId, out: &mut Outputs) {
        while self.room > 0 {
            let Some(entry) = self.outbox.front() else {
                return;
            };
            let asks = entry.is_request();
            if asks && self.outstanding == REQUESTS_PER_PEER_MAX {
                return;
            }
            self.outstanding += usize::from(asks);
            self.room -= 1;
            self.pushed += 1;
            let entry = self.outbox.pop_front().expect("the front was looked at");
            out.actions.push(Output::Push { to, entry });
        }
    }
}
