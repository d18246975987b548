//! Lookup of peers by filter, for admin queries rather than routing.

use super::RemoteInterest;
use crate::PeerSet;
use crate::interest::Wish;

impl RemoteInterest {
    /// The peers known to subscribe to exactly this filter.
    #[must_use]
    pub fn wanting(&self, wish: &Wish) -> PeerSet {
        let mut peers = PeerSet::EMPTY;
        match wish {
            Wish::Exact(hash) if self.scope.owns(*hash) => {
                self.exact.lookup(self.fingerprint(*hash), &mut peers);
            }
            Wish::Exact(_) => {}
            Wish::Pattern(pattern) => self.patterns.wanting(pattern, &mut peers),
        }
        peers.without(self.exact.gone)
    }
}
