//! `/subscribe`: a subscription whose messages stream as an HTTP response.

use core::convert::Infallible;
use core::time::Duration;
use std::sync::LazyLock;

use axum::Extension;
use axum::response::Response;
use broker_control::HttpConnection;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::sleep;
use utoipa::IntoParams;
use wire_mqtt::RetainHandling;

use super::subscriber::{Incoming, ReceivedMessage, Subscriber, check_filter, parse_duration};
use crate::auth::{Namespace, WatchSlots};
use crate::request::{ErrorCode, Parameters, Problem};
use crate::routes::clients::subscriptions::parse_qos;
use crate::routes::context::Context;
use crate::routes::monitoring::watch::respond;

/// Maximum number of subscriptions. Further ones get 429.
const SUBSCRIPTIONS_MAX: usize = 16;
static SUBSCRIPTIONS: LazyLock<WatchSlots> = LazyLock::new(WatchSlots::default);

/// The filter and options of a subscription.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct SubscriptionQuery {
    /// Topic filter
    topic: String,
    /// Quality of service
    #[serde(default)]
    #[param(minimum = 0, maximum = 2)]
    qos: u8,
    /// Time after which the stream ends, such as `30s`; default: unlimited
    duration: Option<String>,
}

declare!(stream_subscription: access = Administrator, scope = Connections, cluster = Local, admits_tenants = true, audited = Exports);
/// Subscribe to a topic filter; only for administrators
///
/// The response begins once the subscription is in force on all nodes, and has one JSON object per line for each message. If the
/// broker ends the subscription, the last line is an error. The ACL does not apply.
#[utoipa::path(get, path = "/subscribe", tag = "Subscriptions", params(SubscriptionQuery), responses((status = 200, body = ReceivedMessage, content_type = "application/x-ndjson")))]
pub(crate) async fn stream_subscription(
    context: Context,
    namespace: Namespace,
    connection: Option<Extension<HttpConnection>>,
    Parameters(query): Parameters<SubscriptionQuery>,
) -> Result<Response, Problem> {
    check_filter("topic", &query.topic)?;
    let qos = parse_qos(query.qos)?;
    let duration = match &query.duration {
        Some(text) => parse_duration("duration", text)?.0,
        None => Duration::MAX,
    };
    let permit = SUBSCRIPTIONS.take_share(&context.caller, SUBSCRIPTIONS_MAX).ok_or_else(|| {
        let message = format!("{SUBSCRIPTIONS_MAX} subscriptions are open through the API, or a quarter of that for one tenant");
        Problem::new(ErrorCode::TooManyRequests, message)
    })?;
    let protection = connection.map(|it| it.protect());
    let subscriber = Subscriber::open(
        &context,
        &namespace,
        &query.topic,
        qos,
        RetainHandling::Always,
    )
    .await?;
    // A slow reader stalls the subscriber, and the limits of its session then apply.
    let (lines, output) = mpsc::channel(1);
    tokio::spawn(async move {
        let problem = tokio::select! {
            biased;
            () = lines.closed() => None,
            () = sleep(duration) => None,
            () = context.auth.revoked(&context.caller) => context.auth.reauthorize(&context.caller).err(),
            ended = forward(subscriber, &lines) => ended.err(),
        };
        drop((permit, protection));
        if let Some(problem) = problem {
            _ = lines.send(line(&problem)).await;
        }
    });
    Ok(respond(output))
}

async fn forward(
    mut subscriber: Subscriber,
    lines: &mpsc::Sender<String>,
) -> Result<Infallible, Problem> {
    loop {
        if let Incoming::Message(message) = subscriber.next().await? {
            // The caller notices a closed channel.
            _ = lines.send(line(&message)).await;
        }
    }
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default() + "\n"
}
