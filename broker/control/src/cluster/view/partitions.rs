//! A summary of the partition map.

use core::fmt::Write as _;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use cluster_link::NodeId;
use serde::Serialize;
use shard_replication::{Partition, PartitionMap, Registration};

use super::{ClusterView, MemberState};
use crate::sync::locked;

/// The partitions as one node sees them. A replica on a node that it can't reach does not count as in sync.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionsView {
    /// The version of the map.
    pub version: u64,
    /// The number of partitions.
    pub count: usize,
    /// The shards that can lead partitions.
    pub shards: usize,
    /// A better number of partitions, if there are too few for the shards.
    pub recommended_count: Option<u16>,
    /// The replication factor.
    pub replicas: usize,
    /// Partitions without a reachable leader.
    pub leaderless: usize,
    /// Partitions that cannot commit, and are suspended so that the others go on.
    pub suspended: usize,
    /// Partitions that are leaderless or suspended.
    pub unavailable: usize,
    /// The number of racks, if any is named and they are too few to keep the replicas of a partition apart.
    pub too_few_racks: Option<usize>,
    /// Partitions with a replica that is not in sync.
    pub under_replicated: usize,
    /// The fewest in-sync replicas that a partition has.
    pub in_sync_min: usize,
    /// Replicas on live nodes that are not in sync yet.
    pub catching_up: usize,
    /// Whether all nodes are live, all replicas are in sync, and nothing is left to move or import.
    pub balanced: bool,
    /// The IDs of the nodes that must import their sessions before the partitions serve clients.
    pub importing: Vec<String>,
    /// The nodes of the map, by name.
    pub nodes: Vec<NodePartitions>,
}

/// One node's share of the partitions.
#[derive(Clone, Debug, Serialize)]
pub struct NodePartitions {
    /// Its ID.
    pub id: String,
    /// Its name, or else its ID.
    pub name: String,
    /// Whether it is reachable, and not marked as failed.
    pub live: bool,
    /// Its rack.
    pub rack: String,
    /// Its weight: zero for a replicant, and during an evacuation.
    pub weight: u16,
    /// The partitions that it leads.
    pub leaders: usize,
    /// The partitions that it has a replica of.
    pub replicas: usize,
    /// Its replicas that are in sync.
    pub in_sync: usize,
}

/// Keeps the last summary, since most API requests ask for the cluster's view.
#[derive(Debug, Default)]
pub(in crate::cluster) struct SummaryCache(Mutex<Option<Summary>>);

#[derive(Debug)]
struct Summary {
    map: Arc<PartitionMap>,
    live: BTreeSet<NodeId>,
    view: PartitionsView,
}

impl SummaryCache {
    pub(in crate::cluster) fn view(
        &self,
        map: Arc<PartitionMap>,
        reachable: BTreeSet<NodeId>,
        cluster: &ClusterView,
    ) -> PartitionsView {
        let mut live = reachable;
        live.retain(|id| map.live_node(*id).is_some());
        let mut up = cluster
            .members
            .iter()
            .filter(|it| it.state == MemberState::Up && !it.is_replaced);
        let is_complete = live.contains(&cluster.id) && up.all(|it| live.contains(&it.id));
        let mut cached = locked(&self.0);
        cached.take_if(|it| !Arc::ptr_eq(&it.map, &map) || it.live != live);
        let summary = cached.get_or_insert_with(|| Summary {
            view: PartitionsView::new(&map, &live),
            map,
            live,
        });
        let mut view = summary.view.clone();
        view.balanced &= is_complete;
        let names = cluster.members.iter().map(|it| (it.id, &it.name));
        for (id, name) in names.chain([(cluster.id, &cluster.name)]) {
            let id = id.to_string();
            if let Some(node) = view
                .nodes
                .iter_mut()
                .find(|it| it.id == id && !name.is_empty())
            {
                node.name = name.to_string();
            }
        }
        view.nodes.sort_by(|one, other| one.name.cmp(&other.name));
        view
    }
}

impl PartitionsView {
    fn new(map: &PartitionMap, live: &BTreeSet<NodeId>) -> Self {
        let count = |holds: &dyn Fn(&Partition) -> bool| {
            map.partitions().filter(|(_, it)| holds(it)).count()
        };
        let share = |node: &Registration| {
            let id = node.member.node;
            let live = live.contains(&id);
            NodePartitions {
                id: id.to_string(),
                name: id.to_string(),
                live,
                rack: node.rack.clone(),
                weight: node.weight,
                leaders: count(&|it| live && it.leader.is_some_and(|it| it.member.node == id)),
                replicas: count(&|it| it.replicas.contains(&id)),
                in_sync: count(&|it| live && it.isr.contains(&id)),
            }
        };
        let nodes: Vec<_> = map.registrations().map(share).collect();
        let (total, replicas) = (map.partitions().count(), map.replication_factor());
        let leaderless = total - nodes.iter().map(|it| it.leaders).sum::<usize>();
        let suspended = count(&|it| it.is_suspended);
        let importing: Vec<_> = map.importing().map(|id| id.to_string()).collect();
        Self {
            version: map.version().0,
            count: total,
            shards: map.shard_count(),
            recommended_count: map.recommended_count(),
            replicas,
            leaderless,
            suspended,
            unavailable: count(&|it| {
                it.is_suspended || it.leader.is_none_or(|it| !live.contains(&it.member.node))
            }),
            too_few_racks: map.too_few_racks(),
            under_replicated: count(&|it| {
                it.isr.intersection(live).count() < replicas.min(it.replicas.len())
            }),
            in_sync_min: map
                .partitions()
                .map(|(_, it)| it.isr.intersection(live).count())
                .min()
                .unwrap_or(0),
            catching_up: nodes
                .iter()
                .filter(|it| it.live)
                .map(|it| it.replicas - it.in_sync)
                .sum(),
            balanced: leaderless == 0
                && suspended == 0
                && importing.is_empty()
                && nodes.iter().all(|it| it.live && it.in_sync == it.replicas)
                && !map.has_moves(),
            importing,
            nodes,
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!(
            "partitions: {}, {} leaderless, {} under-replicated, {}\n",
            self.count,
            self.leaderless,
            self.under_replicated,
            if self.balanced {
                "balanced"
            } else {
                "not balanced"
            }
        );
        if let Some(recommended) = self.recommended_count {
            _ = writeln!(
                text,
                "  too few for {} shards: change the partition count to {recommended}",
                self.shards
            );
        }
        if let Some(racks) = self.too_few_racks {
            _ = writeln!(
                text,
                "  copies share a rack: the nodes are in {racks}, and should be in {}",
                self.replicas
            );
        }
        if self.suspended > 0 {
            _ = writeln!(
                text,
                "  {} suspended until enough of their replicas are in sync",
                self.suspended
            );
        }
        if self.under_replicated > 0 {
            let (in_sync, replicas) = (self.in_sync_min, self.replicas);
            _ = writeln!(
                text,
                "  each has at least {in_sync} of {replicas} copies in sync"
            );
        }
        for node in &self.nodes {
            let NodePartitions {
                name,
                leaders,
                in_sync,
                replicas,
                ..
            } = node;
            let state = match (node.live, in_sync < replicas) {
                (false, _) => ", failed",
                (true, true) => ", catching up",
                (true, false) => "",
            };
            _ = writeln!(
                text,
                "  {name:<22} leads {leaders}, {in_sync} of {replicas} replicas in sync{state}"
            );
        }
        for id in &self.importing {
            _ = writeln!(text, "  closed until node {id} has imported its sessions");
        }
        text
    }
}
