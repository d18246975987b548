//! Faults that do not heal. The cluster has to work around them.

use core::time::Duration;

use shard_replication::PartitionMap;
use wire_message::Instant;

use super::context::{Context, NEVER, label};
use super::network::Loss;
use super::world::World;
use crate::violation::{Checked, ensure};

/// Longer than any session's expiry interval.
const CLOCK_ERROR_MS: i64 = 3 * 3_600_000;

/// A fault that lasts until liveness has been judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PermanentFault {
    /// A store completes nothing.
    HungDisk,
    /// The same, and the node cannot store new maps.
    HungVolume,
    /// A store takes longer than the failover timeout for everything.
    CrawlingDisk,
    /// All stores are equally slow.
    SlowCluster,
    /// A machine stays down.
    DeadNode,
    /// A node restarts with a clock that is hours off.
    WrongClock,
    /// Two nodes reach all but each other.
    BrokenPair,
    /// The paths to and from a node lose traffic.
    LossyPaths(Loss),
}

impl PermanentFault {
    pub(super) const fn of(seed: u64) -> Self {
        match seed % 9 {
            0 => Self::HungDisk,
            1 => Self::HungVolume,
            2 => Self::CrawlingDisk,
            3 => Self::SlowCluster,
            4 => Self::DeadNode,
            5 => Self::WrongClock,
            6 => Self::BrokenPair,
            7 => Self::LossyPaths(Loss::Random),
            _ => Self::LossyPaths(Loss::LargePackets),
        }
    }

    /// Picks the machines that are worse off than the others.
    pub(super) fn pick_machines(self, context: &mut Context) -> Vec<usize> {
        let first = context.rng.below(context.cores);
        let count = usize::from(self != Self::SlowCluster) + usize::from(self == Self::BrokenPair);
        (first..first + count)
            .map(|it| it % context.machines)
            .collect()
    }
}

impl World {
    pub(super) fn inject_permanent(&mut self, fault: PermanentFault) {
        let faulty = self.context.faulty.clone();
        let names: Vec<_> = faulty.iter().map(|it| it + 1).collect();
        self.context
            .log(format_args!("fault {fault:?} on machines {names:?}"));
        let target = faulty.first().copied().unwrap_or(0);
        let node = self.nodes[target].as_mut().expect("no fault came before");
        match fault {
            PermanentFault::HungDisk | PermanentFault::HungVolume => {
                node.disk_stalled_until = NEVER;
                node.stores_maps = fault == PermanentFault::HungDisk;
            }
            PermanentFault::CrawlingDisk => {
                node.disk_latency =
                    Duration::from_millis(self.context.rng.between(1500, 3000).into());
            }
            PermanentFault::SlowCluster => {
                let latency_ms = self.context.rng.between(800, 2500);
                for node in self.nodes.iter_mut().flatten() {
                    node.disk_latency = Duration::from_millis(latency_ms.into());
                }
            }
            PermanentFault::DeadNode => self.crash(target, NEVER),
            PermanentFault::WrongClock => {
                let restart_at = self.context.after(1, 1500);
                self.crash(target, restart_at);
                self.hosts[target].persisted.clock_error_ms =
                    self.context.rng.pick(&[CLOCK_ERROR_MS, -CLOCK_ERROR_MS]);
            }
            PermanentFault::BrokenPair => self.network.cut(target, faulty[1], NEVER),
            PermanentFault::LossyPaths(loss) => self.network.loss = Some((target, loss)),
        }
    }

    /// Checks that no healthy node was ever failed, and that no process with a wrong clock was ever live.
    pub(super) fn check_exclusions(&self, fault: PermanentFault) -> Checked {
        self.hosts
            .iter()
            .enumerate()
            .try_for_each(|(machine, host)| {
                let (member, mut maps) = (
                    host.process.member,
                    self.consensus.maps.iter().map(|it| &**it),
                );
                let (is_live, name) =
                    (|map: &PartitionMap| map.is_live(member), label(member.node));
                if self.context.faulty.contains(&machine) {
                    ensure(
                        fault != PermanentFault::WrongClock || !maps.any(is_live),
                        "exclusion",
                        || format!("n{name} was admitted with a wrong clock"),
                    )
                } else if matches!(fault, PermanentFault::LossyPaths(_))
                    && machine >= self.context.cores
                {
                    // If its path is the first to flap, the end with replicas stays until its other paths flap too.
                    ensure(is_live(self.consensus.map()), "exclusion", || {
                        format!("the replicant n{name} stays failed")
                    })
                } else {
                    ensure(maps.all(is_live), "exclusion", || {
                        format!("n{name} was failed, though no node is healthier")
                    })
                }
            })
    }

    /// An operator repairs and restarts the faulty machines, so that all replicas can be compared.
    pub(super) fn repair(&mut self) {
        self.network.loss = None;
        for machine in self.context.faulty.clone() {
            self.crash(machine, Instant::ZERO);
        }
        for node in self.nodes.iter_mut().flatten() {
            node.disk_latency = Duration::ZERO;
        }
    }
}
