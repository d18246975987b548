//! The queued and in-flight messages of a client.

use core::fmt;
use core::str::FromStr;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{MessageView, MessagesOf};
use store_model::{EntryKey, Number};
use utoipa::{IntoParams, ToSchema};
use wire_message::ShardId;

use super::queue::{is_expired, message_id};
use super::stored::{self, SessionReader};
use crate::auth::Namespace;
use crate::request::{PageMeta, PageSpec, Parameters, Problem, time};
use crate::routes::context::ClientInPath;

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
pub(super) struct Cursor {
    /// The offset in memory.
    skip: usize,
    /// The priority and number of the last entry read from disk.
    after: Option<(u8, Number)>,
}

impl Cursor {
    /// Encrypts the number for a tenant, because a shard numbers the messages of all tenants. The reverse `rounds` decrypt it.
    fn encrypted(mut self, namespace: &Namespace, rounds: [u8; 4]) -> Self {
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        const HALF: u64 = 0xffff_ffff;
        if let (Some((_, Number(number))), Some(tenant)) = (&mut self.after, namespace.tenant()) {
            // A Feistel network.
            let (mut left, mut right) = (*number >> 32, *number & HALF);
            for round in rounds {
                (left, right) = (right, left ^ (KEY.hash_one((tenant, round, right)) & HALF));
            }
            *number = (right << 32) | left;
        }
        self
    }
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
    /// For a message of the API, the `id` that `/publish` or `/request` returned. Missing if `payload` is not available
    #[serde(skip_serializing_if = "Option::is_none")]
    msgid: Option<String>,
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
    fn new(view: MessageView, namespace: &Namespace, has_payload: bool) -> Self {
        let shown = view.payload_bytes.min(PAYLOAD_BYTES_MAX);
        let msgid = message_id(&view);
        let message = view.message.filter(|_| has_payload);
        Self {
            msgid,
            topic: namespace.own_topic(&view.topic).unwrap_or_default(),
            qos: view.qos.bits(),
            payload_size: view.payload_bytes,
            publish_at: time::text(view.since),
            expire_at: view.until.map(time::text),
            payload: message.map(|it| STANDARD.encode(&it.payload()[..shown])),
        }
    }
}

/// The shard of a session, a page of its in-flight or queued messages including expired ones, and the next position.
pub(super) async fn read_page(
    broker: &BrokerHandle,
    client: &str,
    Cursor { skip, after }: Cursor,
    limit: usize,
    are_sent: bool,
) -> Result<(ShardId, Vec<MessageView>, Option<Cursor>), Problem> {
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
    Ok((shard, rows, next))
}

/// Reads a page of a client's in-flight messages if `are_sent`, otherwise of its queued ones.
async fn read(
    broker: &BrokerHandle,
    namespace: &Namespace,
    client: &str,
    query: &MessagesQuery,
    are_sent: bool,
) -> Result<Json<ClientMessages>, Problem> {
    let limit = query.limit.unwrap_or(usize::MAX).min(ADMIN_ROWS_MAX);
    let paging = PageSpec::<Cursor>::new(query.cursor.as_deref(), None, Some(limit))?;
    let from = paging.from.encrypted(namespace, [4, 3, 2, 1]);
    let (_, mut rows, next) = read_page(broker, client, from, limit, are_sent).await?;
    rows.retain(|view| are_sent || !is_expired(view));
    // The receipts in a command's session also name subscribers outside of the tenant.
    rows.retain(|view| view.message.is_none() || namespace.own_topic(&view.topic).is_some());
    let has_payload = query.payload.as_deref() == Some("base64");
    let row = |view| ClientMessage::new(view, namespace, has_payload);
    Ok(Json(ClientMessages {
        data: rows.into_iter().map(row).collect(),
        meta: paging.meta(next.map(|it| it.encrypted(namespace, [1, 2, 3, 4]))),
    }))
}

declare!(list_queued: access = Viewer, scope = Connections, cluster = Owner, admits_tenants = true);
/// List the next messages in a client's queue
///
/// Messages on disk are included, and expired ones are not. Pages may skip or repeat messages while the client consumes its queue.
#[utoipa::path(get, path = "/clients/{clientid}/mqueue_messages", operation_id = "list_waiting", tag = "Clients", params(("clientid" = String, Path,), MessagesQuery), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_queued(
    broker: BrokerHandle,
    namespace: Namespace,
    ClientInPath(client): ClientInPath,
    Parameters(query): Parameters<MessagesQuery>,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &namespace, &client, &query, false).await
}

declare!(list_inflight: access = Viewer, scope = Connections, cluster = Owner, admits_tenants = true);
/// List a client's in-flight messages: sent and not yet acknowledged
#[utoipa::path(get, path = "/clients/{clientid}/inflight_messages", tag = "Clients", params(("clientid" = String, Path,), MessagesQuery), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_inflight(
    broker: BrokerHandle,
    namespace: Namespace,
    ClientInPath(client): ClientInPath,
    Parameters(query): Parameters<MessagesQuery>,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &namespace, &client, &query, true).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_hides_its_number_only_from_a_tenant_and_reads_back() {
        let (plain, tenant) = ("3-77".parse::<Cursor>().unwrap(), Namespace::new(Some("a")));
        let hidden = plain.encrypted(&tenant, [1, 2, 3, 4]);
        assert_ne!(hidden.after, plain.after);
        assert_eq!(hidden.encrypted(&tenant, [4, 3, 2, 1]).after, plain.after);
        let shown = plain.encrypted(&Namespace::default(), [1, 2, 3, 4]);
        assert_eq!(shown.after, plain.after);
    }
}
