//! Allocation and reuse of peer numbers.

use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::membership::Member;

use super::{MemberState, Nodes, Table};

impl Table {
    /// The next unused number below `most`. If there is none and `may_reuse` is set, takes the number of the node that was
    /// forgotten first.
    pub(super) fn free_number(&mut self, most: usize, may_reuse: bool) -> Option<Peer> {
        let mut index = self.nodes.len();
        if index >= most {
            let nodes = self.nodes.iter().enumerate();
            let gone = nodes.filter(|(_, node)| may_reuse && node.state == MemberState::Gone);
            let (previous, node) = gone.min_by_key(|(_, node)| node.since)?;
            self.numbers.remove(&node.id);
            index = previous;
        }
        u8::try_from(index).ok().map(Peer)
    }

    /// Whether a member that gossip reports as up is not up in this table.
    fn is_missing(&self, member: &Member) -> bool {
        let peer = self.numbers.get(&member.node);
        let node = peer.and_then(|peer| self.nodes.get(usize::from(peer.0)));
        node.is_none_or(|node| node.state != MemberState::Up)
    }
}

impl Nodes {
    /// Retries adding the members for which no peer number was free. `members` are all nodes that gossip reports as up.
    pub(in crate::cluster) fn add_missing(self: &Arc<Self>, members: impl Iterator<Item = Member>) {
        let missed = members.filter(|member| !self.has_left() && self.table().is_missing(member));
        missed.for_each(|member| self.up(&member));
    }
}
