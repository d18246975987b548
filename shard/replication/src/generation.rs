//! The fencing token of a node, which tells others whether it still leads what their map says.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster_link::NodeId;

use crate::map::{Member, PartitionMap};

/// A fencing token: twice a node's generation while it is live, one more after that, and zero before its first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp(u64);

impl Stamp {
    /// The token that a map expects from a node, unless that has failed.
    #[must_use]
    pub fn expected(map: &PartitionMap, node: NodeId) -> Option<Self> {
        map.generation(node).map(|since| Self(2 * since.0))
    }

    /// Decodes the transmitted form.
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The transmitted form.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        self.0
    }

    /// Whether its process has ever been live.
    #[must_use]
    pub const fn has_begun(self) -> bool {
        self.0 > 1
    }

    /// Whether filters that have all been kept since this token include those of the generation `expected`.
    #[must_use]
    pub const fn covers(self, expected: Self) -> bool {
        self.has_begun() && self.0 <= expected.0
    }

    /// The token after the end of this generation, which no map expects.
    const fn ended(self) -> Self {
        Self(self.0 | 1)
    }
}

/// The token of this node. Its shards get a map at different times, and the first one changes the token for all.
#[derive(Clone, Debug, Default)]
pub struct NodeGeneration {
    shared: Arc<AtomicU64>,
    /// The token according to this shard's map.
    own: Stamp,
}

impl NodeGeneration {
    /// Applies a new map. Call it before unloading a partition.
    pub fn update(&mut self, map: &PartitionMap, member: Member) {
        let live = Stamp::expected(map, member.node).filter(|_| map.is_live(member));
        let token = live.unwrap_or(self.own.ended());
        self.shared.fetch_max(token.0, Ordering::SeqCst);
        self.own = token;
    }

    /// The current token. If it is the expected one, the node still had that generation when the
    /// caller read from other shards before this call.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        Stamp(self.shared.load(Ordering::SeqCst))
    }
}
