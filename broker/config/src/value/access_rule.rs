//! IP access rules of a listener.

use core::fmt;

use super::{Network, Value};
use crate::node::Scalar;

/// `allow` or `deny`, followed by `all`, an address or a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessRule {
    /// Whether matching clients are accepted.
    pub allows: bool,
    /// The matching addresses; `None` matches all.
    pub network: Option<Network>,
}

impl Value for AccessRule {
    fn kind() -> String {
        "`allow` or `deny` with `all`, an address or a network, such as `\"allow 10.0.0.0/8\"`"
            .to_owned()
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        let (verb, addresses) = scalar.raw.trim().split_once(char::is_whitespace)?;
        let allows = match verb {
            "allow" => true,
            "deny" => false,
            _ => return None,
        };
        let network = match addresses.trim() {
            "all" => None,
            network => Some(Network::parse(&Scalar::text(network))?),
        };
        Some(Self { allows, network })
    }
}

impl fmt::Display for AccessRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.allows { "allow" } else { "deny" };
        match &self.network {
            Some(network) => write!(f, "{verb} {network}"),
            None => write!(f, "{verb} all"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_a_verb_and_a_network() {
        let rule =
            |text| AccessRule::parse(&Scalar::text(text)).map(|rule: AccessRule| rule.to_string());
        assert_eq!(rule("allow all").as_deref(), Some("allow all"));
        assert_eq!(rule("deny  10.0.0.0/8").as_deref(), Some("deny 10.0.0.0/8"));
        assert_eq!(rule("allow ::1").as_deref(), Some("allow ::1/128"));
        for text in ["all", "permit all", "allow", "allow 10.0.0.0/99", ""] {
            assert_eq!(rule(text), None, "{text}");
        }
    }
}
