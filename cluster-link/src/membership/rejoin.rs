//! Rejoining lost nodes, and permanent node removal.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::sync::Arc;

use foca::State;
use rand::seq::SliceRandom;
use wire_message::Instant;

use super::context::Kind;
use super::identity::{Identity, REMOVED};
use super::limits::{REJOIN_INTERVAL, REMOVED_PER_DATAGRAM_MAX};
use super::timers::Timer;
use super::{Membership, Outputs, Profile};
use crate::NodeId;

impl Membership {
    /// The permanently removed nodes. Persist them and pass them in at the next start.
    pub fn removed(&self) -> impl Iterator<Item = NodeId> {
        let known = self.swim.iter_membership_state().map(foca::Member::id);
        known.filter(|id| id.run == REMOVED).map(|id| id.node)
    }

    /// Removes another node permanently: all members forget it, and reject it if it returns.
    ///
    /// A machine that is to come back needs another id. This node's own id is not removed.
    pub fn remove(&mut self, node: NodeId, now: Instant, out: &mut Outputs) {
        let known = self.members().find(|member| member.node == node);
        if self.is_stopped || !self.mark_removed(node, now, out) {
            return;
        }
        if let Some(member) = known {
            self.send_removed(member.profile.address, &[node], out);
        }
    }

    /// Records and gossips a node's removal; false if it is already removed or is the local node.
    pub(super) fn mark_removed(&mut self, node: NodeId, now: Instant, out: &mut Outputs) -> bool {
        if node == self.local_identity().node || self.removed().any(|other| other == node) {
            return false;
        }
        let tombstone = placeholder(node, REMOVED, SocketAddr::from(([0; 4], 0)));
        let tombstone = core::iter::once(foca::Member::down(tombstone));
        let applied = self
            .swim
            .apply_many(tombstone, true, self.gossip_io.at(now, out));
        debug_assert!(applied.is_ok(), "{applied:?}");
        true
    }

    pub(super) fn send_removed(&mut self, to: SocketAddr, nodes: &[NodeId], out: &mut Outputs) {
        let own = self.swim.identity();
        for nodes in nodes.chunks(REMOVED_PER_DATAGRAM_MAX) {
            self.gossip_io.send(to, Kind::Removed, out, |bytes| {
                own.write_without_profile(bytes);
                bytes.extend(nodes.iter().flat_map(|node| node.0));
            });
        }
    }

    /// Announces this node to `address`. No error is reported if nothing listens there.
    pub fn announce_to(&mut self, address: SocketAddr, now: Instant, out: &mut Outputs) {
        if self.is_stopped {
            return;
        }
        let unknown_node = placeholder(NodeId::UNKNOWN, 0, address);
        let announced = self
            .swim
            .announce(unknown_node, self.gossip_io.at(now, out));
        debug_assert!(announced.is_ok(), "{announced:?}");
    }

    /// Contacts lost nodes and unreached seeds, which heals network partitions.
    pub(super) fn rejoin_round(&mut self, now: Instant, out: &mut Outputs) {
        self.gossip_io
            .timers
            .add(Timer::RejoinRound, REJOIN_INTERVAL, now);
        let known = || self.swim.iter_membership_state();
        let nodes = known().map(|known| known.id().node);
        let nodes = nodes
            .chain([self.local_identity().node])
            .collect::<BTreeSet<_>>();
        let address = |known: &foca::Member<Identity>| known.id().profile.address;
        let up = self.swim.iter_members().map(address);
        let mut up = up.collect::<Vec<_>>();
        let lost = known()
            .filter(|known| known.state() == State::Down && known.id().run != REMOVED)
            .map(address);
        let candidates = lost.chain(self.seeds.iter().copied());
        let is_reachable = |address: &SocketAddr| {
            up.contains(address) || *address == self.local_identity().profile.address
        };
        let candidates = candidates.filter(|address| !is_reachable(address));
        let mut candidates = candidates.collect::<Vec<_>>();
        self.incarnations.retain(|node| nodes.contains(&node));

        // An isolated node tries more addresses, because no other member shares the search.
        let count = if up.is_empty() { 3 } else { 1 };
        for address in candidates.partial_shuffle(&mut self.rng, count).0 {
            self.announce_to(*address, now, out);
        }
        // Repeat the removals for members that joined later or missed them.
        let removed = self.removed().collect::<Vec<_>>();
        if let ([address], _) = up.partial_shuffle(&mut self.rng, 1) {
            self.send_removed(*address, &removed, out);
        }
    }
}

/// An identity with a placeholder profile.
fn placeholder(node: NodeId, run: u64, address: SocketAddr) -> Identity {
    Identity {
        node,
        run,
        renewal: 0,
        profile: Arc::new(Profile::new("", address)),
    }
}
