//! Confluent and Azure Event Hubs, which are Kafka producers with other defaults.

use std::collections::BTreeSet;

use crate::draft::Draft;
use crate::section::{Section, words};

pub(super) const CONFLUENT: &str = "confluent_producer";
pub(super) const EVENT_HUBS: &str = "azure_event_hub_producer";

/// The types and names of all Kafka producers, which share one type in Skein.
pub(super) struct Producers(BTreeSet<(&'static str, String)>);

impl Producers {
    pub(super) fn of(root: &Section) -> Self {
        let mut all = BTreeSet::new();
        for role in ["actions", "bridges", "connectors"] {
            for kind in [CONFLUENT, EVENT_HUBS, "kafka", "kafka_producer"] {
                let named = root.get(role)[kind].as_object().into_iter().flatten();
                all.extend(named.map(|(name, _)| (kind, name.clone())));
            }
        }
        Self(all)
    }

    /// The name in Skein. That of a hosted service gets a suffix if another type has it too.
    pub(super) fn name(&self, kind: &str, name: &str) -> String {
        let suffix = match kind {
            CONFLUENT => "_confluent",
            EVENT_HUBS => "_event_hubs",
            _ => return name.to_owned(),
        };
        let mut free = name.to_owned();
        while self
            .0
            .iter()
            .any(|it| it.1 == free && (it.0 != kind || it.1 != name))
        {
            free.push_str(suffix);
        }
        free
    }

    /// Writes out what the type of a hosted service implies. Other types stay as they are.
    pub(super) fn translate(
        &self,
        (kind, name): (&str, &str),
        part: &mut Section,
        draft: &mut Draft,
    ) {
        if ![CONFLUENT, EVENT_HUBS].contains(&kind) {
            return;
        }
        let how = format!("it has become `kafka_producer:{}`", self.name(kind, name));
        draft.differs(&part.name(), &how);
        if let Some(connector) = part.take_text("connector") {
            part.insert("connector", self.name(kind, &connector));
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
}
