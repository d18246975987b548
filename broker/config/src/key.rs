//! Key metadata, from which the reference page is generated.

use crate::Owner;

/// A declared key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// Dotted path; `<name>` stands for a name that the operator chooses, `[]` for an item of a list.
    pub path: String,
    /// A description of the type, with its unit.
    pub kind: String,
    /// The default value.
    pub default: String,
    /// The allowed range, if any.
    pub range: Option<String>,
    /// The description.
    pub about: String,
    /// Whether its value is one node's or the cluster's.
    pub owner: Owner,
}

/// A field of a section as declared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Declaration {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) default: &'static str,
    pub(crate) range: Option<&'static str>,
    pub(crate) owner: Owner,
}

/// Why keys need a restart, by prefix. The first match applies.
const RESTART_REASONS: [(&str, &str); 14] = [
    ("api.", "The HTTP server is built at startup."),
    (
        "authentication_settings.",
        "The authentication threads are set up at startup.",
    ),
    ("cluster.", "The node joins its cluster with this value."),
    ("dashboard.", "The HTTP server is built at startup."),
    ("node.data_dir", "The store is opened with this value."),
    ("node.name", "The node joins its cluster with this value."),
    ("node.rack", "The node joins its cluster with this value."),
    ("node.role", "The node joins its cluster with this value."),
    ("node.", "Threads and memory are assigned at startup."),
    (
        "opentelemetry.",
        "The log exporter starts before the broker.",
    ),
    ("rule_engine.", "The jq workers are set up at startup."),
    ("shutdown.", "The shards are started with this value."),
    ("store.", "The store is opened with this value."),
    ("tenants.", "Existing sessions are bound to their tenant."),
];

/// Why a change of this key waits for a restart; `None` if it does not.
#[must_use]
pub fn restart_reason(path: &str) -> Option<&'static str> {
    // A zone only repeats these two, so adding one changes neither.
    if matches!(
        path,
        "mqtt.mqueue_priorities" | "mqtt.mqueue_default_priority"
    ) {
        Some("Existing queues are ordered by priority.")
    } else if path == "authorization.include_mountpoint" {
        Some("It changes the meaning of every ACL rule.")
    } else if path == "broker.route_cache_size" {
        Some("The shards are started with this value.")
    } else if is_applied_on_reload(path) {
        None
    } else {
        let found = RESTART_REASONS
            .iter()
            .find(|(prefix, _)| path.starts_with(prefix));
        Some(found.map_or("It is read only at startup.", |(_, reason)| reason))
    }
}

/// Whether a change of this key takes effect without a restart.
#[must_use]
pub fn is_reloadable(path: &str) -> bool {
    restart_reason(path).is_none()
}

/// The keys of `mqtt` whose values a connection keeps.
const KEPT_MQTT_KEYS: [&str; 19] = [
    "client_attrs_init",
    "exclusive_subscription",
    "idle_timeout",
    "keepalive_multiplier",
    "max_clientid_len",
    "max_inflight",
    "max_packet_size",
    "max_qos_allowed",
    "max_receive",
    "max_session_expiry_interval",
    "max_topic_alias",
    "max_topic_alias_out",
    "response_information",
    "retain_available",
    "retry_interval",
    "server_keepalive",
    "shared_subscription",
    "validate_payload_format",
    "wildcard_subscription",
];

/// Whether connected clients are not affected by a change of this key until they reconnect.
#[must_use]
pub fn is_for_new_connections(path: &str) -> bool {
    let mut names = path.split(['.', '[']);
    let is_rate = |name: &str| {
        !name.starts_with("max_conn") && (name.ends_with("_rate") || name.ends_with("_burst"))
    };
    let is_kept = |name: Option<&str>| name.is_some_and(|it| KEPT_MQTT_KEYS.contains(&it));
    match names.next().unwrap_or_default() {
        "authentication" | "auto_subscribe" | "rewrite" => true,
        "authentication_settings" => names.eq(["allow_anonymous"]),
        "gateway" | "listeners" => {
            let immediate = [
                "bind",
                "crlfiles",
                "enable",
                "high_watermark",
                "send_timeout",
                "when_stopped",
            ];
            let name = names.next_back();
            name.is_some_and(|name| !is_rate(name) && !immediate.contains(&name))
        }
        "mqtt" => is_kept(names.next()),
        "store" => names.eq(["durability"]),
        "zones" => match names.nth(1) {
            Some("mqtt") => is_kept(names.next()),
            name => matches!(name, Some("durability" | "limits")),
        },
        _ => false,
    }
}

fn is_applied_on_reload(path: &str) -> bool {
    let (section, key) = path.split_once(['.', '[']).unwrap_or((path, ""));
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|it| key.starts_with(it));
    match section {
        "actions"
        | "alarms"
        | "authentication"
        | "authorization"
        | "auto_subscribe"
        | "banned"
        | "broker"
        | "connectors"
        | "delayed"
        | "exhook"
        | "flapping_detect"
        | "gateway"
        | "listeners"
        | "log"
        | "mq"
        | "mqtt"
        | "overload_protection"
        | "plugins"
        | "prometheus"
        | "retainer"
        | "rewrite"
        | "schema_registry"
        | "slow_subs"
        | "sources"
        | "statsd"
        | "streams"
        | "sys_topics"
        | "zones" => true,
        "api" => key == "key_file" || key.starts_with("keys."),
        "authentication_settings" => matches!(key, "allow_anonymous" | "watch_files"),
        "cluster" => starts_with(&["seeds", "tls."]),
        "dashboard" => starts_with(&["sso.", "token_", "unsuccessful_login_", "users."]),
        "node" => key == "weight",
        "opentelemetry" => {
            matches!(key, "cacertfile" | "endpoint" | "headers" | "trace_topics")
                || key.starts_with("metrics.")
        }
        "rule_engine" => starts_with(&[
            "rules.",
            "dead_letter_ttl",
            "ignore_sys_message",
            "max_dead_letter_bytes",
        ]),
        "store" => key == "durability",
        "tenants" => !matches!(key, "attribute" | "isolate"),
        _ => false,
    }
}
