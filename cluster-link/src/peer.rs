//! Compact local numbers for remote nodes.

/// Maximum number of peers per node.
///
/// Full: a further one gets no number, and is sent everything or nothing, as the driver decides.
pub const PEERS_MAX: usize = 128;

const _: () = assert!(
    PEERS_MAX == u128::BITS as usize,
    "a set of peers is one word"
);

/// The number of a remote node, meaningful only on the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(pub u8);

/// A set of peers, by value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PeerSet(u128);

impl PeerSet {
    /// The set without members.
    pub const EMPTY: Self = Self(0);

    /// Adds a peer.
    pub const fn insert(&mut self, peer: Peer) {
        self.0 |= 1 << peer.0;
    }

    /// Takes a peer out.
    pub const fn remove(&mut self, peer: Peer) {
        self.0 &= !(1 << peer.0);
    }

    /// Whether a peer is a member.
    #[must_use]
    pub const fn contains(self, peer: Peer) -> bool {
        self.0 >> peer.0 & 1 == 1
    }

    /// Whether there is no member.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The members of either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The members that are not in `other`.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The members in ascending order.
    pub fn iter(self) -> impl Iterator<Item = Peer> {
        let mut left = self.0;
        core::iter::from_fn(move || {
            let peer = (left != 0).then(|| left.trailing_zeros())?;
            left &= left - 1;
            u8::try_from(peer).ok().map(Peer)
        })
    }
}

impl FromIterator<Peer> for PeerSet {
    fn from_iter<I: IntoIterator<Item = Peer>>(peers: I) -> Self {
        let mut set = Self::EMPTY;
        peers.into_iter().for_each(|peer| set.insert(peer));
        set
    }
}
