//! Scopes, which limit a key to parts of the API. Their names are those of EMQX's key files.

use core::fmt;
use core::str::FromStr;

use super::keys::KeyError;

/// A part of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Authentication and authorization of clients.
    AccessControl,
    /// The audit log.
    Audit,
    /// The nodes of a cluster.
    ClusterOperations,
    /// Clients, subscriptions, bans, and retained and delayed messages.
    Connections,
    /// Rules, schemas and bridges.
    DataIntegration,
    /// Gateways and their clients.
    Gateways,
    /// Grants nothing; accepted for compatibility.
    License,
    /// Metrics, alarms and traces.
    Monitoring,
    /// Publishing messages.
    Publish,
    /// Configuration, listeners and backups.
    System,
}

/// Routes that need no scope; the role still applies. The empty path stands for a request that matches no route.
const UNSCOPED: &[&str] = &[
    "",
    "/api-docs",
    "/api/v5/api_key_scopes",
    "/api/v5/current_user",
    "/api/v5/error_codes",
    "/api/v5/logout",
    "/api/v5/openapi.json",
];

/// The scope of each path prefix.
const PREFIXES: &[(&str, Scope)] = &[
    ("/api/v5/actions", Scope::DataIntegration),
    ("/api/v5/actions_probe", Scope::DataIntegration),
    // The first match applies. A webhook makes the broker send requests, which monitoring may not.
    ("/api/v5/alarms/webhooks", Scope::System),
    ("/api/v5/alarms", Scope::Monitoring),
    ("/api/v5/audit", Scope::Audit),
    ("/api/v5/authentication", Scope::AccessControl),
    ("/api/v5/authorization", Scope::AccessControl),
    ("/api/v5/banned", Scope::Connections),
    ("/api/v5/bridges", Scope::DataIntegration),
    ("/api/v5/clients", Scope::Connections),
    ("/api/v5/clients_v2", Scope::Connections),
    ("/api/v5/cluster", Scope::ClusterOperations),
    ("/api/v5/config", Scope::System),
    ("/api/v5/configs", Scope::System),
    ("/api/v5/connector_schemas", Scope::DataIntegration),
    ("/api/v5/connectors", Scope::DataIntegration),
    ("/api/v5/connectors_probe", Scope::DataIntegration),
    ("/api/v5/data", Scope::System),
    ("/api/v5/demo", Scope::System),
    ("/api/v5/devices", Scope::AccessControl),
    ("/api/v5/drops", Scope::Monitoring),
    ("/api/v5/exhooks", Scope::System),
    ("/api/v5/gateways", Scope::Gateways),
    ("/api/v5/listeners", Scope::System),
    ("/api/v5/listeners_status", Scope::System),
    ("/api/v5/load_rebalance", Scope::ClusterOperations),
    ("/api/v5/log", Scope::System),
    ("/api/v5/metrics", Scope::Monitoring),
    ("/api/v5/monitor", Scope::Monitoring),
    ("/api/v5/monitor_current", Scope::Monitoring),
    ("/api/v5/mqtt/auto_subscribe", Scope::System),
    ("/api/v5/mqtt/client", Scope::System),
    ("/api/v5/mqtt/delayed", Scope::Connections),
    ("/api/v5/mqtt/retainer", Scope::Connections),
    ("/api/v5/mqtt/topic_metrics", Scope::Monitoring),
    ("/api/v5/mqtt/topic_rewrite", Scope::System),
    ("/api/v5/nodes", Scope::ClusterOperations),
    ("/api/v5/opentelemetry", Scope::System),
    ("/api/v5/plugins", Scope::System),
    ("/api/v5/prometheus", Scope::Monitoring),
    ("/api/v5/publish", Scope::Publish),
    ("/api/v5/queue", Scope::Connections),
    ("/api/v5/queues", Scope::Connections),
    ("/api/v5/refusals", Scope::Connections),
    ("/api/v5/request", Scope::Publish),
    ("/api/v5/rule_events", Scope::DataIntegration),
    ("/api/v5/rule_test", Scope::DataIntegration),
    ("/api/v5/rules", Scope::DataIntegration),
    ("/api/v5/schema_registry", Scope::DataIntegration),
    ("/api/v5/sessions_count", Scope::Connections),
    ("/api/v5/slow_subscriptions", Scope::Monitoring),
    ("/api/v5/sources", Scope::DataIntegration),
    ("/api/v5/sources_probe", Scope::DataIntegration),
    ("/api/v5/stats", Scope::Monitoring),
    ("/api/v5/statsd", Scope::System),
    ("/api/v5/store", Scope::System),
    ("/api/v5/stream", Scope::Connections),
    ("/api/v5/streams", Scope::Connections),
    ("/api/v5/subscribe", Scope::Connections),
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
    /// All scopes, in alphabetical order.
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

    /// The name used in key files and in the API.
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

    /// A description of what the scope covers.
    #[must_use]
    pub const fn about(self) -> &'static str {
        match self {
            Self::AccessControl => "Authenticators, users and ACL rules",
            Self::Audit => "The audit log",
            Self::ClusterOperations => "Nodes, evacuation and rebalancing",
            Self::Connections => {
                "Clients, subscriptions, topics, bans, streams, queues, retained and delayed messages"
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

    /// The scope that a path belongs to, if any.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let is_below = |prefix: &str| {
            let rest = path.strip_prefix(prefix);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if path == "/api/v5/load_rebalance/availability_check" {
            return None;
        }
        let found = PREFIXES.iter().find(|(prefix, _)| is_below(prefix));
        found.map(|(_, scope)| *scope)
    }

    const fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl FromStr for Scope {
    type Err = KeyError;

    fn from_str(name: &str) -> Result<Self, KeyError> {
        let scope = Self::ALL.into_iter().find(|scope| scope.name() == name);
        scope.ok_or(KeyError::Scope)
    }
}

/// The scopes of a key. The default is unrestricted, which includes future scopes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scopes(Option<u16>);

impl Scopes {
    /// Whether the key has no scope restriction.
    #[must_use]
    pub const fn is_unrestricted(self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn contains(self, scope: Scope) -> bool {
        self.iter().any(|own| own == scope)
    }

    /// The granted scopes, in alphabetical order.
    pub fn iter(self) -> impl Iterator<Item = Scope> {
        let all = Scope::ALL.into_iter();
        all.filter(move |scope| self.0.is_none_or(|bits| bits & scope.bit() != 0))
    }

    /// The error message if these scopes do not cover `path`.
    pub(crate) fn refusal(self, path: &str) -> Option<String> {
        let scope = Scope::of(path);
        if self.is_unrestricted() || UNSCOPED.contains(&path) {
            return None;
        }
        let is_granted = scope.is_some_and(|scope| self.contains(scope));
        let required = scope.map_or("no scope", Scope::name);
        (!is_granted).then(|| {
            format!(
                "a key with the scopes {self} may not make this request, which belongs to {required}"
            )
        })
    }
}

impl FromIterator<Scope> for Scopes {
    /// An empty list means unrestricted.
    fn from_iter<I: IntoIterator<Item = Scope>>(scopes: I) -> Self {
        let bits = scopes.into_iter().fold(0, |bits, scope| bits | scope.bit());
        Self((bits != 0).then_some(bits))
    }
}

/// A comma-separated list of names.
impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.iter().map(Scope::name).collect();
        f.write_str(&names.join(","))
    }
}

impl FromStr for Scopes {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let scopes = text.split(',').map(|name| name.trim().parse::<Scope>());
        scopes.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_covers_all_paths_below_its_prefixes() {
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
    fn a_scoped_key_is_denied_other_and_unknown_paths() {
        let scopes: Scopes = "publish, audit".parse().expect("valid");
        assert_eq!(scopes.to_string(), "audit,publish");
        assert_eq!(scopes.refusal("/api/v5/audit"), None);
        assert_eq!(scopes.refusal(""), None, "an unmatched path needs no scope");
        for path in ["/api/v5/clients", "/metrics", "/api/v5/new"] {
            assert!(scopes.refusal(path).is_some(), "{path}");
            assert_eq!(Scopes::default().refusal(path), None, "{path}");
        }
        assert_eq!("publish,all".parse::<Scopes>(), Err(KeyError::Scope));
        let none = core::iter::empty::<Scope>();
        assert_eq!(none.collect::<Scopes>(), Scopes::default());
    }
}
