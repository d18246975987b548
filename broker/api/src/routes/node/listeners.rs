//! `/listeners`: the MQTT listeners.

pub(crate) mod create;

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use broker_config::{Changes, Effective, GatewayKind, Origin};
use broker_control::BrokerHandle;
use broker_control::status::uses_tls_records;
use serde::Serialize;
use serde_json::Value;
use shard_runtime::BoundListener;
use utoipa::ToSchema;

use super::configs::{self, ConfigReport};
use crate::request::{Body, EntityTag, ErrorCode, PathParams, Problem};
use crate::routes::context::Context;

/// The listener that exists without any configuration.
const BUILT_IN: &str = "tcp:default";

/// A listener
#[derive(Serialize, ToSchema)]
pub(crate) struct Listener {
    /// Such as `tcp:default`
    id: Box<str>,
    #[serde(rename = "type")]
    kind: String,
    name: String,
    /// Listen address
    bind: String,
    /// Whether the listener is enabled
    enable: bool,
    status: ListenerStatus,
    /// The status on each node
    node_status: Vec<NodeListenerStatus>,
}

/// The status of a listener on one node
#[derive(Serialize, ToSchema)]
struct NodeListenerStatus {
    node: String,
    status: ListenerStatus,
}

/// The status of a listener
#[derive(Clone, Serialize, ToSchema)]
struct ListenerStatus {
    running: bool,
    /// Current connections
    current_connections: u32,
    /// A number, or `infinity`
    #[serde(skip_serializing_if = "Option::is_none")]
    max_connections: Option<Value>,
    /// For TLS over TCP, with or without WebSocket, while the listener is open
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<TlsMode>,
}

/// How TLS records are encrypted
#[derive(Clone, Serialize, ToSchema)]
struct TlsMode {
    /// The component that encrypts records: always `broker`
    records_by: &'static str,
    /// Whether the kernel supports kernel TLS (`CONFIG_TLS`)
    kernel_available: bool,
}

impl Listener {
    /// Describes a running listener. `kernel_available` says whether the kernel supports TLS offload.
    fn open(listener: BoundListener, kernel_available: bool) -> Self {
        let (kind, name) = listener.name.split_once(':').unwrap_or_default();
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            bind: listener.address.to_string(),
            enable: true,
            status: ListenerStatus {
                running: true,
                current_connections: listener.limiter.connections(),
                max_connections: None,
                tls: uses_tls_records(&listener).then_some(TlsMode {
                    records_by: "broker",
                    kernel_available,
                }),
            },
            id: listener.name,
            node_status: Vec::new(),
        }
    }
}

/// The running listeners, followed by those that are only configured.
fn all(broker: &BrokerHandle) -> Vec<Listener> {
    let node = broker.node();
    let open = node.listeners.into_iter();
    let open = open.filter(|listener| GatewayKind::of_listener(&listener.name).is_none());
    let mut all: Vec<_> = open
        .map(|listener| Listener::open(listener, node.kernel_tls))
        .collect();
    let config = broker.config();
    for (kind, name, value) in config.iter().filter_map(enable_setting) {
        let id = format!("{kind}:{name}");
        if all.iter().any(|listener| *listener.id == id) {
            continue;
        }
        let bind = value.path.strip_suffix("enable").unwrap_or_default();
        let bind = format!("{bind}bind");
        let bind = config.iter().find(|value| value.path == bind);
        let bind = bind.map_or("", |value| value.text.trim_matches('"'));
        all.push(Listener {
            id: id.into(),
            kind: kind.to_owned(),
            name: name.to_owned(),
            bind: bind.to_owned(),
            enable: value.text == "true",
            status: ListenerStatus {
                running: false,
                current_connections: 0,
                max_connections: None,
                tls: None,
            },
            node_status: Vec::new(),
        });
    }
    for listener in &mut all {
        let max = setting(&config, &listener.id, "max_connections");
        listener.status.max_connections = max.map(|text| {
            text.parse::<u64>()
                .map_or_else(|_| text.into(), Value::from)
        });
        let (node, status) = (node.name.clone(), listener.status.clone());
        listener
            .node_status
            .push(NodeListenerStatus { node, status });
    }
    all
}

/// The value in force of a listener's key, without quotes.
pub(crate) fn setting<'a>(config: &'a [Effective], id: &str, name: &str) -> Option<&'a str> {
    let path = Changes::key(&format!("{}.{name}", key(id).ok()?))?;
    let value = config.iter().find(|value| value.path == path)?;
    Some(value.text.trim_matches('"'))
}

/// The kind and name of a listener, if `value` is its `enable` setting.
fn enable_setting(value: &Effective) -> Option<(&str, &str, &Effective)> {
    let listener = value.path.strip_prefix("listeners.")?;
    let (kind, name) = listener.strip_suffix(".enable")?.split_once('.')?;
    let plain = name.trim_matches('"');
    // A name with a dot is quoted. An unquoted dot means that this `enable` belongs to a subsection.
    (plain.len() < name.len() || !plain.contains('.')).then_some((kind, plain, value))
}

fn no_listener() -> Problem {
    Problem::not_found("no listener has this ID")
}

/// The configuration key of a listener.
fn key(id: &str) -> Result<String, Problem> {
    let (kind, name) = id.split_once(':').ok_or_else(no_listener)?;
    Ok(format!("listeners.{kind}.\"{name}\""))
}

declare!(list_listeners: access = Viewer, scope = System, cluster = Gather(Status));
/// List listeners
///
/// Stopped listeners are included.
#[utoipa::path(get, path = "/listeners", tag = "Listeners", responses((status = 200, body = [Listener])))]
pub(crate) async fn list_listeners(broker: BrokerHandle) -> Json<Vec<Listener>> {
    Json(all(&broker))
}

declare!(show_listener: access = Viewer, scope = System, cluster = Gather(Status));
/// Show a listener
#[utoipa::path(get, path = "/listeners/{id}", tag = "Listeners", params(("id" = String, Path,)), responses((status = 200, body = Listener)))]
pub(crate) async fn show_listener(
    context: Context,
    PathParams(id): PathParams,
) -> Result<(EntityTag, Json<Listener>), Problem> {
    let tag = configs::section_tag(&context, &key(&id).unwrap_or_default()).await;
    Ok((tag, find_listener(&context.broker, &id)?))
}

fn find_listener(broker: &BrokerHandle, id: &str) -> Result<Json<Listener>, Problem> {
    let listener = all(broker).into_iter().find(|listener| *listener.id == *id);
    listener.map(Json).ok_or_else(no_listener)
}

declare!(change_listener: access = Administrator, scope = System, cluster = Local);
/// Change or create a listener
///
/// The body has the listener's configuration keys: `{"bind": "0.0.0.0:1884", "max_connections": 1000}`. The change is atomic, applies
/// immediately and persists across restarts.
#[utoipa::path(put, path = "/listeners/{id}", tag = "Listeners", params(("id" = String, Path,)), request_body = BTreeMap<String, Value>, responses((status = 200, body = ConfigReport)))]
pub(crate) async fn change_listener(
    context: Context,
    PathParams(id): PathParams,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<ConfigReport>, Problem> {
    let key = key(&id)?;
    let values = configs::changes_from_body(values, |name| format!("{key}.{name}"))?;
    configs::change(&context, values, false).await
}

declare!(delete_listener: access = Administrator, scope = System, cluster = Local);
/// Delete a listener
///
/// Only a listener that was added at run time can be deleted; others can be stopped.
#[utoipa::path(delete, path = "/listeners/{id}", tag = "Listeners", params(("id" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_listener(
    context: Context,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    let config = context.broker.config();
    let is_target = |(kind, name, _): &(&str, &str, &Effective)| format!("{kind}:{name}") == id;
    let enable_setting = config.iter().filter_map(enable_setting).find(is_target);
    let (.., enable_setting) = enable_setting.ok_or_else(no_listener)?;
    let own = enable_setting
        .path
        .strip_suffix("enable")
        .unwrap_or_default();
    let mut values = config.iter().filter(|value| value.path.starts_with(own));
    let is_static = id == BUILT_IN
        || values
            .any(|value| matches!(value.origin, Origin::File { .. } | Origin::Variable { .. }));
    if is_static {
        let why = "this listener is built in, or defined by the configuration file or the environment: stop it instead";
        return Err(Problem::new(ErrorCode::UpdateFailed, why));
    }
    let values = BTreeMap::from([(key(&id)?, None)]);
    let removed = configs::change(&context, values, false).await;
    removed.map(|_| StatusCode::NO_CONTENT)
}

/// Enables or disables an existing listener.
async fn set_enabled(
    context: &Context,
    id: &str,
    is_enabled: bool,
) -> Result<Json<ConfigReport>, Problem> {
    let is_known = all(&context.broker)
        .iter()
        .any(|listener| *listener.id == *id);
    if !is_known {
        return Err(no_listener());
    }
    let key = key(id)?;
    let values = BTreeMap::from([(format!("{key}.enable"), Some(is_enabled.to_string()))]);
    configs::change(context, values, false).await
}

declare!(start_listener: access = Administrator, scope = System, cluster = Local);
/// Start a listener
///
/// This persists across restarts.
#[utoipa::path(post, path = "/listeners/{id}/start", tag = "Listeners", params(("id" = String, Path,)), responses((status = 200, body = ConfigReport)))]
pub(crate) async fn start_listener(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<ConfigReport>, Problem> {
    set_enabled(&context, &id, true).await
}

declare!(stop_listener: access = Administrator, scope = System, cluster = Local);
/// Stop a listener
///
/// This persists across restarts. `when_stopped` decides what happens to its clients.
#[utoipa::path(post, path = "/listeners/{id}/stop", tag = "Listeners", params(("id" = String, Path,)), responses((status = 200, body = ConfigReport)))]
pub(crate) async fn stop_listener(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<ConfigReport>, Problem> {
    set_enabled(&context, &id, false).await
}

declare!(restart_listener: access = Administrator, scope = System, cluster = Local);
/// Restart a listener
#[utoipa::path(post, path = "/listeners/{id}/restart", tag = "Listeners", params(("id" = String, Path,)), responses((status = 200, body = ConfigReport)))]
pub(crate) async fn restart_listener(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<ConfigReport>, Problem> {
    let open = context.broker.node().listeners;
    if !open.iter().any(|listener| *listener.name == *id) {
        return set_enabled(&context, &id, true).await;
    }
    configs::report(context.broker.restart_listener(id.into()).await)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use shard_runtime::ListenAddress;

    use super::*;

    #[test]
    fn only_tls_listeners_report_a_tls_mode() {
        for (name, is_shown) in [
            ("ssl:a", true),
            ("wss:a", true),
            ("quic:a", false),
            ("tcp:ssl", false),
        ] {
            let bound = BoundListener {
                name: name.into(),
                address: ListenAddress::Internet("127.0.0.1:1".parse().unwrap()),
                limiter: Arc::default(),
                connector: None,
            };
            let shown = serde_json::to_value(Listener::open(bound, true)).unwrap();
            let mode = json!({"records_by": "broker", "kernel_available": true});
            assert_eq!(
                shown["status"].get("tls"),
                is_shown.then_some(&mode),
                "{name}"
            );
        }
    }

    #[test]
    fn listeners_are_found_by_their_enable_setting() {
        for (path, expected) in [
            ("listeners.tcp.default.enable", Some(("tcp", "default"))),
            ("listeners.ws.\"a.b\".enable", Some(("ws", "a.b"))),
            ("listeners.ws.a.websocket.enable", None),
            ("listeners.tcp.default.bind", None),
            ("api.enable", None),
        ] {
            let value = Effective {
                path: path.to_owned(),
                text: "true".to_owned(),
                origin: Origin::Default,
            };
            let found = enable_setting(&value).map(|(kind, name, _)| (kind, name));
            assert_eq!(found, expected, "{path}");
        }
    }
}
