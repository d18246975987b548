//! When a client was last seen, as the API shows it.

use broker_control::{OfflineSession, Presence};
use serde::Serialize;
use shard_engine::Cause;
use store_model::UnixMillis;
use utoipa::ToSchema;

use crate::request::time;

/// A client's current or last connection
#[derive(Serialize, ToSchema)]
#[schema(as = Presence)]
pub(crate) struct PresenceView {
    connected: bool,
    /// The node that has or had its session
    node: String,
    /// Null if only the session of a device is known, because the node that saw it was replaced
    ip_address: Option<String>,
    /// Null in the same case
    connected_at: Option<String>,
    /// When the connection ended, or else was last known to be open
    last_seen_at: String,
    /// Only for enrolled devices. It is sampled, and can be 10 seconds late, or more on a node with over 50000 connections
    pub(super) last_publish_at: Option<String>,
    /// Why the connection ended, as in the disconnect event, or `unknown`
    reason: Option<Box<str>>,
    /// The same as a sentence
    reason_message: Option<&'static str>,
}

impl From<Presence> for PresenceView {
    fn from(presence: Presence) -> Self {
        let (last, text) = (presence.last, |millis| time::text(UnixMillis(millis)));
        let reason = (!presence.is_connected).then(|| last.reason.unwrap_or("unknown".into()));
        Self {
            connected: presence.is_connected,
            node: presence.node,
            ip_address: Some(last.address.to_string()),
            connected_at: Some(text(last.connected_at)),
            last_seen_at: text(last.seen_at),
            last_publish_at: last.published_at.map(text),
            reason_message: reason.as_deref().map(describe),
            reason,
        }
    }
}

impl From<OfflineSession> for PresenceView {
    fn from(session: OfflineSession) -> Self {
        Self {
            connected: false,
            node: session.node,
            ip_address: None,
            connected_at: None,
            last_seen_at: time::text(UnixMillis(session.disconnected_at)),
            last_publish_at: None,
            reason: Some("unknown".into()),
            reason_message: Some(describe("unknown")),
        }
    }
}

fn describe(reason: &str) -> &'static str {
    match reason {
        "normal" => "The client sent DISCONNECT",
        "server_shutting_down" => "The broker was shut down",
        "evacuated" => "The client was told to use another node",
        // Only the diagnosis knows whether the disk or a lost majority was the cause.
        "quota_exceeded" => "The broker could not store the client's request",
        _ => Cause::ALL.iter().find(|it| it.name() == reason).map_or(
            "The end of the connection was not recorded, for example because the broker crashed",
            |cause| cause.about(),
        ),
    }
}
