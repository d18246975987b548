//! One running connector, action or source, with its status and metrics.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use utoipa::ToSchema;

use super::action::Producer;
use super::connector::Line;
use super::metrics::Counters;
use super::monitor::Observed;
use super::source::Consumer;
use super::window::Window;
use super::{Metrics, lock};
use crate::contract::Identity;
use crate::limits::REASON_BYTES_MAX;
use crate::plan::{ActionPlan, ConnectorPlan, Header, SourcePlan};
use crate::{Depth, Host, Role};

/// Whether a connector, an action or a source works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = BridgeStatus)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The first attempt has no result yet.
    #[default]
    Connecting,
    /// It works.
    Connected,
    /// It is disabled, or its last attempt failed. Attempts continue while it is enabled.
    Disconnected,
}

/// A connector, an action or a source at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// Which of the three it is.
    pub role: Role,
    /// `type:name`.
    pub id: String,
    /// Its settings, with defaults and without secrets.
    pub settings: Value,
    /// Whether it and its connector are enabled.
    pub is_enabled: bool,
    /// Its status.
    pub status: Status,
    /// Why it is disconnected, with the server's message; otherwise empty.
    pub reason: String,
    /// For an action, why the most recent message failed or expired; otherwise empty.
    pub last_failure: String,
    /// Its metrics. Those of a connector are zero.
    pub metrics: Metrics,
}

/// A status with its reason, which a task sets.
#[derive(Default)]
pub(super) struct Health(Mutex<(Status, String)>);

impl Health {
    pub(super) fn set(&self, status: Status, reason: &str) {
        *lock(&self.0) = (status, shortened(reason));
    }

    pub(super) fn current(&self) -> (Status, String) {
        lock(&self.0).clone()
    }
}

pub(super) fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned()
}

/// What a unit is to run.
pub(super) enum Task {
    Connector(Arc<ConnectorPlan>),
    Action(Arc<ActionPlan>),
    Source(Arc<SourcePlan>),
}

impl Task {
    pub(super) const fn role(&self) -> Role {
        match self {
            Self::Connector(_) => Role::Connector,
            Self::Action(_) => Role::Action,
            Self::Source(_) => Role::Source,
        }
    }

    pub(super) fn header(&self) -> &Header {
        match self {
            Self::Connector(plan) => &plan.header,
            Self::Action(plan) => &plan.header,
            Self::Source(plan) => &plan.header,
        }
    }

    /// Its connector, which for a connector is itself.
    pub(super) fn connector(&self) -> &Arc<ConnectorPlan> {
        match self {
            Self::Connector(plan) => plan,
            Self::Action(plan) => &plan.connector,
            Self::Source(plan) => &plan.connector,
        }
    }
}

pub(super) struct Unit {
    task: Task,
    line: Arc<Line>,
    worker: Worker,
    /// Dropping it aborts the task.
    spawned: JoinSet<()>,
    host: Arc<dyn Host>,
    lasting: Lasting,
}

enum Worker {
    Connector,
    Action(Arc<Producer>),
    Source(Arc<Consumer>),
}

/// What a unit hands to its replacement.
#[derive(Default)]
struct Lasting {
    counters: Arc<Counters>,
    window: Option<Arc<Window>>,
    /// Held by the running task, so that a replacement starts after it has stopped.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The totals of the buffer when the metrics were reset.
    baseline: Depth,
    dead_letter_baseline: Depth,
    observed: Observed,
}

impl Unit {
    /// Stops `former`, and takes its place. A connector has no `line` yet.
    pub(super) fn new(
        task: Task,
        line: Option<Arc<Line>>,
        former: Option<Self>,
        host: &Arc<dyn Host>,
    ) -> Self {
        let mut lasting = former.map(|unit| unit.lasting).unwrap_or_default();
        let line = line.unwrap_or_else(|| Arc::new(Line::new(Arc::clone(task.connector()))));
        let worker = match &task {
            Task::Connector(_) => Worker::Connector,
            Task::Action(plan) => {
                let open = || Arc::new(Window::new(host.buffer(&plan.header.id)));
                let window = Arc::clone(lasting.window.get_or_insert_with(open));
                let (plan, counters) = (Arc::clone(plan), Arc::clone(&lasting.counters));
                let producer = Producer::new(plan, Arc::clone(&line), host, counters, window);
                Worker::Action(Arc::new(producer))
            }
            Task::Source(plan) => Worker::Source(Arc::new(Consumer {
                plan: Arc::clone(plan),
                line: Arc::clone(&line),
                host: Arc::clone(host),
                counters: Arc::clone(&lasting.counters),
                health: Health::default(),
            })),
        };
        Self {
            task,
            line,
            worker,
            spawned: JoinSet::new(),
            host: Arc::clone(host),
            lasting,
        }
    }

    /// Whether it already runs `task`, on `line` if that is an action or a source.
    pub(super) fn runs(&self, task: &Task, line: Option<&Arc<Line>>) -> bool {
        self.task.header().written == task.header().written
            && line.is_none_or(|line| Arc::ptr_eq(line, &self.line))
    }

    pub(super) fn line(&self) -> Arc<Line> {
        Arc::clone(&self.line)
    }

    pub(super) fn start(&mut self, handle: &Handle, node: &str) {
        if !self.task.header().enable {
            return;
        }
        let turn = Arc::clone(&self.lasting.turn).lock_owned();
        match &self.worker {
            Worker::Connector => {
                let identity = Identity {
                    node: node.to_owned(),
                    connector: self.task.header().name().to_owned(),
                    sources: Some(self.line.sources.subscribe()),
                };
                self.spawned.spawn_on(self.line().run(identity), handle)
            }
            Worker::Action(producer) => {
                let producer = Arc::clone(producer);
                let run = async move { producer.run(turn.await).await };
                self.spawned.spawn_on(run, handle)
            }
            Worker::Source(consumer) => {
                let consumer = Arc::clone(consumer);
                let run = async move {
                    let _turn = turn.await;
                    consumer.run().await;
                };
                self.spawned.spawn_on(run, handle)
            }
        };
    }

    /// Records that it could not be started.
    pub(super) fn fail(&self, reason: &str) {
        self.line.health.set(Status::Disconnected, reason);
    }

    pub(super) fn remove(self) {
        let (role, id) = (self.task.role(), &self.task.header().id);
        self.lasting.observed.clear(&*self.host, role, id);
    }

    pub(super) fn report(&self) -> Report {
        Report {
            settings: self.task.header().shown.clone(),
            ..self.summary()
        }
    }

    pub(super) fn reset_metrics(&mut self) {
        self.lasting.dead_letter_baseline = self.dead_letters();
        let lasting = &mut self.lasting;
        lasting.observed.reset_rates();
        lasting.counters.update(|metrics| {
            *metrics = Metrics {
                inflight: metrics.inflight,
                ..Metrics::default()
            };
        });
        lasting.baseline = lasting
            .window
            .as_ref()
            .map(|it| it.depth())
            .unwrap_or_default();
    }

    /// Updates rates and alarms, `elapsed` after the last time.
    pub(super) fn observe(&mut self, elapsed: Duration) {
        let report = self.summary();
        let capacity = match &self.task {
            Task::Action(plan) => Some(plan.options.max_buffer_bytes.0),
            Task::Connector(_) | Task::Source(_) => None,
        };
        let Lasting {
            counters, observed, ..
        } = &mut self.lasting;
        counters.update(|metrics| observed.rates(&report.metrics, elapsed, metrics));
        observed.alarms(&*self.host, &report, capacity);
    }

    /// Its report, without the settings.
    fn summary(&self) -> Report {
        let (header, connector) = (self.task.header(), &self.line.plan.header);
        let (status, reason) = match (&self.worker, self.line.health.current()) {
            _ if !header.enable => (Status::Disconnected, "disabled".to_owned()),
            _ if !connector.enable => {
                (Status::Disconnected, "its connector is disabled".to_owned())
            }
            (Worker::Action(producer), (Status::Connected, _)) => producer.status(),
            (Worker::Source(consumer), (Status::Connected, _)) => consumer.health.current(),
            (_, of_connector) => of_connector,
        };
        Report {
            role: self.task.role(),
            id: header.id.clone(),
            settings: Value::Null,
            is_enabled: header.enable && connector.enable,
            status,
            reason,
            last_failure: match &self.worker {
                Worker::Action(producer) => producer.last_failure(),
                Worker::Connector | Worker::Source(_) => String::new(),
            },
            metrics: self.metrics(),
        }
    }

    fn dead_letters(&self) -> Depth {
        match &self.task {
            Task::Action(plan) => self.host.dead_letter_depth(&plan.header.id),
            Task::Connector(_) | Task::Source(_) => Depth::default(),
        }
    }

    fn metrics(&self) -> Metrics {
        let Lasting {
            counters,
            window,
            baseline,
            dead_letter_baseline,
            ..
        } = &self.lasting;
        // Entries are counted and finished under this lock, so the figures add up.
        let (counted, depth) = counters.update(|it| (*it, window.as_ref().map(|it| it.depth())));
        let depth = depth.unwrap_or_default();
        let queue_full = depth.dropped.saturating_sub(baseline.dropped);
        let dead = self.dead_letters();
        Metrics {
            dead_letters: dead.entries,
            dead_letters_bytes: dead.bytes,
            dead_letters_dropped: dead.dropped.saturating_sub(dead_letter_baseline.dropped),
            matched: depth.appended.saturating_sub(baseline.appended) + queue_full,
            dropped: queue_full + counted.dropped_expired,
            dropped_queue_full: queue_full,
            queuing: depth.entries.saturating_sub(counted.inflight),
            queuing_bytes: depth.bytes,
            ..counted
        }
    }
}
