//! Dead-letter queues: the outputs that actions could not deliver, and the inputs on which rules failed.
//!
//! A queue is a buffer named `$dead:<action>` or `$dead:rule:<id>` that nothing consumes, so the store and its archives need no
//! format for it. Messages leave from its start only: they are replayed, purged, or dropped at a bound.

mod record;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use broker_connectors::{Buffer as _, BufferPolicy, Depth, Entry, Rejection};
use shard_engine::limits::PRESSURED_STREAM_BYTES_MAX;
use shard_engine::{BufferLevel, BufferTarget, Discard, RuleEffects};
use store_model::{Append, DiskPressure, UnixMillis};
use tokio::time::{sleep, timeout};

pub use self::record::DeadLetter;
use crate::buffer::{DEAD_LETTER_PREFIX, Queue, RULE_OWNER_PREFIX};
use crate::integration::Shared;
use crate::limits::{
    DEAD_LETTER_OVERSHOOT_BYTES_MIN, DEAD_LETTER_READ_BYTES_MAX, DEAD_LETTER_READ_MAX,
};
use crate::{Catalog, Integration, ManagedRule, blocking, lock, now_ns, worker};

/// How often ages are checked and alarms updated.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a read waits for a message that is counted and not yet written.
const WRITE_WAIT: Duration = Duration::from_secs(2);

/// The state that the queues of a node share.
#[derive(Debug, Default)]
pub(crate) struct Removals {
    /// Held from reading the start of a queue until removing it.
    exclusive: tokio::sync::Mutex<()>,
    /// By owner, the messages dropped since an operator last replayed or purged its queue.
    dropped: Mutex<BTreeMap<String, u64>>,
}

/// The bounds of one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) bytes_max: u64,
    pub(crate) age_max: Option<Duration>,
}

impl Limits {
    /// The bounds of an action's dead-letter queue.
    pub(crate) const fn of_action(policy: &BufferPolicy) -> Self {
        Self {
            bytes_max: policy.max_dead_letter_bytes,
            age_max: policy.dead_letter_ttl,
        }
    }

    /// Whether either bound is lower than that of `other`.
    pub(crate) fn is_below(self, other: Self) -> bool {
        let age = |it: Self| it.age_max.unwrap_or(Duration::MAX);
        self.bytes_max < other.bytes_max || age(self) < age(other)
    }

    /// Whether a queue of this size must drop its oldest message, which has this age.
    pub(crate) fn are_exceeded(self, bytes: u64, age: Duration) -> bool {
        bytes > self.bytes_max || self.age_max.is_some_and(|it| age > it)
    }
}

/// The dead-letter queue of one action or rule on this node.
#[derive(Clone)]
pub struct DeadLetters {
    shared: Arc<Shared>,
    /// The action as `type:name`, or `rule:<id>`.
    owner: String,
    limits: Limits,
    queue: Arc<Queue>,
}

/// The name of the buffer that holds the dead letters of `owner`.
pub(crate) fn buffer_name(owner: &str) -> String {
    format!("{DEAD_LETTER_PREFIX}{owner}")
}

/// The name of the buffer that holds the dead letters of a rule.
pub(crate) fn rule_buffer_name(id: &str) -> String {
    format!("{DEAD_LETTER_PREFIX}{RULE_OWNER_PREFIX}{id}")
}

impl Integration {
    /// The dead-letter queue of `action`, if there is such an action.
    #[must_use]
    pub fn dead_letters(&self, action: &str) -> Option<DeadLetters> {
        DeadLetters::of(&self.0, action).filter(|it| it.rule().is_none())
    }

    /// The dead-letter queue of a rule, if there is such a rule.
    #[must_use]
    pub fn rule_dead_letters(&self, id: &str) -> Option<DeadLetters> {
        DeadLetters::of(&self.0, &format!("{RULE_OWNER_PREFIX}{id}"))
    }

    /// The size and totals of a rule's dead-letter queue.
    #[must_use]
    pub fn rule_dead_letter_depth(&self, id: &str) -> Depth {
        let queue = self.0.buffers.existing(&rule_buffer_name(id));
        queue.map_or_default(|it| it.depth())
    }
}

impl Shared {
    /// Where the shards and the workers append the dead letters of a rule.
    pub(crate) fn dead_letter_target(&self, catalog: &Catalog, rule: &ManagedRule) -> BufferTarget {
        let (name, level) = rule.dead_letters.get_or_init(|| {
            let name = rule_buffer_name(&rule.id);
            (name.as_str().into(), self.buffers.level(&name))
        });
        let limit = catalog.dead_letter_limits.bytes_max;
        BufferTarget {
            name: Arc::clone(name),
            level: Arc::clone(level),
            bytes_max: limit + limit.max(DEAD_LETTER_OVERSHOOT_BYTES_MIN),
            refuses: false,
        }
    }

    /// Counts the dead letters that earlier processes have stored for the rules that `catalog` adds to `previous`.
    pub(crate) async fn count_rule_dead_letters(&self, catalog: &Catalog, previous: &Catalog) {
        let added = catalog.rules_not_in(previous);
        let mut names: Vec<_> = added.map(|id| rule_buffer_name(id)).collect();
        let buffers = Arc::clone(&self.buffers);
        let stored = blocking(move || {
            names.retain(|name| buffers.is_stored(name));
            Ok(names)
        });
        for name in stored.await.unwrap_or_default() {
            // The store reports its own failure, and the next read counts again.
            _ = self.buffers.queue(&name).count().await;
        }
    }
}

impl DeadLetters {
    pub(crate) fn of(shared: &Arc<Shared>, owner: &str) -> Option<Self> {
        let catalog = shared.catalog();
        let limits = if let Some(id) = owner.strip_prefix(RULE_OWNER_PREFIX) {
            catalog.rules.get(id).map(|_| catalog.dead_letter_limits)?
        } else {
            let (_, policy) = catalog.plan.actions().find(|(name, _)| *name == owner)?;
            Limits::of_action(&policy)
        };
        Some(Self {
            shared: Arc::clone(shared),
            owner: owner.to_owned(),
            limits,
            queue: shared.buffers.queue(&buffer_name(owner)),
        })
    }

    /// The ID of the rule that owns it; `None` if an action does.
    #[must_use]
    pub fn rule(&self) -> Option<&str> {
        self.owner.strip_prefix(RULE_OWNER_PREFIX)
    }

    /// The number of messages.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.queue.depth().entries
    }

    /// The number of messages that this node has added since it started. In a cluster, other nodes may hold them.
    #[must_use]
    pub fn added(&self) -> u64 {
        self.queue.depth().appended
    }

    /// Checks that a replay would lose no message.
    ///
    /// # Errors
    ///
    /// The action is disabled, or the rule or one of its actions is.
    pub fn check_replay(&self) -> Result<(), String> {
        match self.rule() {
            Some(id) => worker::check_replay(&self.shared.rule_sets.borrow().workers, id),
            None => self.action_buffer(&self.shared.catalog()).map(drop),
        }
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

    /// Moves the messages to the end of the action's buffer, or runs the rule on them. Returns how many.
    ///
    /// It stops when an action's buffer is half full, to leave room for new messages.
    ///
    /// # Errors
    ///
    /// Those of [`Self::check_replay`], or the store can't be used. Some messages may have been replayed.
    pub async fn replay(&self) -> Result<u64, String> {
        let (shared, total, mut replayed) = (&self.shared, self.count(), 0);
        lock(&shared.removals.dropped).remove(&self.owner);
        // Messages that fail again come after the first `total`.
        while replayed < total {
            let _guard = shared.removals.exclusive.lock().await;
            let left = usize::try_from(total - replayed).unwrap_or(usize::MAX);
            let entries = self.oldest(left.min(DEAD_LETTER_READ_MAX)).await?;
            let count = match self.rule() {
                Some(id) => worker::replay(shared, id, &entries).await?,
                None => self.requeue(&entries).await?,
            };
            let Some(last) = entries[..count].last() else {
                break;
            };
            self.queue.release(last.position + 1);
            replayed += count as u64;
        }
        Ok(replayed)
    }

    fn action_buffer(&self, catalog: &Catalog) -> Result<BufferTarget, String> {
        let target = self.shared.target(catalog, &self.owner);
        target.ok_or_else(|| "the action is disabled".to_owned())
    }

    /// Appends the first of `entries` to the action's buffer, and returns how many once they are durable.
    async fn requeue(&self, entries: &[Entry]) -> Result<usize, String> {
        let (catalog, mut effects) = (self.shared.catalog(), RuleEffects::default());
        let target = self.action_buffer(&catalog)?;
        let expires = catalog
            .plan
            .actions()
            .any(|(name, policy)| name == self.owner && policy.request_ttl.is_some());
        for entry in entries.iter().take_while(|_| !target.is_half_full()) {
            let letter = DeadLetter::decode(entry);
            // Targets may derive a timestamp from this, but `request_ttl` must start again.
            let created = if expires { now_ms() } else { letter.created_ms };
            target.level.append(letter.output.len());
            effects.appends.push(Append {
                action: Arc::clone(&target.name),
                order_key: entry.key,
                created: UnixMillis(created),
                rule: letter.rule,
                output: letter.output[..].into(),
            });
        }
        let count = effects.appends.len();
        self.shared.submit("", effects).await?;
        Ok(count)
    }

    /// Deletes the messages, and returns how many.
    ///
    /// # Errors
    ///
    /// Why the store can't be read. Some messages may have been deleted.
    pub async fn purge(&self) -> Result<u64, String> {
        lock(&self.shared.removals.dropped).remove(&self.owner);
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
        if self.queue.depth().bytes > self.limits.bytes_max {
            self.trim().await;
        }
        Ok(())
    }

    /// Drops the oldest messages until the queue is within its bounds.
    async fn trim(&self) {
        let (mut limits, now) = (self.limits, now_ms());
        // Otherwise a failing rule could keep the disk budget used up, which refuses publishers.
        if self.rule().is_some()
            && let Some(broker) = self.shared.broker.get()
            && let Some(store) = broker.store()
            && store.pressure() >= DiskPressure::High
        {
            limits.bytes_max = limits.bytes_max.min(PRESSURED_STREAM_BYTES_MAX);
        }
        let is_due = |entry: &Entry, _, bytes| {
            let age = Duration::from_millis(now.saturating_sub(entry.created_ms));
            limits.are_exceeded(bytes, age)
        };
        // The store reports its own failure, and the next check tries again.
        if let Ok(count @ 1..) = self.remove_while(Discard::DeadLetterLimit, is_due).await {
            (0..count).for_each(|_| self.queue.level.count_dropped());
            let mut dropped = lock(&self.shared.removals.dropped);
            *dropped.entry(self.owner.clone()).or_default() += count;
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
                .discard(reason, removed - removed_before, &self.owner);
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
            .get(&self.owner)
            .copied();
        let is_full = self.queue.depth().bytes >= self.limits.bytes_max / 10 * 8;
        let problem =
            dropped.map(|count| format!("dropped messages at its size or age limit: {count}"));
        let problem = problem.or_else(|| is_full.then(|| "is nearly full".to_owned()));
        let count = self.count();
        let problem = problem.or_else(|| (count > 0).then(|| format!("has messages: {count}")))?;
        Some(format!("The dead-letter queue of {} {problem}", self.owner))
    }
}

impl core::fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DeadLetters").finish_non_exhaustive()
    }
}

/// Keeps all queues within their bounds, and their alarms current. Sleeps while there are no actions and no rules.
pub(crate) async fn enforce_bounds(shared: Arc<Shared>) {
    let mut catalogs = shared.catalog.subscribe();
    let mut raised = BTreeSet::new();
    loop {
        if raised.is_empty() {
            _ = catalogs
                .wait_for(|it| !it.rules.is_empty() || it.plan.actions().next().is_some())
                .await;
        }
        sleep(CHECK_INTERVAL).await;
        // Only the queues that have messages, or have dropped some, need any work.
        let occupied = shared.buffers.occupied();
        let owners = occupied
            .iter()
            .filter_map(|it| it.strip_prefix(DEAD_LETTER_PREFIX));
        let mut owners: BTreeSet<_> = owners.map(str::to_owned).collect();
        owners.extend(lock(&shared.removals.dropped).keys().cloned());
        let mut alarms = BTreeMap::new();
        for owner in owners {
            let Some(letters) = DeadLetters::of(&shared, &owner) else {
                lock(&shared.removals.dropped).remove(&owner);
                continue;
            };
            letters.queue.refresh_level();
            letters.trim().await;
            alarms.extend(
                letters
                    .alarm()
                    .map(|it| (format!("dead_letters:{owner}"), it)),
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

pub(crate) fn now_ms() -> u64 {
    now_ns().cast_unsigned() / 1_000_000
}

#[cfg(test)]
mod tests {
    use super::{buffer_name, rule_buffer_name};
    use crate::integration::deferred_buffer;

    /// These names are part of the keys in stores and archives.
    #[test]
    fn reserved_buffers_keep_their_stored_names() {
        assert_eq!(buffer_name("http:a"), "$dead:http:a");
        assert_eq!(rule_buffer_name("r"), "$dead:rule:r");
        assert_eq!(deferred_buffer("r"), "$rule:r");
    }
}
