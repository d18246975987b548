//! One rule of a dynamic ACL, and how it is written in a line.

use core::fmt::Write as _;
use std::collections::BTreeSet;

use serde_json::Value;
use shard_engine::{AclAction, Principal};

use super::{RuleList, RuleScope};
use crate::acl::import::{quote, quote_pattern};
use crate::acl::pattern::Pattern;
use crate::acl::record::{record_of_texts, rule_of_record};
use crate::acl::rule::{AclRule, Actions, Condition, Effect};

const ELSEWHERE: &str = "rules for attributes, for anonymous clients, or for both names and regular expressions need an ACL file; zones \
 and listeners must be given as one regular expression, as in zone ~\"sensors\"";

/// Bytes of memory that a usual rule takes, and of those what each level of its topic does.
const RULE_BYTES: usize = 200;
const LEVEL_BYTES: usize = 32;

/// A rule. For whom it is says first of all the place where it stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicRule {
    /// What it says.
    pub effect: Effect,
    /// What has to hold besides. Each has [a field](Condition::field), and none has that of another.
    pub who: Box<[Condition]>,
    /// For what.
    pub actions: Actions,
    /// On which topics.
    pub topic: Pattern,
}

impl DynamicRule {
    /// A rule of a line as rules of a dynamic ACL: for everybody whom it names, or for all, one for each of its topics.
    ///
    /// # Errors
    ///
    /// In a sentence without a dot why it can't stand there.
    pub fn of(rule: &AclRule) -> Result<Vec<RuleList>, &'static str> {
        let (mut owners, mut who) = (None, Vec::new());
        let mut fields = BTreeSet::new();
        for condition in &rule.who {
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
                who.push(condition.clone());
            } else {
                return Err(ELSEWHERE);
            }
        }
        if rule.topics.is_empty() {
            return Err(
                "the rule has no topic; `#` matches all topics except those that begin with `$`",
            );
        }
        let who = who.into_boxed_slice();
        let rules = rule.topics.iter().map(|topic| Self {
            effect: rule.effect,
            who: who.clone(),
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

    /// Reads a record: an object with `permission`, `action`, `topic`, and if need be `qos`, `retain`, `clientid_re`, `username_re`,
    /// `ipaddr`, `zone_re` and `listener_re`.
    ///
    /// # Errors
    ///
    /// What is wrong, in a sentence without a dot.
    pub fn of_record(record: &Value) -> Result<Self, String> {
        let mut rule = rule_of_record(record)?;
        if rule.actions.subscribe && rule.actions.retain.is_some() {
            return Err("`retain` applies to publishing only, not to subscriptions".to_owned());
        }
        Ok(Self {
            effect: rule.effect,
            who: rule.who.into(),
            actions: rule.actions,
            topic: rule.topics.pop().ok_or("`topic` is missing")?,
        })
    }

    /// Reads the same from fields with their texts, as tables have them. An empty one says nothing.
    ///
    /// # Errors
    ///
    /// As above.
    pub fn of_texts<'a>(
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, String> {
        Self::of_record(&Value::Object(record_of_texts(fields)?))
    }

    /// For how many usual rules it counts: for as many as it takes the memory of.
    #[must_use]
    pub fn weight(&self) -> usize {
        let topic = self.topic.to_string();
        let levels = topic.split('/').count();
        let patterns = self.who.iter().map(Condition::pattern_bytes);
        let bytes = topic.len() + levels * LEVEL_BYTES + patterns.sum::<usize>();
        1 + bytes / RULE_BYTES
    }

    /// The line of a file with rules that says the same.
    #[must_use]
    pub fn line(&self, scope: RuleScope, name: &str) -> String {
        let mut line = match self.effect {
            Effect::Allow => "allow".to_owned(),
            Effect::Deny => "deny".to_owned(),
        };
        // A string takes everything, here and below.
        _ = match scope {
            RuleScope::All if !self.who.is_empty() => Ok(()),
            RuleScope::All => write!(line, " all"),
            RuleScope::Client => write!(line, " client {}", quote(name)),
            RuleScope::User => write!(line, " user {}", quote(name)),
        };
        for (field, text) in self.who.iter().filter_map(Condition::field) {
            let word = match field {
                "clientid_re" => "client",
                "ipaddr" => "from",
                "username_re" => "user",
                field => field.trim_end_matches("_re"),
            };
            let text = if word == "from" {
                text
            } else {
                quote_pattern(&text)
            };
            _ = write!(line, " {word} {text}");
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

    /// Whether it decides about what one of those wants for whom it is: see [`AclRule::fits`].
    pub(super) fn fits(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.actions.include(intent)
            && self.topic.fits(self.effect, who, intent)
            && self.who.iter().all(|condition| condition.holds(who))
    }
}
