//! The sending end of a node link, without the connection that carries it.
//!
//! While there is a connection, the node exerts backpressure on publishers, as another shard does. Nobody
//! waits for a node that is *away* (without a connection for longer than [`NODE_PATIENCE`], or considered
//! dead): what clients rely on is written to the spool (`spool.rs`), which keeps it in order until the node
//! is back. A message counts as accepted only when it is on the disk or acknowledged by the node.

mod frame;

use core::ops::Range;
use std::collections::VecDeque;

use cluster_link::link::{LinkError, Sender};
use cluster_link::{NodeId, Peer};
use wire_message::{Instant, ShardId};

use self::frame::{Frame, is_relied_on};
use super::codec::strike_out_unacknowledged;
use crate::engine::Engine;
use crate::interface::{Input, Outputs, RingMessage};
use crate::limits::{NODE_BYTES_MAX, NODE_PATIENCE, RING_ENTRIES, RING_RESERVE};

/// The identity of the sender.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// This node.
    pub node: NodeId,
    /// Its run.
    pub run: u64,
    /// This shard.
    pub shard: ShardId,
    /// The shards of this node.
    pub shards: u16,
}

/// The sending end of a link. To the engine it is a ring with so many free slots.
#[derive(Debug)]
pub struct OutboundLink {
    origin: Origin,
    peer: Peer,
    sender: Sender,
    /// One for each frame that the sender keeps.
    frames: VecDeque<Frame>,
    /// Frames that were let go.
    released: u64,
    /// Frames whose messages are still to be offered to members of groups elsewhere, by their places among all.
    offers: Range<u64>,
    /// Entries that the engine has pushed.
    pushed: u64,
    /// Up to this entry the engine knows that nobody need wait.
    told: u64,
    /// Free slots that the engine knows of.
    room_known: usize,
    /// Since when there is no connection; `None`: there is one.
    lost_at: Option<Instant>,
    standing: PeerStatus,
    /// Whether frames have waited, so that what they hold is older than they say.
    is_stale: bool,
    /// The run of the node to which there was a connection last.
    run_there: Option<u64>,
    is_compressed: bool,
}

/// Whether a node exerts backpressure or is away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerStatus {
    /// With a connection, and for [`NODE_PATIENCE`] without one.
    Awaited,
    /// Nobody.
    Away,
    /// For as long as this connection stands: the node was away, and has not answered on it. A process that is about to end still
    /// takes connections.
    InDoubt,
}

/// What became of an entry for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placed {
    /// It is lost: nobody relies on it, or there is no room for it anywhere.
    Dropped,
    /// It waits on the disk.
    Kept,
    /// It is on its way.
    Sent,
}

impl OutboundLink {
    /// The link to a node that has not been connected to.
    #[must_use]
    pub fn new(origin: Origin, peer: Peer, now: Instant) -> Self {
        Self {
            origin,
            peer,
            sender: sender(origin),
            frames: VecDeque::new(),
            released: 0,
            offers: 0..0,
            pushed: 0,
            told: 0,
            room_known: 0,
            lost_at: Some(now),
            standing: PeerStatus::Awaited,
            is_stale: false,
            run_there: None,
            is_compressed: false,
        }
    }

    /// Has what is sent compressed where the node understands that.
    pub fn compress(&mut self) {
        self.is_compressed = true;
        self.sender.compress();
    }

    /// There is a connection: appends its first bytes. The one before is over.
    pub fn connect(&mut self, out: &mut Vec<u8>) {
        if self.is_away() {
            self.standing = PeerStatus::InDoubt;
        }
        (self.lost_at, self.is_stale) = (None, true);
        self.sender.connect(out);
    }

    /// There is none any more.
    pub fn disconnect(&mut self, now: Instant) {
        self.sender.disconnect();
        self.lost_at.get_or_insert(now);
    }

    pub(crate) const fn peer(&self) -> Peer {
        self.peer
    }

    /// Lets go of all that is in memory: the node is gone for good.
    pub(crate) fn clear(&mut self) {
        // Another run, because frames are missing that the node may not have seen.
        self.origin.run += 1;
        self.sender = sender(self.origin);
        if self.is_compressed {
            self.sender.compress();
        }
        self.frames.clear();
        (self.released, self.offers) = (0, 0..0);
        self.standing = PeerStatus::Away;
    }

    /// Takes what the node has sent.
    ///
    /// # Errors
    ///
    /// [`LinkError`]: it makes no sense. Close the connection.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        self.sender.handle_bytes(bytes)?;
        if self.standing == PeerStatus::InDoubt && self.is_open() {
            self.standing = PeerStatus::Awaited;
        }
        Ok(())
    }

    /// Appends what the node takes now: `limit` bytes at most, or one frame that has more.
    pub fn write(&mut self, limit: usize, out: &mut Vec<u8>) {
        self.sender.write(limit, out);
    }

    /// Bytes in memory that the node has not said to be done with.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.sender.bytes()
    }

    /// Bytes that are to be written to this connection; 0 if the node takes none now.
    #[must_use]
    pub fn due_bytes(&self) -> usize {
        self.sender.due_bytes()
    }

    fn is_away(&self) -> bool {
        self.standing == PeerStatus::Away
    }

    /// Whether there is a connection on which the node has answered.
    const fn is_open(&self) -> bool {
        self.sender.version().is_some()
    }

    /// Whether more can be sent than what waits in memory.
    const fn has_room(&self) -> bool {
        self.is_open() && self.sender.bytes() < NODE_BYTES_MAX / 4
    }

    /// Free slots, if the engine should be told of them.
    fn room(&mut self, keeps: Option<bool>) -> Option<usize> {
        let free = NODE_BYTES_MAX.saturating_sub(self.sender.bytes());
        let share = free / (NODE_BYTES_MAX / (RING_ENTRIES - RING_RESERVE));
        let slots = match keeps {
            Some(true) => RING_ENTRIES,
            Some(false) => RING_RESERVE,
            None if self.is_away() => RING_ENTRIES,
            None => RING_RESERVE + share.min(RING_ENTRIES - RING_RESERVE),
        };
        let is_news = slots < self.room_known
            || slots > self.room_known && self.room_known <= RING_ENTRIES / 2;
        is_news.then(|| {
            self.room_known = slots;
            slots
        })
    }

    /// Up to which entry nobody waits for the node any more, if the engine does not know yet. `unwritten` is the first
    /// entry that is not on the disk yet and has to be.
    fn done(&mut self, unwritten: Option<u64>) -> Option<u64> {
        let first = self.frames.front().filter(|_| !self.is_away());
        let first = first.map(|frame| frame.entry).into_iter().chain(unwritten);
        let done = first.min().map_or(self.pushed, |entry| entry - 1);
        (done > self.told).then(|| {
            self.told = done;
            done
        })
    }
}

impl Engine {
    /// Takes an entry that was pushed for a node. `buffer` is empty before and after.
    pub fn push_to_node(
        &mut self,
        link: &mut OutboundLink,
        entry: RingMessage,
        now: Instant,
        buffer: &mut Vec<u8>,
    ) -> Placed {
        link.pushed += 1;
        link.room_known = link.room_known.saturating_sub(1);
        let (peer, number) = (link.peer, link.pushed);
        let copy = entry.copy();
        let is_relied_on = entry.is_relied_on();
        let ticket = self.dedup_key_of(&entry, link.origin.run);
        if copy.is_none() && is_relied_on && (link.is_away() || self.is_spooling(peer)) {
            entry.write_frame(ticket, self.info.clock, now, buffer);
            let kept = self.keep(peer, number, buffer, now);
            buffer.clear();
            if kept.is_some() {
                return Placed::Kept;
            }
        }
        let has_room = is_relied_on && link.sender.bytes() < NODE_BYTES_MAX || copy.is_some();
        if link.is_away() && !has_room {
            return Placed::Dropped;
        }
        let (clock, expiry) = (self.info.clock, entry.expiry());
        let pushed = if let RingMessage::Packets(packets) = entry {
            link.sender.push_frame(packets.into_frame(ticket, clock))
        } else {
            let write = |frame: &mut Vec<u8>| entry.write_frame(ticket, clock, now, frame);
            link.sender.push_with(entry.frame_bytes(), write)
        };
        if pushed.is_err() {
            return Placed::Dropped;
        }
        link.frames.push_back(Frame {
            entry: number,
            copy,
            is_from_disk: copy.is_some(),
            expiry,
        });
        Placed::Sent
    }

    /// Nobody waits for a node any more, until there is a connection. What clients rely on is on the disk from here on.
    pub fn give_up_node(&mut self, link: &mut OutboundLink, now: Instant) {
        if core::mem::replace(&mut link.standing, PeerStatus::Away) == PeerStatus::Away {
            return;
        }
        self.cluster.failover.away.insert(link.peer);
        if self.cluster.members.is_joined() {
            self.cluster.barriers.mark_missed(link.peer);
        }
        self.release_frames(link);
        link.offers = link.released..link.released + link.frames.len() as u64;
        link.age(now);
        // By the time that it is back, a session may have come there that has had them elsewhere.
        let dropped = link.sender.contents_mut().map(strike_out_unacknowledged);
        self.clients.counters.messages_nodes_dropped += dropped.sum::<u64>();
        // They go on when the node is back, and are on the disk for the case that this process ends before.
        for (frame, content) in link.frames.iter_mut().zip(link.sender.contents()) {
            if frame.copy.is_none() && is_relied_on(content) {
                frame.copy = self.keep(link.peer, frame.entry, content, now);
                self.pass_over(link.peer, frame.copy);
            }
        }
    }

    /// Lets go of frames that the node is done with.
    fn release_frames(&mut self, link: &mut OutboundLink) {
        while link.released < link.sender.settled() {
            let frame = link.frames.pop_front();
            link.released += 1;
            if let Some(copy) = frame.and_then(|frame| frame.copy) {
                self.remove_spooled(link.peer, copy);
            }
        }
    }

    /// Tells the engine how much room there is for a node and what that is done with, and has what waits on the disk
    /// sent. To be called in each turn.
    pub fn serve_node(&mut self, link: &mut OutboundLink, now: Instant, out: &mut Outputs) {
        self.release_frames(link);
        if link.is_stale {
            // Nothing is written before the node has answered the greeting.
            link.age(now);
            let node = self.cluster.members.incarnation(link.peer);
            link.reach(node.map(|node| node.run));
        }
        let peer = link.peer;
        let is_in_doubt = link.standing == PeerStatus::InDoubt;
        let is_lost = |at: Instant| is_in_doubt || now.since(at) >= NODE_PATIENCE;
        if link.lost_at.is_some_and(is_lost) {
            self.give_up_node(link, now);
        }
        if link.is_away() {
            self.offer_frames(link, now);
        } else if self.cluster.failover.away.contains(peer) {
            self.cluster.failover.away.remove(peer);
            self.offer_frames(link, now);
        }
        self.read_inherited(now);
        if link.has_room() {
            self.read_spool(peer, now);
        }
        let node = self.node_shard(peer);
        let keeps = self.keeps(peer, link.is_away(), link.is_open());
        if let Some(slots) = link.room(keeps) {
            self.handle_input(Input::Room { to: node, slots }, now, out);
        }
        if let Some(through) = link.done(self.unwritten(peer, now)) {
            let from = node;
            self.handle_input(Input::Durable { from, through }, now, out);
        }
    }
}

/// Without a bound of its own: see [`OutboundLink::room`].
const fn sender(origin: Origin) -> Sender {
    let Origin {
        node,
        run,
        shard,
        shards,
    } = origin;
    Sender::new(node, run, shard.0, shards, usize::MAX)
}
