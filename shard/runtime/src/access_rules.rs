//! Allow and deny rules for client IP addresses.

use std::net::IpAddr;

use ipnet::IpNet;

/// An ordered list of rules. The first match decides, and an address without a match is allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRules(pub Vec<AccessRule>);

/// Allows or denies one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessRule {
    /// Whether matching addresses are allowed.
    pub allows: bool,
    /// The network to match. `None` matches every address.
    pub network: Option<IpNet>,
}

impl AccessRules {
    /// Whether a client with this address may connect.
    #[must_use]
    pub fn admit(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let matches = |rule: &&AccessRule| rule.network.is_none_or(|net| net.contains(&address));
        self.0.iter().find(matches).is_none_or(|rule| rule.allows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(allows: bool, network: Option<&str>) -> AccessRule {
        let network = network.map(|text| text.parse().expect("the test's network is valid"));
        AccessRule { allows, network }
    }

    #[test]
    fn the_first_matching_rule_decides() {
        let rules = AccessRules(vec![
            rule(false, Some("10.1.0.0/16")),
            rule(true, Some("10.0.0.0/8")),
            rule(true, Some("fd00::/8")),
            rule(false, None),
        ]);
        let admit = |text: &str| rules.admit(text.parse().expect("the test's address is valid"));
        assert!(admit("10.2.0.1") && admit("::ffff:10.2.0.1") && admit("fd00::7"));
        assert!(!admit("10.1.0.1") && !admit("::ffff:10.1.0.1"));
        assert!(!admit("192.0.2.1") && !admit("2001:db8::1"));
        assert!(AccessRules::default().admit(IpAddr::from([192, 0, 2, 1])));
    }
}
