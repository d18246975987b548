//! A shard's links with other nodes: one on which it sends to each, and those of their shards that send to it.
//!
//! Connections are made and accepted by the control side, which knows who is who; a shard is handed sealed
//! streams and has nothing to do with addresses, time-outs and attempts. It says when it has lost one.

mod figures;
mod inlet;
mod mailbox;
mod outlet;
mod stream;
mod wire;

use cluster_link::{NodeId, Peer};
use shard_engine::{InboundLinkKey, Origin};
use wire_message::{Instant, Seed, ShardId};

pub use self::figures::ClusterFigures;
pub(crate) use self::inlet::Inlet;
pub(crate) use self::mailbox::{ClusterInlet, ClusterMesh};
pub use self::mailbox::{ClusterOrder, ClusterPort, ClusterPorts, NodeConnection};
pub(crate) use self::outlet::Outlet;
pub use self::stream::{NodeStream, Unreadable};
pub(crate) use self::wire::Wire;

/// What makes a process a node of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct ClusterSettings {
    /// Its id.
    pub node: NodeId,
    /// The number of this start.
    pub run: u64,
    /// Keys the hashes of filters and topics on all nodes.
    pub seed: Seed,
    /// Whether what it sends to others is compressed.
    pub compresses: bool,
}

/// All links of a shard with other nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    settings: ClusterSettings,
    shard: ShardId,
    shards: u16,
    pub(crate) mailbox: ClusterInlet,
    /// By the number of the node.
    pub(crate) outlets: Vec<Option<Box<Outlet>>>,
    pub(crate) inlets: Vec<Inlet>,
    /// Memory that all links use in turn; empty in between.
    pub(crate) scratch: Vec<u8>,
}

/// Which link a socket belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wiring {
    /// From a shard of another node.
    Inlet(InboundLinkKey),
    /// To another node.
    Outlet(Peer),
}

impl Wiring {
    /// The link as a number below 2^24.
    pub(crate) fn to_bits(self) -> u64 {
        match self {
            Self::Inlet(InboundLinkKey { peer, shard }) => {
                1 << 16 | u64::from(peer.0) << 8 | u64::from(shard.0)
            }
            Self::Outlet(peer) => u64::from(peer.0) << 8,
        }
    }

    /// The link from what [`Self::to_bits`] gave.
    pub(crate) fn from_bits(bits: u64) -> Self {
        let [shard, peer, is_inlet, ..] = bits.to_le_bytes();
        let (peer, shard) = (Peer(peer), ShardId(shard));
        if is_inlet == 0 {
            Self::Outlet(peer)
        } else {
            Self::Inlet(InboundLinkKey { peer, shard })
        }
    }
}

impl Cluster {
    /// No link yet.
    pub(crate) fn new(
        settings: ClusterSettings,
        shard: ShardId,
        shards: u16,
        mailbox: ClusterInlet,
    ) -> Self {
        Self {
            settings,
            shard,
            shards,
            mailbox,
            outlets: Vec::new(),
            inlets: Vec::new(),
            scratch: Vec::new(),
        }
    }

    pub(crate) fn has_orders(&self) -> bool {
        !self.mailbox.is_empty()
    }

    /// The link to a node; made if this is the first that is heard of it, which is told too.
    pub(crate) fn outlet(&mut self, peer: Peer, now: Instant) -> (&mut Outlet, bool) {
        let place = usize::from(peer.0);
        if self.outlets.len() <= place {
            self.outlets.resize_with(place + 1, || None);
        }
        let outlet = &mut self.outlets[place];
        let is_new = outlet.is_none();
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
            Box::new(Outlet::new(link))
        };
        (outlet.get_or_insert_with(new), is_new)
    }

    /// The link from a shard of a node.
    pub(crate) fn inlet(&mut self, key: InboundLinkKey) -> Option<&mut Inlet> {
        self.inlets.iter_mut().find(|inlet| inlet.key == key)
    }

    /// What a socket belongs to.
    pub(crate) fn wire(&mut self, wiring: Wiring) -> Option<&mut Wire> {
        match wiring {
            Wiring::Inlet(key) => self.inlet(key)?.wire.as_deref_mut(),
            Wiring::Outlet(peer) => {
                let outlet = self.outlets.get_mut(usize::from(peer.0))?;
                outlet.as_mut()?.wire.as_mut()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_found_by_its_number() {
        let key = InboundLinkKey {
            peer: Peer(127),
            shard: ShardId(255),
        };
        let first = InboundLinkKey {
            peer: Peer(0),
            shard: ShardId(0),
        };
        for wiring in [
            Wiring::Inlet(key),
            Wiring::Inlet(first),
            Wiring::Outlet(Peer(127)),
        ] {
            assert!(wiring.to_bits() < 1 << 24);
            assert_eq!(Wiring::from_bits(wiring.to_bits()), wiring);
        }
    }
}
