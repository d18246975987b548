//! Runs an action: reads its buffer, and distributes the entries over lanes by their keys.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedMutexGuard, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::backoff::{Backoff, within};
use super::connector::ConnectionSlot;
use super::detector::PoisonDetector;
use super::lane::Lane;
use super::metrics::Counters;
use super::unit::{Health, shortened};
use super::window::Window;
use super::{Status, lock};
use crate::Host;
use crate::limits::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, WINDOW_BYTES, WINDOW_ENTRIES};
use crate::plan::{ActionPlan, Dispatch};

/// The shortest time between two log events about the failed entries of one action.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A running action.
pub(super) struct Producer {
    pub(super) plan: Arc<ActionPlan>,
    pub(super) slot: Arc<ConnectionSlot>,
    pub(super) host: Arc<dyn Host>,
    pub(super) counters: Arc<Counters>,
    pub(super) window: Arc<Window>,
    /// The result of the action's own health check.
    health: Health,
    problems: Mutex<Problems>,
    pub(super) detector: Mutex<PoisonDetector>,
    /// The origin of the detector's times.
    pub(super) started: Instant,
}

/// What currently goes wrong in an action.
#[derive(Default)]
struct Problems {
    /// Why each lane retries; `None` is the reader of the buffer.
    retrying: BTreeMap<Option<usize>, String>,
    logged: Option<Instant>,
    last_failure: String,
}

impl Producer {
    pub(super) fn new(
        plan: Arc<ActionPlan>,
        slot: Arc<ConnectionSlot>,
        host: &Arc<dyn Host>,
        counters: Arc<Counters>,
        window: Arc<Window>,
    ) -> Self {
        let options = plan.options;
        let detector = PoisonDetector::new(options.hold_after_rejections, options.reject_after.0);
        Self {
            plan,
            slot,
            host: Arc::clone(host),
            counters,
            window,
            health: Health::default(),
            problems: Mutex::default(),
            detector: Mutex::new(detector),
            started: Instant::now(),
        }
    }

    /// Runs until it is aborted. `run_guard` is released when all lanes have stopped too.
    pub(super) async fn run(self: Arc<Self>, run_guard: OwnedMutexGuard<()>) {
        let run_guard = Arc::new(run_guard);
        let send = async {
            loop {
                self.run_lanes(&run_guard).await;
            }
        };
        tokio::join!(send, self.check_health());
    }

    /// Sends entries until some pass to another node. The lanes then drop all that they hold, to be read again.
    async fn run_lanes(self: &Arc<Self>, run_guard: &Arc<OwnedMutexGuard<()>>) {
        let revoked = self.window.revoked();
        let mut tasks = JoinSet::new();
        let lanes = (0..self.plan.batching.inflight).map(|index| {
            // The window bounds these queues.
            let (sender, queue) = mpsc::unbounded_channel();
            let (lane, run_guard) = (
                Lane::new(Arc::clone(self), index, queue),
                Arc::clone(run_guard),
            );
            tasks.spawn(async move {
                let _run_guard = run_guard;
                lane.run().await;
            });
            sender
        });
        let lanes: Vec<_> = lanes.collect();
        tokio::select! {
            () = self.distribute(&lanes) => {}
            () = revoked => {}
        }
        tasks.shutdown().await;
        lock(&self.problems).retrying.clear();
    }

    /// The action's own status, given that its connector is connected.
    pub(super) fn status(&self) -> (Status, String) {
        match lock(&self.problems).retrying.values().next() {
            Some(reason) => (Status::Disconnected, reason.clone()),
            None => self.health.current(),
        }
    }

    /// Records why `lane` retries, or that it no longer does.
    pub(super) fn set_retrying(&self, lane: Option<usize>, reason: Option<&str>) {
        let retrying = &mut lock(&self.problems).retrying;
        match reason {
            Some(reason) => retrying.insert(lane, shortened(reason)),
            None => retrying.remove(&lane),
        };
    }

    /// The reason for the most recent failure of an entry.
    pub(super) fn last_failure(&self) -> String {
        lock(&self.problems).last_failure.clone()
    }

    /// Records why an entry failed, and logs it unless another was logged recently.
    pub(super) fn log_failure(&self, reason: &str) {
        let mut problems = lock(&self.problems);
        problems.last_failure = shortened(reason);
        let logged = &mut problems.logged;
        if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            let (action, reason) = (&self.plan.header.id, shortened(reason));
            tracing::warn!(code = "action_failed", %action, %reason, "An action could not deliver a message");
        }
    }

    async fn distribute(&self, lanes: &[mpsc::UnboundedSender<crate::Entry>]) {
        let batching = self.plan.batching;
        // Batches that wait must be able to fill, while one more is being sent.
        let waiting = if batching.time.is_zero() {
            0
        } else {
            batching.inflight + 1
        };
        let entries = (batching.size * waiting).clamp(WINDOW_ENTRIES, 2 * BATCH_ENTRIES_MAX);
        let bytes = (batching.bytes * waiting).clamp(WINDOW_BYTES, 2 * BATCH_BYTES_MAX);
        let mut reader = self.window.reader(entries, bytes);
        let mut backoff = Backoff::new(self.plan.header.health);
        let mut round_robin = 0;
        loop {
            // During an outage, following each commit would only take CPU time from the shards.
            if self.plan.options.request_ttl.0.is_none() {
                self.slot.connection().await;
            }
            let result = reader.read().await;
            self.set_retrying(None, result.as_ref().err().map(String::as_str));
            let Ok(entries) = result else {
                backoff.pause().await;
                continue;
            };
            for entry in entries {
                round_robin += 1;
                let key = match self.plan.options.dispatch_strategy {
                    Dispatch::PerClientid => entry.key,
                    Dispatch::Random => round_robin,
                };
                let index = usize::try_from(key % lanes.len() as u64).unwrap_or_default();
                _ = lanes[index].send(entry);
            }
            tokio::task::yield_now().await;
        }
    }

    async fn check_health(&self) {
        let options = self.plan.header.health;
        let mut backoff = Backoff::new(options);
        loop {
            let connection = self.slot.connection().await;
            let check = self.plan.action.health(&connection);
            if let Err(reason) = within(options.health_check_timeout.0, check).await {
                self.health.set(Status::Disconnected, &reason);
                backoff.pause().await;
                continue;
            }
            self.health.set(Status::Connected, "");
            backoff = Backoff::new(options);
            tokio::select! {
                () = sleep(options.health_check_interval.0) => {}
                () = self.slot.lost(&connection) => {}
            }
        }
    }
}
