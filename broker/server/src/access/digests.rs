//! Digests of the access settings, by which the nodes of a cluster notice that they differ.

use core::hash::{Hash as _, Hasher as _};
use std::collections::BTreeMap;
use std::hash::DefaultHasher;

use broker_config::{Config, Effective, takes_file};

use crate::file_watch::FileWatch;

/// The keys of a listener that decide who connects, and as whom.
const LISTENER_KEYS: [&str; 7] = [
    "access_rules",
    "enable_authn",
    "fail_if_no_peer_cert",
    "mountpoint",
    "peer_cert_as_clientid",
    "peer_cert_as_username",
    "verify",
];

/// The digest of each section. Files of users, rules, bans and token keys count by their content in force. Paths and the credentials
/// for backends may differ between nodes.
pub(crate) fn digests(
    config: &Config,
    values: &[Effective],
    files: &FileWatch,
) -> BTreeMap<String, u64> {
    let mut hashers = BTreeMap::<String, DefaultHasher>::new();
    let mut add = |key: &str, text: &str| {
        if let Some(section) = section_of(key) {
            let hasher = hashers.entry(section).or_default();
            match files.content_hash(text.trim_start_matches("file://")) {
                Some(content) => (key, content).hash(hasher),
                None => (key, text).hash(hasher),
            }
        }
    };
    // A reload lists the values in another order than a start does.
    let mut sorted = Vec::from_iter(values.iter().filter(|it| section_of(&it.path).is_some()));
    sorted.sort_by_key(|it| &it.path);
    for value in sorted {
        let (parent, name) = value.path.rsplit_once('.').unwrap_or_default();
        if !takes_file(parent, name) && !name.ends_with("password") && name != "secret" {
            add(&value.path, &value.text);
        }
    }
    for (key, it) in config.authenticators().filter(|(_, it)| it.enable) {
        for text in [
            it.secret.expose(),
            &it.file,
            &it.secret_file,
            &it.public_key_file,
        ] {
            add(&key, text);
        }
    }
    for source in config.authorization.sources.iter().filter(|it| it.enable) {
        add("authorization.sources", &source.path);
    }
    add("banned.file", &config.banned.file);
    for value in values.iter().filter(|it| it.text == "false") {
        hashers.remove(value.path.strip_suffix(".enable").unwrap_or_default());
    }
    let all = hashers.into_iter();
    all.map(|(section, hasher)| (section, hasher.finish()))
        .collect()
}

/// The section that an alarm names for `key`; `None` if the key is not about access.
fn section_of(key: &str) -> Option<String> {
    let names = key.split(['.', '[']);
    let name = |index| names.clone().nth(index);
    let is_listener_key = || LISTENER_KEYS.contains(&names.clone().next_back().unwrap_or_default());
    let levels = match name(0)? {
        "authorization" if name(1) == Some("cache") => return None,
        "authentication" | "authorization" | "banned" => 1,
        "authentication_settings" if name(1)? == "allow_anonymous" => 2,
        "dashboard" if name(1)? == "sso" => 2,
        "gateway" if name(2)? == "authentication" => 2,
        "gateway" if name(2)? == "listeners" && is_listener_key() => 5,
        "listeners" if is_listener_key() => 3,
        "mqtt" if name(1)? == "client_attrs_init" => 2,
        "tenants" if matches!(name(1)?, "attribute" | "isolate") => 2,
        _ => return None,
    };
    Some(Vec::from_iter(names).get(..levels)?.join("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sections that two nodes both have, with different digests.
    fn differing(variable: &str, values: [&str; 2], paths: &[std::path::PathBuf]) -> Vec<String> {
        let [one, other] = values.map(|value| {
            let variables = [(format!("SKEIN__{variable}"), value.to_owned())];
            let loaded = broker_config::load(None, variables).unwrap();
            digests(
                &loaded.config,
                &loaded.values,
                &FileWatch::new(paths).with_hashes(),
            )
        });
        let differs =
            |(section, digest): &(String, u64)| other.get(section).is_some_and(|it| it != digest);
        one.into_iter().filter(differs).map(|it| it.0).collect()
    }

    #[test]
    fn only_settings_that_decide_about_access_differ() {
        let [a, b] =
            ["a", "b"].map(|it| format!("[{{mechanism = jwt, secret = {}}}]", it.repeat(32)));
        for (variable, values, expected) in [
            ("AUTHENTICATION", [a.as_str(), b.as_str()], "authentication"),
            ("AUTHENTICATION", [a.as_str(), "[]"], "authentication"),
            (
                "AUTHORIZATION__NO_MATCH",
                ["allow", "deny"],
                "authorization",
            ),
            ("AUTHORIZATION__CACHE__TTL", ["1m", "2m"], ""),
            (
                "LISTENERS__TCP__DEFAULT__ENABLE_AUTHN",
                ["true", "false"],
                "listeners.tcp.default",
            ),
            (
                "LISTENERS__TCP__DEFAULT",
                ["{}", "{enable = false, enable_authn = false}"],
                "",
            ),
            ("LISTENERS__TCP__DEFAULT__MAX_CONNECTIONS", ["1", "2"], ""),
        ] {
            assert_eq!(
                differing(variable, values, &[]).join(" "),
                expected,
                "{variable}"
            );
        }
    }

    #[test]
    fn the_order_of_the_values_does_not_count() {
        let mut loaded = broker_config::load(None, []).unwrap();
        let files = FileWatch::default();
        let before = digests(&loaded.config, &loaded.values, &files);
        loaded.values.reverse();
        assert_eq!(digests(&loaded.config, &loaded.values, &files), before);
    }

    #[test]
    fn a_file_counts_by_its_content_and_not_by_its_path() {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["a", "b", "c"].map(|name| folder.path().join(name));
        for (path, rules) in paths.iter().zip(["deny all", "deny all", "allow all"]) {
            std::fs::write(path, rules).unwrap();
        }
        let [a, b, c] = paths
            .each_ref()
            .map(|it| format!("[{{path = \"{}\"}}]", it.display()));
        assert!(differing("AUTHORIZATION__SOURCES", [&a, &b], &paths).is_empty());
        assert_eq!(
            differing("AUTHORIZATION__SOURCES", [&a, &c], &paths),
            ["authorization"]
        );
    }
}
