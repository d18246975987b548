//! Requests that a handler sends to the other nodes in the broker's name, after it has authorized its own caller.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use broker_control::BrokerHandle;
use futures_util::future::join_all;
use serde_json::Value;

use super::call::{FAN_OUT_TIMEOUT, NodeResponse, Target};
use crate::auth::{Caller, Role};
use crate::request::{BASE, ErrorCode, Problem};

/// Percent-encodes a path segment or the value of a parameter.
pub(crate) fn encoded(text: &str) -> String {
    let parts: Vec<_> = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
    parts.concat()
}

/// The answers of the other nodes for a `path` below `/api/v5`, and an error if one has not answered.
pub(crate) async fn ask_others(
    broker: &BrokerHandle,
    method: &Method,
    path: &str,
    body: &Value,
) -> (Vec<Result<Value, Problem>>, Option<Problem>) {
    let targets = Target::all(broker);
    let asked = targets[1..]
        .iter()
        .map(|target| ask(broker, target, (method, path), body));
    let (mut answers, mut failure) = (Vec::new(), None);
    for answer in join_all(asked).await {
        match answer {
            Ok(answer) if answer.status.is_success() => answers.push(Ok(answer.json)),
            Ok(answer) => {
                let mut codes = ErrorCode::ALL.iter().copied();
                let code = codes.find(|code| answer.json["code"] == code.name());
                let code = code.unwrap_or(ErrorCode::ServiceUnavailable);
                answers.push(Err(Problem::new(code, answer.reason())));
            }
            Err(reason) => failure = Some(Problem::unavailable(format!("another node: {reason}"))),
        }
    }
    (answers, failure)
}

/// The `local` answer unless it is 404, or else that of another node, preferring a success; `None` if all nodes answer 404.
pub(crate) async fn ask_owner(
    broker: &BrokerHandle,
    local: Result<Value, Problem>,
    method: &Method,
    path: &str,
    body: &Value,
) -> Result<Option<Value>, Problem> {
    let is_owner =
        |it: &Result<Value, Problem>| !matches!(it, Err(it) if it.status == StatusCode::NOT_FOUND);
    if is_owner(&local) {
        return local.map(Some);
    }
    let (answers, failure) = ask_others(broker, method, path, body).await;
    // A node that is stopping or overloaded fails even if it is not the owner.
    let found = answers
        .into_iter()
        .filter(is_owner)
        .min_by_key(Result::is_err);
    found.or_else(|| failure.map(Err)).transpose()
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
        .body(Body::from(body.to_string()))
        .map_err(|error| error.to_string())?;
    let caller = Caller::user("skein", Role::Administrator, Caller::PREAUTHENTICATED);
    let sent = target.send_remote(broker, request, Some(&caller), FAN_OUT_TIMEOUT);
    NodeResponse::read(sent.await?).await
}
