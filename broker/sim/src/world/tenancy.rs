//! Runs the workload with tenants on a standalone broker.

use core::time::Duration;

use shard_engine::{ControlInput, ControlOutput, Input};
use shard_testkit::shard_id;
use store_memory::Disk;
use wire_mqtt::Version;

use super::World;
use crate::client::Recorder;
use crate::history::ClientNumber;
use crate::plan::Plan;
use crate::property::excuses;
use crate::tenancy::{
    Address, Host, Process, ProcessId, Scenario, Socket, TenancyDefect, TenancyRun, Workload,
    is_for_workload,
};
use crate::violation::{Checked, catch_panic};

/// How many steps early a process may end, to meet a command.
const AIMING_STEPS: usize = 500;

/// Runs one seed with tenants, an ACL that changes, and commands, on one to four shards.
#[must_use]
pub fn run_tenants(seed: u64, defect: Option<TenancyDefect>, with_trace: bool) -> TenancyRun {
    let scenario = Scenario::new(seed, defect);
    let mut world = World::new(Plan::with_tenants(seed, scenario), with_trace);
    world.clients.clear();
    world.faulty_clients.clear();
    let mut workload = Workload::new(scenario, None);
    let outcome = catch_panic(|| world.run_workload(&mut workload));
    workload.into_run(outcome, world.context.trace.text(), world.context.findings)
}

impl World {
    fn run_workload(&mut self, workload: &mut Workload) -> Checked {
        self.start(Disk::new())?;
        for number in 0..self.context.plan.steps {
            self.context.step = number;
            self.context.draw_clock_step();
            if let Some(end) = self.end_due(number) {
                self.restart(end)?;
            }
            self.step_workload(workload)?;
        }
        self.end_faults()?;
        workload.end_faults(self.context.now);
        while !workload.is_done() {
            self.step_workload(workload)?;
        }
        let excuses = excuses(&self.context);
        workload.check(&self.context.history, excuses, &mut self.context.findings)
    }

    /// Advances time and the store, and schedules a shard or the workload.
    fn step_workload(&mut self, workload: &mut Workload) -> Checked {
        let context = &mut self.context;
        let longest_us = if context.rng.chance(3) {
            300_000
        } else {
            2_000
        };
        context.now =
            context.now + Duration::from_micros(context.rng.between(0, longest_us).into());
        if let Some(storage) = &mut context.storage {
            storage.advance(&mut context.rng);
        }
        context.is_disk_behind();
        if context.rng.chance(350) {
            return workload.step(self);
        }
        let index = context.rng.below(self.drivers.len());
        self.drivers[index].turn(context)
    }

    fn process_id(&self) -> ProcessId {
        ProcessId(self.context.process.number.into())
    }
}

impl Host for World {
    fn recorder(&mut self) -> Recorder<'_> {
        self.context.recorder()
    }

    fn processes(&self) -> Vec<Process> {
        vec![Process {
            id: self.process_id(),
            shards: self.drivers.len(),
            time: self.context.system_clock().at(self.context.time()),
        }]
    }

    fn interruptions(&self) -> u64 {
        self.context.stats.killed + self.context.stats.power_lost
    }

    /// Brings the next planned end of the process forward.
    fn aim_fault(&mut self, _: &str) {
        let context = &mut self.context;
        let next = context
            .plan
            .store
            .as_mut()
            .and_then(|it| it.ends.first_mut());
        if let Some((step, _)) = next.filter(|it| it.0 < context.step + AIMING_STEPS) {
            *step = (*step).min(context.step + context.rng.below(40));
        }
    }

    fn open(&mut self, (_, link): Socket, client: ClientNumber) {
        let context = &mut self.context;
        let (capacity, delay) = (context.plan.pipe_bytes, context.plan.pipe_delay);
        assert_eq!(context.links.open(capacity, delay), link);
        context.monitors.open(link, Some(client), Version::V5);
        let shard = context.rng.below(self.drivers.len());
        self.drivers[shard].connect(link);
    }

    fn write(&mut self, (_, link): Socket, bytes: &[u8]) -> usize {
        let context = &mut self.context;
        context.links[link]
            .up
            .write(bytes, context.now, &mut context.rng)
    }

    fn read(&mut self, (_, link): Socket) -> (Vec<u8>, bool) {
        let (now, mut bytes) = (self.context.now, Vec::new());
        let pipe = &mut self.context.links[link].down;
        pipe.read(&mut bytes, usize::MAX, now);
        (bytes, pipe.is_at_end(now))
    }

    fn close(&mut self, (_, link): Socket) {
        let context = &mut self.context;
        context
            .links
            .close_by_client(link, context.now, &mut context.rng);
    }

    fn is_responsive(&self, _: ProcessId) -> bool {
        true
    }

    fn control(&mut self, (_, shard): Address, input: ControlInput) -> Checked {
        self.drivers[shard.index()].input(Input::Control(Box::new(input)), &mut self.context)
    }

    fn take_control(&mut self) -> Vec<(Address, ControlOutput)> {
        let (process, mut all) = (self.process_id(), Vec::new());
        for (index, driver) in self.drivers.iter_mut().enumerate() {
            let outputs = driver.take_reports().into_iter().filter(is_for_workload);
            all.extend(outputs.map(|it| ((process, shard_id(index)), it)));
        }
        all
    }
}
