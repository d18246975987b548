//! One API for the whole cluster: a layer around handlers that know only their own node.
//!
//! `node=` sends a request to one node. Otherwise the operation's [`FanOut`] says which nodes get it, and how their answers are combined. A node that
//! fails is named in the reply. Between nodes the caller travels in a header, which counts only on their authenticated connections.

mod ask;
mod call;
mod claims;
mod coverage;
#[cfg(test)]
mod golden_tests;
mod leader_wait;
mod merge;
mod pages;
mod routing;
mod streams;

use core::cell::{Cell, RefCell};

use axum::RequestExt as _;
use axum::body::{Body, to_bytes};
use axum::extract::{DefaultBodyLimit, RawPathParams, Request};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker_control::{BrokerHandle, FromNode, NodeFailure};
use serde_json::{Value, json};
use utoipa::PartialSchema;
use utoipa::openapi::Required;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};

use self::ask::ask_leader;
pub(crate) use self::ask::{ask_others, ask_owner, encoded};
use self::call::{Call, RESPONSE_BYTES_MAX, Target};
pub(crate) use self::call::{Query, caller, has_caller};
pub(crate) use self::claims::Claims;
pub(crate) use self::coverage::Coverage;
use self::coverage::{SERVED, WantsServed, with_served, write_served};
pub(crate) use self::leader_wait::{no_leader, wait_for_leader};
pub(crate) use self::merge::Merge;
pub(crate) use self::routing::FanOut;
use crate::auth::Caller;
use crate::request::{IMPORT_BYTES_MAX, Problem, unescape};

/// The header that lists the nodes that failed, as JSON.
const FAILED_NODES: &str = "skein-failed-nodes";

/// The header that marks a change which is not in force on a node that is up.
const PARTIAL: &str = "skein-partial";

tokio::task_local! {
    static REQUEST_STATE: RequestState;
}

/// State that the middleware shares with the handler of one request.
struct RequestState {
    is_node_only: bool,
    failed_nodes: RefCell<Vec<NodeFailure>>,
    is_partial: Cell<bool>,
}

/// Whether the request that is being handled was sent to this node with `node=`.
pub(crate) fn is_node_only() -> bool {
    REQUEST_STATE
        .try_with(|state| state.is_node_only)
        .unwrap_or_default()
}

/// Adds failed nodes to the response to the current request.
pub(crate) fn report(failed_nodes: impl IntoIterator<Item = NodeFailure>) {
    _ = REQUEST_STATE.try_with(|state| state.failed_nodes.borrow_mut().extend(failed_nodes));
}

/// Marks the response to the current request: its change is not in force on a node that is up.
pub(crate) fn report_partial() {
    _ = REQUEST_STATE.try_with(|state| state.is_partial.set(true));
}

/// Documents the parameter `node` on an `OpenAPI` operation that needs authentication.
pub(crate) fn describe(operation: &mut Operation) {
    let parameters = operation.parameters.iter().flatten();
    let has_node = parameters
        .map(|it| json!(it))
        .any(|parameter| parameter["name"] == "node");
    if !has_node && operation.security.is_none() {
        let node = ParameterBuilder::new()
            .name("node")
            .parameter_in(ParameterIn::Query)
            .required(Required::False)
            .description(Some("Query or change only the node with this name"))
            .schema(Some(<String as PartialSchema>::schema()));
        operation
            .parameters
            .get_or_insert_default()
            .push(node.build().into());
    }
}

/// Middleware that routes an authenticated request by the [`FanOut`] in its extensions.
pub(crate) async fn fan_out(broker: BrokerHandle, mut request: Request, next: Next) -> Response {
    let fan_out = request.extensions().get::<FanOut>().copied();
    let (Some(fan_out), Some(_)) = (fan_out, request.extensions().get::<Caller>()) else {
        return next.run(request).await;
    };
    let mut query = Query::of(request.uri());
    let node = query.take("node");
    let is_from_node = request.extensions().get::<FromNode>().is_some();
    let state = RequestState {
        is_node_only: is_from_node || node.is_some(),
        failed_nodes: RefCell::default(),
        is_partial: Cell::default(),
    };
    let handled = async {
        let mut response = if is_from_node {
            answer_node(&broker, request, next).await
        } else {
            *request.uri_mut() = query.to_uri(request.uri().path());
            route(broker, (fan_out, node), request, next)
                .await
                .into_response()
        };
        if REQUEST_STATE.with(|state| state.is_partial.get()) {
            let mark = HeaderValue::from_static("true");
            response.headers_mut().insert(PARTIAL, mark);
        }
        add_failed_nodes(
            response,
            REQUEST_STATE.with(|state| state.failed_nodes.take()),
        )
        .await
    };
    REQUEST_STATE.scope(state, handled).await
}

/// Handles another node's request, and lists the served partitions if it asks for them.
async fn answer_node(broker: &BrokerHandle, request: Request, next: Next) -> Response {
    if !request.headers().contains_key(SERVED) {
        return next.run(request).await;
    }
    let (mut response, served) = with_served(broker, next.run(request)).await;
    write_served(&served, response.headers_mut());
    response
}

async fn route(
    broker: BrokerHandle,
    (mut fan_out, node): (FanOut, Option<String>),
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if let FanOut::ByQuery(choose) = fan_out {
        fan_out = choose(&Query::of(request.uri()));
    }
    if node.is_none() && (matches!(fan_out, FanOut::Local) || broker.cluster().is_none()) {
        return Ok(next.run(request).await);
    }
    let targets = Target::all(&broker);
    let named = |name: &str| targets.iter().find(|target| target.name == name);
    if matches!(fan_out, FanOut::NamedInPath | FanOut::NamedInPathIfUp) {
        let parameters = request.extract_parts::<RawPathParams>().await.ok();
        let name = parameters
            .iter()
            .flatten()
            .find(|(key, _)| *key == "node")
            .map(|(_, name)| name);
        // This node can say that another is down, or unknown.
        let target = name
            .and_then(named)
            .filter(|target| target.is_up || matches!(fan_out, FanOut::NamedInPath));
        return target
            .unwrap_or(&targets[0])
            .forward(&broker, request, next)
            .await;
    }
    if let Some(name) = node {
        let target = named(&name).ok_or_else(|| Problem::not_found("no node has this name"))?;
        return target.forward(&broker, request, next).await;
    }
    if matches!(fan_out, FanOut::Import) {
        // The body is buffered here, before the route's own limit applies.
        DefaultBodyLimit::max(IMPORT_BYTES_MAX).apply(&mut request);
    }
    let client = session_in_path(fan_out, &mut request).await;
    if client.is_some() {
        request.extensions_mut().insert(WantsServed);
    }
    let is_safe = request.method().is_safe();
    let call = Call::new(broker.clone(), targets, request, next).await?;
    Ok(match fan_out {
        FanOut::Connection => call.find(Coverage::COMPLETE).await?,
        FanOut::Owner if !is_safe => change_once(&broker, &call, client.as_deref()).await?,
        FanOut::Owner | FanOut::OwnerOf(_) => {
            wait_for_leader(&broker, || find_owner(&broker, &call, client.as_deref())).await?
        }
        FanOut::Import => wait_for_leader(&broker, || import(&broker, &call)).await?,
        FanOut::Broadcast(merge) => call.broadcast(merge).await,
        FanOut::Sweep(merge) => sweep(&call, merge).await?,
        FanOut::Gather(merge) => call.gather(merge).await,
        FanOut::Pages { has_cursor } => pages::gather(&call, has_cursor).await?,
        FanOut::Files => streams::concatenate(&call).await,
        FanOut::Lines => streams::interleave(&call).await,
        FanOut::Local | FanOut::NamedInPath | FanOut::NamedInPathIfUp | FanOut::ByQuery(_) => {
            call.local().await
        }
    })
}

/// The client ID of the session that a request is about; `None` if its path names no valid one.
///
/// It lacks a tenant's prefix, on which the partition does not depend.
async fn session_in_path(fan_out: FanOut, request: &mut Request) -> Option<String> {
    let (name, session_of): (_, fn(&str) -> Option<String>) = if let FanOut::OwnerOf(it) = fan_out {
        ("id", it)
    } else if matches!(fan_out, FanOut::Owner) {
        ("clientid", |client| Some(client.to_owned()))
    } else {
        return None;
    };
    let parameters = request.extract_parts::<RawPathParams>().await.ok()?;
    let (_, value) = parameters.iter().find(|(key, _)| *key == name)?;
    session_of(unescape(value))
}

/// One attempt to reach the node that has a session. The response names only the nodes that fail in the last attempt.
async fn find_owner(
    broker: &BrokerHandle,
    call: &Call,
    client: Option<&str>,
) -> Result<Response, Problem> {
    REQUEST_STATE.with(|state| state.failed_nodes.borrow_mut().clear());
    let coverage = client.map_or(Coverage::COMPLETE, |it| Coverage::new(broker, Some(it)));
    call.find(coverage).await
}

/// Waits for the leader of a session, and then sends a change. That is not repeated: after a lost answer, it could end the
/// client's next session.
async fn change_once(
    broker: &BrokerHandle,
    call: &Call,
    client: Option<&str>,
) -> Result<Response, Problem> {
    let local = call.local().await;
    if local.status() != StatusCode::NOT_FOUND {
        return call.find_after(local, Coverage::COMPLETE).await;
    }
    if let Some(client) = client {
        // The search below reports the failure.
        _ = wait_for_leader(broker, || ask_leader(broker, client)).await;
    }
    find_owner(broker, call, client).await
}

/// One attempt to import a session. The leader never answers 404, so that is not final from any node.
async fn import(broker: &BrokerHandle, call: &Call) -> Result<Response, Problem> {
    let response = find_owner(broker, call, None).await?;
    if response.status() == StatusCode::NOT_FOUND {
        return Err(no_leader());
    }
    Ok(response)
}

/// A broadcast that must reach every running node. The others have taken over what a stopped one held.
async fn sweep(call: &Call, merge: Merge) -> Result<Response, Problem> {
    let response = call.broadcast(merge).await;
    let has_failed = |target: &Target| {
        REQUEST_STATE.with(|state| {
            state
                .failed_nodes
                .borrow()
                .iter()
                .any(|it| it.node == target.name)
        })
    };
    if call.targets.iter().any(|it| it.is_up && has_failed(it)) {
        return Err(Problem::unavailable(
            "not all nodes have applied it, so repeat the request",
        ));
    }
    Ok(response)
}

/// Names the nodes in a header, and in the body if that is a JSON object.
async fn add_failed_nodes(response: Response, mut failed_nodes: Vec<NodeFailure>) -> Response {
    if failed_nodes.is_empty() {
        return response;
    }
    failed_nodes.sort_by(|one, other| one.node.cmp(&other.node));
    failed_nodes.dedup();
    let (mut parts, mut body) = response.into_parts();
    let header = failed_nodes.iter().map(|failure| {
        let reason = &failure.reason[..failure.reason.floor_char_boundary(REASON_BYTES_MAX)];
        json!({"node": failure.node, "reason": reason})
    });
    let header = HeaderValue::try_from(escape_non_ascii(&header.collect::<Value>().to_string()));
    parts
        .headers
        .extend(header.map(|value| (header::HeaderName::from_static(FAILED_NODES), value)));
    let is_json = parts
        .headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind == "application/json");
    if is_json && parts.status != StatusCode::NO_CONTENT {
        let bytes = to_bytes(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
        body = if let Ok(Value::Object(mut object)) = serde_json::from_slice(&bytes) {
            if let Some(Value::String(message)) = object.get_mut("message") {
                message.extend(
                    failed_nodes
                        .iter()
                        .map(|it| format!("; node {}: {}", it.node, it.reason)),
                );
            }
            object.insert("failed_nodes".to_owned(), json!(failed_nodes));
            parts.headers.remove(header::CONTENT_LENGTH);
            Body::from(Value::Object(object).to_string())
        } else {
            Body::from(bytes)
        };
    }
    Response::from_parts(parts, body)
}

/// Length at which a node's reason is truncated in the header.
const REASON_BYTES_MAX: usize = 200;

/// Escapes every character of JSON text that is not printable ASCII.
fn escape_non_ascii(json: &str) -> String {
    let escape = |unit: u16| match char::from_u32(unit.into()) {
        Some(character @ ' '..='~') => character.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_name_and_reason_fit_into_the_header() {
        let (node, reason) = ("nörd 😀".to_owned(), "a\r\n\u{7f}b".to_owned());
        let response = Problem::bad_request("no").into_response();
        let response = add_failed_nodes(response, vec![NodeFailure { node, reason }]).await;
        let expected = json!([{"node": "nörd 😀", "reason": "a\r\n\u{7f}b"}]);
        let header: Value =
            serde_json::from_slice(response.headers()[FAILED_NODES].as_bytes()).unwrap();
        let body: Value =
            serde_json::from_slice(&to_bytes(response.into_body(), 1000).await.unwrap()).unwrap();
        assert_eq!((&header, &body["failed_nodes"]), (&expected, &expected));
    }
}
