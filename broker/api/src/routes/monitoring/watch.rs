//! Watching a client: its packets as they come and go, for as long as somebody reads.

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

use self::packet::SeenPacket;
pub use self::packet::packet_line;
pub(crate) use self::packet::{PayloadForm, packets};
use super::traces::filter;
use crate::auth::{Role, WatchSlot};
use crate::request::{Parameters, Problem};
use crate::routes::context::Context;

/// Time after which an answer ends if nobody says otherwise, seconds.
const DURATION_S: u32 = 3600;

/// Bytes of a payload that are shown.
const PAYLOAD_BYTES: usize = 256;

/// Whom to watch, and how.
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
    /// Seconds after which the stream ends
    #[param(minimum = 1, default = 3600)]
    duration: Option<u32>,
}

/// Watch a client's packets live
///
/// The response is a stream with one JSON object per line for each packet sent or received. Keys with the role `viewer` can run four
/// watches at once.
#[utoipa::path(get, path = "/watch", tag = "Clients", params(WatchQuery), responses((status = 200, body = SeenPacket, content_type = "application/x-ndjson")))]
pub(crate) async fn watch(
    context: Context,
    Parameters(query): Parameters<WatchQuery>,
) -> Result<Response, Problem> {
    let watched = match (query.clientid, query.ip_address, query.topic) {
        (Some(client), None, None) => TraceTarget::Client(client.into()),
        (None, Some(address), None) => TraceTarget::Address(address),
        (None, None, Some(topic)) => TraceTarget::Topic(filter(&topic)?),
        _ => {
            let message = "exactly one of `clientid`, `ip_address` and `topic` is required";
            return Err(Problem::bad_request(message));
        }
    };
    let place = match context.caller.role {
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
    let events = context.broker.watch(watched).await.ok_or_else(|| {
        let message = "the limit of concurrent watches is reached";
        Problem::unavailable(message)
    })?;
    let duration = query.duration.unwrap_or(DURATION_S);
    let end = Instant::now() + Duration::from_secs(duration.into());
    let form = if query.payload {
        PayloadForm::Text
    } else {
        PayloadForm::Hidden
    };
    let lines = stream::unfold(tell(events, place, end, form), |mut lines| async move {
        let told = lines.recv().await?;
        Some((Ok::<_, Infallible>(told), lines))
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((kind, Body::from_stream(lines)).into_response())
}

/// Puts what is seen into lines, until whoever reads them has gone or the time is over: then the place is free, also if he has
/// only stopped reading.
fn tell(
    mut events: TraceEvents,
    place: Option<WatchSlot>,
    end: Instant,
    form: PayloadForm,
) -> mpsc::Receiver<String> {
    let (lines, told) = mpsc::channel(1);
    tokio::spawn(async move {
        let _place = place;
        let telling = async {
            while let Some(event) = events.recv().await {
                let mut text = String::new();
                for packet in packets(&event, form, PAYLOAD_BYTES) {
                    text += &serde_json::to_string(&packet).unwrap_or_default();
                    text.push('\n');
                }
                if lines.send(text).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = telling => {}
            () = lines.closed() => {}
            () = sleep_until(end) => {}
        }
    });
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_stops_reading_leaves_his_place_in_time() {
        let (sender, events) = TraceEvents::channel();
        let end = Instant::now() + Duration::from_secs(5);
        let lines = tell(events, None, end, PayloadForm::Hidden);
        sleep_until(end - Duration::from_secs(1)).await;
        assert!(!sender.is_closed());
        sleep_until(end + Duration::from_secs(1)).await;
        assert!(sender.is_closed());
        drop(lines);
    }
}
