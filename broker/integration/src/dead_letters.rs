//! Dead-letter queues: the outputs that actions could not deliver.
//!
//! A queue is a buffer named `$dead:<action>` that nothing consumes, so the store and its archives need no format for it.
//! Messages leave from its start only: they are replayed, purged, or dropped at a bound.

mod record;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use broker_connectors::{Buffer as _, BufferPolicy, Entry, Rejection};
use shard_engine::{BufferLevel, Discard, RuleEffects};
use store_model::{Append, UnixMillis};
use tokio::time::{sleep, timeout};

pub use self::record::DeadLetter;
use crate::buffer::{DEAD_LETTER_PREFIX, Queue};
use crate::integration::Shared;
use crate::limits::{DEAD_LETTER_READ_BYTES_MAX, DEAD_LETTER_READ_MAX};
use crate::{Integration, lock, now_ns};

/// How often ages are checked and alarms updated.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a read waits for a message that is counted and not yet written.
const WRITE_WAIT: Duration = Duration::from_secs(2);

/// The state that the queues of a node share.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    /// Held from reading the start of a queue until removing it.
    exclusive: tokio::sync::Mutex<()>,
    /// By action, the messages dropped since an operator last replayed or purged its queue.
    dropped: Mutex<BTreeMap<String, u64>>,
}

/// The dead-letter queue of one action on this node.
#[derive(Clone)]
pub struct DeadLetters {
    shared: Arc<Shared>,
    action: String,
    policy: BufferPolicy,
    queue: Arc<Queue>,
}

/// The name of the buffer that holds the dead letters of `action`.
pub(crate) fn buffer_name(action: &str) -> String {
    format!("{DEAD_LETTER_PREFIX}{action}")
}

impl Integration {
    /// The dead-letter queue of `action`, if there is such an action.
    #[must_use]
    pub fn dead_letters(&self, action: &str) -> Option<DeadLetters> {
        DeadLetters::of(&self.0, action)
    }
}

impl DeadLetters {
    pub(crate) fn of(shared: &Arc<Shared>, action: &str) -> Option<Self> {
        let catalog = shared.catalog();
        let (_, policy) = catalog.plan.actions().find(|(name, _)| *name == action)?;
        Some(Self::new(shared, action, policy))
    }

    fn new(shared: &Arc<Shared>, action: &str, policy: BufferPolicy) -> Self {
        Self {
            shared: Arc::clone(shared),
            action: action.to_owned(),
            policy,
            queue: shared.buffers.queue(&buffer_name(action)),
        }
    }

    /// The number of messages.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.queue.depth().entries
    }

    /// Whether the action takes messages, which a replay needs.
    #[must_use]
    pub const fn is_action_enabled(&self) -> bool {
        self.policy.enable
    }

    /// Some messages from the ID `from` on, the oldest first. None: the queue ends there.
    ///
    /// # Errors
    ///
    /// Why the store can't be read.
    pub async fn read(&self, from: u64) -> Result<Vec<DeadLetter>, String> {
        let entries = self
            .queue
            .peek(from, DEAD_LETTER_READ_MAX, DEAD_LETTER_READ_BYTES_MAX);
        Ok(entries.await?.iter().map(DeadLetter::decode).collect())
    }

    /// Moves the messages to the end of the action's buffer, and returns how many.
    ///
    /// It stops when that is half full, to leave room for new messages.
    ///
    /// # Errors
    ///
    /// The action is disabled, or the store can't be used. Some messages may have been moved.
    pub async fn replay(&self) -> Result<u64, String> {
        let (shared, total, mut moved) = (&self.shared, self.count(), 0);
        let target = shared.target(&shared.catalog(), &self.action);
        let target = target.ok_or("the action is disabled")?;
        lock(&shared.removals.dropped).remove(&self.action);
        // Messages that are rejected again come after the first `total`.
        while moved < total {
            let _guard = shared.removals.exclusive.lock().await;
            let (mut effects, mut below) = (RuleEffects::default(), None);
            for entry in self.oldest(DEAD_LETTER_READ_MAX).await? {
                if moved == total || target.level.bytes() >= target.bytes_max / 2 {
                    break;
                }
                let letter = DeadLetter::decode(&entry);
                // Targets may derive a timestamp from this, but `request_ttl` must start again.
                let created = self
                    .policy
                    .request_ttl
                    .map_or(letter.created_ms, |_| now_ms());
                target.level.append(letter.output.len());
                effects.appends.push(Append {
                    action: Arc::clone(&target.name),
                    order_key: entry.key,
                    created: UnixMillis(created),
                    rule: letter.rule,
                    output: letter.output[..].into(),
                });
                (moved, below) = (moved + 1, Some(entry.position + 1));
            }
            let Some(below) = below else { break };
            shared.submit("", effects).await?;
            self.queue.release(below);
        }
        Ok(moved)
    }

    /// Deletes the messages, and returns how many.
    ///
    /// # Errors
    ///
    /// Why the store can't be read. Some messages may have been deleted.
    pub async fn purge(&self) -> Result<u64, String> {
        lock(&self.shared.removals.dropped).remove(&self.action);
        let total = self.count();
        self.remove_while(Discard::Purged, |_, removed, _| removed < total)
            .await
    }

    /// Appends messages, and returns when they are durable.
    pub(crate) async fn append(&self, rejections: &[Rejection]) -> Result<(), String> {
        let mut effects = RuleEffects::default();
        for rejection in rejections {
            let output = record::encode(rejection);
            self.queue.level.append(output.len());
            effects.appends.push(Append {
                action: Arc::clone(&self.queue.name),
                order_key: rejection.entry.key,
                created: UnixMillis(now_ms()),
                rule: Arc::clone(&rejection.entry.rule),
                output,
            });
        }
        self.shared.submit("", effects).await?;
        if self.queue.depth().bytes > self.policy.max_dead_letter_bytes {
            self.trim().await;
        }
        Ok(())
    }

    /// Drops the oldest messages until the queue is within its bounds.
    async fn trim(&self) {
        let (policy, now) = (self.policy, now_ms());
        let is_due = |entry: &Entry, _, bytes| {
            let age = Duration::from_millis(now.saturating_sub(entry.created_ms));
            bytes > policy.max_dead_letter_bytes
                || policy.dead_letter_ttl.is_some_and(|it| age > it)
        };
        // The store reports its own failure, and the next check tries again.
        if let Ok(count @ 1..) = self.remove_while(Discard::DeadLetterLimit, is_due).await {
            (0..count).for_each(|_| self.queue.level.count_dropped());
            let mut dropped = lock(&self.shared.removals.dropped);
            *dropped.entry(self.action.clone()).or_default() += count;
        }
    }

    /// Removes the oldest message while `is_due`, which also gets how many are removed and the size of the rest.
    async fn remove_while(
        &self,
        reason: Discard,
        is_due: impl Fn(&Entry, u64, u64) -> bool,
    ) -> Result<u64, String> {
        let (mut removed, mut count) = (0, 1);
        loop {
            let _guard = self.shared.removals.exclusive.lock().await;
            let entries = self.oldest(count).await?;
            let (mut bytes, mut below) = (self.queue.depth().bytes, None);
            let removed_before = removed;
            for entry in &entries {
                if !is_due(entry, removed, bytes) {
                    break;
                }
                bytes = bytes.saturating_sub(BufferLevel::cost(entry.output.len()));
                (removed, below) = (removed + 1, Some(entry.position + 1));
            }
            let Some(below) = below else {
                return Ok(removed);
            };
            self.queue.release(below);
            self.shared
                .discard(reason, removed - removed_before, &self.action);
            count = (count * 2).min(DEAD_LETTER_READ_MAX);
        }
    }

    async fn oldest(&self, count: usize) -> Result<Vec<Entry>, String> {
        if self.count() == 0 {
            return Ok(Vec::new());
        }
        let read = self.queue.read(0, count, DEAD_LETTER_READ_BYTES_MAX);
        timeout(WRITE_WAIT, read).await.unwrap_or(Ok(Vec::new()))
    }

    fn alarm(&self) -> Option<String> {
        let dropped = lock(&self.shared.removals.dropped)
            .get(&self.action)
            .copied();
        let is_full = self.queue.depth().bytes >= self.policy.max_dead_letter_bytes / 10 * 8;
        let problem =
            dropped.map(|count| format!("dropped messages at its size or age limit: {count}"));
        let problem = problem.or_else(|| is_full.then(|| "is nearly full".to_owned()));
        let count = self.count();
        let problem = problem.or_else(|| (count > 0).then(|| format!("has messages: {count}")))?;
        Some(format!(
            "The dead-letter queue of {} {problem}",
            self.action
        ))
    }
}

impl core::fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DeadLetters").finish_non_exhaustive()
    }
}

/// Keeps all queues within their bounds, and their alarms current. Sleeps while there are no actions.
pub(crate) async fn enforce_bounds(shared: Arc<Shared>) {
    let mut catalogs = shared.catalog.subscribe();
    let mut raised = BTreeSet::new();
    loop {
        if raised.is_empty() {
            _ = catalogs
                .wait_for(|it| it.plan.actions().next().is_some())
                .await;
        }
        sleep(CHECK_INTERVAL).await;
        let (catalog, mut alarms) = (shared.catalog(), BTreeMap::new());
        let actions: Vec<_> = catalog.plan.actions().collect();
        lock(&shared.removals.dropped).retain(|name, _| actions.iter().any(|it| it.0 == name));
        for (action, policy) in actions {
            let letters = DeadLetters::new(&shared, action, policy);
            letters.trim().await;
            alarms.extend(
                letters
                    .alarm()
                    .map(|it| (format!("dead_letters:{action}"), it)),
            );
        }
        let Some(broker) = shared.broker.get() else {
            continue;
        };
        for name in core::mem::replace(&mut raised, alarms.keys().cloned().collect()) {
            if !raised.contains(&name) {
                broker.set_alarm(&name, None);
            }
        }
        for (name, message) in alarms {
            broker.set_alarm(&name, Some(message));
        }
    }
}

fn now_ms() -> u64 {
    now_ns().cast_unsigned() / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::buffer_name;
    use crate::integration::deferred_buffer;

    /// These names are part of the keys in stores and archives.
    #[test]
    fn reserved_buffers_keep_their_stored_names() {
        assert_eq!(buffer_name("http:a"), "$dead:http:a");
        assert_eq!(deferred_buffer("r"), "$rule:r");
    }
}
