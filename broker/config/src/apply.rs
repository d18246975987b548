//! The run-time changes that put the values of a configuration file in force.

mod file;

use std::collections::BTreeMap;

pub use self::file::ApplyFile;
use crate::changes::COLLECTIONS;
use crate::documents::is_document;
use crate::json::json;
use crate::node::{Content, Node};
use crate::owner::{Owned, key_of, owned_part, take_owned};
use crate::{Changes, Effective, FileSnapshot, Origin, Owner, is_account_key, is_at_or_below};

/// The change that applies a file. It is empty if the file has been applied already.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ApplyPlan {
    /// The new values as JSON, by key. `None` resets a key.
    pub values: BTreeMap<String, Option<String>>,
    /// The keys of the file whose values are stored already.
    pub unchanged: Vec<String>,
    /// The keys of the file that are left out: those of one node, accounts, and those that the environment sets.
    pub skipped: Vec<String>,
    /// The run-time changes that stay in force although the file lacks them.
    pub kept: Vec<String>,
}

/// A file is refused, because a failed step of a pipeline leaves one like it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the file has no settings to apply; `skein config reset` and `rollback` undo run-time changes"
)]
pub struct NoSettings;

impl ApplyPlan {
    /// Compares `file` with the `stored` changes. With `prunes`, those that it lacks are reset. `own` and `effective` are the
    /// file and the values of the node that answers.
    ///
    /// Every value is stored, even one that is effective already, because another node's own file may lack it.
    ///
    /// # Errors
    ///
    /// [`NoSettings`].
    pub fn new(
        file: ApplyFile,
        stored: &Changes,
        (own, effective): (&FileSnapshot, &[Effective]),
        prunes: bool,
    ) -> Result<Self, NoSettings> {
        let (mut plan, mut wanted) = (Self::default(), BTreeMap::new());
        let tree = file.into_tree(own).ok_or(NoSettings)?;
        collect(&tree, &mut Vec::new(), &mut wanted);
        let defaults = cluster_defaults(stored);
        let variables = effective
            .iter()
            .filter(|it| matches!(it.origin, Origin::Variable { .. }));
        let variables: Vec<_> = variables
            .filter_map(|it| it.path.split('[').next())
            .collect();
        let is_own = |key: &str| match Owner::of(key) {
            Owner::Cluster => false,
            Owner::Node => true,
            Owner::NodeOrCluster => {
                !defaults.contains_key(key) && crate::tls::is_written(effective, key)
            }
        };
        let is_skipped = |key: &str| {
            is_own(key) || is_account_key(key) || variables.iter().any(|it| is_at_or_below(it, key))
        };
        let skipped = wanted.extract_if(.., |key, _| is_skipped(key));
        let skipped: BTreeMap<_, _> = skipped.collect();
        if wanted.is_empty() {
            return Err(NoSettings);
        }
        // An export has no addresses, and must not take them from the listeners that it keeps.
        for (key, Owned { path, value, .. }) in &defaults {
            if tree.at(&path[..path.len() - 1]).is_some() && tree.at(path).is_none() {
                wanted.insert(key.clone(), json(value.clone()).to_string());
            }
        }
        // Resetting a deletion would bring back what a node's own file defines.
        let is_extra = |key: &str, value: &str| {
            !wanted.contains_key(key)
                && !skipped.contains_key(key)
                && value != "null"
                && Owner::of(key) != Owner::Node
                && !is_account_key(key)
        };
        let mut rest = stored.clone();
        for (key, _) in stored.0.iter().filter(|it| is_extra(it.0, &it.1.value)) {
            // These sections have accounts below them.
            if !prunes || ["api", "dashboard"].contains(&key.as_str()) {
                plan.kept.push(key.clone());
            } else if rest.reset(key) {
                plan.values.insert(key.clone(), None);
            }
        }
        plan.skipped = skipped.into_keys().collect();
        for (key, value) in wanted {
            plan.set(key, value, &rest);
        }
        Ok(plan)
    }

    /// Adds a value of the file, unless `stored` has it.
    fn set(&mut self, key: String, value: String, stored: &Changes) {
        let is_stored = stored.0.get(&key).is_some_and(|it| it.value == value);
        // Except for an empty section, a value replaces the changes below it.
        let replaced = if value == "{}" {
            Vec::new()
        } else {
            stored.keys_below(&key)
        };
        self.kept.retain(|it| !replaced.contains(it));
        if is_stored && replaced.is_empty() {
            self.unchanged.push(key);
        } else {
            self.values.insert(key, Some(value));
        }
    }
}

/// The values of [`Owner::NodeOrCluster`] in `stored`, by key.
fn cluster_defaults(stored: &Changes) -> BTreeMap<String, Owned> {
    let mut found = Vec::new();
    // A section comes before its keys, whose changes take precedence.
    for (key, change) in &stored.0 {
        let Some((mut path, mut value)) = owned_part(key, &change.value) else {
            continue;
        };
        found.extend(take_owned(&mut value, &mut path, &|_| true));
        let owner = Owner::of(key);
        found.push(Owned { path, value, owner });
    }
    found.retain(|it| it.owner == Owner::NodeOrCluster);
    found.into_iter().map(|it| (it.key(), it)).collect()
}

/// Adds the scalars, lists, documents and empty sections of `node`, which is at `path`.
fn collect(node: &Node, path: &mut Vec<String>, values: &mut BTreeMap<String, String>) {
    match &node.content {
        Content::Object(fields)
            if (path.len() < 2 || !fields.is_empty()) && !is_document(path, &COLLECTIONS) =>
        {
            for (name, field) in fields {
                path.push(name.clone());
                collect(field, path, values);
                path.pop();
            }
        }
        Content::List(_) | Content::Object(_) | Content::Scalar(_) => {
            values.insert(key_of(path), json(node.clone()).to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Scope};

    /// The plan as `key=value` or `-key`, the skipped keys and the kept ones.
    fn plan(file: &str, stored: &[(&str, &str)], prunes: bool) -> [String; 3] {
        try_plan(file, stored, prunes).unwrap()
    }

    fn try_plan(
        file: &str,
        stored: &[(&str, &str)],
        prunes: bool,
    ) -> Result<[String; 3], NoSettings> {
        let stored = stored.iter().map(|(key, value)| {
            let change = Change {
                value: (*value).to_owned(),
                by: String::new(),
                at: String::new(),
                scope: Scope::Node,
            };
            ((*key).to_owned(), change)
        });
        let variables = [("SKEIN__LOG__LEVEL".to_owned(), "debug".to_owned())];
        let own = "listeners.tcp.default.bind = 1, auto_subscribe.topics = [{topic = own}]";
        let own = FileSnapshot::parse(own).unwrap();
        let loaded = crate::load_snapshot(&own, &Changes::default(), variables).unwrap();
        // As the command sends it.
        let file = ApplyFile::parse(&ApplyFile::parse(file).unwrap().into_text()).unwrap();
        let stored = Changes(stored.collect());
        let plan = ApplyPlan::new(file, &stored, (&own, &loaded.values), prunes)?;
        let values = plan.values.iter().map(|(key, value)| match value {
            Some(value) => format!("{key}={value}"),
            None => format!("-{key}"),
        });
        Ok([values.collect(), plan.skipped, plan.kept].map(|keys: Vec<String>| keys.join(" ")))
    }

    #[test]
    fn a_file_without_settings_is_refused() {
        for file in ["", "# A comment", "mqtt {}", "node.name = a"] {
            assert_eq!(try_plan(file, &[], true), Err(NoSettings), "{file}");
        }
    }

    #[test]
    fn an_append_adds_to_the_list_of_the_nodes_file() {
        let append = "auto_subscribe.topics += {topic = a}\n";
        for (file, topics) in [
            (append.to_owned(), ["own", "a"].as_slice()),
            (append.repeat(2), &["own", "a", "a"]),
            (format!("auto_subscribe {{topics = []}}\n{append}"), &["a"]),
            (format!("{append}auto_subscribe.topics = []"), &[]),
        ] {
            let topics = topics.iter().map(|it| serde_json::json!({"topic": it}));
            let topics: serde_json::Value = topics.collect();
            let expected = format!("auto_subscribe.topics={topics}");
            assert_eq!(plan(&file, &[], false)[0], expected, "{file}");
        }
    }

    #[test]
    fn a_listener_gets_an_address_only_if_the_node_has_none_and_keeps_it() {
        let file = "listeners.tcp { default.bind = 2, new.bind = 3, old.zone = z }";
        let stored = [
            ("listeners.tcp.gone.bind", "5"),
            ("listeners.tcp.old", r#"{"bind":4}"#),
        ];
        let values = r#"-listeners.tcp.gone.bind listeners.tcp.new.bind=3 -listeners.tcp.old listeners.tcp.old.bind=4 listeners.tcp.old.zone="z""#;
        let skipped = "listeners.tcp.default.bind";
        assert_eq!(plan(file, &stored, true), [values, skipped, ""]);
    }

    #[test]
    fn only_values_that_are_not_stored_yet_are_set() {
        let file = "mqtt { max_inflight = 7, max_receive = 8 }\nrule_engine.rules.r { sql = x }\nlisteners.tcp.a {}\nzones {}\nauthentication { backend = x }";
        let stored = [
            ("mqtt.max_inflight", "7"),
            ("rule_engine.rules.r", r#"{"sql":"x"}"#),
            ("rule_engine.rules.r.enable", "false"),
        ];
        let expected = r#"authentication=[{"backend":"x"}] listeners.tcp.a={} mqtt.max_receive=8 rule_engine.rules.r={"sql":"x"}"#;
        assert_eq!(plan(file, &stored, false), [expected, "", ""]);
    }

    #[test]
    fn node_settings_accounts_and_the_environment_are_left_alone() {
        let file = "node.name = a\napi.bind = 1\ndashboard.users.eve { role = viewer }\nlog.level = info\nmqtt.max_inflight = 7";
        let stored = [
            ("mqtt.max_inflight", "7"),
            ("api.keys.ci", "{}"),
            ("dashboard", "{}"),
            ("node.weight", "2"),
        ];
        let skipped = "api.bind dashboard.users.eve log.level node.name";
        assert_eq!(plan(file, &stored, true), ["", skipped, "dashboard"]);
    }

    #[test]
    fn pruning_resets_what_the_file_lacks_and_sets_again_what_is_below_that() {
        let stored = [
            ("mqtt", "{}"),
            ("mqtt.max_inflight", "7"),
            ("mqtt.max_receive", "8"),
            ("rule_engine.rules.deleted", "null"),
        ];
        let plan = |prunes| plan("mqtt.max_inflight = 7", &stored, prunes);
        assert_eq!(plan(false), ["", "", "mqtt mqtt.max_receive"]);
        assert_eq!(plan(true), ["-mqtt mqtt.max_inflight=7", "", ""]);
    }

    #[test]
    fn a_text_reaches_neither_files_nor_variables() {
        for (text, cause) in [
            (
                "a = 1\nb = [{ include \"other.conf\" }]",
                "configuration:2: `include`",
            ),
            ("a = ${PATH}", "PATH"),
        ] {
            let error = FileSnapshot::parse(text).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
