//! The thread that returns the space of deleted records to the file system.
//!
//! `RocksDB` flushes and compacts as data is written, so by itself an idle or full store frees nothing.
//!
//! Tombstones only suggest garbage, because many hide records that never reached a table. So unless the disk is under
//! pressure, a pass measures each range by reading it, and leaves cold data where it is.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::{CompactOptions, FlushOptions, LiveFile, Range, ReadOptions};
use store_model::{DiskPressure, Family, Number, Operation, StoreState};
use tracing::warn;

use crate::limits::{COMPACTION_BYTES_MAX, HEADROOM_BYTES_MAX};
use crate::{Database, Stats};

/// The time between rounds while space is short.
const TICK: Duration = Duration::from_secs(1);

/// The time between rounds otherwise.
const INTERVAL: Duration = Duration::from_secs(15);

/// The garbage that is worth a flush and a pass, unless the budget is small.
const GARBAGE_BYTES_MIN: u64 = 16 << 20;

/// With a small budget, one part in this many of it is worth them.
const BUDGET_PARTS: u64 = 16;

/// The garbage that is worth a flush and a pass under disk pressure.
const URGENT_BYTES_MIN: u64 = 1 << 20;

/// The new tombstones that are worth a pass however large the family is, because reads must skip them.
const TOMBSTONES_MIN: u64 = 100_000;

/// The size of a range that is measured and compacted at once: about one table.
const STEP_BYTES: u64 = 64 << 20;

/// What a table stores for a record besides its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 8;

/// The free space that is needed besides a compaction's output. `RocksDB` may not recover from a full device.
const FLUSH_BYTES: u64 = 64 << 20;

/// The rounds without room for a compaction after which that is logged.
const SHORTAGES_LOGGED: u32 = 10;

/// The last level, where a tombstone hides nothing.
const BOTTOM_LEVEL: i32 = 6;

/// Flushes tombstones, and compacts the column families in which they hide much.
pub(crate) struct Reclaimer {
    database: Arc<Database>,
    families: [Progress; Family::ALL.len()],
}

#[derive(Debug, Default)]
struct Progress {
    pass: Option<Pass>,
    /// The names of the tables when the last pass began, whose tombstones it has measured.
    measured: BTreeSet<String>,
    /// The end and the duration of the last pass, if it freed little.
    wasted: Option<(Instant, Duration)>,
    /// How often in a row the disk had no room for a step.
    shortages: u32,
}

/// A visit of a whole family, in steps, so that a large one does not hold up the others.
#[derive(Debug, Default)]
struct Pass {
    /// The key at which the next step begins.
    cursor: Option<Vec<u8>>,
    /// The garbage that a range must have; `None` under disk pressure, when all are compacted.
    garbage_min: Option<u64>,
    took: Duration,
    freed_bytes: u64,
}

/// The tables of one family, ordered by their last keys.
struct Tables(Vec<LiveFile>);

impl Reclaimer {
    pub(crate) fn new(database: Arc<Database>) -> Self {
        Self {
            database,
            families: Family::ALL.map(|_| Progress::default()),
        }
    }

    /// Runs until the store stops or fails.
    pub(crate) fn run(mut self, stop: &AtomicBool, stats: &Mutex<Stats>) {
        let mut last_round = Instant::now();
        loop {
            let is_busy = self.families.iter().any(|it| it.pass.is_some());
            if !is_busy {
                thread::park_timeout(TICK);
            }
            let (health, space, budget_bytes) = {
                let stats = stats.lock().unwrap_or_else(PoisonError::into_inner);
                (stats.state, stats.space, stats.budget_bytes)
            };
            if stop.load(Ordering::Acquire) || health == StoreState::Failed {
                return;
            }
            let is_urgent = health == StoreState::Full || space.pressure > DiskPressure::Normal;
            let is_short = is_urgent || space.room_bytes < HEADROOM_BYTES_MAX;
            if is_urgent {
                // The ranges that a pass has skipped are visited by the next one.
                for pass in self.families.iter_mut().filter_map(|it| it.pass.as_mut()) {
                    pass.garbage_min = None;
                }
            }
            if last_round.elapsed() >= if is_short { TICK } else { INTERVAL } {
                self.begin_passes(is_urgent, budget_bytes);
                last_round = Instant::now();
            }
            for (family, progress) in Family::ALL.into_iter().zip(&mut self.families) {
                progress.step(&self.database, family);
            }
        }
    }

    /// `budget_bytes` is 0 if there is no budget.
    fn begin_passes(&mut self, is_urgent: bool, budget_bytes: u64) {
        let garbage_min = match budget_bytes {
            0 => GARBAGE_BYTES_MIN,
            _ => (budget_bytes / BUDGET_PARTS).clamp(URGENT_BYTES_MIN, GARBAGE_BYTES_MIN),
        };
        let garbage_min = (!is_urgent).then_some(garbage_min);
        let database = &*self.database;
        flush_deletions(database, garbage_min.unwrap_or(URGENT_BYTES_MIN));
        let mut files = database.table_files();
        for (family, progress) in Family::ALL.into_iter().zip(&mut self.families) {
            let tables = Tables::take(&mut files, family);
            progress.begin_if_due(database, family, &tables, garbage_min);
        }
    }
}

/// Flushes the memtables if the deletions in one of them may hide `garbage_min` bytes. Only those that survive count.
fn flush_deletions(database: &Database, garbage_min: u64) {
    let mut files = database.table_files();
    let is_due = Family::ALL.into_iter().any(|family| {
        let tables = Tables::take(&mut files, family);
        let deletes = database.property(family, NUM_DELETES_ACTIVE_MEM_TABLE);
        tables.bytes_of(deletes) >= garbage_min
    });
    if is_due && database.has_free(FLUSH_BYTES) {
        let families = Family::ALL.map(|family| database.family(family));
        // A fault of the disk is reported when the next group meets it.
        _ = database
            .rocks()
            .flush_cfs_opt(&families, &FlushOptions::default());
    }
}

impl Progress {
    /// Begins a pass if the new deletions may hide enough. `garbage_min` is `None` under disk pressure.
    fn begin_if_due(
        &mut self,
        database: &Database,
        family: Family,
        tables: &Tables,
        garbage_min: Option<u64>,
    ) {
        let cleared = &database.cleared_bytes[usize::from(family.tag())];
        let trimmed = (family == Family::Log).then_some(&database.trimmed_entries);
        let deletions = tables.tombstones() + trimmed.map_or(0, |it| it.load(Ordering::Relaxed));
        let garbage = |deletions| {
            let bytes = tables.bytes_of(deletions) + cleared.load(Ordering::Relaxed);
            bytes.min(tables.bytes())
        };
        let (is_due, pause_factor) = if let Some(garbage_min) = garbage_min {
            let new = deletions - tables.tombstones_in(|it| self.measured.contains(&it.name));
            let is_much = garbage(new) >= garbage_min.max(tables.bytes() / 16);
            (is_much || new >= TOMBSTONES_MIN, 20)
        } else {
            (garbage(deletions) >= URGENT_BYTES_MIN, 4)
        };
        let is_paused = self
            .wasted
            .is_some_and(|(ended, took)| ended.elapsed() < took * pause_factor);
        if is_due && self.pass.is_none() && !is_paused && self.has_room(database, tables) {
            for counter in trimmed.into_iter().chain([cleared]) {
                counter.store(0, Ordering::Relaxed);
            }
            self.measured = tables.0.iter().map(|it| it.name.clone()).collect();
            self.pass = Some(Pass {
                garbage_min,
                ..Pass::default()
            });
        }
    }

    /// Whether the output of a step fits on the disk. Logs a lasting shortage once.
    fn has_room(&mut self, database: &Database, tables: &Tables) -> bool {
        let needed_bytes = tables.live_bytes().min(COMPACTION_BYTES_MAX) + FLUSH_BYTES;
        if database.has_free(needed_bytes) {
            self.shortages = 0;
            return true;
        }
        self.shortages = self.shortages.saturating_add(1);
        if self.shortages == SHORTAGES_LOGGED {
            warn!(
                code = "store_compaction_blocked",
                needed_bytes, "The disk has too little free space to compact deleted records"
            );
        }
        false
    }

    /// Visits the next range, if a pass is in progress.
    fn step(&mut self, database: &Database, family: Family) {
        let Some(mut pass) = self.pass.take() else {
            return;
        };
        let tables = Tables::take(&mut database.table_files(), family);
        if !self.has_room(database, &tables) {
            return;
        }
        let (begun, start) = (Instant::now(), pass.cursor.take());
        pass.cursor = tables.step_end(start.as_deref());
        let (start, end) = (start.as_deref(), pass.cursor.as_deref());
        let is_wasteful = |garbage_min| database.is_wasteful(family, start, end, garbage_min);
        if pass.garbage_min.is_none_or(is_wasteful) {
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            database
                .rocks()
                .compact_range_cf_opt(database.family(family), start, end, &options);
        }
        let left = Tables::take(&mut database.table_files(), family).bytes();
        pass.took += begun.elapsed();
        pass.freed_bytes += tables.bytes().saturating_sub(left);
        if pass.cursor.is_some() {
            self.pass = Some(pass);
        } else {
            self.wasted = (pass.freed_bytes < left / 8).then(|| (Instant::now(), pass.took));
        }
    }
}

impl Tables {
    fn take(files: &mut Vec<LiveFile>, family: Family) -> Self {
        let own = files.extract_if(.., |it| it.column_family_name == family.name());
        let mut own: Vec<_> = own.collect();
        own.sort_unstable_by(|one, other| one.end_key.cmp(&other.end_key));
        Self(own)
    }

    fn bytes(&self) -> u64 {
        self.0.iter().map(|it| it.size as u64).sum()
    }

    /// A high estimate of what a compaction leaves.
    fn live_bytes(&self) -> u64 {
        if self.0.iter().any(|it| it.num_entries == 0) {
            return self.bytes();
        }
        let entries: u64 = self.0.iter().map(|it| it.num_entries).sum();
        let live = entries.saturating_sub(2 * self.tombstones());
        self.bytes_of(live)
    }

    /// A high estimate of the size of so many of their records.
    fn bytes_of(&self, records: u64) -> u64 {
        records
            .saturating_mul(self.record_bytes())
            .min(self.bytes())
    }

    fn tombstones(&self) -> u64 {
        self.tombstones_in(|_| true)
    }

    fn tombstones_in(&self, is_selected: impl Fn(&&LiveFile) -> bool) -> u64 {
        let upper = self.0.iter().filter(|it| it.level < BOTTOM_LEVEL);
        upper.filter(is_selected).map(|it| it.num_deletions).sum()
    }

    /// What a tombstone may hide: the largest mean record size of a table, so that a few large messages count among many small ones.
    fn record_bytes(&self) -> u64 {
        // The footer dominates a tiny table, and the entries of one that was never opened are unknown.
        let known = self.0.iter().filter(|it| it.size >= 64 << 10);
        let means = known.filter_map(|it| (it.size as u64).checked_div(it.num_entries));
        means.max().unwrap_or(0)
    }

    /// The last key of the step that begins at `start`; `None` if it takes all the rest.
    fn step_end(&self, start: Option<&[u8]>) -> Option<Vec<u8>> {
        let mut bytes = 0;
        for table in self.0.iter().filter(|it| it.end_key.as_deref() > start) {
            bytes += table.size as u64;
            if bytes >= STEP_BYTES {
                return table.end_key.clone();
            }
        }
        None
    }
}

impl Database {
    /// Counts what an operation is about to delete by range, which leaves only one tombstone.
    pub(crate) fn note_range_deletion(&self, operation: &Operation) {
        if let Operation::BeginSnapshot { partition } | Operation::ClearPartition { partition } =
            operation
        {
            self.note_cleared(*partition);
        } else if let Operation::TrimLog { after, through, .. } = operation {
            self.trimmed_entries
                .fetch_add(through.saturating_sub(*after), Ordering::Relaxed);
        }
    }

    fn note_cleared(&self, partition: u16) {
        let note = |family: Family, start: &[u8], end: &[u8]| {
            let sizes = self
                .rocks()
                .get_approximate_sizes_cf(self.family(family), &[Range::new(start, end)]);
            self.cleared_bytes[usize::from(family.tag())]
                .fetch_add(sizes.iter().sum(), Ordering::Relaxed);
        };
        let start = Number(0).in_partition(partition).0.to_be_bytes();
        let end = Number::partition_end(partition).0.to_be_bytes();
        for family in Family::PARTITIONED {
            note(family, &start, &end);
        }
        let [start, end] = [partition, partition + 1].map(u16::to_be_bytes);
        note(Family::Log, &start, &end);
    }

    /// Whether at least `garbage_min` bytes and a quarter of a range's tables are garbage. Logs must be three quarters
    /// garbage, because what is live in them will soon be trimmed too.
    fn is_wasteful(
        &self,
        family: Family,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        garbage_min: u64,
    ) -> bool {
        // No key begins with so many of these bytes.
        let (start, end) = (start.unwrap_or(&[]), end.unwrap_or(&[u8::MAX; 64]));
        let (rocks, handle) = (self.rocks(), self.family(family));
        let sizes = rocks.get_approximate_sizes_cf(handle, &[Range::new(start, end)]);
        let stored: u64 = sizes.iter().sum();
        let quarters = if family == Family::Log { 3 } else { 1 };
        let Some(mut live_max) = stored.checked_sub(garbage_min.max(stored / 4 * quarters)) else {
            return false;
        };
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_iterate_upper_bound(end);
        let mut records = rocks.raw_iterator_cf_opt(handle, options);
        records.seek(start);
        // A read error ends this early. The compaction then meets it too, and reports it.
        while let Some((key, value)) = records.item() {
            let bytes = (key.len() + value.len()) as u64 + RECORD_OVERHEAD_BYTES;
            let Some(left) = live_max.checked_sub(bytes) else {
                return false;
            };
            live_max = left;
            records.next();
        }
        true
    }

    fn table_files(&self) -> Vec<LiveFile> {
        self.rocks().live_files().unwrap_or_default()
    }

    fn has_free(&self, bytes: u64) -> bool {
        self.is_volatile || self.free_bytes().is_none_or(|free| free >= bytes)
    }
}
