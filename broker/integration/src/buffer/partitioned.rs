//! Reads a cluster node's share of a buffer: its entries in the partitions that the node leads.

use core::ops::ControlFlow;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_connectors::Entry;
use shard_engine::BufferLevel;
use shard_runtime::StoreHandle;
use store_model::{Append, BufferKey, Number};
use tokio::sync::watch;

use super::entries::{into_entry, read_numbers};
use super::merge::{Location, Merge};
use super::quarantine::DAMAGED;
use super::{Backing, Buffers, Queue};
use crate::limits::{READ_AHEAD_BYTES_MAX, READ_AHEAD_MAX};
use crate::{blocking, lock};

/// The pause before a committed entry is looked for again, which the store has yet to apply.
const APPLY_WAIT: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(super) struct Partitioned {
    pub(super) merge: Mutex<Merge>,
    /// Signals that a reader may hold entries of a partition that this node no longer leads.
    pub(super) revoked: watch::Sender<()>,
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
        let (store, backing) = (self.backing.store()?, Arc::clone(&self.backing));
        let partition = term.partition().expect("a leader's term has a partition");
        let sizes = blocking(move || {
            let mut sizes: Vec<(String, u64, u64)> = Vec::new();
            let mut damaged = Vec::new();
            store.measure_buffers(partition, &mut |key, length| {
                let cost = BufferLevel::cost(length);
                match sizes.last_mut() {
                    // The damage may be in the position, which would move readers past intact entries.
                    _ if length == 0 => damaged.push((key.action.to_owned(), key.position)),
                    _ if key.position >= term
                        || backing.quarantine.contains(key.action, key.position) => {}
                    Some((name, entries, bytes)) if name == key.action => {
                        *entries += 1;
                        *bytes += cost;
                    }
                    _ => sizes.push((key.action.to_owned(), 1, cost)),
                }
            })?;
            for (name, position) in damaged {
                let key = BufferKey {
                    action: &name,
                    position,
                };
                backing.quarantine.insert(&store, key, DAMAGED);
            }
            Ok(sizes)
        })
        .await?;
        for (name, entries, bytes) in &sizes {
            self.queue(name).add(term, *entries, *bytes);
        }
        Ok(sizes.into_iter().map(|(name, ..)| name).collect())
    }

    pub(crate) fn add_committed(&self, entries: Vec<(Append, Number, Number)>) {
        self.add_each(
            entries,
            |it| &it.0,
            |queue, (append, term, number)| {
                queue.update(|merge| merge.push(term, number, into_entry(number, append)));
            },
        );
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

    pub(crate) fn add(&self, term: Number, entries: u64, bytes: u64) {
        self.update(|merge| merge.add(term, entries, bytes));
        self.appended.notify_waiters();
    }

    /// In a cluster, takes the entries that this node has sent to other leaders out of the level.
    pub(crate) fn refresh_level(&self) {
        if self.is_partitioned() {
            self.update(|_| ());
        }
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
        loop {
            let appended = self.appended.notified();
            if !lock(&self.partitioned.merge).has_entries(from) {
                appended.await;
                continue;
            }
            let entries = self.read_merged(from, max_entries, max_bytes).await?;
            if !entries.is_empty() {
                return Ok(entries);
            }
            tokio::time::sleep(APPLY_WAIT).await;
        }
    }

    /// The entries from `from` on that are cached, or that the store has now.
    pub(super) async fn read_merged(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        let cached = lock(&self.partitioned.merge).read_cached(from, max_entries, max_bytes);
        if let Some(entries) = cached {
            return Ok(entries);
        }
        let reader = self.reader()?;
        blocking(move || {
            reader.merge(from, max_entries)?;
            let positions = lock(&reader.buffer.merge).positions(from, max_entries, max_bytes);
            // If one is gone, its term is about to end.
            let entries = Some(reader.fetch(&positions)?);
            Ok(entries
                .filter(|it| it.len() == positions.len())
                .unwrap_or_default())
        })
        .await
    }

    /// The entries at these ascending positions that the store has.
    pub(super) async fn fetch_merged(&self, positions: Vec<u64>) -> Result<Vec<Entry>, String> {
        let reader = self.reader()?;
        blocking(move || reader.fetch(&positions)).await
    }

    fn reader(&self) -> Result<Reader, String> {
        Ok(Reader {
            store: self.backing.store()?,
            backing: Arc::clone(&self.backing),
            action: Arc::clone(&self.name),
            buffer: Arc::clone(&self.partitioned),
        })
    }
}

/// The blocking part of a read.
struct Reader {
    store: StoreHandle,
    backing: Arc<Backing>,
    action: Arc<str>,
    buffer: Arc<Partitioned>,
}

impl Reader {
    /// Extends the sequence to `count` entries from `from` on, if there are so many.
    fn merge(&self, from: u64, count: usize) -> Result<(), String> {
        let (_indexing, merge) = (lock(&self.buffer.indexing), &self.buffer.merge);
        loop {
            let missing = lock(merge).missing(from, count);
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
                if self.backing.quarantine.contains(action, number) {
                    return ControlFlow::Continue(());
                }
                let (created, length) = entry.map_or((0, 0), |it| (it.created.0, it.output.len()));
                let cost = BufferLevel::cost(length);
                lock(&self.buffer.merge).index(created, Location { term, number, cost });
                (left, bytes) = (left - 1, bytes + cost);
                continue_if(left > 0 && bytes < READ_AHEAD_BYTES_MAX)
            })
    }

    /// Reads merged entries, partition by partition.
    fn fetch(&self, positions: &[u64]) -> Result<Vec<Entry>, String> {
        let mut entries = Vec::new();
        let mut by_term = BTreeMap::<_, Vec<_>>::new();
        let merge = lock(&self.buffer.merge);
        for &position in positions {
            if let Some(entry) = merge.cached(position) {
                entries.push(entry);
            } else if let Some(Location { term, number, .. }) = merge.location(position) {
                by_term.entry(term).or_default().push((position, number));
            }
        }
        drop(merge);
        for wanted in by_term.values() {
            entries.extend(read_numbers(&self.store, &self.action, wanted)?);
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
