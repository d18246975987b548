//! Reading a range of a stream or queue, and purging it.

use core::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{StreamPage, StreamQuery, StreamReply};
use store_model::StreamStart;
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};
use wire_message::TopicFilter;

use super::Kind;
use crate::request::{Cursor, PageMeta, PageSpec, Parameters, PathParams, Problem, time};

/// Time after which a request reads no further. Full: the response says where to continue.
pub(super) const REQUEST_TIME_MAX: Duration = Duration::from_secs(2);

/// Bytes of messages after which a request reads no further. Full: the response says where to continue.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// The part of a stream that remains to be read.
pub(super) struct Range {
    pub(super) start: StreamStart,
    /// Exclusive. The first read lowers it to the end of the stream.
    pub(super) end: u64,
    filter: Option<TopicFilter>,
}

impl Range {
    pub(super) fn new(
        start: Option<&str>,
        end: Option<u64>,
        topic: Option<&str>,
    ) -> Result<Self, Problem> {
        let text = start.unwrap_or("earliest");
        let start = StreamStart::parse(text, time::now())
            .or_else(|| time::parse_past(text).map(StreamStart::Time));
        let message =
            "`start` must be `earliest`, `latest`, an offset, a time, or an age such as `-1h`";
        let filter = topic.map(TopicFilter::try_from).transpose();
        Ok(Self {
            start: start.ok_or_else(|| Problem::bad_request(message))?,
            end: end.unwrap_or(u64::MAX),
            filter: filter.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?,
        })
    }

    /// Reads up to `count` messages, and advances the start past them.
    pub(super) async fn read(
        &mut self,
        broker: &BrokerHandle,
        name: &str,
        count: usize,
    ) -> Result<StreamPage, Problem> {
        let query = StreamQuery::Read {
            start: self.start,
            filter: self.filter.clone(),
            count,
        };
        let StreamReply::Page(mut page) = broker.query_stream(name, query).await else {
            return Err(no_leader());
        };
        self.end = self.end.min(page.end);
        page.records.retain(|record| record.offset < self.end);
        page.next = page.next.min(self.end);
        self.start = StreamStart::Offset(page.next);
        Ok(page)
    }
}

pub(super) fn no_leader() -> Problem {
    Problem::unavailable("the leader of the stream or queue did not answer; try again")
}

/// Selects messages.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RangeQuery {
    /// `earliest` (the default), `latest`, an offset, an RFC 3339 or Unix time, or an age such as `-1h`
    start: Option<String>,
    /// The offset before which to stop
    end: Option<u64>,
    /// Only topics that match this filter
    topic: Option<String>,
    /// `cursor` of the previous page; it overrides `start`
    cursor: Option<String>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
}

/// A stored message
#[derive(Serialize, ToSchema)]
pub(crate) struct StreamMessage {
    offset: u64,
    publish_at: String,
    topic: String,
    /// Base64-encoded
    payload: String,
    /// Failed deliveries to a queue's consumers
    failures: u32,
}

/// A page of stored messages
#[derive(Serialize, ToSchema)]
pub(crate) struct StreamMessages {
    data: Vec<StreamMessage>,
    meta: PageMeta,
}

declare!(read_stream: access = Administrator, scope = Connections, cluster = Local, audited = Exports);
/// Read messages of a stream
///
/// No message is settled. A page ends after about 4 MiB or two seconds, so it may be short or empty although more follow.
#[utoipa::path(get, path = "/stream/{name}/messages", tag = "Streams and queues", params(("name" = String, Path), RangeQuery), responses((status = 200, body = StreamMessages)))]
pub(crate) async fn read_stream(
    broker: BrokerHandle,
    kind: Kind,
    PathParams(name): PathParams,
    Parameters(query): Parameters<RangeQuery>,
) -> Result<Json<StreamMessages>, Problem> {
    kind.find(&broker, &name)?;
    read_messages(&broker, &name, query).await
}

pub(super) async fn read_messages(
    broker: &BrokerHandle,
    name: &str,
    query: RangeQuery,
) -> Result<Json<StreamMessages>, Problem> {
    let limit = PageSpec::<Cursor>::new(None, None, query.limit)?.limit;
    let start = query.cursor.or(query.start);
    let mut range = Range::new(start.as_deref(), query.end, query.topic.as_deref())?;
    let (mut data, mut bytes, started) = (Vec::new(), 0, Instant::now());
    loop {
        let page = range.read(broker, name, limit - data.len()).await?;
        for record in page.records {
            bytes += record.message.cost_bytes();
            data.push(StreamMessage {
                offset: record.offset,
                publish_at: time::text(record.time),
                topic: record.message.topic().as_str().to_owned(),
                payload: STANDARD.encode(record.message.payload()),
                failures: record.failures,
            });
        }
        let next = (page.next < range.end).then_some(page.next);
        let is_full = data.len() >= limit || bytes >= PAGE_BYTES_MAX;
        if next.is_none() || is_full || started.elapsed() >= REQUEST_TIME_MAX {
            let paging = PageSpec {
                from: 0,
                skip: 0,
                limit,
                page: None,
            };
            let meta = paging.meta(next);
            return Ok(Json(StreamMessages { data, meta }));
        }
    }
}

/// Refuses the parameters of a range, which would suggest that only a part is deleted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoRange {}

declare!(purge_stream: access = Administrator, scope = Connections, cluster = Local);
/// Delete all messages of a stream
///
/// Offsets continue where they were.
#[utoipa::path(delete, path = "/stream/{name}/messages", tag = "Streams and queues", params(("name" = String, Path)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn purge_stream(
    broker: BrokerHandle,
    kind: Kind,
    PathParams(name): PathParams,
    _: Parameters<NoRange>,
) -> Result<StatusCode, Problem> {
    kind.find(&broker, &name)?;
    let reply = broker.query_stream(&name, StreamQuery::Purge).await;
    matches!(reply, StreamReply::Stats(_))
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_leader)
}
