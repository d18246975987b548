//! Conditional requests: `ETag` on every resource that can be edited, and `If-Match` on its writes.
//!
//! A tag is the hash of what the resource's GET returns, without its live fields. So a handler needs no code for this, and a
//! write is checked by calling that GET first.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequest as _, MatchedPath, Request, State};
use axum::handler::Handler as _;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use broker_control::BrokerHandle;
use serde_json::Value;
use tokio::sync::{RwLock, RwLockWriteGuard};
use tokio::time::timeout;
use utoipa::PartialSchema;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::{Header, RefOr, Required};

use crate::auth::Caller;
use crate::cluster::{Claims, FanOut};
use crate::operation::{Declaration, Declarations, Precondition};
use crate::request::{EntityTag, ErrorCode, IfMatch, Problem, body_error};

/// How long a conditional write waits for the writes before it. Then it gets 503.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of the middleware.
pub(super) struct Preconditions {
    broker: BrokerHandle,
    declarations: Arc<Declarations>,
    /// The routes whose GET has a tag.
    resources: BTreeSet<String>,
    /// Exclusive from the check of `If-Match` to the end of that write, and shared by all other writes of resources.
    writing: RwLock<()>,
    claims: Claims,
}

/// Middleware that tags resources, and runs a write with `If-Match` only if it names the current tag.
pub(super) async fn enforce(
    State(state): State<Arc<Preconditions>>,
    request: Request,
    next: Next,
) -> Response {
    let route = request.extensions().get::<MatchedPath>().cloned();
    let declared = request.extensions().get::<Declaration>().copied();
    let (Some(route), Some(declared)) = (route, declared) else {
        return next.run(request).await;
    };
    let route = route.as_str();
    if request.method().is_safe() {
        if let Some(status) = state.claims.answer(&request) {
            return status.into_response();
        }
        let is_tagged = request.method() == Method::GET && state.resources.contains(route);
        let response = next.run(request).await;
        if is_tagged {
            return tagged(response, declared.live_fields).await;
        }
        return response;
    }
    if IfMatch::of(request.headers()).is_present() {
        let written = state.write(route, declared, request, next);
        return Box::pin(written).await.into_response();
    }
    let _shared = if state.can_change_resource(route, declared) {
        Some(state.writing.read().await)
    } else {
        None
    };
    next.run(request).await
}

impl Preconditions {
    pub(super) fn new(broker: BrokerHandle, declarations: Arc<Declarations>) -> Self {
        Self {
            broker,
            resources: declarations.resources(),
            declarations,
            writing: RwLock::default(),
            claims: Claims::default(),
        }
    }

    /// Whether a write can change a tag. The others, such as a publish or a backup, neither wait nor make others wait.
    fn can_change_resource(&self, route: &str, declared: Declaration) -> bool {
        let is_below = |resource: &String| route.starts_with(resource.as_str());
        let is_edit = matches!(declared.cluster, FanOut::Local) && !declared.is_long_running;
        declared.changes_database
            || declared.precondition != Precondition::OwnRoute
            || (is_edit && self.resources.iter().any(is_below))
    }

    /// Runs a write that has `If-Match`. A successful response has the new tag.
    async fn write(
        &self,
        route: &str,
        declared: Declaration,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        // Before the lock, so that a slow upload delays nobody.
        let (parts, body) = request.into_parts();
        let body = Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await;
        let body = body.map_err(|it| body_error(it.status(), it.body_text()))?;
        let request = Request::from_parts(parts.clone(), Body::from(body));
        if declared.precondition == Precondition::Handler {
            let _exclusive = self.lock().await?;
            return Ok(next.run(request).await);
        }
        let Some(resource) = self.declarations.resource(&parts.method, route) else {
            let message = "this operation has no `ETag`, so `If-Match` can't be checked";
            return Err(Problem::new(ErrorCode::PreconditionFailed, message));
        };
        let path = if resource == route {
            parts.uri.path()
        } else {
            resource.as_str()
        };
        let _exclusive = self.lock().await?;
        let current = self.read(&resource, path, &parts).await;
        let Some(tag) = EntityTag::in_headers(current.headers()) else {
            let is_deleted = current.status() == StatusCode::NOT_FOUND;
            return (!is_deleted).then_some(current).ok_or_else(IfMatch::stale);
        };
        IfMatch::of(&parts.headers).check(&tag)?;
        let (broker, caller) = (&self.broker, parts.extensions.get::<Caller>());
        self.claims.claim(broker, caller, path, Some(&tag)).await?;
        let response = next.run(request).await;
        let new = EntityTag::in_headers(self.read(&resource, path, &parts).await.headers());
        if new.as_ref() == Some(&tag) {
            // If the release fails, the claim expires.
            _ = self.claims.claim(broker, caller, path, None).await;
        }
        let new = new.filter(|_| response.status().is_success());
        Ok((new, response).into_response())
    }

    async fn lock(&self) -> Result<RwLockWriteGuard<'_, ()>, Problem> {
        let locked = timeout(LOCK_TIMEOUT, self.writing.write()).await;
        locked.map_err(|_| Problem::unavailable("another change is still in progress; try again"))
    }

    /// Calls the GET of the route `resource`, with the caller and the path parameters of `write`.
    async fn read(&self, resource: &str, path: &str, write: &Parts) -> Response {
        let Some(reader) = self.declarations.reader(resource) else {
            return StatusCode::NOT_FOUND.into_response();
        };
        let mut parts = write.clone();
        parts.method = Method::GET;
        parts.uri = path.parse().unwrap_or_default();
        let request = Request::from_parts(parts, Body::empty());
        let response = reader.call(request, self.broker.clone()).await;
        let declared = self.declarations.of(&Method::GET, Some(resource));
        tagged(response, declared.live_fields).await
    }
}

/// Adds the tag to a successful response, unless its handler has set one.
async fn tagged(response: Response, live_fields: &[&str]) -> Response {
    if !response.status().is_success() || EntityTag::in_headers(response.headers()).is_some() {
        return response;
    }
    let (parts, body) = response.into_parts();
    // The handler has built the whole body in memory.
    let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let mut content: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    for field in live_fields {
        remove_field(&mut content, field);
    }
    let response = Response::from_parts(parts, Body::from(bytes));
    (EntityTag::of(content), response).into_response()
}

/// Removes a field from an object, or from each item of a list.
fn remove_field(value: &mut Value, name: &str) {
    if let Value::Array(items) = value {
        for item in items {
            remove_field(item, name);
        }
    } else if let Value::Object(fields) = value {
        fields.remove(name);
    }
}

/// Documents `ETag` on the GET of a resource.
pub(super) fn describe_read(operation: &mut Operation) {
    if let Some(RefOr::T(response)) = operation.responses.responses.get_mut("200") {
        let mut tag = Header::default();
        tag.description = Some("The version, for `If-Match`".to_owned());
        response.headers.insert("ETag".to_owned(), RefOr::T(tag));
    }
}

/// Documents `If-Match` on a write. `source` names the request whose response has the tag.
pub(super) fn describe_write(operation: &mut Operation, source: &str) {
    let about = format!("The `ETag` of {source}. If it is no longer current, the status is 412");
    let parameter = ParameterBuilder::new()
        .name("If-Match")
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(about))
        .schema(Some(<String as PartialSchema>::schema()));
    let parameters = operation.parameters.get_or_insert_default();
    parameters.push(parameter.build().into());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_live_field_is_removed_from_each_item_but_not_from_its_settings() {
        let mut value = json!([{"status": 1, "headers": {"status": 2}}, {"name": 3}]);
        remove_field(&mut value, "status");
        assert_eq!(value, json!([{"headers": {"status": 2}}, {"name": 3}]));
    }
}
