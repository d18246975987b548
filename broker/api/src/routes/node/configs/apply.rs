//! Comparing the configuration with a file, and applying that file as one version.

use std::collections::BTreeMap;

use axum::Json;
use broker_config::{
    ApplyPlan, Effective, FileSnapshot, Origin, REDACTED, Scope, is_account_key, is_node_key,
};
use broker_control::{LoadedValues, changes_of};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::section::entry_at;
use super::{ConfigValue, change};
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
/// Its values become run-time changes: all of them, or none. Dashboard users, API keys, `node`, `cluster`, `api.bind` and the keys that
/// environment variables set stay as they are.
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
        let parsed = FileSnapshot::parse(&file.config);
        let parsed = parsed.map_err(|error| Problem::bad_request(error.to_string()))?;
        let stored = changes_of(state.values.clone(), Scope::Node);
        let mut plan = ApplyPlan::new(&parsed, &stored, &before.effective, file.prune);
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
    let differences = run_blocking(move || Ok(differences(before, after))).await?;
    let message = if plan.values.is_empty() {
        "nothing to change".to_owned()
    } else {
        change(&context, plan.values, is_dry_run).await?.0.message
    };
    Ok(Json(AppliedConfig {
        differences,
        message: message + &warnings,
    }))
}

/// A line for each way in which the result, `after`, is not what the file says.
fn warnings(plan: &ApplyPlan, after: &[Effective]) -> String {
    let own = after.iter().filter(|it| {
        matches!(it.origin, Origin::File { .. })
            && !is_node_key(&it.path)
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
