//! What decides where a source runs, and under which session: the installation and its nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The installation that this node belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// What the data directory records.
    pub history: History,
    /// `None` if the broker is standalone.
    pub cluster: Option<Roster>,
}

/// What the sessions of this node's sources on other brokers depend on. It is stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct History {
    /// The random ID of the data directory. It is empty until it has been stored.
    pub id: String,
    /// Whether the broker has run standalone, and so may have sessions under `id`.
    pub was_standalone: bool,
    /// Whether the data directory is from a version up to 0.6.0, which named sessions after the node.
    pub has_node_sessions: bool,
    /// The latest topic filters of each MQTT source, by its name. A session keeps a subscription until it is ended.
    pub filters: BTreeMap<String, Vec<String>>,
}

/// The nodes of a cluster, as this node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The ID of the cluster. It is empty until this node has a partition map.
    pub id: String,
    /// The ID of this node.
    pub own: String,
    /// The IDs of the nodes that can run a source. There is none while this node does not reach a majority.
    pub candidates: Vec<String>,
    /// The names of all nodes, whether they are up or down.
    pub names: Vec<String>,
}

impl Roster {
    /// Whether this node runs the source `name`, by rendezvous hashing. `None` if no node can.
    pub(crate) fn is_chosen_for(&self, name: &str) -> Option<bool> {
        // The last bytes barely affect the high bits of the hash, so it is hashed again.
        let weight = |id: &&String| {
            let hash = stable_hash(format!("{name}:{id}").as_bytes());
            stable_hash(&hash.to_le_bytes())
        };
        let chosen = self.candidates.iter().max_by_key(weight)?;
        Some(*chosen == self.own)
    }
}

/// FNV-1a, which stays the same in every release.
pub(crate) fn stable_hash(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(name: &str, nodes: &[&'static str]) -> Vec<&'static str> {
        let is_chosen = |own: &&str| {
            let roster = Roster {
                own: (*own).to_owned(),
                candidates: nodes.iter().map(|&it| it.to_owned()).collect(),
                ..Roster::default()
            };
            roster.is_chosen_for(name).unwrap()
        };
        nodes.iter().copied().filter(is_chosen).collect()
    }

    #[test]
    fn one_node_runs_each_source_and_only_its_own_failure_moves_that() {
        let mut on_c = 0;
        for name in (0..90).map(|number| format!("source{number}")) {
            let before = chosen(&name, &["a", "b", "c"]);
            let after = chosen(&name, &["b", "a"]);
            assert_eq!((before.len(), after.len()), (1, 1));
            if before == ["c"] {
                on_c += 1;
            } else {
                assert_eq!(before, after);
            }
        }
        assert!((15..=45).contains(&on_c), "{on_c}");
    }
}
