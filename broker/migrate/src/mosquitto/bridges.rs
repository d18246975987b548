//! Mosquitto's bridges, as an MQTT connector with a rule for each topic and direction.

use std::path::Path;

use serde_json::{Value, json};

use super::topics::{Direction, Topic, preferred};
use crate::draft::Draft;
use crate::emqx::integration::supports_no_local;
use crate::emqx::syntax::read;
use crate::section::{Fields, Section, flag, text};
use crate::table::Action::{Drop, Lose, Off};
use crate::table::{MISSING, Row, apply};

#[rustfmt::skip]
const BRIDGE: &[Row] = &[
    ("bridge_identity bridge_psk", Off("Skein's bridges have no pre-shared keys")),
    ("bridge_require_ocsp", Off("Skein's bridges do not check OCSP responses")),
    ("bridge_capath", Off("put the CA certificates into one file, and name it in `bridge_cafile`")),
    ("bridge_insecure", Lose("Skein always checks the host name: see `ssl.server_name_indication`")),
    ("bridge_alpn", Drop("the bridge has no TLS")),
    ("bridge_bind_address bridge_tls_version", Drop("Skein's bridges do not have this setting")),
    ("notification_topic notifications notifications_local_only", Lose("set the connector's `will`; Skein also raises an alarm while a bridge is down")),
    ("local_cleansession local_clientid local_password local_username", Drop("a bridge is not a local client in Skein")),
    ("bridge_attempt_unsubscribe bridge_max_packet_size idle_timeout restart_timeout round_robin start_type threshold", MISSING),
];

/// Has what `gethostname` returns.
const HOST_NAME_FILE: &str = "/proc/sys/kernel/hostname";

/// An SQL expression for `topic` with one prefix in place of another.
fn remapped(old: &str, new: &str) -> String {
    match (old, new) {
        _ if old == new => "topic".to_owned(),
        ("", _) => format!("concat('{new}', topic)"),
        (_, "") => format!("rm_prefix(topic, '{old}')"),
        _ => format!("concat('{new}', rm_prefix(topic, '{old}'))"),
    }
}

pub(super) fn translate(mut bridge: Section, draft: &mut Draft) {
    let written = bridge.take_text("connection").unwrap_or_default();
    let name = written.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let (key, from) = (format!("connectors.mqtt.{name}"), bridge.name());
    if draft.has(&key) {
        return draft.error(
            &from,
            &format!("another bridge is also called `{name}` in Skein"),
        );
    }
    let mut connector = connector(&mut bridge, draft);
    if !connector.contains_key("clientid") {
        let id = default_client_id(&written, &from, draft);
        connector.insert("clientid".to_owned(), id.into());
    }
    connector.extend(will(&mut bridge, draft).map(|it| ("will".to_owned(), it)));
    let connector = Value::Object(connector);
    let has_no_local = supports_no_local(&connector);
    let is_persistent = connector["clean_start"] == false;
    draft.set(&key, connector, &from);
    let retains = bridge.take_flag("bridge_outgoing_retain") != Some(false);
    let lines = bridge.take("topic").unwrap_or_default();
    let mut topics = Vec::new();
    for line in lines.as_array().into_iter().flatten().map(text) {
        let from = bridge.key(&format!("topic {line}"));
        let Some(topic) = Topic::parse(&line) else {
            draft.error(&from, "expected `pattern [in|out|both [qos [local-prefix remote-prefix]]]`, without quotes");
            continue;
        };
        if topic.is_out && topic.qos == 2 && is_persistent {
            let how = "without `cleansession true`, QoS 2 may be sent out as QoS 1";
            draft.differs(&from, how);
        }
        if topic.is_out && topic.filter(Direction::Out).starts_with("$SYS") {
            draft.differs(
                &from,
                "rules skip `$SYS/` unless `rule_engine.ignore_sys_message` is false",
            );
        }
        topics.push((from, topic));
    }
    rules(&name, &topics, retains, has_no_local, draft);
    apply(BRIDGE, &bridge, "", draft);
}

/// Mosquitto's default. Skein's would be the same at all sites that have the same node name.
fn default_client_id(connection: &str, from: &str, draft: &mut Draft) -> String {
    let host = read(Path::new(HOST_NAME_FILE)).unwrap_or_else(|why| {
        let why = format!("set `remote_clientid`, because {HOST_NAME_FILE} {why}");
        draft.error(from, &why);
        String::new()
    });
    let id = format!("{}.{connection}", host.trim());
    let advice = format!(
        "its `clientid` is `{id}`, from this machine's host name. Change it in a copy for another site"
    );
    draft.note(from, &advice);
    id
}

fn connector(bridge: &mut Section, draft: &mut Draft) -> Fields {
    for (alias, name) in [
        ("addresses", "address"),
        ("clientid", "remote_clientid"),
        ("password", "remote_password"),
        ("username", "remote_username"),
    ] {
        bridge.rename(alias, name);
    }
    let mut to = Section::default();
    let addresses = bridge.take_text("address").unwrap_or_default();
    let mut addresses = addresses
        .split_whitespace()
        .take_while(|it| !it.starts_with('#'));
    match addresses
        .next()
        .map(|it| it.rsplit_once(':').unwrap_or((it, "1883")))
    {
        Some((host, port)) if host.contains(':') => to.insert("server", format!("[{host}]:{port}")),
        Some((host, port)) => to.insert("server", format!("{host}:{port}")),
        None => draft.error(&bridge.name(), "it has no `address`"),
    }
    if addresses.next().is_some() {
        draft.differs(&bridge.key("address"), "only the first address is used");
    }
    let version = match bridge.take_text("bridge_protocol_version").as_deref() {
        Some("mqttv31") => "v3",
        Some("mqttv50") => "v5",
        _ => "v4",
    };
    to.insert("proto_ver", version);
    to.insert("pool_size", 1);
    to.insert(
        "clean_start",
        bridge.take_flag("cleansession").unwrap_or(false),
    );
    to.insert(
        "bridge_mode",
        bridge.take_flag("try_private").unwrap_or(true) && version != "v5",
    );
    if let Some(seconds) = bridge.take_text("keepalive_interval") {
        to.insert("keepalive", format!("{seconds}s"));
    }
    if bridge.get("start_type") == "manual" {
        to.insert("enable", false);
    }
    let ssl = tls(bridge);
    if ssl.has("enable") {
        to.insert("ssl", ssl.fields);
        if let Some(protocol) = bridge.take_text("bridge_alpn") {
            to.insert("alpn_protocols", vec![protocol]);
        }
    }
    for (option, name) in [
        ("remote_clientid", "clientid"),
        ("remote_password", "password"),
        ("remote_username", "username"),
    ] {
        to.fields
            .extend(bridge.take(option).map(|value| (name.to_owned(), value)));
    }
    to.fields
}

/// The will that reports the bridge's state on `notification_topic`.
fn will(bridge: &mut Section, draft: &mut Draft) -> Option<Value> {
    if flag(bridge.get("notifications")) == Some(false) {
        let names = "notification_topic notifications notifications_local_only";
        draft.drop_keys(bridge, names, "notifications are off");
        return None;
    }
    if flag(bridge.get("notifications_local_only")) == Some(true) {
        return None;
    }
    bridge.take("notifications");
    bridge.take("notifications_local_only");
    let Some(topic) = bridge.take_text("notification_topic") else {
        let how = "its state is not published below `$SYS/broker/connection/`: see the connector's `will`";
        draft.differs(&bridge.name(), how);
        return None;
    };
    draft.differs(
        &bridge.key("notification_topic"),
        "only the remote broker gets the state",
    );
    Some(json!({"topic": topic, "payload": "0", "online_payload": "1", "qos": 1, "retain": true}))
}

fn tls(bridge: &mut Section) -> Section {
    if flag(bridge.get("bridge_insecure")) == Some(false) {
        bridge.take("bridge_insecure");
    }
    let mut ssl = Section::default();
    if bridge
        .get("bridge_capath")
        .as_str()
        .is_some_and(|it| it.trim_end_matches('/') == "/etc/ssl/certs")
    {
        // The system's CAs are Skein's default.
        bridge.take("bridge_capath");
        ssl.insert("enable", true);
    }
    for (option, name) in [
        ("bridge_cafile", "cacertfile"),
        ("bridge_certfile", "certfile"),
        ("bridge_keyfile", "keyfile"),
    ] {
        if let Some(file) = bridge.take(option) {
            ssl.insert("enable", true);
            ssl.insert(name, file);
        }
    }
    ssl
}

fn rules(
    name: &str,
    topics: &[(String, Topic)],
    retains: bool,
    has_no_local: bool,
    draft: &mut Draft,
) {
    let numbered = || (1..).zip(topics);
    let lines: Vec<_> = topics.iter().map(|(_, topic)| topic).collect();
    let incoming = numbered().filter(|(_, (_, topic))| topic.is_in);
    // A republished message has its rule's ID as `clientid`. Sending it back would make a loop.
    let is_local: Vec<_> = incoming
        .map(|(number, _)| format!("clientid <> '{name}_in_{number}'"))
        .collect();
    for (number, (from, topic)) in numbered() {
        let (qos, local, remote) = (topic.qos, &topic.local, &topic.remote);
        let condition = |direction, tests: &[String]| {
            where_clause(tests, &preferred(&lines, number - 1, direction))
        };
        if topic.is_in {
            let id = format!("{name}_in_{number}");
            let filter = topic.filter(Direction::In);
            let mut parameters = json!({"topic": filter, "qos": qos});
            // Any line may send out what this one would bring back.
            if has_no_local && lines.iter().any(|it| it.is_out) && !filter.starts_with("$share/") {
                parameters["no_local"] = true.into();
            }
            let source = json!({"connector": name, "parameters": parameters});
            draft.set(&format!("sources.mqtt.{id}"), source, from);
            let sql = format!(
                "SELECT {} AS target, payload, qos, retain FROM \"$bridges/mqtt:{id}\"{}",
                remapped(remote, local),
                condition(Direction::In, &[])
            );
            let action = json!({"function": "republish", "args": {"topic": "${target}"}});
            let rule = json!({"sql": sql, "actions": [action]});
            draft.set(&format!("rule_engine.rules.{id}"), rule, from);
        }
        if topic.is_out {
            let sql = format!(
                "SELECT {} AS target, payload, CASE WHEN qos > {qos} THEN {qos} ELSE qos END AS target_qos, \
                 flags.retain AS retain FROM \"{}\"{}",
                remapped(local, remote),
                topic.filter(Direction::Out),
                condition(Direction::Out, &is_local)
            );
            let rule = json!({"sql": sql, "actions": [format!("mqtt:{name}")]});
            let key = format!("rule_engine.rules.{name}_out_{number}");
            draft.set(&key, rule, from);
            draft.set(&format!("actions.mqtt.{name}"), action(name, retains), from);
        }
    }
}

/// Requires all `tests`, and a topic that matches none of the `excluded` filters.
fn where_clause(tests: &[String], excluded: &[String]) -> String {
    let excluded = excluded.iter().map(|it| format!("NOT (topic =~ '{it}')"));
    let all: Vec<_> = tests.iter().cloned().chain(excluded).collect();
    if all.is_empty() {
        return String::new();
    }
    format!(" WHERE {}", all.join(" AND "))
}

fn action(connector: &str, retains: bool) -> Value {
    let retain: Value = if retains {
        "${retain}".into()
    } else {
        false.into()
    };
    json!({
        "connector": connector,
        "parameters": {"topic": "${target}", "payload": "${payload}", "qos": "${target_qos}", "retain": retain},
        // Mosquitto never refuses a local publisher because the remote broker is down.
        "resource_opts": {"buffer_full": "drop_new"},
    })
}
