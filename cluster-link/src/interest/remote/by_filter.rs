//! Lookup of peers by filter, rather than by topic.

use super::{RemoteInterest, Wanted};
use crate::PeerSet;
use crate::interest::InterestEntry;

impl RemoteInterest {
    /// What one wildcard filter contributes to [`Self::lookup`] and to [`Self::persistent`], with the peers that are not
    /// in sync.
    #[must_use]
    pub fn lookup_wildcard(&self, filter: &str) -> (Wanted, PeerSet) {
        let mut wanted = Wanted {
            peers: self.unknown,
            ..Wanted::default()
        };
        self.patterns.lookup_filter(filter, &mut wanted);
        if let Some(prefix) = filter.strip_suffix("/#") {
            self.subtrees.lookup_prefix(prefix.as_bytes(), &mut wanted);
        }
        self.remove_departed(&mut wanted, 0);
        let transient = wanted.peers.without(wanted.persistent.union(self.unknown));
        let persistent = wanted.peers.without(transient);
        (wanted, persistent)
    }

    /// The distinct filters that start with `start`, which must contain a `+`: others may be kept without their text.
    pub fn filters_starting_with<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a str> {
        self.patterns.filters_starting_with(start)
    }

    /// The peers known to subscribe to exactly this filter.
    #[must_use]
    pub fn subscribed_peers(&self, interest_entry: &InterestEntry) -> PeerSet {
        let mut peers = PeerSet::EMPTY;
        match interest_entry {
            InterestEntry::Exact(hash) if self.scope.owns(*hash) => {
                self.exact.lookup(self.fingerprint(*hash), &mut peers);
            }
            InterestEntry::Exact(_) => {}
            InterestEntry::Pattern(pattern) => {
                self.patterns.subscribed_peers(pattern, &mut peers);
                if let Some(fingerprint) = self.subtrees.fingerprint(pattern) {
                    self.subtrees.table.lookup(fingerprint, &mut peers);
                }
            }
        }
        peers.without(self.exact.departed)
    }
}
