//! Retained messages.

use core::fmt;
use core::str::FromStr;

use axum::Json;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, RetainedQuery, RetainedView};
use shard_topics::RetainedCursor;
use utoipa::{IntoParams, ToSchema};
use wire_message::{ShardId, TopicFilter, TopicName};

use super::payloads::Payloads;
use crate::auth::Namespace;
use crate::request::{PageMeta, PageSpec, Parameters, PathParams, Problem, apply_on_owner, time};
use crate::routes::context::Context;

/// Pagination parameters and the topic filter.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RetainedMessagesQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Page number, from 1. Slower than `cursor` for high numbers
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
    /// Include payloads; not for viewers. A page then ends after 16 megabytes, so paginate with `cursor`
    #[serde(default)]
    payload: bool,
    /// Only topics that match this filter
    topic: Option<String>,
}

/// A retained message
#[derive(Serialize, ToSchema)]
pub(crate) struct RetainedMessage {
    topic: String,
    /// Quality of service
    qos: u8,
    publish_at: String,
    /// Missing if it does not expire
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_at: Option<String>,
    /// Base64-encoded; in lists only with `payload=true`
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
}

impl RetainedMessage {
    fn new(view: &RetainedView, namespace: &Namespace) -> Self {
        let topic = view
            .message
            .topic()
            .as_str()
            .strip_prefix(namespace.mount());
        Self {
            topic: topic.unwrap_or_default().to_owned(),
            qos: view.message.qos().bits(),
            publish_at: time::text(view.since),
            expire_at: view.until.map(time::text),
            payload: None,
        }
    }
}

/// A page of retained messages
#[derive(Serialize, ToSchema)]
pub(crate) struct RetainedMessagesPage {
    data: Vec<RetainedMessage>,
    meta: PageMeta,
}

/// The position after `topic` on a shard, or the shard's start if `topic` is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Cursor {
    shard: ShardId,
    topic: String,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.shard.0, self.topic)
    }
}

impl FromStr for Cursor {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let fields = text.split_once('-');
        let cursor = fields.and_then(|(shard, topic)| {
            Some(Self {
                shard: ShardId(shard.parse().ok()?),
                topic: topic.to_owned(),
            })
        });
        cursor.ok_or_else(|| Problem::bad_request("`cursor` is invalid"))
    }
}

declare!(list_retained: access = Viewer, scope = Connections, cluster = Local, admits_tenants = true);
/// List retained messages
#[utoipa::path(get, path = "/mqtt/retainer/messages", tag = "Retained messages", params(RetainedMessagesQuery), responses((status = 200, body = RetainedMessagesPage)))]
pub(crate) async fn list_retained(
    context: Context,
    namespace: Namespace,
    Parameters(query): Parameters<RetainedMessagesQuery>,
) -> Result<Json<RetainedMessagesPage>, Problem> {
    let paging = PageSpec::<Cursor>::new(query.cursor.as_deref(), query.page, query.limit)?;
    let mut payloads = Payloads::new(&context, query.payload, paging.skip)?;
    let broker = context.broker;
    let filter = parse_filter(&namespace, query.topic.as_deref().unwrap_or("#"))?;
    let (data, next) = gather(&broker, &namespace, &paging, &filter, &mut payloads).await?;
    let mut meta = paging.meta(next);
    if query.topic.is_none() && namespace.tenant().is_none() {
        meta.count = Some(broker.snapshot().await.gauges().retained);
    }
    Ok(Json(RetainedMessagesPage { data, meta }))
}

async fn gather(
    broker: &BrokerHandle,
    namespace: &Namespace,
    paging: &PageSpec<Cursor>,
    filter: &TopicFilter,
    payloads: &mut Payloads,
) -> Result<(Vec<RetainedMessage>, Option<Cursor>), Problem> {
    let mut data = Vec::new();
    let mut skip = paging.skip;
    let first = paging.from.shard;
    for shard in broker.shards().skip(first.index()) {
        if data.len() >= paging.limit || payloads.is_full() {
            let topic = String::new();
            return Ok((data, Some(Cursor { shard, topic })));
        }
        let has_begun = shard == first && !paging.from.topic.is_empty();
        let last = [namespace.mount(), paging.from.topic.as_str()].concat();
        let mut after = has_begun.then(|| RetainedCursor::behind(&last));
        loop {
            let batch = read_batch(broker, shard, filter.clone(), after).await?;
            let mut rows = batch.rows.iter();
            for row in &mut rows {
                if skip > 0 {
                    skip -= 1;
                    continue;
                }
                data.push(RetainedMessage {
                    payload: payloads.encode(row.message.payload()),
                    ..RetainedMessage::new(row, namespace)
                });
                if data.len() >= paging.limit || payloads.is_full() {
                    break;
                }
            }
            let is_more = batch.next.is_some() || rows.len() > 0;
            if (data.len() >= paging.limit || payloads.is_full()) && is_more {
                let topic = data
                    .last()
                    .map_or_else(String::new, |row| row.topic.clone());
                return Ok((data, Some(Cursor { shard, topic })));
            }
            after = batch.next;
            if after.is_none() {
                break;
            }
        }
    }
    Ok((data, None))
}

pub(super) async fn read_batch(
    broker: &BrokerHandle,
    shard: ShardId,
    filter: TopicFilter,
    after: Option<RetainedCursor>,
) -> Result<shard_engine::RetainedPage, Problem> {
    let query = AdminQuery::Retained(RetainedQuery { filter, after });
    match broker.query_shard(shard, query).await {
        Some(AdminReply::Retained(batch)) => Ok(batch),
        Some(_) | None => Err(Problem::shard_timeout()),
    }
}

/// The broker's filter for one in `namespace`.
fn parse_filter(namespace: &Namespace, text: &str) -> Result<TopicFilter, Problem> {
    let filter = TopicFilter::try_from(text).and_then(|_| {
        // A `#` also matches its parent level, which is not the tenant's.
        let is_all = text == "#" && namespace.tenant().is_some();
        let own = if is_all { "+/#" } else { text };
        TopicFilter::try_from([namespace.mount(), own].concat().as_str())
    });
    filter.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))
}

fn parse_topic(text: &str) -> Result<TopicName, Problem> {
    let name = TopicName::try_from(text);
    name.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))
}

fn no_message() -> Problem {
    let message = "there is no retained message on this topic";
    Problem::not_found(message)
}

declare!(show_retained: access = Viewer, scope = Connections, cluster = Local, admits_tenants = true);
/// Show a retained message, with payload
#[utoipa::path(get, path = "/mqtt/retainer/message/{topic}", tag = "Retained messages", params(("topic" = String, Path,)), responses((status = 200, body = RetainedMessage)))]
pub(crate) async fn show_retained(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams(topic): PathParams,
) -> Result<Json<RetainedMessage>, Problem> {
    parse_topic(&topic)?;
    let filter = parse_filter(&namespace, &topic)?;
    for shard in broker.shards() {
        let batch = read_batch(&broker, shard, filter.clone(), None).await?;
        if let Some(view) = batch.rows.first() {
            let payload = STANDARD.encode(view.message.payload());
            return Ok(Json(RetainedMessage {
                payload: Some(payload),
                ..RetainedMessage::new(view, &namespace)
            }));
        }
    }
    Err(no_message())
}

declare!(delete_retained: access = Administrator, scope = Connections, cluster = Local, admits_tenants = true);
/// Delete a retained message
///
/// Subscribers are not notified.
#[utoipa::path(delete, path = "/mqtt/retainer/message/{topic}", operation_id = "forget_retained", tag = "Retained messages", params(("topic" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_retained(
    broker: BrokerHandle,
    namespace: Namespace,
    PathParams(topic): PathParams,
) -> Result<StatusCode, Problem> {
    let topic = parse_topic(&[namespace.mount(), topic.as_str()].concat())?;
    let is_deleted = apply_on_owner(&broker, || AdminQuery::DeleteRetained(topic.clone())).await?;
    is_deleted
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_message)
}

/// Selects the retained messages to delete.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct DeleteQuery {
    /// Topic filter of the messages to delete; `#` for all
    topic: String,
}

/// The number of deleted messages
#[derive(Serialize, ToSchema)]
#[schema(as = Forgotten)]
pub(crate) struct DeletedCount {
    count: u64,
}

declare!(delete_matching: access = Administrator, scope = Connections, cluster = Local, admits_tenants = true);
/// Delete all retained messages that match a topic filter
///
/// Subscribers are not notified.
#[utoipa::path(delete, path = "/mqtt/retainer/messages", operation_id = "forget_matching", tag = "Retained messages", params(DeleteQuery), responses((status = 200, body = DeletedCount)))]
pub(crate) async fn delete_matching(
    broker: BrokerHandle,
    namespace: Namespace,
    Parameters(query): Parameters<DeleteQuery>,
) -> Result<Json<DeletedCount>, Problem> {
    let count = sweep(
        &broker,
        &parse_filter(&namespace, &query.topic)?,
        Sweep::Delete,
    )
    .await?;
    Ok(Json(DeletedCount { count }))
}

/// What [`sweep`] does with each message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sweep {
    Count,
    Delete,
}

/// Counts or deletes the retained messages that match `filter`, and returns their number.
pub(crate) async fn sweep(
    broker: &BrokerHandle,
    filter: &TopicFilter,
    action: Sweep,
) -> Result<u64, Problem> {
    let mut count = 0;
    for shard in broker.shards() {
        let mut after = None;
        loop {
            let batch = read_batch(broker, shard, filter.clone(), after).await?;
            let mut found = batch.rows.len();
            if action == Sweep::Delete && found > 0 {
                let topics = batch.rows.iter().map(|it| it.message.topic().to_owned());
                let deleted = broker.delete_retained(shard, topics.collect()).await;
                found = deleted.ok_or_else(Problem::shard_timeout)?;
            }
            count += found as u64;
            after = batch.next;
            if after.is_none() {
                break;
            }
        }
    }
    Ok(count)
}
