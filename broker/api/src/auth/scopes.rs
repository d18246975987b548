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

/// What an operation requires of a key's scopes. The role applies as well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequiredScope {
    None,
    One(Scope),
    /// A key without scopes, because the operation can grant full access or is no part of any scope.
    Unrestricted,
}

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

    /// The error message if these scopes are not sufficient.
    pub(crate) fn refusal(self, required: RequiredScope) -> Option<String> {
        let (is_granted, required) = match required {
            RequiredScope::None => return None,
            RequiredScope::One(scope) => (self.contains(scope), scope.name()),
            RequiredScope::Unrestricted => (self.is_unrestricted(), "no scope"),
        };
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
    fn a_scoped_key_is_denied_other_scopes() {
        let scopes: Scopes = "publish, audit".parse().expect("valid");
        assert_eq!(scopes.to_string(), "audit,publish");
        assert_eq!(scopes.refusal(RequiredScope::One(Scope::Audit)), None);
        assert_eq!(scopes.refusal(RequiredScope::None), None);
        for required in [
            RequiredScope::One(Scope::System),
            RequiredScope::Unrestricted,
        ] {
            assert!(scopes.refusal(required).is_some(), "{required:?}");
            assert_eq!(Scopes::default().refusal(required), None, "{required:?}");
        }
        assert_eq!("publish,all".parse::<Scopes>(), Err(KeyError::Scope));
        let none = core::iter::empty::<Scope>();
        assert_eq!(none.collect::<Scopes>(), Scopes::default());
    }
}
