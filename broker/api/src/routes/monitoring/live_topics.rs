//! `/watch/topics`: a packet trace of publishes, summarized by topic every second.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::TraceEvents;
use serde::{Deserialize, Serialize};
use shard_engine::{TraceEvent, TraceTarget};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use utoipa::{IntoParams, ToSchema};
use wire_mqtt::{Packet, Side};

use super::traces::filter;
use super::watch::{DURATION_S, respond, subscribe};
use crate::request::{Parameters, Problem, time};
use crate::routes::context::Context;

/// The time that one sample covers.
const INTERVAL: Duration = Duration::from_secs(1);

/// Topics per sample. Full: messages on further topics are counted as missed.
const TOPICS_MAX: usize = 1000;

/// Payload bytes shown per topic. Longer payloads are truncated.
const PAYLOAD_BYTES_MAX: usize = 4096;

/// The topics and duration of a stream.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LiveTopicsQuery {
    /// Topic filter; `#` for all
    topic: String,
    /// Seconds after which the stream ends
    #[param(minimum = 1, default = 3600)]
    duration: Option<u32>,
}

/// What the clients of one node published in about a second
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicSample {
    node: String,
    /// End of the interval
    time: String,
    /// Length of the interval in milliseconds
    interval_ms: u64,
    /// Packets skipped because of too much traffic or too many topics. If not 0, counts are lower bounds
    missed: u64,
    /// At most 1000
    topics: Vec<TopicActivity>,
}

/// The message count of a topic, and its last message
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicActivity {
    /// Including the listener's mount point
    topic: String,
    count: u64,
    clientid: String,
    qos: u8,
    retain: bool,
    /// The first 4096 bytes, base64-encoded
    payload: String,
    /// Size of the whole payload in bytes
    payload_size: usize,
}

impl TopicActivity {
    fn new(topic: String, count: u64, last: &TraceEvent) -> Option<Self> {
        let Ok(Packet::Publish(publish)) =
            Packet::decode_lenient(&last.packets, last.version, Side::Server)
        else {
            return None;
        };
        let payload_size = publish.payload.len();
        Some(Self {
            topic,
            count,
            clientid: last.client.to_string(),
            qos: publish.qos.bits(),
            retain: publish.retain,
            payload: STANDARD.encode(&publish.payload[..payload_size.min(PAYLOAD_BYTES_MAX)]),
            payload_size,
        })
    }
}

declare!(watch_topics: access = Viewer, scope = Monitoring, cluster = Lines, ends_on_revocation = true);
/// Watch the topics that clients publish to
///
/// The response is a stream with one JSON line per node and second. It counts against the same limits as `/watch`.
#[utoipa::path(get, path = "/watch/topics", tag = "Clients", params(LiveTopicsQuery), responses((status = 200, body = TopicSample, content_type = "application/x-ndjson")))]
pub(crate) async fn watch_topics(
    context: Context,
    Parameters(query): Parameters<LiveTopicsQuery>,
) -> Result<Response, Problem> {
    let target = TraceTarget::Published(filter(&query.topic)?);
    let (mut events, slot) = subscribe(&context, target).await?;
    let duration = Duration::from_secs(query.duration.unwrap_or(DURATION_S).into());
    let node = context.broker.node().name;
    let (lines, output) = mpsc::channel::<String>(1);
    tokio::spawn(async move {
        let _slot = slot;
        let forwarding = async {
            let mut since = Instant::now();
            while let Some(sample) = next_sample(&mut events, &node, since).await {
                since = Instant::now();
                let text = serde_json::to_string(&sample).unwrap_or_default() + "\n";
                if lines.send(text).await.is_err() {
                    return;
                }
            }
        };
        // The margin lets the last sample complete.
        tokio::select! {
            () = forwarding => {}
            () = lines.closed() => {}
            () = sleep(duration + INTERVAL / 2) => {}
        }
    });
    Ok(respond(output))
}

/// Collects events for an interval, after a previous one that ended at `since`. `None` if the trace has ended.
async fn next_sample(events: &mut TraceEvents, node: &str, since: Instant) -> Option<TopicSample> {
    let end = Instant::now() + INTERVAL;
    let mut topics = BTreeMap::<String, (u64, Arc<TraceEvent>)>::new();
    let mut missed = 0;
    while Instant::now() < end {
        let Ok(event) = timeout_at(end, events.recv()).await else {
            break;
        };
        let event = event?;
        missed += event.missed;
        let Some(topic) = &event.topic else {
            continue;
        };
        if let Some((count, last)) = topics.get_mut(topic.as_str()) {
            *count += 1;
            *last = Arc::clone(&event);
        } else if topics.len() < TOPICS_MAX {
            topics.insert(topic.as_str().to_owned(), (1, Arc::clone(&event)));
        } else {
            missed += 1;
        }
    }
    let topics = topics
        .into_iter()
        .filter_map(|(topic, (count, last))| TopicActivity::new(topic, count, &last));
    Some(TopicSample {
        node: node.to_owned(),
        time: time::text(time::now()),
        interval_ms: u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX),
        missed: missed + events.take_dropped(),
        topics: topics.collect(),
    })
}
