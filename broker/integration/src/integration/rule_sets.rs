//! The rules of a catalog in the forms that shards and workers run.

use std::sync::Arc;

use shard_engine::{RuleAction, RuleCounters, RuleEntry, RuleMode, RuleOptions, RuleSet};
use shard_rules::Rule;

use super::{Shared, deferred_buffer};
use crate::catalog::utc_offset_s;
use crate::definition::Action;
use crate::limits::DEFERRED_BYTES_MAX;
use crate::{Catalog, ManagedRule};

/// Runs before all other rules, so that they can resolve the aliases of Sparkplug B metrics.
const BIRTHS: &str =
    r#"SELECT spb_decode(payload) AS birth FROM "spBv1.0/+/NBIRTH/#", "spBv1.0/+/DBIRTH/#""#;

/// The enabled rules.
#[derive(Clone, Default)]
pub(crate) struct RuleSets {
    /// As workers run them: none is deferred.
    pub(crate) workers: Arc<RuleSet>,
    /// As shards run them, also on what workers republish.
    pub(crate) shards: Arc<RuleSet>,
}

impl Shared {
    /// Gives workers the current rules, and returns those for the shards.
    pub(super) fn update_rule_sets(&self) -> Arc<RuleSet> {
        let catalog = self.catalog();
        let shards = self.rule_set(&catalog, true);
        let has_deferred = catalog.rules.values().any(|it| it.rule.needs_worker());
        self.rule_sets.send_replace(RuleSets {
            workers: if has_deferred {
                self.rule_set(&catalog, false)
            } else {
                Arc::clone(&shards)
            },
            shards: Arc::clone(&shards),
        });
        shards
    }

    pub(super) fn rule_set(&self, catalog: &Catalog, is_for_shards: bool) -> Arc<RuleSet> {
        let enabled = || catalog.rules.values().filter(|rule| rule.definition.enable);
        let decoders = || enabled().filter(|rule| rule.rule.uses_sparkplug());
        let here = decoders().take(1).map(|_| RuleMode::Inline(Arc::new([])));
        // The worker of a jq rule has aliases of its own, so it gets the birth messages through its queue.
        let queued = decoders()
            .filter(|rule| is_for_shards && rule.rule.needs_worker())
            .map(|rule| self.deferred_mode(rule));
        let births = here.chain(queued).map(|mode| RuleEntry {
            id: "$sparkplug".into(),
            rule: Arc::new(
                Rule::compile("$sparkplug", BIRTHS)
                    .expect("the statement is a constant that compiles"),
            ),
            mode,
            counters: Arc::new(RuleCounters::new(1)),
            dead_letters: None,
        });
        let rules = enabled().map(|rule| self.entry(catalog, rule, is_for_shards));
        let entries = births
            .chain(rules)
            .chain(self.dry_runs.samplers())
            .collect();
        let actions = catalog.plan.actions().map(|(name, _)| name.to_owned());
        let deferred = enabled().filter(|it| it.rule.needs_worker());
        let levels = actions
            .chain(deferred.map(|it| deferred_buffer(&it.id)))
            .map(|name| {
                let queue = self.buffers.queue(&name);
                (Arc::clone(&queue.name), Arc::clone(&queue.level))
            });
        Arc::new(RuleSet::new(
            entries,
            RuleOptions {
                levels: levels.collect(),
                utc_offset_s: utc_offset_s(),
                hooks: self.compiler.plugins.hooks(),
                ..catalog.options.clone()
            },
        ))
    }

    fn deferred_mode(&self, rule: &ManagedRule) -> RuleMode {
        RuleMode::Deferred(self.buffer(&deferred_buffer(&rule.id), DEFERRED_BYTES_MAX, true))
    }

    fn entry(&self, catalog: &Catalog, rule: &ManagedRule, is_for_shards: bool) -> RuleEntry {
        let action = |action: &Action| match action {
            Action::Bridge(name) => self
                .target(catalog, name)
                .map_or(RuleAction::Unavailable, RuleAction::Buffer),
            Action::BuiltIn(action) => action.clone(),
        };
        let mode = if is_for_shards && rule.rule.needs_worker() {
            self.deferred_mode(rule)
        } else {
            RuleMode::Inline(rule.actions.iter().map(action).collect())
        };
        RuleEntry {
            id: Arc::clone(&rule.id),
            rule: Arc::clone(&rule.rule),
            mode,
            counters: Arc::clone(&rule.state.counters),
            dead_letters: Some(self.dead_letter_target(catalog, rule)),
        }
    }
}
