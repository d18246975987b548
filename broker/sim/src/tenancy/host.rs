//! What the workload needs of a standalone broker or of a cluster.

use shard_engine::{ControlInput, ControlOutput};
use store_model::UnixMillis;
use wire_message::ShardId;

use super::admin::FIRST_REQUEST;
use crate::client::Recorder;
use crate::history::ClientNumber;
use crate::links::LinkId;
use crate::violation::Violation;

/// Identifies a broker process; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessId(pub(crate) u64);

/// A shard of a process.
pub(crate) type Address = (ProcessId, ShardId);

/// A running broker process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process {
    pub(crate) id: ProcessId,
    pub(crate) shards: usize,
    /// The time of its wall clock.
    pub(crate) time: UnixMillis,
}

impl Process {
    pub(super) fn addresses(self) -> impl Iterator<Item = Address> {
        (0..self.shards).map(move |index| (self.id, shard_testkit::shard_id(index)))
    }
}

/// A client's transport.
pub(crate) type Socket = (ProcessId, LinkId);

/// The transports and the control plane's channels of one kind of run.
pub(crate) trait Host {
    fn recorder(&mut self) -> Recorder<'_>;

    /// The processes that run, including paused ones.
    fn processes(&self) -> Vec<Process>;

    /// How often a process has crashed, or a partition has changed its leader.
    fn interruptions(&self) -> u64;

    /// A command has reached a device with this client ID. A fault may follow soon.
    fn aim_fault(&mut self, device: &str);

    fn open(&mut self, socket: Socket, client: ClientNumber);

    /// Returns how many bytes the transport has taken.
    fn write(&mut self, socket: Socket, bytes: &[u8]) -> usize;

    /// Returns what has arrived, and whether the stream has ended.
    fn read(&mut self, socket: Socket) -> (Vec<u8>, bool);

    fn close(&mut self, socket: Socket);

    /// Whether a running process takes input now.
    fn is_responsive(&self, process: ProcessId) -> bool;

    /// Gives an input to a shard of a responsive process.
    fn control(&mut self, to: Address, input: ControlInput) -> Result<(), Violation>;

    /// Takes the outputs for which [`is_for_workload`] holds.
    fn take_control(&mut self) -> Vec<(Address, ControlOutput)>;
}

/// Whether the workload's control plane handles an output.
pub(crate) fn is_for_workload(output: &ControlOutput) -> bool {
    matches!(output, ControlOutput::Reply { id, .. } if *id >= FIRST_REQUEST)
        || matches!(
            output,
            ControlOutput::Authenticate { .. }
                | ControlOutput::Authorize { .. }
                | ControlOutput::RulesApplied(_)
        )
}
