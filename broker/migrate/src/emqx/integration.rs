//! EMQX's rules, connectors, actions, sources and schemas, and the `bridges` of versions before 5.4.

mod databases;
mod hosted_kafka;
mod names;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use self::names::{Names, current_type};
use super::early_bridge;
use super::tls::has_client_tls;
use crate::draft::Draft;
use crate::section::{Fields, Section, flag, text};
use crate::table::{NO_SETTING, ONLY_TUNING, refuse_rest};

/// The types that Skein has, with the keys of an old bridge that are the `parameters` of its action.
const TYPES: [(&str, &str); 12] = [
    (
        "clickhouse",
        "batch_value_separator sql undefined_vars_as_null",
    ),
    ("http", "body max_retries method"),
    ("influxdb", "precision write_syntax"),
    ("kafka_consumer", ""),
    ("kafka_producer", "parameters"),
    ("mongodb", "collection payload_template"),
    ("mqtt", ""),
    ("mysql", "sql undefined_vars_as_null"),
    ("pgsql", "sql"),
    ("redis", "command_template"),
    ("s3", ""),
    ("timescale", "sql"),
];

/// The sections of a connector, action or source, with the keys in them that only tune EMQX.
const TUNING: [(&str, &str); 3] = [
    ("parameters", "auto_reconnect reconnect_delay"),
    ("resource_opts", "enable_batch enable_queue"),
    (
        "transport_options",
        "enable_pipelining ipv6_probe max_inactive max_retries pool_size pool_type request_timeout",
    ),
];

/// The section, the key and the default of settings that Skein has only at that default, and what it does instead.
const UNSUPPORTED: [(&str, &str, &str, &str); 3] = [
    (
        "parameters",
        "max_batch_age",
        "infinity",
        "see the action's `resource_opts.request_ttl`",
    ),
    (
        "parameters",
        "partitions_limit",
        "all_partitions",
        "Skein writes to all partitions",
    ),
    ("transport_options", "headers", "{}", NO_SETTING),
];

/// In the order in which they depend on each other.
pub(crate) const ROLES: [&str; 3] = ["connectors", "actions", "sources"];

const NO_LOCAL: &str = "the source will receive what the actions publish: Skein needs `v5` or `bridge_mode`, \
    and a subscription that is not shared";
const NO_TYPE: &str = "Skein does not have this type";

struct Integration<'a> {
    draft: &'a mut Draft,
    /// The actions and sources that were translated, as `actions.http:name`.
    kept: BTreeSet<String>,
    names: Names,
    /// The actions whose rules may select a `timestamp` of their own.
    timed: BTreeSet<String>,
}

/// Translates the bridges, rules and schemas of `root`.
pub(crate) fn translate(root: &mut Section, draft: &mut Draft) {
    let names = Names::of(root);
    let mut all = Integration {
        draft,
        kept: BTreeSet::new(),
        timed: databases::timed_actions(root, &names),
        names,
    };
    for role in ROLES.into_iter().chain(["bridges"]) {
        let mut kinds = root.take_section(role);
        for (written, mut named) in kinds.take_sections() {
            let kind = current_type(&written);
            for (name, mut part) in named.take_sections() {
                hosted_kafka::translate(&written, &mut part, &all.names, all.draft);
                databases::nest_parameters(&written, &mut part);
                let name = all.names.name(&written, &name);
                if kind != written && !["kafka", "webhook"].contains(&written.as_str()) {
                    let how = format!("it has become `{kind}:{name}`");
                    all.draft.differs(&part.name(), &how);
                }
                match TYPES.iter().find(|(known, _)| *known == kind) {
                    None => all.draft.lost(&part.name(), NO_TYPE),
                    Some((_, keys)) if role == "bridges" => all.bridge((kind, &name), keys, part),
                    Some(_) => all.part(role, (kind, &name), part),
                }
            }
            refuse_rest(&named, all.draft);
        }
        refuse_rest(&kinds, all.draft);
    }
    let mut engine = root.take_section("rule_engine");
    let mut rules = engine.take_section("rules");
    for (id, rule) in rules.take_sections() {
        all.rule(&id, rule);
    }
    refuse_rest(&rules, all.draft);
    root.set_default("rule_engine", engine.fields);
    let mut registry = root.take_section("schema_registry");
    for (_, schema) in registry.take_section("schemas").take_sections() {
        all.draft
            .set(&schema.name(), schema.fields.clone(), &schema.name());
    }
    all.draft
        .drop_rest(&registry, "Skein does not have this feature");
}

impl Integration<'_> {
    /// One connector, action or source.
    fn part(&mut self, role: &str, (kind, name): (&str, &str), mut part: Section) {
        let draft = &mut *self.draft;
        part.take("created_at");
        part.take("last_modified_at");
        part.rename("kafka", "parameters");
        drop_unused(&mut part, draft);
        static_client_ids(&mut part, draft);
        numbers_as_text(&mut part, "database password username");
        tls(&mut part, draft);
        let mut parameters = part.take_section("parameters");
        numbers_as_text(&mut parameters, "password username");
        if kind == "influxdb" && self.timed.contains(&format!("{kind}:{name}")) {
            databases::add_timestamps(&mut parameters);
        }
        if parameters.take_flag("no_local") == Some(true) {
            let connector = &draft.tree()["connectors"][kind][text(part.get("connector"))];
            if supports_no_local(connector) && !text(parameters.get("topic")).starts_with("$share/")
            {
                parameters.insert("no_local", true);
            } else {
                draft.lost(&parameters.key("no_local"), NO_LOCAL);
            }
        }
        let mut local = parameters.take_section("local");
        let (id, from) = (format!("{kind}:{name}"), part.name());
        let topic = part
            .take_text("local_topic")
            .or_else(|| local.take_text("topic"));
        // These forward without a rule in EMQX.
        let implied = match (role, topic) {
            ("actions", Some(topic)) => Some((topic, json!(id))),
            ("sources", Some(topic)) => {
                local.insert("topic", topic);
                local.take("pool_size");
                let republish = json!({"function": "republish", "args": local.fields});
                Some((format!("$bridges/{id}"), republish))
            }
            _ => None,
        };
        if let Some((topic, action)) = implied {
            let forward = json!({"sql": format!("SELECT * FROM \"{topic}\""), "actions": [action]});
            let key = format!("rule_engine.rules.{role}_{kind}_{name}");
            draft.differs(&from, &format!("its local topic has become `{key}`"));
            draft.set(&key, forward, &from);
        }
        if !parameters.fields.is_empty() {
            part.insert("parameters", parameters.fields);
        }
        draft.set(&format!("{role}.{kind}.{name}"), part.fields, &from);
        self.kept.insert(format!("{role}.{id}"));
    }

    /// Splits an old bridge into a connector and its action or source.
    fn bridge(&mut self, (kind, name): (&str, &str), keys: &str, mut bridge: Section) {
        if keys.is_empty() && kind != "mqtt" {
            let why = "bridges of this type are translated only as connectors and actions, which EMQX 5.4 and later save";
            return self.draft.lost(&bridge.name(), why);
        }
        bridge.rename("kafka", "parameters");
        if kind == "mqtt" {
            early_bridge::upgrade(&mut bridge, self.draft);
        } else if bridge
            .take_text("direction")
            .is_some_and(|it| it != "egress")
        {
            self.draft
                .error(&bridge.key("direction"), "expected `egress`");
        }
        let named = bridge.take_text("connector");
        let connector = named.as_deref().map(|id| id.trim_start_matches("mqtt:"));
        let mut action = Section::new(&*bridge.prefix, Fields::new());
        action.insert("connector", connector.unwrap_or(name));
        action.fields.extend(
            bridge
                .get("enable")
                .as_bool()
                .map(|it| ("enable".to_owned(), it.into())),
        );
        let source = action.clone();
        let mut options = bridge.take_section("resource_opts");
        options
            .fields
            .extend(bridge.fields.remove_entry("request_timeout"));
        if !options.fields.is_empty() {
            action.insert("resource_opts", options.fields);
        }
        if kind == "mqtt" {
            self.directions(name, &mut bridge, action, source);
        } else {
            let mut parameters = Fields::new();
            if keys == "parameters" {
                parameters = bridge.take_section("parameters").fields;
            }
            parameters.extend(
                keys.split(' ')
                    .filter_map(|key| bridge.fields.remove_entry(key)),
            );
            action.insert("parameters", parameters);
            action
                .fields
                .extend(bridge.fields.remove_entry("local_topic"));
            self.part("actions", (kind, name), action);
        }
        if connector.is_none() {
            self.part("connectors", (kind, name), bridge);
        } else {
            bridge.take("enable");
            self.draft.drop_rest(&bridge, NO_SETTING);
        }
    }

    /// The `egress` of an old MQTT bridge completes `action`, and its `ingress` completes `source`.
    fn directions(&mut self, name: &str, bridge: &mut Section, action: Section, source: Section) {
        for (role, key, mut part) in [
            ("actions", "egress", action),
            ("sources", "ingress", source),
        ] {
            let mut direction = bridge.take_section(key);
            let mut remote = direction.take_section("remote");
            if remote.has("topic") {
                remote.fields.extend(direction.fields.remove_entry("local"));
                part.insert("parameters", remote.fields);
                self.part(role, ("mqtt", name), part);
            } else if !(remote.fields.is_empty() && direction.fields.is_empty()) {
                self.draft
                    .dropped(&direction.name(), "it has no remote topic");
                continue;
            }
            self.draft
                .drop_keys(&mut direction, "pool_size", ONLY_TUNING);
            self.draft.drop_rest(&direction, NO_SETTING);
        }
    }

    fn rule(&mut self, id: &str, mut rule: Section) {
        let sql = text(rule.get("sql"));
        let mut sources = sql.split("$bridges/").skip(1);
        let missing = sources.find_map(|rest| {
            let source = rest.split(['"', '\'']).next()?;
            let is_kept =
                source.contains(['#', '+']) || self.kept.contains(&format!("sources.{source}"));
            (!is_kept).then_some(source)
        });
        if let Some(source) = missing {
            let why = format!("its source `{source}` is missing");
            return self.draft.lost(&rule.name(), &why);
        }
        let written = rule.take("actions").unwrap_or_default();
        let mut actions = Vec::new();
        for (index, action) in written.as_array().into_iter().flatten().enumerate() {
            match self.action(action) {
                Some(action) => actions.push(action),
                None => self.draft.lost(
                    &rule.key(&format!("actions[{index}]")),
                    "Skein does not have this action",
                ),
            }
        }
        if actions.is_empty() && written.get(0).is_some() && rule.is_enabled() {
            let why = "no action is left, so its output is discarded: add one, or remove the rule";
            self.draft.incomplete(&rule.name(), why);
        }
        rule.insert("actions", actions);
        let from = rule.name();
        self.draft
            .set(&format!("rule_engine.rules.{id}"), rule.fields, &from);
    }

    fn action(&self, action: &Value) -> Option<Value> {
        let Some(id) = action.as_str() else {
            let is_built_in = action["function"] == "republish" || action["function"] == "console";
            return is_built_in.then(|| action.clone());
        };
        let (kind, name) = id.split_once(':')?;
        let name = self.names.name(kind, name);
        let id = format!("{}:{name}", current_type(kind));
        self.kept
            .contains(&format!("actions.{id}"))
            .then(|| id.into())
    }
}

/// Whether a source on an MQTT connector with these settings of Skein can have `no_local`.
pub(crate) fn supports_no_local(connector: &Value) -> bool {
    connector["proto_ver"] == "v5" || flag(&connector["bridge_mode"]) == Some(true)
}

/// Drops the keys that EMQX saves and Skein does not have.
fn drop_unused(part: &mut Section, draft: &mut Draft) {
    draft.drop_keys(part, "auto_reconnect reconnect_interval", ONLY_TUNING);
    draft.drop_keys(part, "mode", "in Skein, every node has its own connections");
    let why = "see the action's `resource_opts.max_buffer_bytes`";
    draft.drop_keys(part, "replayq", why);
    for (name, tuning) in TUNING {
        let mut section = part.take_section(name);
        draft.drop_keys(&mut section, tuning, ONLY_TUNING);
        for (_, key, default, why) in UNSUPPORTED.iter().filter(|it| it.0 == name) {
            if section.take_text(key).is_some_and(|it| it != *default) {
                draft.lost(&section.key(key), why);
            }
        }
        if name == "transport_options" {
            tls(&mut section, draft);
        }
        if !section.fields.is_empty() {
            part.insert(name, section.fields);
        }
    }
}

fn numbers_as_text(section: &mut Section, keys: &str) {
    for key in keys.split(' ') {
        if section.get(key).is_number() {
            section.insert(key, text(section.get(key)));
        }
    }
}

/// Later versions of EMQX write each ID as an object, which may have credentials.
fn static_client_ids(connector: &mut Section, draft: &mut Draft) {
    let mut nodes = connector.take_list("static_clientids");
    for node in &mut nodes {
        let key = node.key("ids");
        let ids = node.fields.get_mut("ids").and_then(Value::as_array_mut);
        for id in ids.into_iter().flatten().filter(|id| id.is_object()) {
            if !(id["username"].is_null() && id["password"].is_null()) {
                draft.differs(
                    &key,
                    "every ID uses the connector's `username` and `password`",
                );
            }
            *id = id["clientid"].clone();
        }
    }
    if !nodes.is_empty() {
        let nodes: Vec<_> = nodes.into_iter().map(|node| node.fields).collect();
        connector.insert("static_clientids", nodes);
    }
}

/// Reduces `ssl` to the keys that Skein has.
pub(super) fn tls(part: &mut Section, draft: &mut Draft) {
    let mut ssl = part.take_section("ssl");
    if !has_client_tls(part, &mut ssl, draft) {
        return;
    }
    let mut kept = json!({"enable": true});
    for name in [
        "cacertfile",
        "certfile",
        "keyfile",
        "server_name_indication",
        "verify",
    ] {
        if let Some(value) = ssl.take_text(name).filter(|value| value != "disable") {
            kept[name] = value.into();
        }
    }
    if kept.get("verify").is_none() {
        let how = "Skein verifies the server unless this is `verify_none`";
        draft.differs(&ssl.key("verify"), how);
    }
    draft.drop_keys(&mut ssl, "hibernate_after", ONLY_TUNING);
    draft.drop_rest(&ssl, NO_SETTING);
    part.insert("ssl", kept);
}
