//! The run-time changes that put the values of a configuration file in force.

use std::collections::BTreeMap;

use crate::changes::COLLECTIONS;
use crate::check::segment;
use crate::documents::is_document;
use crate::json::json;
use crate::node::{Content, Node};
use crate::{
    Changes, Effective, FileSnapshot, Origin, is_account_key, is_at_or_below, is_node_key,
};

/// The change that applies a file. It is empty if the file has been applied already.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ApplyPlan {
    /// The new values as JSON, by key. `None` resets a key.
    pub values: BTreeMap<String, Option<String>>,
    /// The keys of the file that are left out: those of one node, accounts, and those that the environment sets.
    pub skipped: Vec<String>,
    /// The run-time changes that stay in force although the file lacks them.
    pub kept: Vec<String>,
}

impl ApplyPlan {
    /// Compares `file` with the `stored` changes. With `prunes`, those that it lacks are reset.
    ///
    /// Every value is stored, even one that is `effective` already, because another node's own file may lack it.
    #[must_use]
    pub fn new(
        file: &FileSnapshot,
        stored: &Changes,
        effective: &[Effective],
        prunes: bool,
    ) -> Self {
        let (mut plan, mut wanted) = (Self::default(), BTreeMap::new());
        if let Some(tree) = &file.0 {
            collect(tree, &mut Vec::new(), &mut wanted);
        }
        let variables = effective
            .iter()
            .filter(|it| matches!(it.origin, Origin::Variable { .. }));
        let variables: Vec<_> = variables
            .filter_map(|it| it.path.split('[').next())
            .collect();
        let is_skipped = |key: &str| {
            is_node_key(key)
                || is_account_key(key)
                || variables.iter().any(|it| is_at_or_below(it, key))
        };
        plan.skipped = wanted
            .keys()
            .filter(|key| is_skipped(key))
            .cloned()
            .collect();
        // Resetting a deletion would bring back what a node's own file defines.
        let is_extra = |key: &str, value: &str| {
            !wanted.contains_key(key)
                && value != "null"
                && !is_node_key(key)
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
        for (key, value) in wanted.into_iter().filter(|(key, _)| !is_skipped(key)) {
            let is_stored = rest.0.get(&key).is_some_and(|it| it.value == value);
            // Except for an empty section, a value replaces the changes below it.
            let replaced = if value == "{}" {
                Vec::new()
            } else {
                rest.keys_below(&key)
            };
            plan.kept.retain(|it| !replaced.contains(it));
            if !is_stored || !replaced.is_empty() {
                plan.values.insert(key, Some(value));
            }
        }
        plan
    }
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
            let key: Vec<_> = path.iter().map(|name| segment(name)).collect();
            values.insert(key.join("."), json(node.clone()).to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Scope};

    /// The plan as `key=value` or `-key`, the skipped keys and the kept ones.
    fn plan(file: &str, stored: &[(&str, &str)], prunes: bool) -> [String; 3] {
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
        let effective = crate::load(None, variables).unwrap().values;
        let file = FileSnapshot::parse(file).unwrap();
        let plan = ApplyPlan::new(&file, &Changes(stored.collect()), &effective, prunes);
        let values = plan.values.iter().map(|(key, value)| match value {
            Some(value) => format!("{key}={value}"),
            None => format!("-{key}"),
        });
        [values.collect(), plan.skipped, plan.kept].map(|keys: Vec<String>| keys.join(" "))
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
        let file =
            "node.name = a\napi.bind = 1\ndashboard.users.eve { role = viewer }\nlog.level = info";
        let stored = [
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
