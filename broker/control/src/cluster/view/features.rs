//! The cluster's feature level, and the versions of its nodes.

use core::fmt::Write as _;

use cluster_link::Release;
use serde::Serialize;

use crate::cluster::RefusedNode;

/// The feature level as one node sees it.
#[derive(Clone, Debug, Serialize)]
pub struct FeaturesView {
    /// The level that the cluster uses.
    pub level: u16,
    /// This node, and the others that are up or expected back.
    pub nodes: Vec<NodeFeatures>,
    /// The running nodes that are too old for the cluster.
    pub refused: Vec<RefusedNode>,
}

/// What a node supports. That is unknown while it is down.
#[derive(Clone, Debug, Serialize)]
pub struct NodeFeatures {
    /// Its name.
    pub name: Box<str>,
    /// Its version of Skein.
    pub version: Option<Box<str>>,
    /// The highest level that it supports.
    pub max_feature_level: Option<u16>,
}

impl NodeFeatures {
    pub(in crate::cluster) fn new(name: &str, release: Option<&Release>) -> Self {
        Self {
            name: name.into(),
            version: release.map(|it| it.version.clone()),
            max_feature_level: release.map(|it| it.level.0),
        }
    }
}

impl FeaturesView {
    pub(super) fn text(&self) -> String {
        let mut text = format!("feature level: {}", self.level);
        let highest = self.nodes.iter().map(|it| it.max_feature_level).max();
        if let Some(highest) = highest.flatten().filter(|it| *it > self.level) {
            _ = write!(text, ", and {highest} once all nodes are up and support it");
        }
        text.push('\n');
        for node in &self.nodes {
            let name = &node.name;
            _ = match (&node.version, node.max_feature_level) {
                (Some(version), Some(level)) => writeln!(
                    text,
                    "  {name:<22} version {version}, supports level {level}"
                ),
                _ => writeln!(text, "  {name:<22} unknown while it is down"),
            };
        }
        for node in &self.refused {
            _ = writeln!(
                text,
                "  {:<22} refused at {}: {}",
                node.name, node.address, node.reason
            );
        }
        text
    }
}
