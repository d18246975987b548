//! Policy versions for cache invalidation. The settings and the dynamic ACL are versioned
//! independently.

use std::sync::Arc;

use shard_engine::{AclAction, Principal, RuleChanges as _};

use super::{Policy, Source};
use crate::acl::{DynamicAcl, RuleSet};

impl Policy {
    /// Returns a policy that uses `dynamic_acl` for [`Source::Dynamic`] and shares everything else
    /// with this one.
    #[must_use]
    pub fn with_dynamic_acl(&self, dynamic_acl: DynamicAcl) -> Self {
        Self {
            settings: Arc::clone(&self.settings),
            dynamic_acl,
            has_client_rules: self.has_client_rules,
            version: self.version,
            changes: self.changes.clone(),
        }
    }

    /// Whether the dynamic ACL is one of the sources.
    #[must_use]
    pub fn uses_dynamic_acl(&self) -> bool {
        let mut sources = self.settings.sources.iter();
        sources.any(|source| matches!(source, Source::Dynamic))
    }

    /// Both versions in one number. It grows with either, and decreases if the settings are rolled
    /// back.
    pub(super) fn combined_version(&self) -> u64 {
        self.version << 32 | u64::from(self.dynamic_acl.version())
    }

    /// Whether a decision on this action that was cached under an earlier combined version is still
    /// valid.
    pub(super) fn is_unchanged_since(
        &self,
        combined_version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        let (version, acl_version) = (
            combined_version >> 32,
            combined_version & u64::from(u32::MAX),
        );
        let age = self.version.checked_sub(version);
        let age = age.and_then(|age| usize::try_from(age).ok());
        let since = age.and_then(|age| self.changes.len().checked_sub(age));
        let is_affected = |rules: &Arc<RuleSet>| rules.decide(principal, action).is_some();
        let acl_version = u32::try_from(acl_version).unwrap_or(u32::MAX);
        since.is_some_and(|since| !self.changes[since..].iter().any(is_affected))
            && self
                .dynamic_acl
                .is_unchanged_since(acl_version, principal, action)
    }
}
