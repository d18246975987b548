//! What a run looks like: everything that the seed decides before the first event.

use core::time::Duration;

use store_memory::Rng;

/// What goes wrong on purpose, to prove that the oracle sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterDefect {
    /// A node that loses its power loses its disk, too.
    DiskLost,
    /// Some frames with messages do not reach the engine.
    FramesLost,
}

/// What happens to the cluster in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Some nodes and the others do not see each other; one way only: the others hear them.
    Cut { is_one_way: bool },
    /// A node joins that was not there before.
    Join,
    /// A node is gone for good, and its disk with it. The others are told when they have got over it.
    Loss,
    /// Two nodes do not see each other, and all others see both.
    Pair,
    /// Some nodes lose their power, and start again.
    Power,
}

/// Where clients go while not all nodes see each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// To their own node, when that is there.
    Loyal,
    /// The same; but if that has ended they wait until all is well, and go to any.
    Patient,
    /// To any.
    Roaming,
}

/// What a run looks like.
#[derive(Clone, Debug)]
pub(super) struct ClusterPlan {
    pub(super) seed: u64,
    /// Nodes at the start.
    pub(super) nodes: usize,
    /// Clients.
    pub(super) persons: usize,
    /// Further ones, which are members of shared subscriptions.
    pub(super) members: usize,
    /// One for each round, and how long it lasts.
    pub(super) faults: Vec<(Fault, Duration)>,
    /// Datagrams that are lost, of a thousand.
    pub(super) lost: u32,
    /// The longest way between two nodes.
    pub(super) delay: Duration,
    /// Whether a node gives its clients away in the end.
    pub(super) is_left: bool,
    pub(super) habit: Habit,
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
            persons: 4 + rng.below(6),
            faults,
            lost: rng.pick(&[0, 10, 50]),
            delay: Duration::from_millis(rng.pick(&[1, 1, 5, 30])),
            is_left: rng.chance(400),
            members: rng.pick(&[1, 2, 3, 5]),
            habit: if rng.chance(300) {
                Habit::Loyal
            } else {
                rng.pick(&[Habit::Patient, Habit::Roaming, Habit::Roaming])
            },
            defect,
        }
    }
}
