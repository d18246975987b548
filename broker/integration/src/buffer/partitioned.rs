//! Reads a cluster node's share of a buffer: its entries in the partitions that the node leads.

use core::ops::ControlFlow;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use broker_connectors::Entry;
use shard_engine::BufferLevel;
use shard_runtime::StoreHandle;
use store_model::{BufferKey, Number};
use tokio::sync::watch;

use super::merge::{Location, Merge};
use super::{Backing, Buffers, Queue, blocking, or_empty, to_entry};
use crate::limits::{READ_AHEAD_BYTES_MAX, READ_AHEAD_MAX};
use crate::lock;

/// The pause before a committed entry is looked for again, which the store has yet to apply.
const APPLY_WAIT: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(super) struct Partitioned {
    pub(super) merge: Mutex<Merge>,
    /// Signals that a reader may hold entries of a partition that this node no longer leads.
    pub(super) revoked: watch::Sender<()>,
    added: watch::Sender<()>,
    /// Held while the store is read for the index, so that no entry is indexed twice.
    indexing: Mutex<()>,
}

impl Backing {
    fn store(&self) -> Result<StoreHandle, String> {
        Ok(self.store.get().ok_or("the node has no store")?.0.clone())
    }
}

impl Buffers {
    pub(crate) fn is_partitioned(&self) -> bool {
        self.backing.shards.get().is_some()
    }

    /// Counts the entries that a partition had before `term`, and returns the names of their buffers.
    pub(crate) async fn begin_term(&self, term: Number) -> Result<Vec<String>, String> {
        let store = self.backing.store()?;
        let partition = term.partition().expect("a leader's term has a partition");
        let sizes = blocking(move || {
            let mut sizes: Vec<(String, u64, u64)> = Vec::new();
            store.measure_buffers(partition, &mut |key, length| {
                let cost = BufferLevel::cost(length);
                match sizes.last_mut() {
                    _ if key.position >= term => {}
                    Some((name, entries, bytes)) if name == key.action => {
                        *entries += 1;
                        *bytes += cost;
                    }
                    _ => sizes.push((key.action.to_owned(), 1, cost)),
                }
            })?;
            Ok(sizes)
        })
        .await?;
        for (name, entries, bytes) in &sizes {
            self.queue(name).add(term, *entries, *bytes);
        }
        Ok(sizes.into_iter().map(|(name, ..)| name).collect())
    }

    pub(crate) fn add_committed(&self, entries: &[(Arc<str>, Number, u64)]) {
        for run in entries.chunk_by(|one, other| one.0 == other.0) {
            let queue = self.queue(&run[0].0);
            queue.update(|merge| {
                for (_, term, cost) in run {
                    merge.add(*term, 1, *cost);
                }
            });
            queue.partitioned.added.send_replace(());
        }
    }

    /// Leaves a partition's entries to its next leader.
    pub(crate) fn end_term(&self, term: Number) {
        for queue in lock(&self.queues).values() {
            if queue.update(|merge| merge.remove(term)) {
                queue.partitioned.revoked.send_replace(());
            }
        }
    }
}

impl Queue {
    pub(super) fn is_partitioned(&self) -> bool {
        self.backing.shards.get().is_some()
    }

    pub(super) fn add(&self, term: Number, entries: u64, bytes: u64) {
        self.update(|merge| merge.add(term, entries, bytes));
        self.partitioned.added.send_replace(());
    }

    /// Changes the index, and shows its size to the shards.
    pub(super) fn update<R>(&self, change: impl FnOnce(&mut Merge) -> R) -> R {
        let mut merge = lock(&self.partitioned.merge);
        let result = change(&mut merge);
        self.level.set_own(merge.size().1);
        result
    }

    /// Waits for entries from `from` on. While there are none, it does not read the store.
    pub(super) async fn await_merged(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        let mut added = self.partitioned.added.subscribe();
        loop {
            if !lock(&self.partitioned.merge).has_entries(from) {
                added.changed().await.map_err(|error| error.to_string())?;
                continue;
            }
            let entries = self.read_merged(from, max_entries, max_bytes).await?;
            if !entries.is_empty() {
                return Ok(entries);
            }
            tokio::time::sleep(APPLY_WAIT).await;
        }
    }

    /// The entries from `from` on that the store has now.
    pub(super) async fn read_merged(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        let reader = Reader {
            store: self.backing.store()?,
            action: Arc::clone(&self.name),
            buffer: Arc::clone(&self.partitioned),
        };
        blocking(move || {
            reader.merge(from, max_entries)?;
            reader.fetch(from, max_entries, max_bytes)
        })
        .await
    }
}

/// The blocking part of a read.
struct Reader {
    store: StoreHandle,
    action: Arc<str>,
    buffer: Arc<Partitioned>,
}

impl Reader {
    /// Extends the sequence to `count` entries from `from` on, if there are so many.
    fn merge(&self, from: u64, count: usize) -> Result<(), String> {
        let (_indexing, merge) = (lock(&self.buffer.indexing), &self.buffer.merge);
        loop {
            let missing = count.saturating_sub(lock(merge).merged(from).len());
            if missing == 0 {
                return Ok(());
            }
            let parts = lock(merge).unindexed();
            parts.into_iter().try_for_each(|part| self.index(part))?;
            if !lock(merge).advance(missing) {
                return Ok(());
            }
        }
    }

    fn index(&self, (term, position, unread): (Number, Number, u64)) -> Result<(), String> {
        let (action, mut left, mut bytes) = (&*self.action, unread.min(READ_AHEAD_MAX as u64), 0);
        self.store
            .walk_buffer(BufferKey { action, position }, &mut |number, entry| {
                let (created, length) = entry.map_or((0, 0), |it| (it.created.0, it.output.len()));
                let cost = BufferLevel::cost(length);
                lock(&self.buffer.merge).index(created, Location { term, number, cost });
                (left, bytes) = (left - 1, bytes + cost);
                continue_if(left > 0 && bytes < READ_AHEAD_BYTES_MAX)
            })
    }

    /// Reads merged entries with one scan per partition. Returns none if one is gone: its term is about to end.
    fn fetch(&self, from: u64, max_entries: usize, max_bytes: usize) -> Result<Vec<Entry>, String> {
        let (mut by_term, mut bytes) = (BTreeMap::<_, VecDeque<_>>::new(), 0);
        for (position, location) in lock(&self.buffer.merge).merged(from).take(max_entries) {
            bytes += location.cost - BufferLevel::cost(0);
            if bytes > max_bytes as u64 && !by_term.is_empty() {
                break;
            }
            by_term
                .entry(location.term)
                .or_default()
                .push_back((position, location.number));
        }
        let (action, mut entries) = (&*self.action, Vec::new());
        for mut wanted in by_term.into_values() {
            let position = wanted[0].1;
            self.store
                .walk_buffer(BufferKey { action, position }, &mut |number, entry| {
                    let Some((position, _)) = wanted.pop_front_if(|it| it.1 == number) else {
                        return ControlFlow::Break(());
                    };
                    // In a partition, the lowest byte only names the leader's shard.
                    let sequence = number.partition().map_or(number.0, |_| number.0 >> 8);
                    entries.push(Entry {
                        sequence,
                        ..to_entry(position, &or_empty(action, entry))
                    });
                    continue_if(!wanted.is_empty())
                })?;
            if !wanted.is_empty() {
                return Ok(Vec::new());
            }
        }
        entries.sort_unstable_by_key(|entry| entry.position);
        Ok(entries)
    }
}

const fn continue_if(is_wanted: bool) -> ControlFlow<()> {
    if is_wanted {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}
