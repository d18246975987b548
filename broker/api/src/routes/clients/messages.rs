//! The queued and in-flight messages of a client.

use axum::Json;
use broker_control::BrokerHandle;
use serde::Serialize;
use shard_engine::{AdminQuery, AdminReply, MessageView, MessagesOf};
use utoipa::ToSchema;

use super::no_client;
use crate::request::{PathParams, Problem, time};

/// A queued or in-flight message, without its payload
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
}

/// The next messages of a client
#[derive(Serialize, ToSchema)]
pub(crate) struct ClientMessages {
    /// In delivery order; at most 256
    data: Vec<ClientMessage>,
}

impl From<MessageView> for ClientMessage {
    fn from(view: MessageView) -> Self {
        Self {
            topic: view.topic,
            qos: view.qos.bits(),
            payload_size: view.payload_bytes,
            publish_at: time::text(view.since),
            expire_at: view.until.map(time::text),
        }
    }
}

async fn read(
    broker: &BrokerHandle,
    client: &str,
    are_sent: bool,
) -> Result<Json<ClientMessages>, Problem> {
    for shard in broker.shards() {
        let client = client.into();
        let query = AdminQuery::Messages(MessagesOf { client, are_sent });
        match broker.query_shard(shard, query).await {
            Some(AdminReply::Messages(Some(messages))) => {
                let data = messages.into_iter().map(ClientMessage::from).collect();
                return Ok(Json(ClientMessages { data }));
            }
            Some(_) => {}
            None => return Err(Problem::shard_timeout()),
        }
    }
    Err(no_client())
}

/// List the next messages in a client's queue
///
/// Messages on disk for an offline client are counted in `mqueue_len`, but not listed.
#[utoipa::path(get, path = "/clients/{clientid}/mqueue_messages", operation_id = "list_waiting", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_queued(
    broker: BrokerHandle,
    PathParams(client): PathParams,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &client, false).await
}

/// List a client's in-flight messages: sent and not yet acknowledged
#[utoipa::path(get, path = "/clients/{clientid}/inflight_messages", tag = "Clients", params(("clientid" = String, Path,)), responses((status = 200, body = ClientMessages)))]
pub(crate) async fn list_inflight(
    broker: BrokerHandle,
    PathParams(client): PathParams,
) -> Result<Json<ClientMessages>, Problem> {
    read(&broker, &client, true).await
}
