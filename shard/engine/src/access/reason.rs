//! The reasons for ACL decisions, which are counted once, when their packet is consumed.

use crate::metrics::Counters;

/// Why a publish on a fast path was allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DecisionReason {
    /// The policy allows everything. Not counted.
    #[default]
    Unrestricted,
    /// No rule matched.
    NoMatch,
    /// A cached external decision.
    Cached,
    /// A rule matched.
    Rule,
    /// The client is a superuser.
    Superuser,
}

/// The ACL decisions of one packet, counted by outcome and source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DecisionCounts {
    pub(crate) allowed: u64,
    pub(crate) denied: u64,
    /// Decided by the control plane after a cache miss.
    pub(crate) cache_misses: u64,
    /// Decided by the cache.
    pub(crate) cache_hits: u64,
    pub(crate) of_superuser: u64,
    pub(crate) unmatched: u64,
}

impl DecisionCounts {
    /// The value of the column `authz_source`. For a packet with several filters, the first source
    /// that decided any of them.
    pub(crate) const fn source(self) -> &'static str {
        if self.of_superuser > 0 {
            "superuser"
        } else if self.cache_misses > 0 {
            "external"
        } else if self.cache_hits > 0 {
            "cache"
        } else if self.unmatched < self.allowed + self.denied {
            "acl"
        } else {
            "default"
        }
    }
}

impl Counters {
    /// Counts the ACL decisions of a packet.
    pub(crate) const fn count_decisions(&mut self, decision_counts: DecisionCounts) {
        self.authorization_allow += decision_counts.allowed;
        self.authorization_deny += decision_counts.denied;
        self.authorization_cache_hit += decision_counts.cache_hits;
        self.authorization_cache_miss += decision_counts.cache_misses;
        self.authorization_superuser += decision_counts.of_superuser;
        self.authorization_nomatch += decision_counts.unmatched;
    }

    /// Counts `count` publishes that the fast path has allowed.
    pub(crate) fn count_allowed(&mut self, reason: DecisionReason, count: u32) {
        if matches!(reason, DecisionReason::Unrestricted) {
            return;
        }
        let count = u64::from(count);
        self.authorization_allow += count;
        match reason {
            DecisionReason::NoMatch => self.authorization_nomatch += count,
            DecisionReason::Cached => self.authorization_cache_hit += count,
            DecisionReason::Unrestricted | DecisionReason::Rule => {}
            DecisionReason::Superuser => self.authorization_superuser += count,
        }
    }
}
