//! Tests of what a round of the reclaimer frees, and of what it leaves in place.

use std::ops::{Bound, ControlFlow};

use rocksdb::perf::set_perf_stats;
use rocksdb::{PerfContext, PerfMetric, PerfStatsLevel, WaitForCompactOptions};
use store_model::{LogKey, Sink, Source, WallClock, Writer};
use tempfile::TempDir;
use wire_message::Seed;

use super::*;
use crate::view::View;
use crate::{Group, Options};

struct Rig {
    reclaimer: Reclaimer,
    database: Arc<Database>,
    _folder: TempDir,
}

impl Rig {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let opened = Database::open(folder.path(), Options::default(), Seed(5));
        let database = Arc::new(opened.expect("the folder is new").0);
        Self {
            reclaimer: Reclaimer::new(Arc::clone(&database)),
            database,
            _folder: folder,
        }
    }

    /// Calls `write` for each number, in groups of a thousand.
    fn write(&self, numbers: std::ops::Range<u64>, write: impl Fn(&mut Group<'_>, u64)) {
        let mut group = self.database.group();
        for first in numbers.clone().step_by(1_000) {
            (first..numbers.end.min(first + 1_000)).for_each(|it| write(&mut group, it));
            self.database.write_unsynced(&group).expect("there is room");
            group.clear();
        }
    }

    /// Moves a family's records to the last level.
    fn age(&self, family: Family) {
        let (rocks, all) = (self.database.rocks(), None::<&[u8]>);
        rocks.compact_range_cf(self.database.family(family), all, all);
    }

    /// Runs a round to its end, and waits for the compactions that `RocksDB` begins by itself.
    fn round(&mut self, is_urgent: bool, budget_bytes: u64) {
        self.reclaimer.begin_passes(is_urgent, budget_bytes);
        for (family, progress) in Family::ALL.into_iter().zip(&mut self.reclaimer.families) {
            while progress.pass.is_some() {
                progress.step(&self.database, family);
            }
            progress.wasted = None;
        }
        let options = WaitForCompactOptions::default();
        let waited = self.database.rocks().wait_for_compact(&options);
        waited.expect("there is room");
    }

    fn tables(&self, family: Family) -> BTreeSet<String> {
        let tables = Tables::take(&mut self.database.table_files(), family);
        tables.0.into_iter().map(|it| it.name).collect()
    }

    fn mebibytes(&self) -> u64 {
        self.database.tables_bytes() >> 20
    }

    /// The deleted and hidden keys that a read of the first record of `owner` skips.
    fn skipped(&self, family: Family, owner: u64) -> u64 {
        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut context = PerfContext::default();
        context.reset();
        let (view, prefix) = (View::of(&self.database), &key(owner, 0)[..8]);
        let mut stop = |_: &[u8], _: &[u8]| ControlFlow::Break(());
        let walked = view.walk(family, prefix, Bound::Unbounded, &mut stop);
        walked.expect("the disk can be read");
        context.metric(PerfMetric::InternalDeleteSkippedCount)
            + context.metric(PerfMetric::InternalKeySkippedCount)
    }
}

/// The key of a record of a session, stream or action in partition 3.
fn key(owner: u64, number: u64) -> Vec<u8> {
    [Number(owner).in_partition(3).0, number]
        .map(u64::to_be_bytes)
        .concat()
}

/// A store with 24 records of a mebibyte.
fn large_records() -> Rig {
    let (rig, value) = (Rig::new(), vec![7; 1 << 20]);
    rig.write(0..24, |group, it| {
        group.put(Family::Streams, &key(1, it), &value);
    });
    rig.age(Family::Streams);
    rig
}

/// The mebibytes that one round leaves of them.
fn left_after(deleted: u64, is_urgent: bool, budget_bytes: u64) -> u64 {
    let mut rig = large_records();
    rig.write(0..deleted, |group, it| {
        group.delete(Family::Streams, &key(1, it));
    });
    rig.round(is_urgent, budget_bytes);
    rig.mebibytes()
}

#[test]
fn much_garbage_is_compacted_and_little_only_under_pressure() {
    for (is_urgent, deleted, left) in [(false, 20, 4), (false, 2, 24), (true, 2, 22)] {
        assert_eq!(left_after(deleted, is_urgent, 0), left);
    }
}

#[test]
fn a_small_budget_tolerates_less_garbage() {
    for (budget_bytes, left) in [(32 << 20, 14), (1 << 30, 24), (0, 24)] {
        let found = left_after(10, false, budget_bytes);
        assert_eq!(found, left, "with a budget of {budget_bytes}");
    }
}

#[test]
fn a_backlog_that_is_drained_in_parts_frees_each() {
    let mut rig = large_records();
    for (deleted, is_urgent, left) in [(0..12, true, 12), (12..18, false, 6), (18..24, false, 0)] {
        rig.write(deleted, |group, it| {
            group.delete(Family::Streams, &key(1, it));
        });
        rig.round(is_urgent, 32 << 20);
        assert_eq!(rig.mebibytes(), left);
    }
}

#[test]
fn a_cleared_partition_is_compacted() {
    let mut rig = large_records();
    rig.database
        .note_range_deletion(&Operation::ClearPartition { partition: 3 });
    rig.write(0..1, |group, _| {
        group.delete_range(Family::Streams, &key(1, 0), &key(1, 24));
    });
    rig.round(false, 0);
    assert_eq!(rig.mebibytes(), 0);
}

#[test]
fn live_traffic_leaves_a_backlog_in_place_until_that_is_drained() {
    let mut rig = Rig::new();
    for family in [
        Family::Bodies,
        Family::Buffers,
        Family::Delayed,
        Family::Outbox,
        Family::PartitionBuffers,
        Family::Queue,
        Family::Retained,
        Family::Streams,
    ] {
        // The odd owners are offline.
        let (cold, hot) = (|it| key(it % 10 * 2 + 1, it), |it| key(it % 11 * 2, it));
        rig.write(0..2_000, |group, it| {
            group.put(family, &cold(it), &[7; 2048]);
        });
        rig.age(family);
        let backlog = rig.tables(family);
        for first in [0, 5_000] {
            rig.write(first..first + 5_000, |group, it| {
                group.put(family, &hot(it), &[7; 256]);
                group.delete(family, &hot(it));
            });
            rig.round(false, 32 << 20);
            assert!(rig.tables(family).is_superset(&backlog), "{family:?}");
        }
        assert!(rig.tables(family).len() > backlog.len(), "it was flushed");
        rig.write(0..2_000, |group, it| group.delete(family, &cold(it)));
        rig.round(false, 32 << 20);
        assert_eq!(rig.mebibytes(), 0, "{family:?}");
    }
}

#[test]
fn a_read_after_a_million_deletions_skips_few_keys() {
    let (mut rig, family) = (Rig::new(), Family::Queue);
    rig.write(0..10_000, |group, it| {
        group.put(family, &key(it % 2 * 2 + 1, it), &[7; 2048]);
    });
    rig.write(0..1_000_001, |group, it| {
        group.put(family, &key(2, it), &[7; 32]);
    });
    rig.age(family);
    rig.write(0..1_000_000, |group, it| group.delete(family, &key(2, it)));
    assert!(rig.skipped(family, 2) > 0);
    rig.round(false, 0);
    assert_eq!(rig.skipped(family, 2), 0);
}

#[test]
fn single_deletes_leave_nothing_to_skip() {
    let (rig, family) = (Rig::new(), Family::Queue);
    rig.write(0..1_000, |group, it| {
        group.put(family, &key(2, it), &[7; 256]);
        group.single_delete(family, &key(2, it));
    });
    let flushed = rig.database.rocks().flush_cf(rig.database.family(family));
    flushed.expect("there is room");
    assert_eq!((rig.skipped(family, 2), rig.tables(family).len()), (0, 0));
}

#[test]
fn a_log_is_rewritten_only_when_most_of_it_is_trimmed_or_space_is_short() {
    let (partition, family) = (3, Family::Log);
    for (through, is_urgent, left) in [(14, false, 24), (20, false, 4), (16, true, 8)] {
        let (mut rig, value) = (Rig::new(), vec![7; 1 << 16]);
        rig.write(1..24 * 16 + 1, |group, index| {
            group.put(family, &LogKey { partition, index }.to_bytes(), &value);
        });
        rig.age(family);
        let trim = Operation::TrimLog {
            partition,
            after: 0,
            through: through * 16,
            epoch: 1,
        };
        rig.database.note_range_deletion(&trim);
        rig.write(0..1, |group, _| {
            Writer::new(WallClock::default(), Number(0), 0).apply(&trim, group);
        });
        rig.round(is_urgent, 32 << 20);
        assert_eq!(rig.mebibytes(), left, "through {through}");
    }
}
