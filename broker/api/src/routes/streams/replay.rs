//! Replaying a stream through a rule. The caller holds the position, so a replay can continue on any node.

use core::time::Duration;

use axum::{Extension, Json};
use broker_control::BrokerHandle;
use broker_integration::limits::WORKER_BATCH_MAX;
use broker_integration::{Integration, Replay};
use serde::{Deserialize, Serialize};
use store_model::StreamStart;
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use super::Kind;
use super::messages::{REQUEST_TIME_MAX, Range};
use crate::request::{AuditNames, Audited, Body, PathParams, Problem};

/// The pause while an action's buffer is full.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The messages to replay
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplayRequest {
    /// The stream's name
    stream: String,
    /// `earliest` (the default), an offset, an RFC 3339 or Unix time, or an age such as `-1h`
    start: Option<String>,
    /// The offset before which to stop; by default the current end
    end: Option<u64>,
    /// Only topics that match this filter
    topic: Option<String>,
}

impl Audited for ReplayRequest {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.stream);
    }
}

/// The progress of a replay
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct ReplayProgress {
    /// Messages that this request has read. The rule's outputs for them are durable
    count: usize,
    /// Offsets that were deleted before they were read
    skipped: u64,
    /// The `start` of the next request
    next: u64,
    /// The `end` of the next request. The replay is complete when `next` has reached it
    end: u64,
}

declare!(replay_stream: access = Administrator, scope = DataIntegration, cluster = Local, is_long_running = true);
/// Replay a stream through a rule
///
/// One request works for about two seconds. Repeat it until `next` equals `end`.
#[utoipa::path(post, path = "/rules/{id}/replay", tag = "Streams and queues", params(("id" = String, Path, description = "The rule's ID")), request_body = ReplayRequest, responses((status = 200, body = ReplayProgress)))]
pub(crate) async fn replay_stream(
    broker: BrokerHandle,
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
    Body(request): Body<ReplayRequest>,
) -> Result<Json<ReplayProgress>, Problem> {
    Kind { is_queue: false }.find(&broker, &request.stream)?;
    if !integration.catalog().rules.contains_key(&id) {
        return Err(Problem::not_found(format!("there is no rule `{id}`")));
    }
    let message = "the rule must select from topics, and it and its actions must be enabled";
    let replay = Replay::new(&integration, &id).ok_or_else(|| Problem::bad_request(message))?;
    let mut range = Range::new(
        request.start.as_deref(),
        request.end,
        request.topic.as_deref(),
    )?;
    let (mut progress, started) = (ReplayProgress::default(), Instant::now());
    let mut page = range
        .read(&broker, &request.stream, WORKER_BATCH_MAX)
        .await?;
    loop {
        let count = replay
            .run(page.id, page.records.clone())
            .await
            .map_err(Problem::unavailable)?;
        progress.count += count;
        progress.skipped += page.skipped;
        progress.next = page.records.get(count).map_or(page.next, |it| it.offset);
        progress.end = range.end;
        if progress.next >= range.end || started.elapsed() >= REQUEST_TIME_MAX {
            break;
        }
        if count == 0 && !page.records.is_empty() {
            sleep(RETRY_DELAY).await;
        }
        range.start = StreamStart::Offset(progress.next);
        // An error would hide the progress so far. The next request reports it.
        let Ok(next) = range.read(&broker, &request.stream, WORKER_BATCH_MAX).await else {
            break;
        };
        page = next;
    }
    Ok(Json(progress))
}
