//! `$SYS/` names other clients and their addresses, so a remote client reads it only by a rule.

use shard_engine::{AclAction, Principal};

use super::Policy;
use crate::acl::Effect;

/// Whether `action` is denied unless a rule allows it, whatever `no_match` says and even without ACL sources.
#[must_use]
pub fn needs_rule(principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
    matches!(action, AclAction::Subscribe { filter, .. } if filter.starts_with("$SYS/"))
        && !principal.address.is_loopback()
}

impl Policy {
    /// The effect if no source matches.
    pub(super) fn unmatched_effect(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Effect {
        if needs_rule(principal, action) {
            Effect::Deny
        } else {
            self.settings.no_match
        }
    }
}

#[cfg(test)]
mod tests {
    use shard_engine::{Access, AclRules, Permission};
    use wire_message::Qos;

    use super::*;
    use crate::acl::fixtures::principal;
    use crate::acl::{RuleSet, parse_rules};
    use crate::policy::{Filtering, PolicySettings, Source};

    #[test]
    fn a_remote_client_needs_a_rule_to_read_system_topics() {
        for (rules, address, filter, is_allowed) in [
            (None, "192.0.2.1", "$SYS/#", false),
            (None, "192.0.2.1", "#", true),
            (None, "127.0.0.1", "$SYS/#", true),
            (Some("deny all subscribe a"), "192.0.2.1", "$SYS/a", false),
            (Some("allow all subscribe #"), "192.0.2.1", "$SYS/a", false),
            (
                Some("allow all subscribe $SYS/#"),
                "192.0.2.1",
                "$SYS/a",
                true,
            ),
        ] {
            let source = |text: &str| Source::Rules(RuleSet::new(parse_rules(text).unwrap()));
            let policy = Policy::new(PolicySettings {
                sources: Vec::from_iter(rules.map(source)),
                no_match: Effect::Allow,
                filtering: rules.map_or(Filtering::All, |_| Filtering::Exceptions),
                ..PolicySettings::default()
            });
            let client = Principal {
                address: address.parse().unwrap(),
                ..principal(None, true)
            };
            let qos = Qos::AtMostOnce;
            let action = AclAction::Subscribe { filter, qos };
            let is_granted = policy.permit(&client, &action) == Permission::Allow
                || policy.may_filter(&client, &action);
            assert_eq!(is_granted, is_allowed, "{rules:?} {address} {filter}");
        }
    }
}
