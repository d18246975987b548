//! The driver's calls for an outbound link.

use wire_message::Instant;

use super::{OutboundLink, Placed};
use crate::engine::Engine;
use crate::interface::{Input, Outputs, RingMessage};
use crate::metrics::Discard;

impl Engine {
    /// Queues or drops an entry for a node.
    pub fn push_to_node(
        &mut self,
        link: &mut OutboundLink,
        mut entry: RingMessage,
        now: Instant,
    ) -> Placed {
        let must_keep = self.cluster.stamp_entry(&mut entry);
        if !must_keep && link.is_overflowing() {
            let count = entry.acknowledged_messages();
            self.clients
                .counters
                .discard(Discard::NodeUnreachable, count, "");
        }
        let placed = link.push(entry, must_keep, self.info.clock, now);
        if placed == Placed::Dropped {
            let node = self.node_shard(link.peer());
            self.cluster.receipts.refuse(node, link.last_entry());
        }
        placed
    }

    /// Marks a node as unreachable, so that it exerts no backpressure until it reconnects.
    pub fn mark_node_away(&mut self, link: &mut OutboundLink, now: Instant) {
        if let Some(dropped) = link.mark_away(now) {
            self.cluster.away.insert(link.peer());
            self.clients.counters.messages_nodes_dropped += dropped;
        }
    }

    /// Applies a link's acknowledgements and free space. Call it every turn.
    pub fn serve_node(&mut self, link: &mut OutboundLink, now: Instant, out: &mut Outputs) {
        let (peer, has_reconnected) = (link.peer(), link.is_stale());
        link.refresh(&self.cluster.members, now);
        if link.is_lost(now) {
            self.mark_node_away(link, now);
        }
        if !link.is_away() {
            self.cluster.away.remove(peer);
        }
        let node = self.node_shard(peer);
        let is_given_up = self.stopping.has_begun() && !link.is_connected();
        let is_live = self.cluster.liveness.is_live(node);
        let mut publishers = self.cluster.receipts.take_refused(node);
        if has_reconnected || is_given_up || !is_live {
            // After an absence, the clients may have repeated these messages through another node, and sent later ones.
            let state = self.cluster.replicated.as_deref();
            let void = self.cluster.receipts.take_void(node, |frame| {
                is_given_up || state.is_some_and(|it| it.was_apart_after(frame.sent_at))
            });
            link.void_frames(&void);
            if has_reconnected && state.is_some_and(|it| it.is_recovering(now)) {
                self.clients.counters.messages_nodes_dropped += link.void_qos0();
            }
            publishers.extend(void.iter().filter_map(|it| it.publisher));
        }
        if !publishers.is_empty() {
            self.close_publishers(publishers, now, out);
            self.clients.now = now;
            self.settle(now, out);
        }
        if let Some(slots) = link.poll_room() {
            self.handle_input(Input::Room { to: node, slots }, now, out);
        }
        // A shutdown does not wait for the messages of closed connections.
        let is_awaited = is_live && (!is_given_up || self.cluster.receipts.is_pending(node));
        if let Some(through) = link.poll_acknowledged(is_awaited) {
            self.cluster.receipts.acknowledge(node, through);
            let from = node;
            self.handle_input(Input::Durable { from, through }, now, out);
        }
    }
}
