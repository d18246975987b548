//! Whether load balancers should send persistent clients to this node.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use broker_consensus::{Consensus, TICK, next_tick};
use cluster_link::{FeatureLevel, NodeId};
use shard_replication::{Exclusion, PartitionMap};
use shard_runtime::ClusterCommand;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use super::nodes::Nodes;

/// The pause between two checks while the node is not ready.
const INTERVAL: Duration = Duration::from_millis(100);

/// What a failover may take beyond the failover timeout, with an election, before the node is no longer ready.
const FAILOVER_MARGIN: Duration = Duration::from_secs(4);

/// Why a node can't serve persistent clients. It is displayed with the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unready {
    /// It is joining the cluster, or catching up.
    Starting,
    /// It reaches at most half of the voters.
    NoMajority,
    /// Too many partitions can't commit.
    PartitionsUnavailable,
    /// The controller has marked it as failed.
    Excluded(Exclusion),
}

impl Unready {
    /// The machine-readable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::NoMajority => "no_majority",
            Self::PartitionsUnavailable => "partitions_unavailable",
            Self::Excluded(Exclusion::StoreFailed) => "store_failed",
            Self::Excluded(Exclusion::StoreStalled) => "store_stalled",
            Self::Excluded(Exclusion::MapStalled) => "map_stalled",
            Self::Excluded(Exclusion::CommitsStalled) => "commits_stalled",
            Self::Excluded(Exclusion::WrongClock) => "wrong_clock",
            Self::Excluded(Exclusion::CutOff) => "cut_off",
        }
    }
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Starting => "The node is joining the cluster or catching up.",
            Self::NoMajority => "No majority: persistent clients are refused. Bring the other core nodes back, or run `skein cluster recover` if they are lost.",
            Self::PartitionsUnavailable => "Partitions have too few live replicas. Bring the failed nodes back, or run `skein cluster remove` if they are lost.",
            Self::Excluded(Exclusion::StoreFailed) => "The store takes no writes. Check the disk and its free space.",
            Self::Excluded(Exclusion::StoreStalled) => "The disk hangs or is too slow, so other nodes have taken over. Check the disk.",
            Self::Excluded(Exclusion::MapStalled) => "The node can't follow the partition map, so other nodes have taken over. Check its disk and its log.",
            Self::Excluded(Exclusion::CommitsStalled) => "The node could not commit, so other nodes have taken over. Check its network and its disk.",
            Self::Excluded(Exclusion::WrongClock) => "The clock differs from the other nodes' by more than a minute. Synchronize it.",
            Self::Excluded(Exclusion::CutOff) => "The node can't reach all other nodes. Check the network and the firewall.",
        })
    }
}

/// Maintains [`Nodes::unready`] until the runtime ends.
pub(super) async fn run(nodes: Arc<Nodes>, consensus: Consensus, failover_timeout: Duration) {
    let (started, patience) = (Instant::now(), failover_timeout + FAILOVER_MARGIN);
    let mut served_at: Option<Instant> = None;
    let mut connected_at = started;
    let mut cache = CommittingCache::default();
    loop {
        let map = nodes.map().filter(|map| is_registered(&nodes, map));
        let (committing, all) = map.as_ref().map_or((0, 0), |map| {
            (
                cache.count(map, nodes.reachable()),
                usize::from(map.partition_count()),
            )
        });
        let serves = match served_at {
            Some(_) => 2 * committing > all,
            None => committing == all && map.as_ref().is_some_and(|it| has_caught_up(&nodes, it)),
        };
        if serves {
            served_at = Some(Instant::now());
        }
        let exclusion = consensus.exclusion();
        let is_cut_off = exclusion == Some(Exclusion::CutOff);
        if !is_cut_off {
            connected_at = Instant::now();
        }
        let unready = if is_cut_off && connected_at.elapsed() < patience {
            // The others report any node that returns as unreachable, until they have dialled it again.
            Some(Unready::Starting)
        } else if let Some(reason) = exclusion {
            Some(Unready::Excluded(reason))
        } else if served_at.unwrap_or(started).elapsed() < patience {
            (map.is_none() || served_at.is_none()).then_some(Unready::Starting)
        } else if lacks_majority(&nodes, &consensus) {
            Some(Unready::NoMajority)
        } else if committing < all && map.is_some_and(|it| it.importing().next().is_none()) {
            Some(Unready::PartitionsUnavailable)
        } else {
            Some(Unready::Starting)
        };
        publish(&nodes, unready);
        let period = if unready.is_none() { TICK } else { INTERVAL };
        _ = timeout_at(next_tick(period), consensus.until_excluded()).await;
    }
}

fn publish(nodes: &Nodes, unready: Option<Unready>) {
    if nodes.unready.send_replace(unready) == unready {
        return;
    }
    let is_excluded = matches!(unready, Some(Unready::Excluded(_)));
    nodes.broadcast(move || ClusterCommand::Excluded(is_excluded));
    match unready {
        None => info!(code = "node_ready", "This node is ready"),
        Some(Unready::Starting) => {}
        Some(why) => {
            warn!(code = "node_not_ready", reason = why.name(), %why, "This node is not ready");
        }
    }
}

/// Whether this node reaches at most half of the voters, and follows a map or waits for its level to rise.
pub(super) fn lacks_majority(nodes: &Nodes, consensus: &Consensus) -> bool {
    let stored = consensus
        .applied()
        .and_then(|it| it.state.partitions.clone());
    if nodes.map().is_none() && stored.is_none_or(|it| it.map.level() >= FeatureLevel::OLDEST) {
        return false;
    }
    let (voters, reachable) = (consensus.overview().voters, nodes.reachable());
    let ids = voters.iter().filter_map(|it| NodeId::parse(it));
    2 * ids.filter(|id| reachable.contains(id)).count() <= voters.len()
}

pub(super) fn is_registered(nodes: &Nodes, map: &PartitionMap) -> bool {
    map.live_node(nodes.own.node)
        .is_some_and(|it| it.member.incarnation.0 == nodes.own.run)
}

/// The last result of [`committing`], which visits every partition, with its arguments.
#[derive(Default)]
struct CommittingCache {
    map: Option<Arc<PartitionMap>>,
    reachable: BTreeSet<NodeId>,
    count: usize,
}

impl CommittingCache {
    fn count(&mut self, map: &Arc<PartitionMap>, reachable: BTreeSet<NodeId>) -> usize {
        if reachable != self.reachable || self.map.as_ref().is_none_or(|it| !Arc::ptr_eq(it, map)) {
            self.count = committing(map, reachable.clone());
            (self.map, self.reachable) = (Some(Arc::clone(map)), reachable);
        }
        self.count
    }
}

/// The partitions that can commit writes. A minority's map is out of date, so the nodes must be
/// reachable as well as live.
fn committing(map: &PartitionMap, mut available: BTreeSet<NodeId>) -> usize {
    available.retain(|id| map.live_node(*id).is_some());
    let is_open = map.importing().next().is_none();
    map.partitions()
        .filter(|(_, it)| {
            is_open
                && it.leader.is_some()
                && !it.is_suspended
                && it.isr.len() >= it.min_isr
                && it.isr.is_subset(&available)
        })
        .count()
}

/// Whether this node's replicas are in sync, and it is not about to get those of a lost node.
fn has_caught_up(nodes: &Nodes, map: &PartitionMap) -> bool {
    let own = &nodes.own.node;
    map.partitions()
        .all(|(_, it)| it.isr.contains(own) || !it.replicas.contains(own))
        && nodes.removals_for_map().is_empty()
}
