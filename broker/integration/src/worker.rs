//! Running rules outside the shards: on sources, on alarms, on audit entries, on their dead letters, and where they call `jq`.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use broker_connectors::{Buffer as _, Entry, SourceMessage};
use broker_control::Alarm;
use serde_json::Value;
use shard_engine::{
    BufferTarget, DeadLetterRecord, FailedInput, Lineage, RuleAction, RuleEffects, RuleMode,
    RuleRunner, RuleSet,
};
use shard_rules::{Event, EventKind};
use tokio::time::Instant;

use crate::blocking;
use crate::integration::{RuleSets, STOPPING, Shared, deferred_buffer};
use crate::limits::{WORKER_BATCH_MAX, WORKER_BATCH_TIME_MAX};
use crate::{now_ns, seed};

/// The pause while an action's buffer is full, or the store can't be read.
const RETRY: Duration = Duration::from_millis(200);

/// The input of a worker.
pub(crate) enum Input {
    Alarm(Alarm),
    /// An entry of the audit log, as JSON.
    Audit(String),
    /// An event on which one rule has failed.
    DeadLetter(Entry),
    /// An event that a shard recorded for one rule.
    Deferred(Entry),
    /// A message of the source with this name.
    Source(Arc<str>, SourceMessage),
}

impl Input {
    /// The numbers of the rules that select it.
    fn rules(&self, set: &RuleSet) -> Vec<u32> {
        match self {
            Self::Alarm(alarm) if alarm.until.is_none() => {
                set.selecting(EventKind::AlarmActivated).into()
            }
            Self::Alarm(_) => set.selecting(EventKind::AlarmDeactivated).into(),
            Self::Audit(_) => set.selecting(EventKind::Audit).into(),
            Self::DeadLetter(recorded) | Self::Deferred(recorded) => {
                let numbered = (0..).zip(set.entries());
                numbered
                    .filter(|(_, entry)| entry.id == recorded.rule)
                    .map(|(number, _)| number)
                    .collect()
            }
            Self::Source(source, _) => readers(set, source).collect(),
        }
    }

    /// The content of a dead letter, which its queue has validated.
    fn failed(&self) -> Option<FailedInput<'_>> {
        let Self::DeadLetter(entry) = self else {
            return None;
        };
        FailedInput::decode(DeadLetterRecord::decode(&entry.output)?.content)
    }

    /// Calls `act` with its event, the ordering key of its outputs, and the chain of rules that caused it.
    fn with_event(&self, act: impl FnOnce(&Event<'_>, &str, Lineage) -> bool) -> bool {
        match self {
            Self::Alarm(alarm) => {
                let details = serde_json::to_string(&alarm.details).unwrap_or_default();
                let columns = shard_rules::Alarm {
                    name: &alarm.name,
                    severity: alarm.severity().name(),
                    message: &alarm.message,
                    details: &details,
                    activated_at_us: alarm.since.cast_signed() * 1000,
                };
                let event = if alarm.until.is_none() {
                    Event::AlarmActivated(&columns)
                } else {
                    Event::AlarmDeactivated(&columns)
                };
                act(&event, "", Lineage::default())
            }
            Self::Audit(details) => act(&Event::Audit { details }, "", Lineage::default()),
            Self::DeadLetter(entry) => {
                let FailedInput { lineage, event, .. } = self.failed().unwrap_or_default();
                let event = Event::Recorded { columns: event };
                act(&event, &entry.key.to_string(), lineage)
            }
            Self::Deferred(entry) => {
                let (lineage, columns) = Lineage::split(&entry.output).unwrap_or_default();
                act(
                    &Event::Recorded { columns },
                    &entry.key.to_string(),
                    lineage,
                )
            }
            Self::Source(
                source,
                SourceMessage {
                    payload,
                    properties,
                    columns,
                },
            ) => {
                let topic = columns.get("topic").and_then(Value::as_str);
                let texts: Vec<_> = columns.values().map(Value::to_string).collect();
                let named = columns.keys().zip(&texts);
                let columns: Vec<_> = named.map(|(name, json)| (&**name, &**json)).collect();
                let now = now_ns().cast_unsigned();
                let event = Event::Source {
                    source,
                    id: u128::from(now / 1_000_000) << 80 | u128::from(now % 1_000_000) << 60,
                    payload,
                    properties,
                    columns: &columns,
                };
                act(&event, topic.unwrap_or_default(), Lineage::root(true))
            }
        }
    }
}

/// Where the inputs of a worker come from.
#[derive(Clone)]
pub(crate) enum Stream {
    Alarms,
    Audit,
    /// The buffer or the dead letters of the rule with this ID.
    Rule(Arc<str>),
    Source(Arc<str>),
}

impl Stream {
    /// Whether an enabled rule takes its inputs. Otherwise they wait.
    pub(crate) fn has_reader(&self, set: &RuleSet) -> bool {
        match self {
            Self::Alarms | Self::Audit => true,
            Self::Rule(id) => set.entries().iter().any(|entry| entry.id == *id),
            Self::Source(source) => readers(set, source)
                .any(|number| !matches!(set.entries()[number as usize].mode, RuleMode::Sampled)),
        }
    }

    /// The name of its buffer or source.
    fn name(&self) -> String {
        match self {
            Self::Alarms | Self::Audit => String::new(),
            Self::Rule(id) => deferred_buffer(id),
            Self::Source(source) => source.to_string(),
        }
    }
}

/// The numbers of the rules that select from `source`.
fn readers<'a>(set: &'a RuleSet, source: &'a str) -> impl Iterator<Item = u32> + 'a {
    let numbers = set.selecting(EventKind::Source).iter().copied();
    numbers.filter(move |number| {
        let inputs = set.entries()[*number as usize].rule.inputs();
        inputs.sources().iter().any(|name| name == source)
    })
}

/// Runs rules on the inputs of one stream, in their order.
pub(crate) struct Worker {
    stream: Stream,
    runner: RuleRunner,
    inputs: VecDeque<Input>,
}

impl Worker {
    pub(crate) fn new(stream: Stream) -> Self {
        Self {
            stream,
            runner: RuleRunner::new(usize::MAX, seed()),
            inputs: VecDeque::new(),
        }
    }

    /// Takes inputs until the effects should be submitted, or until one is blocked by a full buffer (`true`).
    fn run_some(&mut self, sets: &RuleSets) -> (RuleEffects, bool) {
        let (mut effects, started) = (RuleEffects::default(), Instant::now());
        // An alarm may be about the loss of the majority that replication needs.
        effects.is_node_local = matches!(self.stream, Stream::Alarms);
        // A rule that republishes to itself must not wait for the buffer that it empties.
        let own = match &self.stream {
            Stream::Rule(id) => deferred_buffer(id),
            Stream::Alarms | Stream::Audit | Stream::Source(_) => String::new(),
        };
        let set = &*sets.workers;
        for _ in 0..WORKER_BATCH_MAX {
            let Some(input) = self.inputs.front() else {
                break;
            };
            let (rules, runner) = (input.rules(set), &mut self.runner);
            let replayed = input.failed().map(|it| it.progress);
            let mut buffers = rules
                .iter()
                .flat_map(|it| set.entries()[*it as usize].buffers());
            if replayed.is_some() && buffers.any(BufferTarget::is_half_full) {
                return (effects, true);
            }
            runner.set_replayed(replayed);
            runner.set_time(now_ns());
            let is_taken = input.with_event(|event, order_by, lineage| {
                let is_refused = lineage.is_acknowledged
                    && runner
                        .refusing_buffer((set, &rules), &sets.shards, (event, lineage), &own)
                        .is_some();
                if !is_refused {
                    runner.run(set, &rules, (event, order_by), lineage, &mut effects);
                }
                !is_refused
            });
            if !is_taken {
                return (effects, true);
            }
            self.inputs.pop_front();
            if effects.is_half_full() || started.elapsed() >= WORKER_BATCH_TIME_MAX {
                break;
            }
        }
        (effects, false)
    }

    /// Runs some of the inputs once a rule reads them, and returns when their outputs are durable.
    async fn step(self, shared: &Shared) -> Result<Self, String> {
        let mut changes = shared.rule_sets.subscribe();
        let read = changes.wait_for(|sets| self.stream.has_reader(&sets.workers));
        let sets = RuleSets::clone(&*read.await.map_err(|_| STOPPING)?);
        let (worker, is_blocked) = self.run_once(shared, sets).await?;
        if is_blocked {
            tokio::time::sleep(RETRY).await;
        }
        Ok(worker)
    }

    /// Runs [`Self::run_some`] on a thread that may block, and returns when the outputs are durable.
    async fn run_once(mut self, shared: &Shared, sets: RuleSets) -> Result<(Self, bool), String> {
        let broker = shared.broker.get();
        self.runner
            .set_lenient(broker.is_some_and(broker_control::BrokerHandle::is_emqx_compatible));
        let (effects, is_blocked);
        ((effects, is_blocked), self) = blocking(move || Ok((self.run_some(&sets), self))).await?;
        shared.submit(&self.stream.name(), effects).await?;
        Ok((self, is_blocked))
    }

    /// Returns when the outputs of all `inputs` are durable.
    pub(crate) async fn run(
        mut self,
        shared: &Shared,
        inputs: impl IntoIterator<Item = Input>,
    ) -> Result<Self, String> {
        self.inputs.extend(inputs);
        while !self.inputs.is_empty() {
            self = self.step(shared).await?;
        }
        Ok(self)
    }
}

/// Checks that a rule and its actions are enabled. A replay would otherwise drop its dead letters.
pub(crate) fn check_replay(set: &RuleSet, rule: &str) -> Result<(), String> {
    let entry = set.entries().iter().find(|it| *it.id == *rule);
    if let RuleMode::Inline(actions) = &entry.ok_or("the rule is disabled")?.mode
        && actions
            .iter()
            .any(|it| matches!(it, RuleAction::Unavailable))
    {
        return Err("an action of the rule is disabled".to_owned());
    }
    Ok(())
}

/// Runs a rule on the first of its dead `letters`, and returns how many once the outputs are durable. It does not wait for room.
pub(crate) async fn replay(
    shared: &Shared,
    rule: &str,
    letters: &[Entry],
) -> Result<usize, String> {
    let sets = RuleSets::clone(&shared.rule_sets.borrow());
    check_replay(&sets.workers, rule)?;
    let mut worker = Worker::new(Stream::Rule(rule.into()));
    worker
        .inputs
        .extend(letters.iter().cloned().map(Input::DeadLetter));
    let (worker, _) = worker.run_once(shared, sets).await?;
    Ok(letters.len() - worker.inputs.len())
}

/// Runs one rule on the inputs that shards have recorded for it, until the broker stops.
pub(crate) async fn serve_deferred(shared: Arc<Shared>, rule: Arc<str>) {
    let queue = shared.buffers.queue(&deferred_buffer(&rule));
    let mut worker = Worker::new(Stream::Rule(rule));
    loop {
        let Ok(entries) = queue.read(0, WORKER_BATCH_MAX, 16 << 20).await else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        let positions: Vec<_> = entries.iter().map(|entry| entry.position).collect();
        worker
            .inputs
            .extend(entries.into_iter().map(Input::Deferred));
        while !worker.inputs.is_empty() {
            match worker.step(&shared).await {
                Ok(idle) => worker = idle,
                Err(_) => return,
            }
            if let Some(last) = positions.iter().rev().nth(worker.inputs.len()) {
                queue.release(last + 1);
            }
        }
    }
}
