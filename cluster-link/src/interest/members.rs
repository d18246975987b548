//! Per-node member counts of shared subscriptions.
//!
//! A count is encoded as a pseudo-filter, and so is compared and repaired like other interest. It matches no topic.
//! The default, one connected member, is not announced.

use super::message::{InterestEntry, Pattern};

/// Prefix of a pseudo-filter. No valid filter or topic starts with it.
const PSEUDO_FILTER_PREFIX: &str = "#/";

/// Members of a shared subscription on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Connected members.
    pub online: u32,
    /// Disconnected members with a session. Announced only if no member is connected.
    pub offline: u32,
}

impl Members {
    /// The default when no count is announced.
    pub(super) const ONE: Self = Self {
        online: 1,
        offline: 0,
    };

    /// The counts as announced. From 32 up they are rounded to five significant bits, so that a large group does not
    /// announce every change.
    #[must_use]
    pub const fn announced(self) -> Self {
        if self.online > 0 {
            return Self {
                online: rounded(self.online),
                offline: 0,
            };
        }
        Self {
            online: 0,
            offline: rounded(self.offline),
        }
    }

    /// Encodes the counts as a pseudo-filter; `None` if none is needed.
    #[must_use]
    pub fn interest_entry(self, filter: &str, group: &str) -> Option<InterestEntry> {
        let Self { online, offline } = self.announced();
        let count = match (online, offline) {
            (0, 0) | (1, _) => return None,
            (0, offline) => format!("-{offline}"),
            (online, _) => online.to_string(),
        };
        Some(InterestEntry::Pattern(Pattern {
            filter: format!("{PSEUDO_FILTER_PREFIX}{filter}").into(),
            group: format!("{group}/{count}").into(),
        }))
    }

    /// The bytes of a group's pseudo-filter that precede the count.
    pub(super) fn prefix(filter: &str, group: &str) -> Vec<u8> {
        format!("{PSEUDO_FILTER_PREFIX}{filter}\0{group}/").into_bytes()
    }

    /// Parses the count of a pseudo-filter.
    pub(super) fn parse(count: &[u8]) -> Option<Self> {
        let count = core::str::from_utf8(count).ok()?;
        let (online, offline) = match count.strip_prefix('-') {
            Some(offline) => (0, offline.parse().ok()?),
            None => (count.parse().ok()?, 0),
        };
        Some(Self { online, offline })
    }
}

impl Pattern {
    /// The topic filter, without any pseudo-filter prefix.
    #[must_use]
    pub fn subject(&self) -> &str {
        self.filter
            .strip_prefix(PSEUDO_FILTER_PREFIX)
            .unwrap_or(&self.filter)
    }
}

const fn rounded(count: u32) -> u32 {
    let low = count.bit_width().saturating_sub(5);
    count >> low << low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_counts_are_rounded() {
        assert!((0..32).all(|count| rounded(count) == count));
        assert_eq!(
            (rounded(63), rounded(100), rounded(u32::MAX)),
            (62, 100, 31 << 27)
        );
        assert!((1..5_000).all(|count| count - rounded(count) <= count / 16));
    }

    #[test]
    fn one_member_is_the_default_and_other_counts_round_trip() {
        let members = |online, offline| Members { online, offline };
        for silent in [members(0, 0), members(1, 0), members(1, 9)] {
            assert_eq!(silent.interest_entry("a/+", "g"), None);
        }
        for (announced, known) in [
            (members(9, 3), members(9, 0)),
            (members(0, 1), members(0, 1)),
        ] {
            let Some(InterestEntry::Pattern(pattern)) = announced.interest_entry("a/+", "g") else {
                unreachable!("{announced:?} is said");
            };
            assert_eq!(pattern.subject(), "a/+");
            let mut text = Vec::new();
            pattern.write(&mut text);
            let count = text.strip_prefix(&*Members::prefix("a/+", "g"));
            assert_eq!(count.and_then(Members::parse), Some(known));
        }
    }
}
