//! The table of nodes as a [`ClusterView`].

use cluster_link::membership::Profile;
use shard_runtime::ClusterMetrics;

use super::{Node, Nodes, Table};
use crate::cluster::view::{
    ClusterView, ConfigGroup, FeaturesView, MemberState, MemberView, NodeFeatures,
};

/// The default of `node.name`. Many nodes may have it, so it identifies none.
const UNNAMED: &str = "skein@127.0.0.1";

impl Nodes {
    pub(in crate::cluster) fn view(&self) -> ClusterView {
        let table = self.table();
        let members = table.nodes.iter();
        let members = members.filter(|node| !self.is_purged(node));
        let members = members.map(|node| MemberView {
            id: node.id,
            name: node.name.clone(),
            address: *node.address.borrow(),
            state: node.state,
            since: node.since.elapsed(),
            links_open: node.links.iter().filter_map(|link| link.open).count(),
            links_tls: node
                .links
                .iter()
                .filter(|link| link.open == Some(true))
                .count(),
            links: node.links.len(),
            takes_clients: node.weight > 0,
            weight: node.weight / Profile::WEIGHT,
            is_replaced: self.is_replaced(node, &table),
        });
        let sum = |metric: fn(&ClusterMetrics) -> u64| {
            let metrics = self.metrics.iter();
            metrics.map(|metrics| metric(metrics)).sum()
        };
        ClusterView {
            cluster: self.own.cluster.clone(),
            name: self.own.name.clone(),
            id: self.own.node,
            address: self.own.address,
            members: members.collect(),
            frames_sent: sum(ClusterMetrics::frames_sent),
            frames_received: sum(ClusterMetrics::frames_received),
            frames_dropped: sum(ClusterMetrics::dropped),
            kept_bytes: self.kept_bytes(),
            disk_bytes: self.disk_bytes(),
            has_left: self.has_left(),
            unready: *self.unready.borrow(),
            session_wait: self.own.replication.session_wait,
            tls_failures: self.own.tls.failures(),
            features: self.features(&table),
            evacuation: None,
            partitions: None,
            configuration: ConfigGroup::default(),
        }
    }

    fn features(&self, table: &Table) -> FeaturesView {
        let gate = &self.own.level;
        let is_expected =
            |it: &&Node| it.state != MemberState::Gone && !self.is_replaced(it, table);
        let others = table.nodes.iter().filter(is_expected);
        let mut nodes: Vec<_> = others
            .map(|it| NodeFeatures::new(&it.name, it.release.as_ref()))
            .collect();
        nodes.push(NodeFeatures::new(&self.own.name, Some(&gate.release)));
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        FeaturesView {
            level: gate.levels().active.0,
            nodes,
            refused: gate.refused(),
        }
    }

    /// See [`MemberView::is_replaced`]. Gossip takes seconds to notice a death, so lost links count too.
    pub(super) fn is_replaced(&self, node: &Node, table: &Table) -> bool {
        let is_up = node.state == MemberState::Up;
        if is_up && node.links.iter().any(|link| link.open.is_some()) {
            return false;
        }
        let has_name = |name: &str| name != UNNAMED && *node.name == *name;
        let live = |id| table.map.as_ref().and_then(|map| map.live_node(id));
        let is_new_core = |other: &Node| {
            let is_later = node
                .channels
                .broken_since
                .is_some_and(|it| other.discovered > it);
            let address = *node.address.borrow();
            live(node.id).is_none()
                && live(other.id).is_some_and(|it| it.weight > 0)
                && (is_later || address == *other.address.borrow())
        };
        let is_successor = |other: &Node| {
            other.state == MemberState::Up
                && (!is_up || other.since > node.since)
                && (has_name(&other.name) || is_new_core(other))
        };
        has_name(&self.own.name) || table.nodes.iter().any(is_successor)
    }
}
