//! Simulation of a cluster that replicates its sessions.
//!
//! Engines, stores, the controller, the balancer and the partition map are real. Consensus, gossip, TCP and the
//! drivers are models. Time advances by milliseconds, and only a shard with work takes a turn.
//! Faults overlap freely; then they end, and the cluster must recover. Seeds that are
//! divisible by three use only QoS 1, and have devices whose wills get a grace period; the others add QoS 2, and wills without one. In half of the seeds the
//! logs are so short that followers need snapshots. One seed in thirteen has six to nine nodes, some of
//! them replicants; the others have three to five core nodes. In three seeds of eleven, the wall clocks step.
//!
//! [`run_permanent_fault`] has one fault that does not heal instead, beside random moves and delays.
//! [`run_last_copies`] damages every copy, so that the partitions return only through the import. It has a workload of its own.
//! So has [`run_slow_link`], in which bulk traffic saturates the path between two nodes.
//! [`run_replicated_tenants`] has the random faults with the workload and the properties of `tenancy`.
//!
//! A *stored* client or subscription has a persistent session; a *clean* one does not. A *probe* is a message that is
//! published after the faults, to check that service has returned.
//!
//! Each workload is a script of the one client, so the shared properties of `crate::property` apply to it. A cluster adds these:
//!
//! | Property | Meaning |
//! | --- | --- |
//! | `void` | In runs with senders: what a failed node has not acknowledged never follows a later publish of the same client. |
//! | `shared` | An acknowledged message reaches one of the two stored members of a shared subscription. |
//! | `once_per_group` | The members of a shared subscription together get a QoS 2 message once. |
//! | `redispatched` | What a member has not acknowledged when it ends its session, unsubscribes or is killed reaches its group. |
//! | `retained` | A retained message, or a later value, is on two disks when it is acknowledged, and in the end on all. |
//! | `buffered` | In runs with a rule: its output for an acknowledged message is on two disks, reaches the target in order, and is counted once. |
//! | `stream` | In runs with streams: an acknowledged message is stored in order, with QoS 2 once, and an offset never changes its message. |
//! | `reader` | A reader gets each offset once and in order, or is told exactly what retention has removed. |
//! | `queue` | An acknowledged message is settled by a worker or becomes a dead letter, after those with its key. |
//! | `retention` | The stored counts of a stream are exact and within its limits, and the queue drains. |
//! | `session` | A session is present unless it was discarded or can have expired. |
//! | `returned` | When a damaged store is kept beside intact peers, no delivered message and no ended session returns. |
//! | `copies` | At PUBACK or PUBREC the message is in the synced log or snapshot of two disks. |
//! | `replicas` | Applied entries never differ or change, and in-sync replicas are never wiped and become equal. |
//! | `store` | Each store passes its consistency check. |
//! | `liveness` | Service returns, with one connection per client ID, and the outboxes drain. |
//! | `progress` | Under a permanent fault: a device of each partition, on a healthy node, completes a round trip every six failover timeouts. |
//! | `exclusion` | A node is failed only during or soon after an injected fault. Under a permanent fault: no healthy node is failed, nor any if all are equally slow, and a wrong clock is never admitted. A replicant may be failed briefly beside a node with lossy paths. |
//! | `presence` | No device is evicted from a healthy node. In the end, the retained status of a connected device is not its will. |
//! | `balance` | No node discards a message for a reason that the scenario rules out. |
//! | `balanced` | In a quarter of the runs, which are extended for this check: the balancer evens out the map. |
//! | `latency` | In runs with clean traffic: a message between clean sessions on healthy nodes arrives within 400 ms, also during a failover. Exempt: what a node holds after its own long pause. |
//! | `slow_link` | Beside a slow link: the clients of healthy nodes get CONNACK, SUBACK, acknowledgements and deliveries within five failover timeouts, and stay connected. |

mod action;
mod backlog;
mod balance;
mod bottleneck;
mod consensus;
mod context;
mod damage;
mod defect;
mod devices;
mod effect;
mod faults;
mod fleet;
mod importer;
mod inbound;
mod last_copies;
mod latency;
mod logs;
mod machine;
mod moves;
mod network;
mod node;
mod node_client;
mod oracle;
mod permanent;
mod roaming;
mod saturation;
mod senders;
mod streams;
mod tenancy;
mod world;

use self::context::Context;
pub use self::context::ReplicatedStats;
pub use self::defect::ReplicatedDefect;
use self::last_copies::LastCopies;
use self::saturation::Saturation;
pub use self::tenancy::run_replicated_tenants;
use self::world::World;
use crate::known_fault::Findings;
use crate::violation::{Checked, Violation, catch_panic};

/// The result of one seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedRun {
    /// The first violated property, or a panic.
    pub violation: Option<Violation>,
    /// What the run covered.
    pub stats: ReplicatedStats,
    /// One line per event, if requested. It names clients `c1`, messages `m1`, nodes `n1` and partitions `p1`.
    pub trace: String,
}

/// Runs one seed with a defect, unless it lacks the workload that the defect harms.
#[must_use]
pub fn find_violation(seed: u64, defect: ReplicatedDefect) -> Option<Violation> {
    let mut context = Context::new(seed, false);
    if defect.needs_permanent_fault() {
        context.choose_permanent_fault(seed);
    }
    if defect.needs_import() {
        context.choose_last_copies();
    }
    if defect == ReplicatedDefect::LinksWaitForSlowest {
        context.choose_slow_link();
    }
    if !defect.affects(&context) {
        return None;
    }
    context.defect = Some(defect);
    catch_panic(|| simulate(&mut World::new(context))).err()
}

/// Runs one seed.
#[must_use]
pub fn run_replicated(seed: u64, with_trace: bool) -> ReplicatedRun {
    run(Context::new(seed, with_trace))
}

/// Runs one seed with a fault that does not heal. Nine consecutive seeds cover all kinds.
#[must_use]
pub fn run_permanent_fault(seed: u64, with_trace: bool) -> ReplicatedRun {
    let mut context = Context::new(seed, with_trace);
    context.choose_permanent_fault(seed);
    run(context)
}

/// Runs one seed in which, besides the other faults, all replicas of a partition fail while a majority of the voters remains.
#[must_use]
pub fn run_zone_loss(seed: u64, with_trace: bool) -> ReplicatedRun {
    let mut context = Context::new(seed, with_trace);
    context.choose_zone_loss();
    run(context)
}

/// Runs one seed in which all copies of all partitions are damaged in different ranges, and later one copy beside intact ones.
#[must_use]
pub fn run_last_copies(seed: u64, with_trace: bool) -> ReplicatedRun {
    let mut context = Context::new(seed, with_trace);
    context.choose_last_copies();
    run(context)
}

/// Runs one seed in which bulk traffic crosses a path with little bandwidth, and in most seeds saturates it.
#[must_use]
pub fn run_slow_link(seed: u64, with_trace: bool) -> ReplicatedRun {
    let mut context = Context::new(seed, with_trace);
    context.choose_slow_link();
    run(context)
}

/// What the known faults violate in a seed of [`run_replicated`], counted from `FIRST`. That is for a fault which few seeds show.
pub(crate) fn findings_from<const FIRST: u64>(seed: u64) -> Findings {
    findings(Context::new(FIRST + seed, false))
}

/// What the known faults violate in a seed of [`run_last_copies`].
pub(crate) fn last_copies_findings(seed: u64) -> Findings {
    let mut context = Context::new(seed, false);
    context.choose_last_copies();
    findings(context)
}

/// What the known faults violate in a seed of [`run_slow_link`].
pub(crate) fn slow_link_findings(seed: u64) -> Findings {
    let mut context = Context::new(seed, false);
    context.choose_slow_link();
    findings(context)
}

/// What the known faults violate in a seed of [`run_replicated`], if it has clock steps and clean traffic.
pub(crate) fn clock_step_findings(seed: u64) -> Findings {
    let context = Context::new(seed, false);
    if context.clock_steps.size().is_zero() || !context.has_clean_traffic {
        return Findings::default();
    }
    findings(context)
}

fn findings(context: Context) -> Findings {
    let mut world = World::new(context);
    _ = catch_panic(|| simulate(&mut world));
    world.context.findings
}

fn simulate(world: &mut World) -> Checked {
    if world.context.damages_last_copies {
        LastCopies::new(world).run()
    } else if world.context.has_slow_link {
        Saturation::new(world).run()
    } else {
        world.run()
    }
}

fn run(context: Context) -> ReplicatedRun {
    let mut world = World::new(context);
    let violation = catch_panic(|| simulate(&mut world)).err();
    ReplicatedRun {
        violation,
        stats: world.context.stats,
        trace: world.context.trace.text(),
    }
}
