//! The reasons for ACL decisions, which are counted once, when their packet is consumed.

use crate::metrics::Counters;

/// Why a publish on a fast path was allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DecisionReason {
    /// Everybody may do everything: there is nothing to count.
    #[default]
    Freedom,
    /// No rule was about it.
    NoMatch,
    /// Somebody else had said so.
    Remembered,
    /// A rule.
    Rule,
    /// The client may do everything.
    Superuser,
}

/// The ACL decisions of one packet, counted by outcome and source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DecisionCounts {
    pub(crate) allowed: u64,
    pub(crate) denied: u64,
    /// By somebody else, who was asked.
    pub(crate) asked: u64,
    /// By somebody else, who had been asked before.
    pub(crate) remembered: u64,
    pub(crate) of_superuser: u64,
    pub(crate) unmatched: u64,
}

impl DecisionCounts {
    /// What decided, for the column `authz_source`. Of a packet with several filters, the first that applies to any.
    pub(crate) const fn source(self) -> &'static str {
        if self.of_superuser > 0 {
            "superuser"
        } else if self.asked > 0 {
            "external"
        } else if self.remembered > 0 {
            "cache"
        } else if self.unmatched < self.allowed + self.denied {
            "acl"
        } else {
            "default"
        }
    }
}

impl Counters {
    /// Counts the wishes of a packet.
    pub(crate) const fn count_rights(&mut self, decision_counts: DecisionCounts) {
        self.authorization_allow += decision_counts.allowed;
        self.authorization_deny += decision_counts.denied;
        self.authorization_cache_hit += decision_counts.remembered;
        self.authorization_cache_miss += decision_counts.asked;
        self.authorization_superuser += decision_counts.of_superuser;
        self.authorization_nomatch += decision_counts.unmatched;
    }

    /// Counts so many simple publishes that were allowed.
    #[inline]
    pub(crate) fn count_right(&mut self, basis: DecisionReason, count: u32) {
        if matches!(basis, DecisionReason::Freedom) {
            return;
        }
        let count = u64::from(count);
        self.authorization_allow += count;
        match basis {
            DecisionReason::NoMatch => self.authorization_nomatch += count,
            DecisionReason::Remembered => self.authorization_cache_hit += count,
            DecisionReason::Freedom | DecisionReason::Rule => {}
            DecisionReason::Superuser => self.authorization_superuser += count,
        }
    }
}
