//! Publishing messages through the API.

mod message;

use axum::Json;
use axum::http::StatusCode;
use broker_control::{BrokerHandle, is_memory_critical};
use serde::Serialize;
use shard_engine::{AdminQuery, AdminReply, PublishRequest};
use utoipa::ToSchema;
use wire_message::{PublisherId, ShardId, TopicRef};
use wire_mqtt::ReasonCode;

pub(crate) use self::message::{
    Encoding, Message, TopicLimits, check_length, publish_request, publish_requests,
};
use crate::auth::{Namespace, Scope};
use crate::request::{Body, ErrorCode, Problem};
use crate::routes::context::Context;

/// Maximum number of messages per batch to a shard.
const BATCH_MAX: usize = 64;

/// The result of a publish
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct Published {
    /// The message's ID, as in the column `id` of rules and in the broker's log at level `debug`
    id: String,
    /// 16 if the message had no subscriber; only with `broker.emqx_compatibility`
    #[serde(skip_serializing_if = "Option::is_none")]
    reason_code: Option<u8>,
    /// `no_matching_subscribers` in that case
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'static str>,
}

declare!(publish: access = Publisher, scope = Publish, cluster = Local, audited = Publishes, admits_tenants = true);
/// Publish a message
///
/// Status 200 means that the broker has accepted the message, whether or not it has subscribers. With QoS 1 or 2, it is durable by then.
/// With `broker.emqx_compatibility`, a message without subscribers gets status 202.
#[utoipa::path(post, path = "/publish", tag = "Publish", request_body = Message, responses((status = 200, body = Published), (status = 202, body = Published)))]
pub(crate) async fn publish(
    broker: BrokerHandle,
    namespace: Namespace,
    Body(message): Body<Message>,
) -> Result<(StatusCode, Json<Published>), Problem> {
    let request = publish_request(message, TopicLimits::new(&broker).with_delay(&broker))?;
    let mut published = publish_all(&broker, &namespace, vec![request]).await?;
    let status = status_of(&published);
    Ok((
        status,
        Json(published.pop().ok_or_else(Problem::shard_timeout)?),
    ))
}

declare!(publish_bulk: access = Publisher, scope = Publish, cluster = Local, audited = Publishes, admits_tenants = true);
/// Publish several messages in order
///
/// If one of them is invalid, none is published. One that is invalid only after `rewrite` ends the request, and those before it are published.
#[utoipa::path(post, path = "/publish/bulk", tag = "Publish", request_body = [Message], responses((status = 200, body = [Published]), (status = 202, body = [Published])))]
pub(crate) async fn publish_bulk(
    broker: BrokerHandle,
    namespace: Namespace,
    Body(messages): Body<Vec<Message>>,
) -> Result<(StatusCode, Json<Vec<Published>>), Problem> {
    let requests = publish_requests(messages, TopicLimits::new(&broker).with_delay(&broker))?;
    let published = publish_all(&broker, &namespace, requests).await?;
    Ok((status_of(&published), Json(published)))
}

/// Refuses an import by a key that may not publish, because imported messages reach clients too.
pub(crate) fn check_import_scope(context: &Context) -> Result<(), Problem> {
    if context.caller.scopes.contains(Scope::Publish) {
        return Ok(());
    }
    let message = "importing messages also needs the scope `publish`";
    Err(Problem::new(ErrorCode::ApiKeyNotAllow, message))
}

fn status_of(published: &[Published]) -> StatusCode {
    if published.iter().any(|it| it.reason_code.is_some()) {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    }
}

/// Charges the tenant for the messages, and publishes them.
async fn publish_all(
    broker: &BrokerHandle,
    namespace: &Namespace,
    requests: Vec<PublishRequest>,
) -> Result<Vec<Published>, Problem> {
    let (count, bytes) = (requests.len(), requests.iter().map(size).sum());
    namespace.charge(broker, count, bytes).await?;
    publish_charged(broker, namespace, requests).await
}

/// Publishes all messages through one shard, which preserves their order and routes them to the others.
pub(super) async fn publish_charged(
    broker: &BrokerHandle,
    namespace: &Namespace,
    requests: Vec<PublishRequest>,
) -> Result<Vec<Published>, Problem> {
    let count = requests.len();
    let mut published = Vec::with_capacity(count);
    let mut requests = mounted(namespace, requests)?.into_iter().peekable();
    while requests.peek().is_some() {
        let batch: Vec<_> = requests.by_ref().take(BATCH_MAX).collect();
        let (batch_size, before) = (batch.len(), published.len());
        // Removing a retained message frees memory.
        if is_memory_critical() && !batch.iter().all(|it| it.retain && it.payload.is_empty()) {
            let message = format!(
                "memory is near `node.max_memory`: {before} of {count} messages were accepted"
            );
            return Err(Problem::unavailable(message));
        }
        published.extend(batch.iter().map(log_request));
        let reply = broker
            .query_shard(ShardId(0), AdminQuery::Publish(batch))
            .await;
        let (accepted, full) = match reply {
            Some(AdminReply::Published(accepted)) => (accepted, "the publish queue".to_owned()),
            Some(AdminReply::Unmatched(indexes)) => {
                for index in indexes {
                    let one = &mut published[before + index];
                    one.reason_code = Some(ReasonCode::NoMatchingSubscribers.byte());
                    one.message = Some("no_matching_subscribers");
                }
                continue;
            }
            Some(AdminReply::DelayRefused(accepted)) => {
                (accepted, "the store of delayed messages".to_owned())
            }
            Some(AdminReply::TopicRefused(accepted)) => {
                let accepted = before + accepted;
                return Err(Problem::bad_request(format!(
                    "`topic`: it is reserved or invalid after `rewrite` and `$delayed/`: {accepted} of {count} messages were accepted"
                )));
            }
            Some(AdminReply::QueueFull(accepted)) => {
                (accepted, "a queue that stores the topic".to_owned())
            }
            // The operator's names are not for a tenant.
            Some(AdminReply::BufferFull(accepted, _)) if namespace.tenant().is_some() => {
                (accepted, "a buffer".to_owned())
            }
            Some(AdminReply::BufferFull(accepted, name)) => {
                (accepted, format!("the buffer of `{name}`"))
            }
            Some(_) | None => {
                let message = format!(
                    "only {before} of {count} messages were stored in time; others may still be delivered"
                );
                return Err(Problem::unavailable(message));
            }
        };
        if accepted < batch_size {
            let accepted = before + accepted;
            let message = format!("{full} is full: {accepted} of {count} messages were accepted");
            return Err(Problem::unavailable(message));
        }
    }
    Ok(published)
}

/// The bytes that a tenant is charged for a message.
pub(crate) fn size(request: &PublishRequest) -> usize {
    request.topic.as_str().len() + request.properties.len() + request.payload.len()
}

/// The messages with the broker's topics.
fn mounted(
    namespace: &Namespace,
    mut requests: Vec<PublishRequest>,
) -> Result<Vec<PublishRequest>, Problem> {
    if namespace.tenant().is_some() {
        for request in &mut requests {
            let text = namespace.topic(request.topic.as_str());
            let topic = TopicRef::from_bytes_lenient(text.as_bytes()).map(TopicRef::to_owned);
            request.topic =
                topic.map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?;
        }
    }
    Ok(requests)
}

fn log_request(request: &PublishRequest) -> Published {
    let id = PublisherId::BROKER.message_id(request.serial.value());
    let (id, topic) = (format!("{id:032X}"), request.topic.as_str());
    tracing::debug!(
        code = "api_publish",
        id,
        topic,
        "Message published through the API"
    );
    Published {
        id,
        ..Published::default()
    }
}
