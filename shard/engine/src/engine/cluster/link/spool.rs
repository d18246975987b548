//! The spool (hinted handoff): for each unreachable node a queue on the disk, stored like that of a session.
//!
//! ```text
//! [ in flight: in memory, too  | behind the mark: on the disk only ]
//!   removed when the node has    read piece by piece when there is
//!   acknowledged it              a connection, and then in flight
//! ```
//!
//! As long as something is behind the mark, what comes for the node goes behind it, so the order holds. Queues of an
//! earlier run of this process come first. A message is stored as the frame that it is sent in.

mod frame;
mod queue;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::{NodeId, Peer};
use store_model::{Answer, Number, Operation, Read, StoredSession};
use wire_message::{ClientId, Instant, Message, Placement};

use self::frame::{message_of, of_earlier_run};
use self::queue::{Queue, Unwritten, Waiting};
use crate::engine::Engine;
use crate::interface::{Outputs, RingMessage, SpoolRef, SpooledFrame};
use crate::limits::CATCH_UP_MAX;
use crate::persistence::Reader;
use crate::settings::ShardInfo;

/// No client has such an id, \[v5 1.5.4-2\].
const NAME: &str = "\0node/";

/// When the disk is asked again that could not be read.
const AGAIN: Duration = Duration::from_secs(1);

/// For how long a queue is kept after a start for a node that nobody has heard of since.
pub(crate) const UNHEARD_MAX: Duration = Duration::from_mins(10);

/// The spool queues of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    nodes: BTreeMap<NodeId, Waiting>,
}

impl Spool {
    fn bytes(&self) -> u64 {
        let queues = self.nodes.values().flat_map(|waiting| &waiting.queues);
        queues.map(|queue| queue.bytes).sum()
    }
}

impl Engine {
    fn node_of(&self, peer: Peer) -> Option<NodeId> {
        self.cluster.members.node(peer)
    }

    fn waiting(&mut self, peer: Peer) -> Option<&mut Waiting> {
        let node = self.node_of(peer)?;
        self.cluster.spool.nodes.get_mut(&node)
    }

    /// Whether what clients rely on has to wait on the disk because something does already.
    pub(super) fn is_spooling(&self, peer: Peer) -> bool {
        let node = self.node_of(peer);
        let waiting = node.and_then(|node| self.cluster.spool.nodes.get(&node));
        waiting.is_some_and(Waiting::has_more)
    }

    fn has_spool(&self) -> bool {
        self.clients.store.journal().can_write() && !self.cluster.is_replicated()
    }

    /// Whether there is room on the disk for what comes for a node; `None`: it goes another way. `is_read`: what waits
    /// there is being sent.
    pub(super) fn keeps(&self, peer: Peer, is_away: bool, is_read: bool) -> Option<bool> {
        let is_keeping = self.is_spooling(peer);
        if !self.has_spool() || !is_away && !is_keeping {
            return None;
        }
        let kept = &self.cluster.spool;
        let node = self.node_of(peer)?;
        let behind = kept.nodes.get(&node).and_then(Waiting::behind);
        // Nobody adds to the last ones, so that they can be read before more has come.
        let is_last = is_read && !is_away && behind.is_some_and(|behind| behind <= CATCH_UP_MAX);
        let has_room = kept.bytes() < self.clients.settings.node_disk_bytes_max;
        Some(has_room && !is_last && !self.clients.store.journal().is_congested())
    }

    /// Writes an entry down for a node, and sends it if it is its turn; false if nothing is stored here.
    pub(crate) fn send_spooled(
        &mut self,
        peer: Peer,
        entry: &RingMessage,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let to = self.node_shard(peer);
        let is_away = self.cluster.failover.away.contains(peer);
        let is_next = !is_away && !self.is_spooling(peer) && self.rings.has_room(to);
        let (clock, mut content) = (self.info.clock, Vec::new());
        let ticket = self.dedup_key_of(entry, self.info.chance);
        entry.write_frame(ticket, clock, now, &mut content);
        let message = Arc::new(message_of(&content, now));
        let copy = self.spool_message(peer, None, Arc::clone(&message), now);
        if let Some(copy) = copy.filter(|_| is_next) {
            self.pass_over(peer, Some(copy));
            let frame = Box::new(SpooledFrame { message, copy });
            self.rings.push_now(to, RingMessage::Spooled(frame), out);
        }
        copy.is_some()
    }

    /// Writes a frame down for a node, which is of an `entry` of its ring; `None`: nothing is stored here.
    pub(super) fn keep(
        &mut self,
        peer: Peer,
        entry: u64,
        content: &[u8],
        now: Instant,
    ) -> Option<SpoolRef> {
        self.spool_message(peer, Some(entry), Arc::new(message_of(content, now)), now)
    }

    fn spool_message(
        &mut self,
        peer: Peer,
        entry: Option<u64>,
        message: Arc<Message>,
        now: Instant,
    ) -> Option<SpoolRef> {
        let node = self.node_of(peer)?;
        if !self.has_spool() {
            return None;
        }
        let session = self.growing(node, now);
        let bytes = message.cost_bytes() as u64;
        let (place, batch) = self.clients.put_in_queue(session, message, None);
        self.clients.store.journal_mut().request_sync();
        let waiting = self.cluster.spool.nodes.get_mut(&node)?;
        waiting.unwritten.extend(entry.map(|entry| Unwritten {
            entry,
            batch,
            since: now,
        }));
        let queue = waiting.queues.back_mut()?;
        queue.behind = queue.behind.map(|behind| behind + 1);
        (queue.bytes, queue.has_grown) = (queue.bytes + bytes, true);
        Some(SpoolRef { place, bytes })
    }

    /// The queue for what comes now.
    fn growing(&mut self, node: NodeId, now: Instant) -> Number {
        let placement = self.placement();
        let waiting = self.cluster.spool.nodes.entry(node);
        let waiting = waiting.or_insert_with(|| Waiting::new(now));
        let last = waiting.queues.back();
        if let Some(queue) = last.filter(|queue| queue.behind.is_some()) {
            return queue.session;
        }
        let session = self
            .clients
            .begin_queue(name_of_queue(node, &self.info, placement), false);
        waiting.queues.push_back(Queue::new(session, Some(0)));
        session
    }

    /// A copy is of a frame that is in memory: it is not read again.
    pub(super) fn pass_over(&mut self, peer: Peer, copy: Option<SpoolRef>) {
        let queue = self.waiting(peer).and_then(|it| it.queues.back_mut());
        if let (Some(queue), Some(copy)) = (queue, copy) {
            queue.pass(copy.place);
        }
    }

    /// The first entry for a node that is not on the disk yet, and for which somebody may wait.
    pub(super) fn unwritten(&mut self, peer: Peer, now: Instant) -> Option<u64> {
        let journal = self.clients.store.journal();
        let (durable, has_failed) = (journal.durable_through(), journal.has_failed());
        // By then those who waited have been refused.
        let patience = 2 * self.clients.settings.store_wait_max;
        let unwritten = &mut self.waiting(peer)?.unwritten;
        let is_over = |one: &mut Unwritten| {
            one.batch <= durable || has_failed && now.since(one.since) >= patience
        };
        while unwritten.pop_front_if(is_over).is_some() {}
        unwritten.front().map(|one| one.entry)
    }

    /// A node is done with a frame that was on the disk, too.
    pub(super) fn remove_spooled(&mut self, peer: Peer, copy: SpoolRef) {
        if let Some(node) = self.node_of(peer) {
            self.remove_copy(node, copy);
            self.tidy_spool(node);
        }
    }

    fn remove_copy(&mut self, node: NodeId, SpoolRef { place, bytes }: SpoolRef) {
        self.clients.store.push(Operation::Remove(place));
        let waiting = self.cluster.spool.nodes.get_mut(&node);
        let mut queues = waiting.into_iter().flat_map(|it| it.queues.iter_mut());
        if let Some(queue) = queues.find(|queue| queue.session == place.session) {
            queue.ahead = queue.ahead.saturating_sub(1);
            queue.bytes = queue.bytes.saturating_sub(bytes);
        }
    }

    /// Forgets queues of which nothing is left.
    fn tidy_spool(&mut self, node: NodeId) {
        let waiting = self.cluster.spool.nodes.get_mut(&node);
        for session in waiting.map(Waiting::tidy).unwrap_or_default() {
            self.clients.store.push(Operation::DropSession { session });
        }
    }

    /// Has the next frames for a node read.
    pub(super) fn read_spool(&mut self, peer: Peer, now: Instant) {
        let Some(node) = self.node_of(peer) else {
            return;
        };
        let waiting = self.cluster.spool.nodes.get_mut(&node);
        let Some(waiting) = waiting.filter(|it| it.read_at.is_some_and(|at| at <= now)) else {
            return;
        };
        let mut queues = waiting.queues.iter_mut();
        let Some(queue) = queues.find(|queue| !queue.is_read()) else {
            return;
        };
        queue.has_grown = false;
        let (session, after) = (queue.session, queue.after);
        waiting.read_at = None;
        self.clients
            .ask_for(Reader::Node(node), Read::Queue { session, after });
    }

    /// Frames for a node have been read: they are on their way.
    pub(crate) fn spool_read(
        &mut self,
        node: NodeId,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.take_inherited(node, &answer, now) {
            return;
        }
        if let Answer::Measured { bytes, .. } = answer {
            let waiting = self.cluster.spool.nodes.get_mut(&node);
            let mut queues = waiting.into_iter().flat_map(|it| it.queues.iter_mut());
            // Several of them are asked for in their order.
            if let Some(queue) = queues.find(|it| it.behind.is_none() && it.bytes == 0) {
                queue.bytes = bytes;
            }
            return;
        }
        let peer = self.cluster.members.peer(node);
        let Some((waiting, peer)) = self.cluster.spool.nodes.get_mut(&node).zip(peer) else {
            return;
        };
        let Answer::Queue(chunk) = answer else {
            // The disk could not be read now.
            waiting.read_at = Some(now + AGAIN);
            return;
        };
        waiting.read_at = Some(now);
        let mut queues = waiting.queues.iter_mut();
        let Some(queue) = queues.find(|queue| !queue.is_read()) else {
            return;
        };
        let (mut frames, is_earlier) = (Vec::new(), queue.behind.is_none());
        for entry in chunk.entries {
            let place = entry.place();
            queue.pass(place);
            let bytes = entry.message.cost_bytes() as u64;
            let copy = SpoolRef { place, bytes };
            let message = if is_earlier {
                of_earlier_run(&entry.message)
            } else {
                entry.message
            };
            frames.push((message, copy));
        }
        if chunk.after.is_none() && !queue.has_grown {
            queue.behind = Some(0);
        }
        let to = self.node_shard(peer);
        for (message, copy) in frames {
            if message.expiry().is_past(now) {
                self.remove_copy(node, copy);
            } else {
                let frame = Box::new(SpooledFrame { message, copy });
                self.rings.push(to, RingMessage::Spooled(frame), out);
            }
        }
        self.tidy_spool(node);
    }

    /// Takes a queue of an earlier run back; false if the session is a client's.
    pub(crate) fn restore_spool(&mut self, stored: &StoredSession, now: Instant) -> bool {
        let Some(name) = stored.client.as_str().strip_prefix(NAME) else {
            return false;
        };
        let node = name
            .split_once('/')
            .and_then(|(node, _)| NodeId::parse(node));
        let session = stored.number;
        let Some(node) = node.filter(|_| self.clients.store.journal().is_on()) else {
            self.clients.store.push(Operation::DropSession { session });
            return true;
        };
        let waiting = self.cluster.spool.nodes.entry(node);
        let waiting = waiting.or_insert_with(|| Waiting::new(now));
        waiting.queues.push_back(Queue::new(session, None));
        self.clients
            .ask_for(Reader::Node(node), Read::Measure { session });
        true
    }

    /// Drops what waits for a node that is gone for good, but for what members of groups elsewhere can get.
    pub(crate) fn forget_spool(&mut self, peer: Peer) {
        if let Some(node) = self.node_of(peer) {
            self.drop_spooled(node);
        }
    }

    fn drop_spooled(&mut self, node: NodeId) {
        let waiting = self.cluster.spool.nodes.remove(&node);
        for queue in waiting.into_iter().flat_map(|waiting| waiting.queues) {
            self.inherit_queue(queue.session, queue.after);
        }
    }

    /// Drops what an earlier run has kept for nodes of which nobody has heard since.
    pub(crate) fn forget_unheard(&mut self, now: Instant) {
        let nodes = self.cluster.spool.nodes.iter();
        let unheard = nodes.filter(|(node, waiting)| {
            let is_known = self.cluster.members.peer(**node).is_some();
            !is_known && now.since(waiting.since) >= UNHEARD_MAX
        });
        let unheard: Vec<NodeId> = unheard.map(|(node, _)| *node).collect();
        for node in unheard {
            self.drop_spooled(node);
        }
    }

    /// Bytes that wait on the disk for other nodes.
    #[must_use]
    pub fn spooled_for_nodes(&self) -> u64 {
        self.cluster.spool.bytes()
    }
}

/// A name by which a start gives the queue for a node back to this shard, if there are as many as now.
fn name_of_queue(node: NodeId, place: &ShardInfo, placement: Placement) -> ClientId {
    let mut salt = 0_u32;
    loop {
        let name = format!("{NAME}{node}/{salt}");
        if placement.home(&name, place.shards, place.seed) == place.shard {
            return ClientId::new(&name);
        }
        salt += 1;
    }
}
