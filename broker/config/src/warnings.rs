//! Values that are valid, but may not mean what their author expects.

use serde_json::Value;

use crate::value::Interval;
use crate::{Config, Finding, Origin};

/// The durations in documents, whose fields other components declare.
const DURATIONS: [&str; 15] = [
    "auto_reconnect",
    "batch_time",
    "connect_timeout",
    "dead_letter_ttl",
    "health_check_interval",
    "health_check_timeout",
    "interval",
    "keepalive",
    "max_wait_time",
    "metadata_request_timeout",
    "reject_after",
    "request_timeout",
    "request_ttl",
    "session_expiry_interval",
    "time_interval",
];

/// The warning for the duration `text` at `path`, if it is a nonzero number without a unit.
pub(crate) fn missing_unit(path: &str, text: &str, origin: &Origin) -> Option<Finding> {
    let meaning = Interval::from_setting(text).filter(|_| text.parse::<Interval>().is_err())?;
    let message =
        format!("`{path}` has no unit, so {text} means {meaning}; write `{text}ms` or `{text}s`");
    Some(Finding::new(origin, message))
}

/// The warnings about bridges and hook servers.
pub(crate) fn of_documents(config: &Config) -> Vec<Finding> {
    let (servers, mut found) = (&config.exhook.servers.0, Vec::new());
    let bridges = [&config.connectors, &config.actions, &config.sources];
    let bridges = bridges.into_iter().flat_map(|all| all.0.values());
    for document in bridges.map(|it| &**it).chain(servers) {
        find_missing_units(
            &document.path,
            &document.value,
            &document.origin,
            &mut found,
        );
    }
    found
}

fn find_missing_units(path: &str, object: &Value, origin: &Origin, found: &mut Vec<Finding>) {
    for (name, value) in object.as_object().into_iter().flatten() {
        if DURATIONS.contains(&name.as_str()) {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            found.extend(missing_unit(&format!("{path}.{name}"), &text, origin));
        } else if value.is_object() && name != "headers" {
            find_missing_units(&format!("{path}.{name}"), value, origin, found);
        }
    }
}
