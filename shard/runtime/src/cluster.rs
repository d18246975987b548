//! A shard's cluster links: one outbound link per node, and one inbound link per remote shard that sends to it.
//!
//! The control plane dials, accepts and authenticates connections, and handles addresses, timeouts and retries. A shard
//! receives established, encrypted streams and reports when it loses one.

mod channel;
mod inbound;
mod mailbox;
mod metrics;
mod outbound;
mod replicated;
mod stream;

use cluster_link::{NodeId, Peer, PeerSet};
use shard_engine::{InboundLinkKey, Origin};
use shard_uring::SocketKey;
use wire_message::{Instant, Seed, ShardId};

pub(crate) use self::channel::SecureChannel;
pub(crate) use self::inbound::InboundLink;
pub use self::mailbox::{ClusterCommand, ClusterPort, ClusterPorts, NodeConnection};
pub(crate) use self::mailbox::{ClusterMailbox, ClusterPortsBuilder};
pub use self::metrics::ClusterMetrics;
pub(crate) use self::outbound::OutboundLink;
pub use self::replicated::{ChannelHandle, ReplicatedMode};
pub(crate) use self::replicated::{Replicated, ShardChannel, enable_replication};
pub use self::stream::{NodeStream, Unreadable};

/// This node's identity and link settings.
#[derive(Clone, Copy, Debug)]
pub struct ClusterSettings {
    /// The node ID.
    pub node: NodeId,
    /// The incarnation, which identifies this run of the process.
    pub run: u64,
    /// The cluster-wide hash seed for filters and topics.
    pub seed: Seed,
    /// Whether outbound links use compression.
    pub compresses: bool,
    /// The settings of session replication.
    pub replication: ReplicatedMode,
}

/// All links of a shard with other nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    settings: ClusterSettings,
    shard: ShardId,
    shards: u16,
    pub(crate) mailbox: ClusterMailbox,
    /// Indexed by peer number.
    pub(crate) outbound_links: Vec<Option<Box<OutboundLink>>>,
    /// The outbound links that a turn visits. All others are idle.
    pub(crate) active_outbound: PeerSet,
    pub(crate) inbound_links: Vec<InboundLink>,
    /// The same for inbound links: their indices, each once.
    pub(crate) active_inbound: Vec<usize>,
    pub(crate) replicated: Replicated,
}

/// Which link a socket belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkId {
    /// The replication channel with a shard of another node.
    Channel(InboundLinkKey),
    /// From a shard of another node.
    Inbound(InboundLinkKey),
    /// To another node.
    Outbound(Peer),
}

impl LinkId {
    /// Encodes the ID in 24 bits.
    pub(crate) fn to_bits(self) -> u64 {
        match self {
            Self::Inbound(InboundLinkKey { peer, shard }) => {
                1 << 16 | u64::from(peer.0) << 8 | u64::from(shard.0)
            }
            Self::Channel(InboundLinkKey { peer, shard }) => {
                2 << 16 | u64::from(peer.0) << 8 | u64::from(shard.0)
            }
            Self::Outbound(peer) => u64::from(peer.0) << 8,
        }
    }

    /// The inverse of [`Self::to_bits`].
    pub(crate) fn from_bits(bits: u64) -> Self {
        let [shard, peer, kind, ..] = bits.to_le_bytes();
        let (peer, shard) = (Peer(peer), ShardId(shard));
        match kind {
            0 => Self::Outbound(peer),
            1 => Self::Inbound(InboundLinkKey { peer, shard }),
            _ => Self::Channel(InboundLinkKey { peer, shard }),
        }
    }
}

impl Cluster {
    pub(crate) fn new(
        settings: ClusterSettings,
        shard: ShardId,
        shards: u16,
        mailbox: ClusterMailbox,
        replicated: Replicated,
    ) -> Self {
        Self {
            settings,
            shard,
            shards,
            mailbox,
            outbound_links: Vec::new(),
            active_outbound: PeerSet::EMPTY,
            inbound_links: Vec::new(),
            active_inbound: Vec::new(),
            replicated,
        }
    }

    pub(crate) fn has_commands(&self) -> bool {
        !self.mailbox.is_empty()
    }

    /// Returns the link to `peer`, creating it if necessary, and whether it was created.
    pub(crate) fn outbound(&mut self, peer: Peer, now: Instant) -> (&mut OutboundLink, bool) {
        self.active_outbound.insert(peer);
        let index = usize::from(peer.0);
        if self.outbound_links.len() <= index {
            self.outbound_links.resize_with(index + 1, || None);
        }
        let outbound = &mut self.outbound_links[index];
        let is_new = outbound.is_none();
        let origin = Origin {
            node: self.settings.node,
            run: self.settings.run,
            shard: self.shard,
            shards: self.shards,
        };
        let compresses = self.settings.compresses;
        let new = || {
            let mut link = shard_engine::OutboundLink::new(origin, peer, now);
            if compresses {
                link.compress();
            }
            Box::new(OutboundLink::new(link))
        };
        (outbound.get_or_insert_with(new), is_new)
    }

    pub(crate) fn inbound(&mut self, key: InboundLinkKey) -> Option<&mut InboundLink> {
        self.inbound_links
            .iter_mut()
            .find(|inbound| inbound.key == key)
    }

    /// Records a readiness event, unless it is for the socket of an earlier connection.
    pub(crate) fn mark_readable(&mut self, link_id: LinkId, socket: SocketKey, ended: bool) {
        let channel = match link_id {
            LinkId::Channel(key) => {
                return self.replicated.channels.mark_readable(key, socket, ended);
            }
            LinkId::Inbound(key) => {
                let Some(index) = self.inbound_links.iter().position(|it| it.key == key) else {
                    return;
                };
                if !self.active_inbound.contains(&index) {
                    self.active_inbound.push(index);
                }
                self.inbound_links[index].channel.as_deref_mut()
            }
            LinkId::Outbound(peer) => {
                self.active_outbound.insert(peer);
                let outbound = self.outbound_links.get_mut(usize::from(peer.0));
                outbound.and_then(|it| it.as_mut()?.channel.as_mut())
            }
        };
        if let Some(channel) = channel.filter(|it| it.socket == socket) {
            channel.readable(ended);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_id_round_trips_through_its_bits() {
        let key = InboundLinkKey {
            peer: Peer(127),
            shard: ShardId(255),
        };
        let first = InboundLinkKey {
            peer: Peer(0),
            shard: ShardId(0),
        };
        for link_id in [
            LinkId::Inbound(key),
            LinkId::Inbound(first),
            LinkId::Channel(key),
            LinkId::Outbound(Peer(127)),
        ] {
            assert!(link_id.to_bits() < 1 << 24);
            assert_eq!(LinkId::from_bits(link_id.to_bits()), link_id);
        }
    }
}
