//! Creating a listener, and the listeners' totals by kind, as scripts for EMQX do it.

use std::collections::BTreeMap;

use axum::Json;
use broker_control::BrokerHandle;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::{Listener, ListenerStatus, NodeListenerStatus, all, find_listener, key};
use crate::request::{Body, ErrorCode, Problem};
use crate::routes::context::Context;
use crate::routes::node::configs;

/// All listeners of one kind
#[derive(Serialize, ToSchema)]
pub(crate) struct ListenerTotals {
    #[serde(rename = "type")]
    kind: String,
    ids: Vec<Box<str>>,
    /// Whether any is enabled
    enable: bool,
    /// Totals of these listeners
    status: ListenerStatus,
    node_status: [NodeListenerStatus; 1],
}

declare!(create_listener: access = Administrator, scope = System, cluster = Local);
/// Create a listener
///
/// The body has `type` and `name`, or `id`, beside the listener's configuration keys.
#[utoipa::path(post, path = "/listeners", tag = "Listeners", request_body = BTreeMap<String, Value>, responses((status = 200, body = Listener)))]
pub(crate) async fn create_listener(
    context: Context,
    Body(mut values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Listener>, Problem> {
    let id = match ["type", "name", "id"].map(|name| values.remove(name)) {
        [Some(Value::String(kind)), Some(Value::String(name)), _] => format!("{kind}:{name}"),
        [_, _, Some(Value::String(id))] if id.contains(':') => id,
        _ => {
            return Err(Problem::bad_request(
                "`type` and `name`, or an `id` such as `tcp:a`, are required",
            ));
        }
    };
    let _editing = context.auth.live.edit().await;
    if all(&context.broker)
        .iter()
        .any(|listener| *listener.id == id)
    {
        let message = format!("the listener {id} exists already; change it with PUT");
        return Err(Problem::new(ErrorCode::AlreadyExists, message));
    }
    let key = key(&id)?;
    let values = configs::changes_from_body(values, |name| format!("{key}.{name}"))?;
    configs::set(&context, values).await?;
    find_listener(&context.broker, &id)
}

declare!(list_listener_totals: access = Viewer, scope = System, cluster = Gather(Status));
/// Show the listeners' connections, summed by kind
#[utoipa::path(get, path = "/listeners_status", tag = "Listeners", responses((status = 200, body = [ListenerTotals])))]
pub(crate) async fn list_listener_totals(broker: BrokerHandle) -> Json<Vec<ListenerTotals>> {
    let mut by_kind = BTreeMap::<_, Vec<_>>::new();
    for listener in all(&broker) {
        by_kind
            .entry(listener.kind.clone())
            .or_default()
            .push(listener);
    }
    let totals = |(kind, listeners): (String, Vec<Listener>)| {
        let each = || listeners.iter().map(|listener| &listener.status);
        let max: Option<u64> = each().map(|it| it.max_connections.as_ref()?.as_u64()).sum();
        let status = ListenerStatus {
            running: each().any(|it| it.running),
            current_connections: each().map(|it| it.current_connections).sum(),
            max_connections: Some(max.map_or_else(|| "infinity".into(), Value::from)),
            tls: None,
        };
        ListenerTotals {
            kind,
            enable: listeners.iter().any(|listener| listener.enable),
            ids: listeners.into_iter().map(|listener| listener.id).collect(),
            node_status: [NodeListenerStatus {
                node: broker.node().name,
                status: status.clone(),
            }],
            status,
        }
    };
    Json(by_kind.into_iter().map(totals).collect())
}
