//! The two layers of `changes.json`: the cluster's values, and over them the node's own.
//!
//! The file holds the result of both, so that a node starts from it alone. A single broker has one layer, in which the values
//! that it would bring into a cluster have the scope [`STANDALONE`].

use std::sync::Arc;

use anyhow::{anyhow, bail};
use broker_config::{Change, Changes, FileSnapshot, KEYS_MAX, Owner, Scope, is_at_or_below};
use broker_control::{ConfigChange, NodeHistory, SharedConfig, changes_of};

/// The scope of a single broker's changes.
pub(super) const STANDALONE: Scope = Scope::Cluster(0);

/// This key can't be changed at run time, because the changes are stored in that directory.
pub(super) const DATA_DIR_KEY: &str = "node.data_dir";

/// A layer is copied only when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Layers {
    pub(super) shared: Arc<Changes>,
    pub(super) own: Arc<Changes>,
}

impl Layers {
    /// The layers of a cluster node's file. `shared` are the cluster's values if known, including those that the node
    /// overrides.
    pub(super) fn of_node(file: &Changes, shared: Option<&Arc<Changes>>) -> Self {
        let stored = || Arc::new(file.0.iter().filter(|(_, it)| is_shared(it)).collect());
        Self {
            shared: shared.map_or_else(stored, Arc::clone),
            own: Arc::new(file.0.iter().filter(|(_, it)| !is_shared(it)).collect()),
        }
    }

    /// The layers with the cluster's values in place of the stored ones, and the keys that the node has brought from another
    /// configuration. These become its own, so that joining a cluster can't turn a node's security off.
    pub(super) fn adopt(file: &Changes, config: SharedConfig) -> (Self, Vec<String>) {
        let scope = Scope::Cluster(config.lineage);
        let shared = Arc::new(changes_of(config.values, scope));
        let mut layers = Self::of_node(file, Some(&shared));
        let mut inherited = Vec::new();
        for (key, change) in file.0.iter().filter(|(_, it)| is_shared(it)) {
            // A restored group replaces the values of the lineage that it came from. Those of an unrelated one become the node's own.
            let is_superseded =
                change.scope == scope || Some(change.scope) == config.origin.map(Scope::Cluster);
            if !is_superseded && shared.0.get(key).is_none_or(|it| it.value != change.value) {
                let scope = Scope::Inherited;
                let own = Arc::make_mut(&mut layers.own);
                own.0.insert(
                    key.clone(),
                    Change {
                        scope,
                        ..change.clone()
                    },
                );
                inherited.push(key.clone());
            }
        }
        (layers, inherited)
    }

    /// The effective changes: the node's own over the cluster's.
    pub(super) fn merged(&self) -> Arc<Changes> {
        if self.shared.0.is_empty() {
            return Arc::clone(&self.own);
        }
        let mut merged = Arc::clone(&self.shared);
        for (key, change) in &self.own.0 {
            Arc::make_mut(&mut merged).set(key.clone(), change.clone());
        }
        merged
    }

    /// Applies a change to the node's own values. Keys that are not node-specific get `scope`.
    pub(super) fn change_own(
        &mut self,
        request: &ConfigChange,
        scope: Scope,
        file: &FileSnapshot,
    ) -> anyhow::Result<()> {
        let own = Arc::make_mut(&mut self.own);
        for (key, change) in entries(request, scope)? {
            let hides_shared = self.shared.encloses(&key)
                || self.shared.0.keys().any(|it| is_at_or_below(it, &key));
            match change {
                Some(change) if !hides_shared && own.is_undone_by(&key, &change.value, file) => {
                    // Setting it first removes the changes below it that it replaces.
                    own.set(key.clone(), change);
                    own.0.remove(&key);
                }
                Some(change) => own.set(key, change),
                None if own.reset(&key) => {}
                None => bail!("`{key}` has no run-time change to reset"),
            }
        }
        // Pruning must keep entries that override the cluster's, such as a local deletion of a
        // rule.
        let hiding: Vec<_> = own
            .0
            .iter()
            .filter(|(key, _)| self.shared.0.contains_key(*key))
            .map(|(key, change)| (key.clone(), change.clone()))
            .collect();
        own.prune(file);
        own.0.extend(hiding);
        Ok(())
    }

    /// Applies a change to the cluster's values.
    pub(super) fn change_shared(
        &mut self,
        request: &ConfigChange,
        scope: Scope,
        file: &FileSnapshot,
    ) -> anyhow::Result<()> {
        let shared = Arc::make_mut(&mut self.shared);
        for (key, change) in entries(request, scope)? {
            match change {
                Some(change) if change.scope == scope => shared.set(key, change),
                Some(_) => {}
                None if shared.reset(&key)
                    || self.own.0.keys().any(|own| is_at_or_below(own, &key)) => {}
                None => bail!("`{key}` has no run-time change to reset"),
            }
        }
        shared.prune(file);
        Ok(())
    }

    /// Runs on the node that received a cluster-wide change. Sets the node-specific keys, and
    /// removes or updates inherited values that would hide the others, so that the request takes
    /// effect here.
    pub(super) fn override_inherited(&mut self, request: &ConfigChange) -> anyhow::Result<()> {
        let own = Arc::make_mut(&mut self.own);
        for (key, change) in entries(request, Scope::Inherited)? {
            let Some(change) = change else {
                own.reset(&key);
                continue;
            };
            let is_hidden = own.0.iter().any(|(other, it)| {
                *other != key && is_at_or_below(&key, other) && it.scope == Scope::Inherited
            });
            let mut replaced = own.clone();
            replaced.set(key.clone(), change.clone());
            own.0.retain(|other, it| {
                it.scope == Scope::Node || *other != key && replaced.0.contains_key(other)
            });
            if change.scope == Scope::Node || is_hidden {
                own.set(key, change);
            }
        }
        Ok(())
    }

    /// Refuses to undo a version of the node's history whose value has become the cluster's, as those of a single broker do.
    pub(super) fn check_rollback(
        &self,
        history: &NodeHistory,
        request: &ConfigChange,
    ) -> anyhow::Result<()> {
        let revisions = history.state.history().map(|(revision, _)| revision);
        let undone =
            revisions.take_while(|it| request.restores.is_some_and(|version| it.version > version));
        for (revision, differences) in undone.zip(history.state.differences()) {
            for (key, [before, after]) in differences {
                // The revision has set the key rather than reset it, but the node no longer has that value.
                if after.is_none()
                    && let Some(shared) = self.shared.0.get(key)
                    && (before.is_none() || shared.at == revision.at)
                {
                    bail!(
                        "version {} of this node can't be undone, because `{key}` has since become part of the cluster's \
                         configuration; change or reset it for the whole cluster",
                        revision.version
                    );
                }
            }
        }
        Ok(())
    }

    /// Replaces the node's own values by those of an earlier version.
    pub(super) fn restore_own(&mut self, mut restored: Changes) {
        for (key, change) in &mut restored.0 {
            match self.own.0.get(key) {
                Some(present) if present.value == change.value => change.scope = present.scope,
                _ if Owner::of(key) == Owner::Node => change.scope = Scope::Node,
                _ => {}
            }
        }
        self.own = Arc::new(restored);
    }
}

const fn is_shared(change: &Change) -> bool {
    matches!(change.scope, Scope::Cluster(_))
}

/// The keys of a request with their changes; `None` resets a key.
fn entries(request: &ConfigChange, scope: Scope) -> anyhow::Result<Vec<(String, Option<Change>)>> {
    if request.values.len() > KEYS_MAX {
        bail!("more than {KEYS_MAX} keys are changed at once");
    }
    let mut entries = Vec::new();
    for (key, value) in &request.values {
        let key = Changes::key(key).ok_or_else(|| anyhow!("`{key}` is not a valid key"))?;
        if key == DATA_DIR_KEY {
            bail!("`{DATA_DIR_KEY}` can't be changed while the broker runs");
        }
        let Some(mut value) = value.clone() else {
            entries.push((key, None));
            continue;
        };
        let own = Owner::take_node_values(&key, &mut value);
        for (key, value) in [(key, value)].into_iter().chain(own) {
            let is_own = Owner::of(&key) == Owner::Node;
            let change = Change {
                value,
                by: request.by.clone(),
                at: request.at.clone(),
                scope: if is_own { Scope::Node } else { scope },
            };
            entries.push((key, Some(change)));
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use broker_control::values_of;

    use super::*;

    const CLUSTER: Scope = Scope::Cluster(7);

    fn change_of(pairs: &[(&str, Option<&str>)]) -> ConfigChange {
        let values = pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned)));
        ConfigChange {
            values: values.collect(),
            ..ConfigChange::default()
        }
    }

    fn changes(entries: &[(&str, &str, Scope)]) -> Changes {
        let change = |(key, value, scope): &(&str, &str, Scope)| {
            let (value, scope, [by, at]) = ((*value).to_owned(), *scope, Default::default());
            (
                (*key).to_owned(),
                Change {
                    value,
                    by,
                    at,
                    scope,
                },
            )
        };
        Changes(entries.iter().map(change).collect())
    }

    #[test]
    fn a_node_keeps_its_own_values_and_those_that_it_brings_along() {
        let file = changes(&[
            ("brought", "1", STANDALONE),
            ("deleted", "1", CLUSTER),
            ("released", "1", Scope::Inherited),
            ("restored", "1", Scope::Cluster(6)),
            ("same", "1", STANDALONE),
        ]);
        let values = values_of(&changes(&[
            ("brought", "2", CLUSTER),
            ("released", "2", CLUSTER),
            ("same", "1", CLUSTER),
        ]));
        let (layers, inherited) = Layers::adopt(
            &file,
            SharedConfig {
                is_explicit: true,
                lineage: 7,
                origin: Some(6),
                values,
                change: None,
            },
        );
        let expected = changes(&[
            ("brought", "1", Scope::Inherited),
            ("released", "1", Scope::Inherited),
            ("same", "1", CLUSTER),
        ]);
        assert_eq!(
            (layers.merged(), inherited),
            (Arc::new(expected.clone()), vec!["brought".to_owned()])
        );
        assert_eq!(Changes::parse(expected.to_string()), Some(expected));
    }

    #[test]
    fn a_node_ignores_the_two_hours_that_an_upgrade_has_shared() {
        let mut shared = changes(&[
            ("gateway.mqttsn.session_expiry_interval", "2h", CLUSTER),
            ("mqtt.session_expiry_interval", "2h", CLUSTER),
        ]);
        let upgraded = shared.0.get_mut("mqtt.session_expiry_interval").unwrap();
        upgraded.by = "an upgrade of Skein".to_owned();
        let config = SharedConfig {
            is_explicit: true,
            lineage: 7,
            origin: None,
            values: values_of(&shared),
            change: None,
        };
        let file = Changes::parse(shared.to_string()).unwrap();
        let (layers, inherited) = Layers::adopt(&file, config);
        let chosen = changes(&[("gateway.mqttsn.session_expiry_interval", "2h", CLUSTER)]);
        assert_eq!((&file, &*layers.merged()), (&chosen, &chosen));
        assert!(inherited.is_empty());
    }

    #[test]
    fn a_change_of_the_cluster_replaces_inherited_values_of_the_node_that_was_asked() {
        let own = changes(&[
            ("a", "1", Scope::Inherited),
            ("b", "1", Scope::Node),
            ("c", "1", Scope::Node),
            ("d", "{x = 1}", Scope::Inherited),
        ]);
        let mut layers = Layers::of_node(&own, None);
        let request = change_of(&[
            ("a", Some("2")),
            ("b", Some("2")),
            ("c", None),
            ("d.x", Some("2")),
            ("node.weight", Some("2")),
        ]);
        layers
            .change_shared(&request, CLUSTER, &FileSnapshot::default())
            .unwrap();
        layers.override_inherited(&request).unwrap();
        assert_eq!(
            layers.shared.0.keys().collect::<Vec<_>>(),
            ["a", "b", "d.x"]
        );
        let merged = layers.merged();
        let values: Vec<_> = merged
            .0
            .iter()
            .map(|(key, change)| format!("{key}={}", change.value))
            .collect();
        assert_eq!(
            values,
            ["a=2", "b=1", "d={x = 1}", "d.x=2", "node.weight=2"]
        );
    }

    #[test]
    fn a_single_layer_is_stored_without_a_copy() {
        let (request, file) = (change_of(&[("a", Some("1"))]), FileSnapshot::default());
        let (mut standalone, mut node) = (Layers::default(), Layers::default());
        standalone.change_own(&request, STANDALONE, &file).unwrap();
        assert!(Arc::ptr_eq(&standalone.merged(), &standalone.own));
        node.change_shared(&request, CLUSTER, &file).unwrap();
        assert!(Arc::ptr_eq(&node.merged(), &node.shared));
        let read = Layers::of_node(&node.merged(), Some(&node.shared));
        assert!(Arc::ptr_eq(&read.merged(), &node.shared));
    }

    #[test]
    fn invalid_keys_and_resets_without_a_change_are_refused() {
        for (key, value) in [
            ("log.level", None),
            (DATA_DIR_KEY, Some("x")),
            ("a[0]", Some("x")),
            ("", Some("x")),
        ] {
            let (mut layers, request) = (Layers::default(), change_of(&[(key, value)]));
            assert!(
                layers
                    .change_own(&request, STANDALONE, &FileSnapshot::default())
                    .is_err(),
                "{key}"
            );
            assert!(
                layers
                    .change_shared(&request, CLUSTER, &FileSnapshot::default())
                    .is_err(),
                "{key}"
            );
        }
    }
}
