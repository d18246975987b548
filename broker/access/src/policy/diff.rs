//! Summaries of changed rules, bans and users, for auditing.

use core::fmt;
use std::collections::BTreeMap;

use super::Policy;
use crate::authn::Chain;
use crate::credentials::{User, Users};

/// Maximum number of entries listed in an [`Excerpt`]. The rest are only counted.
const LISTED_MAX: usize = 32;

/// The entries added to and removed from the access files. A modified entry appears in both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyDiff {
    /// Added entries.
    pub new: Excerpt,
    /// Removed entries.
    pub gone: Excerpt,
}

/// The first entries of a list, and a count of the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excerpt {
    first: Vec<String>,
    more: usize,
}

impl PolicyDiff {
    /// Whether nothing was added or removed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.new.first.is_empty() && self.gone.first.is_empty()
    }

    /// Compares the source text of the rules.
    #[must_use]
    pub fn of_rules(before: &Policy, after: &Policy) -> Self {
        Self::of_lines(before.lines(), after.lines())
    }

    /// Compares the source text of the bans.
    #[must_use]
    pub fn of_bans(before: &Policy, after: &Policy) -> Self {
        Self::of_lines(before.bans().lines(), after.bans().lines())
    }

    /// Compares users, including password and superuser flag, and reports only their names.
    #[must_use]
    pub fn of_users(before: &Chain, after: &Chain) -> Self {
        let only_in = |one: &Chain, other: &Chain| {
            let is_known = |name: &str, user: &User| {
                let mut lists = other.user_lists();
                lists.any(|users| users.find(name) == Some(user))
            };
            let users = one.user_lists().flat_map(Users::iter);
            let users = users.filter(|(name, user)| !is_known(name, user));
            users.map(|(name, _)| name).collect()
        };
        Self {
            new: only_in(after, before),
            gone: only_in(before, after),
        }
    }

    fn of_lines<'a>(
        before: impl Iterator<Item = &'a str>,
        after: impl Iterator<Item = &'a str>,
    ) -> Self {
        // Net change in the number of occurrences of each line.
        let mut lines = BTreeMap::<&str, isize>::new();
        after.for_each(|line| *lines.entry(line).or_default() += 1);
        before.for_each(|line| *lines.entry(line).or_default() -= 1);
        let select = |predicate: fn(isize) -> bool| {
            let lines = lines.iter().filter(|(_, count)| predicate(**count));
            lines.map(|(line, _)| *line).collect()
        };
        Self {
            new: select(isize::is_positive),
            gone: select(isize::is_negative),
        }
    }
}

impl<'a> FromIterator<&'a str> for Excerpt {
    fn from_iter<I: IntoIterator<Item = &'a str>>(all: I) -> Self {
        let mut all = all.into_iter();
        let first = all.by_ref().take(LISTED_MAX).map(ToOwned::to_owned);
        Self {
            first: first.collect(),
            more: all.count(),
        }
    }
}

/// `allow all publish a; deny all publish b; 7 more`.
impl fmt::Display for Excerpt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join("; "))?;
        match self.more {
            0 => Ok(()),
            more => write!(f, "; {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use wire_message::Seed;

    use super::*;
    use crate::acl::Bans;
    use crate::acl::RuleSet;
    use crate::acl::rules_of_file;
    use crate::authn::{Authenticator, Passwords};
    use crate::credentials::UserKey;
    use crate::policy::{PolicySettings, Source};

    fn policy(rules: &str, bans: &str) -> Policy {
        let rules = rules_of_file("acl", rules).expect("valid");
        Policy::new(PolicySettings {
            bans: Bans::parse(bans, Seed(1)).expect("valid"),
            sources: vec![Source::Rules(RuleSet::new(rules))],
            ..PolicySettings::default()
        })
    }

    fn rendered(diff: &PolicyDiff) -> (String, String) {
        (diff.new.to_string(), diff.gone.to_string())
    }

    fn pair(new: &str, gone: &str) -> (String, String) {
        (new.to_owned(), gone.to_owned())
    }

    #[test]
    fn added_and_removed_lines_are_listed() {
        let before = policy("allow all publish a\nallow all publish b", "client x");
        let after = policy(
            "# ours\nallow all publish b\ndeny all publish c\ndeny all publish c",
            "client x\nuser y",
        );
        let rules = PolicyDiff::of_rules(&before, &after);
        assert_eq!(
            rendered(&rules),
            pair("deny all publish c", "allow all publish a")
        );
        let bans = PolicyDiff::of_bans(&before, &after);
        assert_eq!(rendered(&bans), pair("user y", ""));
        assert!(PolicyDiff::of_rules(&after, &after).is_empty());
        assert!(!bans.is_empty());
    }

    #[test]
    fn users_are_named_and_their_passwords_are_not() {
        let chain = |users: &str| {
            let users = Users::parse(users, Seed(1)).expect("valid");
            let passwords = Passwords::of(UserKey::Username, users);
            Chain::from_iter([Authenticator::Passwords(passwords)])
        };
        let [one, other] =
            [b"1", b"2"].map(|it| crate::hash_password(it, b"saltsalt").expect("valid"));
        let before = chain(&format!("a:{one}\nb:{one}\nc:{one}"));
        let after = chain(&format!("a:{one}\nb:{other}\nd:{one}"));
        let users = PolicyDiff::of_users(&before, &after);
        let sorted = |excerpt: &Excerpt| {
            let mut names = excerpt.first.clone();
            names.sort();
            names.concat()
        };
        assert_eq!((&*sorted(&users.new), &*sorted(&users.gone)), ("bd", "bc"));
    }

    #[test]
    fn entries_beyond_the_limit_are_counted() {
        let excerpt = Excerpt::from_iter(["x"; LISTED_MAX + 7]);
        assert!(excerpt.to_string().ends_with("x; 7 more"), "{excerpt}");
    }
}
