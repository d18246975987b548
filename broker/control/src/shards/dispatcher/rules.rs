//! Requests of the rule engine.

use std::sync::Arc;

use shard_engine::{AdminReply, RuleEffects, RuleReport, RuleSet};
use store_model::{Number, Release};
use tokio::sync::mpsc;
use wire_message::ShardId;

use super::{DispatcherHandle, Request};
use crate::sync::locked;

impl DispatcherHandle {
    /// Installs these rules, and waits until each shard has them or has timed out.
    pub(crate) async fn set_rules(&self, set: Arc<RuleSet>) {
        self.send_and_wait(Request::Rules(set)).await;
    }

    /// Waits until a shard has applied `effects` durably. Returns whether a republished message had a subscriber, or `None` if the dispatcher is gone.
    pub(crate) async fn apply_effects(&self, shard: ShardId, effects: RuleEffects) -> Option<bool> {
        let response = self.call(|reply| Request::Effects(shard, effects, reply));
        Some(response.await? == AdminReply::Done(true))
    }

    /// Has a shard remove entries from action buffers.
    pub(crate) async fn release(&self, shard: ShardId, releases: Vec<(Number, Release)>) {
        // Without a dispatcher the process is ending, and the entries are sent again after the next start.
        self.send(Request::Release(shard, releases)).await;
    }

    pub(crate) fn take_rule_reports(&self) -> Option<mpsc::UnboundedReceiver<RuleReport>> {
        locked(&self.rule_reports).take()
    }
}
