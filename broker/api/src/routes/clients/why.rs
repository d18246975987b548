//! Client diagnostics: the current state and recent problems.

mod state;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, Cause, ClientView, Diagnostic, SubscriptionFilter};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{IntoParams, PartialSchema, ToSchema};
use wire_message::{FilterTarget, TopicName, TopicRef};

use self::state::ClientFact;
use super::find;
use super::presence::PresenceView;
use super::refusals::{self, Refusal};
use super::subscriptions::subscriptions;
use crate::request::{
    ErrorCode, PageSpec, Parameters, PathParams, Problem, gather, run_blocking, time,
};

/// Filters of the diagnostics.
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
    /// The same with codes and arguments
    state: Vec<ClientFact>,
    /// Its current or last connection. Unless it is an enrolled device, it is forgotten after 1024 further disconnects on its shard
    presence: Option<PresenceView>,
    /// Recent problems, the newest first
    troubles: Vec<DiagnosticView>,
    /// Recent failed connection attempts with this client ID or user name, or from this IP address, the newest first
    refusals: Vec<Refusal>,
}

/// A problem of a client, possibly repeated
#[derive(Serialize, ToSchema)]
#[schema(as = Trouble)]
pub(crate) struct DiagnosticView {
    /// Its effect: `delay`, `denial`, `disconnect` or `drop`
    kind: &'static str,
    /// Machine-readable cause, such as `queue_full`
    cause: TroubleCause,
    /// The limit that caused it, usually a configuration key
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<&'static str>,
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

/// The name of a [`Cause`], with a schema that lists all names.
#[derive(Serialize)]
struct TroubleCause(&'static str);

impl ToSchema for TroubleCause {}

impl PartialSchema for TroubleCause {
    fn schema() -> RefOr<Schema> {
        let names = Cause::ALL.iter().copied().map(Cause::name);
        ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(names))
            .into()
    }
}

impl From<Diagnostic> for DiagnosticView {
    fn from(diagnostic: Diagnostic) -> Self {
        let about = diagnostic.about.unwrap_or_else(|| diagnostic.cause.about());
        let reason = diagnostic.reason.map(|it| format!("{it:?}"));
        let message = match diagnostic.violation.or(reason) {
            Some(detail) => format!("{about}: {detail}"),
            None => about.to_owned(),
        };
        let message = match diagnostic.limit {
            Some(limit) => format!("{message} (limit: {limit})"),
            None => message,
        };
        Self {
            kind: diagnostic.cause.kind(),
            cause: TroubleCause(diagnostic.cause.name()),
            limit: diagnostic.limit,
            message,
            topic: diagnostic.topic,
            reason_code: diagnostic.reason.map(wire_mqtt::ReasonCode::byte),
            times: diagnostic.times,
            first_at: time::text(diagnostic.first),
            last_at: time::text(diagnostic.last),
        }
    }
}

/// Whether a diagnostic is relevant to a topic. One without a topic always is.
fn concerns(diagnostic: &Diagnostic, topic: TopicRef<'_>) -> bool {
    diagnostic.topic.as_deref().is_none_or(|about| {
        let filter = FilterTarget::parse(about);
        about == topic.as_str() || filter.is_ok_and(|it| it.filter().matches(topic))
    })
}

/// Collects a client's diagnostics from all shards, because connection attempts can fail on any of them.
async fn diagnostics(
    broker: &BrokerHandle,
    client: &str,
    mount: &str,
) -> Result<Vec<Diagnostic>, Problem> {
    let mut all = Vec::new();
    for shard in broker.shards() {
        let request = AdminQuery::Diagnostics(client.into());
        let Some(AdminReply::Diagnostics(found)) = broker.query_shard(shard, request).await else {
            return Err(Problem::shard_timeout());
        };
        all.extend(found);
    }
    for diagnostic in &mut all {
        let own = diagnostic
            .topic
            .as_deref()
            .and_then(|it| it.strip_prefix(mount));
        if let Some(own) = own.map(Into::into) {
            diagnostic.topic = Some(own);
        }
    }
    all.sort_by_key(|diagnostic| core::cmp::Reverse(diagnostic.last));
    Ok(all)
}

/// What this node has last seen of a client. The other diagnostics remain useful if this is unreadable.
async fn presence(broker: &BrokerHandle, client: &str) -> Option<PresenceView> {
    let mut found = broker.local_presence(&[client.into()]).await.ok()?;
    let (client, presence) = found.pop_first()?;
    let users = broker.stored_users();
    let user = run_blocking(move || Ok(users.find(&client).ok().flatten())).await;
    let mut view = PresenceView::from(presence);
    // Other clients are not sampled, so a ping would pass for a publish.
    if !user.ok()?.is_some_and(|it| it.password.is_for_device()) {
        view.last_publish_at = None;
    }
    Some(view)
}

declare!(why: access = Viewer, scope = Connections, cluster = Gather(Why), head = Some(Gather(Why)));
/// Diagnose a client: show its state and its recent drops, denials and disconnects
///
/// The broker keeps the last few problems of each client in memory. When many clients have problems at once, their entries may displace
/// each other. An IP address in place of the client ID finds failed handshakes too.
#[utoipa::path(get, path = "/clients/{clientid}/why", tag = "Clients", params(("clientid" = String, Path,), WhyQuery), responses((status = 200, body = Why)))]
pub(crate) async fn why(
    broker: BrokerHandle,
    PathParams(client): PathParams,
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
    let everything = PageSpec::everything();
    let request = gather(
        &broker,
        everything,
        filter,
        AdminQuery::Subscriptions,
        subscriptions,
    );
    let (subscribed, _) = request.await?;
    let mount = view.as_ref().map_or("", |view| &view.mountpoint);
    let mut diagnostics = diagnostics(&broker, &client, mount).await?;
    if let Some(topic) = topic {
        diagnostics.retain(|diagnostic| concerns(diagnostic, topic));
    }
    let refusals = refusals::recent(&broker, Some(&client)).await?;
    let facts = state::facts(view.as_ref(), &subscribed, topic);
    Ok(Json(Why {
        now: facts.iter().map(|fact| fact.message.clone()).collect(),
        state: facts,
        node: view.is_some().then(|| broker.node().name),
        presence: presence(&broker, &client).await,
        refusals,
        clientid: client,
        troubles: diagnostics.into_iter().map(DiagnosticView::from).collect(),
    }))
}
