//! Failover of shared subscriptions: what a node was to deliver to a member, and does not, goes to another member.
//!
//! While the node is away, what was in flight to it is redispatched to members elsewhere. If there are none it stays where it is,
//! and goes on when the node is back; so does a QoS 2 message that the node may have.
//! Once the node is gone for good, all that is in memory or in the spool goes to the groups' other members.
//! A frame names a group by its hash; that is zero where somebody else has taken the message.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use cluster_link::link::Freight;
use cluster_link::{NodeId, Peer, PeerSet};
use shard_topics::{GroupRoute, Pending};
use store_model::{Answer, EntryKey, Number, Operation, Read};
use wire_message::{Expiry, Instant, Message, Qos};

use crate::engine::Engine;
use crate::engine::cluster::link::{DecodedPayload, OutboundLink};
use crate::key::InternalKey;
use crate::limits::{AWAITING_MEMBER_MAX, FRAMES_PER_RUN_MAX};
use crate::persistence::Reader;

/// By this the answers of the disk are known. No node has such an id.
const NOBODY: NodeId = NodeId([0; 16]);

/// When the disk is asked again that could not be read.
const AGAIN: Duration = Duration::from_secs(1);

/// How long a message waits for a member. Those whose sessions go from node to node, or are joined to a later one, may be
/// known nowhere for a moment; and who has just started hears of others one by one.
const ALONE: Duration = Duration::from_secs(5);

/// How often they are looked for.
const LOOK: Duration = Duration::from_millis(100);

/// A message for a group that is under way to a node which is away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Undelivered {
    peer: Peer,
    /// Its place among all frames of the link.
    frame: u64,
    /// By its hash.
    pub(crate) group: u64,
}

/// A queue without a receiver.
#[derive(Clone, Copy, Debug)]
struct OrphanedQueue {
    session: Number,
    /// How far it was read.
    after: Option<EntryKey>,
    /// Whether it was for a node that is gone for good. If not, it is what had come of a session that was on its way when the
    /// last run of this process ended, or what looked for a member then.
    has_frames: bool,
}

/// Shared messages that need another receiver.
#[derive(Debug, Default)]
pub(crate) struct SharedFailover {
    /// Nodes that nobody waits for.
    pub(crate) away: PeerSet,
    /// What others have taken, and frames still tell of.
    taken: Vec<Undelivered>,
    /// Queues of which nobody but members of groups is to get anything.
    queues: VecDeque<OrphanedQueue>,
    is_asking: bool,
    /// Until then the disk is left alone.
    again_at: Option<Instant>,
    /// Messages for groups without a member that is known, and when they are looked at again.
    alone: Vec<InternalKey>,
    alone_until: Instant,
}

impl Engine {
    /// Offers what is under way to a node that is away to other members, as long as there is room.
    pub(crate) fn offer_frames(&mut self, link: &mut OutboundLink, now: Instant) {
        self.note_taken(link);
        for _ in 0..FRAMES_PER_RUN_MAX {
            if !self.internal.has_room() {
                return;
            }
            let peer = link.peer();
            let Some(offered) = link.next_offer() else {
                return;
            };
            let frame = offered.frame;
            let mut all = self.for_groups(offered.content, offered.expiry, now);
            // [v5 4.8.2-4]: a member there may have begun to receive it.
            all.retain(|(message, _)| !offered.maybe_received || message.qos() != Qos::ExactlyOnce);
            for (message, group) in all {
                let undelivered = Undelivered { peer, frame, group };
                self.internal.push_undelivered(message, undelivered);
            }
        }
    }

    /// The message of a frame, if clients rely on it, for each group of which a member is to get it.
    fn for_groups(&self, content: &[u8], expiry: Expiry, now: Instant) -> Vec<(Arc<Message>, u64)> {
        let Ok(Some(Freight::Message(mut freight))) = Freight::read(content) else {
            return Vec::new();
        };
        if freight.tag.is_some_and(|tag| tag.sequence > 0) {
            // Its producer picks again. The node would confirm a voided pick without storing anything.
            return Vec::new();
        }
        let is_relied_on = freight.qos != Qos::AtMostOnce.bits();
        if freight.groups.is_empty() || !is_relied_on || expiry.is_past(now) {
            return Vec::new();
        }
        freight.expiry_s = expiry.remaining_s(now);
        let decoded = DecodedPayload::message(freight, self.info.clock, now);
        let Ok(DecodedPayload::Message {
            message, groups, ..
        }) = decoded
        else {
            return Vec::new();
        };
        let groups = groups.into_iter();
        groups.map(|group| (Arc::clone(&message), group)).collect()
    }

    /// Has frames say no more what others have taken.
    fn note_taken(&mut self, link: &mut OutboundLink) {
        let peer = link.peer();
        let taken = &mut self.cluster.failover.taken;
        let taken = taken.extract_if(.., |it| it.peer == peer);
        for Undelivered { frame, group, .. } in taken {
            link.void_group(frame, group);
        }
    }

    /// Whether a message may go to another member, as far as the route says; it does then.
    pub(crate) fn inherits(&mut self, undelivered: Undelivered, route: Option<&Pending>) -> bool {
        let failover = &self.cluster.failover;
        if !failover.away.contains(undelivered.peer)
            || self.cluster.members.is_forgotten(undelivered.peer)
        {
            // It goes on by itself, or with all that there was for the node.
            return false;
        }
        let mut groups = route
            .into_iter()
            .flat_map(|route| route.route().groups.iter());
        let group = groups.find(|group| group.hash == undelivered.group);
        if !group.is_some_and(|group| self.has_live_member(group)) {
            return false;
        }
        self.cluster.failover.taken.push(undelivered);
        true
    }

    fn has_live_member(&self, group: &GroupRoute) -> bool {
        let live = self.live_nodes();
        let mut members = group.shards.iter();
        members.any(|members| {
            let is_near = !self.is_node(members.shard) || live.contains(members.shard);
            is_near && members.online + members.offline > 0
        })
    }

    /// A node is gone for good: lets go of all that is in memory for it. Call [`Self::forget`] before.
    pub fn clear_outbound_link(&mut self, link: &mut OutboundLink, now: Instant) {
        self.note_taken(link);
        for (content, expiry) in link.contents() {
            // It has taken the same room until now.
            for (message, group) in self.for_groups(content, expiry, now) {
                self.redispatch(message, group, Vec::new());
            }
        }
        link.clear();
    }

    /// Whether a message for a group waits, because nobody is known to be in it.
    pub(crate) fn waits_for_member(
        &mut self,
        key: InternalKey,
        group: u64,
        route: &Pending,
        now: Instant,
    ) -> bool {
        let mut groups = route.route().groups.iter();
        if !self.cluster.members.is_joined()
            || self.cluster.is_replicated()
            || groups.any(|found| found.hash == group)
        {
            return false;
        }
        let since = self.alone_since(key, now);
        let failover = &mut self.cluster.failover;
        let is_late = since.is_none_or(|since| now.since(since) >= ALONE);
        if is_late || failover.alone.len() >= AWAITING_MEMBER_MAX {
            return false;
        }
        if failover.alone.is_empty() {
            failover.alone_until = now + LOOK;
        }
        failover.alone.push(key);
        self.tick_soon(now);
        true
    }

    /// Looks again for members.
    pub(crate) fn look_for_members(&mut self, now: Instant) {
        let failover = &mut self.cluster.failover;
        if failover.alone.is_empty() {
            return;
        }
        if now < failover.alone_until {
            self.tick_soon(now);
            return;
        }
        for key in core::mem::take(&mut failover.alone) {
            self.internal.make_ready(key);
        }
    }

    /// The queue of a node that is gone for good is read on from here.
    pub(crate) fn inherit_queue(&mut self, session: Number, after: Option<EntryKey>) {
        self.cluster.failover.queues.push_back(OrphanedQueue {
            session,
            after,
            has_frames: true,
        });
    }

    /// Throws away what an earlier run had of a session on its way. The node that it was coming from has all but what came here for
    /// shared subscriptions: that goes to whoever is a member.
    pub(crate) fn inherit_arriving(&mut self, session: Number) {
        if !self.info.epochs.is_in_cluster() {
            let operation = Operation::DropSession { session };
            self.clients.store.push(operation);
            return;
        }
        self.cluster.failover.queues.push_back(OrphanedQueue {
            session,
            after: None,
            has_frames: false,
        });
    }

    /// Has more of such queues read, if there is room for what is found.
    pub(crate) fn read_inherited(&mut self, now: Instant) {
        let failover = &mut self.cluster.failover;
        let is_early = failover.again_at.is_some_and(|at| now < at);
        if failover.is_asking || is_early || !self.internal.has_room() {
            return;
        }
        if let Some(OrphanedQueue { session, after, .. }) = failover.queues.front().copied() {
            failover.is_asking = true;
            self.clients
                .ask_for(Reader::Node(NOBODY), Read::Queue { session, after });
        }
    }

    /// A part of such a queue has been read; false if the answer is for a node.
    pub(crate) fn take_inherited(&mut self, node: NodeId, answer: &Answer, now: Instant) -> bool {
        if node != NOBODY {
            return false;
        }
        let failover = &mut self.cluster.failover;
        failover.is_asking = false;
        let Answer::Queue(chunk) = answer else {
            failover.again_at = Some(now + AGAIN);
            return true;
        };
        let Some(queue) = failover.queues.pop_front() else {
            return true;
        };
        let session = queue.session;
        let is_over = chunk.after.is_none();
        if !is_over {
            let after = chunk.after;
            failover.queues.push_front(OrphanedQueue { after, ..queue });
        }
        let mut found = Vec::new();
        for entry in &chunk.entries {
            if queue.has_frames {
                let (content, expiry) = (entry.message.payload(), entry.message.expiry());
                found.extend(self.for_groups(content, expiry, now));
            } else if let Some(group) = entry.queued.group {
                found.push((Arc::clone(&entry.message), group.get()));
            }
        }
        // The queue goes when the last of its messages is on the disk where it belongs.
        let last = found.pop();
        for (message, group) in found {
            self.redispatch(message, group, Vec::new());
        }
        let end = is_over.then_some(Operation::DropSession { session });
        if let Some((message, group)) = last {
            self.redispatch(message, group, end.into_iter().collect());
        } else if let Some(end) = end {
            self.clients.store.push(end);
        }
        true
    }
}
