//! Which nodes are up: the same on all shards, and on all nodes once the gossip has got around.

use core::time::Duration;

use cluster_link::arbiter::{Electorate, OWN};
use cluster_link::{NodeId, Peer, PeerSet};
use wire_message::Seed;

/// A node that takes part in deciding who has the session of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// Its run.
    pub run: u64,
    /// Its share of the clients, relative to the others'.
    pub weight: u16,
}

/// The nodes of the cluster, those included that are down.
#[derive(Clone, Debug)]
pub struct MemberSet {
    pub(super) own: NodeId,
    pub(super) up: PeerSet,
    /// The nodes that are up and their runs as one number.
    pub(super) voters: u64,
    /// How long a client waits for a node that has its session and does not answer.
    pub(super) patience: Duration,
    electorate: Electorate,
    /// Nodes that take clients: whose weight is not 0.
    takers: PeerSet,
    /// The weight of this node, and of all that are up.
    weights: (u64, u64),
    /// By number.
    others: Vec<NodeId>,
}

impl MemberSet {
    /// `own` is this node; of the `others`, by their numbers, those are up for which it is said. A client waits for
    /// its session for as long as `patience` if the node that has it does not answer.
    #[must_use]
    pub fn new(own: Member, others: &[(Member, bool)], patience: Duration) -> Self {
        let (mut up, mut takers, mut voters) = (PeerSet::EMPTY, PeerSet::EMPTY, vec![own]);
        for (peer, (other, is_up)) in (0..OWN.0).map(Peer).zip(others) {
            if *is_up {
                up.insert(peer);
                voters.push(*other);
                if other.weight > 0 {
                    takers.insert(peer);
                }
            }
        }
        let all = voters.iter().map(|member| u64::from(member.weight));
        let weights = (own.weight.into(), all.sum());
        voters.sort_unstable_by_key(|member| member.node);
        let mut bytes = Vec::new();
        for member in &voters {
            bytes.extend(member.node.0);
            bytes.extend(member.run.to_be_bytes());
            bytes.extend(member.weight.to_be_bytes());
        }
        let electorate = voters.iter().map(|member| (member.node, member.weight));
        Self {
            own: own.node,
            up,
            voters: Seed(0).hash(&bytes),
            patience,
            electorate: Electorate::new(electorate),
            takers,
            weights,
            others: others.iter().map(|(other, _)| other.node).collect(),
        }
    }

    /// The arbiter of the client id with this hash.
    pub(super) fn arbiter(&self, client: u64) -> NodeId {
        self.electorate.arbiter(client).unwrap_or(self.own)
    }

    /// Whether clients may go to another node.
    pub(crate) const fn takes(&self, peer: Peer) -> bool {
        self.takers.contains(peer)
    }

    /// The weight of this node, and of all that are up.
    pub(crate) const fn weights(&self) -> (u64, u64) {
        self.weights
    }

    /// The number of another node.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Peer> {
        let place = self.others.iter().position(|other| *other == node)?;
        u8::try_from(place).ok().map(Peer)
    }

    /// The node of a number; [`OWN`] is this one.
    pub(crate) fn node(&self, peer: Peer) -> Option<NodeId> {
        if peer == OWN {
            return Some(self.own);
        }
        self.others.get(usize::from(peer.0)).copied()
    }
}
