//! The queued and in-flight messages of a client.

use core::fmt;
use core::str::FromStr;

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{MessageView, MessagesOf};
use store_model::{EntryKey, Number};
use utoipa::{IntoParams, ToSchema};

use super::stored::{self, SessionReader};
use crate::request::{PageMeta, PageSpec, Parameters, PathParams, Problem, time};

/// Payload bytes shown per message. Longer payloads are truncated.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// Pagination parameters and the payload option.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct MessagesQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Rows per page; no more than 256 are returned
    #[param(minimum = 1, maximum = 10_000, default = 256)]
    limit: Option<usize>,
    /// `base64` to include payloads
    payload: Option<String>,
}

/// A position in a session's messages, which begin in memory and continue on disk.
#[derive(Clone, Copy, Default)]
struct Cursor {
    /// The offset in memory.
    skip: usize,
    /// The priority and number of the last entry read from disk.
    after: Option<(u8, Number)>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.after {
            Some((priority, Number(number))) => write!(f, "{priority}-{number}"),
            None => write!(f, "{}", self.skip),
        }
    }
}

impl FromStr for Cursor {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let parse = || {
            let (skip, after) = match text.split_once('-') {
                Some((priority, number)) => (
                    0,
                    Some((priority.parse().ok()?, Number(number.parse().ok()?))),
                ),
                None => (text.parse().ok()?, None),
            };
            Some(Self { skip, after })
        };
        parse().ok_or_else(|| Problem::bad_request("`cursor` is invalid"))
    }
}

/// A queued or in-flight message
#[derive(Serialize, ToSchema)]
pub(crate) struct ClientMessage {
    /// Including the listener's mount point
    topic: String,
    /// QoS of the delivery
    qos: u8,
    /// Payload size in bytes
    payload_size: usize,
    publish_at: String,
    /// Missing if it does not expire
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_at: Option<String>,
    /// The first 16 kilobytes, base64-encoded, if requested. Missing for an in-flight message that is not kept for resending
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
}

/// The next messages of a client
#[derive(Serialize, ToSchema)]
pub(crate) struct ClientMessages {
    /// In delivery order; at most 256
    data: Vec<ClientMessage>,
    meta: PageMeta,
}

impl ClientMessage {
    fn new(view: MessageView, has_payload: bool) -> Self {
        let shown = view.payload_bytes.min(PAYLOAD_BYTES_MAX);
        let message = view.message.filter(|_| has_payload);
        Self {
            topic: view.topic,
            qos: view.qos.bits(),
            payload_size: view.payload_bytes,
            publish_at: time::text(view.since),
            expire_at: view.until.map(time::text),
            payload: message.map(|it| STANDARD.encode(&it.payload()[..shown])),
        }
    }
}

/// Reads a page of a client's in-flight messages if `are_sent`, otherwise of its queued ones.
async fn read(
    broker: &BrokerHandle,
    client: &str,
    query: &MessagesQuery,
    are_sent: bool,
) -> Result<Json<ClientMessages>, Problem> {
    let limit = query.limit.unwrap_or(usize::MAX).min(ADMIN_ROWS_MAX);
    let paging = PageSpec::<Cursor>::new(query.cursor.as_deref(), None, Some(limit))?;
    let Cursor { skip, after } = paging.from;
    let wanted = MessagesOf {
        client: client.into(),
        are_sent,
        skip,
        rows_max: if after.is_some() { 0 } else { limit },
    };
    let (shard, page) = stored::locate(broker, wanted).await?;
    let mut rows = page.rows;
    let stored = page.stored.filter(|_| page.is_paged || after.is_some());
    let next = if rows.len() == limit {
        let skip = skip.saturating_add(limit);
        (page.has_more || page.is_paged).then_some(Cursor { skip, after: None })
    } else if let Some(session) = stored {
        let after = after.map(|(priority, number)| EntryKey {
            session,
            priority,
            number,
        });
        let reader = SessionReader {
            broker,
            shard,
            session,
        };
        let last = reader
            .fill(&mut rows, limit, after.or(page.after), are_sent)
            .await?;
        last.map(|key| Cursor {
            skip: 0,
            after: Some((key.priority, key.number)),
        })
    } else {
        None
    };
    let has_payload = query.payload.as_deref() == Some("base64");
    let row = |view| ClientMessage::new(view, has_payload);
    Ok(Json(ClientMessages {
        data: rows.into_iter().map(row).collect(),
        meta: paging.meta(next),
    }))
}

declare!(list_queued: access = Viewer, scope = Connections, cluster = Owner);
/// List the next messages in a client's queue
///
/// Messages on disk are included. Pages may skip or repeat messages while the client consumes its queue.
#[utoipa::path(get, path = "/clients/{clientid}/mqueue_messages", operation_id = "list_waiting", tag = "Clients", params(("clientid" = String, Path,), MessagesQuery), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_queued(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Parameters(query): Parameters<MessagesQuery>,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &client, &query, false).await
}

declare!(list_inflight: access = Viewer, scope = Connections, cluster = Owner);
/// List a client's in-flight messages: sent and not yet acknowledged
#[utoipa::path(get, path = "/clients/{clientid}/inflight_messages", tag = "Clients", params(("clientid" = String, Path,), MessagesQuery), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_inflight(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Parameters(query): Parameters<MessagesQuery>,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &client, &query, true).await
}
