//! The broker as bridges see it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use async_trait::async_trait;
use broker_connectors::{Buffer, Depth, Entry, Host, Outcome, Rejection, SourceMessage};
use shard_engine::{Discard, RuleCount, RuleEffects};
use shard_rules::{Republish, Scratch};
use store_model::{Append, UnixMillis};

use crate::buffer::Buffers;
use crate::dead_letters::{self, DeadLetters};
use crate::integration::{STOPPING, Shared};
use crate::worker::{Input, Stream, Worker};
use crate::{lock, now_ns, seed};

pub(crate) struct BridgeHost {
    /// Weak, because it owns the bridges.
    pub(crate) shared: Weak<Shared>,
    pub(crate) buffers: Arc<Buffers>,
    /// The idle worker of each source, which remembers its Sparkplug aliases.
    pub(crate) workers: Mutex<BTreeMap<String, Worker>>,
}

impl BridgeHost {
    fn shared(&self) -> Result<Arc<Shared>, String> {
        self.shared.upgrade().ok_or_else(|| STOPPING.to_owned())
    }
}

#[async_trait]
impl Host for BridgeHost {
    fn buffer(&self, action: &str) -> Arc<dyn Buffer> {
        self.buffers.queue(action)
    }

    async fn receive_entries(&self) {
        self.buffers.receive_offers().await;
    }

    async fn ingest(&self, source: &str, messages: Vec<SourceMessage>) -> Result<(), String> {
        let (shared, name) = (self.shared()?, Arc::<str>::from(source));
        let stream = Stream::Source(Arc::clone(&name));
        if !stream.has_reader(&shared.rule_sets.borrow().workers) {
            return Err("paused: no enabled rule reads this source".to_owned());
        }
        let worker = lock(&self.workers)
            .remove(source)
            .unwrap_or_else(|| Worker::new(stream));
        let inputs: Vec<_> = messages
            .into_iter()
            .map(|message| Input::Source(Arc::clone(&name), message))
            .collect();
        let worker = worker.run(&shared, inputs).await?;
        lock(&self.workers).insert(source.to_owned(), worker);
        Ok(())
    }

    async fn republish(&self, republish: &Republish, entry: &Entry) -> Result<(), String> {
        let (shared, mut effects) = (self.shared()?, RuleEffects::default());
        {
            let (catalog, mut scratch) = (shared.catalog(), Scratch::new(seed()));
            let environment = catalog.options.environment(now_ns());
            let output = scratch.restore(&entry.output, &environment);
            let message = output
                .and_then(|output| republish.render(&output))
                .map_err(|error| error.to_string())?;
            if message.topic.as_str().starts_with("$SYS/") {
                return Err("only the broker publishes below `$SYS/`".to_owned());
            }
            effects.republish_directly(&message);
        }
        if shared.deliver("", effects).await? {
            Ok(())
        } else {
            Err("the topic has no subscriber".to_owned())
        }
    }

    async fn append(&self, action: &str, entry: &Entry) -> Result<(), String> {
        let shared = self.shared()?;
        let target = shared
            .target(&shared.catalog(), action)
            .ok_or("the action is disabled")?;
        if target.level.bytes() >= target.bytes_max {
            target.level.count_dropped();
            return Err("its buffer is full".to_owned());
        }
        target.level.append(entry.output.len());
        let mut effects = RuleEffects::default();
        effects.appends.push(Append {
            action: target.name,
            order_key: entry.key,
            created: UnixMillis(entry.created_ms),
            rule: Arc::clone(&entry.rule),
            output: entry.output[..].into(),
        });
        shared.submit("", effects).await
    }

    async fn dead_letter(&self, action: &str, rejections: &[Rejection]) -> Result<(), String> {
        let letters = DeadLetters::of(&self.shared()?, action).ok_or("the action is deleted")?;
        letters.append(rejections).await
    }

    fn dead_letter_depth(&self, action: &str) -> Depth {
        self.buffers
            .queue(&dead_letters::buffer_name(action))
            .depth()
    }

    fn finished(&self, rule: &str, outcome: Outcome) {
        let count = match outcome {
            Outcome::Success => RuleCount::ActionSuccess,
            Outcome::Failed => RuleCount::ActionFailed,
        };
        if let Some(shared) = self.shared.upgrade()
            && let Some(rule) = shared.catalog.borrow().rules.get(rule)
        {
            rule.state.counters.add(usize::MAX, count);
        }
    }

    fn expired(&self, action: &str, count: u64) {
        if let Some(shared) = self.shared.upgrade() {
            shared.discard(Discard::RequestTtl, count, action);
        }
    }

    fn alarm(&self, name: &str, message: Option<String>) {
        if let Some(shared) = self.shared.upgrade()
            && let Some(broker) = shared.broker.get()
        {
            broker.set_alarm(name, message);
        }
    }
}
