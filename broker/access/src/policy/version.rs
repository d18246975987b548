//! Which rights hold: those of the settings, and those of the dynamic ACL, which change apart from each other.

use std::sync::Arc;

use shard_engine::{AclAction, Principal};

use super::{Policy, Source};
use crate::acl::{DynamicAcl, RuleSet};

impl Policy {
    /// The same with these rules where [`Source::Dynamic`] stands. Costs little: it shares everything else.
    #[must_use]
    pub fn with_dynamic_acl(&self, dynamic_acl: DynamicAcl) -> Self {
        Self {
            settings: Arc::clone(&self.settings),
            dynamic_acl,
            own_rules: self.own_rules,
            edition: self.edition,
            changes: self.changes.clone(),
        }
    }

    /// Whether anybody is bound by a dynamic ACL.
    #[must_use]
    pub fn asks_dynamic_acl(&self) -> bool {
        let mut sources = self.settings.sources.iter();
        sources.any(|source| matches!(source, Source::Dynamic))
    }

    /// The number of both, which grows with either, and becomes smaller if earlier settings hold again.
    pub(super) fn number(&self) -> u64 {
        self.edition << 32 | u64::from(self.dynamic_acl.edition())
    }

    /// Whether what others said about this under an earlier number holds still.
    pub(super) fn agrees_with(
        &self,
        number: u64,
        who: &Principal<'_>,
        intent: &AclAction<'_>,
    ) -> bool {
        let (edition, acl) = (number >> 32, number & u64::from(u32::MAX));
        let age = self.edition.checked_sub(edition);
        let age = age.and_then(|age| usize::try_from(age).ok());
        let since = age.and_then(|age| self.changes.len().checked_sub(age));
        let is_about = |rules: &Arc<RuleSet>| rules.decide(who, intent).is_some();
        let acl = u32::try_from(acl).unwrap_or(u32::MAX);
        since.is_some_and(|since| !self.changes[since..].iter().any(is_about))
            && self.dynamic_acl.agrees_with(acl, who, intent)
    }
}
