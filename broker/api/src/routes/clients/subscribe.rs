//! Subscriptions that operators make and end for clients, which are not told.

use axum::Json;
use axum::http::StatusCode;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, AdminSubscription};
use shard_topics::{RetainHandling, Subscription};
use utoipa::ToSchema;
use wire_mqtt::ReasonCode;

use super::no_client;
use super::subscriptions::quality;
use crate::request::{Audited, Body, Named, Names, Problem};

/// A subscription to make for a client
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedSubscription)]
pub(crate) struct SubscribeRequest {
    /// Topic filter, without the listener's mount point
    topic: String,
    /// Requested QoS; in responses, the granted QoS
    #[serde(default)]
    #[schema(minimum = 0, maximum = 2)]
    qos: u8,
    /// No Local
    #[serde(default)]
    #[schema(minimum = 0, maximum = 1)]
    nl: u8,
    /// Retain As Published
    #[serde(default)]
    #[schema(minimum = 0, maximum = 1)]
    rap: u8,
    /// Retain Handling
    #[serde(default)]
    #[schema(minimum = 0, maximum = 2)]
    rh: u8,
}

impl Audited for SubscribeRequest {
    fn name(&self, names: &mut Names) {
        names.add(&self.topic);
    }
}

/// A subscription to remove from a client
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = UnwantedSubscription)]
pub(crate) struct UnsubscribeRequest {
    /// Topic filter, without the listener's mount point
    pub(crate) topic: String,
}

impl Audited for UnsubscribeRequest {
    fn name(&self, names: &mut Names) {
        names.add(&self.topic);
    }
}

/// What the client would be told, by whichever shard it lives on.
async fn told(
    broker: &BrokerHandle,
    query: impl Fn() -> AdminQuery,
) -> Result<ReasonCode, Problem> {
    for shard in broker.shards() {
        match broker.inquire(shard, query()).await {
            Some(AdminReply::Subscribed(Some(code))) => return Ok(code),
            Some(_) => {}
            None => return Err(Problem::silent_shard()),
        }
    }
    Err(no_client())
}

async fn make(
    broker: &BrokerHandle,
    client: &str,
    wanted: SubscribeRequest,
) -> Result<SubscribeRequest, Problem> {
    let flag = |name: &str, value: u8| match value {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Problem::bad_request(format!("`{name}` is neither 0 nor 1"))),
    };
    let subscription = Subscription {
        qos: quality(wanted.qos)?,
        no_local: flag("nl", wanted.nl)?,
        retain_as_published: flag("rap", wanted.rap)?,
        retain_handling: match wanted.rh {
            0 => RetainHandling::Always,
            1 => RetainHandling::IfNew,
            2 => RetainHandling::Never,
            _ => return Err(Problem::bad_request("`rh` must be 0, 1 or 2")),
        },
        ..Subscription::default()
    };
    let query = || {
        AdminQuery::Subscribe(Box::new(AdminSubscription {
            client: client.into(),
            filter: wanted.topic.as_str().into(),
            subscription,
        }))
    };
    let code = told(broker, query).await?;
    if code.is_error() {
        let (topic, code) = (&wanted.topic, code.byte());
        let message =
            format!("`{topic}`: the subscription is refused with reason code {code:#04x}");
        return Err(Problem::bad_request(message));
    }
    // What is granted is told by its number.
    Ok(SubscribeRequest {
        qos: code.byte(),
        ..wanted
    })
}

async fn end(broker: &BrokerHandle, client: &str, end: UnsubscribeRequest) -> Result<(), Problem> {
    let query = || AdminQuery::Unsubscribe(client.into(), end.topic.as_str().into());
    told(broker, query).await.map(drop)
}

/// Subscribe on behalf of a connected client
///
/// The subscription bypasses the ACL until a relevant rule changes or the client reconnects. The client is not notified.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = SubscribeRequest, responses((status = 200, body = SubscribeRequest)))]
pub(crate) async fn subscribe(
    broker: BrokerHandle,
    Named(client): Named,
    Body(wanted): Body<SubscribeRequest>,
) -> Result<Json<SubscribeRequest>, Problem> {
    make(&broker, &client, wanted).await.map(Json)
}

/// Make several subscriptions on behalf of a client, in order
///
/// If one fails, those before it remain.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [SubscribeRequest], responses((status = 200, body = [SubscribeRequest])))]
pub(crate) async fn subscribe_bulk(
    broker: BrokerHandle,
    Named(client): Named,
    Body(wanted): Body<Vec<SubscribeRequest>>,
) -> Result<Json<Vec<SubscribeRequest>>, Problem> {
    let mut made = Vec::with_capacity(wanted.len());
    for wanted in wanted {
        made.push(make(&broker, &client, wanted).await?);
    }
    Ok(Json(made))
}

/// Remove a subscription of a connected or offline client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = UnsubscribeRequest, responses((status = 204, description = "The \
 client no longer has the subscription")))]
pub(crate) async fn unsubscribe(
    broker: BrokerHandle,
    Named(client): Named,
    Body(unwanted): Body<UnsubscribeRequest>,
) -> Result<StatusCode, Problem> {
    end(&broker, &client, unwanted).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove several subscriptions of a client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [UnsubscribeRequest], responses((status = 204, description = "The \
 client no longer has the subscriptions")))]
pub(crate) async fn unsubscribe_bulk(
    broker: BrokerHandle,
    Named(client): Named,
    Body(unwanted): Body<Vec<UnsubscribeRequest>>,
) -> Result<StatusCode, Problem> {
    for one in unwanted {
        end(&broker, &client, one).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
