//! Counting the rules that a change adds and removes.

use broker_access::{DynamicRule, ListChange};

/// The effect of a change on the ACL rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RulesDifference {
    /// The number of rules added.
    pub added: usize,
    /// The number of rules removed. A rule that moves within its list counts as both, because the first match decides.
    pub removed: usize,
}

impl RulesDifference {
    /// Adds the effect of `changes`.
    pub(super) fn count(&mut self, changes: &[ListChange]) {
        for ListChange { before, after, .. } in changes {
            let before = before.as_ref().map_or(&[][..], |it| it);
            let unchanged = lcs_length(before, after);
            self.added += after.len() - unchanged;
            self.removed += before.len() - unchanged;
        }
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
