//! The thread that returns the space of deleted records to the file system.
//!
//! `RocksDB` flushes and compacts as data is written, so by itself an idle or full store frees nothing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::{CompactOptions, FlushOptions, LiveFile, Range};
use store_model::{DiskPressure, Family, Number, StoreState};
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
    /// The end and the duration of the last pass, if it freed little.
    wasted: Option<(Instant, Duration)>,
    /// How often in a row the disk had no room for a step.
    shortages: u32,
}

/// A compaction of a whole family, in steps, so that a large one does not hold up the others.
#[derive(Debug, Default)]
struct Pass {
    /// The key at which the next step begins.
    cursor: Option<Vec<u8>>,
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
        let database = &*self.database;
        let (mut files, mut needs_flush) = (database.table_files(), false);
        for (family, progress) in Family::ALL.into_iter().zip(&mut self.families) {
            let tables = Tables::take(&mut files, family);
            let (bytes, each) = (tables.bytes(), tables.record_bytes());
            let (flush_min, pass_min, pause_factor) = if is_urgent {
                (URGENT_BYTES_MIN, URGENT_BYTES_MIN, 4)
            } else {
                (garbage_min, garbage_min.max(bytes / 4), 20)
            };
            let deletes = database.property(family, NUM_DELETES_ACTIVE_MEM_TABLE);
            // Once flushed, dense tombstones make `RocksDB` compact their own range, however large the family is.
            needs_flush |= deletes.saturating_mul(each).min(bytes) >= flush_min;
            let cleared = &database.cleared_bytes[usize::from(family.tag())];
            let garbage = (deletes + tables.tombstones())
                .saturating_mul(each)
                .saturating_add(cleared.load(Ordering::Relaxed));
            let is_paused = progress
                .wasted
                .is_some_and(|(ended, took)| ended.elapsed() < took * pause_factor);
            if garbage.min(bytes) >= pass_min
                && progress.pass.is_none()
                && !is_paused
                && progress.has_room(database, &tables)
            {
                cleared.store(0, Ordering::Relaxed);
                progress.pass = Some(Pass::default());
            }
        }
        if needs_flush && database.has_free(FLUSH_BYTES) {
            let families = Family::ALL.map(|family| database.family(family));
            // A fault of the disk is reported when the next group meets it.
            _ = database
                .rocks()
                .flush_cfs_opt(&families, &FlushOptions::default());
        }
    }
}

impl Progress {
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

    /// Compacts the next range, if a pass is in progress.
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
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        let (handle, end) = (database.family(family), pass.cursor.as_deref());
        database
            .rocks()
            .compact_range_cf_opt(handle, start, end, &options);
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
        live.saturating_mul(self.record_bytes()).min(self.bytes())
    }

    fn tombstones(&self) -> u64 {
        let upper = self.0.iter().filter(|it| it.level < BOTTOM_LEVEL);
        upper.map(|it| it.num_deletions).sum()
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
            if bytes >= COMPACTION_BYTES_MAX {
                return table.end_key.clone();
            }
        }
        None
    }
}

impl Database {
    /// Counts the records of a partition that is about to be deleted by range, which leaves only one tombstone.
    #[cold]
    pub(crate) fn note_cleared(&self, partition: u16) {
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

    fn table_files(&self) -> Vec<LiveFile> {
        self.rocks().live_files().unwrap_or_default()
    }

    fn has_free(&self, bytes: u64) -> bool {
        self.is_volatile || self.free_bytes().is_none_or(|free| free >= bytes)
    }
}

#[cfg(test)]
mod tests {
    use store_model::Sink;
    use wire_message::Seed;

    use super::*;
    use crate::{Group, Options};

    fn key(number: u64) -> [u8; 8] {
        Number(number).in_partition(3).0.to_be_bytes()
    }

    /// The mebibytes that one round leaves of 24 records of that size, after `delete`.
    fn left_after(
        is_urgent: bool,
        budget_bytes: u64,
        delete: impl FnOnce(&Database, &mut Group<'_>),
    ) -> u64 {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let opened = Database::open(folder.path(), Options::default(), Seed(5));
        let database = Arc::new(opened.expect("the folder is new").0);
        let (mut group, value) = (database.group(), vec![7; 1 << 20]);
        for number in 0..24 {
            group.put(Family::Streams, &key(number), &value);
        }
        database.write_unsynced(&group).expect("there is room");
        let flushed = database.rocks().flush_cf(database.family(Family::Streams));
        flushed.expect("there is room");
        group.clear();
        delete(&database, &mut group);
        // Among these, the tombstones are too sparse for `RocksDB` to act.
        for number in 1_000..2_000 {
            group.put(Family::Streams, &key(number), b"small");
        }
        database.write_unsynced(&group).expect("there is room");
        let mut reclaimer = Reclaimer::new(Arc::clone(&database));
        reclaimer.begin_passes(is_urgent, budget_bytes);
        reclaimer.families[usize::from(Family::Streams.tag())].step(&database, Family::Streams);
        database.tables_bytes() >> 20
    }

    #[test]
    fn much_garbage_is_compacted_and_little_only_under_pressure() {
        for (is_urgent, deleted, left) in [(false, 20, 4), (false, 2, 24), (true, 2, 22)] {
            let found = left_after(is_urgent, 0, |_, group| {
                (0..deleted).for_each(|number| group.delete(Family::Streams, &key(number)));
            });
            assert_eq!(found, left);
        }
    }

    #[test]
    fn a_small_budget_tolerates_less_garbage() {
        for (budget_bytes, left) in [(32 << 20, 14), (1 << 30, 24), (0, 24)] {
            let found = left_after(false, budget_bytes, |_, group| {
                (0..10).for_each(|number| group.delete(Family::Streams, &key(number)));
            });
            assert_eq!(found, left, "with a budget of {budget_bytes}");
        }
    }

    #[test]
    fn a_cleared_partition_is_compacted() {
        let left = left_after(false, 0, |database, group| {
            database.note_cleared(3);
            group.delete_range(Family::Streams, &key(0), &key(24));
        });
        assert_eq!(left, 0);
    }
}
