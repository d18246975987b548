//! A node's view of the cluster, and its rendering as text and JSON.

mod features;
mod partitions;

use core::net::SocketAddr;
use core::time::Duration;

use cluster_link::NodeId;
use serde_json::json;

use super::evacuation::EvacuationView;
use super::readiness::Unready;

pub use self::features::{FeaturesView, NodeFeatures};
pub(super) use self::partitions::SummaryCache;
pub use self::partitions::{NodePartitions, PartitionsView};

/// The cluster as one node sees it.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The cluster's name.
    pub cluster: Box<str>,
    /// This node's name.
    pub name: Box<str>,
    /// This node's ID.
    pub id: NodeId,
    /// This node's advertised address.
    pub address: SocketAddr,
    /// The other nodes, in order of discovery.
    pub members: Vec<MemberView>,
    /// Frames sent to other nodes.
    pub frames_sent: u64,
    /// Frames received from other nodes.
    pub frames_received: u64,
    /// Frames dropped because their node was unreachable.
    pub frames_dropped: u64,
    /// Bytes sent to peers and not yet acknowledged.
    pub kept_bytes: u64,
    /// Bytes of the replication log.
    pub disk_bytes: u64,
    /// Whether this node has left the cluster.
    pub has_left: bool,
    /// Why this node is not ready, if it is not.
    pub unready: Option<Unready>,
    /// How long a client or a request waits for the leader of a partition.
    pub session_wait: Duration,
    /// The number of TLS failures with other nodes, by reason.
    pub tls_failures: [(&'static str, u64); 5],
    /// This node's evacuation or rebalance, if one is active.
    pub evacuation: Option<EvacuationView>,
    /// The nodes that share the configuration.
    pub configuration: ConfigGroup,
    /// The feature level, and the versions of the nodes.
    pub features: FeaturesView,
    /// `None` until this node has a partition map.
    pub partitions: Option<PartitionsView>,
}

/// The nodes that share the configuration, by name.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub struct ConfigGroup {
    /// The latest version that this node has.
    pub version: u64,
    /// The last known leader.
    pub leader: Option<String>,
    /// The nodes that vote.
    pub voters: Vec<String>,
    /// The nodes that only follow.
    pub learners: Vec<String>,
}

/// Another node.
#[derive(Clone, Debug)]
pub struct MemberView {
    /// Its ID.
    pub id: NodeId,
    /// Its name.
    pub name: Box<str>,
    /// The address at which it is dialled, if any.
    pub address: Option<SocketAddr>,
    /// Its membership state.
    pub state: MemberState,
    /// The time since the state last changed.
    pub since: Duration,
    /// The number of open links from this node's shards to it.
    pub links_open: usize,
    /// The number of open links that use TLS.
    pub links_tls: usize,
    /// The expected number of links: one per local shard.
    pub links: usize,
    /// Whether it accepts clients.
    pub takes_clients: bool,
    /// Its share of clients, relative to other nodes.
    pub weight: u16,
    /// Whether it is unreachable and has a successor: a node with its name or address, or a core node that has joined since.
    pub is_replaced: bool,
}

impl MemberView {
    /// Whether it is up, or expected back. Only such nodes vote and get requests.
    #[must_use]
    pub fn is_expected(&self) -> bool {
        self.state != MemberState::Gone && !self.is_replaced
    }
}

/// The membership state of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It has left or failed, and is expected back.
    Down,
    /// It is no longer expected back.
    Gone,
    /// It is alive.
    Up,
}

impl MemberState {
    /// The name shown to operators.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Gone => "gone",
            Self::Up => "up",
        }
    }
}

impl ClusterView {
    /// The number of other nodes in `state`.
    #[must_use]
    pub fn count(&self, state: MemberState) -> usize {
        let members = self.members.iter();
        members.filter(|member| member.state == state).count()
    }

    /// Renders the view as text, with this node first.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format!("cluster {}\n", self.cluster);
        let line = |name: &str, state: &str, address: &str, rest: &str| {
            format!("{name:<24} {state:<6} {address:<24} {rest}\n")
        };
        text += &line(&self.name, "here", &self.address.to_string(), "");
        for member in &self.members {
            let address = member.address.map_or_else(String::new, |it| it.to_string());
            let mut links = format!(
                "{} of {} links, for {} s",
                member.links_open,
                member.links,
                member.since.as_secs()
            );
            if member.links_tls > 0 {
                let tls = format!(", {} with TLS", member.links_tls);
                links += &tls;
            }
            if member.is_replaced {
                links += ", replaced";
            } else if member.state == MemberState::Up && !member.takes_clients {
                links += ", takes no clients";
            } else if member.weight > 1 {
                let weight = format!(", weight {}", member.weight);
                links += &weight;
            }
            text += &line(&member.name, member.state.name(), &address, &links);
        }
        match &self.partitions {
            Some(partitions) => text += &partitions.text(),
            None => text += "partitions: waiting for the partition map\n",
        }
        text += &self.features.text();
        if let Some(why) = self.unready {
            let line = format!("not ready: {why}\n");
            text += &line;
        }
        if self.has_left {
            text += "this node has left the cluster; it rejoins when it is restarted\n";
        }
        if let Some(evacuation) = &self.evacuation {
            text += &evacuation.text();
        }
        let ConfigGroup {
            version,
            leader,
            voters,
            ..
        } = &self.configuration;
        let (leader, voters) = (leader.as_deref().unwrap_or("none"), voters.join(", "));
        text + &format!("configuration: version {version}, leader {leader}, voters {voters}\n")
    }

    /// The cluster as a JSON object.
    #[must_use]
    pub fn json(&self) -> String {
        let members = self.members.iter().map(|member| {
            json!({
                "id": member.id.to_string(),
                "name": member.name,
                "address": member.address.map(|address| address.to_string()),
                "state": member.state.name(),
                "since_s": member.since.as_secs(),
                "links_open": member.links_open,
                "links_tls": member.links_tls,
                "links": member.links,
                "takes_clients": member.takes_clients,
                "weight": member.weight,
            })
        });
        let object = json!({
            "cluster": self.cluster,
            "id": self.id.to_string(),
            "name": self.name,
            "address": self.address.to_string(),
            "nodes": members.collect::<Vec<_>>(),
            "frames_sent": self.frames_sent,
            "frames_received": self.frames_received,
            "frames_dropped": self.frames_dropped,
            "kept_bytes": self.kept_bytes,
            "disk_bytes": self.disk_bytes,
            "has_left": self.has_left,
            "partitions": self.partitions,
            "features": self.features,
            "configuration": self.configuration,
            "evacuation": self.evacuation.map(EvacuationView::json),
        });
        format!("{object:#}\n")
    }
}

impl EvacuationView {
    /// The kind of operation: `evacuation` or `rebalance`.
    #[must_use]
    pub const fn process(self) -> &'static str {
        if self.is_whole {
            "evacuation"
        } else {
            "rebalance"
        }
    }

    fn text(self) -> String {
        let (process, state) = (self.process(), self.state.name());
        let left = self
            .left
            .map(|left| format!(", {left} connections and partitions to go"));
        let (left, since) = (left.unwrap_or_default(), self.since.as_secs());
        format!("{process} of this node: {state} for {since} s{left}\n")
    }

    fn json(self) -> serde_json::Value {
        json!({
            "process": self.process(),
            "state": self.state.name(),
            "left": self.left,
            "since_s": self.since.as_secs(),
        })
    }
}
