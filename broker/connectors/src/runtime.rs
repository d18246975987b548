//! Runs a plan: one task per connector, action and source, on a Tokio runtime of their own.

mod action;
mod backoff;
mod connector;
mod detector;
mod finish;
mod groups;
mod lane;
mod metrics;
mod monitor;
mod schedule;
mod source;
#[cfg(test)]
mod tests;
mod unit;
mod window;

use core::fmt;
use core::num::NonZero;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{io, thread};

pub(crate) use backoff::timed_out;
pub(crate) use lane::now_ms;
pub use metrics::Metrics;
use shard_uring::{available_cores, set_affinity};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
pub use unit::{Report, Status};
use unit::{Task, Unit};

use crate::contract::Identity;
use crate::limits::{PROBE_TIMEOUT, THREADS_MAX};
use crate::{History, Host, Placement, Plan, Probe, Role, Roster};

/// The running connectors, actions and sources of this node.
pub struct Bridges {
    host: Arc<dyn Host>,
    node: String,
    placement: watch::Sender<Placement>,
    running: Arc<Mutex<Running>>,
    /// Started on first use, so that a broker without bridges has no threads for them.
    runtime: Mutex<Option<Runtime>>,
}

#[derive(Default)]
struct Running {
    plan: Plan,
    units: BTreeMap<(Role, String), Unit>,
}

impl Bridges {
    /// Bridges with an empty plan, on the node called `node`.
    #[must_use]
    pub fn new(host: Arc<dyn Host>, node: &str) -> Self {
        Self {
            host,
            node: node.to_owned(),
            placement: watch::Sender::default(),
            running: Arc::default(),
            runtime: Mutex::default(),
        }
    }

    /// Starts, replaces and stops what differs from the current plan. It does not block.
    ///
    /// The actions and sources of a changed connector are replaced too. A replaced action keeps its
    /// buffer and its metrics, and sends again what was in flight.
    pub fn apply(&self, plan: Plan) {
        let handle = (!plan.connectors.is_empty()).then(|| self.handle());
        let mut running = lock(&self.running);
        let mut old = core::mem::take(&mut running.units);
        let connectors = plan.connectors.values().cloned().map(Task::Connector);
        let actions = plan.actions.values().cloned().map(Task::Action);
        let sources = plan.sources.values().cloned().map(Task::Source);
        for task in connectors.chain(actions).chain(sources) {
            let key = (task.role(), task.header().id.clone());
            // Connectors come first, and a connector does not find itself here.
            let connector = (Role::Connector, task.connector().header.id.clone());
            let connector = running.units.get(&connector).map(Unit::slot);
            let unit = match old.remove(&key) {
                Some(unit) if unit.continue_as(&task, connector.as_ref()) => unit,
                previous => {
                    let mut unit = Unit::new(task, connector, previous, &self.host);
                    match &handle {
                        Some(Ok(handle)) => unit.start(handle, &self.node, &self.placement),
                        Some(Err(reason)) => unit.fail(reason),
                        None => {}
                    }
                    unit
                }
            };
            if key.0 == Role::Connector {
                unit.slot().set_sources(&plan);
            }
            running.units.insert(key, unit);
        }
        running.plan = plan;
        old.into_values().for_each(Unit::remove);
        // Sources that share a connection are placed together.
        self.placement.send_modify(|_| {});
    }

    /// Sets what the data directory records about the sessions of sources.
    pub fn set_history(&self, history: History) {
        self.placement.send_modify(|it| it.history = history);
    }

    /// Sets the nodes of the cluster. Sources move if necessary.
    pub fn set_roster(&self, roster: Roster) {
        self.placement.send_if_modified(|it| {
            let previous = it.cluster.replace(roster);
            previous != it.cluster
        });
    }

    /// The settings, status and metrics of all that have `role`, sorted by type and name.
    #[must_use]
    pub fn reports(&self, role: Role) -> Vec<Report> {
        let running = lock(&self.running);
        let units = running.units.iter().filter(|(key, _)| key.0 == role);
        units.map(|(_, unit)| unit.report()).collect()
    }

    /// Calls `each` with the ID, the metrics and `max_buffer_bytes` of every action.
    pub fn for_each_buffer(&self, mut each: impl FnMut(&str, &Metrics, u64)) {
        for ((_, id), unit) in &lock(&self.running).units {
            if let Some(capacity) = unit.buffer_capacity() {
                each(id, &unit.metrics(), capacity);
            }
        }
    }

    /// The settings, status and metrics of `id`.
    #[must_use]
    pub fn report(&self, role: Role, id: &str) -> Option<Report> {
        let running = lock(&self.running);
        running.units.get(&(role, id.to_owned())).map(Unit::report)
    }

    /// Sets the counters of `id` to zero, and returns whether it exists.
    #[must_use]
    pub fn reset_metrics(&self, role: Role, id: &str) -> bool {
        let mut running = lock(&self.running);
        let unit = running.units.get_mut(&(role, id.to_owned()));
        unit.map(Unit::reset_metrics).is_some()
    }

    /// Connects with the settings of `probe` and runs the health checks. Nothing is sent or consumed.
    ///
    /// # Errors
    ///
    /// Why it failed, with the server's message.
    pub async fn probe(&self, probe: Probe) -> Result<(), String> {
        let identity = Identity {
            node: self.node.clone(),
            connector: probe.connector.header.name().to_owned(),
            sources: None,
            placement: None,
        };
        let checks = async move {
            let connection = connector::open(&probe.connector, &identity).await?;
            match &probe.action {
                Some(action) => action.health(&connection).await,
                None => Ok(()),
            }
        };
        let task = self.handle()?.spawn(backoff::within(PROBE_TIMEOUT, checks));
        task.await.map_err(|error| error.to_string())?
    }

    /// Stops all connectors, actions and sources. What was in flight is cancelled, and stays in its buffer.
    pub fn shutdown(&self) {
        let runtime = lock(&self.runtime).take();
        *lock(&self.running) = Running::default();
        if runtime.is_some() {
            crate::cancel::wait_before_exit();
        }
        // The threads end with the process. Stopping them would cancel the tasks of a driver in any order,
        // and that of MongoDB panics if its connection pool goes while it ends its sessions.
        core::mem::forget(runtime);
    }

    /// The runtime, without which nothing connects.
    fn handle(&self) -> Result<Handle, String> {
        broker_net::check_outbound()?;
        let mut slot = lock(&self.runtime);
        if let Some(runtime) = &*slot {
            return Ok(runtime.handle().clone());
        }
        let runtime = start_runtime()
            .map_err(|error| format!("cannot start the threads for bridges: {error}"))?;
        runtime.spawn(monitor::run(Arc::clone(&self.running)));
        let host = Arc::clone(&self.host);
        runtime.spawn(async move { host.receive_entries().await });
        Ok(slot.insert(runtime).handle().clone())
    }
}

impl Drop for Bridges {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl fmt::Debug for Bridges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bridges").finish_non_exhaustive()
    }
}

/// Starts a thread per CPU of the process. The caller may be confined to one CPU, which they must not inherit.
fn start_runtime() -> io::Result<Runtime> {
    let starter = thread::Builder::new().spawn(|| {
        // On failure, bridges share the caller's CPUs.
        _ = set_affinity(&available_cores());
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        Builder::new_multi_thread()
            .worker_threads(cores.min(THREADS_MAX))
            .thread_name("skein-bridge")
            .enable_all()
            .build()
    })?;
    starter
        .join()
        .map_err(|_| io::Error::other("a thread panicked"))?
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
