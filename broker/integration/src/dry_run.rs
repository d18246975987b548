//! Trying a statement without its actions: on a sample event, or beside a rule on live traffic.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::{Map, Value};
use shard_engine::{RuleCount, RuleCounters, RuleEntry, RuleMode};
use shard_rules::{Evaluation, Event, EventKind, Rule, Scratch};
use tokio::time::Instant;
use wire_message::TopicRef;

use crate::blocking;
use crate::limits::{DIFFERENCES_MAX, DRY_RUN_SAMPLES_MAX, DRY_RUNS_MAX};
use crate::{Catalog, Integration, ManagedRule, lock, now_ns, seed};

/// Why a test has no output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TestError {
    /// The statement or the context is invalid, or the evaluation failed.
    Invalid(String),
    /// `FROM` or `WHERE` does not match, or `FOREACH` gives no output.
    NoMatch,
}

/// The outputs of a statement for one input, or its error.
type Outcome = Result<Vec<Value>, String>;

/// An input for which two statements have different results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Its columns.
    pub input: Value,
    /// The result of the rule as it is.
    pub current: Outcome,
    /// The result of the changed statement.
    pub changed: Outcome,
}

/// The result of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DryRun {
    /// Inputs that either statement selected.
    pub inputs: u64,
    /// Those that were compared.
    pub compared: u64,
    /// Those with different results.
    pub different: u64,
    /// The first of them.
    pub differences: Vec<Difference>,
}

/// The dry runs under way, by the ID of the hidden rule that samples their inputs.
#[derive(Debug, Default)]
pub(crate) struct DryRuns {
    running: Mutex<BTreeMap<Arc<str>, ActiveDryRun>>,
    started: AtomicU64,
}

#[derive(Debug)]
struct ActiveDryRun {
    sampler: RuleEntry,
    samples: Vec<Box<[u8]>>,
}

impl DryRuns {
    pub(crate) fn samplers(&self) -> Vec<RuleEntry> {
        lock(&self.running)
            .values()
            .map(|run| run.sampler.clone())
            .collect()
    }

    pub(crate) fn add_sample(&self, id: &str, event: Box<[u8]>) {
        if let Some(run) = lock(&self.running).get_mut(id)
            && run.samples.len() < DRY_RUN_SAMPLES_MAX
        {
            run.samples.push(event);
        }
    }

    /// Adds a hidden rule that selects the inputs of both statements.
    fn start(&self, statements: [&Rule; 2]) -> Result<Arc<str>, String> {
        let items = statements.iter().flat_map(|rule| rule.inputs().items());
        let items: Vec<_> = items
            .map(|item| format!("'{}'", item.replace('\'', "''")))
            .collect();
        let id: Arc<str> =
            format!("$dry_run_{}", self.started.fetch_add(1, Ordering::Relaxed)).into();
        let rule = Rule::compile(&id, &format!("SELECT event FROM {}", items.join(",")));
        let sampler = RuleEntry {
            id: Arc::clone(&id),
            rule: Arc::new(rule.map_err(|error| error.to_string())?),
            mode: RuleMode::Sampled,
            counters: Arc::new(RuleCounters::new(1)),
            dead_letters: None,
        };
        let mut running = lock(&self.running);
        if running.len() >= DRY_RUNS_MAX {
            return Err(format!(
                "{DRY_RUNS_MAX} dry runs are under way; try again later"
            ));
        }
        running.insert(
            Arc::clone(&id),
            ActiveDryRun {
                sampler,
                samples: Vec::new(),
            },
        );
        Ok(id)
    }
}

fn outputs(evaluation: &mut Evaluation<'_>, rule: &Rule) -> Outcome {
    let outputs = evaluation.run(rule).map_err(|error| error.to_string())?;
    let json = outputs.map(|output| output.to_json().map_err(|error| error.to_string()));
    json.map(|json| serde_json::from_slice(json?).map_err(|error| error.to_string()))
        .collect()
}

/// Whether the `FROM` clause of `rule` selects an event with these columns.
fn selects(rule: &Rule, kind: EventKind, columns: &Value) -> bool {
    let (inputs, text) = (rule.inputs(), |name: &str| {
        columns[name].as_str().unwrap_or_default()
    });
    if kind == EventKind::Publish {
        return TopicRef::new(text("topic")).is_ok_and(|topic| inputs.matches(topic));
    }
    let source = text("event")
        .strip_prefix("$bridges/")
        .filter(|_| kind == EventKind::Source);
    inputs.events().contains(kind)
        && source.is_none_or(|source| inputs.sources().iter().any(|name| name == source))
}

impl Catalog {
    /// Runs `sql` on an event whose kind is `context.event_type` and whose columns are the other members. It blocks.
    ///
    /// Gives the output of `SELECT`, or the array of the outputs of `FOREACH`.
    ///
    /// # Errors
    ///
    /// [`TestError`].
    pub fn test(&self, sql: &str, context: Map<String, Value>) -> Result<Value, TestError> {
        self.with_sample(sql, context, |evaluation, rule| {
            let mut outputs = outputs(evaluation, rule).map_err(TestError::Invalid)?;
            if rule.is_foreach() && !outputs.is_empty() {
                Ok(outputs.into())
            } else {
                outputs.pop().ok_or(TestError::NoMatch)
            }
        })
    }

    /// Calls `run` with the event that `context` describes, if the `FROM` clause of `sql` selects it.
    pub(crate) fn with_sample<T>(
        &self,
        sql: &str,
        mut context: Map<String, Value>,
        run: impl FnOnce(&mut Evaluation<'_>, &Rule) -> Result<T, TestError>,
    ) -> Result<T, TestError> {
        let rule = self
            .compile("test", sql)
            .map_err(|error| TestError::Invalid(error.to_string()))?;
        let event_type = context.remove("event_type").unwrap_or_default();
        let name = |kind: &EventKind| kind.name().replace('.', "_");
        let mut kinds = EventKind::ALL.iter();
        let is_source = event_type
            .as_str()
            .is_some_and(|name| name.starts_with("$bridges/"));
        let Some(&kind) =
            kinds.find(|kind| event_type == name(kind) || is_source && **kind == EventKind::Source)
        else {
            let names: Vec<_> = EventKind::ALL.iter().map(name).collect();
            return Err(TestError::Invalid(format!(
                "context.event_type must be one of {}",
                names.join(", ")
            )));
        };
        if is_source {
            context.insert("event".to_owned(), event_type);
        }
        let given = Value::Object(context);
        let columns = given.to_string();
        let event = Event::Simulated {
            kind,
            columns: columns.as_bytes(),
        };
        let (mut scratch, environment) = (Scratch::new(seed()), self.options.environment(now_ns()));
        let mut evaluation = scratch.begin(&event, &environment);
        let sample = if kind == EventKind::Publish {
            columns_of(&mut evaluation)
        } else {
            given
        };
        if !selects(&rule, kind, &sample) {
            return Err(TestError::NoMatch);
        }
        run(&mut evaluation, &rule)
    }

    /// Compares the results of two statements until `deadline`.
    fn compare(&self, statements: [&Rule; 2], samples: &[Box<[u8]>], deadline: Instant) -> DryRun {
        let mut result = DryRun::default();
        for columns in samples.iter().take_while(|_| Instant::now() < deadline) {
            let (event, environment) = (
                Event::Recorded { columns },
                self.options.environment(now_ns()),
            );
            // The same time and the same random numbers for both.
            let [(input, current), (_, changed)] = statements.map(|rule| {
                let mut scratch = Scratch::new([1; 32]);
                let mut evaluation = scratch.begin(&event, &environment);
                let input = columns_of(&mut evaluation);
                let is_selected = selects(rule, event.kind(), &input);
                (
                    input,
                    if is_selected {
                        outputs(&mut evaluation, rule)
                    } else {
                        Ok(Vec::new())
                    },
                )
            });
            result.compared += 1;
            if current != changed {
                result.different += 1;
                if result.differences.len() < DIFFERENCES_MAX {
                    result.differences.push(Difference {
                        input,
                        current,
                        changed,
                    });
                }
            }
        }
        result
    }
}

fn columns_of(evaluation: &mut Evaluation<'_>) -> Value {
    serde_json::from_slice(evaluation.columns_json().unwrap_or_default()).unwrap_or_default()
}

impl Integration {
    /// Samples this node's traffic for `span`, and compares the outputs of `rule` and `sql`. Not cancel-safe.
    ///
    /// # Errors
    ///
    /// The statement is invalid, or too many dry runs are under way.
    pub async fn dry_run(
        &self,
        rule: Arc<ManagedRule>,
        sql: String,
        span: Duration,
    ) -> Result<DryRun, String> {
        let (catalog, id) = (self.catalog(), Arc::clone(&rule.id));
        let changed = blocking(move || {
            catalog
                .compile(&id, &sql)
                .map_err(|error| format!("sql: {error}"))
        })
        .await?;
        let shared = &self.0;
        let id = shared.dry_runs.start([&rule.rule, &changed])?;
        shared.distribute().await;
        tokio::time::sleep(span).await;
        let run = lock(&shared.dry_runs.running).remove(&id);
        shared.distribute().await;
        let (run, catalog) = (run.ok_or("the dry run has ended")?, self.catalog());
        blocking(move || {
            Ok(DryRun {
                inputs: run.sampler.counters.total(RuleCount::Passed),
                ..catalog.compare([&rule.rule, &changed], &run.samples, Instant::now() + span)
            })
        })
        .await
    }
}
