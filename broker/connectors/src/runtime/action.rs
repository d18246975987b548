//! Runs an action: reads its buffer, and distributes the entries over lanes by their keys.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use tokio::sync::{OwnedMutexGuard, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use super::backoff::{Backoff, pause_max, within};
use super::connector::ConnectionSlot;
use super::detector::PoisonDetector;
use super::groups::Groups;
use super::lane::Lane;
use super::metrics::Counters;
use super::unit::{Health, shortened};
use super::window::Window;
use super::{Status, lock};
use crate::plan::{ActionPlan, Dispatch};
use crate::{Buffer, Host};

/// The shortest time between two log events about the failed entries of one action.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A running action.
pub(super) struct Producer {
    pub(super) plan: Arc<ActionPlan>,
    pub(super) slot: Arc<ConnectionSlot>,
    pub(super) host: Arc<dyn Host>,
    pub(super) counters: Arc<Counters>,
    pub(super) window: Window,
    lanes: Box<[Lane]>,
    /// One permit per concurrent request. Without one, a sender waits for its turn.
    requests: Semaphore,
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
    /// Why the buffer cannot be read.
    buffer_error: Option<String>,
    logged: Option<Instant>,
    last_failure: String,
}

impl Producer {
    pub(super) fn new(
        plan: Arc<ActionPlan>,
        slot: Arc<ConnectionSlot>,
        host: &Arc<dyn Host>,
        counters: Arc<Counters>,
        buffer: Arc<dyn Buffer>,
    ) -> Self {
        let options = plan.options;
        let detector = PoisonDetector::new(options.hold_after_rejections, options.reject_after.0);
        Self {
            window: Window::new(buffer, plan.batching),
            lanes: (0..plan.batching.inflight)
                .map(|_| Lane::new(&plan))
                .collect(),
            requests: Semaphore::new(plan.batching.inflight),
            plan,
            slot,
            host: Arc::clone(host),
            counters,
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
        // The reader shares a task with the lanes. Tokio wakes another thread once four tasks have woken each other in a row.
        let (reader, guard) = (Arc::clone(self), Arc::clone(run_guard));
        let reader = async move {
            let _run_guard = guard;
            reader.distribute().await;
        };
        let mut lanes = vec![reader.boxed()];
        for index in 0..self.lanes.len() {
            let (producer, run_guard) = (Arc::clone(self), Arc::clone(run_guard));
            let lane = async move {
                let _run_guard = run_guard;
                producer.lanes[index].run(&producer).await;
            };
            lanes.push(lane.boxed());
        }
        let mut groups = Groups::default();
        tokio::select! {
            () = groups.run(lanes) => {}
            () = revoked => {}
        }
        groups.shutdown().await;
        for lane in &self.lanes {
            lane.reset(&self.plan);
        }
        self.window.reset();
        self.set_buffer_error(None);
    }

    /// Waits until another request may be sent, or with `is_alone` until no other is in flight.
    pub(super) async fn request_permit(&self, is_alone: bool) -> SemaphorePermit<'_> {
        let all = u32::try_from(self.lanes.len()).expect("`inflight_window` is validated");
        let permit = self
            .requests
            .acquire_many(if is_alone { all } else { 1 })
            .await;
        permit.expect("the semaphore is never closed")
    }

    /// The action's own status, given that its connector is connected. Retries count only while nothing succeeds.
    pub(super) fn status(&self) -> (Status, String) {
        let (period, now) = (pause_max(self.plan.header.health), self.started.elapsed());
        let is_delivering = lock(&self.detector).has_confirmed_within(period, now);
        let mut problem = lock(&self.problems).buffer_error.clone();
        if problem.is_none() && !is_delivering {
            problem = self.lanes.iter().find_map(Lane::problem);
        }
        match problem {
            Some(reason) => (Status::Disconnected, shortened(&reason)),
            None => self.health.current(),
        }
    }

    /// Records why the buffer cannot be read, or that it can.
    pub(super) fn set_buffer_error(&self, reason: Option<&str>) {
        lock(&self.problems).buffer_error = reason.map(str::to_owned);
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
            // The target may quote a client ID or a topic.
            let reason = reason.replace(char::is_control, " ");
            tracing::warn!(code = "action_failed", %action, %reason, "An action could not deliver a message");
        }
    }

    async fn distribute(&self) {
        let mut by_lane: Vec<_> = self.lanes.iter().map(|_| Vec::new()).collect();
        let mut backoff = Backoff::new(self.plan.header.health);
        let (mut from, mut round_robin) = (0, 0);
        loop {
            // During an outage, following each commit would only take CPU time from the shards.
            if self.plan.options.request_ttl.0.is_none() {
                self.slot.connection().await;
            }
            let result = self.window.read(from).await;
            self.set_buffer_error(result.as_ref().err().map(String::as_str));
            let Ok(messages) = result else {
                backoff.pause().await;
                continue;
            };
            for message in messages {
                from = message.position + 1;
                round_robin += 1;
                let key = match self.plan.options.dispatch_strategy {
                    Dispatch::PerClientid => message.key,
                    Dispatch::Random => round_robin,
                };
                let index = usize::try_from(key % by_lane.len() as u64).unwrap_or_default();
                by_lane[index].push(message);
            }
            for (lane, messages) in self.lanes.iter().zip(&mut by_lane) {
                if !messages.is_empty() {
                    lane.extend(core::mem::take(messages));
                }
            }
            tokio::task::coop::consume_budget().await;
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
