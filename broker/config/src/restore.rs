//! What the restore of an archive does to the run-time settings.
//!
//! After a mistake, access control keeps its present state, because an older one may admit somebody who was locked out since.
//! Only a list of authenticators or ACL sources that is empty by now returns. The values that belong to the node always stay.

mod addresses;

use core::fmt;
use std::path::Path;

use serde_json::Value;

use self::addresses::unusable_addresses;
use crate::changes::segments;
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

/// What becomes of the access settings of an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchivedAccess {
    /// The present ones stay.
    Ignore,
    /// They are [merged](Changes::merged_with) with the present ones, like all other settings.
    Merge,
    /// They take the place of the present ones.
    Replace,
}

/// How an archive is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreMode {
    /// The rule for access control.
    pub access: ArchivedAccess,
    /// Whether the node belongs to a cluster, whose replicated settings no restore changes.
    pub is_member: bool,
    /// Whether this node has made the archive. Only then do the changes of [`Scope::Node`] return.
    pub is_same_node: bool,
}

/// The settings after a restore, and how they differ. It displays as lines for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePlan {
    /// The new run-time changes.
    pub changes: Changes,
    /// The keys that get another value.
    pub restored: Vec<String>,
    /// The keys that lose their run-time value.
    pub removed: Vec<String>,
    /// The keys that stay as they are, although the archive differs.
    pub kept: Vec<String>,
    /// Those of `kept` that have no value now, and had one.
    pub still_deleted: Vec<String>,
    /// The keys whose archived values belong to one node, and are not taken.
    pub left_out: Vec<String>,
    /// The outside systems that the new settings write to or take messages from.
    pub outside: Vec<String>,
    /// The protection that ends, for which the restore needs confirmation.
    pub ended: Vec<String>,
    /// For each archived address on which this machine can't listen, the reason and the remedy. The broker would not start.
    pub unusable: Vec<String>,
}

impl RestorePlan {
    /// Plans a restore. `present` is `None` for an empty data directory. Without the configuration `file`, nobody knows which
    /// authenticators and ACL sources were deleted, and none returns.
    #[must_use]
    pub fn new(
        file: Option<&FileSnapshot>,
        present: Option<&Changes>,
        archived: &Changes,
        mode: RestoreMode,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        let (no_file, no_changes) = (FileSnapshot::default(), Changes::default());
        let (own, is_empty) = (file.unwrap_or(&no_file), present.is_none());
        let present = present.unwrap_or(&no_changes);
        let environment: Vec<_> = environment.into_iter().collect();
        let values = |changes: &Changes| written_values(own, changes, environment.clone());
        let (taken, mut left_out) = transferable(own, present, archived, mode);
        let mut changes = merged(file, present, &taken, mode);
        keep_node_values(&mut changes, own, present);

        let (before, then, after) = (values(present), values(archived), values(&changes));
        left_out.retain(|key| value_at(&then, key) != value_at(&after, key));
        let mut plan = Self::compare(present, archived, changes, mode);
        plan.kept.retain(|key| !left_out.contains(key));
        let is_deleted =
            |key: &&String| value_at(&after, key).is_null() && !value_at(&then, key).is_null();
        plan.still_deleted = plan.kept.iter().filter(is_deleted).cloned().collect();
        let takes_access = mode.access != ArchivedAccess::Ignore;
        let ended = |from: &Changes| ended_between(own, from, &plan.changes, &environment);
        // A connector has the switch for its TLS.
        let may_end =
            |key: &String| takes_access && is_access(key) || is_at_or_below(key, "connectors");
        let mut all = Vec::new();
        if !is_empty && plan.restored.iter().chain(&plan.removed).any(may_end) {
            all = ended(present);
        }
        // The other node may have had protection that the cluster lacks.
        let is_of_node = |key: &String| archived.0.get(key).is_some_and(is_for_one_node);
        if takes_access && left_out.iter().any(|key| is_access(key) && is_of_node(key)) {
            let mut lacking = ended(archived);
            lacking.retain(|it| !all.contains(it));
            all.extend(lacking);
        }
        plan.ended = all;
        plan.left_out = left_out;
        plan.outside = outside_systems(&after);
        plan.unusable = unusable_addresses(&before, &after, file.is_some());
        plan
    }

    /// A plan with the keys that `changes` restores, removes and keeps.
    fn compare(present: &Changes, archived: &Changes, changes: Changes, mode: RestoreMode) -> Self {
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
        // What returns from the file does so by losing its run-time value.
        let returns = |key: &mut &str| {
            mode.access != ArchivedAccess::Replace || is_deletion(&present.0[*key])
        };
        let mut restored = changes.keys_not_in(present);
        restored.extend(removed.extract_if(.., returns));
        restored.sort_unstable();
        let [restored, removed, kept] = [restored, removed, kept]
            .map(|keys| keys.into_iter().map(str::to_owned).collect::<Vec<_>>());
        Self {
            changes,
            restored,
            removed,
            kept,
            ..Self::default()
        }
    }
}

impl fmt::Display for RestorePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut kept = self.kept.clone();
        kept.retain(|key| !self.still_deleted.contains(key));
        let lists = [
            ("settings restored", &self.restored),
            ("settings removed", &self.removed),
            ("settings that stay deleted", &self.still_deleted),
            ("settings kept, although the archive differs", &kept),
            ("settings of one node, left out", &self.left_out),
            ("outside systems", &self.outside),
        ];
        for (title, keys) in lists.into_iter().filter(|it| !it.1.is_empty()) {
            writeln!(f, "{title}: {}", keys.join(", "))?;
        }
        let mut ended = self.ended.iter();
        ended.try_for_each(|ended| writeln!(f, "warning: {ended}"))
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

fn is_deletion(change: &Change) -> bool {
    change.value == "null"
}

fn is_for_one_node(change: &Change) -> bool {
    change.scope == Scope::Node
}

fn value_at<'v>(values: &'v Value, key: &str) -> &'v Value {
    let path = segments(key).unwrap_or_default();
    path.iter().fold(values, |it, name| &it[name])
}

/// The archived changes that may reach the node with the file `own`, and the keys of the others.
fn transferable(
    own: &FileSnapshot,
    present: &Changes,
    archived: &Changes,
    mode: RestoreMode,
) -> (Changes, Vec<String>) {
    let mut taken = archived.clone();
    let mut left_out = taken.remove_node_values(own);
    let of_other_node = |_: &String, it: &mut Change| !mode.is_same_node && is_for_one_node(it);
    left_out.extend(taken.0.extract_if(.., of_other_node).map(|it| it.0));
    left_out.sort_unstable();
    // What the node has already is not another's.
    for (key, change) in &present.0 {
        if archived.0.get(key).map(|it| &it.value) == Some(&change.value) {
            taken.0.insert(key.clone(), change.clone());
        }
    }
    (taken, left_out)
}

/// Gives the keys that belong to the node their present run-time values again.
fn keep_node_values(changes: &mut Changes, own: &FileSnapshot, present: &Changes) {
    let values = |changes: &Changes| written_values(own, changes, []);
    let (before, after) = (values(present), values(changes));
    for key in present.clone().remove_node_values(own) {
        let value = value_at(&before, &key);
        let origin = present.0.iter().rfind(|it| is_at_or_below(&key, it.0));
        if let Some((_, origin)) = origin.filter(|_| value != value_at(&after, &key)) {
            let (value, origin) = (value.to_string(), origin.clone());
            changes.set(key, Change { value, ..origin });
        }
    }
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
    let then = written_values(file.unwrap_or(&FileSnapshot::default()), archived, []);
    let mut kept = present.clone();
    kept.0.retain(|key, change| {
        let stays = match mode.access {
            ArchivedAccess::Ignore if is_access(key) => true,
            ArchivedAccess::Replace if is_access(key) => false,
            ArchivedAccess::Ignore | ArchivedAccess::Merge | ArchivedAccess::Replace => {
                !is_deletion(change) || value_at(&then, key).is_null()
            }
        };
        stays || Some(change.scope) == shared
    });
    if mode.access != ArchivedAccess::Ignore {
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
            let found = value_at(values, &key);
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

/// The `enable` field of a section, if it is set.
fn enable(section: &Value) -> Option<bool> {
    section["enable"].to_string().trim_matches('"').parse().ok()
}

fn is_enabled(section: &Value) -> bool {
    enable(section).unwrap_or(true)
}

fn outside_systems(values: &Value) -> Vec<String> {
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
    let enabled = exporters
        .into_iter()
        .filter(|it| enable(it.1) == Some(true));
    all.extend(enabled.map(|it| it.0.to_owned()));
    all
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::Origin;
    use crate::document::parse_value;

    const MERGE: RestoreMode = RestoreMode {
        access: ArchivedAccess::Ignore,
        is_member: false,
        is_same_node: true,
    };
    const WITH_ACCESS: RestoreMode = RestoreMode {
        access: ArchivedAccess::Replace,
        ..MERGE
    };
    const STANDBY: RestoreMode = RestoreMode {
        access: ArchivedAccess::Merge,
        is_same_node: false,
        ..MERGE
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
        for key in ["api.keys.leaked", "listeners.tcp.open"] {
            assert!(merged.still_deleted.iter().any(|it| it == key), "{key}");
        }
        let replaced = plan("{}", &present, &archived, WITH_ACCESS);
        assert_eq!(replaced.removed, ["authentication"]);
        assert_eq!(replaced.kept, ["log.level"]);
        let lost = plan("{}", &present, &archived, STANDBY);
        assert_eq!(lost.kept, ["authentication", "log.level"]);
    }

    #[test]
    fn an_archive_from_before_access_control_ends_it() {
        let present = changes(&[
            ("authentication", "[{backend = built_in_database}]"),
            ("authorization.sources", "[{type = built_in_database}]"),
        ]);
        let old = Changes::default();
        assert!(plan("{}", &present, &old, MERGE).ended.is_empty());
        assert!(plan("{}", &present, &present, WITH_ACCESS).ended.is_empty());
        let text = plan("{}", &present, &old, WITH_ACCESS).to_string();
        assert!(text.contains("warning: authentication ends"), "{text}");
        assert!(text.contains("warning: the ACL ends"), "{text}");
    }

    #[test]
    fn a_deleted_rule_of_the_file_returns() {
        let file = "{rule_engine.rules.a.sql = x}";
        let present = changes(&[("rule_engine.rules.a", "null")]);
        let plan = plan(file, &present, &Changes::default(), MERGE);
        assert_eq!(plan.restored, ["rule_engine.rules.a"]);
        assert_eq!(plan.changes, Changes::default());
    }

    #[test]
    fn the_values_of_a_node_stay_on_it() {
        let mut archived = changes(&[
            ("listeners.tcp.a.bind", r#""192.0.2.1:1883""#),
            ("log.level", "debug"),
            ("mqtt.max_inflight", "7"),
            ("node.weight", "2"),
        ]);
        archived.0.get_mut("log.level").unwrap().scope = Scope::Node;
        let own = [("listeners.tcp.a.bind", "2"), ("node.weight", "3")];
        let file = "{listeners.tcp.a.bind = 1}";
        let other = plan(file, &changes(&own), &archived, STANDBY);
        assert_eq!(other.restored, ["mqtt.max_inflight"]);
        assert_eq!(other.left_out, [own[0].0, "log.level", own[1].0]);
        let same = plan(file, &changes(&own), &archived, WITH_ACCESS);
        assert_eq!(same.left_out, [own[0].0, own[1].0]);
        assert!(same.removed.is_empty() && same.unusable.is_empty());
    }

    #[test]
    fn an_address_that_is_in_use_is_named_with_its_key() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let bind = format!("{{bind = \"{}\"}}", other.local_addr().unwrap());
        let (none, archived) = (Changes::default(), changes(&[("listeners.tcp.a", &bind)]));
        let unusable = plan("{}", &none, &archived, STANDBY).unusable.concat();
        assert!(unusable.contains("`listeners.tcp.a.bind = "), "{unusable}");
        let file = "{listeners.tcp.a.bind = 1}";
        assert!(plan(file, &none, &archived, STANDBY).unusable.is_empty());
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
        assert_eq!((plan.changes, plan.kept.len()), (present, 5));
        assert_eq!(plan.left_out, ["cluster.tls.required"]);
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
