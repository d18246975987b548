//! Counting the retained topics of each branch below a prefix.
//!
//! A branch is a range of the ordered set, so it is counted by walking the set's nodes, without reading a message.

use std::ops::Bound;

use wire_message::Instant;

use super::{ByTopic, Retained};

/// The cost of finding a range, and of reading a message's expiry. Passing an entry costs 1.
const SEEK_COST: usize = 256;
const READ_COST: usize = 16;

/// One step of a count of branches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BranchQuery {
    /// The levels above, each followed by `/`. The root, which is empty, excludes topics that start with `$`.
    pub prefix: String,
    /// [`Branches::next`] of the previous step; empty at first.
    pub from: String,
    /// Branches with a lower name may be missing from the list.
    pub first: String,
    /// Branches with a higher name may be missing from the list.
    pub last: Option<String>,
}

/// Some topics of a branch. The parts with the same name add up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// The level after the prefix.
    pub name: String,
    /// The number of topics.
    pub count: u64,
    /// Whether this is the topic that ends with `name`, and not those below it.
    pub is_leaf: bool,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Branches {
    /// The branches that were asked for.
    pub listed: Vec<Branch>,
    /// All topics of this step, listed or not.
    pub count: u64,
    /// Where the next step begins; `None` at the end.
    pub next: Option<String>,
}

impl BranchQuery {
    /// The exclusive end of the range that begins with `rest`, and its branch if that is listed. All are without the prefix.
    fn range_from<'a>(&self, rest: &'a str) -> (Option<String>, Option<&'a str>) {
        let name = rest.split('/').next().unwrap_or_default();
        if rest < self.first.as_str() {
            (Some(self.first.clone()), None)
        } else if self.last.as_deref().is_some_and(|last| last < name) {
            // A lower name may still follow: `a/x` sorts after `a-b`.
            let end = name.rfind(|it| it < '/');
            (end.map(|end| format!("{}/", &name[..end])), None)
        } else if name == rest {
            (Some(format!("{name}\0")), Some(name))
        } else {
            // `0` is the successor of `/`.
            (Some(format!("{name}0")), Some(name))
        }
    }
}

impl Retained {
    /// Counts the next unexpired topics below a prefix, passing at most `budget` entries.
    #[must_use]
    pub fn branches(&self, query: &BranchQuery, mut budget: usize, now: Instant) -> Branches {
        let prefix = query.prefix.as_str();
        let mut found = Branches {
            next: Some(prefix.max(&query.from).to_owned()),
            ..Branches::default()
        };
        while budget > 0
            && let Some(from) = found.next.take()
            && let Some(ByTopic(message)) = self.between(&from, None).next()
            && let topic = message.topic().as_str()
            && let Some(rest) = topic.strip_prefix(prefix)
        {
            if prefix.is_empty() && rest.starts_with('$') {
                found.next = Some("%".to_owned());
                continue;
            }
            let (end, name) = query.range_from(rest);
            let ends = [
                end.map(|end| format!("{prefix}{end}")),
                prefix.strip_suffix('/').map(|it| format!("{it}0")),
                (prefix.is_empty() && rest < "$").then(|| "$".to_owned()),
            ];
            let end = ends.into_iter().flatten().min();
            let (count, next) = self.count_range(topic, end.as_deref(), &mut budget, now);
            found.count += count;
            found.next = next.or(end);
            found
                .listed
                .extend(name.filter(|_| count > 0).map(|name| Branch {
                    name: name.to_owned(),
                    count,
                    is_leaf: name == rest,
                }));
        }
        found
    }

    /// Counts the unexpired topics of a range. Also returns the first that the budget did not reach.
    fn count_range(
        &self,
        from: &str,
        end: Option<&str>,
        budget: &mut usize,
        now: Instant,
    ) -> (u64, Option<String>) {
        let has_expired = self.next_expiry().is_some_and(|at| at <= now);
        let cost = if has_expired { READ_COST } else { 1 };
        let (mut range, mut count) = (self.between(from, end), 0);
        for ByTopic(message) in range.by_ref().take(budget.div_ceil(cost)) {
            count += u64::from(!has_expired || !message.expiry().is_past(now));
            *budget = budget.saturating_sub(cost);
        }
        *budget = budget.saturating_sub(SEEK_COST);
        (
            count,
            range.next().map(|it| it.0.topic().as_str().to_owned()),
        )
    }

    fn between<'a>(
        &'a self,
        from: &str,
        end: Option<&str>,
    ) -> impl Iterator<Item = &'a ByTopic> + use<'a> {
        let end = end.map_or(Bound::Unbounded, |it| Bound::Excluded(it.as_bytes()));
        self.messages
            .range::<[u8], _>((Bound::Included(from.as_bytes()), end))
    }
}
