//! Whether load balancers should send persistent clients to this node.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::sync::Arc;

use shard_replication::PartitionMap;
use tokio::time::{Instant, sleep};

use super::nodes::Nodes;

/// The pause between two checks.
const INTERVAL: Duration = Duration::from_millis(100);

/// What a failover may take beyond the failover timeout, with an election, before the node is no longer ready.
const FAILOVER_MARGIN: Duration = Duration::from_secs(4);

/// Maintains [`Nodes::is_ready`] until the runtime ends.
pub(super) async fn run(nodes: Arc<Nodes>, failover_timeout: Duration) {
    let mut served_at: Option<Instant> = None;
    loop {
        let map = nodes.map().filter(|map| is_registered(&nodes, map));
        if let Some(map) = &map
            && can_commit(&nodes, map)
            && (served_at.is_some() || has_caught_up(&nodes, map))
        {
            served_at = Some(Instant::now());
        }
        let is_recent =
            served_at.is_some_and(|at| at.elapsed() < failover_timeout + FAILOVER_MARGIN);
        nodes
            .is_ready
            .store(map.is_some() && is_recent, Ordering::Relaxed);
        sleep(INTERVAL).await;
    }
}

fn is_registered(nodes: &Nodes, map: &PartitionMap) -> bool {
    map.live_node(nodes.own.node)
        .is_some_and(|it| it.member.incarnation.0 == nodes.own.run)
}

/// Whether every partition can commit writes. A minority's map is out of date, so the nodes must be
/// reachable as well as live.
fn can_commit(nodes: &Nodes, map: &PartitionMap) -> bool {
    let mut available = nodes.reachable();
    available.retain(|id| map.live_node(*id).is_some());
    map.importing().next().is_none()
        && map.partitions().all(|(_, it)| {
            it.leader.is_some() && it.isr.len() >= it.min_isr && it.isr.is_subset(&available)
        })
}

/// Whether this node's replicas are in sync, and it is not about to get those of a lost node.
fn has_caught_up(nodes: &Nodes, map: &PartitionMap) -> bool {
    let own = &nodes.own.node;
    map.partitions()
        .all(|(_, it)| it.isr.contains(own) || !it.replicas.contains(own))
        && nodes.removals_for_map().is_empty()
}
