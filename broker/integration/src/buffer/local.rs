//! Reads a buffer on a single node: from the store, or from memory on a node without one.

use core::ops::{ControlFlow, Range};
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use broker_connectors::{Buffer as _, Entry};
use shard_engine::BufferLevel;
use shard_runtime::StoreHandle;
use store_model::{Append, BufferKey, Number, SharedAppend};

use super::Queue;
use super::entries::{Page, first_within, or_empty, read_numbers, shared_entry, to_entry};
use super::releases::Finished;
use super::tail::Tail;
use crate::{blocking, lock};

#[derive(Debug, Default)]
pub(super) struct Local {
    state: Mutex<State>,
    /// Apart from `state`, so that the store's writer does not wait for senders.
    recent: Mutex<Recent>,
}

/// The new entries that are in memory.
#[derive(Debug, Default)]
struct Recent {
    tail: Tail,
    /// The unfinished entries that the store does not have yet, by position. Bounded by the journals of the shards.
    unwritten: BTreeMap<u64, Arc<SharedAppend>>,
}

#[derive(Debug, Default)]
struct State {
    /// The entries before this position have been read at least once.
    read_below: u64,
    /// Those that are read and not finished, by position.
    unreleased: BTreeMap<u64, Unreleased>,
    /// The entries themselves, on a node without a store.
    memory: BTreeMap<u64, Entry>,
    next_in_memory: u64,
}

#[derive(Clone, Copy, Debug)]
struct Unreleased {
    /// Its charged bytes.
    cost: u64,
    order_key: u64,
}

impl Local {
    /// Gives a new entry the `next` position, unless another thread has just placed it.
    pub(super) fn place(&self, entry: &Arc<SharedAppend>, next: &AtomicU64) {
        let mut recent = lock(&self.recent);
        if !entry.is_placed() {
            let position = next.fetch_add(1, Relaxed);
            recent.tail.push(shared_entry(position, entry));
            recent.unwritten.insert(position, Arc::clone(entry));
            entry.place(Number(position));
        }
    }

    /// Records that the store has these entries.
    pub(super) fn mark_written(&self, entries: &[Arc<SharedAppend>]) {
        let mut recent = lock(&self.recent);
        for position in entries.iter().filter_map(|it| it.position()) {
            recent.unwritten.remove(&position.0);
        }
    }

    pub(super) fn push_in_memory(&self, append: &Append) {
        let mut state = lock(&self.state);
        state.next_in_memory += 1;
        let entry = to_entry(state.next_in_memory, &append.entry());
        state.memory.insert(entry.position, entry);
    }

    pub(super) fn is_unfinished(&self, position: u64) -> bool {
        lock(&self.state).unreleased.contains_key(&position)
    }

    /// The positions before `below` that are read and not finished.
    pub(super) fn unfinished_below(&self, below: u64) -> Vec<u64> {
        let state = lock(&self.state);
        state.unreleased.range(..below).map(|it| *it.0).collect()
    }
}

impl Queue {
    /// The unfinished entries from `from` on.
    pub(super) async fn peek_local(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        // The store may still have finished entries, so those that have been read are found by their positions.
        loop {
            let (positions, is_all, unread) = {
                let state = lock(&self.local.state);
                let mut costs = state
                    .unreleased
                    .range(from..)
                    .map(|(at, it)| (*at, it.cost));
                let positions = first_within(costs.clone(), max_entries, max_bytes);
                let is_all = costs.next_back().map(|it| it.0) == positions.last().copied();
                (positions, is_all, from.max(state.read_below))
            };
            let mut entries = if positions.is_empty() {
                Vec::new()
            } else {
                self.fetch(&positions).await?
            };
            let bytes: usize = entries.iter().map(|it| it.output.len()).sum();
            if is_all && entries.len() < max_entries {
                let room = max_bytes.saturating_sub(bytes);
                let more = self
                    .read_now(unread, Page::new(max_entries - entries.len(), room))
                    .await?;
                if entries.is_empty() || more.first().is_some_and(|it| it.output.len() <= room) {
                    entries.extend(more);
                }
            }
            if is_all || !entries.is_empty() {
                return Ok(entries);
            }
        }
    }

    /// The entries from `from` on that are there now.
    async fn read_now(&self, mut from: u64, mut page: Page) -> Result<Vec<Entry>, String> {
        let Some((store, first)) = self.backing.store.get() else {
            let memory = &lock(&self.local.state).memory;
            _ = memory
                .range(from..)
                .try_for_each(|(_, it)| page.push(it.clone()));
            return Ok(page.entries);
        };
        let Some(&reported) = self.backing.first_reported.get() else {
            return Ok(self.read_stored(store, from..first.0, page).await?.entries);
        };
        while !page.is_full {
            // The store has all entries before `end`. Beyond it, a read could pass over one that is not written yet.
            let (end, unwritten) = {
                let recent = lock(&self.local.recent);
                if let Some(mut cached) = recent.tail.entries(from).filter(|_| from >= reported) {
                    _ = cached.try_for_each(|it| page.push(it.clone()));
                    break;
                }
                let start = recent.tail.start().max(reported);
                match recent.unwritten.range(from..start).next() {
                    Some((&position, entry)) => (position, Some(shared_entry(position, entry))),
                    None => (start, None),
                }
            };
            page = self.read_stored(store, from..end, page).await?;
            from = end;
            if let Some(entry) = unwritten {
                _ = page.push(entry);
                from += 1;
            }
        }
        Ok(page.entries)
    }

    /// Adds the entries at these positions that the store has to a page.
    async fn read_stored(
        &self,
        store: &StoreHandle,
        positions: Range<u64>,
        mut page: Page,
    ) -> Result<Page, String> {
        if positions.is_empty() {
            return Ok(page);
        }
        let (store, name) = (store.clone(), Arc::clone(&self.name));
        let backing = Arc::clone(&self.backing);
        blocking(move || {
            let (action, position) = (&*name, Number(positions.start));
            store.walk_buffer(BufferKey { action, position }, &mut |position, entry| {
                if position.0 >= positions.end {
                    ControlFlow::Break(())
                } else if backing.quarantine.contains(action, position) {
                    ControlFlow::Continue(())
                } else {
                    page.push(to_entry(position.0, &or_empty(entry)))
                }
            })?;
            Ok(page)
        })
        .await
    }

    /// Waits for entries from `from` on, on a single node. Also returns how many of the first ones may come from the store.
    pub(super) async fn await_local(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<(Vec<Entry>, usize), String> {
        loop {
            let appended = self.appended.notified();
            let (is_repeat, has_unread) = {
                let state = lock(&self.local.state);
                let read = state.unreleased.len() as u64;
                (from < state.read_below, self.level.entries() > read)
            };
            let entries = if is_repeat {
                self.peek_local(from, max_entries, max_bytes).await?
            } else if has_unread {
                let page = Page::new(max_entries, max_bytes);
                self.read_now(from, page).await?
            } else {
                Vec::new()
            };
            if !entries.is_empty() {
                let mut state = lock(&self.local.state);
                for entry in &entries {
                    if entry.position >= state.read_below {
                        let (cost, order_key) = (BufferLevel::cost(entry.output.len()), entry.key);
                        state
                            .unreleased
                            .insert(entry.position, Unreleased { cost, order_key });
                        state.read_below = entry.position + 1;
                    }
                }
                let tail = &mut lock(&self.local.recent).tail;
                let reported = self.backing.first_reported.get();
                let new = reported.map_or(u64::MAX, |it| tail.start().max(*it));
                let stored = entries.partition_point(|it| it.position < new);
                tail.drop_below(state.read_below);
                return Ok((entries, stored));
            }
            appended.await;
        }
    }

    /// The entries at these ascending positions that the store or the memory has.
    pub(super) async fn fetch_local(&self, positions: &[u64]) -> Result<Vec<Entry>, String> {
        let Some((store, _)) = self.backing.store.get().cloned() else {
            let memory = &lock(&self.local.state).memory;
            let found = positions.iter().filter_map(|it| memory.get(it).cloned());
            return Ok(found.collect());
        };
        let (mut entries, mut wanted) = (Vec::new(), Vec::new());
        {
            let unwritten = &lock(&self.local.recent).unwritten;
            for &position in positions {
                match unwritten.get(&position) {
                    Some(entry) => entries.push(shared_entry(position, entry)),
                    None => wanted.push((position, Number(position))),
                }
            }
        }
        let name = Arc::clone(&self.name);
        entries.extend(blocking(move || read_numbers(&store, &name, &wanted)).await?);
        entries.sort_by_key(|it| it.position);
        Ok(entries)
    }

    /// Returns whether the store has finished entries to remove.
    pub(super) fn finish_local(&self, positions: &[u64]) -> bool {
        let state = &mut *lock(&self.local.state);
        let (mut count, mut bytes, mut shards) = (0, 0, BTreeSet::new());
        let (mut recent, mut releases) = (lock(&self.local.recent), lock(&self.backing.releases));
        for position in positions {
            let Some(Unreleased { cost, order_key }) = state.unreleased.remove(position) else {
                continue;
            };
            (count, bytes) = (count + 1, bytes + cost);
            if state.memory.remove(position).is_none() {
                let unwritten = recent.unwritten.remove(position);
                let entry = Finished {
                    position: Number(*position),
                    order_key,
                    unwritten: unwritten.as_deref(),
                };
                shards.extend(releases.finish(&self.name, entry));
            }
        }
        let needs_group = releases.trigger().is_some();
        drop((recent, releases));
        self.level.remove(count, bytes);
        if let Some((store, _)) = self.backing.store.get() {
            for shard in shards {
                store.offers().wake(shard);
            }
        }
        needs_group
    }

    /// Stops counting an entry that has been read. Returns its number in the store.
    pub(super) fn forget_local(&self, position: u64) -> Option<Number> {
        let state = &mut *lock(&self.local.state);
        self.level
            .remove(1, state.unreleased.remove(&position)?.cost);
        Some(Number(position))
    }
}
