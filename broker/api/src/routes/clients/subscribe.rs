//! Subscribing and unsubscribing on behalf of a client, which is not notified.

use axum::Json;
use axum::http::StatusCode;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, AdminSubscription};
use shard_topics::{RetainHandling, Subscription};
use utoipa::ToSchema;
use wire_message::check_lenient_text;
use wire_mqtt::ReasonCode;

use super::stored::offline_record;
use super::subscriptions::parse_qos;
use super::{find, no_client};
use crate::request::lenient::scalar;
use crate::request::{AuditNames, Audited, Body, PathParams, Problem};
use crate::routes::access::tester::subscription_denial;

/// A subscription to make for a client
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedSubscription)]
pub(crate) struct SubscribeRequest {
    /// Topic filter, without the listener's mount point
    pub(super) topic: String,
    /// Requested QoS; in responses, the granted QoS
    #[serde(default, deserialize_with = "scalar")]
    #[schema(minimum = 0, maximum = 2)]
    qos: u8,
    /// No Local
    #[serde(default, deserialize_with = "scalar")]
    #[schema(minimum = 0, maximum = 1)]
    nl: u8,
    /// Retain As Published
    #[serde(default, deserialize_with = "scalar")]
    #[schema(minimum = 0, maximum = 1)]
    rap: u8,
    /// Retain Handling
    #[serde(default, deserialize_with = "scalar")]
    #[schema(minimum = 0, maximum = 2)]
    rh: u8,
}

impl SubscribeRequest {
    pub(super) fn options(&self) -> Result<Subscription, Problem> {
        check_lenient_text(self.topic.as_bytes())
            .map_err(|error| Problem::bad_request(format!("`topic`: {error}")))?;
        let flag = |name: &str, value: u8| match value {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Problem::bad_request(format!("`{name}` is neither 0 nor 1"))),
        };
        Ok(Subscription {
            qos: parse_qos(self.qos)?,
            no_local: flag("nl", self.nl)?,
            retain_as_published: flag("rap", self.rap)?,
            retain_handling: match self.rh {
                0 => RetainHandling::Always,
                1 => RetainHandling::IfNew,
                2 => RetainHandling::Never,
                _ => return Err(Problem::bad_request("`rh` must be 0, 1 or 2")),
            },
            ..Subscription::default()
        })
    }
}

impl Audited for SubscribeRequest {
    fn audit(&self, names: &mut AuditNames) {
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
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.topic);
    }
}

/// Runs a query on the shard that has the client, and returns its reason code.
async fn reason_code(
    broker: &BrokerHandle,
    client: &str,
    query: impl Fn() -> AdminQuery,
) -> Result<ReasonCode, Problem> {
    for shard in broker.shards() {
        match broker.query_shard(shard, query()).await {
            // A deposed leader answers without a commit, but has unloaded the session by then.
            Some(AdminReply::Subscribed(Some(code))) => {
                return find(broker, client).await.map(|_| code);
            }
            Some(_) => {}
            None => return Err(Problem::shard_timeout()),
        }
    }
    Err(no_client())
}

async fn add_subscription(
    broker: &BrokerHandle,
    client: &str,
    request: SubscribeRequest,
) -> Result<SubscribeRequest, Problem> {
    let subscription = request.options()?;
    let view = find(broker, client).await?;
    let record = offline_record(broker, &view).await?.map(Box::new);
    let username = record.as_ref().and_then(|it| it.username.as_deref());
    let topic = request.topic.as_str();
    if view.expiry_s > 0
        && let Some(reason) =
            subscription_denial(broker, &view, username, (topic, request.qos)).await?
    {
        let message = format!(
            "`{topic}`: the ACL denies it, so a resumed session would lose its messages: {reason}"
        );
        return Err(Problem::bad_request(message));
    }
    let query = || {
        AdminQuery::Subscribe(Box::new(AdminSubscription {
            client: client.into(),
            record: record.clone(),
            filter: request.topic.as_str().into(),
            subscription,
        }))
    };
    let code = reason_code(broker, client, query).await?;
    if code.is_error() {
        let (topic, code) = (&request.topic, code.byte());
        let message =
            format!("`{topic}`: the subscription is refused with reason code {code:#04x}");
        return Err(Problem::bad_request(message));
    }
    // A successful reason code is the granted QoS.
    Ok(SubscribeRequest {
        qos: code.byte(),
        ..request
    })
}

async fn remove_subscription(
    broker: &BrokerHandle,
    client: &str,
    request: UnsubscribeRequest,
) -> Result<(), Problem> {
    let record = offline_record(broker, &find(broker, client).await?)
        .await?
        .map(Box::new);
    let query =
        || AdminQuery::Unsubscribe(client.into(), request.topic.as_str().into(), record.clone());
    reason_code(broker, client, query).await.map(drop)
}

declare!(subscribe: access = Administrator, scope = Connections, cluster = Owner);
/// Subscribe on behalf of a connected or offline client
///
/// For a persistent session, a filter that the ACL is known to deny is refused. Any other subscription bypasses the ACL until a
/// relevant rule changes or the client reconnects. The client is not notified.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = SubscribeRequest, responses((status = 200, body = SubscribeRequest)))]
pub(crate) async fn subscribe(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Body(request): Body<SubscribeRequest>,
) -> Result<Json<SubscribeRequest>, Problem> {
    add_subscription(&broker, &client, request).await.map(Json)
}

declare!(subscribe_bulk: access = Administrator, scope = Connections, cluster = Owner);
/// Make several subscriptions on behalf of a client, in order
///
/// If one fails, those before it remain.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [SubscribeRequest], responses((status = 200, body = [SubscribeRequest])))]
pub(crate) async fn subscribe_bulk(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Body(request): Body<Vec<SubscribeRequest>>,
) -> Result<Json<Vec<SubscribeRequest>>, Problem> {
    let mut granted = Vec::with_capacity(request.len());
    for item in request {
        granted.push(add_subscription(&broker, &client, item).await?);
    }
    Ok(Json(granted))
}

declare!(unsubscribe: access = Administrator, scope = Connections, cluster = Owner);
/// Remove a subscription of a connected or offline client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = UnsubscribeRequest, responses((status = 204, description = "The \
 client no longer has the subscription")))]
pub(crate) async fn unsubscribe(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Body(request): Body<UnsubscribeRequest>,
) -> Result<StatusCode, Problem> {
    remove_subscription(&broker, &client, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(unsubscribe_bulk: access = Administrator, scope = Connections, cluster = Owner);
/// Remove several subscriptions of a client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [UnsubscribeRequest], responses((status = 204, description = "The \
 client no longer has the subscriptions")))]
pub(crate) async fn unsubscribe_bulk(
    broker: BrokerHandle,
    PathParams(client): PathParams,
    Body(request): Body<Vec<UnsubscribeRequest>>,
) -> Result<StatusCode, Problem> {
    for one in request {
        remove_subscription(&broker, &client, one).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
