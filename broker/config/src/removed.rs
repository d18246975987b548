//! What earlier releases stored as run-time changes, and this one does not use: removed keys and values, and defaults that nobody chose.

use serde_json::Value;

use crate::changes::segments;
use crate::document::parse_value;
use crate::json::json;
use crate::{Change, Origin, is_at_or_below};

/// The keys that an earlier release had, each with the reason for its removal. Backups keep them, so no entry is ever deleted.
const REMOVED_KEYS: [(&str, &str); 1] = [(
    "node.max_batch_delay",
    "input is read as soon as it arrives",
)];

/// Values that an earlier release accepted for a key that still exists.
const REMOVED_VALUES: [(&str, &[&str]); 1] = [("cluster.max_feature_level", &["1", "2", "3"])];

/// The author under which 0.6.0 stored a value of two hours for [`UPGRADE_KEYS`].
const UPGRADE_AUTHOR: &str = "an upgrade of Skein";

const UPGRADE_KEYS: [&str; 2] = [
    "gateway.mqttsn.session_expiry_interval",
    "mqtt.session_expiry_interval",
];

/// Why `key` no longer exists, if an earlier release had it.
pub(crate) fn reason(key: &str) -> Option<&'static str> {
    REMOVED_KEYS.iter().find(|it| it.0 == key).map(|it| it.1)
}

/// The part of a stored change that still applies, if any.
pub(crate) fn migrated((key, mut change): (String, Change)) -> Option<(String, Change)> {
    if change.by == UPGRADE_AUTHOR && UPGRADE_KEYS.contains(&key.as_str()) {
        return None;
    }
    if let Some(value) = without_publish_option(&key, &change.value) {
        change.value = value;
    }
    let keys = REMOVED_KEYS.map(|(key, _)| (key, None));
    let values = REMOVED_VALUES.map(|(key, values)| (key, Some(values)));
    for (removed, values) in keys.into_iter().chain(values) {
        let is_removed =
            |text: &str| values.is_none_or(|it| it.contains(&text.trim().trim_matches('"')));
        if is_at_or_below(&key, removed) && is_removed(&change.value) {
            return None;
        }
        // The change of a whole section may include the key.
        if key != removed
            && is_at_or_below(removed, &key)
            && let Some(path) = segments(&removed[key.len() + 1..])
            && let Ok(mut section) = parse_value(&change.value, &Origin::Default)
            && section
                .at(&path)
                .is_some_and(|it| is_removed(&json(it.clone()).to_string()))
        {
            section.remove(&path);
            change.value = json(section).to_string();
        }
    }
    Some((key, change))
}

/// A change of ExHook servers without `refuse_publish_on_failure`, which is now part of `failed_action = deny`.
fn without_publish_option(key: &str, text: &str) -> Option<String> {
    const OPTION: &str = "refuse_publish_on_failure";
    if !is_at_or_below(key, "exhook") || !text.contains(OPTION) {
        return None;
    }
    let mut value = json(parse_value(text, &Origin::Default).ok()?);
    let pointer = if key == "exhook" { "/servers" } else { "" };
    let servers = value.pointer_mut(pointer)?.as_array_mut()?;
    for server in servers.iter_mut().filter_map(Value::as_object_mut) {
        if server
            .remove(OPTION)
            .is_some_and(|it| it == true || it == "true")
        {
            server.insert("failed_action".to_owned(), "deny".into());
        }
    }
    Some(value.to_string())
}
