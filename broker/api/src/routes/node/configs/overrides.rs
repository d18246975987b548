//! The values of the configuration file that are not in force.

use axum::Json;
use broker_config::Override;
use broker_control::BrokerHandle;
use serde::Serialize;
use utoipa::ToSchema;

/// A value of the configuration file that a run-time change overrides
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfigOverride {
    key: String,
    /// The file and line that set it
    file: String,
    /// `key` or an enclosing section. Setting it to `null` drops the override
    changed_key: String,
    /// Name of the API key or user that made the change
    by: String,
    /// Time of the change
    at: String,
    /// Whether the value is about authentication or authorization
    access_control: bool,
}

declare!(list_overrides: access = Viewer, scope = System, cluster = Local);
/// List the values of this node's configuration file that run-time changes override
#[utoipa::path(get, path = "/config/overrides", tag = "Configuration", responses((status = 200, body = [ConfigOverride])))]
pub(crate) async fn list_overrides(broker: BrokerHandle) -> Json<Vec<ConfigOverride>> {
    let view = |it: Override| ConfigOverride {
        access_control: it.is_access_control(),
        key: it.key,
        file: it.file.to_string(),
        changed_key: it.changed_key,
        by: it.by,
        at: it.at,
    };
    Json(broker.config_overrides().into_iter().map(view).collect())
}
