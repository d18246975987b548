//! Subscriptions that operators make and end for clients, which are not told.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use broker_control::Desk;
use serde::{Deserialize, Serialize};
use shard_engine::{Finding, Inquiry, SubscriptionWish};
use shard_topics::{RetainHandling, Subscription};
use utoipa::ToSchema;
use wire_mqtt::ReasonCode;

use crate::audit::{About, Names};
use crate::clients::no_client;
use crate::input::{Body, Named};
use crate::problem::Problem;
use crate::subscriptions::quality;

/// A subscription to make for a client
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = WantedSubscription)]
pub(crate) struct Wish {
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

impl About for Wish {
    fn name(&self, names: &mut Names) {
        names.add(&self.topic);
    }
}

/// A subscription to remove from a client
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = UnwantedSubscription)]
pub(crate) struct End {
    /// Topic filter, without the listener's mount point
    pub(crate) topic: String,
}

impl About for End {
    fn name(&self, names: &mut Names) {
        names.add(&self.topic);
    }
}

/// What the client would be told, by whichever shard it lives on.
async fn told(desk: &Desk, inquiry: impl Fn() -> Inquiry) -> Result<ReasonCode, Problem> {
    for shard in desk.shards() {
        match desk.inquire(shard, inquiry()).await {
            Some(Finding::Subscribed(Some(code))) => return Ok(code),
            Some(_) => {}
            None => return Err(Problem::silent_shard()),
        }
    }
    Err(no_client())
}

async fn make(desk: &Desk, client: &str, wish: Wish) -> Result<Wish, Problem> {
    let flag = |name: &str, value: u8| match value {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Problem::bad_request(format!("`{name}` is neither 0 nor 1"))),
    };
    let subscription = Subscription {
        qos: quality(wish.qos)?,
        no_local: flag("nl", wish.nl)?,
        retain_as_published: flag("rap", wish.rap)?,
        retain_handling: match wish.rh {
            0 => RetainHandling::Always,
            1 => RetainHandling::IfNew,
            2 => RetainHandling::Never,
            _ => return Err(Problem::bad_request("`rh` must be 0, 1 or 2")),
        },
        ..Subscription::default()
    };
    let inquiry = || {
        Inquiry::Subscribe(Box::new(SubscriptionWish {
            client: client.into(),
            filter: wish.topic.as_str().into(),
            subscription,
        }))
    };
    let code = told(desk, inquiry).await?;
    if code.is_error() {
        let (topic, code) = (&wish.topic, code.byte());
        let message =
            format!("`{topic}`: the subscription is refused with reason code {code:#04x}");
        return Err(Problem::bad_request(message));
    }
    // What is granted is told by its number.
    Ok(Wish {
        qos: code.byte(),
        ..wish
    })
}

async fn end(desk: &Desk, client: &str, end: End) -> Result<(), Problem> {
    let inquiry = || Inquiry::Unsubscribe(client.into(), end.topic.as_str().into());
    told(desk, inquiry).await.map(drop)
}

/// Subscribe on behalf of a connected client
///
/// The subscription bypasses the ACL until a relevant rule changes or the client reconnects. The client is not notified.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = Wish, responses((status = 200, body = Wish)))]
pub(crate) async fn subscribe(
    State(desk): State<Desk>,
    Named(client): Named,
    Body(wish): Body<Wish>,
) -> Result<Json<Wish>, Problem> {
    make(&desk, &client, wish).await.map(Json)
}

/// Make several subscriptions on behalf of a client, in order
///
/// If one fails, those before it remain.
#[utoipa::path(post, path = "/clients/{clientid}/subscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [Wish], responses((status = 200, body = [Wish])))]
pub(crate) async fn subscribe_bulk(
    State(desk): State<Desk>,
    Named(client): Named,
    Body(wishes): Body<Vec<Wish>>,
) -> Result<Json<Vec<Wish>>, Problem> {
    let mut made = Vec::with_capacity(wishes.len());
    for wish in wishes {
        made.push(make(&desk, &client, wish).await?);
    }
    Ok(Json(made))
}

/// Remove a subscription of a connected or offline client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe", tag = "Clients", params(("clientid" = String, Path,)), request_body = End, responses((status = 204, description = "The \
 client no longer has the subscription")))]
pub(crate) async fn unsubscribe(
    State(desk): State<Desk>,
    Named(client): Named,
    Body(unwanted): Body<End>,
) -> Result<StatusCode, Problem> {
    end(&desk, &client, unwanted).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove several subscriptions of a client
#[utoipa::path(post, path = "/clients/{clientid}/unsubscribe/bulk", tag = "Clients", params(("clientid" = String, Path,)), request_body = [End], responses((status = 204, description = "The \
 client no longer has the subscriptions")))]
pub(crate) async fn unsubscribe_bulk(
    State(desk): State<Desk>,
    Named(client): Named,
    Body(unwanted): Body<Vec<End>>,
) -> Result<StatusCode, Problem> {
    for one in unwanted {
        end(&desk, &client, one).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
