//! Parts of the API that a key can be limited to, under the names that files of keys have elsewhere.

use core::fmt;
use core::str::FromStr;

use super::keys::KeyProblem;

/// A part of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Who knows clients, and what they may do.
    AccessControl,
    /// Who wanted which change.
    Audit,
    /// The nodes of a cluster.
    ClusterOperations,
    /// Clients, what they want, and messages that are kept for them.
    Connections,
    /// Rules, schemas and bridges.
    DataIntegration,
    /// Gateways and their clients.
    Gateways,
    /// Nothing here.
    License,
    /// How the broker is and was.
    Monitoring,
    /// Publishing messages.
    Publish,
    /// The broker itself.
    System,
}

/// What every key may ask for, as far as its role goes. There is nothing behind the first.
const COMMON: &[&str] = &[
    "",
    "/api-docs",
    "/api/v5/api_key_scopes",
    "/api/v5/current_user",
    "/api/v5/error_codes",
    "/api/v5/logout",
    "/api/v5/openapi.json",
];

/// What belongs to which part, with all that is below it.
const PARTS: &[(&str, Scope)] = &[
    ("/api/v5/actions", Scope::DataIntegration),
    ("/api/v5/actions_probe", Scope::DataIntegration),
    ("/api/v5/alarms", Scope::Monitoring),
    ("/api/v5/audit", Scope::Audit),
    ("/api/v5/authentication", Scope::AccessControl),
    ("/api/v5/authorization", Scope::AccessControl),
    ("/api/v5/banned", Scope::Connections),
    ("/api/v5/clients", Scope::Connections),
    ("/api/v5/clients_v2", Scope::Connections),
    ("/api/v5/cluster", Scope::ClusterOperations),
    ("/api/v5/config", Scope::System),
    ("/api/v5/configs", Scope::System),
    ("/api/v5/connector_schemas", Scope::DataIntegration),
    ("/api/v5/connectors", Scope::DataIntegration),
    ("/api/v5/connectors_probe", Scope::DataIntegration),
    ("/api/v5/data", Scope::System),
    ("/api/v5/exhooks", Scope::System),
    ("/api/v5/gateways", Scope::Gateways),
    ("/api/v5/listeners", Scope::System),
    ("/api/v5/listeners_status", Scope::System),
    ("/api/v5/load_rebalance", Scope::ClusterOperations),
    ("/api/v5/log", Scope::System),
    ("/api/v5/metrics", Scope::Monitoring),
    ("/api/v5/monitor", Scope::Monitoring),
    ("/api/v5/monitor_current", Scope::Monitoring),
    ("/api/v5/mqtt/delayed", Scope::Connections),
    ("/api/v5/mqtt/retainer", Scope::Connections),
    ("/api/v5/mqtt/topic_metrics", Scope::Monitoring),
    ("/api/v5/nodes", Scope::ClusterOperations),
    ("/api/v5/opentelemetry", Scope::System),
    ("/api/v5/plugins", Scope::System),
    ("/api/v5/prometheus", Scope::Monitoring),
    ("/api/v5/publish", Scope::Publish),
    ("/api/v5/rule_events", Scope::DataIntegration),
    ("/api/v5/rule_test", Scope::DataIntegration),
    ("/api/v5/rules", Scope::DataIntegration),
    ("/api/v5/schema_registry", Scope::DataIntegration),
    ("/api/v5/slow_subscriptions", Scope::Monitoring),
    ("/api/v5/sources", Scope::DataIntegration),
    ("/api/v5/sources_probe", Scope::DataIntegration),
    ("/api/v5/stats", Scope::Monitoring),
    ("/api/v5/statsd", Scope::System),
    ("/api/v5/store", Scope::System),
    ("/api/v5/subscriptions", Scope::Connections),
    ("/api/v5/topics", Scope::Connections),
    ("/api/v5/trace", Scope::Monitoring),
    ("/api/v5/watch", Scope::Monitoring),
    ("/cluster", Scope::ClusterOperations),
    ("/config", Scope::System),
    ("/log", Scope::System),
    ("/metrics", Scope::Monitoring),
    ("/store", Scope::System),
];

impl Scope {
    /// All of them, by name.
    pub const ALL: [Self; 10] = [
        Self::AccessControl,
        Self::Audit,
        Self::ClusterOperations,
        Self::Connections,
        Self::DataIntegration,
        Self::Gateways,
        Self::License,
        Self::Monitoring,
        Self::Publish,
        Self::System,
    ];

    /// The part in a word.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::AccessControl => "access_control",
            Self::Audit => "audit",
            Self::ClusterOperations => "cluster_operations",
            Self::Connections => "connections",
            Self::DataIntegration => "data_integration",
            Self::Gateways => "gateways",
            Self::License => "license",
            Self::Monitoring => "monitoring",
            Self::Publish => "publish",
            Self::System => "system",
        }
    }

    /// What belongs to it.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::AccessControl => "Authenticators, users and ACL rules",
            Self::Audit => "The audit log",
            Self::ClusterOperations => "Nodes, evacuation and rebalancing",
            Self::Connections => {
                "Clients, subscriptions, topics, bans, retained and delayed messages"
            }
            Self::DataIntegration => "Rules, schemas, connectors, actions and sources",
            Self::License => "Nothing; accepted for compatibility with EMQX key files",
            Self::Gateways => "Gateways and their clients",
            Self::Monitoring => {
                "Metrics, metric history, alarms, packet traces and slow subscribers"
            }
            Self::Publish => "Publishing messages",
            Self::System => "Configuration, listeners, log level, checkpoints and backups",
        }
    }

    /// What a path belongs to; `None`: nothing, or it is for every key.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let is_below = |part: &str| {
            let rest = path.strip_prefix(part);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if path == "/api/v5/load_rebalance/availability_check" {
            return None;
        }
        let found = PARTS.iter().find(|(part, _)| is_below(part));
        found.map(|(_, scope)| *scope)
    }

    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl FromStr for Scope {
    type Err = KeyProblem;

    fn from_str(name: &str) -> Result<Self, KeyProblem> {
        let scope = Self::ALL.into_iter().find(|scope| scope.name() == name);
        scope.ok_or(KeyProblem::Scope)
    }
}

/// The parts of the API that a key is for. The default is for all, also for those that come later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scopes(Option<u16>);

impl Scopes {
    /// Whether a key is for all parts.
    #[must_use]
    pub const fn are_all(self) -> bool {
        self.0.is_none()
    }

    /// Whether a key is for this part.
    pub(crate) fn contains(self, scope: Scope) -> bool {
        self.iter().any(|own| own == scope)
    }

    /// The parts, by name.
    pub fn iter(self) -> impl Iterator<Item = Scope> {
        let all = Scope::ALL.into_iter();
        all.filter(move |scope| self.0.is_none_or(|bits| bits & scope.bit() != 0))
    }

    /// Why such a key may not ask for a path, if it may not.
    pub(crate) fn refuse(self, path: &str) -> Option<String> {
        let scope = Scope::of(path);
        if self.are_all() || COMMON.contains(&path) {
            return None;
        }
        let is_meant = scope.is_some_and(|scope| self.contains(scope));
        let belongs = scope.map_or("no scope", Scope::name);
        (!is_meant).then(|| {
            format!(
                "a key with the scopes {self} may not make this request, which belongs to {belongs}"
            )
        })
    }
}

impl FromIterator<Scope> for Scopes {
    /// None at all: the key is for all parts.
    fn from_iter<I: IntoIterator<Item = Scope>>(scopes: I) -> Self {
        let bits = scopes.into_iter().fold(0, |bits, scope| bits | scope.bit());
        Self((bits != 0).then_some(bits))
    }
}

/// Names with commas between them.
impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.iter().map(Scope::name).collect();
        f.write_str(&names.join(","))
    }
}

impl FromStr for Scopes {
    type Err = KeyProblem;

    fn from_str(text: &str) -> Result<Self, KeyProblem> {
        let scopes = text.split(',').map(|name| name.trim().parse::<Scope>());
        scopes.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_belongs_to_one_part_with_all_below_it() {
        for (path, scope) in [
            ("/api/v5/monitor/nodes/{node}", Some(Scope::Monitoring)),
            ("/api/v5/monitor_current", Some(Scope::Monitoring)),
            ("/api/v5/mqtt/retainer/messages", Some(Scope::Connections)),
            ("/api/v5/authorization/cache", Some(Scope::AccessControl)),
            ("/store/checkpoints", Some(Scope::System)),
            ("/log/level", Some(Scope::System)),
            ("/api/v5/clientsandmore", None),
            ("/api/v5/error_codes", None),
        ] {
            assert_eq!(Scope::of(path), scope, "{path}");
        }
    }

    #[test]
    fn a_key_is_for_what_it_names_and_nothing_that_is_new() {
        let scopes: Scopes = "publish, audit".parse().expect("valid");
        assert_eq!(scopes.to_string(), "audit,publish");
        assert_eq!(scopes.refuse("/api/v5/audit"), None);
        assert_eq!(scopes.refuse(""), None, "there is nothing there");
        for path in ["/api/v5/clients", "/metrics", "/api/v5/new"] {
            assert!(scopes.refuse(path).is_some(), "{path}");
            assert_eq!(Scopes::default().refuse(path), None, "{path}");
        }
        assert_eq!("publish,all".parse::<Scopes>(), Err(KeyProblem::Scope));
        let none = core::iter::empty::<Scope>();
        assert_eq!(none.collect::<Scopes>(), Scopes::default());
    }
}
