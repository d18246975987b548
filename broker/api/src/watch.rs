//! Watching a client: its packets as they come and go, for as long as somebody reads.

mod seen;

use core::convert::Infallible;
use core::net::IpAddr;
use core::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use broker_control::{Desk, Sights};
use futures_lite::stream;
use serde::Deserialize;
use shard_engine::Watched;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use utoipa::IntoParams;

use self::seen::SeenPacket;
pub use self::seen::packet_line;
pub(crate) use self::seen::{PayloadForm, packets};
use crate::guard::Door;
use crate::input::Parameters;
use crate::keys::{Opened, Role};
use crate::places::Place;
use crate::problem::{ErrorCode, Problem};
use crate::traces::filter;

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
    State(desk): State<Desk>,
    Extension(door): Extension<Door>,
    Extension(asker): Extension<Opened>,
    Parameters(query): Parameters<WatchQuery>,
) -> Result<Response, Problem> {
    let watched = match (query.clientid, query.ip_address, query.topic) {
        (Some(client), None, None) => Watched::Client(client.into()),
        (None, Some(address), None) => Watched::Address(address),
        (None, None, Some(topic)) => Watched::Topic(filter(&topic)?),
        _ => {
            let message = "exactly one of `clientid`, `ip_address` and `topic` is required";
            return Err(Problem::bad_request(message));
        }
    };
    let place = match asker.role {
        Role::Administrator => None,
        Role::Publisher | Role::Viewer => {
            let message = "the limit of concurrent watches for this role is reached";
            let refused = || Problem::new(ErrorCode::ServiceUnavailable, message);
            Some(door.places.take(&asker.name).ok_or_else(refused)?)
        }
    };
    let sights = desk.watch(watched).await.ok_or_else(|| {
        let message = "the limit of concurrent watches is reached";
        Problem::new(ErrorCode::ServiceUnavailable, message)
    })?;
    let duration = query.duration.unwrap_or(DURATION_S);
    let end = Instant::now() + Duration::from_secs(duration.into());
    let form = if query.payload {
        PayloadForm::Text
    } else {
        PayloadForm::Hidden
    };
    let lines = stream::unfold(tell(sights, place, end, form), |mut lines| async move {
        let told = lines.recv().await?;
        Some((Ok::<_, Infallible>(told), lines))
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((kind, Body::from_stream(lines)).into_response())
}

/// Puts what is seen into lines, until whoever reads them has gone or the time is over: then the place is free, also if he has
/// only stopped reading.
fn tell(
    mut sights: Sights,
    place: Option<Place>,
    end: Instant,
    form: PayloadForm,
) -> mpsc::Receiver<String> {
    let (lines, told) = mpsc::channel(1);
    tokio::spawn(async move {
        let _place = place;
        let telling = async {
            while let Some(sight) = sights.recv().await {
                let mut text = String::new();
                for packet in packets(&sight, form, PAYLOAD_BYTES) {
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
        let (eyes, sights) = Sights::channel();
        let end = Instant::now() + Duration::from_secs(5);
        let lines = tell(sights, None, end, PayloadForm::Hidden);
        sleep_until(end - Duration::from_secs(1)).await;
        assert!(!eyes.is_closed());
        sleep_until(end + Duration::from_secs(1)).await;
        assert!(eyes.is_closed());
        drop(lines);
    }
}
