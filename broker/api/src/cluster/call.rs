//! Sending one request to several nodes.

use core::time::Duration;
use std::collections::BTreeSet;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequest as _, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::{Json, extract};
use broker_control::{BrokerHandle, FromNode, MemberState, NodeFailure, NodeId};
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::coverage::{Certainty, Coverage, SERVED, WantsServed, read_served};
use super::merge::Merge;
use super::{escape_non_ascii, report};
use crate::auth::{Caller, Scope};
use crate::request::{CONFIRM, EntityTag, ErrorCode, IDEMPOTENCY_KEY, Problem};

/// Size limit of a node's response that is merged with others. Full: the node is reported as failed.
pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Timeout for each node of a fan-out.
pub(super) const FAN_OUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a request that is forwarded to one node, such as a backup.
const FORWARD_TIMEOUT: Duration = Duration::from_mins(10);

/// The header with the caller, as JSON.
const CALLER: &str = "skein-caller";

/// The header with the hash of the caller's secret, if the receiving node can check its account.
const CREDENTIAL: &str = "skein-credential";

/// The content of [`CALLER`]: name, role, scopes, whether it is a user, and the tenant if it has one.
///
/// A node without tenant keys can't read five fields, and so refuses the request.
#[derive(Deserialize)]
struct CallerFields(
    String,
    String,
    Vec<String>,
    bool,
    #[serde(default)] Option<Box<str>>,
);

/// The caller that another node has authenticated, if the request comes from one.
pub(crate) fn caller(request: &Request) -> Option<Caller> {
    request.extensions().get::<FromNode>()?;
    let header = request.headers().get(CALLER)?.as_bytes();
    let CallerFields(name, role, scopes, is_user, tenant) = serde_json::from_slice(header).ok()?;
    let mut hash = Caller::PREAUTHENTICATED;
    if let Some(credential) = request.headers().get(CREDENTIAL) {
        hex::decode_to_slice(credential.as_bytes(), &mut hash).ok()?;
    }
    let mut caller = Caller::user(&name, role.parse().ok()?, hash);
    caller.scopes = scopes
        .iter()
        .map(|scope| scope.parse().ok())
        .collect::<Option<_>>()?;
    (caller.is_user, caller.tenant) = (is_user, tenant);
    Some(caller)
}

/// Whether another node has forwarded the request for a caller, instead of sending it on its own behalf.
pub(crate) fn has_caller(request: &Request) -> bool {
    request.headers().contains_key(CALLER)
}

/// Adds the headers that [`caller`] reads.
pub(super) fn write_caller(caller: Option<&Caller>, headers: &mut HeaderMap) -> Result<(), String> {
    let fields = caller.map(|caller| {
        let scopes = caller
            .scopes
            .iter()
            .filter(|_| !caller.scopes.is_unrestricted());
        let scopes: Vec<_> = scopes.map(Scope::name).collect();
        let (name, role) = (&caller.name, caller.role.name());
        match &caller.tenant {
            Some(tenant) => json!([name, role, scopes, caller.is_user, tenant]),
            None => json!([name, role, scopes, caller.is_user]),
        }
    });
    let fields = HeaderValue::try_from(escape_non_ascii(&json!(fields).to_string()));
    headers.insert(CALLER, fields.map_err(|error| error.to_string())?);
    let replicated = caller.filter(|it| it.is_replicated);
    if let Some(Ok(hash)) = replicated.map(|it| HeaderValue::try_from(hex::encode(it.hash))) {
        headers.insert(CREDENTIAL, hash);
    }
    Ok(())
}

/// The parameters of a request, still percent-encoded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query(Vec<String>);

impl Query {
    pub(crate) fn of(uri: &Uri) -> Self {
        let pairs = uri.query().unwrap_or_default().split('&');
        Self(
            pairs
                .filter(|pair| !pair.is_empty())
                .map(str::to_owned)
                .collect(),
        )
    }

    /// The decoded value of a parameter.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let pairs =
            extract::Query::<Vec<(String, String)>>::try_from_uri(&self.to_uri("/")).ok()?;
        pairs
            .0
            .into_iter()
            .find_map(|(key, value)| (key == name).then_some(value))
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        let value = self.get(name);
        self.0.retain(|pair| pair.split('=').next() != Some(name));
        value
    }

    /// Adds a parameter that needs no encoding.
    pub(super) fn with(mut self, name: &str, value: impl core::fmt::Display) -> Self {
        self.0.push(format!("{name}={value}"));
        self
    }

    pub(crate) fn to_uri(&self, path: &str) -> Uri {
        let separator = if self.0.is_empty() { "" } else { "?" };
        format!("{path}{separator}{}", self.0.join("&"))
            .parse()
            .unwrap_or_default()
    }
}

/// A node that a request can be sent to.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) name: String,
    /// The node ID as text, which gives the same order on every node.
    pub(super) key: String,
    /// `None` for this node.
    id: Option<NodeId>,
    pub(super) is_up: bool,
}

impl Target {
    /// This node, and then the others that are up or expected back.
    pub(super) fn all(broker: &BrokerHandle) -> Vec<Self> {
        let view = broker.cluster();
        let own = Self {
            name: broker.node().name,
            key: view.as_ref().map_or_default(|view| view.id.to_string()),
            id: None,
            is_up: true,
        };
        let members = view
            .iter()
            .filter(|view| !view.has_left)
            .flat_map(|view| &view.members);
        let others = members
            .filter(|member| member.is_expected())
            .map(|member| Self {
                name: member.name.to_string(),
                key: member.id.to_string(),
                id: Some(member.id),
                is_up: member.state == MemberState::Up,
            });
        [own].into_iter().chain(others).collect()
    }

    /// Sends a request to this target only.
    pub(super) async fn forward(
        &self,
        broker: &BrokerHandle,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        let sent = self.send(broker, request, next, FORWARD_TIMEOUT).await;
        sent.map_err(|reason| {
            self.fail(reason);
            Problem::unavailable("the node did not answer")
        })
    }

    /// Reports this target as failed in the response.
    pub(super) fn fail(&self, reason: String) {
        let node = self.name.clone();
        report([NodeFailure { node, reason }]);
    }

    async fn send(
        &self,
        broker: &BrokerHandle,
        mut request: Request,
        next: Next,
        time: Duration,
    ) -> Result<Response, String> {
        if self.id.is_none() {
            return Ok(next.run(request).await);
        }
        let headers = core::mem::take(request.headers_mut());
        let confirm = header::HeaderName::from_static(CONFIRM);
        for name in [
            header::ACCEPT,
            header::CONTENT_TYPE,
            header::IF_MATCH,
            confirm,
            header::HeaderName::from_static(IDEMPOTENCY_KEY),
        ] {
            for value in headers.get_all(&name) {
                request.headers_mut().append(name.clone(), value.clone());
            }
        }
        let caller = request.extensions().get::<Caller>().cloned();
        self.send_remote(broker, request, caller.as_ref(), time)
            .await
    }

    /// Sends a request with all its headers to this target, which is another node.
    pub(super) async fn send_remote(
        &self,
        broker: &BrokerHandle,
        request: Request,
        caller: Option<&Caller>,
        time: Duration,
    ) -> Result<Response, String> {
        let Some(id) = self.id.filter(|_| self.is_up) else {
            return Err("it is down".to_owned());
        };
        let (mut parts, body) = request.into_parts();
        write_caller(caller, &mut parts.headers)?;
        if parts.extensions.get::<WantsServed>().is_some() {
            parts.headers.insert(SERVED, HeaderValue::from_static("?"));
        }
        parts.version = axum::http::Version::HTTP_11;
        let response = timeout(
            time,
            broker.send_to_node(id, Request::from_parts(parts, body)),
        )
        .await;
        let mut response = response
            .map_err(|_| timed_out())?
            .map_err(|error| error.to_string())?;
        response.headers_mut().remove(header::TRANSFER_ENCODING);
        Ok(response)
    }
}

fn timed_out() -> String {
    "it did not answer in time".to_owned()
}

/// The buffered response of one node.
#[derive(Debug)]
pub(super) struct NodeResponse {
    pub(super) status: StatusCode,
    /// Null if there is no body.
    pub(super) json: Value,
    /// The partitions that the node has served meanwhile. Empty if it has listed none.
    pub(super) served: BTreeSet<u16>,
}

impl NodeResponse {
    pub(super) async fn read(response: Response) -> Result<Self, String> {
        let (status, served) = (response.status(), read_served(response.headers()));
        let bytes = timeout(
            FAN_OUT_TIMEOUT,
            to_bytes(response.into_body(), RESPONSE_BYTES_MAX),
        )
        .await;
        let bytes = bytes
            .map_err(|_| timed_out())?
            .map_err(|error| error.to_string())?;
        let json = serde_json::from_slice(&bytes).unwrap_or_default();
        Ok(Self {
            status,
            json,
            served,
        })
    }

    /// The error message, or else the status.
    pub(super) fn reason(&self) -> String {
        let message = self.json["message"].as_str();
        message.map_or_else(|| self.status.to_string(), str::to_owned)
    }

    pub(super) fn into_response(self) -> Response {
        if self.json.is_null() {
            return self.status.into_response();
        }
        (self.status, Json(self.json)).into_response()
    }
}

/// A buffered request that can be sent more than once.
pub(super) struct Call {
    broker: BrokerHandle,
    /// The local node comes first.
    pub(super) targets: Vec<Target>,
    pub(super) query: Query,
    parts: Parts,
    body: Bytes,
    next: Next,
}

impl Call {
    pub(super) async fn new(
        broker: BrokerHandle,
        targets: Vec<Target>,
        request: Request,
        next: Next,
    ) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let body = Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await;
        let body = body.map_err(|rejection| match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => {
                Problem::new(ErrorCode::ExceedLimit, rejection.body_text())
            }
            _ => Problem::bad_request(rejection.body_text()),
        })?;
        let query = Query::of(&parts.uri);
        Ok(Self {
            broker,
            targets,
            query,
            parts,
            body,
            next,
        })
    }

    fn request(&self, query: &Query) -> Request {
        let mut request = Request::from_parts(self.parts.clone(), Body::from(self.body.clone()));
        *request.uri_mut() = query.to_uri(self.parts.uri.path());
        request
    }

    /// This node's response.
    pub(super) async fn local(&self) -> Response {
        self.next.clone().run(self.request(&self.query)).await
    }

    /// Sends the request to a node, without reading the response body.
    pub(super) async fn open(&self, target: &Target, query: &Query) -> Result<Response, String> {
        target
            .send(
                &self.broker,
                self.request(query),
                self.next.clone(),
                FAN_OUT_TIMEOUT,
            )
            .await
    }

    /// Reads a node's response. On failure it reports the node and returns `None`.
    pub(super) async fn fetch(&self, target: &Target, query: &Query) -> Option<NodeResponse> {
        let answer = async { NodeResponse::read(self.open(target, query).await?).await };
        answer.await.map_err(|reason| target.fail(reason)).ok()
    }

    /// The successful responses of the other nodes. Errors are reported, except 404 if `is_missing_expected`.
    async fn fetch_others(&self, is_missing_expected: bool) -> Vec<NodeResponse> {
        let others = &self.targets[1..];
        let answers = join_all(others.iter().map(|target| self.fetch(target, &self.query))).await;
        let mut successes = Vec::new();
        for (target, answer) in others.iter().zip(answers) {
            match answer {
                Some(answer) if answer.status.is_success() => successes.push(answer),
                Some(answer) if !is_missing_expected || answer.status != StatusCode::NOT_FOUND => {
                    target.fail(answer.reason());
                }
                _ => {}
            }
        }
        successes
    }

    /// The response of the node that has the resource, as [`Coverage::choose`] selects it.
    pub(super) async fn find(&self, mut coverage: Coverage) -> Result<Response, Problem> {
        let local = coverage.search_locally(&self.broker, self.local()).await;
        self.find_after(local, coverage).await
    }

    /// Like [`Self::find`], given this node's response.
    pub(super) async fn find_after(
        &self,
        local: Response,
        coverage: Coverage,
    ) -> Result<Response, Problem> {
        if Certainty::of(local.status()).is_conclusive() {
            return Ok(local);
        }
        let local = NodeResponse::read(local).await;
        let local = local.map_err(Problem::unavailable)?;
        // Nodes may have gone down or come up since an earlier attempt.
        let others = &Target::all(&self.broker)[1..];
        let answers = join_all(others.iter().map(|target| self.fetch(target, &self.query))).await;
        let chosen = coverage.choose(local, answers.into_iter().flatten());
        chosen.map(NodeResponse::into_response)
    }

    /// Applies a change on every node, unless the local node rejects it. A 404 does not count as a failure.
    pub(super) async fn broadcast(&self, merge: Merge) -> Response {
        let local = self.local().await;
        if local.status().is_success() {
            return self
                .combine(local, self.fetch_others(true).await, merge)
                .await;
        }
        if local.status() != StatusCode::NOT_FOUND {
            return local;
        }
        let mut others = self.fetch_others(true).await;
        match others.pop() {
            Some(first) => self.combine(first.into_response(), others, merge).await,
            None => local,
        }
    }

    /// Merges the responses of all nodes, unless the local node rejects the request.
    pub(super) async fn gather(&self, merge: Merge) -> Response {
        let local = self.local().await;
        if !local.status().is_success() {
            return local;
        }
        self.combine(local, self.fetch_others(false).await, merge)
            .await
    }

    async fn combine(&self, first: Response, others: Vec<NodeResponse>, merge: Merge) -> Response {
        let tag = EntityTag::in_headers(first.headers());
        match NodeResponse::read(first).await {
            Ok(mut answer) => {
                let is_incomplete = others.len() + 1 < self.targets.len();
                merge.apply(&mut answer.json, others.into_iter().map(|other| other.json));
                if is_incomplete {
                    merge.mark_incomplete(&mut answer.json);
                }
                (tag, answer.into_response()).into_response()
            }
            Err(reason) => Problem::unavailable(reason).into_response(),
        }
    }
}
