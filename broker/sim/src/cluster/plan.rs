//! Run parameters, derived from the seed before the first event.

use core::time::Duration;

use store_memory::Rng;

/// An injected defect that the oracle must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterDefect {
    /// A node that loses its power loses its disk, too.
    DiskLost,
    /// Some frames with messages do not reach the engine.
    FramesLost,
}

/// The fault of one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A network partition, in one or both directions.
    Cut { is_one_way: bool },
    /// A node joins that was not there before.
    Join,
    /// A node and its disk are lost. It is removed once the others have recovered.
    Loss,
    /// Two nodes do not see each other, and all others see both.
    Pair,
    /// Some nodes lose their power, and start again.
    Power,
}

/// Which node a client reconnects to during a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReconnectPolicy {
    /// Its previous node, once that is up.
    Sticky,
    /// Its previous node; if that crashed, any node after the cluster has healed.
    WaitForHeal,
    /// Any node.
    Roaming,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(super) struct ClusterPlan {
    pub(super) seed: u64,
    /// Nodes at the start.
    pub(super) nodes: usize,
    /// Clients.
    pub(super) clients: usize,
    /// Additional clients that are members of shared subscriptions.
    pub(super) members: usize,
    /// One for each round, and how long it lasts.
    pub(super) faults: Vec<(Fault, Duration)>,
    /// Datagram loss, per mille.
    pub(super) lost: u32,
    /// Maximum network delay.
    pub(super) delay: Duration,
    /// Whether a node is evacuated at the end.
    pub(super) has_evacuation: bool,
    pub(super) reconnect_policy: ReconnectPolicy,
    pub(super) defect: Option<ClusterDefect>,
}

impl ClusterPlan {
    pub(super) fn new(seed: u64, defect: Option<ClusterDefect>) -> Self {
        let mut rng = Rng::new(seed ^ 0x5ce1_9c1e);
        let fault = |rng: &mut Rng| {
            let fault = rng.pick(&[
                Fault::Cut { is_one_way: false },
                Fault::Cut { is_one_way: true },
                Fault::Pair,
                Fault::Power,
                Fault::Power,
                Fault::Join,
                Fault::Loss,
            ]);
            let lasts = rng.pick(&[500, 4_000, 12_000]);
            (fault, Duration::from_millis(lasts))
        };
        let mut faults: Vec<_> = (0..=rng.below(2)).map(|_| fault(&mut rng)).collect();
        if defect == Some(ClusterDefect::DiskLost) {
            faults = vec![(Fault::Power, Duration::from_secs(4))];
        }
        Self {
            seed,
            nodes: rng.pick(&[3, 3, 3, 4, 4, 5, 8]),
            clients: 4 + rng.below(6),
            faults,
            lost: rng.pick(&[0, 10, 50]),
            delay: Duration::from_millis(rng.pick(&[1, 1, 5, 30])),
            has_evacuation: rng.chance(400),
            members: rng.pick(&[1, 2, 3, 5]),
            reconnect_policy: if rng.chance(300) {
                ReconnectPolicy::Sticky
            } else {
                rng.pick(&[
                    ReconnectPolicy::WaitForHeal,
                    ReconnectPolicy::Roaming,
                    ReconnectPolicy::Roaming,
                ])
            },
            defect,
        }
    }
}
