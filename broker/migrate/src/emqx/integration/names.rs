//! The types and names that EMQX's connectors, actions and sources get in Skein, where several of its types are one.

use std::collections::BTreeSet;

use crate::section::Section;

pub(super) const CONFLUENT: &str = "confluent_producer";
pub(super) const EVENT_HUBS: &str = "azure_event_hub_producer";

/// EMQX's type, Skein's type, and the suffix of a name that another type has too.
const ALIASES: [(&str, &str, &str); 12] = [
    (CONFLUENT, "kafka_producer", "_confluent"),
    (EVENT_HUBS, "kafka_producer", "_event_hubs"),
    ("influxdb_api_v1", "influxdb", "_v1"),
    ("influxdb_api_v2", "influxdb", "_v2"),
    ("kafka", "kafka_producer", ""),
    ("mongodb_rs", "mongodb", "_rs"),
    ("mongodb_sharded", "mongodb", "_sharded"),
    ("mongodb_single", "mongodb", "_single"),
    ("redis_cluster", "redis", "_cluster"),
    ("redis_sentinel", "redis", "_sentinel"),
    ("redis_single", "redis", "_single"),
    ("webhook", "http", ""),
];

/// Skein's name of one of EMQX's types.
pub(super) fn current_type(written: &str) -> &str {
    let alias = ALIASES.iter().find(|it| it.0 == written);
    alias.map_or(written, |it| it.1)
}

/// The types and names in EMQX's configuration.
pub(super) struct Names(BTreeSet<(String, String)>);

impl Names {
    pub(super) fn of(root: &Section) -> Self {
        let mut all = BTreeSet::new();
        for role in ["actions", "bridges", "connectors"] {
            for (written, named) in root.get(role).as_object().into_iter().flatten() {
                let named = named.as_object().into_iter().flatten();
                all.extend(named.map(|(name, _)| (written.clone(), name.clone())));
            }
        }
        Self(all)
    }

    /// The name in Skein, which is unique within its current type.
    pub(super) fn name(&self, written: &str, name: &str) -> String {
        let mut free = name.to_owned();
        let alias = ALIASES.iter().find(|it| it.0 == written);
        let Some(&(_, kind, suffix)) = alias.filter(|it| !it.2.is_empty()) else {
            return free;
        };
        let others = self.0.iter().filter(|it| it.0 != written || it.1 != name);
        let others = others.filter(|it| current_type(&it.0) == kind);
        while others.clone().any(|it| it.1 == free) {
            free.push_str(suffix);
        }
        free
    }
}
