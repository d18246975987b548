//! Values that were read from the API and are written back. A mask stands for the stored secret.
//!
//! Secrets belong to an entry: a document, an item of a list, or a section. They are kept unless its server changes.
//! A mask that stands for nothing is left for [`super::guard::check`] to refuse.

use std::collections::{BTreeMap, BTreeSet};

use broker_config::{Changes, Effective, is_at_or_below, is_masked, json_of, restore_secrets};
use broker_control::BrokerHandle;
use serde_json::Value;

use super::ConfigValue;
use super::guard::{check_same_server, join};
use super::section::entry_at;
use crate::request::{Problem, run_blocking};

/// JSON texts by configuration key. `None` is a reset.
type Texts = BTreeMap<String, Option<String>>;

/// Levels of a key. A deeper one is passed on as it is.
const LEVELS_MAX: usize = 16;

/// The values in force, of the sections that a request changes.
#[derive(Default)]
struct Shown {
    /// As the API returns them, with some lists and objects as HOCON text.
    returned: Value,
    /// With that text parsed.
    parsed: Value,
    documents: BTreeSet<String>,
}

/// A request that has masks.
struct Request<'a> {
    keys: &'a BTreeSet<String>,
    documents: &'a BTreeSet<String>,
}

/// `texts` with the stored values in place of those that the API has masked or returned as HOCON text.
pub(super) async fn restore(broker: &BrokerHandle, texts: Texts) -> Result<Texts, Problem> {
    let is_candidate = |text: &String| ["***", "\"[", "\"{"].iter().any(|it| text.contains(it));
    if !texts.values().flatten().any(is_candidate) {
        return Ok(texts);
    }
    let stored = broker.written_config().await;
    let (stored, config) = (stored.map_err(Problem::unavailable)?, broker.config());
    run_blocking(move || restore_from(texts, &stored, &config)).await
}

fn restore_from(mut texts: Texts, stored: &Value, config: &[Effective]) -> Result<Texts, Problem> {
    let keys: BTreeSet<_> = texts.keys().filter_map(|it| Changes::key(it)).collect();
    let is_unclear = |key: &String| {
        key.split('.').count() > LEVELS_MAX
            || key
                .match_indices('.')
                .any(|(at, _)| keys.contains(&key[..at]))
    };
    if keys.len() < texts.len() || keys.iter().any(is_unclear) {
        return Ok(texts);
    }
    let mut edited = Value::Null;
    for (key, text) in &texts {
        let value = text.as_deref().and_then(|it| serde_json::from_str(it).ok());
        *entry_at(&mut edited, &Changes::key(key).unwrap_or_default()) = value.unwrap_or_default();
    }
    let (shown, mut sent) = (Shown::of(config, &edited), edited.clone());
    parse_texts(&mut edited, &shown.returned, &shown.parsed);
    let request = Request {
        keys: &keys,
        documents: &shown.documents,
    };
    request.restore("", &mut edited, stored, &shown.parsed)?;
    for (key, text) in &mut texts {
        let key = Changes::key(key).unwrap_or_default();
        let value = entry_at(&mut edited, &key);
        if value != entry_at(&mut sent, &key) {
            *text = Some(value.to_string());
        }
    }
    Ok(texts)
}

impl Shown {
    fn of(config: &[Effective], edited: &Value) -> Self {
        let mut shown = Self::default();
        for row in config {
            let section = row.path.split(['.', '[']).next().unwrap_or_default();
            if edited.get(section).is_none() {
                continue;
            }
            let row = row.masked();
            let value = ConfigValue::from(&row).value;
            if value.as_object().is_some_and(|it| !it.is_empty()) {
                shown.documents.insert(row.path.clone());
            }
            let is_text = value.is_string() && row.text.starts_with(['[', '{']);
            let parsed = is_text.then(|| json_of(&row.text).ok()).flatten();
            *entry_at(&mut shown.parsed, &row.path) = parsed.unwrap_or_else(|| value.clone());
            *entry_at(&mut shown.returned, &row.path) = value;
        }
        shown
    }
}

impl Request<'_> {
    /// Restores the secrets of the entries at or below `path`.
    fn restore(
        &self,
        path: &str,
        edited: &mut Value,
        stored: &Value,
        shown: &Value,
    ) -> Result<(), Problem> {
        if !has_mask(edited) || stored.is_null() {
            return Ok(());
        }
        let is_document = self.documents.contains(path);
        // A mask in place of a whole section or list is no secret of this entry.
        let has_own_secret = |(name, value): (&String, &Value)| {
            (shown[name].is_string() || name == "headers")
                && has_mask(&shown[name])
                && has_mask(value)
        };
        match edited {
            Value::Array(items) => {
                let former = shown.as_array().map_or(&[][..], Vec::as_slice);
                let positions = former_positions(items, former);
                for (item, position) in items.iter_mut().zip(positions) {
                    let Some(at) = position else { continue };
                    check_same_server(path, item, &stored[at], &shown[at])?;
                    restore_secrets(item, &stored[at]);
                }
            }
            Value::Object(fields) if !is_document && !fields.iter().any(has_own_secret) => {
                for (name, value) in fields {
                    self.restore(&join(path, name), value, &stored[name], &shown[name])?;
                }
            }
            Value::Object(_) => {
                let is_replaced =
                    is_document && self.keys.iter().any(|it| is_at_or_below(path, it));
                let mut entry = if is_replaced {
                    Value::Null
                } else {
                    stored.clone()
                };
                merge(&mut entry, edited);
                check_same_server(path, &entry, stored, shown)?;
                restore_secrets(edited, stored);
            }
            Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => {}
        }
        Ok(())
    }
}

/// Where each item with a mask was in the list, if that is certain: it is unchanged, or the only one that has changed.
fn former_positions(items: &[Value], former: &[Value]) -> Vec<Option<usize>> {
    let stays = |at: usize| former.get(at).is_some_and(|it| is_part_of(&items[at], it));
    let changed = (0..items.len()).filter(|at| !stays(*at)).count();
    let position = |(at, item): (usize, &Value)| {
        if !has_mask(item) {
            return None;
        }
        if items.len() >= former.len() && stays(at) {
            return Some(at);
        }
        let mut equal = (0..former.len()).filter(|it| is_part_of(item, &former[*it]));
        match (equal.next(), equal.next()) {
            (Some(only), None) => (items.len() <= former.len()).then_some(only),
            _ => (items.len() == former.len() && changed == 1).then_some(at),
        }
    };
    items.iter().enumerate().map(position).collect()
}

/// Whether `part` equals `whole`, except for fields that it lacks.
fn is_part_of(part: &Value, whole: &Value) -> bool {
    match part {
        Value::Object(fields) => fields.iter().all(|(name, it)| is_part_of(it, &whole[name])),
        Value::Array(_) | Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => {
            part == whole
        }
    }
}

fn has_mask(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_mask),
        Value::Object(fields) => fields.values().any(has_mask),
        Value::String(text) => is_masked(text),
        Value::Bool(_) | Value::Null | Value::Number(_) => false,
    }
}

/// Replaces the lists and objects that are sent back as the HOCON text that the API has `returned`.
fn parse_texts(edited: &mut Value, returned: &Value, parsed: &Value) {
    match edited {
        Value::Array(items) => {
            // The item may have moved.
            let former = returned.as_array().map_or(&[][..], Vec::as_slice);
            for (at, item) in items.iter_mut().enumerate() {
                let at = former.iter().position(|it| it == item).unwrap_or(at);
                parse_texts(item, &returned[at], &parsed[at]);
            }
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                parse_texts(value, &returned[name], &parsed[name]);
            }
        }
        Value::String(_) if edited == returned => *edited = parsed.clone(),
        Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => {}
    }
}

fn merge(base: &mut Value, change: &Value) {
    match (base, change) {
        (Value::Object(fields), Value::Object(changed)) => {
            for (name, value) in changed {
                merge(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (base, _) => *base = change.clone(),
    }
}

#[cfg(test)]
mod tests {
    use broker_config::{Change, FileSnapshot, Scope, load_snapshot, written_values};
    use serde_json::json;

    use super::*;

    /// What is stored if `edited` is written at `key`, which has `former`.
    fn written(key: &str, former: &Value, edited: &Value) -> Result<Value, String> {
        let change = Change {
            value: former.to_string(),
            by: String::new(),
            at: String::new(),
            scope: Scope::Node,
        };
        let (file, changes) = (
            FileSnapshot::default(),
            Changes([(key.into(), change)].into()),
        );
        let config = load_snapshot(&file, &changes, []).unwrap().values;
        let texts = Texts::from([(key.into(), Some(edited.to_string()))]);
        let texts = restore_from(texts, &written_values(&file, &changes, []), &config);
        let text = texts.map_err(|it| it.message)?.remove(key).flatten();
        Ok(serde_json::from_str(&text.unwrap()).unwrap())
    }

    #[test]
    fn an_item_of_a_list_never_gets_the_secret_of_another() {
        let jwt = |audience: &str, secret: &str| json!({"mechanism": "jwt", "secret": secret, "verify_claims": {"aud": audience}});
        let [a, b] = ["a", "b"].map(|it| jwt(it, &it.repeat(32)));
        let [masked_a, masked_b, masked_c] = ["a", "b", "c"].map(|it| jwt(it, "******"));
        for (edited, expected) in [
            (json!([masked_a, masked_b]), json!([a, b])),
            (json!([masked_b, masked_a]), json!([b, a])),
            (json!([masked_b]), json!([b])),
            (
                json!([masked_a, masked_c]),
                json!([a, jwt("c", &"b".repeat(32))]),
            ),
            (json!([masked_b, masked_c]), json!([b, masked_c])),
            (json!([masked_c]), json!([masked_c])),
            (
                json!([masked_a, masked_b, masked_b]),
                json!([a, b, masked_b]),
            ),
        ] {
            assert_eq!(
                written("authentication", &json!([a, b]), &edited),
                Ok(expected)
            );
        }
    }

    #[test]
    fn a_mask_does_not_stand_for_a_whole_section() {
        let former = json!({"http": {"c": {"url": "https://a/x", "headers": {"x-key": "hush"}}}});
        let edited = json!({"http": "******"});
        assert_eq!(written("connectors", &former, &edited), Ok(edited));
    }

    #[test]
    fn a_document_keeps_its_secret_only_for_the_same_server() {
        let connector =
            |url: &str, key: &str| json!({"c": {"url": url, "headers": {"x-key": key}}});
        let former = connector("https://a/x", "hush");
        let write = |url| written("connectors.http", &former, &connector(url, "******"));
        assert_eq!(write("https://a/y"), Ok(connector("https://a/y", "hush")));
        assert!(write("https://b/x").unwrap_err().contains("the server"));
    }
}
