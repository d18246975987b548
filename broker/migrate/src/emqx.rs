//! Translates a configuration of EMQX 5.

mod access;
mod acl;
mod authenticators;
mod backend;
mod compatibility;
mod defaults;
mod early_bridge;
pub(crate) mod expression;
pub(crate) mod integration;
mod interactions;
mod listeners;
mod load;
mod operating;
mod origins;
pub(crate) mod syntax;
mod tls;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use self::interactions::Interactions;
use crate::draft::Draft;
use crate::section::{Section, text};
use crate::table::Action::{Differs, Drop, Keep, KeepAs, Off, Try, TryMove};
use crate::table::{
    Action, MISSING, Row, TUNING, UNSUPPORTED, apply, packet_size, refuse_rest, unchanged,
    unlimited,
};
use crate::{Migration, MigrationError};

/// Where EMQX's settings are.
#[derive(Clone, Copy, Debug)]
pub struct EmqxInput<'a> {
    /// `emqx.conf`, `cluster.hocon` and the like. Those that EMQX would read beside them are found.
    pub files: &'a [PathBuf],
    /// The environment, with the variables `EMQX_*`.
    pub environment: &'a BTreeMap<String, String>,
    /// The key file of the new cluster. Without one, the section `cluster` is written as a comment.
    pub cluster_key: Option<&'a Path>,
}

const ERLANG: Action = Drop("a setting of Erlang, which Skein does not use");

#[rustfmt::skip]
const ROOT: &[Row] = &[
    ("node.name node.role", Try),
    ("node.data_dir", Drop("Skein needs a data directory of its own: set `node.data_dir`")),
    ("node rpc force_gc sysmon.vm sysmon.top", ERLANG),
    ("force_shutdown", Drop("Skein bounds memory with `node.max_memory` and `mqtt.max_mqueue_bytes`")),
    ("sysmon.os.cpu_high_watermark", TryMove("alarms.cpu", percent)),
    ("sysmon.os.sysmem_high_watermark", TryMove("alarms.memory", percent)),
    ("flapping_detect", Keep),
    ("overload_protection.enable", Try),
    ("retainer.enable retainer.msg_expiry_interval retainer.msg_clear_interval retainer.stop_publish_clear_msg", Try),
    ("retainer.max_payload_size", Differs(&KeepAs(unlimited), "a larger message is refused, where EMQX delivers it without retaining it")),
    ("retainer.backend.max_retained_messages", TryMove("retainer.max_retained_messages", unchanged)),
    ("retainer.backend.storage_type", Drop("retained messages are on the disk unless `store.enabled` is false")),
    ("delayed slow_subs broker.shared_subscription_strategy broker.shared_subscription_group.*.strategy", Try),
    ("rewrite auto_subscribe", Keep),
    ("sys_topics.sys_msg_interval sys_topics.sys_heartbeat_interval", KeepAs(unlimited)),
    ("sys_topics", Try),
    ("durable_sessions durable_storage", Drop("Skein always stores persistent sessions: see `store.durability`")),
    ("api_key.bootstrap_file", TryMove("api.key_file", unchanged)),
    ("prometheus.enable_basic_auth", Keep),
    ("prometheus.collectors", ERLANG),
    ("prometheus", Drop("Skein does not push metrics: scrape /metrics")),
    ("opentelemetry", Drop("EMQX exports over gRPC and Skein over HTTP: set `opentelemetry.endpoint`")),
    ("rule_engine.ignore_sys_message rule_engine.jq_function_default_timeout", Try),
    ("topic_metrics", Drop("add topic metrics through the API")),
    ("banned.bootstrap_file", Off("import this file with `skein bans import` before clients connect, and remove the setting")),
    ("session", Drop("EMQX 5 has no such section: its session settings are in `mqtt`")),
    ("license telemetry", Drop("not needed")),
    ("broker.perf broker.route_batch_clean broker.routing retainer.backend.index_specs \
      rule_engine.jq_implementation_module", TUNING),
    ("alarm broker conn_congestion crl_cache overload_protection retainer stats sysmon trace plugins.install_dir \
      plugins.check_interval", MISSING),
    ("file_transfer statsd", UNSUPPORTED),
];

#[rustfmt::skip]
const MQTT: &[Row] = &[
    ("max_packet_size", KeepAs(packet_size)),
    ("max_subscriptions max_awaiting_rel max_mqueue_len", KeepAs(unlimited)),
    ("retry_interval", TryMove("retry_interval", unlimited)),
    ("max_clientid_len max_qos_allowed retain_available wildcard_subscription shared_subscription \
      exclusive_subscription client_attrs_init", Keep),
    ("idle_timeout max_topic_levels max_topic_alias ignore_loop_deliver response_information server_keepalive \
      keepalive_multiplier upgrade_qos max_inflight await_rel_timeout session_expiry_interval \
      max_session_expiry_interval message_expiry_interval mqueue_priorities mqueue_default_priority \
      mqueue_store_qos0", Try),
    ("keepalive_backoff", TryMove("keepalive_multiplier", doubled)),
    ("use_username_as_clientid clientid_override", Off("Skein does not derive the client ID from the user name or an expression")),
    ("strict_mode", Drop("`broker.emqx_compatibility` decides, for all zones")),
    ("shared_subscription_strategy", Drop("Skein has one strategy for all zones")),
    ("keepalive_check_interval shared_subscription_initial_sticky_pick", MISSING),
];

#[rustfmt::skip]
const ZONE: &[Row] = &[
    ("flapping_detect", Keep),
    ("force_gc force_shutdown", ERLANG),
    ("conn_congestion durable_sessions overload_protection stats", MISSING),
];

/// Lists of extensions that can refuse clients or messages.
const EXTENSIONS: [(&str, &str); 3] = [
    ("plugins", "states"),
    ("schema_validation", "validations"),
    ("message_transformation", "transformations"),
];

/// Translates EMQX's files and variables.
///
/// # Errors
///
/// If a file can't be read, or a setting that might restrict access can't be translated.
pub fn from_emqx(input: &EmqxInput<'_>) -> Result<Migration, MigrationError> {
    let mut draft = Draft::default();
    let (mut root, paths, origins) = load::load(input, &mut draft)?;
    let written = Value::from(root.fields.clone());
    let scopes = listeners::translate(&mut root, &paths, &mut draft);
    let authenticators = authenticators::translate(&mut root, scopes, &paths, &mut draft);
    let authorization = root.take_section("authorization");
    let acl = access::translate(authorization, &authenticators, &paths, &mut draft);
    protocol(&mut root, &mut draft);
    operating::log(root.take_section("log"), &mut draft);
    operating::dashboard(root.take_section("dashboard"), &paths, &mut draft);
    operating::cluster(&mut root, input.cluster_key, &mut draft);
    integration::translate(&mut root, &mut draft);
    extensions(&mut root, &mut draft);
    compatibility::translate(&root, &mut draft);
    apply(ROOT, &root, "", &mut draft);
    Interactions::check(&authenticators, &acl, &mut draft);
    defaults::omit_unchanged(&written, &mut draft);
    draft.finish("EMQX").map_err(|it| origins.annotate(it))
}

/// `mqtt` and `zones`.
fn protocol(root: &mut Section, draft: &mut Draft) {
    let (mut mqtt, mut zones) = (root.take_section("mqtt"), root.take_section("zones"));
    if let Some(strategy) = mqtt.take("shared_subscription_strategy") {
        let key = ["broker", "shared_subscription_strategy"].map(str::to_owned);
        let from = mqtt.key(&key[1]);
        draft.put(key.into(), strategy, &from, true);
    }
    mqtt.set_default("max_inflight", 32);
    if !mqtt.has("session_expiry_interval") {
        let how = "MQTT 3 sessions last 14 days instead of 2 hours; set it to 2h if your clients take a new client ID for each session";
        draft.differs(&mqtt.key("session_expiry_interval"), how);
    }
    compatibility::strict_mode(&mut mqtt, draft);
    apply(MQTT, &mqtt, "mqtt", draft);
    for (name, mut zone) in zones.take_sections() {
        let to = format!("zones.{name}");
        // A listener may name a zone of which nothing else is left.
        draft.set(&to, json!({}), &to);
        let mut mqtt = zone.take_section("mqtt");
        compatibility::strict_mode(&mut mqtt, draft);
        apply(MQTT, &mqtt, &format!("{to}.mqtt"), draft);
        apply(ZONE, &zone, &to, draft);
    }
    refuse_rest(&zones, draft);
}

fn extensions(root: &mut Section, draft: &mut Draft) {
    for (name, list) in EXTENSIONS {
        let mut section = root.take_section(name);
        for entry in section.take_list(list) {
            if entry.is_enabled() {
                let why = "can't be translated, and might refuse clients or messages; if it does not, disable it";
                draft.error(&entry.name(), why);
            } else {
                draft.dropped(&entry.name(), "it is disabled");
            }
        }
        root.set_default(name, section.fields);
    }
    let mut exhook = root.take_section("exhook");
    let mut servers = exhook.take_list("servers");
    for server in servers.extract_if(.., |server| !server.is_enabled()) {
        draft.dropped(&server.name(), "it is disabled");
    }
    for server in &mut servers {
        integration::tls(server, draft);
        if server.get("failed_action") != "ignore" {
            let how = "with `failed_action = deny`, Skein also refuses a message whose call fails, and clients until the server \
                has registered its hooks. EMQX lets both pass, as `ignore` does";
            draft.differs(&server.name(), how);
        }
    }
    // Hooks can refuse clients, so Skein must accept them as they are.
    if !servers.is_empty() {
        let servers: Vec<_> = servers.into_iter().map(|it| it.fields).collect();
        draft.set("exhook.servers", servers, "exhook.servers");
    }
    refuse_rest(&exhook, draft);
}

fn percent(value: &Value) -> Value {
    text(value).trim_end_matches('%').into()
}

fn doubled(value: &Value) -> Value {
    let factor = value.as_f64().map(|factor| (factor * 2.0).into());
    factor.unwrap_or_else(|| value.clone())
}
