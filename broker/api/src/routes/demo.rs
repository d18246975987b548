//! `/demo`: simulated devices with a rule, a flow and a stream.
//!
//! The rules and the stream are one change of the configuration. Each rule's `metadata.demo` marks it as part of the demo, and
//! names the node that runs the devices. They stop when no rule names their node, so any node of a cluster can remove the demo.

mod fleet;

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_config::stream_key;
use broker_control::BrokerHandle;
use broker_integration::Integration;
use serde::Serialize;
use serde_json::{Value, json};
use shard_engine::StreamCommand;
use utoipa::ToSchema;

pub(crate) use self::fleet::Fleet;
use super::documents::Documents;
use super::local_client;
use super::node::configs;
use super::streams::Kind;
use crate::request::{ErrorCode, Problem};

/// The stream, and the topics that the devices publish to.
const STREAM: &str = "demo_readings";
const READINGS: &str = "demo/fleet/+/reading";

/// A rule that republishes some of the readings.
struct DemoRule {
    id: &'static str,
    flow: Option<&'static str>,
    description: &'static str,
    select: &'static str,
    condition: &'static str,
    topic: &'static str,
}

const RULES: [DemoRule; 3] = [
    DemoRule {
        id: "demo_alerts_battery",
        flow: Some("demo_alerts"),
        description: "Demo: the battery is low",
        select: "payload.battery AS battery",
        condition: "payload.battery < 20",
        topic: "alerts/battery",
    },
    DemoRule {
        id: "demo_alerts_heat",
        flow: Some("demo_alerts"),
        description: "Demo: it is too warm",
        select: "payload.temperature AS temperature",
        condition: "payload.temperature > 28",
        topic: "alerts/heat",
    },
    DemoRule {
        id: "demo_fahrenheit",
        flow: None,
        description: "Demo: convert one sensor's readings",
        select: "round(payload.temperature * 1.8 + 32) AS fahrenheit",
        condition: "clientid = 'skein-demo-sensor-01'",
        topic: "fahrenheit",
    },
];

impl DemoRule {
    fn key(&self) -> String {
        format!("rule_engine.rules.{}", self.id)
    }

    fn document(&self, node: &str) -> Value {
        let (select, condition) = (self.select, self.condition);
        let arguments = json!({"topic": format!("demo/fleet/{}", self.topic), "payload": "${.}", "qos": 0, "retain": false});
        json!({
            "description": self.description,
            "sql": format!("SELECT clientid, {select}\nFROM \"{READINGS}\"\nWHERE {condition}"),
            "actions": [{"function": "republish", "args": arguments}],
            "metadata": {"demo": node, "flow": {"id": self.flow.unwrap_or(self.id)}},
        })
    }

    /// The node that runs the devices, if this rule exists and is part of the demo.
    fn node(&self, integration: &Integration) -> Option<String> {
        let catalog = integration.catalog();
        let node = catalog.rules.get(self.id)?.definition.metadata.get("demo");
        node?.as_str().map(str::to_owned)
    }
}

/// The state of the demo
#[derive(Serialize, ToSchema)]
pub(crate) struct DemoStatus {
    /// Whether any of its rules exists
    installed: bool,
    /// Its connected clients on this node. They don't return after a restart
    clients: usize,
    /// Why one of them is refused or denied
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

/// The configuration keys of the demo's rules that exist.
fn installed_keys(integration: &Integration) -> Vec<String> {
    let rules = RULES.iter().filter(|it| it.node(integration).is_some());
    rules.map(DemoRule::key).collect()
}

/// Whether the demo's stream is declared. Without the demo's rules, a stream of that name is the operator's.
fn has_own_stream(broker: &BrokerHandle, integration: &Integration) -> bool {
    let streams = broker.streams();
    !installed_keys(integration).is_empty()
        && streams
            .iter()
            .any(|it| &*it.name == STREAM && it.queue.is_none() && it.filter.as_str() == READINGS)
}

/// Without a store, the demo has no stream.
fn has_store(broker: &BrokerHandle) -> bool {
    broker.started_config().store.enabled
}

/// Whether a stream with the demo's name is no longer declared, but still has its messages.
async fn has_undeclared_stream(broker: &BrokerHandle) -> Result<bool, Problem> {
    Ok(has_store(broker) && Kind::STREAM.is_recoverable(broker, STREAM).await?)
}

/// A rollback leaves the stream's messages, and nothing says whose they are. So the operator decides.
async fn check_no_leftover(broker: &BrokerHandle) -> Result<(), Problem> {
    if has_undeclared_stream(broker).await? {
        let message = format!(
            "an undeclared stream still has messages; delete it with `skein streams delete {STREAM}`"
        );
        return Err(Problem::new(ErrorCode::AlreadyExists, message));
    }
    Ok(())
}

/// Fails if something else has a name that the demo needs.
async fn check_names(broker: &BrokerHandle, integration: &Integration) -> Result<(), Problem> {
    let taken = |kind: &str, name: &str| {
        let message =
            format!("the demo needs the name of the {kind} `{name}`, which exists already");
        Err(Problem::new(ErrorCode::AlreadyExists, message))
    };
    let is_declared = broker.streams().iter().any(|it| &*it.name == STREAM);
    if is_declared && !has_own_stream(broker, integration) {
        return taken("stream", STREAM);
    }
    check_no_leftover(broker).await?;
    let catalog = integration.catalog();
    let is_taken =
        |it: &&DemoRule| catalog.rules.contains_key(it.id) && it.node(integration).is_none();
    RULES
        .iter()
        .find(is_taken)
        .map_or(Ok(()), |rule| taken("rule", rule.id))
}

/// The change that installs the demo.
fn configuration(broker: &BrokerHandle) -> BTreeMap<String, Option<String>> {
    let node = broker.node().name;
    let stream = json!({"topic_filter": READINGS, "data_retention_period": "1h", "limits": {"max_shard_message_bytes": "16MB"}});
    let rules = RULES.iter().map(|rule| (rule.key(), rule.document(&node)));
    let values = rules.chain(has_store(broker).then(|| (stream_key(STREAM, false), stream)));
    values
        .map(|(key, it)| (key, Some(it.to_string())))
        .collect()
}

declare!(show_demo: access = Viewer, scope = System, cluster = Local);
/// Show the state of the demo
#[utoipa::path(get, path = "/demo", tag = "Demo", responses((status = 200, body = DemoStatus)))]
pub(crate) async fn show_demo(
    Extension(integration): Extension<Integration>,
    Extension(fleet): Extension<Fleet>,
) -> Json<DemoStatus> {
    let (clients, problem) = fleet.status();
    Json(DemoStatus {
        installed: !installed_keys(&integration).is_empty(),
        clients,
        problem,
    })
}

declare!(start_demo: access = Administrator, scope = System, cluster = Local);
/// Start the demo: simulated devices below `demo/fleet/`, a rule, a flow and a stream
///
/// It adds no listener, user or ACL rule. The devices connect from inside the broker, as the user `skein:demo`.
#[utoipa::path(post, path = "/demo", tag = "Demo", responses((status = 200, body = DemoStatus)))]
pub(crate) async fn start_demo(
    documents: Documents,
    Extension(fleet): Extension<Fleet>,
) -> Result<Json<DemoStatus>, Problem> {
    let (broker, integration) = (&documents.context.broker, &documents.integration);
    local_client::connector(broker)?;
    if broker.isolates_tenants() {
        let message = "the demo needs a broker without `tenants.isolate`, because its devices belong to no tenant";
        return Err(Problem::bad_request(message));
    }
    let editing = integration.edit().await;
    check_names(broker, integration).await?;
    let node = broker.node().name;
    configs::set(&documents.context, configuration(broker)).await?;
    let watched = integration.clone();
    fleet.start(broker, move || {
        RULES
            .iter()
            .any(|rule| rule.node(&watched).is_some_and(|it| it == node))
    });
    drop(editing);
    fleet.started().await;
    Ok(show_demo(Extension(integration.clone()), Extension(fleet)).await)
}

declare!(remove_demo: access = Administrator, scope = System, cluster = Local);
/// Remove the demo: its devices, its rules, and its stream with the messages
#[utoipa::path(delete, path = "/demo", tag = "Demo", responses((status = 204, description = "Removed, or not installed")))]
pub(crate) async fn remove_demo(
    mut documents: Documents,
    Extension(fleet): Extension<Fleet>,
) -> Result<StatusCode, Problem> {
    // Its messages are simulated.
    documents.context.is_confirmed = true;
    let _editing = documents.integration.edit().await;
    fleet.stop();
    let (context, integration) = (&documents.context, &documents.integration);
    let keys = installed_keys(integration);
    if keys.is_empty() {
        check_no_leftover(&context.broker).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    let is_declared = has_own_stream(&context.broker, integration);
    if is_declared {
        configs::set(context, BTreeMap::from([(stream_key(STREAM, false), None)])).await?;
    }
    if is_declared || has_undeclared_stream(&context.broker).await? {
        Kind::STREAM
            .command(&context.broker, STREAM, StreamCommand::Delete)
            .await?;
    }
    // The rules go last, so that a request that failed can be repeated.
    let rules = keys.into_iter().map(|key| (key, None)).collect();
    configs::set(context, rules).await?;
    Ok(StatusCode::NO_CONTENT)
}
