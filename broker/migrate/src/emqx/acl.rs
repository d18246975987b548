//! What a translated ACL can decide, as far as the configuration shows.

use broker_access::{AclRule, Actions, Condition, Effect, parse_rules};

use super::backend::Entry;
use crate::section::text;

/// The filters that the `acl.conf` of a new EMQX denies.
const DEFAULT_DENIALS: [&str; 3] = ["$SYS/#", "eq #", "eq +/#"];

/// An ACL source.
pub(super) struct Source {
    pub(super) entry: Entry,
    /// The rules of a file. Those of other sources are unknown.
    pub(super) rules: Option<Vec<AclRule>>,
}

/// The sources in order, and `no_match`.
pub(super) struct Acl {
    pub(super) sources: Vec<Source>,
    pub(super) no_match: Effect,
}

impl Source {
    pub(super) fn new(entry: Entry) -> Self {
        let rules = || parse_rules(&text(&entry.settings["rules"])).unwrap_or_default();
        Self {
            rules: (entry.kind == "file").then(rules),
            entry,
        }
    }

    /// Removes the rule that EMQX installs for the user `dashboard`.
    pub(super) fn without_dashboard_rule(mut self) -> Self {
        let is_dashboard = |rule: &AclRule| rule.effect == Effect::Allow && is_default_rule(rule);
        if !self.has_rule(is_dashboard) {
            return self;
        }
        let rules = text(&self.entry.settings["rules"]);
        let lines = rules.lines().map(|line| {
            if parse_rules(line).is_ok_and(|rules| rules.iter().any(is_dashboard)) {
                "# The rule for `dashboard` is left out: it would match a token's `sub`."
            } else {
                line
            }
        });
        self.entry.settings["rules"] = lines.collect::<Vec<_>>().join("\n").into();
        Self::new(self.entry)
    }

    /// Whether a rule of a file satisfies `predicate`.
    pub(super) fn has_rule(&self, predicate: impl Fn(&AclRule) -> bool) -> bool {
        self.rules.iter().flatten().any(predicate)
    }

    /// Whether its decisions may depend on the user name, apart from EMQX's rule for `dashboard`.
    pub(super) fn uses_username(&self) -> bool {
        self.entry.kind == "built_in_database"
            || self.entry.uses("${username}")
            || self.has_rule(|rule| is_by_user(rule) && !is_default_rule(rule))
    }
}

impl Acl {
    /// Whether the sources from index `first` on, or `no_match`, can have this effect.
    pub(super) fn can_decide(&self, first: usize, effect: Effect) -> bool {
        self.can_reach(first, |rule| rule.effect == effect, effect)
    }

    /// Whether it can deny more than the `acl.conf` of a new EMQX.
    pub(super) fn is_restrictive(&self) -> bool {
        let restricts = |rule: &AclRule| rule.effect == Effect::Deny && !is_default_rule(rule);
        self.can_reach(0, restricts, Effect::Deny)
    }

    /// Whether a request can reach `no_match`.
    pub(super) fn needs_no_match(&self) -> bool {
        !self.sources.iter().any(|it| it.has_rule(is_catch_all))
    }

    /// Whether a subscription below `$SYS/` can reach `no_match`.
    pub(super) fn leaves_system_topics_open(&self) -> bool {
        let decides = |rule: &AclRule| {
            let mut topics = rule.topics.iter().map(ToString::to_string);
            rule.conditions.is_empty() && rule.actions.subscribe && topics.any(|it| it == "$SYS/#")
        };
        self.needs_no_match() && !self.sources.iter().any(|it| it.has_rule(decides))
    }

    /// Whether a request can reach unknown rules, one that satisfies `predicate`, or a `no_match` of `effect`.
    fn can_reach(
        &self,
        first: usize,
        predicate: impl Fn(&AclRule) -> bool,
        effect: Effect,
    ) -> bool {
        for source in self.sources.iter().skip(first) {
            let Some(rules) = &source.rules else {
                return true;
            };
            if let Some(rule) = rules.iter().find(|it| predicate(it) || is_catch_all(it)) {
                return predicate(rule);
            }
        }
        self.no_match == effect
    }
}

pub(super) fn is_by_user(rule: &AclRule) -> bool {
    let mut conditions = rule.conditions.iter();
    conditions.any(|it| matches!(it, Condition::User(_)))
}

fn is_catch_all(rule: &AclRule) -> bool {
    rule.conditions.is_empty() && rule.topics.is_empty() && rule.actions == Actions::ALL
}

/// Whether a rule is one of the two about `$SYS/#` that EMQX installs.
fn is_default_rule(rule: &AclRule) -> bool {
    let is_for_default_clients = match (rule.effect, rule.conditions.as_slice()) {
        (Effect::Allow, [Condition::User(names)]) => names.contains("dashboard"),
        (Effect::Deny, []) => true,
        (Effect::Allow | Effect::Deny, _) => false,
    };
    let mut topics = rule.topics.iter().map(ToString::to_string);
    is_for_default_clients
        && !rule.actions.publish
        && !rule.topics.is_empty()
        && topics.all(|it| DEFAULT_DENIALS.contains(&it.as_str()))
}
