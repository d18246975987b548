//! Listing providers (authenticators and ACL sources), with their status and metrics.

use std::collections::BTreeMap;

use axum::Json;
use broker_access::Purpose;
use broker_backends::{Backend, BackendMetrics};
use broker_config::{REDACTED, scrubbed};
use broker_control::{BrokerHandle, Provider};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::List;
use crate::auth::Role;
use crate::request::{PathParams, Problem};
use crate::routes::context::Context;

/// An authenticator
#[derive(Serialize, ToSchema)]
pub(crate) struct AuthenticatorView {
    /// Such as `password_based:http`; a second one of the same kind is `password_based:http:2`
    id: Box<str>,
    /// `password_based`, `scram`, `jwt` or `cinfo`
    mechanism: String,
    /// Where credentials are looked up
    #[serde(skip_serializing_if = "Option::is_none")]
    backend: Option<String>,
    /// Whether it is enabled
    enable: bool,
    /// Its path in the configuration
    config: Box<str>,
    /// Its settings under EMQX's flat keys, with `******` for secrets
    #[serde(flatten)]
    settings: BTreeMap<String, Value>,
}

/// An ACL source
#[derive(Serialize, ToSchema)]
pub(crate) struct SourceView {
    /// Such as `file`; a second one of the same type is `file:2`
    id: Box<str>,
    #[serde(rename = "type")]
    kind: Box<str>,
    /// Whether it is enabled
    enable: bool,
    /// Its path in the configuration
    config: Box<str>,
    /// Its settings under EMQX's flat keys, with `******` for secrets
    #[serde(flatten)]
    settings: BTreeMap<String, Value>,
}

/// All ACL sources
#[derive(Serialize, ToSchema)]
pub(crate) struct SourcesView {
    sources: Vec<SourceView>,
}

/// The health of an authenticator or ACL source
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Condition {
    /// It is responding
    Connected,
    /// Its latest request or health check failed
    Disconnected,
    /// It is disabled in the configuration
    Stopped,
}

/// The health and counters of an authenticator
#[derive(Serialize, ToSchema)]
pub(crate) struct AuthenticatorStatus {
    status: Condition,
    /// Why it is disconnected; `******` for viewers
    #[serde(skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
    metrics: AuthenticatorMetrics,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_metrics: Option<ResourceMetrics>,
    node_status: [NodeCondition; 1],
    node_metrics: [NodeAuthenticatorMetrics; 1],
}

/// The health of an authenticator or ACL source on one node
#[derive(Serialize, ToSchema)]
struct NodeCondition {
    node: String,
    status: Condition,
    /// Why it is disconnected; `******` for viewers
    #[serde(skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
    /// Why its latest response was unusable; `******` for viewers
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    /// False until the first request or health check has completed; missing without a server
    #[serde(skip_serializing_if = "Option::is_none")]
    checked: Option<bool>,
}

/// An authenticator's counts on one node
#[derive(Serialize, ToSchema)]
struct NodeAuthenticatorMetrics {
    node: String,
    metrics: AuthenticatorMetrics,
}

/// An ACL source's counts on one node
#[derive(Serialize, ToSchema)]
struct NodeSourceMetrics {
    node: String,
    metrics: SourceMetrics,
}

/// The results of an authenticator since startup
#[derive(Clone, Copy, Serialize, ToSchema)]
pub(crate) struct AuthenticatorMetrics {
    total: u64,
    /// Clients accepted
    success: u64,
    /// Clients refused
    failed: u64,
    /// Clients that it did not recognize
    nomatch: u64,
    /// Requests in the last second
    rate: u32,
    /// Average requests per second over five minutes
    rate_last5m: f64,
    /// Highest number of requests in one second
    rate_max: u32,
}

/// The health and counters of an ACL source
#[derive(Serialize, ToSchema)]
pub(crate) struct SourceStatus {
    status: Condition,
    /// Why it is disconnected; `******` for viewers
    #[serde(skip_serializing_if = "Option::is_none")]
    status_reason: Option<String>,
    /// Missing for local ACL sources, whose lookups are not counted
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics: Option<SourceMetrics>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_metrics: Option<ResourceMetrics>,
    node_status: [NodeCondition; 1],
    /// Empty where `metrics` is missing
    node_metrics: Vec<NodeSourceMetrics>,
}

/// The results of an ACL source since startup
#[derive(Clone, Copy, Serialize, ToSchema)]
pub(crate) struct SourceMetrics {
    total: u64,
    allow: u64,
    deny: u64,
    /// Requests that matched no rule
    nomatch: u64,
    /// Requests in the last second
    rate: u32,
    /// Average requests per second over five minutes
    rate_last5m: f64,
    /// Highest number of requests in one second
    rate_max: u32,
}

/// The requests to a backend since the configuration was loaded
#[derive(Serialize, ToSchema)]
pub(crate) struct ResourceMetrics {
    /// Requests answered
    success: u64,
    /// Requests that timed out or got an invalid response
    failed: u64,
    /// Requests skipped because the backend was down or too many were pending
    dropped: u64,
    /// Requests served from the cache
    remembered: u64,
    /// Average latency in milliseconds
    #[serde(skip_serializing_if = "Option::is_none")]
    latency: Option<u64>,
}

impl From<BackendMetrics> for ResourceMetrics {
    fn from(stats: BackendMetrics) -> Self {
        let millis = u64::try_from(stats.time.as_millis()).unwrap_or(u64::MAX);
        Self {
            success: stats.answered,
            failed: stats.failed,
            dropped: stats.skipped,
            remembered: stats.cache_hits,
            latency: millis.checked_div(stats.answered + stats.failed),
        }
    }
}

impl AuthenticatorView {
    fn new(provider: Provider, context: &Context) -> Self {
        let (mechanism, backend) = match provider.kind.split_once(':') {
            Some((mechanism, backend)) => (mechanism, Some(backend.to_owned())),
            None => (&*provider.kind, None),
        };
        Self {
            mechanism: mechanism.to_owned(),
            backend,
            settings: List::Authenticators.settings(
                &context.auth.live,
                context.caller.role,
                &provider.id,
            ),
            id: provider.id,
            enable: provider.is_enabled,
            config: provider.key,
        }
    }
}

impl SourceView {
    fn new(provider: Provider, context: &Context) -> Self {
        Self {
            settings: List::Sources.settings(&context.auth.live, context.caller.role, &provider.id),
            id: provider.id,
            kind: provider.kind,
            enable: provider.is_enabled,
            config: provider.key,
        }
    }
}

async fn node_health(context: &Context, provider: &Provider) -> NodeCondition {
    let access = context.broker.access_chain().await;
    let health = access.backends.named(&provider.key).map(Backend::health);
    let checked = health.as_ref().map(|health| health.is_checked);
    let health = health.unwrap_or_default();
    // A server's error can quote what was sent to it.
    let shown = |error: &str| {
        if context.caller.role == Role::Administrator {
            scrubbed(error)
        } else {
            REDACTED.to_owned()
        }
    };
    NodeCondition {
        node: context.broker.node().name,
        status: match health.outage {
            _ if !provider.is_enabled => Condition::Stopped,
            Some(_) => Condition::Disconnected,
            None => Condition::Connected,
        },
        status_reason: health.outage.as_deref().map(shown),
        last_error: health.request_error.as_deref().map(shown),
        checked,
    }
}

/// Finds a provider and its backend metrics by ID.
async fn find(
    broker: &BrokerHandle,
    purpose: Purpose,
    id: &str,
) -> Result<(Provider, Option<BackendMetrics>), Problem> {
    let mut all = broker.providers(purpose).await.into_iter();
    let found = all.find(|(provider, _)| *provider.id == *id);
    found.ok_or_else(|| {
        let message = match purpose {
            Purpose::Authentication => "`authentication` has no such entry",
            Purpose::Authorization => "`authorization.sources` has no such entry",
        };
        Problem::not_found(message)
    })
}

declare!(list_authenticators: access = Viewer, scope = AccessControl, cluster = Local);
/// List the authenticator chain, in order
#[utoipa::path(get, path = "/authentication", tag = "Access", responses((status = 200, body = [AuthenticatorView])))]
pub(crate) async fn list_authenticators(context: Context) -> Json<Vec<AuthenticatorView>> {
    let all = context.broker.providers(Purpose::Authentication).await;
    let view = |(provider, _)| AuthenticatorView::new(provider, &context);
    Json(all.into_iter().map(view).collect())
}

declare!(show_authenticator: access = Viewer, scope = AccessControl, cluster = Local);
/// Show an authenticator
#[utoipa::path(get, path = "/authentication/{id}", tag = "Access", params(("id" = String, Path,)), responses((status = 200, body = AuthenticatorView)))]
pub(crate) async fn show_authenticator(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<AuthenticatorView>, Problem> {
    let (provider, _) = find(&context.broker, Purpose::Authentication, &id).await?;
    Ok(Json(AuthenticatorView::new(provider, &context)))
}

declare!(authenticator_status: access = Viewer, scope = AccessControl, cluster = Gather(Status));
/// Show an authenticator's health, and its allow and deny counts
#[utoipa::path(get, path = "/authentication/{id}/status", tag = "Access", params(("id" = String, Path,)), responses((status = 200, body = AuthenticatorStatus)))]
pub(crate) async fn authenticator_status(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<AuthenticatorStatus>, Problem> {
    let (provider, backend) = find(&context.broker, Purpose::Authentication, &id).await?;
    let (counts, rates) = (provider.stats(), provider.rates());
    let metrics = AuthenticatorMetrics {
        total: counts.allowed + counts.denied + counts.no_match,
        success: counts.allowed,
        failed: counts.denied,
        nomatch: counts.no_match,
        rate: rates.last,
        rate_last5m: rates.last_five_minutes,
        rate_max: rates.highest,
    };
    let health = node_health(&context, &provider).await;
    Ok(Json(AuthenticatorStatus {
        status: health.status,
        status_reason: health.status_reason.clone(),
        metrics,
        resource_metrics: backend.map(Into::into),
        node_metrics: [NodeAuthenticatorMetrics {
            node: health.node.clone(),
            metrics,
        }],
        node_status: [health],
    }))
}

declare!(list_sources: access = Viewer, scope = AccessControl, cluster = Local);
/// List the ACL sources, in order
#[utoipa::path(get, path = "/authorization/sources", tag = "Access", responses((status = 200, body = SourcesView)))]
pub(crate) async fn list_sources(context: Context) -> Json<SourcesView> {
    let all = context.broker.providers(Purpose::Authorization).await;
    let view = |(provider, _)| SourceView::new(provider, &context);
    let sources = all.into_iter().map(view).collect();
    Json(SourcesView { sources })
}

declare!(show_source: access = Viewer, scope = AccessControl, cluster = Local);
/// Show an ACL source
#[utoipa::path(get, path = "/authorization/sources/{id}", tag = "Access", params(("id" = String, Path,)), responses((status = 200, body = SourceView)))]
pub(crate) async fn show_source(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<SourceView>, Problem> {
    let (provider, _) = find(&context.broker, Purpose::Authorization, &id).await?;
    Ok(Json(SourceView::new(provider, &context)))
}

declare!(source_status: access = Viewer, scope = AccessControl, cluster = Gather(Status));
/// Show an ACL source's health, and its allow and deny counts
#[utoipa::path(get, path = "/authorization/sources/{id}/status", tag = "Access", params(("id" = String, Path,)), responses((status = 200, body = SourceStatus)))]
pub(crate) async fn source_status(
    context: Context,
    PathParams(id): PathParams,
) -> Result<Json<SourceStatus>, Problem> {
    let (provider, backend) = find(&context.broker, Purpose::Authorization, &id).await?;
    let (counts, rates) = (provider.stats(), provider.rates());
    let metrics = SourceMetrics {
        total: counts.allowed + counts.denied + counts.no_match,
        allow: counts.allowed,
        deny: counts.denied,
        nomatch: counts.no_match,
        rate: rates.last,
        rate_last5m: rates.last_five_minutes,
        rate_max: rates.highest,
    };
    let health = node_health(&context, &provider).await;
    let metrics = backend.is_some().then_some(metrics);
    let of_node = |metrics| NodeSourceMetrics {
        node: health.node.clone(),
        metrics,
    };
    Ok(Json(SourceStatus {
        status: health.status,
        status_reason: health.status_reason.clone(),
        metrics,
        resource_metrics: backend.map(Into::into),
        node_metrics: metrics.map(of_node).into_iter().collect(),
        node_status: [health],
    }))
}
