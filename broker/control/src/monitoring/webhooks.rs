//! Sends this node's alarms to webhooks.
//!
//! Each webhook has its own task and its own queue in memory. Delivery therefore needs neither the store nor a majority,
//! and a webhook that hangs delays no other.

mod preset;
mod queue;
mod target;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use broker_config::WebhookConfig;
use broker_config::value::AlarmSeverity;
use store_model::UnixMillis;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::warn;

use self::queue::Queue;
use self::target::Target;
pub use self::target::WebhookTargets;
use super::alarms::{Alarm, Severity};
use crate::clock::wall_time;
use crate::sync::locked;

/// The first pause before a retry. It doubles with each failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// The longest pause before a retry. Full: the pause stops growing.
const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// The longest `Retry-After` that is obeyed. Full: the retry comes earlier.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(10);

/// A webhook's settings, and its deliveries from this node since they last changed.
#[derive(Clone, Debug)]
pub struct WebhookStatus {
    /// Its settings.
    pub config: WebhookConfig,
    /// Notifications that it has accepted.
    pub sent: u64,
    /// Notifications that wait or are being sent.
    pub queued: usize,
    /// Notifications that were rejected, have expired, or found the queue full.
    pub dropped: u64,
    /// When it last accepted a message, including a test.
    pub last_success: Option<UnixMillis>,
    /// Why the most recent request failed, if it did.
    pub error: Option<String>,
}

/// A webhook and its task, which is aborted when this is dropped.
type RunningWebhook = (Arc<Webhook>, JoinSet<()>);

/// The webhooks by name.
#[derive(Debug, Default)]
pub(crate) struct Webhooks {
    running: Mutex<BTreeMap<String, RunningWebhook>>,
    /// The other nodes of the cluster, which share each webhook's rate limit.
    peers: Arc<AtomicU32>,
}

#[derive(Debug)]
struct Webhook {
    node: Box<str>,
    target: Target,
    state: Mutex<State>,
    queued: Notify,
}

#[derive(Debug, Default)]
struct State {
    queue: Queue,
    last_success: Option<UnixMillis>,
    error: Option<String>,
}

impl Webhooks {
    /// Replaces the webhooks. An unchanged one keeps its queue; any other begins with the `active` alarms.
    pub(crate) fn set(&self, targets: WebhookTargets, node: &str, active: &[Alarm]) {
        let mut running = locked(&self.running);
        running.retain(|name, (webhook, _)| targets.0.get(name) == Some(&webhook.target));
        for (name, target) in targets.0 {
            running.entry(name).or_insert_with_key(|name| {
                let webhook = Arc::new(Webhook {
                    node: node.into(),
                    target,
                    state: Mutex::default(),
                    queued: Notify::new(),
                });
                webhook.enqueue(active);
                let mut task = JoinSet::new();
                task.spawn(Arc::clone(&webhook).run(name.clone(), Arc::clone(&self.peers)));
                (webhook, task)
            });
        }
    }

    /// Queues alarms that were raised or cleared. `peers` is the number of other nodes.
    pub(crate) fn notify(&self, changed: &[Alarm], peers: usize) {
        let peers = u16::try_from(peers).unwrap_or(u16::MAX);
        self.peers.store(peers.into(), Ordering::Relaxed);
        for (webhook, _) in locked(&self.running).values() {
            webhook.enqueue(changed);
        }
    }

    pub(crate) fn statuses(&self) -> BTreeMap<String, WebhookStatus> {
        let running = locked(&self.running);
        let all = running.iter();
        all.map(|(name, (webhook, _))| (name.clone(), webhook.status()))
            .collect()
    }

    /// Sends a test message at once, without retries; `None` if there is no such webhook.
    pub(crate) async fn test(&self, name: &str) -> Option<Result<(), String>> {
        let webhook = Arc::clone(&locked(&self.running).get(name)?.0);
        Some(webhook.send(&[]).await.map_err(|failure| failure.message))
    }
}

impl Webhook {
    fn enqueue(&self, alarms: &[Alarm]) {
        let config = &self.target.config;
        for alarm in alarms {
            let is_severe =
                config.severity == AlarmSeverity::Warning || alarm.severity() == Severity::Critical;
            if config.enable && is_severe && broker_net::check_outbound().is_ok() {
                locked(&self.state)
                    .queue
                    .push(alarm.clone(), Instant::now());
                self.queued.notify_one();
            }
        }
    }

    async fn run(self: Arc<Self>, name: String, peers: Arc<AtomicU32>) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let batch = locked(&self.state).queue.begin(Instant::now());
            if batch.is_empty() {
                self.queued.notified().await;
                continue;
            }
            let result = self.send(&batch).await;
            if let Err(failure) = &result {
                let (error, will_retry) = (&failure.message, failure.retry_after.is_some());
                warn!(code = "alarm_webhook_failed", webhook = name, %error, will_retry, "Could not send alarms to a webhook");
            }
            let nodes = peers.load(Ordering::Relaxed) + 1;
            let mut pause = preset::interval(self.target.config.preset) * nodes;
            if let Some(wait) = result.as_ref().err().and_then(|it| it.retry_after) {
                pause = pause.max(backoff).max(wait.min(RETRY_AFTER_MAX));
                backoff = BACKOFF_MAX.min(backoff * 2);
            } else {
                locked(&self.state).queue.finish(result.is_ok());
                backoff = BACKOFF_MIN;
            }
            sleep(pause).await;
        }
    }

    async fn send(&self, alarms: &[Alarm]) -> Result<(), target::Failure> {
        let result = self.target.send(&self.node, alarms).await;
        let mut state = locked(&self.state);
        state.error = result.as_ref().err().map(|it| it.message.clone());
        if result.is_ok() {
            state.last_success = Some(wall_time());
        }
        result
    }

    fn status(&self) -> WebhookStatus {
        let state = locked(&self.state);
        WebhookStatus {
            config: self.target.config.clone(),
            sent: state.queue.sent,
            queued: state.queue.len(),
            dropped: state.queue.dropped,
            last_success: state.last_success,
            error: state.error.clone(),
        }
    }
}
