//! Loading a changed configuration without parsing its unchanged rules again.

use core::mem;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::environment::overrides;
use crate::{
    Changes, Config, Effective, FileSnapshot, LoadError, Loaded, check_document_name, load_snapshot,
};

/// The prefix of a rule's key.
const RULES: &str = "rule_engine.rules.";

/// Loads the same values as [`load_snapshot`], but shares unchanged rules with `former`, an earlier result of this function.
///
/// A rule is shared if a single runtime change defines all of it.
///
/// # Errors
///
/// As [`load_snapshot`].
pub fn load_incremental(
    written: &FileSnapshot,
    changes: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
    former: &Config,
) -> Result<Loaded, LoadError> {
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    let loaded = try_load(written, changes, &environment, former);
    loaded.map_or_else(|| load_snapshot(written, changes, environment), Ok)
}

/// `None` on any error, which a full load then reports.
fn try_load(
    written: &FileSnapshot,
    changes: &Changes,
    environment: &BTreeMap<String, String>,
    former: &Config,
) -> Option<Loaded> {
    changes.check_limits().ok()?;
    let (mut rest, mut changed_rules) = (Changes::default(), Vec::new());
    for (key, change) in &changes.0 {
        match rule_id(key) {
            Some(id) => changed_rules.push((id, change)),
            None => _ = rest.0.insert(key.clone(), change.clone()),
        }
    }
    let layers = [rest.tree().ok()?, overrides(environment).ok()?];
    let layers = layers
        .each_ref()
        .map(|it| it.field("rule_engine")?.field("rules"));
    let (mut reused, mut fresh) = (Vec::new(), Vec::new());
    // Both are ordered by ID.
    let mut known = former.rule_engine.rules.0.iter().peekable();
    for (id, change) in changed_rules {
        if layers.iter().flatten().all(|it| it.field(id).is_none()) {
            while known.next_if(|(other, _)| other.as_str() < id).is_some() {}
            let same =
                known.next_if(|(other, it)| *other == id && it.source.as_ref() == Some(change));
            if let Some((_, rule)) = same {
                reused.push((id.to_owned(), Arc::clone(rule)));
                continue;
            }
            // Unlike HOCON, JSON can't refer to anything outside its text.
            if serde_json::from_str::<serde_json::Value>(&change.value).is_ok() {
                fresh.push((id, change));
            }
        }
        rest.0.insert(format!("{RULES}{id}"), change.clone());
    }
    let mut loaded = load_snapshot(written, &rest, environment.clone()).ok()?;
    let rules = &mut loaded.config.rule_engine.rules.0;
    for (id, change) in fresh {
        if let Some(rule) = rules.get_mut(id) {
            Arc::make_mut(rule).source = Some(change.clone());
        }
    }
    // These replace the file's rules with the same IDs.
    for (id, rule) in mem::replace(rules, reused.into_iter().collect()) {
        rules.entry(id).or_insert(rule);
    }
    list_rules(&mut loaded)?;
    loaded.overrides = changes.overrides(written, &loaded.config.node.data_dir);
    Some(loaded)
}

/// Rebuilds the rules' entries in [`Loaded::values`], where they come first in their section.
fn list_rules(loaded: &mut Loaded) -> Option<()> {
    let values = &mut loaded.values;
    values.retain(|it| !it.path.starts_with(RULES));
    let start = values
        .iter()
        .position(|it| it.path.starts_with("rule_engine."))?;
    let tail = values.split_off(start);
    let rules = loaded.config.rule_engine.rules.0.values();
    values.extend(rules.map(|rule| Effective {
        path: rule.path.clone(),
        text: rule.shown.clone(),
        origin: rule.origin.clone(),
    }));
    values.extend(tail);
    Some(())
}

/// The ID in a key that names a whole rule.
fn rule_id(key: &str) -> Option<&str> {
    key.strip_prefix(RULES)
        .filter(|id| check_document_name(id).is_ok())
}
