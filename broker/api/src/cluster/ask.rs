//! Requests that a handler sends to the other nodes in the broker's name, after it has authorized its own caller.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use broker_control::BrokerHandle;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::call::{FAN_OUT_TIMEOUT, NodeResponse, Target};
use super::coverage::{Certainty, Coverage, WantsServed};
use super::leader_wait::wait_for_leader;
use crate::auth::{Caller, Role};
use crate::request::{BASE, ErrorCode, Problem};

/// Percent-encodes a path segment or the value of a parameter.
pub(crate) fn encoded(text: &str) -> String {
    let parts: Vec<_> = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
    parts.concat()
}

/// The other nodes' answers to a `GET` of a `path` below `/api/v5`, which are added to `coverage`.
pub(crate) async fn ask_others(
    broker: &BrokerHandle,
    path: &str,
    coverage: &mut Coverage,
) -> Vec<Result<Value, Problem>> {
    let answers = ask_each(broker, (&Method::GET, path), &Value::Null, coverage).await;
    for answer in &answers {
        coverage.add(&answer.served);
    }
    answers.into_iter().map(result_of).collect()
}

/// Fails with 503 unless a node serves the partition of a client's session, or another has its clean session. It changes nothing.
pub(super) async fn ask_leader(broker: &BrokerHandle, client: &str) -> Result<(), Problem> {
    let mut coverage = Coverage::new(broker, Some(client));
    coverage.add(&broker.served_partitions().await);
    if coverage.check().is_ok() {
        return Ok(());
    }
    let path = format!("/clients/{}", encoded(client));
    let answers = ask_others(broker, &path, &mut coverage).await;
    if answers.iter().any(Result::is_ok) {
        return Ok(());
    }
    coverage.check()
}

/// The answer of the node that has a client's session, for which it waits; `None` if that is a final 404.
///
/// `local` is this node's handler for the request, which must be idempotent.
pub(crate) async fn ask_owner<F: Future<Output = Result<Value, Problem>>>(
    broker: &BrokerHandle,
    client: &str,
    local: impl Fn() -> F,
    request: (&Method, &str),
    body: &Value,
) -> Result<Option<Value>, Problem> {
    let attempt = || async {
        let mut coverage = Coverage::new(broker, Some(client));
        let local = match coverage.search_locally(broker, local()).await {
            Err(problem) if !Certainty::of(problem.status).is_conclusive() => NodeResponse {
                status: problem.status,
                json: json!(problem),
                served: BTreeSet::new(),
            },
            conclusive => return conclusive.map(Some),
        };
        let others = ask_each(broker, request, body, &mut coverage).await;
        let chosen = coverage.choose(local, others)?;
        let is_found = chosen.status != StatusCode::NOT_FOUND;
        is_found.then(|| result_of(chosen)).transpose()
    };
    wait_for_leader(broker, attempt).await
}

fn result_of(answer: NodeResponse) -> Result<Value, Problem> {
    if answer.status.is_success() {
        return Ok(answer.json);
    }
    let mut codes = ErrorCode::ALL.iter().copied();
    let code = codes.find(|code| answer.json["code"] == code.name());
    let code = code.unwrap_or(ErrorCode::ServiceUnavailable);
    Err(Problem::new(code, answer.reason()))
}

/// The responses of the other nodes that answer. The failures are added to `coverage`.
async fn ask_each(
    broker: &BrokerHandle,
    request: (&Method, &str),
    body: &Value,
    coverage: &mut Coverage,
) -> Vec<NodeResponse> {
    let targets = Target::all(broker);
    let asked = targets[1..]
        .iter()
        .map(|target| ask(broker, target, request, body));
    let answers = join_all(asked).await.into_iter();
    answers
        .filter_map(|it| it.map_err(|reason| coverage.add_failure(reason)).ok())
        .collect()
}

async fn ask(
    broker: &BrokerHandle,
    target: &Target,
    (method, path): (&Method, &str),
    body: &Value,
) -> Result<NodeResponse, String> {
    let request = Request::builder()
        .method(method)
        .uri(format!("{BASE}{path}"))
        .header(header::CONTENT_TYPE, "application/json")
        .extension(WantsServed)
        .body(Body::from(body.to_string()))
        .map_err(|error| error.to_string())?;
    let caller = Caller::user("skein", Role::Administrator, Caller::PREAUTHENTICATED);
    let sent = target.send_remote(broker, request, Some(&caller), FAN_OUT_TIMEOUT);
    NodeResponse::read(sent.await?).await
}
