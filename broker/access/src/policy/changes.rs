//! Finds the rules that differ between two policies, to invalidate cached decisions selectively.

use std::collections::{BTreeMap, BTreeSet};

use super::{PolicySettings, Source};
use crate::acl::{AclRule, Condition, RuleSet};
use crate::backend::BackendQuery;

/// An element of the flattened list of authorization sources.
#[derive(Clone, Copy)]
enum Item<'a> {
    Backend(&'a BackendQuery),
    Rule(&'a AclRule),
    /// The dynamic ACL, whose rules are versioned separately.
    Dynamic,
}

/// Whether the item is a rule, its source text, and the listeners of each listener condition.
type Key<'a> = (bool, &'a str, Vec<&'a BTreeSet<Box<str>>>);

impl<'a> Item<'a> {
    /// A key that is equal only for equivalent items; `None` for a rule without source text. It
    /// includes the listeners because a zone's members can change while the text does not.
    fn key(&self) -> Option<Key<'a>> {
        let rule = match self {
            Self::Backend(query) => return Some((false, &query.config_text, Vec::new())),
            Self::Rule(rule) => rule,
            Self::Dynamic => return Some((false, "built_in_database", Vec::new())),
        };
        let mut listeners = Vec::new();
        for condition in &rule.conditions {
            if let Condition::Listener(names) = condition {
                listeners.push(&names.exact);
            }
        }
        Some((true, &rule.origin.as_ref()?.text, listeners))
    }
}

fn items(settings: &PolicySettings) -> Vec<Item<'_>> {
    let mut items = Vec::new();
    for source in &settings.sources {
        match source {
            Source::Backend(query) => items.push(Item::Backend(query)),
            Source::Dynamic => items.push(Item::Dynamic),
            Source::Rules(rules) => items.extend(rules.rules().iter().map(Item::Rule)),
        }
    }
    items
}

/// Returns the rules that were added, removed or moved, or `None` if the change can affect any
/// decision.
///
/// The other items are unchanged and in the same order. If no returned rule matches an action, both
/// policies therefore query the same backends and interpret their answers alike.
pub(super) fn between(before: &PolicySettings, after: &PolicySettings) -> Option<RuleSet> {
    // Without any source everything is allowed, whatever `no_match` says.
    if before.sources.is_empty() != after.sources.is_empty()
        || before.sources_disabled != after.sources_disabled
        || before.no_match != after.no_match
        || before.deny_disconnects != after.deny_disconnects
        || before.filtering != after.filtering
        || before.cache_config != after.cache_config
    {
        return None;
    }
    let (before, after) = (items(before), items(after));
    let mut positions = BTreeMap::<_, Vec<usize>>::new();
    for (position, item) in before.iter().enumerate() {
        positions.entry(item.key()).or_default().push(position);
    }
    let (mut next, mut changed, mut is_unchanged) = (0, Vec::new(), vec![false; before.len()]);
    for item in &after {
        let candidates = item.key().and_then(|key| positions.get(&Some(key)));
        match candidates.and_then(|positions| positions.iter().find(|position| **position >= next))
        {
            Some(position) => (is_unchanged[*position], next) = (true, position + 1),
            None => changed.push(item),
        }
    }
    let removed = before
        .iter()
        .zip(is_unchanged)
        .filter(|(_, is_unchanged)| !is_unchanged);
    let changed = changed.into_iter().chain(removed.map(|(item, _)| item));
    let changed = changed.map(|item| match item {
        Item::Backend(_) | Item::Dynamic => None,
        Item::Rule(rule) => Some((*rule).clone()),
    });
    changed.collect::<Option<_>>().map(RuleSet::new)
}
