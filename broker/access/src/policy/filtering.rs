//! Which denied subscriptions are granted, with their messages authorized at delivery.

use shard_engine::{Access as _, AclAction, Permission, Principal};

use super::{Policy, Source};
use crate::acl::Effect;

/// Which denied subscriptions are filtered instead of refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Filtering {
    /// None.
    #[default]
    Off,
    /// Those that are allowed but for rules that deny some of their topics.
    Exceptions,
    /// All of them.
    All,
}

impl Policy {
    /// Whether a denied subscription is granted. It is not if a backend could be needed to decide about one of its topics.
    pub(super) fn grants_with_filtering(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        let is_backend = |source: &Source| matches!(source, Source::Backend(_));
        // Shards do not filter deliveries under a policy without rules.
        if self.permits_all() {
            return false;
        }
        match self.settings.filtering {
            Filtering::Off => false,
            Filtering::All if !self.settings.sources.iter().any(is_backend) => true,
            Filtering::All | Filtering::Exceptions => {
                action.topic().contains(['+', '#'])
                    && self.allows_ignoring_exceptions(principal, action)
            }
        }
    }

    /// Whether the first rule that covers the whole subscription allows it, before any backend is reached.
    fn allows_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        let client_rules = principal.grant.and_then(|grant| grant.rules.as_ref());
        let own = client_rules.map(|rules| rules.permit_ignoring_exceptions(principal, action));
        if let Some(permission) = own.filter(|it| *it != Permission::Undecided) {
            return permission == Permission::Allow;
        }
        let effect = self
            .settings
            .sources
            .iter()
            .find_map(|source| match source {
                Source::Backend(_) => Some(Effect::Deny),
                Source::Dynamic => self
                    .dynamic_acl
                    .decide_ignoring_exceptions(principal, action),
                Source::Rules(rules) => rules.decide_ignoring_exceptions(principal, action),
            });
        effect.unwrap_or_else(|| self.unmatched_effect(principal, action)) == Effect::Allow
    }
}
