//! The limits of nodes that hold all ACL rules in memory and rebuild their bans at each change. Level 2 only.

use std::sync::OnceLock;

use cluster_link::FeatureLevel;
use tokio::sync::watch;

/// Maximum total weight of the rules. Full: more are refused, because such a node would skip them.
pub(super) const RULES_MAX: usize = 500_000;

/// Maximum number of bans. Full: more are refused, because such a node could then add none of its own.
pub(super) const BANS_MAX: usize = 10_000;

/// Knows whether the cluster admits such nodes. The default is for a standalone broker.
#[derive(Debug, Default)]
pub(super) struct LegacyLimits(OnceLock<watch::Receiver<FeatureLevel>>);

impl LegacyLimits {
    pub(super) fn follow(&self, level: &watch::Receiver<FeatureLevel>) {
        self.0.get_or_init(|| level.clone());
    }

    pub(super) fn are_in_force(&self) -> bool {
        let level = self.0.get();
        level.is_some_and(|level| *level.borrow() < FeatureLevel::LARGE_ACCESS_TABLES)
    }
}
