//! The dead letters of queues.

use axum::Json;
use broker_control::BrokerHandle;
use shard_engine::{StreamDefinition, StreamQuery, StreamReply, StreamStats, dead_letter_name};

use super::Kind;
use super::messages::{NoRange, Range, RangeQuery, StreamMessages, no_leader, read_messages};
use crate::request::{Parameters, PathParams, Problem};
use crate::routes::integration::dead_letters::DeadLetterChange;

fn find(broker: &BrokerHandle, name: &str) -> Result<StreamDefinition, Problem> {
    Kind { is_queue: true }.find(broker, name)
}

declare!(list_queue_dead_letters: access = Administrator, scope = Connections, cluster = Local, audited = Exports);
/// List the dead letters of a queue, the oldest first
///
/// They have offsets of their own, and `publish_at` is when they became dead letters.
#[utoipa::path(get, path = "/queue/{name}/dead_letters", tag = "Streams and queues", params(("name" = String, Path), RangeQuery), responses((status = 200, body = StreamMessages)))]
pub(crate) async fn list_queue_dead_letters(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    Parameters(query): Parameters<RangeQuery>,
) -> Result<Json<StreamMessages>, Problem> {
    find(&broker, &name)?;
    read_messages(&broker, &dead_letter_name(&name), query).await
}

declare!(purge_queue_dead_letters: access = Administrator, scope = Connections, cluster = Local);
/// Delete the dead letters of a queue
#[utoipa::path(delete, path = "/queue/{name}/dead_letters", tag = "Streams and queues", params(("name" = String, Path)), responses((status = 200, body = DeadLetterChange)))]
pub(crate) async fn purge_queue_dead_letters(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    _: Parameters<NoRange>,
) -> Result<Json<DeadLetterChange>, Problem> {
    find(&broker, &name)?;
    let letters = dead_letter_name(&name);
    let count = ask(&broker, &letters, StreamQuery::Stats).await?.messages;
    let remaining = ask(&broker, &letters, StreamQuery::Purge).await?.messages;
    Ok(Json(DeadLetterChange { count, remaining }))
}

declare!(replay_queue_dead_letters: access = Administrator, scope = Connections, cluster = Local, is_long_running = true);
/// Deliver the dead letters of a queue again
///
/// They move to the end of the queue, as far as its limits allow.
#[utoipa::path(post, path = "/queue/{name}/dead_letters/replay", tag = "Streams and queues", params(("name" = String, Path)), responses((status = 200, body = DeadLetterChange)))]
pub(crate) async fn replay_queue_dead_letters(
    broker: BrokerHandle,
    PathParams(name): PathParams,
    _: Parameters<NoRange>,
) -> Result<Json<DeadLetterChange>, Problem> {
    let queue = find(&broker, &name)?;
    // It continues if the caller disconnects, which would otherwise leave a page in both queues.
    let replay = tokio::spawn(async move { replay(&broker, &queue).await });
    replay.await.map_err(std::io::Error::other)?.map(Json)
}

/// Moves page after page. Each is committed to the queue before it is deleted.
async fn replay(
    broker: &BrokerHandle,
    queue: &StreamDefinition,
) -> Result<DeadLetterChange, Problem> {
    let letters = dead_letter_name(&queue.name);
    let mut depth = ask(broker, &queue.name, StreamQuery::Stats).await?;
    let (mut range, mut count) = (Range::new(None, None, None)?, 0);
    loop {
        let mut page = range.read(broker, &letters, usize::MAX).await?;
        let read = page.records.len();
        page.records.retain_mut(|record| {
            record.failures = 0;
            depth.messages += 1;
            depth.bytes += record.size_bytes();
            depth.messages <= queue.messages_max && depth.bytes <= queue.bytes_max
        });
        let offsets: Vec<_> = page.records.iter().map(|it| it.offset).collect();
        let is_last = offsets.len() < read || page.next >= range.end;
        count += offsets.len() as u64;
        depth = ask(broker, &queue.name, StreamQuery::Append(page.records)).await?;
        let remaining = ask(broker, &letters, StreamQuery::Settle(page.id, offsets))
            .await?
            .messages;
        if is_last {
            return Ok(DeadLetterChange { count, remaining });
        }
    }
}

async fn ask(
    broker: &BrokerHandle,
    name: &str,
    query: StreamQuery,
) -> Result<StreamStats, Problem> {
    let StreamReply::Stats(stats) = broker.query_stream(name, query).await else {
        return Err(no_leader());
    };
    Ok(stats)
}
