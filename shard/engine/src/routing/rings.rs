//! The engine's view of the rings to other shards: free slots, outstanding requests, waiting connections.

use std::collections::VecDeque;

use wire_message::{Qos, Seed, ShardId, ShardSet};

use super::requests::{Request, Requests};
use crate::access::DecisionReason;
use crate::interface::{
    BatchBuffer, BatchOrigin, Output, Outputs, PublishBatch, QOS_BITS, RequestId, RingMessage,
};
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
    /// Entries pushed so far, without handovers: the number of the last one.
    pushed: u64,
    /// The shard has as much to write as it may.
    is_behind: bool,
}

/// The rings to all shards (this shard's own is unused), and the requests that await replies.
#[derive(Debug)]
pub(crate) struct Rings {
    peers: Vec<Ring>,
    run: OpenBatch,
    requests: Requests,
}

/// The batch of one client's consecutive publishes that is being collected.
#[derive(Debug, Default)]
struct OpenBatch {
    /// Whose packets are being collected.
    sender: Option<BatchOrigin>,
    /// Where those on this topic go, and nowhere else; `None`: that is not known.
    to: Option<ShardId>,
    /// The first byte of each.
    first: u8,
    topic: Vec<u8>,
    /// On what the client's right to each rests.
    basis: DecisionReason,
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

    /// Puts a simple publish with others that go to the same shards, to each of which
    /// [`Self::has_room`] has promised a slot; their number. [`Self::send_packets`] must follow before
    /// anything else is pushed.
    #[inline]
    pub(crate) fn collect(
        &mut self,
        shards: impl Iterator<Item = ShardId>,
        sender: BatchOrigin,
        packet: &[u8],
        out: &mut Outputs,
    ) -> u64 {
        self.run.sender = Some(sender);
        let mut count = 0;
        for to in shards {
            count += 1;
            let link = &mut self.peers[to.index()];
            let bytes = link.packets.len() + packet.len();
            if bytes > PACKETS_BYTES_MAX && !link.packets.is_empty() {
                link.send_packets(to, sender, out);
            }
            if link.packets.is_empty() {
                self.take_slot(to);
            }
            let link = &mut self.peers[to.index()];
            link.packets.push(packet);
            link.firsts |= packet.first().copied().unwrap_or(0);
        }
        count
    }

    /// The same for all of `shards` but `here`. If there is one, what follows on the topic of the `run` goes there too, with
    /// a right that rests on the same.
    #[inline(never)]
    pub(crate) fn collect_all(
        &mut self,
        (shards, here): (&ShardSet, ShardId),
        sender: BatchOrigin,
        packet: &[u8],
        run: Option<(&[u8], DecisionReason)>,
        out: &mut Outputs,
    ) -> u64 {
        let others = shards.iter().filter(|to| *to != here);
        let count = self.collect(others, sender, packet, out);
        if let Some((topic, basis)) = run
            && let Some(to) = shards.only()
        {
            self.begin_run(to, packet, topic, basis);
        }
        count
    }

    /// What was just collected went to `to` only, and so does what follows on the same topic until [`Self::send_packets`].
    fn begin_run(&mut self, to: ShardId, packet: &[u8], topic: &[u8], basis: DecisionReason) {
        let Some(first) = packet.first() else { return };
        (self.run.to, self.run.first, self.run.basis) = (Some(to), *first, basis);
        self.run.topic.clear();
        self.run.topic.extend_from_slice(topic);
    }

    /// Whether there is a run that the next packet may belong to.
    #[inline]
    pub(crate) const fn has_run(&self) -> bool {
        self.run.to.is_some()
    }

    /// Who publishes what begins so, and where it goes, if there is a run that it may belong to.
    pub(crate) fn run(&self, input: &[u8]) -> Option<(BatchOrigin, ShardId)> {
        let to = self.run.to?;
        let sender = self
            .run
            .sender
            .filter(|_| input.first() == Some(&self.run.first))?;
        Some((sender, to))
    }

    /// On what the client's right to each of the run rests.
    #[inline]
    pub(crate) const fn basis(&self) -> DecisionReason {
        self.run.basis
    }

    /// How many bytes of packets on the topic belong to the run and go in the same entry.
    #[inline]
    pub(crate) fn room_in_run(&self, to: ShardId, topic: &[u8]) -> usize {
        let packets = &self.peers[to.index()].packets;
        if packets.is_empty() || self.run.topic != topic {
            return 0;
        }
        PACKETS_BYTES_MAX.saturating_sub(packets.len())
    }

    /// Puts packets to the others of the run, in which there is [room](Self::room_in_run) for them.
    #[inline]
    pub(crate) fn prolong(&mut self, to: ShardId, packets: &[u8]) {
        let link = &mut self.peers[to.index()];
        link.packets.push(packets);
        // The entry may be another than that of the first.
        link.firsts |= self.run.first;
    }

    /// Somebody waits for the publishes that were collected for a shard or node; the number of the entry in which they go.
    pub(crate) fn await_collected(&mut self, to: ShardId) -> u64 {
        let link = &mut self.peers[to.index()];
        link.is_awaited = true;
        link.pushed + 1
    }

    /// Pushes the simple publishes that were collected.
    #[inline]
    pub(crate) fn send_packets(&mut self, out: &mut Outputs) {
        if self.run.sender.is_some() {
            self.send_all(out);
        }
    }

    #[inline(never)]
    fn send_all(&mut self, out: &mut Outputs) {
        let Some(sender) = self.run.sender.take() else {
            return;
        };
        self.run.to = None;
        for (shard, link) in (0..).map(ShardId).zip(&mut self.peers) {
            if !link.packets.is_empty() {
                link.send_packets(shard, sender, out);
            }
        }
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
    fn send_packets(&mut self, to: ShardId, sender: BatchOrigin, out: &mut Outputs) {
        let bits = (core::mem::take(&mut self.firsts) & QOS_BITS) >> 1;
        let packets = Box::new(PublishBatch {
            publisher: sender.publisher,
            received_at: sender.now,
            is_far: sender.is_far,
            version: sender.version,
            qos_max: Qos::from_bits(bits).unwrap_or(Qos::ExactlyOnce),
            is_awaited: core::mem::take(&mut self.is_awaited),
            buffer: self.packets.take(),
        });
        self.pushed += 1;
        let entry = RingMessage::Packets(packets);
        out.actions.push(Output::Push { to, entry });
    }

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
