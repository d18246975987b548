//! `/watch`: a live stream of packets.

mod packet;

use core::convert::Infallible;
use core::net::IpAddr;
use core::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use broker_control::TraceEvents;
use futures_lite::stream;
use serde::Deserialize;
use shard_engine::TraceTarget;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use utoipa::IntoParams;

use self::packet::TracedPacket;
pub use self::packet::packet_line;
pub(crate) use self::packet::{PayloadEncoding, packets};
use super::traces::filter;
use crate::auth::{Role, WatchSlot};
use crate::request::{Parameters, Problem};
use crate::routes::context::Context;

/// Default duration of a stream.
pub(super) const DURATION_S: u32 = 3600;

/// Default number of payload bytes shown per packet.
const PAYLOAD_BYTES: usize = 256;

/// The target and options of a stream.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct WatchQuery {
    /// Client ID. One of this, `ip_address` and `topic` is required
    clientid: Option<String>,
    /// Watch all clients at this IP address
    #[param(value_type = Option<String>)]
    ip_address: Option<IpAddr>,
    /// Watch PUBLISH packets that match this topic filter, in both directions
    topic: Option<String>,
    /// Include the beginning of each payload
    #[serde(default)]
    payload: bool,
    /// The number of payload bytes to include. Only administrators get more than the default
    #[param(default = 256)]
    payload_limit: Option<usize>,
    /// Seconds after which the stream ends
    #[param(minimum = 1, default = 3600)]
    duration: Option<u32>,
}

declare!(watch: access = Viewer, scope = Monitoring, cluster = Lines, ends_on_revocation = true);
/// Watch a client's packets live
///
/// The response is a stream with one JSON object per line for each packet sent or received. Keys with the role `viewer` can run four
/// watches at once.
#[utoipa::path(get, path = "/watch", tag = "Clients", params(WatchQuery), responses((status = 200, body = TracedPacket, content_type = "application/x-ndjson")))]
pub(crate) async fn watch(
    context: Context,
    Parameters(query): Parameters<WatchQuery>,
) -> Result<Response, Problem> {
    let target = match (query.clientid, query.ip_address, query.topic) {
        (Some(client), None, None) => TraceTarget::Client(client.into()),
        (None, Some(address), None) => TraceTarget::Address(address),
        (None, None, Some(topic)) => TraceTarget::Topic(filter(&topic)?),
        _ => {
            let message = "exactly one of `clientid`, `ip_address` and `topic` is required";
            return Err(Problem::bad_request(message));
        }
    };
    let (events, slot) = subscribe(&context, target).await?;
    let duration = query.duration.unwrap_or(DURATION_S);
    let end = Instant::now() + Duration::from_secs(duration.into());
    let encoding = if query.payload {
        PayloadEncoding::Text
    } else {
        PayloadEncoding::Hidden
    };
    let is_allowed =
        |it: &usize| *it <= PAYLOAD_BYTES || context.caller.role == Role::Administrator;
    let bytes_max = query.payload_limit.filter(is_allowed);
    let payload = (encoding, bytes_max.unwrap_or(PAYLOAD_BYTES));
    Ok(respond(stream_lines(events, slot, end, payload)))
}

/// Starts a trace within the limits of the caller's role.
pub(super) async fn subscribe(
    context: &Context,
    target: TraceTarget,
) -> Result<(TraceEvents, Option<WatchSlot>), Problem> {
    let slot = match context.caller.role {
        Role::Administrator => None,
        Role::Publisher | Role::Viewer => {
            let message = "the limit of concurrent watches for this role is reached";
            let refused = || Problem::unavailable(message);
            Some(
                context
                    .auth
                    .watch_slots
                    .take(&context.caller.name)
                    .ok_or_else(refused)?,
            )
        }
    };
    let events = context.broker.trace(target).await.ok_or_else(|| {
        let message = "the limit of concurrent watches is reached";
        Problem::unavailable(message)
    })?;
    Ok((events, slot))
}

/// A response that streams JSON lines.
pub(crate) fn respond(lines: mpsc::Receiver<String>) -> Response {
    let lines = stream::unfold(lines, |mut lines| async move {
        let output = lines.recv().await?;
        Some((Ok::<_, Infallible>(output), lines))
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    (kind, Body::from_stream(lines)).into_response()
}

/// Streams events as JSON lines until the client disconnects or `end` is reached. The slot is then released, even if the client has
/// stopped reading.
fn stream_lines(
    mut events: TraceEvents,
    slot: Option<WatchSlot>,
    end: Instant,
    (encoding, bytes_max): (PayloadEncoding, usize),
) -> mpsc::Receiver<String> {
    let (lines, output) = mpsc::channel(1);
    tokio::spawn(async move {
        let _slot = slot;
        let forwarding = async {
            while let Some(event) = events.recv().await {
                let mut text = String::new();
                for packet in packets(&event, encoding, bytes_max) {
                    text += &serde_json::to_string(&packet).unwrap_or_default();
                    text.push('\n');
                }
                if lines.send(text).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = forwarding => {}
            () = lines.closed() => {}
            () = sleep_until(end) => {}
        }
    });
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stalled_reader_is_unsubscribed_at_the_deadline() {
        let (sender, events) = TraceEvents::channel();
        let end = Instant::now() + Duration::from_secs(5);
        let lines = stream_lines(events, None, end, (PayloadEncoding::Hidden, 0));
        sleep_until(end - Duration::from_secs(1)).await;
        assert!(!sender.is_closed());
        sleep_until(end + Duration::from_secs(1)).await;
        assert!(sender.is_closed());
        drop(lines);
    }
}
