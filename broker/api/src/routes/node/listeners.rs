//! `/listeners`: the MQTT listeners.

pub(crate) mod create;

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use broker_config::{Config, GatewayKind, Origin, is_at_or_below};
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
    let config = broker.latest_config();
    for listener in config.listeners.0.iter().filter(|it| it.gateway.is_none()) {
        let id = listener.to_string();
        if all.iter().any(|listener| *listener.id == id) {
            continue;
        }
        all.push(Listener {
            id: id.into(),
            kind: listener.kind.word().to_owned(),
            name: listener.name.clone(),
            bind: listener.config.bind.to_string(),
            enable: listener.config.enable,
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
        listener.status.max_connections = configured(&config, &listener.id).map(|it| {
            let limit = it.config.max_connections.finite();
            limit.map_or_else(|| "infinity".into(), Value::from)
        });
        let (node, status) = (node.name.clone(), listener.status.clone());
        listener
            .node_status
            .push(NodeListenerStatus { node, status });
    }
    all
}

/// The MQTT listener `id` of the configuration, even if it is disabled.
pub(crate) fn configured<'a>(config: &'a Config, id: &str) -> Option<&'a broker_config::Listener> {
    let (kind, name) = id.split_once(':')?;
    let mut all = config.listeners.0.iter();
    all.find(|it| it.gateway.is_none() && it.kind.word() == kind && it.name == name)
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
    let (typed, config) = (context.broker.latest_config(), context.broker.config());
    let own = configured(&typed, &id).ok_or_else(no_listener)?.path();
    let mut values = config.iter().filter(|it| is_at_or_below(&it.path, &own));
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
    fn a_listener_is_found_by_its_kind_and_name() {
        let listeners = r#"{ws {"a.b" {bind = "127.0.0.1:1", enable = false}}}"#;
        let variables = [("SKEIN__LISTENERS".to_owned(), listeners.to_owned())];
        let config = broker_config::load(None, variables).unwrap().config;
        for (id, exists) in [
            ("tcp:default", true),
            ("ws:a.b", true),
            ("ws:default", false),
            ("tcp", false),
        ] {
            let found = configured(&config, id).map(ToString::to_string);
            assert_eq!(found.as_deref(), exists.then_some(id));
        }
    }
}
