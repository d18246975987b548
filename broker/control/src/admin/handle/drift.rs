//! The alarm of a node whose access settings differ from those of the other nodes.
//!
//! Each node compares its digests with its peers', and reports only itself.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use axum::Router;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::BrokerHandle;
use super::peers::{self, Peers};
use crate::sync::{read_locked, write_locked};

const PATH: &str = "/node/access_digests";
const ALARM: &str = "config_differs";

/// The pause between two comparisons, and the time for an answer.
const INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a comparison that has found a difference.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Comparisons in a row that must find a difference. A change does not reach all nodes at the same moment.
const CONFIRMATIONS: u32 = 3;

#[derive(Deserialize, Serialize)]
struct NodeDigests {
    node: String,
    /// Releases differ in their keys and defaults, so only nodes of the same one are compared.
    version: String,
    sections: BTreeMap<String, u64>,
}

impl BrokerHandle {
    /// Records a digest of each section that decides about access. A section that a node lacks is not compared with it.
    pub fn set_access_digests(&self, sections: BTreeMap<String, u64>) {
        *write_locked(&self.0.configuration.access_digests) = sections;
    }

    fn access_digests(&self) -> NodeDigests {
        NodeDigests {
            node: self.node().name,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            sections: read_locked(&self.0.configuration.access_digests).clone(),
        }
    }

    pub(crate) fn drift_route(self) -> Router {
        peers::route(PATH, |(): ()| async move { Ok(self.access_digests()) })
    }

    /// Raises and clears the alarm, until the runtime shuts down.
    pub(crate) async fn watch_drift(self) {
        let mut found = 0;
        loop {
            sleep(if found == 0 {
                INTERVAL
            } else {
                RECHECK_INTERVAL
            })
            .await;
            if self.cluster().is_some() {
                let others: Vec<NodeDigests> = Peers::of(&self).ask(PATH, &(), INTERVAL).await;
                let message = describe(&self.access_digests(), &others);
                found = message.as_ref().map_or(0, |_| CONFIRMATIONS.min(found + 1));
                self.set_alarm(ALARM, message.filter(|_| found == CONFIRMATIONS));
            }
        }
    }
}

/// Names the sections in which `own` does not agree with a majority of the nodes.
fn describe(own: &NodeDigests, others: &[NodeDigests]) -> Option<String> {
    let (mut sections, mut nodes) = (Vec::new(), BTreeSet::new());
    for (section, digest) in &own.sections {
        let comparable = others
            .iter()
            .filter(|it| it.version == own.version && it.sections.contains_key(section));
        let (same, differing): (Vec<_>, Vec<_>) =
            comparable.partition(|it| it.sections[section] == *digest);
        if differing.len() > same.len() {
            sections.push(format!("`{section}`"));
            nodes.extend(differing.iter().map(|it| it.node.as_str()));
        }
    }
    (!sections.is_empty()).then(|| {
        format!(
            "Node {} differs from {} in these access settings, or in the files that they name: {}",
            own.node,
            Vec::from_iter(nodes).join(", "),
            sections.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, version: &str, digest: Option<u64>) -> NodeDigests {
        NodeDigests {
            node: name.to_owned(),
            version: version.to_owned(),
            sections: digest
                .map(|it| ("banned".to_owned(), it))
                .into_iter()
                .collect(),
        }
    }

    #[test]
    fn a_node_reports_itself_unless_a_majority_agrees_with_it() {
        let own = node("a", "1", Some(1));
        for (version, digests, expected) in [
            ("1", [Some(1), Some(1)], None),
            ("1", [Some(1), Some(2)], None),
            ("1", [Some(2), Some(2)], Some("b, c")),
            ("1", [Some(2), None], Some("b")),
            ("1", [None, None], None),
            ("2", [Some(2), Some(2)], None),
        ] {
            let others = [
                node("b", version, digests[0]),
                node("c", version, digests[1]),
            ];
            let expected = expected.map(|nodes| {
                format!("Node a differs from {nodes} in these access settings, or in the files that they name: `banned`")
            });
            assert_eq!(describe(&own, &others), expected, "{digests:?}");
        }
    }

    #[test]
    fn an_answer_matches_its_sample() {
        let sample = r#"{"node":"a","version":"1","sections":{"banned":2}}"#;
        assert_eq!(
            serde_json::to_string(&node("a", "1", Some(2))).unwrap(),
            sample
        );
    }
}
