//! The stored form of rule lists.
//!
//! A key is a letter for the scope, followed by the client ID or user name. Its value is the rules as lines of an ACL file,
//! with the subject `all`. The empty key holds the format version.

use std::io;

use broker_access::{DynamicRule, RuleScope, parse_rules};

use super::RulesError;

/// Maximum number of rules in one list, which is scanned linearly. Longer lists are rejected.
pub(super) const LIST_RULES_MAX: usize = 100;

/// A key and its value, which is empty if there are no rules.
pub(super) type Record = (Box<[u8]>, Box<str>);

/// Rule lists in their stored form, which takes a fraction of the memory of parsed rules.
#[derive(Clone, Debug, Default)]
pub struct RuleTexts(Vec<Record>);

impl RuleTexts {
    /// Appends rules to a subject's list.
    ///
    /// # Errors
    ///
    /// [`RulesError::ListFull`].
    pub fn push(
        &mut self,
        scope: RuleScope,
        name: &str,
        rules: &[DynamicRule],
    ) -> Result<(), RulesError> {
        let lines = rules.iter().map(|it| it.line(RuleScope::All, "") + "\n");
        let (key, text) = (key(scope, name), lines.collect::<String>());
        match self.0.last_mut().filter(|last| last.0 == key) {
            Some(last) => last.1 = concatenate(&key, &last.1, &text)?,
            None => self.0.push((key, text.as_str().into())),
        }
        Ok(())
    }

    /// One record per subject, in key order.
    pub(super) fn into_records(mut self) -> Result<Vec<Record>, RulesError> {
        self.0.sort_by(|one, other| one.0.cmp(&other.0));
        for parts in self.0.chunk_by_mut(|one, other| one.0 == other.0) {
            let (first, rest) = parts.split_first_mut().expect("a chunk is not empty");
            for (key, text) in rest {
                first.1 = concatenate(key, &first.1, &core::mem::take(text))?;
            }
        }
        self.0.dedup_by(|one, other| one.0 == other.0);
        Ok(self.0)
    }
}

/// Joins two parts of a list, unless it would be too long.
pub(super) fn concatenate(key: &[u8], first: &str, second: &str) -> Result<Box<str>, RulesError> {
    if first.lines().count() + second.lines().count() <= LIST_RULES_MAX {
        return Ok([first, second].concat().into());
    }
    Err(RulesError::ListFull(match split_key(key)? {
        (RuleScope::All, _) => "all clients together".to_owned(),
        (RuleScope::Client, name) => format!("the client `{name}`"),
        (RuleScope::User, name) => format!("the user `{name}`"),
    }))
}

/// Keys sort in the order in which their scopes are evaluated.
pub(super) fn key(scope: RuleScope, name: &str) -> Box<[u8]> {
    let prefix = match scope {
        RuleScope::Client => b"c",
        RuleScope::User => b"u",
        RuleScope::All => b"x",
    };
    [prefix, name.as_bytes()].concat().into()
}

pub(super) fn split_key(key: &[u8]) -> io::Result<(RuleScope, &str)> {
    match str::from_utf8(key)
        .ok()
        .and_then(|it| it.split_at_checked(1))
    {
        Some(("c", name)) => Ok((RuleScope::Client, name)),
        Some(("u", name)) => Ok((RuleScope::User, name)),
        Some(("x", "")) => Ok((RuleScope::All, "")),
        _ => Err(damaged(key)),
    }
}

/// The client ID or user name in a key, for messages.
pub(super) fn name_of(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned()
}

pub(super) fn damaged(key: &[u8]) -> io::Error {
    io::Error::other(format!(
        "the stored rules of `{}` are damaged",
        name_of(key)
    ))
}

pub(super) fn decode(text: &[u8]) -> Option<Vec<DynamicRule>> {
    let lines = parse_rules(str::from_utf8(text).ok()?).ok()?;
    let rules = lines.iter().map(|line| {
        let (_, _, mut rules) = DynamicRule::of(line).ok()?.pop()?;
        rules.pop().filter(|_| rules.is_empty())
    });
    let rules: Vec<_> = rules.collect::<Option<_>>()?;
    (1..=LIST_RULES_MAX).contains(&rules.len()).then_some(rules)
}
