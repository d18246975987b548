//! Delayed messages.

use core::fmt;
use core::str::FromStr;
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{AdminQuery, AdminReply, DelayedId, DelayedView};
use utoipa::{IntoParams, ToSchema};
use wire_message::{Instant, Message, PublisherId, ShardId, TopicFilter};

use super::payloads::Payloads;
use crate::request::{PageMeta, PageSpec, Parameters, PathParams, Problem, time};
use crate::routes::context::Context;

/// Pagination parameters and filters.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct DelayedQuery {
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
    /// Only topics that match this filter, without `$delayed/<seconds>/`
    topic: Option<String>,
    /// Only messages that this client has published
    clientid: Option<String>,
}

/// The messages to cancel. At least one condition is required.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct CancelDelayedQuery {
    /// Only topics that match this filter, without `$delayed/<seconds>/`
    topic: Option<String>,
    /// Only messages that this client has published
    clientid: Option<String>,
}

/// The result of cancelling delayed messages
#[derive(Serialize, ToSchema)]
pub(crate) struct CancelledDelayed {
    /// How many will not be published
    deleted: usize,
}

/// The conditions that a message must meet.
struct Selection {
    filter: Option<TopicFilter>,
    publisher: Option<PublisherId>,
}

impl Selection {
    async fn new(
        broker: &BrokerHandle,
        topic: Option<&str>,
        clientid: Option<&str>,
    ) -> Result<Self, Problem> {
        let filter = topic.map(TopicFilter::try_from).transpose();
        let filter = filter.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?;
        let mut publisher = None;
        if let Some(clientid) = clientid {
            let query = AdminQuery::Publishers(Arc::new([Box::from(clientid)].into()));
            if let Some(AdminReply::Publishers(found)) = broker.query_shard(ShardId(0), query).await
            {
                publisher = found.first().copied();
            }
            if publisher.is_none() {
                return Err(Problem::shard_timeout());
            }
        }
        Ok(Self { filter, publisher })
    }

    const fn is_everything(&self) -> bool {
        self.filter.is_none() && self.publisher.is_none()
    }

    fn contains(&self, message: &Message) -> bool {
        let filter = self.filter.as_ref();
        filter.is_none_or(|it| it.as_ref().matches(message.topic()))
            && self.publisher.is_none_or(|it| it == message.publisher())
    }

    /// Cancels this node's messages, unless the cluster could miss some.
    async fn cancel(self, broker: &BrokerHandle) -> Result<usize, Problem> {
        if let Some(cluster) = broker.cluster()
            && cluster.partitions.is_none_or(|it| it.unavailable > 0)
        {
            let why = "partitions with delayed messages are unavailable, so repeat the request";
            return Err(Problem::unavailable(why));
        }
        let select = move |message: &Message| Ok(self.contains(message));
        let count = broker.sweep_delayed(select, true).await;
        count.map_err(|_| Problem::shard_timeout())
    }
}

/// A delayed message
#[derive(Serialize, ToSchema)]
pub(crate) struct DelayedMessage {
    msgid: String,
    node: String,
    /// The topic that it will be published to
    topic: String,
    /// Quality of service
    qos: u8,
    /// When it was received
    publish_at: String,
    /// When it is due
    expected_at: String,
    /// Base64-encoded; in lists only with `payload=true`
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
}

/// A page of delayed messages
#[derive(Serialize, ToSchema)]
pub(crate) struct DelayedPage {
    data: Vec<DelayedMessage>,
    meta: PageMeta,
}

/// The ID of a delayed message, which is also the cursor that follows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Id {
    shard: ShardId,
    message: DelayedId,
}

impl Id {
    /// The cursor immediately before this message.
    fn before(self) -> Self {
        let DelayedId { due, number } = self.message;
        let message = match number.checked_sub(1) {
            Some(number) => DelayedId { due, number },
            None => DelayedId {
                due: Instant::from_nanos(due.as_nanos().saturating_sub(1)),
                number: u64::MAX,
            },
        };
        Self { message, ..self }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DelayedId { due, number } = self.message;
        write!(f, "{}-{}-{number}", self.shard.0, due.as_nanos())
    }
}

impl FromStr for Id {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let read = || {
            let mut fields = text.splitn(3, '-');
            let shard = ShardId(fields.next()?.parse().ok()?);
            let due = Instant::from_nanos(fields.next()?.parse().ok()?);
            let number = fields.next()?.parse().ok()?;
            let message = DelayedId { due, number };
            Some(Self { shard, message })
        };
        read().ok_or_else(|| Problem::bad_request("invalid cursor or message ID"))
    }
}

impl DelayedMessage {
    fn new(node: &str, shard: ShardId, view: &DelayedView) -> Self {
        let message = view.id;
        Self {
            msgid: Id { shard, message }.to_string(),
            node: node.to_owned(),
            topic: view.message.topic().as_str().to_owned(),
            qos: view.message.qos().bits(),
            publish_at: time::text(view.since),
            expected_at: time::text(view.due),
            payload: None,
        }
    }
}

/// Reads the next batch from a shard.
async fn read_batch(broker: &BrokerHandle, after: Id) -> Result<Vec<DelayedView>, Problem> {
    let query = AdminQuery::Delayed(after.message);
    match broker.query_shard(after.shard, query).await {
        Some(AdminReply::Delayed(views)) => Ok(views),
        Some(_) | None => Err(Problem::shard_timeout()),
    }
}

declare!(list_delayed: access = Viewer, scope = Connections, cluster = Pages { has_cursor: true });
/// List delayed messages
///
/// They are grouped by shard, and ordered by due time within each shard.
#[utoipa::path(get, path = "/mqtt/delayed/messages", tag = "Delayed messages", params(DelayedQuery), responses((status = 200, body = DelayedPage)))]
pub(crate) async fn list_delayed(
    context: Context,
    Parameters(query): Parameters<DelayedQuery>,
) -> Result<Json<DelayedPage>, Problem> {
    let paging = PageSpec::<Id>::new(query.cursor.as_deref(), query.page, query.limit)?;
    let mut payloads = Payloads::new(&context, query.payload, paging.skip)?;
    let broker = context.broker;
    let selection = Selection::new(&broker, query.topic.as_deref(), query.clientid.as_deref());
    let selection = selection.await?;
    let (mut data, mut skip, mut next) = (Vec::new(), paging.skip, None);
    let node = broker.node().name;
    'shards: for shard in broker.shards().skip(paging.from.shard.index()) {
        let begin = Id {
            shard,
            ..Id::default()
        };
        let mut after = if shard == paging.from.shard {
            paging.from
        } else {
            begin
        };
        loop {
            let views = read_batch(&broker, after).await?;
            for view in &views {
                if !selection.contains(&view.message) {
                    after.message = view.id;
                    continue;
                }
                if data.len() >= paging.limit || payloads.is_full() {
                    next = Some(after);
                    break 'shards;
                }
                after.message = view.id;
                if skip > 0 {
                    skip -= 1;
                } else {
                    data.push(DelayedMessage {
                        payload: payloads.encode(view.message.payload()),
                        ..DelayedMessage::new(&node, shard, view)
                    });
                }
            }
            if views.len() < ADMIN_ROWS_MAX {
                break;
            }
        }
    }
    let mut meta = paging.meta(next);
    if selection.is_everything() {
        meta.count = Some(broker.snapshot().await.gauges().delayed);
    }
    Ok(Json(DelayedPage { data, meta }))
}

declare!(cancel_matching_delayed: access = Administrator, scope = Connections, cluster = Sweep(Metrics));
/// Cancel delayed messages by topic filter and publisher
#[utoipa::path(delete, path = "/mqtt/delayed/messages", tag = "Delayed messages", params(CancelDelayedQuery), responses((status = 200, body = CancelledDelayed)))]
pub(crate) async fn cancel_matching_delayed(
    broker: BrokerHandle,
    Parameters(query): Parameters<CancelDelayedQuery>,
) -> Result<Json<CancelledDelayed>, Problem> {
    let selection = Selection::new(&broker, query.topic.as_deref(), query.clientid.as_deref());
    let selection = selection.await?;
    if selection.is_everything() {
        return Err(Problem::bad_request("`topic` or `clientid` is required"));
    }
    let deleted = selection.cancel(&broker).await?;
    Ok(Json(CancelledDelayed { deleted }))
}

declare!(cancel_delayed_of_topic: access = Administrator, scope = Connections, cluster = Sweep(First));
/// Cancel the delayed messages of a topic
#[utoipa::path(delete, path = "/mqtt/delayed/messages/{topic}", tag = "Delayed messages", params(("topic" = String, Path, description = "The topic without `$delayed/<seconds>/`, percent-encoded")), responses((status = 204, description = "Deleted")))]
pub(crate) async fn cancel_delayed_of_topic(
    broker: BrokerHandle,
    PathParams(topic): PathParams,
) -> Result<StatusCode, Problem> {
    if topic.contains(['+', '#']) {
        let why = "`topic`: a filter belongs into the query parameter `topic`";
        return Err(Problem::bad_request(why));
    }
    let selection = Selection::new(&broker, Some(topic.as_str()), None).await?;
    match selection.cancel(&broker).await? {
        0 => Err(no_message()),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}

/// Parses a message ID, and checks that it belongs to this node.
fn id(broker: &BrokerHandle, node: &str, text: &str) -> Result<Id, Problem> {
    let id: Id = text.parse()?;
    let is_local = broker.node().name == node && broker.shards().any(|shard| shard == id.shard);
    is_local.then_some(id).ok_or_else(no_message)
}

fn no_message() -> Problem {
    let message = "there is no such delayed message";
    Problem::not_found(message)
}

declare!(show_delayed: access = Viewer, scope = Connections, cluster = NamedInPath);
/// Show a delayed message, with its payload
#[utoipa::path(get, path = "/mqtt/delayed/messages/{node}/{msgid}", tag = "Delayed messages", params(("node" = String, Path,), ("msgid" = String, Path,)), responses((status = 200, body = DelayedMessage)))]
pub(crate) async fn show_delayed(
    broker: BrokerHandle,
    PathParams((node, text)): PathParams<(String, String)>,
) -> Result<Json<DelayedMessage>, Problem> {
    let id = id(&broker, &node, &text)?;
    let views = read_batch(&broker, id.before()).await?;
    let view = views.first().filter(|view| view.id == id.message);
    let view = view.ok_or_else(no_message)?;
    let payload = STANDARD.encode(view.message.payload());
    Ok(Json(DelayedMessage {
        payload: Some(payload),
        ..DelayedMessage::new(&node, id.shard, view)
    }))
}

declare!(cancel_delayed: access = Administrator, scope = Connections, cluster = NamedInPath);
/// Cancel a delayed message
#[utoipa::path(delete, path = "/mqtt/delayed/messages/{node}/{msgid}", tag = "Delayed messages", params(("node" = String, Path,), ("msgid" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn cancel_delayed(
    broker: BrokerHandle,
    PathParams((node, text)): PathParams<(String, String)>,
) -> Result<StatusCode, Problem> {
    let id = id(&broker, &node, &text)?;
    match broker
        .query_shard(id.shard, AdminQuery::Cancel(id.message))
        .await
    {
        Some(AdminReply::Done(true)) => Ok(StatusCode::NO_CONTENT),
        Some(_) => Err(no_message()),
        None => Err(Problem::shard_timeout()),
    }
}
