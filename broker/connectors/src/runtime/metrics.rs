//! The counters of an action or a source.

use std::sync::Mutex;

use serde::Serialize;
use utoipa::ToSchema;

use super::lock;

/// The metrics of an action or a source on this node, under EMQX's names.
///
/// For an action, `matched` plus the backlog at the start is the sum of `success`, `failed`,
/// `dropped`, `queuing` and `inflight`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, ToSchema)]
#[schema(as = BridgeCounts)]
pub struct Metrics {
    /// Outputs that rules gave to the action.
    pub matched: u64,
    /// Messages that the source passed to rules.
    pub received: u64,
    /// Messages that the target confirmed.
    pub success: u64,
    /// Messages that the target rejected, or that could not be rendered.
    pub failed: u64,
    /// The sum of the two causes of drops.
    pub dropped: u64,
    /// Messages dropped because the buffer was full.
    #[serde(rename = "dropped.queue_full")]
    pub dropped_queue_full: u64,
    /// Messages dropped after `request_ttl`.
    #[serde(rename = "dropped.expired")]
    pub dropped_expired: u64,
    /// Messages that needed at least one retry.
    pub retried: u64,
    /// Those of them that were confirmed.
    #[serde(rename = "retried.success")]
    pub retried_success: u64,
    /// Those of them that were rejected or expired.
    #[serde(rename = "retried.failed")]
    pub retried_failed: u64,
    /// Messages that a fallback action took, once per fallback action.
    #[serde(rename = "fallback.success")]
    pub fallback_success: u64,
    /// Messages that a fallback action could not take.
    #[serde(rename = "fallback.failed")]
    pub fallback_failed: u64,
    /// Messages in the dead-letter queue.
    pub dead_letters: u64,
    /// The size of the dead-letter queue.
    #[serde(rename = "dead_letters.bytes")]
    pub dead_letters_bytes: u64,
    /// Messages dropped from the dead-letter queue because of its size or their age.
    #[serde(rename = "dead_letters.dropped")]
    pub dead_letters_dropped: u64,
    /// Messages that wait in the buffer.
    pub queuing: u64,
    /// The size of the buffer.
    pub queuing_bytes: u64,
    /// Messages in requests that have no response yet.
    pub inflight: u64,
    /// Messages matched or received per second, in the last second.
    pub rate: f64,
    /// The highest `rate`.
    pub rate_max: f64,
    /// The moving average of `rate` over five minutes.
    pub rate_last5m: f64,
}

/// The metrics that tasks update. They outlive a change of the settings.
#[derive(Debug, Default)]
pub(super) struct Counters(Mutex<Metrics>);

impl Counters {
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Metrics) -> T) -> T {
        change(&mut lock(&self.0))
    }
}
