//! Audit entries for client requests that were denied.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_control::DenialEvent;
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};
use utoipa::ToSchema;

use super::writer::Pending;
use super::{AuditRecord, Log};

/// A denial of a client's request, possibly repeated
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Denial {
    /// `connect`, `stay` (a connected client), `publish`, `subscribe`, `will`, `keep` (an existing subscription or will), or `more`
    /// (denials that were only counted)
    pub(crate) action: String,
    pub(crate) clientid: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) username: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) ip_address: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) listener: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) client_attrs: BTreeMap<String, String>,
    /// The requested topic or topic filter
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) topic: String,
    /// MQTT 5.0 reason code
    pub(crate) reason_code: u8,
    /// The rule and its line, the authenticator, or the ban
    pub(crate) reason: String,
    /// Number of occurrences
    pub(crate) times: u64,
    /// Number of distinct topics, capped at 100
    #[serde(default)]
    pub(crate) topics: usize,
    /// Unix time of the last occurrence, in milliseconds
    pub(crate) created_at: u64,
}

impl From<&DenialEvent> for Denial {
    fn from(event: &DenialEvent) -> Self {
        let attributes = event.attributes.iter();
        let attributes = attributes.map(|(name, text)| (name.to_owned(), text.to_owned()));
        Self {
            action: event.action.to_owned(),
            clientid: event.client.to_string(),
            username: event.username.to_string(),
            ip_address: event
                .address
                .map_or_else(String::new, |address| address.to_string()),
            listener: event.listener.to_string(),
            client_attrs: attributes.collect(),
            topic: event.topic.to_string(),
            reason_code: event.reason_code,
            reason: event.why.to_string(),
            times: event.times,
            topics: event.topics,
            created_at: event.at.0,
        }
    }
}

/// Queues each denial for the log until the channel closes.
pub(super) async fn forward(
    mut events: broadcast::Receiver<Arc<DenialEvent>>,
    queue: mpsc::Sender<Pending>,
) {
    loop {
        let event = match events.recv().await {
            Ok(event) => event,
            // The missed denials are still in the broker's log.
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        let pending = Pending {
            log: Log::Denials,
            entry: AuditRecord::Denial(Denial::from(&*event)),
            done: None,
        };
        // Fails only at shutdown.
        _ = queue.send(pending).await;
    }
}
