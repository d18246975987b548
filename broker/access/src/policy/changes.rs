//! What differs between two policies.

use std::collections::{BTreeMap, BTreeSet};

use super::{PolicySettings, Source};
use crate::acl::{AclRule, Condition, RuleSet};
use crate::backend::BackendQuery;

/// Something in a policy's list of sources.
#[derive(Clone, Copy)]
enum Item<'a> {
    Backend(&'a BackendQuery),
    Rule(&'a AclRule),
    /// What stands in it has editions of its own.
    Dynamic,
}

/// Whether it is a rule, what is written, and the listeners that each of its conditions names.
type Text<'a> = (bool, &'a str, Vec<&'a BTreeSet<Box<str>>>);

impl<'a> Item<'a> {
    /// What is written there, and the listeners that are meant by it: those of a zone may be others by now. What is alike in
    /// both means the same. `None`: nobody wrote it.
    fn text(&self) -> Option<Text<'a>> {
        let rule = match self {
            Self::Backend(query) => return Some((false, &query.written, Vec::new())),
            Self::Rule(rule) => rule,
            Self::Dynamic => return Some((false, "built_in_database", Vec::new())),
        };
        let mut listeners = Vec::new();
        for condition in &rule.who {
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

/// The rules that only one of both has, or has elsewhere; `None` if something has changed that may concern everybody.
///
/// All others are the same and in the same order. So where none of these fits, both policies come to the same backends, and
/// decide alike about their answers.
pub(super) fn between(before: &PolicySettings, after: &PolicySettings) -> Option<RuleSet> {
    if before.no_match != after.no_match
        || before.deny_disconnects != after.deny_disconnects
        || before.remembers != after.remembers
    {
        return None;
    }
    let (before, after) = (items(before), items(after));
    let mut places = BTreeMap::<_, Vec<usize>>::new();
    for (place, item) in before.iter().enumerate() {
        places.entry(item.text()).or_default().push(place);
    }
    let (mut next, mut changed, mut is_kept) = (0, Vec::new(), vec![false; before.len()]);
    for item in &after {
        let known = item.text().and_then(|text| places.get(&Some(text)));
        match known.and_then(|places| places.iter().find(|place| **place >= next)) {
            Some(place) => (is_kept[*place], next) = (true, place + 1),
            None => changed.push(item),
        }
    }
    let gone = before.iter().zip(is_kept).filter(|(_, is_kept)| !is_kept);
    let changed = changed.into_iter().chain(gone.map(|(item, _)| item));
    let changed = changed.map(|item| match item {
        Item::Backend(_) | Item::Dynamic => None,
        Item::Rule(rule) => Some((*rule).clone()),
    });
    changed.collect::<Option<_>>().map(RuleSet::new)
}
