//! Comparing the configuration with a file, and applying that file as one version.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use broker_config::{
    ApplyFile, ApplyPlan, Effective, Origin, Owner, REDACTED, Scope, is_account_key,
};
use broker_control::{Changed, ConfigChange, LoadedValues, changes_of};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::section::entry_at;
use super::{ConfigValue, submit};
use crate::cluster;
use crate::request::{AuditNames, Audited, Body, ErrorCode, Problem, run_blocking};
use crate::routes::context::Context;

/// The setting that names a file of API keys.
const KEY_FILE: &str = "api.key_file";

/// A configuration file to apply
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConfigFile {
    /// Its text, as HOCON or JSON, without `include` and environment variables
    config: String,
    /// Also reset the run-time changes that the file lacks
    #[serde(default)]
    prune: bool,
    /// Validate and report the result without changing anything
    #[serde(default)]
    dry_run: bool,
}

impl Audited for ConfigFile {
    fn audit(&self, names: &mut AuditNames) {
        if self.dry_run {
            names.add("dry_run");
        }
        if self.prune {
            names.add("prune");
        }
    }
}

/// What a file changes
#[derive(Serialize, ToSchema)]
pub(crate) struct AppliedConfig {
    /// The values that differ on the node that answers
    differences: Vec<ConfigDifference>,
    /// The keys whose stored values wait for a restart, each with the names of those nodes
    needs_restart: BTreeMap<String, Vec<String>>,
    /// The further keys that differ on other nodes, by the node's name
    other_differences: BTreeMap<String, Vec<String>>,
    /// The result, followed by a line for each warning
    message: String,
}

/// A value before and after a file is applied, masked as in `GET /configs`
#[derive(Serialize, ToSchema)]
struct ConfigDifference {
    key: String,
    /// `null` if the key is new
    before: Option<Value>,
    /// `null` if the key is removed
    after: Option<Value>,
}

declare!(apply_config: access = Administrator, scope = System, cluster = Local, precondition = TagOf("/configs"));
/// Apply a configuration file as one version, or show how it differs
///
/// Its values become run-time changes: all of them on all live nodes, or none. Dashboard users, API keys, the settings of one node
/// and the keys that environment variables set stay as they are. A file without other settings is refused.
#[utoipa::path(post, path = "/config/apply", tag = "Configuration", request_body = ConfigFile, responses((status = 200, description = "What the file changes", body = AppliedConfig)))]
pub(crate) async fn apply_config(
    context: Context,
    Body(file): Body<ConfigFile>,
) -> Result<Json<AppliedConfig>, Problem> {
    let (broker, is_dry_run) = (&context.broker, file.dry_run);
    let _editing = context.auth.live.edit().await;
    let state = broker.config_history(cluster::is_node_only()).await;
    let before = broker.load_config(BTreeMap::new()).await;
    let before = before.map_err(Problem::unavailable)?;
    let (plan, before) = run_blocking(move || {
        let parsed = ApplyFile::parse(&file.config);
        let parsed = parsed.map_err(|error| Problem::bad_request(error.to_string()))?;
        let stored = changes_of(state.values.clone(), Scope::Node);
        let node = (&before.file, &*before.effective);
        let plan = ApplyPlan::new(parsed, &stored, node, file.prune);
        let mut plan = plan.map_err(|error| Problem::bad_request(error.to_string()))?;
        // Pruning it would revoke its keys, perhaps the caller's own.
        if matches!(plan.values.get(KEY_FILE), Some(None)) {
            plan.values.remove(KEY_FILE);
            plan.skipped.push(KEY_FILE.to_owned());
        }
        Ok((plan, before))
    })
    .await?;
    let after = broker.load_config(plan.values.clone()).await;
    let after = after.map_err(|why| Problem::new(ErrorCode::UpdateFailed, why))?;
    let warnings = warnings(&plan, &after.effective);
    let compare = move || Ok((changed_keys(&before, &after), differences(before, after)));
    let (changed_here, differences) = run_blocking(compare).await?;
    // Even without a change, the nodes say whether the values are in force.
    let is_applied = plan.values.is_empty();
    let change = ConfigChange {
        values: plan.values,
        is_dry_run: is_dry_run || is_applied,
        unchanged_keys: Some(plan.unchanged),
        ..ConfigChange::default()
    };
    let Changed {
        mut message,
        needs_restart,
        differing: mut others,
        ..
    } = submit(&context, change).await?;
    if is_applied {
        let result = message.find('\n').unwrap_or(message.len());
        message.replace_range(..result, "nothing to change");
    }
    others.retain(|_, keys| {
        keys.retain(|key| !changed_here.contains(key));
        !keys.is_empty()
    });
    Ok(Json(AppliedConfig {
        differences,
        message: message + &warnings + &about_nodes(&needs_restart, &others),
        needs_restart,
        other_differences: others,
    }))
}

/// A line for each key that waits for a restart, and for each node that has further differences.
fn about_nodes(
    needs_restart: &BTreeMap<String, Vec<String>>,
    others: &BTreeMap<String, Vec<String>>,
) -> String {
    let pending = needs_restart.iter().map(|(key, nodes)| {
        let nodes = nodes.join(", ");
        format!("\nwarning: `{key}` is not in force until a restart of {nodes}")
    });
    let differing = others.iter().map(|(node, keys)| {
        let keys = keys.join(", ");
        format!("\nwarning: on node {node}, the file also changes {keys}")
    });
    pending.chain(differing).collect()
}

/// A line for each way in which the result, `after`, is not what the file says.
fn warnings(plan: &ApplyPlan, after: &[Effective]) -> String {
    let own = after.iter().filter(|it| {
        matches!(it.origin, Origin::File { .. })
            && Owner::of(&it.path) == Owner::Cluster
            && !is_account_key(&it.path)
    });
    let own: Vec<_> = own.map(|it| it.path.clone()).collect();
    let all = [
        (
            "accounts, settings of one node and keys that the environment sets are not applied",
            &plan.skipped,
        ),
        (
            "run-time changes that the file lacks stay in force, unless you prune them",
            &plan.kept,
        ),
        (
            "this node's own file sets further keys, which stay in force",
            &own,
        ),
    ];
    let lines = all.into_iter().filter(|(_, keys)| !keys.is_empty());
    let lines: Vec<_> = lines
        .map(|(what, keys)| format!("\nwarning: {what}: {}", keys.join(", ")))
        .collect();
    lines.concat()
}

/// The keys that differ, with the defaults of a section that is added or removed.
fn changed_keys(before: &LoadedValues, after: &LoadedValues) -> BTreeSet<String> {
    let [before, after] = [before, after].map(|loaded| {
        let values = loaded.effective.iter();
        values
            .map(|it| (&it.path, &it.text))
            .collect::<BTreeSet<_>>()
    });
    let differing = before.symmetric_difference(&after);
    differing.map(|(key, _)| (*key).clone()).collect()
}

/// The values that differ, without the defaults of a section that is added or removed.
fn differences(before: LoadedValues, after: LoadedValues) -> Vec<ConfigDifference> {
    let mut all = BTreeMap::<String, [Option<(Effective, Value)>; 2]>::new();
    for (side, mut loaded) in [before, after].into_iter().enumerate() {
        for value in loaded.effective {
            // The mask would hide that a secret changes.
            let secret = value
                .text
                .contains(REDACTED)
                .then(|| entry_at(&mut loaded.written, &value.path).clone());
            let key = value.path.clone();
            all.entry(key).or_default()[side] = Some((value, secret.unwrap_or_default()));
        }
    }
    all.retain(|_, sides| match sides {
        [Some(before), Some(after)] => before.0.text != after.0.text || before.1 != after.1,
        [Some(only), None] | [None, Some(only)] => only.0.origin != Origin::Default,
        [None, None] => false,
    });
    let difference = |(key, sides): (String, [Option<(Effective, Value)>; 2])| {
        let [before, after] =
            sides.map(|side| side.map(|it| ConfigValue::from(&it.0.masked()).value));
        ConfigDifference { key, before, after }
    };
    all.into_iter().map(difference).collect()
}
