//! Forwarding to migrated sessions of what comes from a node for which there is a relay obligation.

use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::Leavers;
use wire_message::{Instant, ShardSet};

use crate::engine::Engine;
use crate::interface::{Outputs, Picks, Publish, RingMessage};
use crate::routing::Envelope;

impl Engine {
    /// For whom else it is what comes from a node, if any shard has a relay obligation for that.
    pub(crate) fn relay_targets_of(&self, peer: Peer) -> Option<Leavers> {
        let (from, until) = self.info.epochs.left(peer)?;
        let node = self.clients.cluster.residencies().own;
        Some(Leavers { node, from, until })
    }

    /// Sends a message to `leavers`: on the nodes of its `route`, and on those that may want more than is known here.
    ///
    /// Nobody waits for these nodes, neither for room nor for their disks: they may be passing on what comes from here, and
    /// wait themselves. So it is on the disk here until they have it.
    pub(crate) fn relay_to_targets(
        &mut self,
        envelope: &mut Envelope<'_>,
        (leavers, route): (Leavers, ShardSet),
        now: Instant,
        out: &mut Outputs,
    ) {
        // Who has it from earlier attempts goes along. Its dedup key does not: that would make witnesses of whole nodes.
        let mut taking = envelope
            .taking
            .clone()
            .filter(|it| !it.witnesses.is_empty());
        if let Some(taking) = &mut taking {
            taking.receipt.ticket = None;
        }
        let unaware = self.unaware_nodes();
        for peer in self.cluster.members.known().iter() {
            let to = self.node_shard(peer);
            if !route.contains(to) && !unaware.contains(peer) {
                continue;
            }
            let entry = RingMessage::Publish(Publish {
                message: Arc::clone(envelope.owned()),
                picks: Picks::boxed(Vec::new(), Some(leavers), None),
                taking: taking.clone(),
                plain: true,
                stored: false,
                urgent: false,
            });
            if self.send_without_waiting(peer, entry, now, out) {
                self.clients.counters.messages_nodes_passed_on += 1;
            } else {
                self.clients.counters.messages_nodes_dropped += 1;
            }
        }
    }

    /// False if the entry is lost: twice as much waits on the disk as holds publishers back; or there is none, and no room.
    fn send_without_waiting(
        &mut self,
        peer: Peer,
        entry: RingMessage,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        if self.clients.store.journal().can_write() {
            let bytes_max = self.clients.settings.node_disk_bytes_max.saturating_mul(2);
            return self.spooled_for_nodes() < bytes_max
                && self.send_spooled(peer, &entry, now, out);
        }
        let to = self.node_shard(peer);
        let has_room = self.rings.has_room(to);
        if has_room {
            self.rings.push_now(to, entry, out);
        }
        has_room
    }
}
