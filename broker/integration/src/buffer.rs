//! The action buffers of a node: it routes new entries to them, and removes finished ones from the store.

mod arrivals;
mod entries;
mod local;
mod merge;
mod partitioned;
mod quarantine;
mod queue;
mod releases;
mod tail;

use core::ops::ControlFlow;
use core::sync::atomic::AtomicU64;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use broker_control::BrokerHandle;
use shard_engine::BufferLevel;
use shard_runtime::StoreHandle;
use store_model::{Append, BufferKey, Number, Release};
use tokio::sync::{Notify, SetOnce};
use wire_message::ShardId;

use self::quarantine::Quarantine;
pub(crate) use self::queue::Queue;
use self::releases::Releases;
use crate::lock;

/// Begins the name of the buffer with the dead letters of an action or a rule.
pub(crate) const DEAD_LETTER_PREFIX: &str = "$dead:";

/// Precedes a rule's ID where it owns a dead-letter queue. No type of action has this name.
pub(crate) const RULE_OWNER_PREFIX: &str = "rule:";

/// Begins the name of the buffer with a rule's inputs.
pub(crate) const DEFERRED_PREFIX: &str = "$rule:";

/// How long finished entries are collected before the store removes them together.
const RELEASE_DELAY: Duration = Duration::from_millis(20);

/// Positions in one operation of the store. Full: the others go into the next.
const RELEASED_MAX: usize = 4096;

/// All buffers of a node by name.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    queues: Mutex<BTreeMap<Arc<str>, Arc<Queue>>>,
    /// Apart from the queues, so that a rule has no dead-letter queue to flush until it fails.
    levels: Mutex<BTreeMap<Arc<str>, Arc<BufferLevel>>>,
    backing: Arc<Backing>,
}

#[derive(Debug, Default)]
struct Backing {
    /// The store, and the position from which its entries were written by this process. Set before the first read.
    store: OnceLock<(StoreHandle, Number)>,
    /// Set after `store`.
    attached: SetOnce<()>,
    /// The position from which new entries pass through the [`tail`] of their buffer. Set once the store's writer reports them.
    first_reported: SetOnce<u64>,
    /// The position of the next entry, in any buffer.
    next_position: AtomicU64,
    releases: Mutex<Releases>,
    released: Notify,
    quarantine: Quarantine,
    /// The number of shards, if this is a cluster node, whose buffers are stored in partitions.
    shards: OnceLock<usize>,
}

impl Buffers {
    /// Attaches the buffers to `store`. A cluster node passes its number of shards.
    pub(crate) fn attach(self: &Arc<Self>, store: StoreHandle, shards: Option<usize>) {
        if let Some(shards) = shards {
            _ = self.backing.shards.set(shards);
        }
        // The store must not keep alive what has a handle to it.
        let buffers = Arc::downgrade(self);
        let first = store.on_append(Box::new(move |event| {
            if let Some(buffers) = buffers.upgrade() {
                buffers.handle_store(event);
            }
        }));
        _ = self.backing.store.set((store, first));
        _ = self.backing.attached.set(());
    }

    /// Calls `add` for each new entry with its buffer, and then wakes the readers of those buffers once.
    fn add_each<T>(
        &self,
        entries: impl IntoIterator<Item = T>,
        append: fn(&T) -> &Append,
        add: fn(&Queue, T),
    ) {
        let mut queues = BTreeMap::new();
        for entry in entries {
            let queue = queues.entry(Arc::clone(&append(&entry).action));
            let queue: &Arc<Queue> = queue.or_insert_with_key(|name| self.queue(name));
            add(queue, entry);
        }
        for queue in queues.values() {
            queue.appended.notify_waiters();
        }
    }

    pub(crate) fn queue(&self, name: &str) -> Arc<Queue> {
        let mut queues = lock(&self.queues);
        if let Some(queue) = queues.get(name) {
            return Arc::clone(queue);
        }
        let queue = Arc::new(Queue::new(
            name,
            self.level(name),
            Arc::clone(&self.backing),
        ));
        queues.insert(Arc::clone(&queue.name), Arc::clone(&queue));
        queue
    }

    /// The queue `name`, if it has been used.
    pub(crate) fn existing(&self, name: &str) -> Option<Arc<Queue>> {
        lock(&self.queues).get(name).cloned()
    }

    pub(crate) fn level(&self, name: &str) -> Arc<BufferLevel> {
        Arc::clone(lock(&self.levels).entry(name.into()).or_default())
    }

    /// The names of the buffers whose level is not zero.
    pub(crate) fn occupied(&self) -> Vec<Arc<str>> {
        let levels = lock(&self.levels);
        let occupied = levels.iter().filter(|(_, level)| level.bytes() > 0);
        occupied.map(|(name, _)| Arc::clone(name)).collect()
    }

    /// Whether the store has an entry of the buffer `name`, or cannot tell. It blocks.
    pub(crate) fn is_stored(&self, name: &str) -> bool {
        let Some((store, _)) = self.backing.store.get() else {
            return false;
        };
        let (action, position, mut is_found) = (name, Number(0), false);
        let walked = store.walk_buffer(BufferKey { action, position }, &mut |_, _| {
            is_found = true;
            ControlFlow::Break(())
        });
        is_found || walked.is_err()
    }

    /// Keeps an entry in memory.
    pub(crate) fn push(&self, append: &Append) {
        let queue = self.queue(&append.action);
        queue.local.push_in_memory(append);
        queue.appended.notify_waiters();
    }

    /// The background task that removes finished entries from the store.
    pub(crate) async fn remove_released(&self, broker: &BrokerHandle) {
        loop {
            self.backing.released.notified().await;
            tokio::time::sleep(RELEASE_DELAY).await;
            self.flush(broker).await;
        }
    }

    /// Has the store remove the entries that are finished by now.
    pub(crate) async fn flush(&self, broker: &BrokerHandle) {
        let queues: Vec<_> = lock(&self.queues).values().cloned().collect();
        let shards = self.backing.shards.get().copied().unwrap_or(1);
        let mut by_shard = vec![Vec::new(); shards];
        by_shard[0].extend(
            lock(&self.backing.releases)
                .trigger()
                .map(|it| (Number(0), it)),
        );
        for queue in queues {
            let finished = lock(&queue.partitioned.merge).take_finished();
            for (term, positions) in finished {
                let shard = usize::from(term.partition().unwrap_or(0)) % shards;
                for positions in positions.chunks(RELEASED_MAX) {
                    let (action, positions) = (Arc::clone(&queue.name), positions.into());
                    by_shard[shard].push((term, Release { action, positions }));
                }
            }
        }
        for (shard, releases) in (0..=u8::MAX).zip(by_shard) {
            if !releases.is_empty() {
                broker.release_entries(ShardId(shard), releases).await;
            }
        }
    }
}
