//! The rules, schemas and bridges of one configuration, compiled and checked against each other.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use broker_config::value::ListenAddress;
use broker_config::{Config, Document, Documents};
use broker_connectors::{Plan, Role};
use broker_control::MemoryAllowance;
use broker_formats::{JqPool, Registry, SchemaCompiler, SchemaOrigin};
use broker_plugins::{Extensions, Plugins};
use serde::Deserialize as _;
use serde_json::Value;
use shard_engine::{BufferLevel, RuleOptions, TopicLimits};
use shard_rules::{Diagnostic, Rule, Variables};

use crate::dead_letters::Limits;
use crate::definition::{Action, compile_actions};
use crate::warnings::RuleWarnings;
use crate::{RuleDefinition, RuleState, now_ns};

/// A compiled rule with its metrics.
#[derive(Debug)]
pub struct ManagedRule {
    /// Its ID.
    pub id: Arc<str>,
    /// Its document.
    pub definition: RuleDefinition,
    /// Its statement.
    pub rule: Arc<Rule>,
    /// Its metrics and errors, which outlast changes.
    pub state: Arc<RuleState>,
    pub(crate) actions: Vec<Action>,
    /// The name and level of its dead-letter queue, which every rule set shares.
    pub(crate) dead_letters: OnceLock<(Arc<str>, Arc<BufferLevel>)>,
}

impl ManagedRule {
    /// The actions of bridges that it uses, as `type:name`.
    pub fn bridge_actions(&self) -> impl Iterator<Item = &str> {
        self.actions.iter().filter_map(|action| match action {
            Action::Bridge(name) => Some(name.as_str()),
            Action::BuiltIn(_) => None,
        })
    }
}

/// The compiled data integration configuration.
#[derive(Clone, Default)]
pub struct Catalog {
    /// The rules by ID, which is the order in which they run.
    pub rules: BTreeMap<String, Arc<ManagedRule>>,
    /// The documents of the schemas by name.
    pub schemas: BTreeMap<String, Value>,
    /// The connectors, actions and sources.
    pub plan: Plan,
    /// The plugins and ExHook servers.
    pub extensions: Arc<Extensions>,
    /// The documents that `plan` was made of.
    pub(crate) bridges: [BTreeMap<String, Value>; 3],
    /// The documents that `rules` were made of.
    rule_documents: Documents,
    registry: Registry,
    pub(crate) options: RuleOptions,
    /// The limits of each rule's dead-letter queue.
    pub(crate) dead_letter_limits: Limits,
    pub(crate) warnings: RuleWarnings,
    /// What its lower limits would delete, as of [`crate::Integration::prepare`].
    pub(crate) truncations: Vec<String>,
}

/// The context in which all catalogs of a process are compiled.
#[derive(Debug)]
pub(crate) struct Compiler {
    pub(crate) node: Box<str>,
    pub(crate) shards: usize,
    pub(crate) variables: Variables,
    pub(crate) jq: Arc<JqPool>,
    pub(crate) schemas: SchemaCompiler,
    pub(crate) plugins: Plugins,
}

fn values(documents: &BTreeMap<String, Arc<Document>>) -> BTreeMap<String, Value> {
    documents
        .iter()
        .map(|(name, document)| (name.clone(), document.value.clone()))
        .collect()
}

pub(crate) fn schema_error(error: &broker_formats::Error) -> String {
    let (name, message) = (&error.schema, &error.message);
    format!("`schema_registry.schemas.{name}`: {message}")
}

impl Compiler {
    /// Compiles what differs from `previous`. It may block for some milliseconds per rule, and seconds per schema.
    pub(crate) fn compile(
        &self,
        config: &Config,
        previous: &Catalog,
        origin: SchemaOrigin,
        allowance: Option<&MemoryAllowance>,
    ) -> Result<Catalog, String> {
        let schemas = values(&config.schema_registry.schemas.0);
        let registry = if schemas == previous.schemas {
            previous.registry.clone()
        } else {
            let documents = schemas.iter().map(|(name, value)| (name.as_str(), value));
            let compiled = self.schemas.registry(documents, origin);
            compiled.map_err(|error| schema_error(&error))?
        };
        let bridges = [&config.connectors, &config.actions, &config.sources]
            .map(|documents| values(&documents.0));
        let plan = Plan::compile(&bridges[0], &bridges[1], &bridges[2])
            .map_err(|error| error.to_string())?;
        let extensions = Arc::new(self.plugins.compile(config, &previous.extensions)?);
        let mut catalog = Catalog {
            rules: BTreeMap::new(),
            rule_documents: config.rule_engine.rules.clone(),
            schemas,
            plan,
            bridges,
            options: RuleOptions {
                hooks: extensions.plugin_hooks().collect(),
                ..self.options(config, &registry)
            },
            dead_letter_limits: Limits {
                bytes_max: config.rule_engine.max_dead_letter_bytes.0,
                age_max: config.rule_engine.dead_letter_ttl.finite().map(|it| it.0),
            },
            warnings: RuleWarnings::default(),
            truncations: Vec::new(),
            extensions,
            registry,
        };
        let mut rules = Vec::new();
        // All three maps are ordered by ID, and those of `previous` have the same keys.
        let documents = previous.rule_documents.0.values();
        let mut known = previous.rules.iter().zip(documents).peekable();
        for (id, document) in &config.rule_engine.rules.0 {
            while known.next_if(|((other, _), _)| *other < id).is_some() {}
            let former = known.next_if(|((other, _), _)| *other == id);
            let is_unchanged = former.is_some_and(|(_, it)| Arc::ptr_eq(it, document));
            let rule = match former.map(|((_, rule), _)| rule) {
                Some(rule) if is_unchanged => Ok(Arc::clone(rule)),
                other => allowance
                    .map_or(Ok(()), MemoryAllowance::check)
                    .map_err(|error| error.to_string())
                    .and_then(|()| self.rule(id, &document.value, &catalog, other)),
            };
            let rule = rule.and_then(|rule| Self::check_references(rule, &catalog));
            let rule = rule.map_err(|why| format!("`{}`: {why}", document.path))?;
            rules.push((id.clone(), rule));
        }
        catalog.rules = rules.into_iter().collect();
        catalog.warnings = RuleWarnings::of(&catalog, previous);
        Ok(catalog)
    }

    fn options(&self, config: &Config, registry: &Registry) -> RuleOptions {
        let listeners = config
            .listening()
            .filter_map(|listener| match listener.config.bind {
                ListenAddress::Internet(address) => Some((listener.to_string().into(), address)),
                ListenAddress::Unix(_) => None,
            });
        RuleOptions {
            node: self.node.clone(),
            sees_system: !config.rule_engine.ignore_sys_message,
            utc_offset_s: utc_offset_s(),
            topic_limits: TopicLimits {
                bytes_max: config.mqtt.max_topic_length,
                levels_max: config.mqtt.max_topic_levels,
                has_delayed: config.delayed.enable,
                has_certificates: config.retainer.sparkplug_aware,
            },
            variables: self.variables.clone(),
            formats: Some(Arc::new(registry.clone().with_jq(Arc::clone(&self.jq)))),
            listeners: listeners.collect(),
            hooks: Vec::new(),
            levels: BTreeMap::new(),
        }
    }

    fn rule(
        &self,
        id: &str,
        document: &Value,
        catalog: &Catalog,
        previous: Option<&Arc<ManagedRule>>,
    ) -> Result<Arc<ManagedRule>, String> {
        let definition =
            RuleDefinition::deserialize(document).map_err(|error| error.to_string())?;
        let rule = match previous {
            Some(previous) if previous.definition == definition => Arc::clone(previous),
            Some(_) | None => Arc::new(ManagedRule {
                id: id.into(),
                rule: Arc::new(
                    catalog
                        .compile(id, &definition.sql)
                        .map_err(|error| format!("sql: {error}"))?,
                ),
                actions: compile_actions(&definition.actions)?,
                dead_letters: OnceLock::new(),
                definition,
                state: previous.map_or_else(
                    || Arc::new(RuleState::new(self.shards)),
                    |previous| Arc::clone(&previous.state),
                ),
            }),
        };
        Ok(rule)
    }

    /// Returns `rule` if `catalog` has all of its actions, sources and schemas.
    fn check_references(
        rule: Arc<ManagedRule>,
        catalog: &Catalog,
    ) -> Result<Arc<ManagedRule>, String> {
        let [_, actions, sources] = &catalog.bridges;
        let missing = |what: &str, known: &BTreeMap<String, Value>, name: &str| {
            (!known.contains_key(name))
                .then(|| format!("the rule needs the {what} `{name}`, which would not exist"))
        };
        let missing = (rule
            .bridge_actions()
            .find_map(|name| missing("action", actions, name)))
        .or_else(|| {
            rule.rule
                .inputs()
                .sources()
                .iter()
                .find_map(|name| missing("source", sources, name))
        })
        .or_else(|| {
            rule.rule
                .schemas()
                .iter()
                .find_map(|name| missing("schema", &catalog.schemas, name))
        });
        missing.map_or(Ok(rule), Err)
    }
}

impl Catalog {
    /// Compiles a statement and its jq programs, which blocks.
    pub(crate) fn compile(&self, id: &str, sql: &str) -> Result<Rule, Diagnostic> {
        let rule = Rule::compile(id, sql)?;
        if let Some(formats) = &self.options.formats {
            rule.check_jq(&**formats)?;
        }
        Ok(rule)
    }

    /// The IDs of the actions that `other` lacks.
    pub(crate) fn actions_not_in(&self, other: &Self) -> impl Iterator<Item = &str> {
        let all = self.plan.actions().map(|(id, _)| id);
        all.filter(|id| other.plan.written(Role::Action, id).is_none())
    }

    /// The IDs of the rules that `other` lacks.
    pub(crate) fn rules_not_in(&self, other: &Self) -> impl Iterator<Item = &String> {
        let mut others = other.rules.keys().peekable();
        self.rules.keys().filter(move |id| {
            while others.next_if(|it| it < id).is_some() {}
            others.next_if_eq(id).is_none()
        })
    }

    /// Whether applying it after `previous` would change nothing.
    pub(crate) fn is_equivalent(&self, previous: &Self) -> bool {
        let (own, other) = (&self.options, &previous.options);
        let same = |(own, other)| Arc::ptr_eq(own, other);
        self.rules.len() == previous.rules.len()
            && self.rules.values().zip(previous.rules.values()).all(same)
            && self.schemas == previous.schemas
            && self.dead_letter_limits == previous.dead_letter_limits
            && self.extensions.is_equivalent(&previous.extensions)
            // Bridges read their certificates and secrets again.
            && self.bridges.iter().chain(&previous.bridges).all(BTreeMap::is_empty)
            // `$SYS` events name the port of a listener even without rules.
            && own.listeners == other.listeners
            && own.topic_limits == other.topic_limits
            && (self.rules.is_empty() || own.sees_system == other.sees_system)
    }
}

/// The offset of the local time zone now.
pub(crate) fn utc_offset_s() -> i32 {
    let now = jiff::Timestamp::from_nanosecond(now_ns().into()).unwrap_or_default();
    jiff::tz::TimeZone::system().to_offset(now).seconds()
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use serde_json::json;

    use super::*;

    fn compile(rule: &Value, previous: &Catalog) -> Result<Catalog, String> {
        compile_all(&json!({"r": rule}), previous)
    }

    fn compile_all(rules: &Value, previous: &Catalog) -> Result<Catalog, String> {
        let variables = [("SKEIN__RULE_ENGINE__RULES".to_owned(), rules.to_string())];
        let config = broker_config::load(None, variables).unwrap().config;
        let compiler = Compiler {
            plugins: Plugins::new(&config, 1),
            node: "n".into(),
            shards: 1,
            variables: Variables::default(),
            jq: Arc::new(JqPool::new(Duration::from_secs(1))),
            schemas: SchemaCompiler::default(),
        };
        compiler.compile(&config, previous, SchemaOrigin::Change, None)
    }

    #[test]
    fn a_mistake_names_its_rule_and_its_cause() {
        let sql = "SELECT * FROM \"t\"";
        let republish =
            |args| json!({"sql": sql, "actions": [{"function": "republish", "args": args}]});
        for (rule, expected) in [
            (json!({}), "missing field `sql`"),
            (json!({"sql": sql, "action": []}), "unknown field `action`"),
            (json!({"sql": "SELECT FROM"}), "sql: line 1, column 8"),
            (
                json!({"sql": sql, "actions": ["http:a"]}),
                "needs the action `http:a`",
            ),
            (
                json!({"sql": "SELECT * FROM \"$bridges/mqtt:a\""}),
                "needs the source `mqtt:a`",
            ),
            (
                json!({"sql": "SELECT schema_decode('s', payload) AS x FROM \"t\""}),
                "needs the schema `s`",
            ),
            (
                json!({"sql": sql, "actions": [{"function": "print"}]}),
                "actions[0]: unknown function `print`",
            ),
            (
                json!({"sql": sql, "actions": vec![json!({"function": "console"}); 65]}),
                "at most 64",
            ),
            (republish(json!({})), "missing field `topic`"),
            (
                republish(json!({"topic": "a/#"})),
                "actions[0]: args: topic: ",
            ),
            (
                republish(json!({"topic": "a", "qos": 3})),
                "actions[0]: args: qos: ",
            ),
        ] {
            let error = compile(&rule, &Catalog::default()).err().unwrap();
            assert!(
                error.starts_with("`rule_engine.rules.r`: ") && error.contains(expected),
                "{error}"
            );
        }
    }

    #[test]
    fn added_and_removed_rules_are_found_and_the_others_are_shared() {
        let with = |ids: &[&str], previous: &Catalog| {
            let rule = |id: &&str| ((*id).to_owned(), json!({"sql": "SELECT * FROM \"t\""}));
            compile_all(&ids.iter().map(rule).collect(), previous).unwrap()
        };
        let first = with(&["a", "b", "c", "e", "g"], &Catalog::default());
        let second = with(&["c", "d", "e", "f"], &first);
        assert!(first.rules_not_in(&second).eq(["a", "b", "g"]));
        assert!(second.rules_not_in(&first).eq(["d", "f"]));
        for id in ["c", "e"] {
            assert!(Arc::ptr_eq(&first.rules[id], &second.rules[id]), "{id}");
        }
    }

    #[test]
    fn a_changed_rule_keeps_its_metrics_and_an_unchanged_one_is_not_compiled_again() {
        let rule = json!({"sql": "SELECT * FROM \"t\""});
        let first = compile(&rule, &Catalog::default()).unwrap();
        assert!(compile(&rule, &first).unwrap().is_equivalent(&first));
        let changed = compile(&json!({"sql": "SELECT qos FROM \"t\""}), &first).unwrap();
        assert!(!changed.is_equivalent(&first));
        assert!(Arc::ptr_eq(
            &changed.rules["r"].state,
            &first.rules["r"].state
        ));
    }
}
