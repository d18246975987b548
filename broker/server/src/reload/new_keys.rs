//! Refuses a configuration key while a node runs a version without it, because that node could apply no later change either.

use anyhow::bail;
use broker_config::Changes;
use broker_control::ConfigChange;

/// The first version that runs in one cluster with later ones is 0.3.
const OLDEST_MINOR: u8 = 3;

/// A key that version 0.`minor` has added.
struct NewKey {
    /// Its last segment.
    name: &'static str,
    /// The top-level sections in which it occurs, at any depth.
    sections: &'static [&'static str],
    minor: u8,
}

const AUTHENTICATORS: &[&str] = &["authentication", "gateway"];

const NEW_KEYS: [NewKey; 4] = [
    NewKey::new("webhooks", &["alarms"], 5),
    NewKey::new("too_few_racks", &["alarms"], 6),
    NewKey::new("allow_mountpoint_attrs", AUTHENTICATORS, 6),
    NewKey::new("deny_unlisted_topics", AUTHENTICATORS, 6),
];

impl NewKey {
    const fn new(name: &'static str, sections: &'static [&'static str], minor: u8) -> Self {
        Self {
            name,
            sections,
            minor,
        }
    }

    /// Whether the request sets this key, by its path or inside a value. A reset does not.
    fn is_set_by(&self, request: &ConfigChange) -> bool {
        request.values.iter().any(|(key, value)| {
            let (Some(key), Some(value)) = (Changes::key(key), value) else {
                return false;
            };
            let mut segments = key.split('.');
            segments
                .next()
                .is_some_and(|it| self.sections.contains(&it))
                && (segments.any(|it| it == self.name) || value.contains(self.name))
        })
    }

    fn is_unknown_to(&self, version: &str) -> bool {
        (OLDEST_MINOR..self.minor).any(|minor| version.starts_with(&format!("0.{minor}.")))
    }
}

/// Checks that a node of this version knows the keys that the request sets.
///
/// # Errors
///
/// Names the key and the node.
pub(super) fn check_known(request: &ConfigChange, node: &str, version: &str) -> anyhow::Result<()> {
    for key in &NEW_KEYS {
        if key.is_unknown_to(version) && key.is_set_by(request) {
            let (name, version) = (key.name, format!("0.{}.0", key.minor));
            bail!("`{name}` needs version {version} on all nodes; upgrade {node} first");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(key: &str, value: Option<&str>, version: &str) -> Option<String> {
        let request = ConfigChange {
            values: [(key.to_owned(), value.map(str::to_owned))].into(),
            ..ConfigChange::default()
        };
        let outcome = check_known(&request, "old", version);
        outcome.err().map(|error| error.to_string())
    }

    #[test]
    fn a_new_key_is_refused_by_its_path_and_inside_a_value() {
        let chain = "[{mechanism = jwt, deny_unlisted_topics = false}]";
        let gateway = "{authentication = [{allow_mountpoint_attrs = true}]}";
        for (key, value, name) in [
            ("alarms.too_few_racks", "false", "too_few_racks"),
            ("alarms", "{too_few_racks = false}", "too_few_racks"),
            ("authentication", chain, "deny_unlisted_topics"),
            ("gateway.stomp", gateway, "allow_mountpoint_attrs"),
        ] {
            let message = format!("`{name}` needs version 0.6.0 on all nodes; upgrade old first");
            assert_eq!(refusal(key, Some(value), "0.5.0"), Some(message));
            assert_eq!(refusal(key, Some(value), "0.6.0"), None);
        }
    }

    #[test]
    fn each_key_has_its_own_version() {
        let refusal = |version| refusal("alarms.webhooks.chat.url", Some("x"), version);
        assert!(refusal("0.4.0").is_some_and(|it| it.contains("needs version 0.5.0")));
        assert_eq!(refusal("0.5.0"), None);
        assert_eq!(refusal("0.30.0"), None);
    }

    #[test]
    fn a_reset_and_the_same_name_in_another_section_are_accepted() {
        assert_eq!(refusal("alarms.too_few_racks", None, "0.5.0"), None);
        assert_eq!(
            refusal("connectors.http.webhooks", Some("{}"), "0.4.0"),
            None
        );
    }
}
