//! Which node of a cluster subscribes for a source, and under which session.
//!
//! One node holds the source's session. Its client ID names the installation and not the node, so after a failure
//! another node resumes it, with what the remote broker has queued meanwhile.

use super::Mqtt;
use super::subscriber::Subscription;
use crate::Placement;

/// What this node does for a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// It cannot know yet, or is cut off from the other nodes.
    Wait,
    /// Another node subscribes.
    StandBy,
    /// It subscribes. A generated client ID of a persistent session has this suffix.
    Subscribe(String),
}

impl Duty {
    /// The duty of the node called `node` for the session `name`.
    pub(super) fn of(
        mqtt: &Mqtt,
        (name, subscription): (&str, &Subscription),
        node: &str,
        placement: &Placement,
    ) -> Self {
        let cluster = placement.cluster.as_ref();
        let installation = cluster.map_or(&placement.history.id, |it| &it.id);
        if subscription.node.as_deref().is_some_and(|it| it != node) {
            return Self::StandBy;
        }
        if installation.is_empty() && mqtt.is_persistent() && !mqtt.has_exact_ids() {
            return Self::Wait;
        }
        let is_chosen = match cluster {
            None => Some(true),
            Some(_) if subscription.node.is_some() => Some(true),
            Some(_) if subscription.topic.starts_with("$share/") => {
                return Self::Subscribe(format!("{node}:{installation}"));
            }
            Some(cluster) if !mqtt.has_exact_ids() => cluster.is_chosen_for(name),
            // An exact ID cannot move to another node, so the session waits for the first node that has one.
            Some(cluster) => {
                let listed = mqtt.settings.static_clientids.iter();
                let mut members = listed.filter(|it| cluster.names.contains(&it.node));
                let is_first = members.next().is_none_or(|it| it.node == node);
                (!cluster.id.is_empty()).then_some(is_first)
            }
        };
        match is_chosen {
            None => Self::Wait,
            Some(false) => Self::StandBy,
            Some(true) if mqtt.has_exact_ids() => Self::Subscribe(String::new()),
            Some(true) => Self::Subscribe(installation.clone()),
        }
    }
}

/// The suffixes of the client IDs under which this node may have left sessions before an upgrade, or before it joined a cluster.
pub(super) fn former_suffixes(mqtt: &Mqtt, node: &str, placement: &Placement) -> Vec<String> {
    let history = &placement.history;
    let upgraded = history.has_node_sessions && mqtt.settings.clean_start == Some(false);
    let joined = history.was_standalone && placement.cluster.is_some() && mqtt.is_persistent();
    let suffixes = [
        upgraded.then(|| node.to_owned()),
        joined.then(|| history.id.clone()),
    ];
    suffixes.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::harness::connector;
    use crate::{History, Roster};

    const NODES: [&str; 3] = ["a", "b", "c"];

    fn placement(own: &str, candidates: &[&str]) -> Placement {
        Placement {
            history: History::default(),
            cluster: Some(Roster {
                id: "cluster".to_owned(),
                own: own.to_owned(),
                candidates: candidates.iter().map(|&it| it.to_owned()).collect(),
                names: NODES.map(str::to_owned).into(),
            }),
        }
    }

    /// The nodes that subscribe, each with its suffix.
    fn subscribers(settings: &Value, parameters: &Value, candidates: &[&str]) -> Vec<String> {
        let mqtt: Mqtt = connector(settings).unwrap();
        let subscription = Subscription::parse(parameters).unwrap();
        let describe = |node| {
            let placement = placement(node, candidates);
            match Duty::of(&mqtt, ("s", &subscription), node, &placement) {
                Duty::Subscribe(suffix) => Some(format!("{node} {suffix}")),
                Duty::Wait | Duty::StandBy => None,
            }
        };
        NODES.into_iter().filter_map(describe).collect()
    }

    #[test]
    fn the_session_of_a_source_moves_to_a_live_node() {
        let (settings, parameters) = (json!({"server": "h"}), json!({"topic": "t"}));
        assert_eq!(subscribers(&settings, &parameters, &NODES).len(), 1);
        for node in NODES {
            let expected = [format!("{node} cluster")];
            assert_eq!(subscribers(&settings, &parameters, &[node]), expected);
        }
        assert!(subscribers(&settings, &parameters, &[]).is_empty());
    }

    #[test]
    fn a_shared_subscription_has_a_session_on_every_node() {
        let parameters = json!({"topic": "$share/g/t"});
        assert_eq!(
            subscribers(&json!({"server": "h"}), &parameters, &NODES),
            ["a a:cluster", "b b:cluster", "c c:cluster"]
        );
    }

    #[test]
    fn a_named_node_or_the_first_with_an_exact_id_subscribes_even_if_it_is_down() {
        let parameters = json!({"topic": "t", "node": "b"});
        let named = subscribers(&json!({"server": "h"}), &parameters, &["a"]);
        assert_eq!(named, ["b cluster"]);
        let ids = ["removed", "c", "a"].map(|node| json!({"node": node, "ids": [node]}));
        let settings = json!({"server": "h", "static_clientids": ids});
        let first = subscribers(&settings, &json!({"topic": "t"}), &["a"]);
        assert_eq!(first, ["c "]);
    }

    #[test]
    fn a_session_under_the_node_name_is_touched_only_if_this_node_has_made_it() {
        for (clean_start, has_node_sessions, count) in [
            (Some(false), true, 1),
            (Some(false), false, 0),
            (None, true, 0),
        ] {
            let mqtt: Mqtt =
                connector(&json!({"server": "h", "clean_start": clean_start})).unwrap();
            let mut placement = Placement::default();
            placement.history.has_node_sessions = has_node_sessions;
            assert_eq!(former_suffixes(&mqtt, "n", &placement).len(), count);
        }
    }
}
