//! Metrics of the cluster, as this node sees it.

use shard_engine::Latencies;

use super::{Families, Family, Kind, histogram};
use crate::cluster::{ClusterView, MemberState};

/// The cluster metrics. `latencies` is the sum over all shards.
#[must_use]
pub fn of_cluster(view: &ClusterView, latencies: &Latencies) -> Vec<Family> {
    let mut all = Families::default();
    all.family("skein_cluster_nodes", Kind::Gauge, "Other nodes by state");
    for state in [MemberState::Up, MemberState::Down, MemberState::Gone] {
        all.sample(&[("state", state.name())], view.count(state) as u64);
    }
    let open = view.members.iter().map(|member| member.links_open);
    let secure = view.members.iter().map(|member| member.links_tls);
    let gauges = [
        (
            "skein_cluster_links",
            "Links from this node's shards to other nodes",
            open.sum::<usize>() as u64,
        ),
        (
            "skein_cluster_tls_links",
            "Links to other nodes that use TLS",
            secure.sum::<usize>() as u64,
        ),
        (
            "skein_cluster_kept_bytes",
            "Bytes sent to peers and not yet acknowledged",
            view.kept_bytes,
        ),
        (
            "skein_cluster_disk_bytes",
            "Bytes of the replication log on this node",
            view.disk_bytes,
        ),
        (
            "skein_cluster_departing",
            "Connections and partitions still to be moved off this node",
            view.evacuation.and_then(|it| it.left).unwrap_or(0),
        ),
    ];
    for (name, help, value) in gauges {
        all.single(name, Kind::Gauge, help, value);
    }
    let counters = [
        (
            "skein_cluster_frames_sent_total",
            "Frames sent to other nodes; a frame is one message, or a batch from one client",
            view.frames_sent,
        ),
        (
            "skein_cluster_frames_received_total",
            "Frames received from other nodes",
            view.frames_received,
        ),
        (
            "skein_cluster_frames_dropped_total",
            "Frames dropped because their node was unreachable",
            view.frames_dropped,
        ),
    ];
    for (name, help, value) in counters {
        all.single(name, Kind::Counter, help, value);
    }
    let help = "Connections with other nodes that failed at TLS or fell back to no TLS, by reason";
    all.family("skein_cluster_tls_failures_total", Kind::Counter, help);
    for (reason, count) in view.tls_failures {
        all.sample(&[("reason", reason)], count);
    }
    let help = "Time from announcing subscriptions to other nodes to the last acknowledgement";
    let name = "skein_cluster_subscription_seconds";
    histogram(name, help, &latencies.interest_ack, &mut all);
    let help = "Time for a shard to converge after a membership change";
    let name = "skein_cluster_settling_seconds";
    histogram(name, help, &latencies.interest_sync, &mut all);
    partitions(view, &mut all);
    all.0
}

fn partitions(view: &ClusterView, all: &mut Families) {
    let Some(partitions) = &view.partitions else {
        return;
    };
    let id = view.id.to_string();
    let own = partitions.nodes.iter().find(|it| it.id == id);
    let (leaders, replicas, in_sync) =
        own.map_or((0, 0, 0), |it| (it.leaders, it.replicas, it.in_sync));
    let gauges = [
        (
            "skein_cluster_partitions",
            "Partitions of the cluster",
            partitions.count,
        ),
        (
            "skein_cluster_partitions_leaderless",
            "Partitions without a reachable leader",
            partitions.leaderless,
        ),
        (
            "skein_cluster_partitions_under_replicated",
            "Partitions that lack an in-sync copy",
            partitions.under_replicated,
        ),
        (
            "skein_cluster_partitions_led",
            "Partitions that this node leads",
            leaders,
        ),
        ("skein_cluster_replicas", "Replicas on this node", replicas),
        (
            "skein_cluster_replicas_in_sync",
            "Replicas on this node that are in sync",
            in_sync,
        ),
        (
            "skein_cluster_balanced",
            "1 if all replicas are in sync and no partition is left to move",
            partitions.balanced.into(),
        ),
    ];
    for (name, help, value) in gauges {
        all.single(name, Kind::Gauge, help, value as u64);
    }
}
