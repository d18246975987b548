//! The simulated shards and clients, and their random scheduler.

mod failure;
mod quiesce;
mod readings;
mod restart;
mod tenancy;

use core::time::Duration;

use shard_engine::{ControlInput, ControlOutput, ControlRequestId, Counters, Gauges, Input};
use store_memory::Disk;
use store_model::limits::CHUNK_ENTRIES_MAX;
use wire_message::ClientId;
use wire_mqtt::ReasonCode;

pub use self::tenancy::run_tenants;
use crate::context::SimContext;
use crate::driver::Driver;
use crate::faulty_client::FaultyClient;
use crate::history::ClientNumber;
use crate::plan::Plan;
use crate::script::{Behavior, Kind, Script};
use crate::stats::Stats;
use crate::violation::{Checked, Violation, ensure};

/// A run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) context: SimContext,
    drivers: Vec<Driver>,
    clients: Vec<Script>,
    faulty_clients: Vec<FaultyClient>,
    /// Counters of earlier processes.
    past: Counters,
}

impl World {
    /// Shards without connections, clients that have not connected.
    pub(crate) fn new(plan: Plan, is_traced: bool) -> Self {
        let mut context = SimContext::new(plan, is_traced);
        let (clients, members) = (context.plan.clients, context.plan.members);
        let mut clients: Vec<_> = (0..=clients + members)
            .map(|index| {
                let kind = match index {
                    0 => Kind::Observer,
                    _ if index <= clients => Kind::Ordinary,
                    _ => Kind::Member,
                };
                Script::new(ClientNumber(index), kind, &mut context)
            })
            .collect();
        for position in 0..context.plan.pods {
            clients.push(Script::pod(
                ClientNumber(clients.len()),
                position,
                &mut context,
            ));
        }
        let faulty_clients = (0..context.plan.faulty_clients)
            .map(|_| FaultyClient::default())
            .collect();
        Self {
            context,
            drivers: Vec::new(),
            clients,
            faulty_clients,
            past: Counters::default(),
        }
    }

    /// Runs all phases and checks all properties.
    pub(crate) fn run(&mut self) -> Checked {
        self.start(Disk::new())?;
        let steps = self.context.plan.steps;
        for number in 0..steps {
            self.context.step = number;
            if let Some(end) = self.end_due(number) {
                self.restart(end)?;
            }
            self.step()?;
            if number % 512 == 0 {
                self.check_queue_bounds()?;
            }
        }
        self.quiesce()?;
        self.check_properties()?;
        self.probe_offline_members()?;
        self.probe_retained()?;
        if self.context.action.is_some() {
            self.probe_confirmations()?;
        }
        let store = self.context.plan.store.as_ref();
        if store.is_some_and(|store| store.fails_after_quiescence) {
            self.probe_disk_failure()?;
        }
        let ends = self.context.plan.store.as_ref();
        if let Some(end) = ends.and_then(|store| store.final_restart) {
            self.restart(end)?;
            self.quiesce()?;
            self.check_properties()?;
            self.probe_retained()?;
        }
        if self.context.storage.is_none() && self.context.rng.chance(300) {
            return self.stop();
        }
        self.end_all_sessions()?;
        self.check_disk_leaks()
    }

    /// Checks the properties of the history.
    fn check_properties(&mut self) -> Checked {
        let counters = self.counters()?;
        let required_deliveries = crate::property::check(&mut self.context, &counters)?;
        self.context.stats.required_deliveries = required_deliveries;
        self.context.stats.required_group_messages =
            crate::property::check_groups(&self.context, &counters)?;
        self.context.stats.required_rule_outputs =
            crate::property::check_rule_outputs(&self.context.history, &self.context)?;
        Ok(())
    }

    /// Checks that queues stay within their limits.
    fn check_queue_bounds(&mut self) -> Checked {
        let mut most = u64::from(self.context.plan.settings.mqtt.queue.messages_max);
        if self.context.storage.is_some() {
            // A queue may overshoot while the entries to evict are read from disk.
            most += CHUNK_ENTRIES_MAX as u64;
        }
        let clients = (self.clients.len() + self.faulty_clients.len()) as u64;
        for (_, gauges) in self.reports()? {
            let Gauges {
                queued_messages,
                sessions,
                ..
            } = gauges;
            let sessions = sessions.min(clients);
            ensure(queued_messages <= sessions * most, "bounds", || {
                format!("{queued_messages} messages in {sessions} queues of {most}")
            })?;
        }
        Ok(())
    }

    /// The coverage counters of the run.
    pub(crate) fn stats(&mut self) -> Stats {
        let mut stats = self.context.stats;
        stats.steps = self.context.plan.steps as u64;
        if let Ok(counters) = self.counters() {
            stats.ring_full = counters.ring_full;
            stats.queue_full = counters.delivery_dropped_queue_full;
            stats.waiting_full = counters.delivery_dropped_waiting_full;
            stats.redispatched = counters.delivery_redispatched;
            stats.overloaded = counters.client_overload_refused;
        }
        stats
    }

    /// Advances time and schedules one random actor.
    fn step(&mut self) -> Checked {
        let context = &mut self.context;
        let typical = context
            .plan
            .pipe_delay
            .max(context.plan.ring_delay)
            .max(Duration::from_micros(50));
        let longest = match context.rng.below(1000) {
            0..30 => Duration::from_millis(500),
            30..300 => typical,
            _ => typical / 20,
        };
        context.now = context.now + context.rng.delay(longest);
        if context.rng.chance(context.plan.breaks) {
            self.break_random_link();
        }
        let kicks = self.context.plan.kicks;
        if self.context.rng.chance(kicks) {
            self.kick_random_client()?;
        }
        let overloads = self.context.plan.overloads;
        if self.context.rng.chance(overloads) {
            let index = self.context.rng.below(self.drivers.len());
            self.drivers[index].overload();
        }
        if let Some(storage) = &mut self.context.storage {
            storage.advance(&mut self.context.rng);
        }
        self.context.is_disk_behind();
        if let Some(action) = &mut self.context.action {
            action.draw_outage();
        }
        self.context.draw_clock_step();
        match self.context.rng.below(20) {
            0 => {
                self.step_faulty_client();
                Ok(())
            }
            1..10 => {
                let index = self.context.rng.below(self.drivers.len());
                self.drivers[index].turn(&mut self.context)
            }
            _ => {
                let index = self.context.rng.below(self.clients.len());
                self.step_client(index, Behavior::Random)
            }
        }
    }

    fn step_client(&mut self, index: usize, behavior: Behavior) -> Checked {
        let arrival = self.clients[index].act(behavior, &mut self.context)?;
        if let Some((shard, link)) = arrival {
            self.drivers[shard.index()].connect(link);
        }
        Ok(())
    }

    fn step_faulty_client(&mut self) {
        if self.faulty_clients.is_empty() {
            return;
        }
        let index = self.context.rng.below(self.faulty_clients.len());
        if let Some((shard, link)) = self.faulty_clients[index].act(index, &mut self.context) {
            self.drivers[shard.index()].connect(link);
        }
    }

    /// Breaks the transport of a random client other than the observer.
    fn break_random_link(&mut self) {
        let index = 1 + self.context.rng.below(self.clients.len() - 1);
        if let Some(link) = self.clients[index].link() {
            let now = self.context.now;
            self.context.links[link].abort(now);
            self.context.log(format_args!("{link:?} breaks"));
            self.context.stats.broken += 1;
        }
    }

    /// Kicks a random client other than the observer.
    fn kick_random_client(&mut self) -> Checked {
        let index = 1 + self.context.rng.below(self.clients.len() - 1);
        let client = ClientId::new(&self.clients[index].kicked());
        for driver in &mut self.drivers {
            let reason = ReasonCode::AdministrativeAction;
            let kick = ControlInput::Kick {
                client: client.clone(),
                reason,
            };
            driver.input(Input::Control(Box::new(kick)), &mut self.context)?;
        }
        Ok(())
    }

    /// Counters of all shards.
    fn counters(&mut self) -> Result<Counters, Violation> {
        for driver in &mut self.drivers {
            driver.record_drops(&mut self.context)?;
        }
        let mut sum = self.past.clone();
        for (counters, _) in self.reports()? {
            sum.add(&counters);
        }
        Ok(sum)
    }

    /// The metrics of each shard.
    fn reports(&mut self) -> Result<Vec<(Counters, Gauges)>, Violation> {
        let mut reports = Vec::new();
        for driver in &mut self.drivers {
            let request = ControlInput::Report(ControlRequestId(1));
            driver.input(Input::Control(Box::new(request)), &mut self.context)?;
            for output in driver.take_reports() {
                if let ControlOutput::Report {
                    counters, gauges, ..
                } = output
                {
                    reports.push((*counters, gauges));
                }
            }
        }
        if reports.len() == self.drivers.len() {
            return Ok(reports);
        }
        Err(Violation::new("contract", "a shard does not report".into()))
    }
}
