//! Reads a buffer on a single node: from the store, or from memory on a node without one.

use core::ops::ControlFlow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_connectors::{Buffer as _, Entry};
use shard_engine::BufferLevel;
use store_model::{Append, BufferKey, Number};

use super::Queue;
use super::entries::{first_within, or_empty, read_numbers, to_entry};
use super::tail::Tail;
use crate::{blocking, lock};

#[derive(Debug, Default)]
pub(super) struct Local {
    state: Mutex<State>,
    /// Apart from `state`, so that the store's writer does not wait for senders.
    tail: Mutex<Tail>,
}

#[derive(Debug, Default)]
struct State {
    /// The entries before this position have been read at least once.
    read_below: u64,
    /// The charged bytes of those that are read and not finished, by position.
    unreleased: BTreeMap<u64, u64>,
    /// Finished entries that the store still has.
    finished: Vec<Number>,
    /// The entries themselves, on a node without a store.
    memory: BTreeMap<u64, Entry>,
    next_in_memory: u64,
}

impl Local {
    /// Caches an entry that the store has written.
    pub(super) fn push_stored(&self, entry: Entry) {
        lock(&self.tail).push(entry);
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

    /// The finished entries that the store still has.
    pub(super) fn take_finished(&self) -> Vec<Number> {
        core::mem::take(&mut lock(&self.state).finished)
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
                    .map(|(at, cost)| (*at, *cost));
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
                    .read_now(unread, max_entries - entries.len(), room)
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
    async fn read_now(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        let mut take = move |entries: &mut Vec<Entry>, entry: Entry| {
            bytes += entry.output.len();
            let fits = entries.is_empty() || entries.len() < max_entries && bytes <= max_bytes;
            entries.extend(fits.then_some(entry));
            if fits {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        if let Some(mut cached) = lock(&self.local.tail).entries(from) {
            _ = cached.try_for_each(|entry| take(&mut entries, entry.clone()));
            return Ok(entries);
        }
        let Some((store, _)) = self.backing.store.get().cloned() else {
            let memory = &lock(&self.local.state).memory;
            _ = memory
                .range(from..)
                .try_for_each(|(_, entry)| take(&mut entries, entry.clone()));
            return Ok(entries);
        };
        let (name, backing) = (Arc::clone(&self.name), Arc::clone(&self.backing));
        blocking(move || {
            store.walk_buffer(
                BufferKey {
                    action: &name,
                    position: Number(from),
                },
                &mut |position, entry| {
                    if backing.quarantine.contains(&name, position) {
                        return ControlFlow::Continue(());
                    }
                    take(&mut entries, to_entry(position.0, &or_empty(entry)))
                },
            )?;
            Ok(entries)
        })
        .await
    }

    /// Waits for entries from `from` on, on a single node.
    pub(super) async fn await_local(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        let mut appended = self.appended.subscribe();
        loop {
            let may_have_more = {
                let state = lock(&self.local.state);
                from < state.read_below || self.level.entries() > state.unreleased.len() as u64
            };
            let entries = if may_have_more {
                self.peek_local(from, max_entries, max_bytes).await?
            } else {
                Vec::new()
            };
            if !entries.is_empty() {
                let mut state = lock(&self.local.state);
                for entry in &entries {
                    if entry.position >= state.read_below {
                        state
                            .unreleased
                            .insert(entry.position, BufferLevel::cost(entry.output.len()));
                        state.read_below = entry.position + 1;
                    }
                }
                lock(&self.local.tail).drop_below(state.read_below);
                return Ok(entries);
            }
            appended
                .changed()
                .await
                .map_err(|error| error.to_string())?;
        }
    }

    /// The entries at these ascending positions that the store or the memory has.
    pub(super) async fn fetch_local(&self, positions: &[u64]) -> Result<Vec<Entry>, String> {
        let Some((store, _)) = self.backing.store.get().cloned() else {
            let memory = &lock(&self.local.state).memory;
            let found = positions.iter().filter_map(|it| memory.get(it).cloned());
            return Ok(found.collect());
        };
        let wanted: Vec<_> = positions.iter().map(|it| (*it, Number(*it))).collect();
        let name = Arc::clone(&self.name);
        blocking(move || read_numbers(&store, &name, &wanted)).await
    }

    pub(super) fn finish_local(&self, positions: &[u64]) {
        let state = &mut *lock(&self.local.state);
        let (mut count, mut bytes) = (0, 0);
        for position in positions {
            let Some(cost) = state.unreleased.remove(position) else {
                continue;
            };
            (count, bytes) = (count + 1, bytes + cost);
            if state.memory.remove(position).is_none() {
                state.finished.push(Number(*position));
            }
        }
        self.level.remove(count, bytes);
    }

    /// Stops counting an entry that has been read. Returns its number in the store.
    pub(super) fn forget_local(&self, position: u64) -> Option<Number> {
        let state = &mut *lock(&self.local.state);
        self.level.remove(1, state.unreleased.remove(&position)?);
        Some(Number(position))
    }
}
