//! The buffers of actions and rules that have left the configuration.

use core::time::Duration;
use std::sync::Arc;

use broker_connectors::Buffer as _;
use shard_engine::Discard;
use tokio::time::sleep;

use super::{Integration, Shared, deferred_buffer};
use crate::buffer::{DEAD_LETTER_PREFIX, DEFERRED_PREFIX, RULE_OWNER_PREFIX};
use crate::dead_letters::{buffer_name, rule_buffer_name};
use crate::{Catalog, lock};

/// How long a buffer is kept after a reload or a rollback has removed its action or rule.
const GRACE_PERIOD: Duration = Duration::from_hours(24);

/// How often a cluster node purges a removed buffer, which outlasts a failover.
/// A partition that has no leader during any of these purges keeps its entries, for an action of the same name.
const LATE_PURGES: usize = 30;

/// The pause before each of these purges.
const PURGE_INTERVAL: Duration = Duration::from_secs(2);

/// The names of the buffers that `previous` has and `next` lacks.
pub(super) fn buffers(previous: &Catalog, next: &Catalog) -> Vec<String> {
    let actions = previous.actions_not_in(next);
    let rules = previous.rules_not_in(next);
    actions
        .flat_map(|name| [name.to_owned(), buffer_name(name)])
        .chain(rules.flat_map(|id| [deferred_buffer(id), rule_buffer_name(id)]))
        .collect()
}

/// Whether `catalog` has the action or the rule that owns a buffer.
fn is_declared(catalog: &Catalog, buffer: &str) -> bool {
    let owner = buffer.strip_prefix(DEAD_LETTER_PREFIX).unwrap_or(buffer);
    let rule = owner
        .strip_prefix(DEFERRED_PREFIX)
        .or_else(|| owner.strip_prefix(RULE_OWNER_PREFIX));
    rule.map_or_else(
        || catalog.plan.actions().any(|(name, _)| name == owner),
        |id| catalog.rules.contains_key(id),
    )
}

impl Integration {
    /// What applying `next` does to buffered messages.
    #[must_use]
    pub fn removal_warnings(&self, next: &Catalog, is_explicit: bool) -> Vec<String> {
        let effect = if is_explicit {
            "are deleted"
        } else {
            "are deleted in 24 hours, unless its action or rule is declared again"
        };
        let (previous, all) = (self.catalog(), &self.0.buffers);
        let warning = |name: String| {
            let count = all.queue(&name).depth().entries;
            // Other nodes may have the messages of an action.
            let is_spread =
                all.is_partitioned() && previous.plan.actions().any(|(it, _)| it == name);
            (count > 0 || is_spread).then(|| {
                format!("the messages in the buffer `{name}` ({count} on this node) {effect}")
            })
        };
        buffers(&previous, next)
            .into_iter()
            .filter_map(warning)
            .collect()
    }
}

impl Shared {
    /// Empties a buffer: at once after an explicit deletion, and otherwise after the grace period.
    pub(super) async fn remove_buffer(self: &Arc<Self>, name: String, is_explicit: bool) {
        if let Some(worker) = self.deferred.lock().await.remove(&name) {
            worker.abort();
        }
        let (reason, delay) = if is_explicit {
            self.purge(&name, Discard::Deleted).await;
            (Discard::Deleted, Duration::ZERO)
        } else {
            (Discard::Undeclared, GRACE_PERIOD)
        };
        let task = tokio::spawn(Arc::clone(self).purge_later(name.clone(), reason, delay));
        let mut purges = lock(&self.purges);
        purges.retain(|_, task| !task.is_finished());
        if let Some(earlier) = purges.insert(name, task.abort_handle()) {
            earlier.abort();
        }
    }

    /// Purges a buffer unless it is declared again. In a cluster, entries can arrive late: from nodes that still had
    /// its rule, or in a partition that this node takes over.
    async fn purge_later(self: Arc<Self>, name: String, reason: Discard, delay: Duration) {
        sleep(delay).await;
        let rounds = if self.buffers.is_partitioned() {
            LATE_PURGES
        } else {
            1
        };
        for _ in 0..rounds {
            sleep(PURGE_INTERVAL).await;
            let _applying = self.applying.lock().await;
            if is_declared(&self.catalog(), &name) {
                return;
            }
            self.purge(&name, reason).await;
        }
    }

    async fn purge(&self, name: &str, reason: Discard) {
        let count = self.buffers.queue(name).purge().await;
        self.discard(reason, count, name);
    }
}

#[cfg(test)]
mod tests {
    use store_model::{Append, UnixMillis};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_grace_period_runs_from_the_latest_removal() {
        let loaded = broker_config::load_changed(None, &broker_config::Changes::default(), []);
        let shared = Integration::new(&loaded.unwrap().config, 1, []).unwrap().0;
        let queue = shared.buffers.queue("a");
        queue.level.append(1);
        shared.buffers.push(&Append {
            action: "a".into(),
            order_key: 0,
            created: UnixMillis(0),
            rule: "r".into(),
            output: b"1"[..].into(),
        });
        for _ in 0..2 {
            shared.remove_buffer("a".to_owned(), false).await;
            sleep(Duration::from_hours(23)).await;
            assert_eq!(queue.depth().entries, 1);
        }
        sleep(Duration::from_hours(2)).await;
        assert_eq!(queue.depth().entries, 0);
    }
}
