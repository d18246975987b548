//! Counting the rules that a change adds and removes.

use broker_access::{DynamicAcl, DynamicRule, RuleList};

/// The effect of a change on the ACL rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RulesDifference {
    /// The number of rules added.
    pub added: usize,
    /// The number of rules removed. A rule that moves within its list counts as both, because the first match decides.
    pub removed: usize,
}

impl RulesDifference {
    /// Compares `lists` with the lists of the same subjects in `before`.
    pub(super) fn of(before: &DynamicAcl, lists: &[RuleList]) -> Self {
        let mut difference = Self::default();
        for (scope, name, after) in lists {
            let before = before.rules(*scope, name);
            let unchanged = lcs_length(before, after);
            difference.added += after.len() - unchanged;
            difference.removed += before.len() - unchanged;
        }
        difference
    }
}

/// The length of the longest common subsequence. Quadratic, but a list has at most a hundred rules.
fn lcs_length(before: &[DynamicRule], after: &[DynamicRule]) -> usize {
    if before == after {
        return before.len();
    }
    // `counts[n]` is the result for `after[..n]` and the rules of `before` processed so far.
    let mut counts = vec![0; after.len() + 1];
    for rule in before {
        let mut diagonal = 0;
        for (index, other) in after.iter().enumerate() {
            let above = counts[index + 1];
            counts[index + 1] = if rule == other {
                diagonal + 1
            } else {
                above.max(counts[index])
            };
            diagonal = above;
        }
    }
    counts[after.len()]
}
