//! Lookup of peers by filter, for admin queries rather than routing.

use super::RemoteInterest;
use crate::PeerSet;
use crate::interest::InterestEntry;

impl RemoteInterest {
    /// The peers known to subscribe to exactly this filter.
    #[must_use]
    pub fn subscribed_peers(&self, interest_entry: &InterestEntry) -> PeerSet {
        let mut peers = PeerSet::EMPTY;
        match interest_entry {
            InterestEntry::Exact(hash) if self.scope.owns(*hash) => {
                self.exact.lookup(self.fingerprint(*hash), &mut peers);
            }
            InterestEntry::Exact(_) => {}
            InterestEntry::Pattern(pattern) => self.patterns.subscribed_peers(pattern, &mut peers),
        }
        peers.without(self.exact.departed)
    }
}
