//! What data integration needs from the running broker.

use std::sync::Arc;

use shard_engine::{RuleEffects, RuleReport, RuleSet};
use shard_runtime::StoreHandle;
use store_model::{Number, Release};
use tokio::sync::{broadcast, mpsc};
use wire_message::ShardId;

use super::BrokerHandle;
use crate::admin::state::{BacklogSource, MetricsSource, OutcomesSource};
use crate::monitoring::Alarm;
use crate::sync::locked;

impl BrokerHandle {
    /// Installs these rules on the shards, and waits until each has them or has timed out.
    pub async fn set_rules(&self, set: Arc<RuleSet>) {
        self.0.dispatcher.set_rules(set).await;
    }

    /// Applies `effects` on a shard, and waits until they are durable.
    ///
    /// Returns whether a republished message had a subscriber, a stream or a queue; `None` if the broker is stopping.
    pub async fn apply_effects(&self, shard: ShardId, effects: RuleEffects) -> Option<bool> {
        self.0.dispatcher.apply_effects(shard, effects).await
    }

    /// Has a shard remove entries from action buffers: see [`shard_engine::ControlInput::Release`].
    pub async fn release_entries(&self, shard: ShardId, releases: Vec<(Number, Release)>) {
        self.0.dispatcher.release(shard, releases).await;
    }

    /// The receiver of all rule reports since startup. Only the first caller gets it.
    #[must_use]
    pub fn take_rule_reports(&self) -> Option<mpsc::UnboundedReceiver<RuleReport>> {
        self.0.dispatcher.take_rule_reports()
    }

    /// The store, if there is one.
    #[must_use]
    pub fn store(&self) -> Option<StoreHandle> {
        self.0.store.clone()
    }

    /// Reports a component's problem, or clears it with `None`. The alarm follows at the next check.
    pub fn set_alarm(&self, name: &str, message: Option<String>) {
        self.0.alarms.set_external(name, message);
    }

    /// Adds operations whose failure rates raise alarms.
    pub fn add_outcomes(&self, source: OutcomesSource) {
        locked(&self.0.outcomes_sources).push(source);
    }

    /// Sets where snapshots learn what waits for bridges. Only the first call has an effect.
    pub fn set_backlog_source(&self, source: BacklogSource) {
        _ = self.0.usage_sources.backlog.set(source);
    }

    /// Subscribes to alarms being activated and cleared.
    #[must_use]
    pub fn alarm_changes(&self) -> broadcast::Receiver<Alarm> {
        self.0.alarms.changes.subscribe()
    }

    /// Registers a further source of exported metrics.
    pub fn add_metrics(&self, source: MetricsSource) {
        locked(&self.0.metrics_sources).push(source);
    }
}
