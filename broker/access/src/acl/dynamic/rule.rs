//! A rule of the dynamic ACL, and its conversion to and from records and file syntax.

use core::fmt::Write as _;
use std::collections::BTreeSet;

use serde_json::Value;
use shard_engine::{AclAction, Principal};

use super::{RuleList, RuleScope};
use crate::acl::import::{quote, quote_pattern};
use crate::acl::pattern::Pattern;
use crate::acl::record::{record_from_strings, rule_from_record};
use crate::acl::rule::{AclRule, Actions, Condition, Effect};

const NEEDS_ACL_FILE: &str = "rules for attributes, for anonymous clients, or for both names and regular expressions need an ACL file; zones \
 and listeners must be given as one regular expression, as in zone ~\"sensors\"";

/// Approximate memory of a typical rule, and of each topic level.
const RULE_BYTES: usize = 200;
const LEVEL_BYTES: usize = 32;

/// A rule with one topic. The list that holds it determines which clients it applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicRule {
    /// Allow or deny.
    pub effect: Effect,
    /// Additional conditions. Each maps to a different [record field](Condition::field).
    pub conditions: Box<[Condition]>,
    /// The actions that it applies to.
    pub actions: Actions,
    /// The topics that it applies to.
    pub topic: Pattern,
}

impl DynamicRule {
    /// Converts a file rule into one list per named client or user, or one for all, with a rule per
    /// topic.
    ///
    /// # Errors
    ///
    /// If the dynamic ACL cannot represent the rule.
    pub fn of(rule: &AclRule) -> Result<Vec<RuleList>, &'static str> {
        let (mut owners, mut conditions) = (None, Vec::new());
        let mut fields = BTreeSet::new();
        for condition in &rule.conditions {
            let named = match condition {
                Condition::Client(names) => Some((RuleScope::Client, names)),
                Condition::User(names) => Some((RuleScope::User, names)),
                Condition::Address(_)
                | Condition::Anonymous
                | Condition::Attribute(..)
                | Condition::Listener(_)
                | Condition::Zone(_) => None,
            };
            let named = named.filter(|(_, names)| names.patterns.is_empty() && owners.is_none());
            if named.is_some() {
                owners = named;
            } else if condition.field().is_some_and(|it| fields.insert(it.0)) {
                conditions.push(condition.clone());
            } else {
                return Err(NEEDS_ACL_FILE);
            }
        }
        if rule.topics.is_empty() {
            return Err(
                "the rule has no topic; `#` matches all topics except those that begin with `$`",
            );
        }
        let conditions = conditions.into_boxed_slice();
        let rules = rule.topics.iter().map(|topic| Self {
            effect: rule.effect,
            conditions: conditions.clone(),
            actions: rule.actions,
            topic: topic.clone(),
        });
        let rules: Vec<_> = rules.collect();
        let Some((scope, owners)) = owners else {
            return Ok(vec![(RuleScope::All, Box::default(), rules)]);
        };
        let owners = owners.exact.iter();
        let lists = owners.map(|name| (scope, name.clone(), rules.clone()));
        Ok(lists.collect())
    }

    /// Parses an object with `permission`, `action` and `topic`, and optionally `qos`, `retain`,
    /// `clientid_re`, `username_re`, `ipaddr`, `zone_re` and `listener_re`.
    ///
    /// # Errors
    ///
    /// If a field is missing, unknown or invalid.
    pub fn of_record(record: &Value) -> Result<Self, String> {
        let mut rule = rule_from_record(record)?;
        if rule.actions.subscribe && rule.actions.retain.is_some() {
            return Err("`retain` applies to publishing only, not to subscriptions".to_owned());
        }
        Ok(Self {
            effect: rule.effect,
            conditions: rule.conditions.into(),
            actions: rule.actions,
            topic: rule.topics.pop().ok_or("`topic` is missing")?,
        })
    }

    /// Parses a record whose values are all strings, such as a CSV row. Empty optional fields are
    /// ignored.
    ///
    /// # Errors
    ///
    /// If a field is missing, repeated, unknown or invalid.
    pub fn of_texts<'a>(
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, String> {
        Self::of_record(&Value::Object(record_from_strings(fields)?))
    }

    /// The approximate memory use of the rule, in typical rules.
    #[must_use]
    pub fn weight(&self) -> usize {
        let topic = self.topic.to_string();
        let levels = topic.split('/').count();
        let patterns = self.conditions.iter().map(Condition::pattern_bytes);
        let bytes = topic.len() + levels * LEVEL_BYTES + patterns.sum::<usize>();
        1 + bytes / RULE_BYTES
    }

    /// Formats the rule as a line of an ACL file.
    #[must_use]
    pub fn line(&self, scope: RuleScope, name: &str) -> String {
        let mut line = match self.effect {
            Effect::Allow => "allow".to_owned(),
            Effect::Deny => "deny".to_owned(),
        };
        // Writing to a `String` cannot fail.
        _ = match scope {
            RuleScope::All if !self.conditions.is_empty() => Ok(()),
            RuleScope::All => write!(line, " all"),
            RuleScope::Client => write!(line, " client {}", quote(name)),
            RuleScope::User => write!(line, " user {}", quote(name)),
        };
        for (field, text) in self.conditions.iter().filter_map(Condition::field) {
            let keyword = match field {
                "clientid_re" => "client",
                "ipaddr" => "from",
                "username_re" => "user",
                field => field.trim_end_matches("_re"),
            };
            let text = if keyword == "from" {
                text
            } else {
                quote_pattern(&text)
            };
            _ = write!(line, " {keyword} {text}");
        }
        line += match (self.actions.publish, self.actions.subscribe) {
            (true, true) => " publish,subscribe",
            (true, false) => " publish",
            (false, _) => " subscribe",
        };
        if self.actions.qos != Actions::ALL.qos {
            let levels = ["0", "1", "2"].into_iter().enumerate();
            let levels = levels.filter(|(level, _)| self.actions.qos >> level & 1 == 1);
            let levels: Vec<_> = levels.map(|(_, level)| level).collect();
            _ = write!(line, " qos {}", levels.join(","));
        }
        if let Some(retain) = self.actions.retain {
            _ = write!(line, " retain {retain}");
        }
        let topic = match &self.topic {
            Pattern::Exactly(text) => format!("eq {}", quote(text)),
            Pattern::Filter(_) => quote(&self.topic.to_string()),
        };
        line + " " + &topic
    }

    /// Like [`AclRule::matches`], for a client that is already known to be in the list's scope.
    pub(super) fn matches(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.actions.matches(action)
            && self.topic.matches(self.effect, principal, action)
            && self
                .conditions
                .iter()
                .all(|condition| condition.matches(principal))
    }

    /// Whether the rule matches all topics of a subscription.
    pub(super) fn matches_whole(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.matches(principal, action) && self.topic.covers_whole(principal, action)
    }
}
