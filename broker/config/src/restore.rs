//! What the restore of an archive does to the run-time settings.
//!
//! Access control keeps its present state, because an older one may admit somebody who was locked out since. Only a list
//! of authenticators or ACL sources that is empty by now returns.

use core::fmt;
use std::path::Path;

use serde_json::Value;

use crate::{
    Change, Changes, FileSnapshot, Scope, ended_protection, is_at_or_below, load_snapshot,
    written_values,
};

/// The settings that decide who may connect, and what it may do.
const ACCESS: [&str; 16] = [
    "api",
    "authentication",
    "authentication_settings",
    "authorization",
    "auto_subscribe",
    "banned",
    "cluster",
    "dashboard",
    "exhook",
    "flapping_detect",
    "gateway",
    "listeners",
    "mqtt.client_attrs_init",
    "plugins",
    "prometheus",
    "tenants",
];

/// What becomes of the settings that a broker has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PresentSettings {
    /// They stay, and none of the archive is taken.
    Keep,
    /// See [`Changes::merged_with`].
    Merge,
    /// Those of the archive take their place.
    Replace,
}

/// How an archive is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreMode {
    /// The rule for all but access control.
    pub present: PresentSettings,
    /// Whether access control returns to the state of the archive.
    pub include_access: bool,
    /// Whether the node belongs to a cluster, whose replicated settings no restore changes.
    pub is_member: bool,
}

/// The settings after a restore, and how they differ. It displays as lines for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePlan {
    /// The new run-time changes.
    pub changes: Changes,
    /// The keys that get another value.
    pub restored: Vec<String>,
    /// The keys that lose their run-time value.
    pub removed: Vec<String>,
    /// The keys that stay as they are, although the archive differs.
    pub kept: Vec<String>,
    /// The outside systems that the new settings write to or take messages from.
    pub outside: Vec<String>,
    /// The access control that ends, for which the restore needs confirmation.
    pub ended: Vec<String>,
    include_access: bool,
}

impl RestorePlan {
    /// Plans a restore. Without `present` settings, all are taken from the archive. Without the configuration `file`, nobody
    /// knows which authenticators and ACL sources were deleted, and none returns.
    #[must_use]
    pub fn new(
        file: Option<&FileSnapshot>,
        present: Option<&Changes>,
        archived: &Changes,
        mode: RestoreMode,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        let changes = match present {
            None => archived.clone(),
            Some(present) if mode.present == PresentSettings::Keep => present.clone(),
            Some(present) => merged(file, present, archived, mode),
        };
        let (no_file, no_changes) = (FileSnapshot::default(), Changes::default());
        let present = present.unwrap_or(&no_changes);
        let value = |of: &Changes, key: &str| of.0.get(key).map(|it| it.value.clone());
        let mut kept = [
            archived.keys_not_in(&changes),
            changes.keys_not_in(archived),
        ]
        .concat();
        kept.retain(|key| value(&changes, key) == value(present, key));
        kept.sort_unstable();
        kept.dedup();
        let mut removed = present.keys_not_in(&changes);
        removed.retain(|key| !changes.0.contains_key(*key));
        // A list whose entries return loses its run-time value if it then equals the file's.
        let is_list = |key: &mut &str| !mode.include_access && is_access(key);
        let mut restored = changes.keys_not_in(present);
        restored.extend(removed.extract_if(.., is_list));
        restored.sort_unstable();
        let [restored, removed, kept] = [restored, removed, kept]
            .map(|keys| keys.into_iter().map(str::to_owned).collect::<Vec<_>>());
        let file = file.unwrap_or(&no_file);
        let environment: Vec<_> = environment.into_iter().collect();
        let changes_access = restored.iter().chain(&removed).any(|key| is_access(key));
        let ended = if mode.include_access && changes_access {
            ended_between(file, present, &changes, &environment)
        } else {
            Vec::new()
        };
        let values = written_values(file, &changes, environment);
        Self {
            changes,
            restored,
            removed,
            kept,
            outside: outside_systems(&values),
            ended,
            include_access: mode.include_access,
        }
    }
}

impl fmt::Display for RestorePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = [
            ("settings restored", &self.restored),
            ("settings removed", &self.removed),
            ("settings kept, although the archive differs", &self.kept),
            ("outside systems", &self.outside),
        ];
        for (title, keys) in lists.into_iter().filter(|it| !it.1.is_empty()) {
            writeln!(f, "{title}: {}", keys.join(", "))?;
        }
        for ended in &self.ended {
            writeln!(f, "warning: {ended}")?;
        }
        f.write_str(if self.include_access {
            "MQTT users, ACL rules and bans: merged; old passwords and deleted ones return, and those added since stay"
        } else {
            "MQTT users, ACL rules and bans: kept, and deleted ones stay deleted; only the archive's other ones are added"
        })
    }
}

/// The files in `data_dir` that the access settings name, such as user files and CRLs, relative to it. A restore keeps them too.
#[must_use]
pub fn access_files(
    data_dir: &Path,
    file: Option<&FileSnapshot>,
    present: &Changes,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Vec<String> {
    let Ok(data_dir) = data_dir.canonicalize() else {
        return Vec::new();
    };
    let in_data_dir = |text: &str| {
        let path = Path::new(text.trim().trim_start_matches("file://"));
        let path = path.canonicalize().ok().filter(|it| it.is_file())?;
        Some(path.strip_prefix(&data_dir).ok()?.to_str()?.to_owned())
    };
    let no_file = FileSnapshot::default();
    let values = written_values(file.unwrap_or(&no_file), present, environment);
    let mut unvisited: Vec<&Value> = ACCESS.iter().map(|key| &values[*key]).collect();
    let mut files = Vec::new();
    while let Some(value) = unvisited.pop() {
        match value {
            Value::Object(fields) => unvisited.extend(fields.values()),
            Value::Array(items) => unvisited.extend(items),
            // A list can be written as "a,b".
            Value::String(text) => files.extend(text.split(',').filter_map(in_data_dir)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    files
}

/// Describes the access control that ends if `after` takes the place of `before`.
fn ended_between(
    file: &FileSnapshot,
    before: &Changes,
    after: &Changes,
    environment: &[(String, String)],
) -> Vec<String> {
    let load = |changes: &Changes| load_snapshot(file, changes, environment.iter().cloned());
    match (load(before), load(after)) {
        (Ok(before), Ok(after)) => ended_protection(&before.config, &after.config),
        (Err(error), _) | (_, Err(error)) => vec![format!(
            "authentication or the ACL may end, because the settings can't be checked: {error}"
        )],
    }
}

fn is_access(key: &str) -> bool {
    ACCESS.iter().any(|section| is_at_or_below(key, section))
}

fn merged(
    file: Option<&FileSnapshot>,
    present: &Changes,
    archived: &Changes,
    mode: RestoreMode,
) -> Changes {
    // The replicated configuration of this node's cluster is newer than its archived values.
    let mut scopes = present.0.values().map(|change| change.scope);
    let shared = scopes.find(|scope| mode.is_member && matches!(scope, Scope::Cluster(_)));
    let mut taken = archived.clone();
    taken.0.retain(|_, change| Some(change.scope) != shared);
    let mut kept = present.clone();
    kept.0.retain(|key, change| {
        let stays = if is_access(key) {
            !mode.include_access
        } else {
            mode.present == PresentSettings::Merge
        };
        stays || Some(change.scope) == shared
    });
    if mode.include_access {
        return kept.merged_with(&taken);
    }
    taken.0.retain(|key, _| !is_access(key));
    let mut merged = kept.merged_with(&taken);
    if let Some(file) = file.filter(|_| !mode.is_member) {
        return_deleted_providers(&mut merged, file, archived);
    }
    merged
}

/// Gives an empty list of authenticators or ACL sources the entries of the archive. Any other list stays, because a further entry
/// could admit whom the present ones refuse.
fn return_deleted_providers(changes: &mut Changes, file: &FileSnapshot, archived: &Changes) {
    let values = |changes: &Changes| written_values(file, changes, []);
    let (now, then) = (values(changes), values(archived));
    let gateways = names(&now["gateway"]).map(|name| format!("gateway.{name}.authentication"));
    let lists = ["authentication", "authorization.sources"].map(str::to_owned);
    for key in lists.into_iter().chain(gateways) {
        let list = |values: &Value| {
            let found = key.split('.').fold(values, |it, name| &it[name]);
            let single = found.is_object().then(|| vec![found.clone()]);
            single
                .or_else(|| found.as_array().cloned())
                .unwrap_or_default()
        };
        let entries = list(&then);
        let mut all = changes.0.iter().chain(&archived.0);
        let origin = all.find(|(other, _)| is_at_or_below(&key, other));
        let is_emptied = list(&now).is_empty() && !entries.is_empty();
        let Some((_, origin)) = origin.filter(|_| is_emptied) else {
            continue;
        };
        let change = Change {
            value: Value::Array(entries.clone()).to_string(),
            by: "restore".to_owned(),
            ..origin.clone()
        };
        // A list that equals the file's needs no override.
        changes.reset(&key);
        if list(&values(changes)) != entries {
            changes.set(key, change);
        }
    }
}

/// The names of the objects in an object.
fn names(section: &Value) -> impl Iterator<Item = &String> {
    let fields = section.as_object().into_iter().flatten();
    fields.filter(|it| it.1.is_object()).map(|it| it.0)
}

fn outside_systems(values: &Value) -> Vec<String> {
    let enable = |it: &Value| it["enable"].to_string().trim_matches('"').parse::<bool>();
    let is_enabled = |it: &Value| enable(it).unwrap_or(true);
    let mut all = Vec::new();
    for kind in names(&values["connectors"]) {
        let connectors = &values["connectors"][kind];
        let enabled = names(connectors).filter(|name| is_enabled(&connectors[*name]));
        all.extend(enabled.map(|name| format!("connector {kind}:{name}")));
    }
    let webhooks = &values["alarms"]["webhooks"];
    let enabled = names(webhooks).filter(|name| is_enabled(&webhooks[*name]));
    all.extend(enabled.map(|name| format!("webhook {name}")));
    let servers = values["exhook"]["servers"].as_array().into_iter().flatten();
    let servers = servers.filter(|it| is_enabled(it));
    let enabled = servers.filter_map(|it| it["name"].as_str());
    all.extend(enabled.map(|name| format!("ExHook server {name}")));
    let exporters = [
        ("StatsD", &values["statsd"]),
        ("OpenTelemetry metrics", &values["opentelemetry"]["metrics"]),
        ("OpenTelemetry logs", &values["opentelemetry"]["logs"]),
    ];
    let enabled = exporters.into_iter().filter(|it| enable(it.1) == Ok(true));
    all.extend(enabled.map(|it| it.0.to_owned()));
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;
    use crate::document::parse_value;

    const MERGE: RestoreMode = RestoreMode {
        present: PresentSettings::Merge,
        include_access: false,
        is_member: false,
    };

    fn changes(values: &[(&str, &str)]) -> Changes {
        let change = |(key, value): &(&str, &str)| {
            let change = Change {
                value: (*value).to_owned(),
                by: "restore".to_owned(),
                at: String::new(),
                scope: Scope::Inherited,
            };
            ((*key).to_owned(), change)
        };
        Changes(values.iter().map(change).collect())
    }

    fn plan(file: &str, present: &Changes, archived: &Changes, mode: RestoreMode) -> RestorePlan {
        let file = FileSnapshot(Some(parse_value(file, &Origin::Default).unwrap()));
        RestorePlan::new(Some(&file), Some(present), archived, mode, [])
    }

    #[test]
    fn access_settings_stay_unless_they_are_asked_for() {
        let archived = changes(&[
            ("api.keys.leaked", "{}"),
            ("authorization.no_match", "allow"),
            ("dashboard.users.ada", "{password_hash = old}"),
            ("listeners.tcp.open", "{bind = 1}"),
            ("mqtt.max_inflight", "7"),
        ]);
        let access = [
            ("authentication", "[{backend = built_in_database}]"),
            ("dashboard.users.ada", "{password_hash = new}"),
        ];
        let present = changes(&[access[0], access[1], ("log.level", "debug")]);
        let merged = plan("{}", &present, &archived, MERGE);
        assert_eq!(merged.restored, ["mqtt.max_inflight"]);
        assert!(merged.removed.is_empty() && merged.kept.len() == 6);
        let mut mode = RestoreMode {
            present: PresentSettings::Replace,
            ..MERGE
        };
        let replaced = plan("{}", &present, &archived, mode);
        let expected = changes(&[access[0], access[1], ("mqtt.max_inflight", "7")]);
        assert_eq!(replaced.changes, expected);
        assert_eq!(replaced.removed, ["log.level"]);
        mode.include_access = true;
        assert_eq!(plan("{}", &present, &archived, mode).changes, archived);
    }

    #[test]
    fn an_archive_from_before_access_control_ends_it() {
        let present = changes(&[
            ("authentication", "[{backend = built_in_database}]"),
            ("authorization.sources", "[{type = built_in_database}]"),
        ]);
        let (old, mut mode) = (Changes::default(), MERGE);
        assert!(plan("{}", &present, &old, mode).ended.is_empty());
        mode.include_access = true;
        assert!(plan("{}", &present, &present, mode).ended.is_empty());
        let text = plan("{}", &present, &old, mode).to_string();
        assert!(text.contains("warning: authentication ends"), "{text}");
        assert!(text.contains("warning: the ACL ends"), "{text}");
    }

    #[test]
    fn a_deleted_list_of_the_file_returns() {
        let file = "{authentication = [{backend = http}], authorization.sources = [{type = file}]}";
        let present = changes(&[
            ("authentication", "[]"),
            ("authorization", "{sources = []}"),
        ]);
        let plan = plan(file, &present, &Changes::default(), MERGE);
        assert_eq!(plan.restored, ["authentication", "authorization.sources"]);
        assert!(plan.removed.is_empty());
        let expected = [
            ("authorization", "{sources = []}"),
            ("authorization.sources", r#"[{"type":"file"}]"#),
        ];
        assert_eq!(plan.changes, changes(&expected));
    }

    #[test]
    fn nothing_returns_that_admits_more() {
        let archived = changes(&[
            ("authentication", "[{mechanism = jwt}, {backend = http}]"),
            ("authentication_settings.allow_anonymous", "true"),
            ("authorization.sources", "[{type = file}, {type = http}]"),
            ("auto_subscribe.topics", "[{topic = secret}]"),
            ("cluster.tls.required", "false"),
            ("prometheus.enable_basic_auth", "false"),
        ]);
        let present = changes(&[
            ("authentication", "[{backend = http}]"),
            ("authorization.sources", "[{type = http}]"),
        ]);
        let plan = plan("{}", &present, &archived, MERGE);
        assert_eq!((plan.changes, plan.kept.len()), (present, 6));
    }

    #[test]
    fn only_the_files_of_access_settings_are_kept() {
        // Tests run in the folder of the crate.
        let present = changes(&[
            ("authentication", r#"[{file = "src/lib.rs"}]"#),
            ("banned.file", r#""Cargo.toml""#),
            ("log.file.path", r#""src/restore.rs""#),
        ]);
        let files = access_files(Path::new("src"), None, &present, []);
        assert_eq!(files, ["lib.rs"]);
    }

    #[test]
    fn enabled_outside_systems_of_the_file_and_the_archive_are_listed() {
        let file = "{statsd.enable = true, connectors.mqtt.off.enable = false}";
        let archived = changes(&[
            ("alarms.webhooks.chat", "{preset = slack}"),
            ("connectors.http.office", "{url = x}"),
        ]);
        let outside = plan(file, &Changes::default(), &archived, MERGE).outside;
        assert_eq!(outside, ["connector http:office", "webhook chat", "StatsD"]);
    }
}
