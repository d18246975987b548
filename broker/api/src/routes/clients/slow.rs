//! Current and recent slow subscribers.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::http::StatusCode;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_engine::{AdminQuery, AdminReply, ListCursor, PageRequest, SlowState, SlowView};
use utoipa::{IntoParams, ToSchema};

use crate::request::{Body, PageMeta, Parameters, Problem, page_of, time};
use crate::routes::context::Context;
use crate::routes::node::configs::{ConfigReport, section};

/// Default message delay from which a subscriber counts as slow.
const THRESHOLD_MS: u64 = 500;

/// Maximum number of rows.
const LIMIT_MAX: usize = 1000;

/// The configuration section for recording slow subscribers.
const SECTION: &str = "slow_subs";

/// Filters of the slow subscriber list.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct SlowQuery {
    /// Maximum number of rows, the slowest first
    #[param(minimum = 1, maximum = 1000, default = 10)]
    limit: Option<usize>,
    /// Minimum latency in milliseconds
    #[param(minimum = 0, default = 500)]
    threshold: Option<u64>,
}

/// A subscriber that is or recently was slow
#[derive(Serialize, ToSchema)]
pub(crate) struct SlowSubscription {
    clientid: String,
    /// The message's topic, with the listener's mount point; empty if the broker no longer knows it
    topic: Box<str>,
    /// Latency in milliseconds, as defined by `slow_subs.stats_type`
    timespan: u64,
    state: SlowMessage,
    node: String,
    /// Time of the measurement
    last_update_time: String,
}

/// The delivery state of the message
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum SlowMessage {
    /// Sent and not yet acknowledged
    Sent,
    /// Delivered
    Taken,
    /// Queued
    Waiting,
}

/// The slowest clients
#[derive(Serialize, ToSchema)]
pub(crate) struct SlowSubscriptions {
    data: Vec<SlowSubscription>,
    meta: PageMeta,
}

/// The `count` slowest subscribers of all shards, current or recorded. Truncating after each batch bounds memory.
async fn slowest(
    broker: &BrokerHandle,
    threshold: Option<Duration>,
    count: usize,
) -> Result<Vec<SlowView>, Problem> {
    let mut slow: Vec<SlowView> = Vec::new();
    let live_threshold = threshold.unwrap_or(Duration::from_millis(THRESHOLD_MS));
    for shard in broker.shards() {
        let Some(AdminReply::SlowRecords(recorded)) =
            broker.query_shard(shard, AdminQuery::SlowRecords).await
        else {
            return Err(Problem::shard_timeout());
        };
        let threshold = threshold.unwrap_or_default();
        slow.extend(recorded.into_iter().filter(|view| view.waits >= threshold));
        let mut position = Some(ListCursor::default());
        while let Some(from) = position {
            let query = AdminQuery::Slow(PageRequest {
                from,
                skip: 0,
                rows_max: usize::MAX,
                filter: live_threshold,
            });
            let Some(AdminReply::Slow(batch)) = broker.query_shard(shard, query).await else {
                return Err(Problem::shard_timeout());
            };
            slow.extend(batch.rows);
            slow.sort_by_key(|view| Reverse(view.waits));
            let mut seen = BTreeSet::new();
            slow.retain(|view| seen.insert((view.client.clone(), view.topic.clone())));
            slow.truncate(count);
            position = batch.next;
        }
    }
    Ok(slow)
}

declare!(list_slow: access = Viewer, scope = Monitoring, cluster = Gather(Slowest));
/// List the slowest subscribers
///
/// The list has clients with a delayed delivery right now, which are found on request, and with `slow_subs.enable` also recent slow
/// deliveries. Each client appears once per topic.
#[utoipa::path(get, path = "/slow_subscriptions", tag = "Clients", params(SlowQuery), responses((status = 200, body = SlowSubscriptions)))]
pub(crate) async fn list_slow(
    broker: BrokerHandle,
    Parameters(query): Parameters<SlowQuery>,
) -> Result<Json<SlowSubscriptions>, Problem> {
    let limit = query.limit.unwrap_or(10);
    if !(1..=LIMIT_MAX).contains(&limit) {
        let message = format!("`limit` is not between 1 and {LIMIT_MAX}");
        return Err(Problem::bad_request(message));
    }
    let threshold = query.threshold.map(Duration::from_millis);
    let slow = slowest(&broker, threshold, limit).await?;
    let node = broker.node().name;
    let row = |view: SlowView| SlowSubscription {
        clientid: view.client.as_str().to_owned(),
        topic: view.topic,
        timespan: u64::try_from(view.waits.as_millis()).unwrap_or(u64::MAX),
        state: match view.state {
            SlowState::Sent => SlowMessage::Sent,
            SlowState::Taken => SlowMessage::Taken,
            SlowState::Waiting => SlowMessage::Waiting,
        },
        node: node.clone(),
        last_update_time: time::text(view.at),
    };
    let rows = slow.into_iter().map(row).collect();
    let (data, meta) = page_of(rows, None, Some(limit))?;
    Ok(Json(SlowSubscriptions { data, meta }))
}

declare!(clear_slow: access = Administrator, scope = Monitoring, cluster = Broadcast(First));
/// Clear the recorded slow deliveries
#[utoipa::path(delete, path = "/slow_subscriptions", operation_id = "forget_slow", tag = "Clients", responses((status = 204, description = "Cleared")))]
pub(crate) async fn clear_slow(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    for shard in broker.shards() {
        let cleared = broker.query_shard(shard, AdminQuery::ClearSlow).await;
        cleared.ok_or_else(Problem::shard_timeout)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

declare!(show_settings: access = Viewer, scope = Monitoring, cluster = Local);
/// Show the settings for recording slow subscribers (`slow_subs`)
#[utoipa::path(get, path = "/slow_subscriptions/settings", tag = "Clients", responses((status = 200, body = Value)))]
pub(crate) async fn show_settings(context: Context) -> Result<Json<Value>, Problem> {
    section::read(&context, SECTION)
}

declare!(change_settings: access = Administrator, scope = Monitoring, cluster = Local);
/// Change the settings for recording slow subscribers
///
/// Such as `{"enable": true, "threshold": "200ms"}`. The change applies immediately and persists across restarts.
#[utoipa::path(put, path = "/slow_subscriptions/settings", tag = "Clients", request_body = BTreeMap<String, Value>, responses((status = 200, body = ConfigReport)))]
pub(crate) async fn change_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<ConfigReport>, Problem> {
    section::write(&context, SECTION, values, false).await
}
