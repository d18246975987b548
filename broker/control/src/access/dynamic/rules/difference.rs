//! How many rules a change is about.

use broker_access::{DynamicAcl, DynamicRule, RuleList};

/// What a change makes of the rules that there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RulesDifference {
    /// Rules that there are only after it.
    pub added: usize,
    /// Rules that there were only before it. One that stands elsewhere among those of the same client or user is both: the
    /// first that fits decides.
    pub removed: usize,
}

impl RulesDifference {
    /// What differs if these have such rules from now on.
    pub(super) fn of(before: &DynamicAcl, lists: &[RuleList]) -> Self {
        let mut difference = Self::default();
        for (scope, name, after) in lists {
            let before = before.rules(*scope, name);
            let kept = kept(before, after);
            difference.added += after.len() - kept;
            difference.removed += before.len() - kept;
        }
        difference
    }
}

/// How many rules two lists have in common in the same order: the longest common subsequence. A list has a hundred at the most.
fn kept(before: &[DynamicRule], after: &[DynamicRule]) -> usize {
    if before == after {
        return before.len();
    }
    // For each place in `after`: how many up to there, of the rules that were looked at.
    let mut counts = vec![0; after.len() + 1];
    for rule in before {
        let mut diagonal = 0;
        for (place, other) in after.iter().enumerate() {
            let above = counts[place + 1];
            counts[place + 1] = if rule == other {
                diagonal + 1
            } else {
                above.max(counts[place])
            };
            diagonal = above;
        }
    }
    counts[after.len()]
}
