//! The MQTT bridge of the first releases of EMQX 5.0, which has one `direction` and a `connector`.

use crate::draft::Draft;
use crate::section::Section;

/// Its keys for each direction, and where later releases have them.
#[rustfmt::skip]
const MOVED: [(&str, &str, &str, &str); 11] = [
    ("egress", "local_topic", "local", "topic"),
    ("egress", "remote_topic", "remote", "topic"),
    ("egress", "remote_qos", "remote", "qos"),
    ("egress", "retain", "remote", "retain"),
    ("egress", "payload", "remote", "payload"),
    ("ingress", "remote_topic", "remote", "topic"),
    ("ingress", "remote_qos", "remote", "qos"),
    ("ingress", "local_topic", "local", "topic"),
    ("ingress", "local_qos", "local", "qos"),
    ("ingress", "retain", "local", "retain"),
    ("ingress", "payload", "local", "payload"),
];

/// Gives `bridge` the later form. A `connector` that names an entry of `connectors` stays.
pub(super) fn upgrade(bridge: &mut Section, draft: &mut Draft) {
    let is_early = bridge.has("connector") || bridge.has("remote_topic");
    let direction = bridge.take_text("direction");
    if !is_early {
        return;
    }
    let connector = bridge.take_section("connector");
    bridge.fields.extend(connector.fields);
    let direction = direction.unwrap_or_else(|| "egress".to_owned());
    if !MOVED.iter().any(|row| row.0 == direction) {
        return draft.error(&bridge.key("direction"), "expected `ingress` or `egress`");
    }
    let mut sides = bridge.take_section(&direction);
    for (_, key, side, name) in MOVED.into_iter().filter(|row| row.0 == direction) {
        if let Some(value) = bridge.take(key) {
            let mut settings = sides.take_section(side);
            settings.insert(name, value);
            sides.insert(side, settings.fields);
        }
    }
    bridge.insert(&direction, sides.fields);
}
