//! Confluent and Azure Event Hubs, which are Kafka producers with other defaults.

use super::names::{CONFLUENT, EVENT_HUBS, Names};
use crate::draft::Draft;
use crate::section::{Section, words};

/// Writes out what the type of a hosted service implies. Other types stay as they are.
pub(super) fn translate(kind: &str, part: &mut Section, names: &Names, draft: &mut Draft) {
    if ![CONFLUENT, EVENT_HUBS].contains(&kind) {
        return;
    }
    if let Some(connector) = part.take_text("connector") {
        part.insert("connector", names.name(kind, &connector));
        return;
    }
    let mut authentication = part.take_section("authentication");
    authentication.set_default("mechanism", "plain");
    if kind == EVENT_HUBS {
        authentication.set_default("username", "$ConnectionString");
        let mut hosts = words(part.get("bootstrap_hosts"), ',');
        for host in hosts.iter_mut().filter(|host| !host.contains(':')) {
            host.push_str(":9093");
        }
        part.insert("bootstrap_hosts", hosts.join(","));
    }
    part.insert("authentication", authentication.fields);
    let mut ssl = part.take_section("ssl");
    ssl.insert("enable", true);
    let why = "each Kafka broker is verified by its own name";
    draft.drop_keys(&mut ssl, "server_name_indication", why);
    part.insert("ssl", ssl.fields);
}
