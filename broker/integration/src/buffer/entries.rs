//! Turns the store's records into the entries that actions read.

use core::ops::ControlFlow;
use std::sync::Arc;

use broker_connectors::Entry;
use bytes::Bytes;
use shard_engine::BufferLevel;
use shard_runtime::StoreHandle;
use store_model::{Append, BufferEntry, BufferKey, Number, RecordError, SharedAppend};

/// A damaged entry gets no output, so it keeps its place until it fails validation.
pub(super) fn or_empty(entry: Result<BufferEntry<'_>, RecordError>) -> BufferEntry<'_> {
    entry.unwrap_or(BufferEntry {
        order_key: 0,
        created: store_model::UnixMillis(0),
        rule: "",
        output: &[],
    })
}

pub(super) fn to_entry(position: u64, entry: &BufferEntry<'_>) -> Entry {
    Entry {
        position,
        sequence: position,
        key: entry.order_key,
        created_ms: entry.created.0,
        rule: entry.rule.into(),
        output: Bytes::copy_from_slice(entry.output),
    }
}

/// The entry at `position` that `shared` has. Its output is not copied.
pub(super) fn shared_entry(position: u64, shared: &Arc<SharedAppend>) -> Entry {
    struct Output(Arc<SharedAppend>);

    impl AsRef<[u8]> for Output {
        fn as_ref(&self) -> &[u8] {
            &self.0.append.output
        }
    }

    let output = Bytes::from_owner(Output(Arc::clone(shared)));
    with_output(position, &shared.append, output)
}

/// The entry that the store has written as `number`.
pub(super) fn into_entry(number: Number, mut append: Append) -> Entry {
    let output = core::mem::take(&mut append.output).into();
    Entry {
        sequence: sequence(number),
        ..with_output(number.0, &append, output)
    }
}

fn with_output(position: u64, append: &Append, output: Bytes) -> Entry {
    Entry {
        position,
        sequence: position,
        key: append.order_key,
        created_ms: append.created.0,
        rule: Arc::clone(&append.rule),
        output,
    }
}

fn sequence(number: Number) -> u64 {
    // In a partition, the lowest byte only names the leader's shard.
    number.partition().map_or(number.0, |_| number.0 >> 8)
}

/// The entries of one read, within its limits. The first always fits.
pub(super) struct Page {
    pub(super) entries: Vec<Entry>,
    /// Whether an entry did not fit.
    pub(super) is_full: bool,
    entries_max: usize,
    bytes_left: usize,
}

impl Page {
    pub(super) const fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self {
            entries: Vec::new(),
            is_full: false,
            entries_max,
            bytes_left: bytes_max,
        }
    }

    /// Adds the next entry, or breaks if the page is full.
    pub(super) fn push(&mut self, entry: Entry) -> ControlFlow<()> {
        let bytes = entry.output.len();
        let fits = self.entries.len() < self.entries_max && bytes <= self.bytes_left;
        self.is_full |= !fits && !self.entries.is_empty();
        if self.is_full {
            return ControlFlow::Break(());
        }
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.entries.push(entry);
        ControlFlow::Continue(())
    }
}

/// The first positions that fit into a read, given each one's charged bytes. The very first always fits.
pub(super) fn first_within(
    costs: impl Iterator<Item = (u64, u64)>,
    max_entries: usize,
    max_bytes: usize,
) -> Vec<u64> {
    let (mut positions, mut bytes) = (Vec::new(), 0);
    for (position, cost) in costs.take(max_entries) {
        bytes += cost - BufferLevel::cost(0);
        if bytes > max_bytes as u64 && !positions.is_empty() {
            break;
        }
        positions.push(position);
    }
    positions
}

/// Reads entries of one partition, given their positions and ascending numbers. Adjacent ones share a scan. It blocks.
pub(super) fn read_numbers(
    store: &StoreHandle,
    action: &str,
    mut wanted: &[(u64, Number)],
) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::with_capacity(wanted.len());
    while let Some(&(_, position)) = wanted.first() {
        let mut found = 0;
        store.walk_buffer(BufferKey { action, position }, &mut |number, entry| {
            if number != wanted[found].1 {
                return ControlFlow::Break(());
            }
            entries.push(Entry {
                sequence: sequence(number),
                ..to_entry(wanted[found].0, &or_empty(entry))
            });
            found += 1;
            if found < wanted.len() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        wanted = &wanted[found.max(1)..];
    }
    Ok(entries)
}
