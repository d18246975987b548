//! `/monitor`: seven days of metric history, and the current rates.

use core::time::Duration;
use std::collections::BTreeMap;

use axum::Json;
use broker_control::BrokerHandle;
use broker_history::{DataPoint, TimeSeries};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::request::{Parameters, PathParams, Problem, time};

/// The default time range, which is the whole history.
const LATEST_S: u64 = 7 * 24 * 3600;

/// The time range for which the history has a resolution of ten seconds.
const RECENT: Duration = Duration::from_hours(1);

/// The time range of the history.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct MonitorQuery {
    /// Time range in seconds. The resolution is one second for up to a minute (where samples were taken), ten seconds for up to an hour, a
    /// minute for up to a day, five minutes for up to three days, and ten minutes beyond
    #[param(minimum = 1, default = 604_800)]
    latest: Option<u64>,
}

/// One interval of the metric history. Counters are the increase within the interval; gauges are its maximum
#[derive(Serialize, ToSchema)]
pub(crate) struct Step {
    /// Start of the interval, in Unix milliseconds
    time_stamp: u64,
    /// Length of the interval in seconds
    interval: u64,
    /// Seconds of the interval that were sampled, rounded up to ten: divide counters by this. Equal to `interval` beyond the last hour
    covered: u64,
    #[serde(flatten)]
    metrics: BTreeMap<&'static str, u64>,
}

/// Current metrics. Rates are per second
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct Current {
    /// Sessions, connected and offline
    connections: u64,
    /// Connected clients
    live_connections: u64,
    topics: u64,
    subscriptions: u64,
    shared_subscriptions: u64,
    retained_msg_count: u64,
    /// Messages queued in memory or on disk, for sessions and bridges
    queued_messages: u64,
    /// The part of `queued_messages` that waits for the actions of bridges
    queued_for_bridges: u64,
    /// Uptime in seconds
    node_uptime: u64,
    received_msg_rate: u64,
    sent_msg_rate: u64,
    /// Messages dropped without reaching any subscriber
    dropped_msg_rate: u64,
    received_bytes_rate: u64,
    sent_bytes_rate: u64,
    /// CPU usage, in percent of one CPU
    cpu_use: u64,
    /// Resident memory in bytes
    memory_used: u64,
}

/// The metric history of the requested time range, one row per interval.
fn steps(broker: &BrokerHandle, query: &MonitorQuery) -> Result<Json<Vec<Step>>, Problem> {
    let latest = query.latest.unwrap_or(LATEST_S);
    if latest == 0 {
        return Err(Problem::bad_request("`latest` must be at least 1 second"));
    }
    let history = broker.history(Duration::from_secs(latest));
    let recent = broker.history(RECENT);
    let now_s = time::now().0 / 1000;
    let step = |past: DataPoint| Step {
        time_stamp: past.start_s * 1000,
        interval: history.step_s,
        covered: covered(past.start_s, history.step_s, &recent, now_s),
        metrics: past.sample.iter().collect(),
    };
    Ok(Json(history.steps.into_iter().map(step).collect()))
}

/// The sampled seconds of an interval, which are fewer than its length if it is not over or the broker was down.
fn covered(start_s: u64, length_s: u64, recent: &TimeSeries, now_s: u64) -> u64 {
    if start_s + RECENT.as_secs() <= now_s {
        return length_s;
    }
    let interval = start_s..start_s + length_s;
    let parts = recent
        .steps
        .iter()
        .filter(|it| interval.contains(&it.start_s));
    match parts.count() as u64 * recent.step_s {
        0 => length_s,
        sampled_s => sampled_s.min(length_s),
    }
}

async fn current(broker: &BrokerHandle) -> Result<Json<Current>, Problem> {
    let snapshot = broker.snapshot().await;
    if snapshot.shards.iter().any(Option::is_none) {
        return Err(Problem::shard_timeout());
    }
    let gauges = snapshot.gauges();
    let (latest, interval) = broker.latest().unwrap_or_default();
    let interval_ms = u64::try_from(interval.as_millis())
        .unwrap_or(u64::MAX)
        .max(1);
    let rate = |count: u64| count.saturating_mul(1000) / interval_ms;
    Ok(Json(Current {
        connections: gauges.sessions,
        live_connections: gauges.live_connections,
        topics: gauges.topics,
        subscriptions: gauges.subscriptions,
        shared_subscriptions: gauges.subscriptions_shared,
        retained_msg_count: gauges.retained,
        queued_messages: snapshot.queued_messages(),
        queued_for_bridges: snapshot.queued_for_bridges,
        node_uptime: snapshot.uptime().as_secs(),
        received_msg_rate: rate(latest.received),
        sent_msg_rate: rate(latest.sent),
        dropped_msg_rate: rate(latest.dropped),
        received_bytes_rate: rate(latest.received_bytes),
        sent_bytes_rate: rate(latest.sent_bytes),
        cpu_use: latest.cpu_ms * 100 / interval_ms,
        memory_used: snapshot.process.resident_bytes,
    }))
}

declare!(monitor: access = Viewer, scope = Monitoring, cluster = Gather(History));
/// Show the metric history, for up to seven days
///
/// The oldest interval comes first. Intervals in which the broker was not running are missing.
/// If a node of the cluster does not answer, its past is missing too, and each interval has `incomplete` set to 1.
#[utoipa::path(get, path = "/monitor", tag = "Figures", params(MonitorQuery), responses((status = 200, body = [Step])))]
pub(crate) async fn monitor(
    broker: BrokerHandle,
    Parameters(query): Parameters<MonitorQuery>,
) -> Result<Json<Vec<Step>>, Problem> {
    steps(&broker, &query)
}

declare!(monitor_node: access = Viewer, scope = Monitoring, cluster = NamedInPath);
/// Show the metric history of one node
#[utoipa::path(get, path = "/monitor/nodes/{node}", tag = "Figures", params(("node" = String, Path,), MonitorQuery), responses((status = 200, body = [Step])))]
pub(crate) async fn monitor_node(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    Parameters(query): Parameters<MonitorQuery>,
) -> Result<Json<Vec<Step>>, Problem> {
    crate::routes::cluster::nodes::check(&broker, Some(&name))?;
    steps(&broker, &query)
}

declare!(monitor_current: access = Viewer, scope = Monitoring, cluster = Gather(Metrics));
/// Show current gauges and rates
///
/// If polled every second, rates cover the last second; on a first request, the last ten.
#[utoipa::path(get, path = "/monitor_current", tag = "Figures", responses((status = 200, body = Current)))]
pub(crate) async fn monitor_current(broker: BrokerHandle) -> Result<Json<Current>, Problem> {
    current(&broker).await
}

declare!(monitor_current_node: access = Viewer, scope = Monitoring, cluster = NamedInPath);
/// Show current gauges and rates of one node
#[utoipa::path(get, path = "/monitor_current/nodes/{node}", tag = "Figures", params(("node" = String, Path,)), responses((status = 200, body = Current)))]
pub(crate) async fn monitor_current_node(
    broker: BrokerHandle,
    PathParams(name): PathParams,
) -> Result<Json<Current>, Problem> {
    crate::routes::cluster::nodes::check(&broker, Some(&name))?;
    current(&broker).await
}
