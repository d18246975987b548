//! Why something did not go as expected for a client: what is so now, and what went wrong lately.

mod present;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, ClientView, Diagnostic, SubscriptionFilter};
use utoipa::{IntoParams, ToSchema};
use wire_message::{FilterTarget, TopicName, TopicRef};

use super::find;
use super::subscriptions::subscriptions;
use crate::request::{ErrorCode, Named, Parameters, Problem, Span, gather, time};

/// What is to be explained.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct WhyQuery {
    /// Only what concerns this topic, without the listener's mount point
    topic: Option<String>,
}

/// The diagnostics of a client
#[derive(Serialize, ToSchema)]
pub(crate) struct Why {
    clientid: String,
    /// The node that has the client's session; missing if it has none
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    /// The client's current state, in sentences
    now: Vec<String>,
    /// Recent problems, the newest first
    troubles: Vec<DiagnosticView>,
}

/// A problem of a client, possibly repeated
#[derive(Serialize, ToSchema)]
#[schema(as = Trouble)]
pub(crate) struct DiagnosticView {
    /// Its effect: `delay`, `denial`, `disconnect` or `drop`
    kind: &'static str,
    /// Machine-readable cause, such as `queue_full`
    cause: &'static str,
    /// Human-readable description
    message: String,
    /// The affected topic or topic filter
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<Box<str>>,
    /// MQTT 5.0 reason code, if it adds information
    #[serde(skip_serializing_if = "Option::is_none")]
    reason_code: Option<u8>,
    /// Number of occurrences
    times: u64,
    first_at: String,
    last_at: String,
}

impl From<Diagnostic> for DiagnosticView {
    fn from(trouble: Diagnostic) -> Self {
        let about = trouble.cause.about();
        let message = match trouble.reason {
            Some(reason) => format!("{about}: {reason:?}"),
            None => about.to_owned(),
        };
        let message = match trouble.limit {
            Some(limit) => format!("{message} (limit: {limit})"),
            None => message,
        };
        Self {
            kind: trouble.cause.kind(),
            cause: trouble.cause.name(),
            message,
            topic: trouble.topic,
            reason_code: trouble.reason.map(wire_mqtt::ReasonCode::byte),
            times: trouble.times,
            first_at: time::text(trouble.first),
            last_at: time::text(trouble.last),
        }
    }
}

/// Whether a trouble may have to do with a topic. Those about a client as a whole have to do with all.
fn concerns(trouble: &Diagnostic, topic: TopicRef<'_>) -> bool {
    trouble.topic.as_deref().is_none_or(|about| {
        let filter = FilterTarget::parse(about);
        about == topic.as_str() || filter.is_ok_and(|it| it.filter().matches(topic))
    })
}

/// What went wrong for a client on any shard: it lives on one, but may have knocked at others.
async fn troubles(
    broker: &BrokerHandle,
    client: &str,
    mount: &str,
) -> Result<Vec<Diagnostic>, Problem> {
    let mut all = Vec::new();
    for shard in broker.shards() {
        let asked = AdminQuery::Troubles(client.into());
        let Some(AdminReply::Troubles(found)) = broker.inquire(shard, asked).await else {
            return Err(Problem::silent_shard());
        };
        all.extend(found);
    }
    for trouble in &mut all {
        let own = trouble
            .topic
            .as_deref()
            .and_then(|it| it.strip_prefix(mount));
        if let Some(own) = own.map(Into::into) {
            trouble.topic = Some(own);
        }
    }
    all.sort_by_key(|trouble| core::cmp::Reverse(trouble.last));
    Ok(all)
}

/// Diagnose a client: show its state and its recent drops, denials and disconnects
///
/// The broker keeps the last few problems of each client in memory. When many clients have problems at once, their entries may displace
/// each other.
#[utoipa::path(get, path = "/clients/{clientid}/why", tag = "Clients", params(("clientid" = String, Path,), WhyQuery), responses((status = 200, body = Why)))]
pub(crate) async fn why(
    broker: BrokerHandle,
    Named(client): Named,
    Parameters(query): Parameters<WhyQuery>,
) -> Result<Json<Why>, Problem> {
    let wrong = |_| Problem::bad_request("`topic` is not a valid topic name");
    let topic = query.topic.as_deref().map(TopicName::try_from);
    let topic = topic.transpose().map_err(wrong)?;
    let topic = topic.as_ref().map(TopicName::as_ref);
    let view: Option<ClientView> = match find(&broker, &client).await {
        Ok(view) => Some(view),
        Err(problem) if problem.code == ErrorCode::ClientidNotFound => None,
        Err(problem) => return Err(problem),
    };
    let filter = SubscriptionFilter {
        client: Some(client.as_str().into()),
        ..SubscriptionFilter::default()
    };
    let everything = Span::everything();
    let asked = gather(
        &broker,
        everything,
        filter,
        AdminQuery::Subscriptions,
        subscriptions,
    );
    let (subscribed, _) = asked.await?;
    let mount = view.as_ref().map_or("", |view| &view.mountpoint);
    let mut troubles = troubles(&broker, &client, mount).await?;
    if let Some(topic) = topic {
        troubles.retain(|trouble| concerns(trouble, topic));
    }
    Ok(Json(Why {
        now: present::sentences(view.as_ref(), &subscribed, topic),
        node: view.is_some().then(|| broker.node().name),
        clientid: client,
        troubles: troubles.into_iter().map(DiagnosticView::from).collect(),
    }))
}
