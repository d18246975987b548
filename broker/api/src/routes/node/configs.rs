//! Reading the effective configuration with its origins, and changing it at run time.

pub(crate) mod apply;
pub(crate) mod certificates;
pub(crate) mod export;
pub(crate) mod guard;
pub(crate) mod history;
pub(crate) mod overrides;
pub(crate) mod schema;
pub(crate) mod section;
pub(crate) mod settings;
mod write_back;

use std::collections::BTreeMap;

use axum::Json;
use broker_config::{Changes, Effective, Origin, is_at_or_below};
use broker_control::{ChangeError, Changed, ConfigChange, UNCONFIRMED};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::{IntoParams, ToSchema};

use crate::auth::{Role, Scope};
use crate::cluster;
use crate::request::{Body, EntityTag, ErrorCode, Parameters, Problem, time};
use crate::routes::accounts;
use crate::routes::context::Context;

/// The last line of the refusal of an unconfirmed change.
pub(crate) const HOW_TO_CONFIRM: &str = "\nto confirm, add `--yes` to the command, or the header `Skein-Confirm: open-access` to the request";

/// A configuration key with its effective value
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ConfigValue {
    /// Such as `listeners.tcp.default.bind`
    key: String,
    /// The value, as a string if it is not JSON
    value: Value,
    origin: ConfigOrigin,
}

/// The origin of a value
#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ConfigOrigin {
    /// A run-time change
    Change {
        /// Name of the API key or user
        by: String,
        /// Time of the change
        at: String,
    },
    /// The default
    Default,
    /// An environment variable
    Environment {
        /// Name of the variable
        variable: String,
    },
    /// A file
    File {
        /// Path of the file
        path: String,
        /// Line number, from 1
        line: Option<usize>,
    },
}

impl From<&Effective> for ConfigValue {
    fn from(Effective { path, text, origin }: &Effective) -> Self {
        Self {
            key: path.clone(),
            // Numbers, booleans and quoted strings are valid JSON, and keep their type.
            value: serde_json::from_str(text).unwrap_or_else(|_| text.as_str().into()),
            origin: match origin {
                Origin::Change { by, at } => ConfigOrigin::Change {
                    by: by.to_string(),
                    at: at.to_string(),
                },
                Origin::Default => ConfigOrigin::Default,
                Origin::File { path, line } => ConfigOrigin::File {
                    path: path.display().to_string(),
                    line: *line,
                },
                Origin::Variable { name } => ConfigOrigin::Environment {
                    variable: name.to_string(),
                },
            },
        }
    }
}

/// A key whose value changes at the next start
#[derive(Serialize, ToSchema)]
pub(crate) struct PendingValue {
    key: String,
    /// The value in force; `null` if the key is new
    current: Option<ConfigValue>,
    /// The value after a restart; `null` if the key is removed
    pending: Option<ConfigValue>,
}

/// Options of a configuration change.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ConfigQuery {
    /// Validate and report the result without changing anything
    #[serde(default)]
    dry_run: bool,
}

/// The result of a change
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfigReport {
    /// Human-readable description
    message: String,
}

/// Converts a request body into JSON texts by configuration key. `key` maps a field name to its key; `null` becomes `None`, a reset.
pub(crate) fn changes_from_body(
    body: BTreeMap<String, Value>,
    key: impl Fn(String) -> String,
) -> Result<BTreeMap<String, Option<String>>, Problem> {
    if body.is_empty() {
        return Err(Problem::bad_request("the body contains no value"));
    }
    let text = |value: Value| (!value.is_null()).then(|| value.to_string());
    let values = body.into_iter();
    Ok(values
        .map(|(name, value)| (key(name), text(value)))
        .collect())
}

/// Changes values atomically. `None` resets a run-time change.
pub(crate) async fn change(
    context: &Context,
    values: BTreeMap<String, Option<String>>,
    is_dry_run: bool,
) -> Result<Json<ConfigReport>, Problem> {
    let change = ConfigChange {
        values,
        is_dry_run,
        ..ConfigChange::default()
    };
    let Changed { message, .. } = submit(context, change).await?;
    Ok(Json(ConfigReport { message }))
}

/// Like [`try_commit`], for values that the caller has written.
async fn submit(context: &Context, mut change: ConfigChange) -> Result<Changed, Problem> {
    if !context.caller.scopes.is_unrestricted()
        && change
            .values
            .iter()
            .any(|(key, value)| touches_accounts(key, value.as_deref()))
    {
        let message = "a key with scopes may not change users or API keys";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    change.values = write_back::restore(&context.broker, change.values).await?;
    try_commit(context, change).await
}

/// Commits a change on behalf of the caller, for the cluster or for the node that the request names.
pub(crate) async fn commit(
    context: &Context,
    change: ConfigChange,
) -> Result<Json<ConfigReport>, Problem> {
    let Changed { message, .. } = try_commit(context, change).await?;
    Ok(Json(ConfigReport { message }))
}

/// Like [`commit`], with all that the nodes have said.
async fn try_commit(context: &Context, change: ConfigChange) -> Result<Changed, Problem> {
    // The caller may have been revoked while the request waited for a lock.
    context.auth.reauthorize(&context.caller)?;
    for (key, text) in &change.values {
        let value = text.as_deref().map(serde_json::from_str).transpose();
        let value = value.map_err(|_| Problem::bad_request(format!("`{key}` is not JSON")))?;
        guard::check(
            context,
            key,
            &value.unwrap_or_default(),
            ErrorCode::UpdateFailed,
        )?;
        let name = Changes::key(key).unwrap_or_default();
        if cluster::is_node_only()
            && text.is_some()
            && (is_at_or_below(&name, "streams") || is_at_or_below(&name, "mq"))
        {
            let message = "streams and queues belong to the whole cluster; omit `node`";
            return Err(Problem::bad_request(message));
        }
    }
    let change = ConfigChange {
        by: context.caller.name.to_string(),
        at: time::seconds_text(time::now()),
        // A viewer that changed its own account on one node would keep it there when it is deleted.
        is_node_only: cluster::is_node_only() && context.caller.role == Role::Administrator,
        is_confirmed: context.is_confirmed,
        ..change
    };
    match context.broker.change_config(change).await {
        Ok(changed) => {
            cluster::report(changed.failed_nodes.clone());
            if changed.is_partial {
                cluster::report_partial();
            }
            Ok(changed)
        }
        Err(ChangeError::Refused(why)) if why.starts_with(UNCONFIRMED) => {
            let message = format!("{why}{HOW_TO_CONFIRM}");
            Err(Problem::new(ErrorCode::ConfirmationRequired, message))
        }
        Err(ChangeError::Refused(why)) => Err(Problem::new(ErrorCode::UpdateFailed, why)),
        Err(ChangeError::Unavailable(why)) => Err(Problem::unavailable(why)),
    }
}

/// Like [`change`], for EMQX-compatible routes, where a rejected value gets 400.
pub(crate) async fn set(
    context: &Context,
    values: BTreeMap<String, Option<String>>,
) -> Result<(), Problem> {
    match change(context, values, false).await {
        Err(problem) if problem.code == ErrorCode::UpdateFailed => {
            // These settings apply immediately, so the mention of a restart would mislead.
            let cause = problem
                .message
                .strip_prefix("the broker could not start again: ");
            let cause =
                cause.filter(|it| it.starts_with("`authorization.") || it.starts_with("`alarms."));
            Err(Problem::bad_request(cause.unwrap_or(&problem.message)))
        }
        changed => changed.map(drop),
    }
}

/// Whether a change could add, alter or remove a user or an API key, also through single sign-on.
fn touches_accounts(key: &str, value: Option<&str>) -> bool {
    let key = broker_config::Changes::key(key).unwrap_or_default();
    [accounts::KEYS, accounts::USERS, "dashboard.sso"]
        .into_iter()
        .any(|collection| {
            let (section, field) = collection.split_once('.').unwrap_or_default();
            let names_field =
                |text| broker_config::json_of(text).is_ok_and(|value| value.get(field).is_some());
            broker_config::is_at_or_below(&key, collection)
                || key == section && value.is_none_or(names_field)
        })
}

/// Converts the result of a reload into a response.
pub(crate) fn report(changed: Result<String, String>) -> Result<Json<ConfigReport>, Problem> {
    let report = changed.map(|message| Json(ConfigReport { message }));
    report.map_err(|why| Problem::new(ErrorCode::UpdateFailed, why))
}

/// Masks an effective value for the caller. Only an administrator with the scope `system` sees the
/// bodies and URL queries of outgoing requests, apart from their secrets.
fn visible(context: &Context, value: &Effective) -> Effective {
    let caller = &context.caller;
    if caller.role == Role::Administrator && caller.scopes.contains(Scope::System) {
        value.masked()
    } else {
        value.for_viewer()
    }
}

/// All effective values, masked for the caller.
fn visible_values(context: &Context) -> Vec<ConfigValue> {
    let config = context.broker.config();
    let values = config.iter().map(|value| visible(context, value));
    values.map(|value| ConfigValue::from(&value)).collect()
}

/// The tag of a resource whose settings are at or below `key`.
///
/// Take it before the resource is read: a change in between then makes the tag stale, and not the values.
pub(crate) async fn section_tag(context: &Context, key: &str) -> EntityTag {
    let key = Changes::key(key).unwrap_or_else(|| key.to_owned());
    entity_tag(context, &visible_values(context), Some(&key)).await
}

/// The tag of the values at or below `section`, or of all.
///
/// In a cluster it covers only the replicated changes, because files and the environment differ between nodes.
async fn entity_tag(context: &Context, values: &[ConfigValue], section: Option<&str>) -> EntityTag {
    let state = if context.broker.cluster().is_some() && !cluster::is_node_only() {
        Some(context.broker.config_history(false).await)
    } else {
        None
    };
    let is_covered = |value: &&ConfigValue| {
        let key = value.key.as_str();
        let is_replicated = state.as_ref().is_none_or(|state| {
            let ancestors = key.match_indices(['.', '[']).map(|(end, _)| &key[..end]);
            matches!(value.origin, ConfigOrigin::Change { .. })
                && ancestors
                    .chain([key])
                    .any(|it| state.values.contains_key(it))
        });
        let rest = section.map_or(Some(""), |section| key.strip_prefix(section));
        is_replicated && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    let covered = values.iter().filter(is_covered);
    let covered = covered.map(|it| (it.key.as_str(), &it.value));
    EntityTag::of(json!(covered.collect::<BTreeMap<_, _>>()))
}

declare!(list_config: access = Viewer, scope = System, cluster = Local);
/// List all effective configuration values with their origins
#[utoipa::path(get, path = "/configs", tag = "Configuration", responses((status = 200, body = [ConfigValue])))]
pub(crate) async fn list_config(context: Context) -> (EntityTag, Json<Vec<ConfigValue>>) {
    let values = visible_values(&context);
    (entity_tag(&context, &values, None).await, Json(values))
}

declare!(list_pending_config: access = Viewer, scope = System, cluster = Local);
/// List the values that wait for a restart
#[utoipa::path(get, path = "/config/pending", tag = "Configuration", responses((status = 200, body = [PendingValue])))]
pub(crate) async fn list_pending_config(context: Context) -> Json<Vec<PendingValue>> {
    let config = context.broker.config();
    let shown = |value: &Effective| ConfigValue::from(&visible(&context, value));
    let rows = context.broker.pending_config().into_iter();
    let rows = rows.map(|(key, pending)| PendingValue {
        current: config.iter().find(|value| value.path == key).map(shown),
        pending: pending.as_ref().map(shown),
        key,
    });
    Json(rows.collect())
}

declare!(change_config: access = Administrator, scope = System, cluster = Local);
/// Change configuration values
///
/// The change is atomic: `{"listeners.tcp.default.max_connections": 1000}`. It overrides the configuration file and persists across
/// restarts, until `null` resets it. A masked value that is sent back unchanged keeps its secret. Keys set by environment variables can't be changed. The response names the keys that need a restart.
#[utoipa::path(put, path = "/configs", tag = "Configuration", params(ConfigQuery), request_body = BTreeMap<String, Value>, responses((status = 200, body = ConfigReport)))]
pub(crate) async fn change_config(
    context: Context,
    Parameters(query): Parameters<ConfigQuery>,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<ConfigReport>, Problem> {
    let values = changes_from_body(values, |key| key)?;
    change(&context, values, query.dry_run).await
}
