//! Running rules beside the shards: on sources, on alarms, and where they call `jq`.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use broker_connectors::{Buffer as _, Entry, SourceMessage};
use broker_control::Alarm;
use serde_json::Value;
use shard_engine::{Lineage, RuleEffects, RuleRunner, RuleSet};
use shard_rules::{Event, EventKind};

use crate::buffer::blocking;
use crate::integration::Shared;
use crate::limits::WORKER_BATCH_MAX;
use crate::{now_ns, seed};

/// The pause while an action's buffer is full, or the store can't be read.
const RETRY: Duration = Duration::from_millis(200);

/// What a worker runs rules on.
pub(crate) enum Input {
    Alarm(Alarm),
    /// An event that a shard recorded for one rule.
    Deferred(Entry),
    /// A message of the source with this name.
    Source(Arc<str>, SourceMessage),
}

impl Input {
    /// The numbers of the rules that select it.
    fn rules(&self, set: &RuleSet) -> Vec<u32> {
        let entry = |number: &u32| &set.entries()[*number as usize];
        match self {
            Self::Alarm(alarm) if alarm.until.is_none() => {
                set.selecting(EventKind::AlarmActivated).into()
            }
            Self::Alarm(_) => set.selecting(EventKind::AlarmDeactivated).into(),
            Self::Deferred(deferred) => {
                let numbered = (0..).zip(set.entries());
                numbered
                    .filter(|(_, entry)| entry.id == deferred.rule)
                    .map(|(number, _)| number)
                    .collect()
            }
            Self::Source(source, _) => {
                let selects = |number: &u32| {
                    entry(number)
                        .rule
                        .inputs()
                        .sources()
                        .iter()
                        .any(|name| **name == **source)
                };
                set.selecting(EventKind::Source)
                    .iter()
                    .copied()
                    .filter(selects)
                    .collect()
            }
        }
    }

    /// Calls `act` with its event, with what orders its outputs, and with its lineage.
    fn with_event(&self, act: impl FnOnce(&Event<'_>, &str, Lineage) -> bool) -> bool {
        match self {
            Self::Alarm(alarm) => {
                let details = serde_json::to_string(&alarm.details).unwrap_or_default();
                let columns = shard_rules::Alarm {
                    name: &alarm.name,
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
            Self::Deferred(entry) => {
                let (lineage, columns) = Lineage::split(&entry.output).unwrap_or_default();
                act(
                    &Event::Recorded { columns },
                    &entry.key.to_string(),
                    lineage,
                )
            }
            Self::Source(source, SourceMessage { payload, columns }) => {
                let topic = columns.get("topic").and_then(Value::as_str);
                let texts: Vec<_> = columns.values().map(Value::to_string).collect();
                let named = columns.keys().zip(&texts);
                let columns: Vec<_> = named.map(|(name, json)| (&**name, &**json)).collect();
                let now = now_ns().cast_unsigned();
                let event = Event::Source {
                    source,
                    id: u128::from(now / 1_000_000) << 80 | u128::from(now % 1_000_000) << 60,
                    payload,
                    columns: &columns,
                };
                act(&event, topic.unwrap_or_default(), Lineage::root(true))
            }
        }
    }
}

/// Runs rules on inputs in their order.
pub(crate) struct Worker {
    runner: RuleRunner,
    inputs: VecDeque<Input>,
}

impl Worker {
    pub(crate) fn new() -> Self {
        Self {
            runner: RuleRunner::new(usize::MAX, seed()),
            inputs: VecDeque::new(),
        }
    }

    /// Takes inputs until the effects should be submitted, or until one needs a full buffer.
    fn run_some(&mut self, set: &RuleSet) -> (RuleEffects, bool) {
        let mut effects = RuleEffects::default();
        for _ in 0..WORKER_BATCH_MAX {
            let Some(input) = self.inputs.front().filter(|_| !effects.is_half_full()) else {
                break;
            };
            let (rules, runner) = (input.rules(set), &mut self.runner);
            runner.set_time(now_ns());
            let is_taken = input.with_event(|event, order_by, lineage| {
                let is_taken = !(lineage.is_acknowledged && runner.is_refused(set, &rules, event));
                if is_taken {
                    runner.run(set, &rules, (event, order_by), lineage, &mut effects);
                }
                is_taken
            });
            if !is_taken {
                return (effects, true);
            }
            self.inputs.pop_front();
        }
        (effects, false)
    }

    /// Returns when the outputs of all `inputs` are durable. Those of one `stream` stay in order.
    pub(crate) async fn run(
        mut self,
        shared: &Shared,
        stream: &str,
        inputs: impl IntoIterator<Item = Input>,
    ) -> Result<Self, String> {
        self.inputs.extend(inputs);
        while !self.inputs.is_empty() {
            let set = shared.worker_set();
            let (effects, is_blocked);
            ((effects, is_blocked), self) =
                blocking(move || Ok((self.run_some(&set), self))).await?;
            shared.submit(stream, effects).await?;
            if is_blocked {
                tokio::time::sleep(RETRY).await;
            }
        }
        Ok(self)
    }
}

/// Runs one rule on the inputs that shards have recorded for it, until the broker stops.
pub(crate) async fn serve_deferred(shared: Arc<Shared>, buffer: String) {
    let (queue, mut worker) = (shared.buffers.queue(&buffer), Worker::new());
    loop {
        let Ok(entries) = queue.read(0, WORKER_BATCH_MAX, 16 << 20).await else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        let below = entries.last().map_or(0, |entry| entry.position + 1);
        match worker
            .run(&shared, &buffer, entries.into_iter().map(Input::Deferred))
            .await
        {
            Ok(idle) => worker = idle,
            Err(_) => return,
        }
        queue.release(below);
    }
}
