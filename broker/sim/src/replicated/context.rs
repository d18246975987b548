//! The parameters, clock, randomness and trace of a run.

use core::fmt::Arguments;
use core::time::Duration;

use cluster_link::NodeId;
use shard_engine::CommitSettings;
use store_memory::Rng;
use wire_message::{Instant, Qos};

use super::defect::ReplicatedDefect;
use super::permanent::PermanentFault;
use crate::client::Recorder;
use crate::history::History;
use crate::known_fault::Findings;
use crate::plan::commit_settings;
use crate::property::Excuses;
use crate::system_clock::ClockSteps;
use crate::tenancy::Scenario;
use crate::trace::Trace;

pub(super) const PARTITIONS: u16 = 8;
pub(super) const REPLICAS: usize = 3;
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const SESSION_WAIT: Duration = Duration::from_millis(1500);

/// The largest number of core nodes that vote.
pub(super) const VOTERS_MAX: usize = 5;

/// The largest difference between two wall clocks that have not stepped.
pub(super) const CLOCK_SKEW_MS: u32 = 100;

/// What the shared properties excuse in a cluster whose clocks do not step.
pub(super) const EXCUSES: Excuses = Excuses {
    is_cluster: true,
    has_small_queues: false,
    was_disk_full: false,
    clock_error: Duration::from_millis(CLOCK_SKEW_MS as u64),
};

/// How long the cluster may react to a fault that has ended. Stalled commits take three failover timeouts to detect, and the
/// simulator delays commands and maps by up to two.
pub(super) const AFTERMATH: Duration = FAILOVER_TIMEOUT.saturating_mul(5);

/// Later than the end of any run.
pub(super) const NEVER: Instant = Instant::from_secs(1_000_000);

/// Coverage counters for the events that the properties depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicatedStats {
    /// Leaders appointed after a failure.
    pub failovers: u64,
    /// Leaders appointed by a planned move.
    pub moves: u64,
    /// Partitions that were suspended or resumed.
    pub suspensions: u64,
    /// Partitions that were suspended or resumed while another had no leader.
    pub leaderless_suspensions: u64,
    /// Dropped replicas that were cleared.
    pub cleared: u64,
    /// Machines that were not in the first map.
    pub joins: u64,
    /// Machines that neither vote nor store partitions.
    pub replicants: u64,
    /// Deliveries between clean sessions that had to arrive in time.
    pub deadlines: u64,
    /// Those with QoS 1 or 2 that were sent while a leader was down.
    pub failover_deadlines: u64,
    /// Wills that a DISCONNECT is known to have withdrawn.
    pub withdrawn_wills: u64,
    /// Wills of devices that returned within the grace period.
    pub dropped_wills: u64,
    /// Devices that returned while an injected loss held back the report that defers their will.
    pub overtaken_reports: u64,
    /// Wills that were due after the grace period.
    pub deferred_wills: u64,
    /// Wills of clean sessions that were due because of their node.
    pub clean_wills: u64,
    /// DISCONNECT packets that were sent to a deposed leader.
    pub disconnects_in_moves: u64,
    /// Disks lost.
    pub disk_losses: u64,
    /// Stores that were damaged, and refilled under the same node ID.
    pub damaged_stores: u64,
    /// Those whose partitions were set aside for import.
    pub kept_stores: u64,
    /// Records that damage has destroyed.
    pub lost_records: u64,
    /// Items that an import has read for a partition that had lost entries.
    pub imported_items: u64,
    /// Items that an import has skipped, because their partition was intact.
    pub skipped_items: u64,
    /// Requests to import a chunk, with repetitions.
    pub import_requests: u64,
    /// Messages that were unacknowledged when their node was marked as failed.
    pub void_publishes: u64,
    /// Nodes that gossip forgot.
    pub forgotten: u64,
    /// Connections whose session ran on another node.
    pub proxied: u64,
    /// Connections that had to find their session present.
    pub resumed: u64,
    /// Sessions that expired.
    pub expired: u64,
    /// Subscriptions that outlived an unanswered UNSUBSCRIBE or a possible expiry.
    pub survived: u64,
    /// Pairs of an acknowledged QoS 1 message and a subscription in force.
    pub obligations: u64,
    /// The same for QoS 2.
    pub qos2_obligations: u64,
    /// QoS 2 messages that were sent again on a resumed session.
    pub qos2_repeats: u64,
    /// Pairs of a due will and a subscription in force.
    pub will_obligations: u64,
    /// Acknowledged messages for the shared subscription.
    pub group_obligations: u64,
    /// QoS 2 deliveries to members of shared subscriptions.
    pub group_qos2: u64,
    /// Deliveries that were unacknowledged when their member ended its session.
    pub redispatch_obligations: u64,
    /// Pairs of an acknowledged delayed message and a subscription in force.
    pub delayed_obligations: u64,
    /// Devices that have left a node which was cut off or paused.
    pub roamed: u64,
    /// Messages for clean subscribers whose order was checked after their node had been unreachable.
    pub merged: u64,
    /// Acknowledged retained messages.
    pub retained: u64,
    /// Messages that readers got from streams.
    pub stream_deliveries: u64,
    /// Readers that retention has overtaken.
    pub stream_gaps: u64,
    /// Messages of the queue that have reached its delivery limit.
    pub dead_letters: u64,
    /// Pooled messages that were written to a log.
    pub pooled: u64,
    /// Snapshots installed.
    pub snapshots: u64,
    /// Buffer entries that a new leader found.
    pub inherited_outputs: u64,
    /// Snapshots of which a disk held only a part for some time.
    pub partial_snapshots: u64,
    /// Steps of a wall clock forwards.
    pub forward_steps: u64,
    /// Steps of a wall clock backwards.
    pub backward_steps: u64,
    /// Times that a shard found that the wall clock had jumped.
    pub clock_jumps: u64,
    /// Writes that found the send buffer of a slow link full.
    pub full_send_buffers: u64,
    /// Bulk messages that have crossed a slow link.
    pub bulk_deliveries: u64,
    /// Answers and deliveries that had to arrive in time beside a saturated link.
    pub bystander_deadlines: u64,
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "independent variants of a run"
)]
pub(super) struct Context {
    pub(super) now: Instant,
    pub(super) rng: Rng,
    /// Decides what damage destroys and how it is repaired, so that this shifts no other choice.
    pub(super) damage_rng: Rng,
    pub(super) trace: Trace,
    /// What the clients saw.
    pub(super) history: History,
    /// The number of clients so far.
    pub(super) clients: usize,
    /// The number of the fleet's messages so far.
    pub(super) fleet_messages: usize,
    pub(super) stats: ReplicatedStats,
    /// What the known faults have violated.
    pub(super) findings: Findings,
    pub(super) defect: Option<ReplicatedDefect>,
    pub(super) machines: usize,
    /// The number of machines with a core node. They come before the replicants.
    pub(super) cores: usize,
    /// Whether the fault phase is running.
    pub(super) has_faults: bool,
    /// The fault that takes the place of the random ones.
    pub(super) permanent: Option<PermanentFault>,
    /// The machines that it hits.
    pub(super) faulty: Vec<usize>,
    /// When the last of the random faults ends.
    pub(super) disturbed_until: Instant,
    pub(super) commit: CommitSettings,
    /// With zero, the ordinary clients have wills; otherwise the devices do.
    pub(super) will_grace_s: u32,
    /// The QoS of all subscriptions.
    pub(super) qos_max: Qos,
    pub(super) log_bytes_max: u64,
    /// Whether one partition is larger than a snapshot chunk.
    pub(super) has_backlog: bool,
    /// Whether a rule buffers all messages, which rules out the fast path.
    pub(super) has_rule: bool,
    pub(super) has_streams: bool,
    /// In a run with tenants, which has a workload of its own.
    pub(super) tenancy: Option<Scenario>,
    pub(super) loses_zones: bool,
    pub(super) damages_last_copies: bool,
    pub(super) has_slow_link: bool,
    pub(super) clock_steps: ClockSteps,
    /// Whether the delay between clean sessions is measured.
    pub(super) has_clean_traffic: bool,
    /// The silence after which gossip reports a node as down. After twice that, it forgets the node.
    pub(super) gossip_timeout: Duration,
}

impl Context {
    pub(super) fn new(seed: u64, with_trace: bool) -> Self {
        let mut rng = Rng::new(seed);
        let gossip_timeout = Duration::from_millis(rng.pick(&[500, 800, 1500, 3000]));
        // The tests divide the seeds by their remainder of four, and each must get all variants.
        let variant = seed / 4 % 8;
        let partition_bytes: u64 = if variant < 4 {
            rng.pick(&[0, 300, 1500])
        } else {
            1 << 30
        };
        // The cost of a run grows with the square of its size, so few are large.
        let is_large = seed % 13 == 12;
        let (machines, cores) = if is_large {
            let machines = if (seed / 13).is_multiple_of(3) {
                9
            } else {
                rng.pick(&[6, 7, 8])
            };
            (machines, REPLICAS + rng.below(machines - REPLICAS))
        } else {
            let machines = rng.pick(&[3, 3, 3, 4, 4, 5]);
            (machines, machines)
        };
        Self {
            now: Instant::from_secs(1_000),
            rng,
            damage_rng: Rng::new(!seed),
            trace: Trace::new(with_trace),
            history: History::default(),
            clients: 0,
            fleet_messages: 0,
            stats: ReplicatedStats::default(),
            findings: Findings::default(),
            defect: None,
            machines,
            cores,
            has_faults: false,
            permanent: None,
            faulty: Vec::new(),
            disturbed_until: Instant::ZERO,
            commit: commit_settings(seed),
            will_grace_s: if seed.is_multiple_of(3) { 4 } else { 0 },
            qos_max: if seed.is_multiple_of(3) {
                Qos::AtLeastOnce
            } else {
                Qos::ExactlyOnce
            },
            log_bytes_max: partition_bytes * u64::from(PARTITIONS),
            has_backlog: variant == 0,
            has_rule: seed % 5 < 2,
            tenancy: None,
            loses_zones: false,
            damages_last_copies: false,
            has_slow_link: false,
            clock_steps: ClockSteps::new(seed, matches!(seed % 11, 4 | 8 | 9)),
            has_streams: seed % 7 < 2,
            has_clean_traffic: is_large || variant % 2 == 1,
            gossip_timeout,
        }
    }

    pub(super) const fn choose_zone_loss(&mut self) {
        (self.machines, self.cores) = (VOTERS_MAX + 1, VOTERS_MAX + 1);
        self.loses_zones = true;
    }

    pub(super) fn choose_last_copies(&mut self) {
        let machines = self.rng.pick(&[3, 3, 4, 5]);
        (self.machines, self.cores) = (machines, machines);
        (self.has_rule, self.has_streams) = (false, false);
        self.damages_last_copies = true;
        self.clock_steps.disable();
    }

    pub(super) fn choose_slow_link(&mut self) {
        let machines = self.rng.pick(&[3, 3, 4]);
        (self.machines, self.cores) = (machines, machines);
        (self.has_rule, self.has_streams) = (false, false);
        self.has_slow_link = true;
        self.clock_steps.disable();
    }

    pub(super) fn choose_permanent_fault(&mut self, seed: u64) {
        let fault = PermanentFault::of(seed);
        (self.permanent, self.faulty) = (Some(fault), fault.pick_machines(self));
        self.clock_steps.disable();
        // The grace period is longer than the bound on progress.
        (self.will_grace_s, self.qos_max) = (7, Qos::ExactlyOnce);
        // The bound on latency assumes that an open link delivers.
        self.has_clean_traffic &= !matches!(fault, PermanentFault::LossyPaths(_));
    }

    /// The largest difference between two wall clocks.
    pub(super) fn clock_skew(&self) -> Duration {
        Duration::from_millis(CLOCK_SKEW_MS.into()) + self.clock_steps.size()
    }

    /// Whether most nodes work throughout the run.
    pub(super) fn has_healthy_majority(&self) -> bool {
        self.permanent
            .is_some_and(|it| it != PermanentFault::SlowCluster)
    }

    /// Whether the run has the publishers that check the order after an absence.
    pub(super) const fn has_senders(&self) -> bool {
        !self.has_clean_traffic && self.permanent.is_none()
    }

    pub(super) fn has_qos2(&self) -> bool {
        self.qos_max == Qos::ExactlyOnce
    }

    pub(super) fn injects(&self, defect: ReplicatedDefect) -> bool {
        self.defect == Some(defect)
    }

    /// Where clients record what happens now.
    pub(super) const fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            now: self.now,
            history: &mut self.history,
            trace: &mut self.trace,
        }
    }

    pub(super) fn log(&mut self, text: Arguments<'_>) {
        self.trace.line(self.now, text);
    }

    /// A random time in the future.
    pub(super) fn after(&mut self, low_ms: u32, high_ms: u32) -> Instant {
        self.now + Duration::from_millis(self.rng.between(low_ms, high_ms).into())
    }

    /// A time that is soon, or during faults up to `late_ms` away in `per_mille` of the cases.
    pub(super) fn arrival(&mut self, per_mille: u32, late_ms: u32) -> Instant {
        let is_late = self.has_faults && self.rng.chance(per_mille);
        self.after(1, if is_late { late_ms } else { 3 })
    }
}

/// The number of a node in the trace. Its last digit is the machine.
pub(super) const fn label(node: NodeId) -> u8 {
    node.0[0]
}

/// The index of the machine that runs a node.
pub(super) fn machine_index(node: NodeId) -> usize {
    usize::from(label(node) % 10) - 1
}

/// The node that replaces one whose disk is lost.
pub(super) const fn successor(node: NodeId) -> NodeId {
    NodeId([label(node) + 10; 16])
}
