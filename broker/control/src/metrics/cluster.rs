//! Figures of the cluster, as this node sees it.

use shard_engine::Delays;

use super::{Families, Family, Kind, spread};
use crate::cluster::{ClusterView, MemberState};

/// All of them. `delays` are those of all shards.
#[must_use]
pub fn of_cluster(view: &ClusterView, delays: &Delays) -> Vec<Family> {
    let mut all = Families::default();
    let about = "Other nodes by their state";
    all.family("skein_cluster_nodes", Kind::Gauge, about);
    for state in [MemberState::Up, MemberState::Down, MemberState::Gone] {
        all.sample(&[("state", state.name())], view.count(state) as u64);
    }
    let open = view.members.iter().map(|member| member.links_open);
    let secure = view.members.iter().map(|member| member.links_tls);
    let gauges = [
        (
            "skein_cluster_links",
            "Connections of this node's shards to other nodes",
            open.sum::<usize>() as u64,
        ),
        (
            "skein_cluster_tls_links",
            "Those of them that have TLS",
            secure.sum::<usize>() as u64,
        ),
        (
            "skein_cluster_kept_bytes",
            "Bytes that other nodes have not said to be done with",
            view.kept_bytes,
        ),
        (
            "skein_cluster_disk_bytes",
            "Bytes that wait on the disk for nodes that are out of reach",
            view.disk_bytes,
        ),
        (
            "skein_cluster_departing",
            "Sessions and delayed messages that are still to leave this node, and nodes whose messages it still passes on",
            view.evacuation.and_then(|it| it.left).unwrap_or(0),
        ),
    ];
    for (name, help, value) in gauges {
        all.alone(name, Kind::Gauge, help, value);
    }
    let counters = [
        (
            "skein_cluster_frames_sent_total",
            "Frames for other nodes: a message, or some of one client that came together",
            view.frames_sent,
        ),
        (
            "skein_cluster_frames_received_total",
            "Frames from other nodes",
            view.frames_received,
        ),
        (
            "skein_cluster_frames_dropped_total",
            "Frames dropped because their node was out of reach",
            view.frames_dropped,
        ),
    ];
    for (name, help, value) in counters {
        all.alone(name, Kind::Counter, help, value);
    }
    let about = "Connections with other nodes that came to nothing, or have no TLS, by the reason";
    all.family("skein_cluster_tls_failures_total", Kind::Counter, about);
    for (reason, count) in view.tls_failures {
        all.sample(&[("reason", reason)], count);
    }
    let about = "From telling other nodes what clients want to the last answer";
    let name = "skein_cluster_subscription_seconds";
    spread(name, about, &delays.known, &mut all);
    let about = "From a node coming or going to a shard knowing of the others";
    let name = "skein_cluster_settling_seconds";
    spread(name, about, &delays.settled, &mut all);
    all.0
}
