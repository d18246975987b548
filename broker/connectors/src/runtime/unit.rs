//! One running connector, action or source, with its status and metrics.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use utoipa::ToSchema;

use super::action::Producer;
use super::connector::ConnectionSlot;
use super::metrics::Counters;
use super::monitor::Observed;
use super::source::Consumer;
use super::{Metrics, lock};
use crate::contract::Identity;
use crate::limits::REASON_BYTES_MAX;
use crate::plan::{ActionPlan, ConnectorPlan, Header, SourcePlan};
use crate::{Buffer, Depth, Host, Placement, Role};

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
    slot: Arc<ConnectionSlot>,
    worker: Worker,
    /// Dropping it aborts the task.
    spawned: JoinSet<()>,
    host: Arc<dyn Host>,
    inherited: InheritedState,
}

enum Worker {
    Connector,
    Action(Arc<Producer>),
    Source(Arc<Consumer>),
}

/// What a unit hands to its replacement.
#[derive(Default)]
struct InheritedState {
    counters: Arc<Counters>,
    buffer: Option<Arc<dyn Buffer>>,
    /// Held by the running task, so that a replacement starts after it has stopped.
    run_lock: Arc<tokio::sync::Mutex<()>>,
    /// The totals of the buffer when the metrics were reset.
    baseline: Depth,
    dead_letter_baseline: Depth,
    observed: Observed,
}

impl Unit {
    /// Stops `previous`, and takes its place. A connector has no `slot` yet.
    pub(super) fn new(
        task: Task,
        slot: Option<Arc<ConnectionSlot>>,
        previous: Option<Self>,
        host: &Arc<dyn Host>,
    ) -> Self {
        let mut inherited = previous.map_or_default(|unit| unit.inherited);
        let slot =
            slot.unwrap_or_else(|| Arc::new(ConnectionSlot::new(Arc::clone(task.connector()))));
        let worker = match &task {
            Task::Connector(_) => Worker::Connector,
            Task::Action(plan) => {
                let open = || host.buffer(&plan.header.id);
                let buffer = Arc::clone(inherited.buffer.get_or_insert_with(open));
                let (plan, counters) = (Arc::clone(plan), Arc::clone(&inherited.counters));
                let producer = Producer::new(plan, Arc::clone(&slot), host, counters, buffer);
                Worker::Action(Arc::new(producer))
            }
            Task::Source(plan) => Worker::Source(Arc::new(Consumer {
                plan: Arc::clone(plan),
                slot: Arc::clone(&slot),
                host: Arc::clone(host),
                counters: Arc::clone(&inherited.counters),
                health: Health::default(),
            })),
        };
        Self {
            task,
            slot,
            worker,
            spawned: JoinSet::new(),
            host: Arc::clone(host),
            inherited,
        }
    }

    /// Continues as `task`, on `slot` if that is an action or a source. Returns false if it must be replaced.
    pub(super) fn continue_as(&self, task: &Task, slot: Option<&Arc<ConnectionSlot>>) -> bool {
        let (own, other) = (self.task.header(), task.header());
        let renew = || matches!(task, Task::Connector(it) if self.slot.plan.connector.renew_from(&*it.connector));
        own.written == other.written
            && slot.is_none_or(|slot| Arc::ptr_eq(slot, &self.slot))
            && (renew() || own.files == other.files)
    }

    pub(super) fn slot(&self) -> Arc<ConnectionSlot> {
        Arc::clone(&self.slot)
    }

    pub(super) fn start(
        &mut self,
        handle: &Handle,
        node: &str,
        placement: &watch::Sender<Placement>,
    ) {
        if !self.task.header().enable {
            return;
        }
        let run_lock = Arc::clone(&self.inherited.run_lock).lock_owned();
        match &self.worker {
            Worker::Connector => {
                let identity = Identity {
                    node: node.to_owned(),
                    connector: self.task.header().name().to_owned(),
                    sources: Some(self.slot.sources.subscribe()),
                    placement: Some(placement.subscribe()),
                };
                self.spawned.spawn_on(self.slot().run(identity), handle)
            }
            Worker::Action(producer) => {
                let producer = Arc::clone(producer);
                let run = async move { producer.run(run_lock.await).await };
                self.spawned.spawn_on(run, handle)
            }
            Worker::Source(consumer) => {
                let consumer = Arc::clone(consumer);
                let run = async move {
                    let _run_guard = run_lock.await;
                    consumer.run().await;
                };
                self.spawned.spawn_on(run, handle)
            }
        };
    }

    /// Records that it could not be started.
    pub(super) fn fail(&self, reason: &str) {
        self.slot.health.set(Status::Disconnected, reason);
    }

    pub(super) fn remove(self) {
        let (role, id) = (self.task.role(), &self.task.header().id);
        self.inherited.observed.clear(&*self.host, role, id);
    }

    pub(super) fn report(&self) -> Report {
        Report {
            settings: self.task.header().shown.clone(),
            ..self.summary()
        }
    }

    pub(super) fn reset_metrics(&mut self) {
        self.inherited.dead_letter_baseline = self.dead_letters();
        let inherited = &mut self.inherited;
        inherited.observed.reset_rates();
        inherited.counters.update(|metrics| {
            *metrics = Metrics {
                inflight: metrics.inflight,
                ..Metrics::default()
            };
        });
        inherited.baseline = inherited.buffer.as_ref().map_or_default(|it| it.depth());
    }

    /// Updates rates and alarms, `elapsed` after the last time.
    pub(super) fn observe(&mut self, elapsed: Duration) {
        let report = self.summary();
        let capacity = self.buffer_capacity();
        let InheritedState {
            counters, observed, ..
        } = &mut self.inherited;
        counters.update(|metrics| observed.rates(&report.metrics, elapsed, metrics));
        observed.alarms(&*self.host, &report, capacity);
    }

    /// The size limit of its buffer, if it is an action.
    pub(super) fn buffer_capacity(&self) -> Option<u64> {
        match &self.task {
            Task::Action(plan) => Some(plan.options.max_buffer_bytes.0),
            Task::Connector(_) | Task::Source(_) => None,
        }
    }

    /// Its report, without the settings.
    fn summary(&self) -> Report {
        let (header, connector) = (self.task.header(), &self.slot.plan.header);
        let (status, reason) = match (&self.worker, self.slot.health.current()) {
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

    pub(super) fn metrics(&self) -> Metrics {
        let InheritedState {
            counters,
            buffer,
            baseline,
            dead_letter_baseline,
            ..
        } = &self.inherited;
        // Entries are counted and finished under this lock, so the figures add up.
        let (counted, depth) = counters.update(|it| (*it, buffer.as_ref().map(|it| it.depth())));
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
