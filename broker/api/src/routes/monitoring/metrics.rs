//! Counters and gauges as JSON. Their names are those of the `$SYS` topics, with dots for slashes.

use std::collections::BTreeMap;

use axum::http::header;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use broker_control::{BrokerHandle, metrics as exposition};
use broker_integration::Integration;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::request::{Parameters, PathParams, Problem};
use crate::routes::cluster::nodes;

const GRAFANA_DASHBOARD: &str =
    include_str!("../../../../docs/observability/grafana-dashboard.json");

/// Options of the metrics routes.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct MetricsQuery {
    /// Return one object, without node names
    #[serde(default)]
    aggregate: bool,
}

/// Metrics by name
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Figures)]
pub(crate) enum Metrics {
    /// With `aggregate=true`
    Sum(BTreeMap<&'static str, u64>),
    /// Without `aggregate=true`
    Nodes(Vec<NodeMetrics>),
}

/// The metrics of a node
#[derive(Serialize, ToSchema)]
#[schema(as = FiguresOfNode)]
pub(crate) struct NodeMetrics {
    node: String,
    #[serde(flatten)]
    values: BTreeMap<&'static str, u64>,
}

/// Sums the metrics of all shards. Fails if one does not respond, so that counters never appear to decrease.
async fn collect(
    broker: &BrokerHandle,
    query: &MetricsQuery,
    read: impl Fn(&broker_control::Snapshot) -> Vec<(&'static str, &'static str, u64)>,
) -> Result<Json<Metrics>, Problem> {
    let snapshot = broker.snapshot().await;
    if snapshot.shards.iter().any(Option::is_none) {
        return Err(Problem::shard_timeout());
    }
    let values = read(&snapshot).into_iter();
    let values = values.map(|(name, _, it)| (name, it)).collect();
    Ok(Json(if query.aggregate {
        Metrics::Sum(values)
    } else {
        Metrics::Nodes(vec![NodeMetrics {
            node: snapshot.node.name,
            values,
        }])
    }))
}

declare!(metrics: access = Viewer, scope = Monitoring, cluster = Gather(Metrics));
/// Show the counters since startup
#[utoipa::path(get, path = "/metrics", tag = "Figures", params(MetricsQuery), responses((status = 200, body = Metrics)))]
pub(crate) async fn metrics(
    broker: BrokerHandle,
    Parameters(query): Parameters<MetricsQuery>,
) -> Result<Json<Metrics>, Problem> {
    collect(&broker, &query, exposition::dotted_counters).await
}

declare!(stats: access = Viewer, scope = Monitoring, cluster = Gather(Metrics));
/// Show the current gauges
#[utoipa::path(get, path = "/stats", tag = "Figures", params(MetricsQuery), responses((status = 200, body = Metrics)))]
pub(crate) async fn stats(
    broker: BrokerHandle,
    Parameters(query): Parameters<MetricsQuery>,
) -> Result<Json<Metrics>, Problem> {
    collect(&broker, &query, exposition::dotted_gauges).await
}

declare!(prometheus: access = Scraper, scope = Monitoring, cluster = Local);
/// All metrics in Prometheus format
#[utoipa::path(get, path = "/prometheus/stats", tag = "Figures", responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn prometheus(broker: BrokerHandle) -> impl IntoResponse {
    let kind = [(header::CONTENT_TYPE, exposition::CONTENT_TYPE)];
    (kind, exposition::text(&broker.scrape().await))
}

declare!(prometheus_auth: access = Scraper, scope = Monitoring, cluster = Local);
/// The metrics of authenticators and ACL sources for Prometheus, under EMQX's names
#[utoipa::path(get, path = "/prometheus/auth", tag = "Figures", responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn prometheus_auth(broker: BrokerHandle) -> impl IntoResponse {
    let kind = [(header::CONTENT_TYPE, exposition::CONTENT_TYPE)];
    (kind, exposition::text(&broker.scrape_access().await))
}

declare!(prometheus_data_integration: access = Scraper, scope = Monitoring, cluster = Local);
/// The metrics of rules, actions and connectors for Prometheus, under EMQX's names
#[utoipa::path(get, path = "/prometheus/data_integration", tag = "Figures", responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn prometheus_data_integration(
    Extension(integration): Extension<Integration>,
) -> impl IntoResponse {
    let kind = [(header::CONTENT_TYPE, exposition::CONTENT_TYPE)];
    (kind, exposition::text(&integration.emqx_metrics()))
}

declare!(grafana_dashboard: access = Viewer, scope = Monitoring, cluster = Local);
/// Download a dashboard to import into Grafana
#[utoipa::path(get, path = "/prometheus/grafana_dashboard", tag = "Figures", responses((status = 200, body = Object)))]
pub(crate) async fn grafana_dashboard() -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=\"skein-grafana-dashboard.json\"",
        ),
    ];
    (headers, GRAFANA_DASHBOARD)
}

declare!(node_metrics: access = Viewer, scope = ClusterOperations, cluster = NamedInPath);
/// The counters of one node, as one object
#[utoipa::path(get, path = "/nodes/{node}/metrics", tag = "Figures", params(("node" = String, Path,)), responses((status = 200, body = Metrics)))]
pub(crate) async fn node_metrics(
    broker: BrokerHandle,
    PathParams(node): PathParams,
) -> Result<Json<Metrics>, Problem> {
    nodes::check(&broker, Some(&node))?;
    metrics(broker, Parameters(MetricsQuery { aggregate: true })).await
}

declare!(node_stats: access = Viewer, scope = ClusterOperations, cluster = NamedInPath);
/// The gauges of one node, as one object
#[utoipa::path(get, path = "/nodes/{node}/stats", tag = "Figures", params(("node" = String, Path,)), responses((status = 200, body = Metrics)))]
pub(crate) async fn node_stats(
    broker: BrokerHandle,
    PathParams(node): PathParams,
) -> Result<Json<Metrics>, Problem> {
    nodes::check(&broker, Some(&node))?;
    stats(broker, Parameters(MetricsQuery { aggregate: true })).await
}
