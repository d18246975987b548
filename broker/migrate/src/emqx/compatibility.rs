//! The compatibility setting, and warnings about the differences that it leaves.

use serde_json::Value;

use crate::draft::Draft;
use crate::section::{Section, flag, text};

const WILLS: &str = "is on: `$SYS` events, Prometheus names and the tolerance for malformed packets follow EMQX. A will \
    that the ACL denies at CONNECT is never published, even if the ACL allows it later";

const METRICS: &str = "EMQX serves metrics without a key, and Skein answers 401. Give the Prometheus job an API key, or \
    open the metrics to everybody with the line `prometheus.enable_basic_auth = false`";

const BINARY: &str = "a payload that is not UTF-8 can't be sent as JSON, and becomes a dead letter; EMQX sends it with \
    replacement characters. For binary payloads, select `base64_encode(payload) AS payload`";

/// Call it after the rules and actions have been translated.
pub(super) fn translate(root: &Section, draft: &mut Draft) {
    let key = "broker.emqx_compatibility";
    draft.set(key, true, key);
    draft.note(key, WILLS);
    if flag(&root.get("prometheus")["enable_basic_auth"]).is_none() {
        draft.differs("prometheus", METRICS);
    }
    let tree = draft.tree();
    for (id, rule) in tree["rule_engine"]["rules"]
        .as_object()
        .into_iter()
        .flatten()
    {
        let mut actions = rule["actions"].as_array().into_iter().flatten();
        if selects_payload(&text(&rule["sql"])) && actions.any(|it| sends_whole_output(it, &tree)) {
            draft.differs(&format!("rule_engine.rules.{id}"), BINARY);
        }
    }
}

/// Takes `strict_mode` out of an `mqtt` section, and warns if it was on.
pub(super) fn strict_mode(mqtt: &mut Section, draft: &mut Draft) {
    if mqtt.take_flag("strict_mode") == Some(true) {
        let why =
            "some malformed packets are accepted, unless you remove `broker.emqx_compatibility`";
        draft.lost(&mqtt.key("strict_mode"), why);
    }
}

/// Whether a statement appears to select the unchanged payload of messages.
fn selects_payload(sql: &str) -> bool {
    let words: Vec<_> = sql.split_whitespace().skip(1).collect();
    let statement = words.join(" ").to_lowercase();
    let Some((columns, from)) = statement.split_once(" from ") else {
        return false;
    };
    let is_raw = |it: &str| matches!(it, "*" | "payload") || it.starts_with("payload as ");
    let has_messages = !from.contains("$events/") || from.contains("$events/message");
    has_messages && columns.split(',').map(str::trim).any(is_raw)
}

/// Whether a rule's action is an HTTP request whose body is the rule's output as JSON.
fn sends_whole_output(action: &Value, tree: &Value) -> bool {
    let Some(("http" | "webhook", name)) = action.as_str().and_then(|it| it.split_once(':')) else {
        return false;
    };
    let body = text(&tree["actions"]["http"][name]["parameters"]["body"]);
    body.is_empty() || body.contains("${.}")
}
