//! Running one rule on the stored messages of a stream.

use std::sync::Arc;

use shard_engine::{Lineage, RuleAction, RuleEffects, RuleMode, RuleRunner};
use shard_rules::{Client, Event, Message};
use store_model::{StreamRecord, UnixMillis};
use tokio::time::Instant;

use crate::blocking;
use crate::integration::{RuleSets, Shared};
use crate::limits::WORKER_BATCH_TIME_MAX;
use crate::{Integration, now_ns, seed};

/// A rule that is ready to take stored messages.
#[derive(Clone)]
pub struct Replay {
    shared: Arc<Shared>,
    sets: RuleSets,
    /// The rule's number among those of the workers.
    number: u32,
}

impl core::fmt::Debug for Replay {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Replay").finish_non_exhaustive()
    }
}

impl Replay {
    /// `None` unless the rule selects from topics, and it and all of its actions are enabled.
    #[must_use]
    pub fn new(integration: &Integration, rule: &str) -> Option<Self> {
        let shared = Arc::clone(&integration.0);
        let sets = RuleSets::clone(&shared.rule_sets.borrow());
        let (number, entry) = (0..)
            .zip(sets.workers.entries())
            .find(|(_, it)| &*it.id == rule)?;
        let RuleMode::Inline(actions) = &entry.mode else {
            return None;
        };
        let is_disabled = actions
            .iter()
            .any(|it| matches!(it, RuleAction::Unavailable));
        let is_ready = !is_disabled && !entry.rule.inputs().topics().is_empty();
        is_ready.then_some(Self {
            shared,
            sets,
            number,
        })
    }

    /// Runs the rule on a prefix of `records`, and returns its length once the outputs are durable.
    /// It is 0 while an action's buffer is full.
    ///
    /// # Errors
    ///
    /// The broker is stopping.
    pub async fn run(&self, stream_id: u64, records: Vec<StreamRecord>) -> Result<usize, String> {
        let replay = self.clone();
        let (count, mut effects) =
            blocking(move || Ok(replay.evaluate(stream_id, &records))).await?;
        // Otherwise the entries would expire by the age of their messages.
        let now = UnixMillis((now_ns() / 1_000_000).cast_unsigned());
        for append in &mut effects.appends {
            append.created = now;
        }
        self.shared.submit("", effects).await?;
        Ok(count)
    }

    fn evaluate(&self, stream_id: u64, records: &[StreamRecord]) -> (usize, RuleEffects) {
        let (set, rules, lineage) = (&*self.sets.workers, [self.number], Lineage::root(true));
        let topics = set.entries()[self.number as usize].rule.inputs().topics();
        let (mut effects, started) = (RuleEffects::default(), Instant::now());
        let mut runner = RuleRunner::new(usize::MAX, seed());
        runner.skip_dead_letters();
        for (index, record) in records.iter().enumerate() {
            let stored = &record.message;
            if !topics.iter().any(|it| it.as_ref().matches(stored.topic())) {
                continue;
            }
            // Records of earlier releases have no provenance.
            let by_position = u128::from(stream_id) << 64 | u128::from(record.offset);
            let (id, username) = stored.provenance().names().unwrap_or_default();
            let message = Message {
                id: (**stored).as_ref().id().unwrap_or(by_position),
                topic: stored.topic().as_str(),
                payload: stored.payload(),
                qos: stored.qos(),
                retain: stored.retain(),
                dup: false,
                properties: stored.properties(),
                expiry_interval_s: None,
                received_at_ms: record.time.0.cast_signed(),
            };
            let event = Event::Publish {
                client: &Client {
                    id,
                    username,
                    ..Client::default()
                },
                message: &message,
            };
            runner.set_time(message.received_at_ms.saturating_mul(1_000_000));
            let full =
                runner.refusing_buffer((set, &rules[..]), &self.sets.shards, (&event, lineage), "");
            if full.is_some() {
                return (index, effects);
            }
            runner.run(set, &rules, (&event, message.topic), lineage, &mut effects);
            if effects.is_half_full() || started.elapsed() >= WORKER_BATCH_TIME_MAX {
                return (index + 1, effects);
            }
        }
        (records.len(), effects)
    }
}
