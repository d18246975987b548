//! Runs the workload with tenants on a cluster.

use shard_engine::{ControlInput, ControlOutput, Input};
use shard_replication::PartitionId;

use super::context::{Context, EXCUSES, PARTITIONS, label};
use super::logs::check_store;
use super::machine::ConnectionId;
use super::node::Node;
use super::world::{FAULTS_MS, WARM_UP_MS, World};
use crate::client::Recorder;
use crate::history::ClientNumber;
use crate::property::Excuses;
use crate::tenancy::{
    Address, Host, Process, ProcessId, Scenario, Socket, TenancyDefect, TenancyRun, Workload,
};
use crate::violation::{Checked, catch_panic};

/// Runs one seed with tenants, an ACL that changes, and commands, on a cluster.
#[must_use]
pub fn run_replicated_tenants(
    seed: u64,
    defect: Option<TenancyDefect>,
    with_trace: bool,
) -> TenancyRun {
    let (mut context, scenario) = (Context::new(seed, with_trace), Scenario::new(seed, defect));
    (context.has_rule, context.has_streams) = (false, false);
    context.tenancy = Some(scenario);
    context.history.clock_step = context.clock_steps.size();
    let mut world = World::new(context);
    let mut workload = Workload::new(scenario, Some(PARTITIONS));
    let outcome = catch_panic(|| world.run_workload(&mut workload));
    workload.into_run(outcome, world.context.trace.text(), world.context.findings)
}

impl World {
    fn run_workload(&mut self, workload: &mut Workload) -> Checked {
        for millisecond in 0..WARM_UP_MS + FAULTS_MS {
            self.context.has_faults = millisecond >= WARM_UP_MS;
            self.step_cluster()?;
            workload.step(self)?;
            if self.context.has_faults {
                self.inject_fault();
            }
        }
        self.end_faults();
        workload.end_faults(self.context.now);
        while !workload.is_done() {
            self.step_cluster()?;
            workload.step(self)?;
        }
        for node in self.nodes.iter().flatten() {
            check_store(node.process.member.node, node.machine.image())?;
        }
        let excuses = Excuses {
            clock_error: self.context.clock_skew(),
            ..EXCUSES
        };
        workload.check(&self.context.history, excuses, &mut self.context.findings)
    }

    fn node_mut(&mut self, process: ProcessId) -> Option<&mut Node> {
        self.nodes
            .iter_mut()
            .flatten()
            .find(|it| id_of(it) == process)
    }
}

impl Host for World {
    fn recorder(&mut self) -> Recorder<'_> {
        self.context.recorder()
    }

    fn processes(&self) -> Vec<Process> {
        let process = |node: &Node| Process {
            id: id_of(node),
            shards: node.shards.len(),
            time: node.system_clock(&self.context).at(self.context.now),
        };
        self.nodes.iter().flatten().map(process).collect()
    }

    fn interruptions(&self) -> u64 {
        let incarnations = self.hosts.iter().map(|it| it.process.member.incarnation.0);
        incarnations.sum::<u64>() + self.context.stats.failovers + self.context.stats.moves
    }

    fn aim_fault(&mut self, device: &str) {
        let partition = self
            .consensus
            .map()
            .partition(PartitionId::of(device, PARTITIONS));
        if let Some(leader) = partition.and_then(|it| it.leader) {
            self.schedule
                .observe_command(leader.member.node, &mut self.context);
        }
    }

    fn open(&mut self, (process, link): Socket, _: ClientNumber) {
        let now = self.context.now;
        let node = self.node_mut(process).expect("it runs");
        node.machine.open(ConnectionId(link.0), now);
        let name = label(node.process.member.node);
        self.context.log(format_args!("{link:?} goes to n{name}"));
    }

    fn write(&mut self, (process, link): Socket, bytes: &[u8]) -> usize {
        let now = self.context.now;
        let Some(node) = self.node_mut(process).filter(|it| it.is_reading(now)) else {
            return 0;
        };
        node.machine.send(ConnectionId(link.0), bytes, now);
        bytes.len()
    }

    fn read(&mut self, (process, link): Socket) -> (Vec<u8>, bool) {
        let node = self.node_mut(process);
        node.map_or((Vec::new(), true), |it| {
            it.machine.take(ConnectionId(link.0))
        })
    }

    fn close(&mut self, (process, link): Socket) {
        let now = self.context.now;
        if let Some(node) = self.node_mut(process) {
            node.machine.disconnect(ConnectionId(link.0), now);
        }
    }

    fn is_responsive(&self, process: ProcessId) -> bool {
        let mut nodes = self.nodes.iter().flatten();
        nodes.any(|it| id_of(it) == process && it.is_reading(self.context.now))
    }

    fn control(&mut self, (process, shard): Address, input: ControlInput) -> Checked {
        let now = self.context.now;
        let node = self.node_mut(process).expect("it runs");
        node.machine
            .input(shard, Input::Control(Box::new(input)), now);
        Ok(())
    }

    fn take_control(&mut self) -> Vec<(Address, ControlOutput)> {
        let mut all = Vec::new();
        for node in self.nodes.iter_mut().flatten() {
            let process = id_of(node);
            let outputs = node.machine.hook.for_workload.drain(..);
            all.extend(outputs.map(|(shard, it)| ((process, shard), it)));
        }
        all
    }
}

/// The node's label, followed by its incarnation.
fn id_of(node: &Node) -> ProcessId {
    let member = node.process.member;
    ProcessId(u64::from(label(member.node)) * 1_000_000 + member.incarnation.0)
}
