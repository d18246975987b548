//! The sending end of a node link, independent of the connection that carries it.
//!
//! A connected node exerts backpressure on publishers, like another shard. A node that is *away* (disconnected for longer
//! than [`NODE_WAIT_MAX`], or considered dead) does not: its QoS 1 and 2 messages wait in memory until that is full.

mod frame;

use std::collections::VecDeque;

use cluster_link::link::{LinkError, Sender};
use cluster_link::{NodeId, Peer};
use store_model::WallClock;
use wire_message::{Instant, ShardId};

use self::frame::Frame;
use super::codec::void_qos0_publishes;
use crate::engine::cluster::members::Members;
use crate::interface::RingMessage;
use crate::limits::{NODE_BYTES_MAX, NODE_WAIT_MAX, RING_ENTRIES, RING_RESERVE};

/// The identity of the sender.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// This node.
    pub node: NodeId,
    /// Its incarnation.
    pub run: u64,
    /// This shard.
    pub shard: ShardId,
    /// The shards of this node.
    pub shards: u16,
}

/// The sending end of a link. The engine treats it as a ring.
#[derive(Debug)]
pub struct OutboundLink {
    origin: Origin,
    peer: Peer,
    sender: Sender,
    /// One for each frame that the sender keeps.
    frames: VecDeque<Frame>,
    /// Number of frames acknowledged and freed.
    released: u64,
    /// Entries that the engine has pushed.
    pushed: u64,
    /// The last entry reported to the engine as acknowledged.
    reported: u64,
    /// Free slots that the engine knows of.
    room_known: usize,
    /// When the connection was lost. `None` while connected.
    lost_at: Option<Instant>,
    status: PeerStatus,
    /// Whether the expiry intervals in the buffered frames need updating.
    is_stale: bool,
    /// The peer's incarnation on the latest connection.
    peer_incarnation: Option<u64>,
    is_compressed: bool,
}

/// Whether a node exerts backpressure or is away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerStatus {
    /// Connected, or disconnected for less than [`NODE_WAIT_MAX`]. Exerts backpressure.
    Awaited,
    /// Unreachable. Exerts no backpressure.
    Away,
    /// Reconnected after being away, but without a reply yet. Exerts backpressure only while this
    /// connection lasts, since an exiting process still accepts connections.
    InDoubt,
}

/// The outcome of pushing an entry to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placed {
    /// Dropped, because the node is away and the entry is best-effort or the buffer is full.
    Dropped,
    /// Queued on the link.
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
            pushed: 0,
            reported: 0,
            room_known: 0,
            lost_at: Some(now),
            status: PeerStatus::Awaited,
            is_stale: false,
            peer_incarnation: None,
            is_compressed: false,
        }
    }

    /// Enables compression if the peer supports it.
    pub fn compress(&mut self) {
        self.is_compressed = true;
        self.sender.compress();
    }

    /// Starts a connection, replacing any previous one, and appends the handshake to `out`.
    pub fn connect(&mut self, out: &mut Vec<u8>) {
        if self.is_away() {
            self.status = PeerStatus::InDoubt;
        }
        (self.lost_at, self.is_stale) = (None, true);
        self.sender.connect(out);
    }

    /// Records the loss of the connection.
    pub fn disconnect(&mut self, now: Instant) {
        self.sender.disconnect();
        self.lost_at.get_or_insert(now);
    }

    /// Drops all buffered frames, for a node that is removed permanently.
    pub fn clear(&mut self) {
        // Start a new incarnation, since the peer would otherwise see a gap in the frames.
        self.origin.run += 1;
        self.sender = sender(self.origin);
        if self.is_compressed {
            self.sender.compress();
        }
        self.frames.clear();
        self.released = 0;
        self.status = PeerStatus::Away;
    }

    /// Handles bytes received from the node.
    ///
    /// # Errors
    ///
    /// [`LinkError`] on a protocol violation. Close the connection.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        self.sender.handle_bytes(bytes)?;
        if self.status == PeerStatus::InDoubt && self.is_open() {
            self.status = PeerStatus::Awaited;
        }
        Ok(())
    }

    /// Appends sendable frames to `out`: at most `limit` bytes, or a single larger frame.
    pub fn write(&mut self, limit: usize, out: &mut Vec<u8>) {
        self.sender.write(limit, out);
    }

    /// Bytes buffered in memory and not yet acknowledged.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.sender.bytes()
    }

    /// Bytes ready to be written, or 0 if the peer accepts none at present.
    #[must_use]
    pub fn due_bytes(&self) -> usize {
        self.sender.due_bytes()
    }

    /// Whether the node is unreachable, and no longer waited for.
    #[must_use]
    pub fn is_away(&self) -> bool {
        self.status == PeerStatus::Away
    }

    /// Whether [`Self::push`] drops QoS 1 and 2 messages.
    pub(crate) fn is_overflowing(&self) -> bool {
        self.is_away() && self.sender.bytes() >= NODE_BYTES_MAX
    }

    pub(super) const fn is_connected(&self) -> bool {
        self.lost_at.is_none()
    }

    /// Whether it has reconnected since the last [`Self::refresh`], and so has written no frame on this connection.
    pub(super) const fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// The number of the last entry that was pushed.
    pub(super) const fn last_entry(&self) -> u64 {
        self.pushed
    }

    /// Whether there is a connection on which the node has answered.
    const fn is_open(&self) -> bool {
        self.sender.version().is_some()
    }

    /// The number of free slots, if it has changed enough to report to the engine.
    pub(crate) fn poll_room(&mut self) -> Option<usize> {
        let free = NODE_BYTES_MAX.saturating_sub(self.sender.bytes());
        let share = free / (NODE_BYTES_MAX / (RING_ENTRIES - RING_RESERVE));
        let slots = if self.is_away() {
            RING_ENTRIES
        } else {
            RING_RESERVE + share.min(RING_ENTRIES - RING_RESERVE)
        };
        let has_changed = slots < self.room_known
            || slots > self.room_known && self.room_known <= RING_ENTRIES / 2;
        has_changed.then(|| {
            self.room_known = slots;
            slots
        })
    }

    /// Frees acknowledged frames.
    fn release_frames(&mut self) {
        while self.released < self.sender.settled() {
            self.frames.pop_front();
            self.released += 1;
        }
    }

    /// The last entry that is acknowledged, if that has advanced. All count as that unless the node `is_awaited`.
    pub(crate) fn poll_acknowledged(&mut self, is_awaited: bool) -> Option<u64> {
        let first = self.frames.front().filter(|_| is_awaited);
        let done = first.map_or(self.pushed, |frame| frame.entry - 1);
        (done > self.reported).then(|| {
            self.reported = done;
            done
        })
    }

    /// The receiving node.
    #[must_use]
    pub const fn peer(&self) -> Peer {
        self.peer
    }

    /// Queues or drops an entry. With `must_keep` it is queued even for a node that is away.
    pub(crate) fn push(
        &mut self,
        entry: RingMessage,
        must_keep: bool,
        clock: WallClock,
        now: Instant,
    ) -> Placed {
        self.pushed += 1;
        self.room_known = self.room_known.saturating_sub(1);
        let is_reliable = entry.is_reliable();
        let has_room = is_reliable && self.sender.bytes() < NODE_BYTES_MAX;
        if self.is_away() && !has_room && !must_keep {
            return Placed::Dropped;
        }
        let expiry = entry.expiry();
        let pushed = if let RingMessage::Packets(packets) = entry {
            self.sender.push_frame(packets.into_frame(clock))
        } else {
            let write = |frame: &mut Vec<u8>| entry.write_frame(clock, now, frame);
            self.sender.push_with(entry.frame_bytes(), write)
        };
        if pushed.is_err() {
            return Placed::Dropped;
        }
        self.frames.push_back(Frame {
            entry: self.pushed,
            expiry,
        });
        Placed::Sent
    }

    /// Marks the node as away. Returns the number of dropped QoS 0 messages, or `None` if it was away already.
    pub(crate) fn mark_away(&mut self, now: Instant) -> Option<u64> {
        if core::mem::replace(&mut self.status, PeerStatus::Away) == PeerStatus::Away {
            return None;
        }
        self.release_frames();
        self.update_expiry(now);
        // A client that received these QoS 0 messages elsewhere may reconnect to that node before the link resumes.
        Some(self.void_qos0())
    }

    /// Drops the buffered QoS 0 messages, and returns their number.
    pub(super) fn void_qos0(&mut self) -> u64 {
        self.sender.contents_mut().map(void_qos0_publishes).sum()
    }

    /// Frees acknowledged frames, and updates the others after a reconnect.
    pub(in crate::engine::cluster) fn refresh(&mut self, members: &Members, now: Instant) {
        self.release_frames();
        if self.is_stale {
            // Frames can still be edited: none is written before the handshake completes.
            self.update_expiry(now);
            self.set_peer_incarnation(members.incarnation(self.peer).map(|node| node.run));
        }
    }

    /// Whether the connection is lost and no longer waited for.
    pub(crate) fn is_lost(&self, now: Instant) -> bool {
        let is_in_doubt = self.status == PeerStatus::InDoubt;
        self.lost_at
            .is_some_and(|at| is_in_doubt || now.since(at) >= NODE_WAIT_MAX)
    }
}

/// Creates an unbounded sender; [`OutboundLink::poll_room`] enforces the limit.
const fn sender(origin: Origin) -> Sender {
    let Origin {
        node,
        run,
        shard,
        shards,
    } = origin;
    Sender::new(node, run, shard.0, shards, usize::MAX)
}
