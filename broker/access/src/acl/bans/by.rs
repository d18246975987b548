//! The kinds of ban that have a single condition.

use core::net::IpAddr;

use ipnet::IpNet;

use crate::acl::names::Names;
use crate::acl::rule::{Condition, canonical};

/// The client property that a ban matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BannedBy {
    /// A client id.
    ClientId,
    /// A regular expression that matches whole client ids.
    ClientIdPattern,
    /// A user name.
    Username,
    /// A regular expression that matches whole user names.
    UsernamePattern,
    /// An address.
    Address,
    /// A network, such as `198.51.100.0/24`.
    Network,
}

impl BannedBy {
    /// Every kind.
    pub const ALL: [Self; 6] = [
        Self::ClientId,
        Self::ClientIdPattern,
        Self::Username,
        Self::UsernamePattern,
        Self::Address,
        Self::Network,
    ];

    /// The name in the API, compatible with scripts written for other brokers.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ClientId => "clientid",
            Self::ClientIdPattern => "clientid_re",
            Self::Username => "username",
            Self::UsernamePattern => "username_re",
            Self::Address => "peerhost",
            Self::Network => "peerhost_net",
        }
    }

    /// Whether the ban's value is a regular expression.
    #[must_use]
    pub const fn is_pattern(self) -> bool {
        matches!(self, Self::ClientIdPattern | Self::UsernamePattern)
    }

    /// The inverse of [`Self::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|by| by.name() == name)
    }

    /// Compiles the value of a ban by regular expression.
    pub(super) fn pattern(self, value: &str) -> Result<Condition, String> {
        let mut names = Names::default();
        names
            .push_pattern(value)
            .map_err(|error| error.to_string())?;
        Ok(if self == Self::ClientIdPattern {
            Condition::Client(names)
        } else {
            Condition::User(names)
        })
    }

    /// Parses the value of a ban by address or network.
    pub(super) fn network(self, value: &str) -> Result<IpNet, String> {
        if self == Self::Address {
            let address = value.parse::<IpAddr>();
            let address = address.map_err(|_| format!("`{value}` is not an IP address"))?;
            return Ok(address.to_canonical().into());
        }
        let network = value.parse::<IpNet>();
        let network = network.map_err(|_| format!("`{value}` is not a network"))?;
        Ok(canonical(network).trunc())
    }
}
