//! By what somebody is banned alone.

use core::net::IpAddr;

use ipnet::IpNet;

use crate::acl::names::Names;
use crate::acl::rule::{Condition, canonical};

/// By what somebody is banned.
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
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::ClientId,
        Self::ClientIdPattern,
        Self::Username,
        Self::UsernamePattern,
        Self::Address,
        Self::Network,
    ];

    /// The word for it that scripts for other brokers use.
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

    /// Whether it is a regular expression.
    #[must_use]
    pub const fn is_pattern(self) -> bool {
        matches!(self, Self::ClientIdPattern | Self::UsernamePattern)
    }

    /// The one with that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|by| by.name() == name)
    }

    pub(super) fn condition(self, who: &str) -> Result<Condition, String> {
        let names = || -> Result<Names, String> {
            let mut names = Names::default();
            if self.is_pattern() {
                names.push_pattern(who).map_err(|error| error.to_string())?;
            } else {
                names.push(who);
            }
            Ok(names)
        };
        Ok(match self {
            Self::ClientId | Self::ClientIdPattern => Condition::Client(names()?),
            Self::Username | Self::UsernamePattern => Condition::User(names()?),
            Self::Address => {
                let address = who.parse::<IpAddr>();
                let address = address.map_err(|_| format!("`{who}` is not an IP address"))?;
                Condition::Address(vec![address.to_canonical().into()])
            }
            Self::Network => {
                let network = who.parse::<IpNet>();
                let network = network.map_err(|_| format!("`{who}` is not a network"))?;
                Condition::Address(vec![canonical(network)])
            }
        })
    }
}
