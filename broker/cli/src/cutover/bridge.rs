//! The two-way bridge: a connector, an action, a source and two rules in Skein's configuration.

use core::time::Duration;
use std::thread::sleep;

use serde_json::{Map, Value, json};

use super::listener::{Listener, READER_ID};
use super::{Report, emqx_items, items, text};
use crate::broker::{Broker, CliError, encoded};
use crate::emqx::Emqx;

/// The configuration keys, which are set and reset in one change.
const KEYS: [&str; 5] = [
    "connectors.mqtt.cutover",
    "actions.mqtt.cutover",
    "sources.mqtt.cutover",
    "rule_engine.rules.cutover_out",
    "rule_engine.rules.cutover_in",
];

/// The time between two checks of a condition.
const POLL: Duration = Duration::from_millis(100);

/// Checks of a condition. Full: the step fails, and can be repeated.
const POLLS_MAX: usize = 600;

/// Checks without a new message after which a broker without an API counts as drained.
const IDLE_POLLS: usize = 20;

/// A shorter queue for the bridge's session in EMQX causes a warning.
const ADVISED_QUEUE_LENGTH: u64 = 100_000;

pub(super) struct Bridge {
    skein: Broker,
    /// Whether it existed when the command began.
    pub(super) exists: bool,
    nodes: Vec<String>,
    /// The one node that subscribes, so that messages arrive once and in order.
    receiver: String,
}

impl Bridge {
    pub(super) fn read(skein: &Broker) -> Result<Self, CliError> {
        let nodes = skein.read("/api/v5/nodes")?;
        let mut nodes: Vec<_> = items(&nodes)
            .iter()
            .map(|it| text(&it["node"]).to_owned())
            .collect();
        nodes.sort();
        let sources = skein.read("/api/v5/sources")?;
        let source = items(&sources)
            .iter()
            .find(|it| it["type"] == "mqtt" && it["name"] == "cutover");
        let receiver = source.and_then(|source| {
            nodes
                .iter()
                .find(|node| source["parameters"]["node"] == **node)
        });
        Ok(Self {
            skein: skein.clone(),
            exists: source.is_some(),
            receiver: receiver.or(nodes.first()).cloned().unwrap_or_default(),
            nodes,
        })
    }

    /// All client IDs that a cutover uses in the old broker.
    pub(super) fn client_ids(&self) -> Vec<String> {
        let nodes = self.nodes.iter().map(|node| client_id(node));
        nodes.chain([READER_ID.to_owned()]).collect()
    }

    /// Creates or updates the bridge, and waits until it has subscribed.
    pub(super) fn install(&self, listener: &Listener) -> Result<(), CliError> {
        if !self.exists {
            // The session of an abandoned cutover would deliver old messages.
            self.end_sessions(listener)?;
        }
        Self::configure(&self.skein, self.settings(listener))?;
        if wait(|| Ok(self.faults()?.is_empty()))? {
            return Ok(());
        }
        Err(CliError::Failed(format!(
            "the bridge does not connect: {}",
            self.faults()?.join("; ")
        )))
    }

    pub(super) fn remove(&self) -> Result<(), CliError> {
        if !self.exists {
            return Ok(());
        }
        // The old broker has no clients left for what is still in the buffer.
        Self::configure(
            &self.skein.clone().confirmed(true),
            [const { Value::Null }; 5],
        )
    }

    /// Reports a bridge that is down or has lost messages.
    pub(super) fn check(
        &self,
        emqx: Option<&Emqx>,
        report: &mut Report<'_>,
    ) -> Result<(), CliError> {
        for fault in self.faults()? {
            report.problem("The bridge is not running", fault);
        }
        let [rejected, dropped] = self.metrics(["dead_letters", "dropped"])?;
        if rejected > 0 {
            report.problem("Messages that the old broker has rejected; see `skein actions dead-letters list mqtt:cutover`", rejected);
        }
        if dropped > 0 {
            report.problem("Messages that did not fit the bridge's buffer", dropped);
        }
        let Some(emqx) = emqx else { return Ok(()) };
        let Some(session) = emqx.find(&self.session_path())? else {
            report.problem(
                "The EMQX of `--emqx-api` has no session of the bridge",
                client_id(&self.receiver),
            );
            return Ok(());
        };
        if let Some(dropped @ 1..) = session["mqueue_dropped"].as_u64() {
            report.problem("Messages that EMQX has dropped from the bridge's queue; raise its `max_mqueue_len`", dropped);
        }
        if let Some(length @ 1..ADVISED_QUEUE_LENGTH) = session["mqueue_max"].as_u64() {
            report.progress(format!("warning: EMQX queues only {length} messages for the bridge, and drops the rest; use a listener whose zone has a larger `max_mqueue_len`"))?;
        }
        Ok(())
    }

    /// Waits until Skein has sent as many messages as are in its buffer now.
    pub(super) fn flush(&self) -> Result<(), CliError> {
        let mut target = None;
        let is_done = wait(|| {
            let [queuing, inflight, sent, failed] =
                self.metrics(["queuing", "inflight", "success", "failed"])?;
            let (waiting, done) = (queuing + inflight, sent + failed);
            Ok(waiting == 0 || done >= *target.get_or_insert(done + waiting))
        })?;
        let why = "the old broker has not yet taken the bridge's backlog; see `skein actions metrics mqtt:cutover`";
        is_done
            .then_some(())
            .ok_or_else(|| CliError::Failed(why.to_owned()))
    }

    /// Waits until the old broker has nothing more for Skein.
    pub(super) fn drain(
        &self,
        emqx: Option<&Emqx>,
        report: &mut Report<'_>,
    ) -> Result<(), CliError> {
        report.progress("Waiting for the last messages of the old broker")?;
        let is_drained = if let Some(emqx) = emqx {
            self.drain_queue(emqx)?
        } else {
            let (mut last, mut idle) = (Value::Null, 0);
            wait(|| {
                // Unlike the source's count, this leaves out what the other nodes have sent.
                let passed =
                    self.skein.read("/api/v5/rules/cutover_in/metrics")?["metrics"]["passed"]
                        .take();
                idle = if passed == last { idle + 1 } else { 0 };
                last = passed;
                Ok(idle >= IDLE_POLLS && self.faults()?.is_empty())
            })?
        };
        if !is_drained {
            report.problem(
                "The old broker still has messages for the bridge",
                client_id(&self.receiver),
            );
        }
        Ok(())
    }

    /// Waits until the bridge has acknowledged what EMQX holds for it now.
    fn drain_queue(&self, emqx: &Emqx) -> Result<bool, CliError> {
        let path = self.session_path();
        let list = |name| emqx.read(&format!("{path}/{name}?payload=none&limit=10000"));
        let mut pending: Option<Vec<Value>> = None;
        wait(|| {
            if !emqx_items(&list("mqueue_messages")?["data"], &path)?.is_empty() {
                return Ok(false);
            }
            let inflight = list("inflight_messages")?;
            let ids: Vec<_> = emqx_items(&inflight["data"], &path)?
                .iter()
                .map(|it| it["msgid"].clone())
                .collect();
            let pending = pending.get_or_insert_with(|| ids.clone());
            Ok(!pending.iter().any(|id| ids.contains(id)))
        })
    }

    fn session_path(&self) -> String {
        format!("/clients/{}", encoded(&client_id(&self.receiver)))
    }

    pub(super) fn end_sessions(&self, listener: &Listener) -> Result<(), CliError> {
        self.nodes
            .iter()
            .try_for_each(|node| listener.end_session(&client_id(node)))
    }

    fn configure(skein: &Broker, values: [Value; 5]) -> Result<(), CliError> {
        let change: Map<_, _> = KEYS.map(str::to_owned).into_iter().zip(values).collect();
        skein
            .request("PUT", "/api/v5/configs", &json!(change).to_string())
            .map(drop)
    }

    /// The values of [`KEYS`].
    fn settings(&self, listener: &Listener) -> [Value; 5] {
        let ids: Vec<_> = self
            .nodes
            .iter()
            .map(|node| json!({"node": node, "ids": [client_id(node)]}))
            .collect();
        let mut connector = json!({"proto_ver": "v5", "clean_start": false, "static_clientids": ids, "max_inflight": 1024});
        listener.configure(&mut connector);
        let mut publish = json!({"topic": "${topic}", "payload": "${payload}", "qos": "${qos}", "retain": "${flags.retain}"});
        let (mut marker, mut unmarked) = ("", "");
        if self.nodes.len() > 1 {
            // No Local covers only the receiver's own messages, so a user property marks them all.
            // Its value is the topic, because applications copy properties into their responses.
            marker = ", map_put('skein-cutover', topic, coalesce(pub_props.'User-Property', map_new())) AS marked";
            unmarked = " WHERE coalesce(pub_props.'User-Property'.'skein-cutover', '') <> topic";
            publish["user_properties"] = json!("${marked}");
        }
        let subscribe =
            json!({"topic": "#", "no_local": true, "retained": false, "node": self.receiver});
        let republish = json!({"function": "republish", "args": {"topic": "${topic}", "direct_dispatch": true}});
        let outgoing = format!("SELECT topic, payload, qos, flags, pub_props{marker} FROM \"#\"");
        let incoming = format!("SELECT * FROM \"$bridges/mqtt:cutover\"{unmarked}");
        // One batch at a time keeps the order between clients, which decides a retained value.
        let in_order = json!({"inflight_window": 1, "batch_size": 1024});
        [
            connector,
            json!({"connector": "cutover", "parameters": publish, "resource_opts": in_order}),
            json!({"connector": "cutover", "parameters": subscribe}),
            json!({"sql": outgoing, "actions": ["mqtt:cutover"]}),
            json!({"sql": incoming, "actions": [republish]}),
        ]
    }

    /// Describes the parts that are not running.
    fn faults(&self) -> Result<Vec<String>, CliError> {
        let mut faults = Vec::new();
        for role in ["action", "source"] {
            let part = self.skein.read(&format!("/api/v5/{role}s/mqtt:cutover"))?;
            for node in &self.nodes {
                let state = items(&part["node_status"])
                    .iter()
                    .find(|it| it["node"] == *node);
                let state = state.unwrap_or(&Value::Null);
                if state["status"] != "connected" {
                    let why = state["status_reason"].as_str().or(state["status"].as_str());
                    faults.push(format!(
                        "the {role} on {node}: {}",
                        why.unwrap_or("no response")
                    ));
                }
            }
        }
        for rule in ["cutover_in", "cutover_out"] {
            if self.skein.read(&format!("/api/v5/rules/{rule}"))?["enable"] == false {
                faults.push(format!("the rule {rule} is disabled"));
            }
        }
        Ok(faults)
    }

    fn metrics<const N: usize>(&self, names: [&str; N]) -> Result<[u64; N], CliError> {
        let all = self.skein.read("/api/v5/actions/mqtt:cutover/metrics")?;
        Ok(names.map(|name| all["metrics"][name].as_u64().unwrap_or_default()))
    }
}

fn client_id(node: &str) -> String {
    format!("{READER_ID}:{node}")
}

/// Returns whether `condition` came to hold in time.
fn wait(mut condition: impl FnMut() -> Result<bool, CliError>) -> Result<bool, CliError> {
    for _ in 0..POLLS_MAX {
        if condition()? {
            return Ok(true);
        }
        sleep(POLL);
    }
    Ok(false)
}
