//! Likely mistakes in rules: names and placeholders that never have a value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tracing::warn;

use crate::{Catalog, Integration, ManagedRule};

/// The warnings of the rules that have any, by ID.
#[derive(Clone, Default)]
pub(crate) struct RuleWarnings(BTreeMap<Arc<str>, Arc<[String]>>);

impl RuleWarnings {
    /// Examines only the rules that differ from those of `previous`, or whose actions do.
    pub(crate) fn of(catalog: &Catalog, previous: &Catalog) -> Self {
        let mut changed = BTreeSet::new();
        if catalog.bridges != previous.bridges {
            let actions = catalog.plan.actions().map(|(id, _)| id);
            changed.extend(
                actions.filter(|id| catalog.bridge_settings(id) != previous.bridge_settings(id)),
            );
        }
        // Both maps are ordered by ID.
        let mut known = previous.rules.values().peekable();
        let all = catalog.rules.values().filter_map(|rule| {
            while known.next_if(|it| it.id < rule.id).is_some() {}
            let is_known = known.next_if(|it| Arc::ptr_eq(it, rule)).is_some();
            let found = if is_known && !rule.bridge_actions().any(|it| changed.contains(it)) {
                Arc::clone(previous.warnings.0.get(&rule.id)?)
            } else {
                examine(rule, catalog)
            };
            (!found.is_empty()).then(|| (Arc::clone(&rule.id), found))
        });
        Self(all.collect())
    }
}

fn examine(rule: &ManagedRule, catalog: &Catalog) -> Arc<[String]> {
    let unselected = catalog
        .unselected_fields(rule)
        .filter_map(|(action, fields)| unselected_warning(&action, &fields));
    let undefined = rule.rule.warnings().iter().map(ToString::to_string);
    undefined.chain(unselected).collect()
}

/// The warning about the `fields` that `action` reads and its rule never selects, if there are any.
pub(crate) fn unselected_warning(action: &str, fields: &BTreeSet<String>) -> Option<String> {
    let names: Vec<_> = fields.iter().map(|it| format!("`{it}`")).collect();
    let names = names.join(", ");
    let message =
        format!("the action `{action}` gets no value for {names}, which the rule does not select");
    (!fields.is_empty()).then_some(message)
}

impl Catalog {
    /// The warnings about all rules. Each begins with the key of its rule.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let all = self.warnings.0.iter().flat_map(|(id, warnings)| {
            let named = move |warning| format!("`rule_engine.rules.{id}`: {warning}");
            warnings.iter().map(named)
        });
        all.collect()
    }

    /// The warnings about the rule `id`.
    #[must_use]
    pub fn rule_warnings(&self, id: &str) -> &[String] {
        self.warnings.0.get(id).map_or(&[], |it| it)
    }

    /// Logs all warnings at the start. After a change from `previous`, logs the new ones, except those that
    /// `POST /rules` has returned to their author.
    pub(crate) fn log_warnings(&self, previous: Option<&Self>) {
        for (id, warnings) in &self.warnings.0 {
            let rule: &str = id;
            let is_answered = || {
                let metadata = &self.rules[rule].definition.metadata;
                metadata.contains_key("created_at")
            };
            for warning in &**warnings {
                if !previous
                    .is_some_and(|it| it.rule_warnings(rule).contains(warning) || is_answered())
                {
                    warn!(code = "rule_warning", rule, %warning, "A rule uses a name that is always undefined");
                }
            }
        }
    }
}

impl Integration {
    /// The [`Catalog::warnings`] of the active catalog.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.catalog().warnings()
    }
}

#[cfg(test)]
mod tests {
    use broker_config::Config;

    use super::*;

    /// A rule that selects `payload` for an action with this path, and a rule with a warning of its own.
    fn config(path: &str) -> Config {
        let variables = [
            (
                "CONNECTORS__HTTP__C",
                r#"{url = "http://127.0.0.1:1"}"#.to_owned(),
            ),
            (
                "ACTIONS__HTTP__A",
                format!(r#"{{connector = c, parameters.path = "{path}"}}"#),
            ),
            (
                "RULE_ENGINE__RULES__R",
                r#"{sql = "SELECT payload FROM \"t\"", actions = ["http:a"]}"#.to_owned(),
            ),
            (
                "RULE_ENGINE__RULES__S",
                r#"{sql = "SELECT nothing FROM \"t\""}"#.to_owned(),
            ),
        ];
        let variables = variables.map(|(key, value)| (format!("SKEIN__{key}"), value));
        broker_config::load(None, variables).unwrap().config
    }

    #[tokio::test]
    async fn a_changed_action_changes_the_warnings_of_its_rules_and_of_no_other() {
        let integration = Integration::new(&config("/${payload}"), 1, []).unwrap();
        let first = integration.catalog();
        assert!(first.rule_warnings("r").is_empty());
        let next = integration
            .prepare(&config("/${topic}"), None)
            .await
            .unwrap();
        assert!(Arc::ptr_eq(&first.rules["r"], &next.rules["r"]));
        assert_eq!(
            next.warnings()[0],
            "`rule_engine.rules.r`: the action `http:a` gets no value for `topic`, which the rule does not select"
        );
        assert!(Arc::ptr_eq(&first.warnings.0["s"], &next.warnings.0["s"]));
    }
}
