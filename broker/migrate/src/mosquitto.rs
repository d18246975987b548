//! Translates a configuration of Mosquitto 2.

mod access;
mod bridges;
mod listeners;
mod read;
mod topics;

use std::path::Path;

use serde_json::Value;

use self::read::Options;
pub(crate) use self::read::is_option;
use crate::draft::Draft;
use crate::section::{Section, flag, text};
use crate::table::Action::{Drop, Lose, Move, Off, TryMove};
use crate::table::{MISSING, Row, TUNING, apply, packet_size, seconds, unchanged, unlimited};
use crate::{Migration, MigrationError};

#[rustfmt::skip]
const GLOBAL: &[Row] = &[
    ("max_packet_size", Move("mqtt.max_packet_size", packet_size)),
    ("retain_available", Move("mqtt.retain_available", boolean)),
    ("max_inflight_messages", TryMove("mqtt.max_inflight", inflight_limit)),
    ("max_queued_messages", TryMove("mqtt.max_mqueue_len", unlimited)),
    ("max_queued_bytes", TryMove("mqtt.max_mqueue_bytes", unlimited)),
    ("queue_qos0_messages", TryMove("mqtt.mqueue_store_qos0", boolean)),
    ("upgrade_outgoing_qos", TryMove("mqtt.upgrade_qos", boolean)),
    ("allow_duplicate_messages", TryMove("mqtt.overlapping_subscriptions", overlapping)),
    ("memory_limit", TryMove("node.max_memory", unlimited)),
    ("persistence retained_persistence", Move("store.enabled", boolean)),
    ("sys_interval", TryMove("sys_topics.sys_msg_interval", seconds)),
    ("persistence_file persistence_location", Drop("Skein does not read Mosquitto's database: set `node.data_dir` to a new folder")),
    ("autosave_interval autosave_on_changes", Drop("Skein stores every change: see `store.durability`")),
    ("pid_file user", Drop("leave this to the service manager")),
    ("check_retain_source", Drop("Skein authorizes a retained message once, when it is published")),
    ("max_keepalive", Lose("clients keep the keep-alive that they ask for: see `mqtt.server_keepalive`")),
    ("connection_messages log_facility log_timestamp log_timestamp_format websockets_log_level", Drop("see `log`")),
    ("set_tcp_nodelay store_clean_interval", TUNING),
    ("max_inflight_bytes retry_interval websockets_headers_size", MISSING),
    ("clientid_prefixes", Off("use an authenticator with `mechanism = cinfo` instead, and remove this option")),
    ("global_max_clients global_max_connections", Off("set `max_connections` for each listener instead")),
    ("*", Off("Mosquitto's plugins can't be translated: configure Skein's authentication backends, and remove this option")),
];

/// Mosquitto's log types from the most verbose on, with Skein's levels.
const LEVELS: [(&str, &str); 7] = [
    ("all", "debug"),
    ("debug", "debug"),
    ("information", "info"),
    ("notice", "info"),
    ("warning", "warning"),
    ("error", "error"),
    ("none", "off"),
];

/// Translates a `mosquitto.conf`, with the files that it includes and its ACL files.
///
/// # Errors
///
/// If a file can't be read, or an option that might restrict access can't be translated.
pub fn from_mosquitto(file: &Path) -> Result<Migration, MigrationError> {
    let (mut options, mut draft) = (Options::read(file)?, Draft::default());
    let translated = listeners::translate(&mut options, &mut draft);
    access::translate(&translated, &mut draft);
    for bridge in options.bridges {
        bridges::translate(bridge, &mut draft);
    }
    let mut global = options.global;
    if global
        .take("per_listener_settings")
        .is_some_and(|it| flag(&it).is_none())
    {
        draft.error("per_listener_settings", "must be `true` or `false`");
    }
    log(&mut global, &mut draft);
    limits(&mut global, &mut draft);
    apply(GLOBAL, &global, "", &mut draft);
    draft.differs("$SYS/broker/", "Skein's topics are below `$SYS/brokers/`");
    draft.finish("Mosquitto")
}

/// Translates limits, with Mosquitto's defaults. Skein's would refuse large messages.
fn limits(global: &mut Section, draft: &mut Draft) {
    let packet = global
        .get("max_packet_size")
        .as_u64()
        .filter(|size| *size > 0);
    if let Some(payload) = global.get("message_size_limit").as_u64() {
        global.take("message_size_limit");
        if payload > 0 && packet.is_none_or(|packet| payload < packet) {
            global.insert("max_packet_size", payload);
            let how =
                "has become `mqtt.max_packet_size`, which also counts the topic and the properties";
            draft.differs("message_size_limit", how);
        }
    }
    for name in ["global_max_clients", "global_max_connections"] {
        if *global.get(name) == -1 {
            global.take(name);
        }
    }
    global.set_default("max_packet_size", 0);
    global.set_default("max_inflight_messages", 20);
    global.set_default("queue_qos0_messages", false);
    if global.has("max_queued_messages") || global.has("max_queued_bytes") {
        draft.set("mqtt.mqueue_overflow", "drop_newest", "max_queued_messages");
    }
    let from = "persistent_client_expiration";
    let expiry = global.take_text(from).map(|written| {
        // Here `m` is a month.
        let days = |unit, days: u64| {
            let count: u64 = written.strip_suffix(unit)?.parse().ok()?;
            Some(format!("{}d", count.checked_mul(days)?))
        };
        let days = days('m', 30).or_else(|| days('y', 365));
        days.unwrap_or_else(|| written.clone())
    });
    if let Some(expiry) = expiry {
        draft.set("mqtt.session_expiry_interval", expiry, from);
    } else {
        let how = "MQTT 3 sessions last 14 days instead of for ever; set `mqtt.session_expiry_interval` if your clients stay offline longer";
        draft.differs(from, how);
    }
}

fn log(global: &mut Section, draft: &mut Draft) {
    let mut take = |name: &str| -> Vec<String> {
        let items = global.take(name).unwrap_or_default();
        items.as_array().into_iter().flatten().map(text).collect()
    };
    let (kinds, destinations) = (take("log_type"), take("log_dest"));
    let is_wanted = |kind: &str| {
        kinds
            .iter()
            .any(|it| it.split_whitespace().next() == Some(kind))
    };
    if let Some((_, level)) = LEVELS.iter().find(|(kind, _)| is_wanted(kind)) {
        draft.set("log.level", *level, "log_type");
        let how = format!("`log.level` is `{level}`, which includes all that is more severe");
        draft.differs("log_type", &how);
    } else if !kinds.is_empty() {
        draft.dropped("log_type", "see `skein trace`");
    }
    let mut has_console = destinations.is_empty();
    for destination in &destinations {
        match destination
            .split_once(char::is_whitespace)
            .unwrap_or((destination, ""))
        {
            ("file", path) => {
                draft.set("log.file.enable", true, "log_dest");
                draft.set("log.file.path", path.trim(), "log_dest");
                let how =
                    "Skein's user must be able to write there, and Skein rotates the file itself";
                draft.differs("log_dest file", how);
            }
            ("none", _) => {}
            ("stderr", _) => has_console = true,
            (other, _) => {
                has_console = true;
                draft.differs(&format!("log_dest {other}"), "Skein logs to standard error");
            }
        }
    }
    if !has_console {
        draft.set("log.console.enable", false, "log_dest");
    }
}

fn boolean(value: &Value) -> Value {
    flag(value).map_or_else(|| value.clone(), Value::from)
}

fn inflight_limit(value: &Value) -> Value {
    if *value == 0 {
        u16::MAX.into()
    } else {
        unchanged(value)
    }
}

/// Translates `allow_duplicate_messages` to `mqtt.overlapping_subscriptions`.
fn overlapping(value: &Value) -> Value {
    if flag(value) == Some(true) {
        "each"
    } else {
        "one"
    }
    .into()
}
