//! A replica that meets damage fails, and is then emptied, or treated as a standalone store.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use store_model::{
    Answer, Family, ImportItem, ImportRecord, LogKey, Number, Operation, PutSubscription, Read,
    StoreState, Subscription,
};
use store_rocks::{
    DamagedStore, Database, ImportSource, OpenError, Opened, Settings, check, damage_found_at,
    damage_reports, repair,
};
use tempfile::TempDir;
use wire_message::Seed;

use crate::buffers::{append, entries};
use crate::damage::damage;
use crate::operations::{enqueue, put_session};
use crate::partitions::sources;
use crate::repairs::tables;
use crate::replication::{entry, replicate, session, write_log};
use crate::rig::{OPTIONS, ask, open, queue, start, start_shared, until, write};

const ENTRIES: usize = 400;

/// A data directory whose tables hold a replicated session with a queue.
fn data_dir() -> TempDir {
    let data_dir = crate::file_locks::tempdir().expect("the disk is writable");
    fs::write(data_dir.path().join("partition-map-id"), "map").expect("the disk is writable");
    let (folder, owner) = (data_dir.path().join("store"), session(3, 1));
    let (store, mut ports) = start(&folder, 1, Settings::default());
    let queued = (100..)
        .take(ENTRIES)
        .map(|number| enqueue(number, &[owner], 0));
    let operations = std::iter::once(put_session(owner)).chain(queued);
    write(&mut ports[0], 1, replicate(1, operations.collect()));
    drop((store, ports));
    drop(open(&folder));
    data_dir
}

fn open_replica(data_dir: &Path) -> Result<(Database, Opened), OpenError> {
    Database::open_to_serve(&data_dir.join("store"), OPTIONS, Seed(5), Some(Seed(5)))
}

fn request_rebuild(data_dir: &Path) {
    fs::write(data_dir.join("store/damaged"), "cause").expect("the disk is writable");
}

/// Zeroes a sector of the family's first table, and returns the table's new content.
fn zero_sector(data_dir: &Path, family: Family, sector: usize) -> Option<Vec<u8>> {
    let table = tables(data_dir, family).into_iter().next()?;
    let mut bytes = fs::read(&table).expect("it can be read");
    bytes.chunks_mut(512).nth(sector)?.fill(0);
    fs::write(table, &bytes).expect("the disk is writable");
    Some(bytes)
}

/// Finds the damage as a start does, and acts on the cluster's answer.
fn resolve(data_dir: &Path, have_copies: bool) -> Result<(), store_rocks::RepairError> {
    let found = DamagedStore::find(data_dir).expect("it is not in use");
    found.expect("it is damaged").resolve(have_copies)
}

fn assert_emptied(data_dir: &Path) {
    assert!(matches!(DamagedStore::find(data_dir), Ok(None)));
    let (database, opened) = open_replica(data_dir).expect("it is new");
    assert!(!database.has_partitions() && !database.has_lost_data() && opened.seed == Seed(5));
    assert!(database.check().is_sound());
    assert!(!data_dir.join("store/records.mended").exists());
}

/// The content of every table, log and manifest.
fn files(data_dir: &Path) -> BTreeSet<Vec<u8>> {
    let listed = fs::read_dir(data_dir.join("store/records")).expect("it is a folder");
    let paths = listed.flatten().map(|it| it.path());
    let is_data = |name: &str| {
        [".sst", ".log", "MANIFEST"]
            .iter()
            .any(|it| name.contains(it))
    };
    let paths = paths.filter(|it| is_data(&it.to_string_lossy()));
    paths
        .map(|it| fs::read(it).expect("it can be read"))
        .collect()
}

/// Starts as a cluster node with the last copy does, and returns the messages that it has set aside.
fn restart(data_dir: &Path) -> Vec<ImportItem> {
    let (database, opened) = open_replica(data_dir).expect("it is rebuilt");
    assert!(database.has_lost_data() && opened.seed == Seed(5));
    database.set_aside(data_dir).expect("it can be read");
    assert!(!database.has_partitions() && database.check().is_sound());
    assert_eq!(damage_found_at(data_dir), None);
    let mut items = sources(data_dir).concat();
    items.retain(|it| matches!(it.record, ImportRecord::Entry(..)));
    items
}

#[test]
fn neither_a_read_nor_a_snapshot_passes_on_damage() {
    let snapshot = Read::Snapshot {
        partition: 3,
        id: 1,
        is_first: true,
    };
    for read in [queue(session(3, 1)), snapshot] {
        for is_block_damaged in [true, false] {
            let folder = data_dir();
            if is_block_damaged {
                zero_sector(folder.path(), Family::Queue, 1).expect("it is long enough");
            } else {
                damage(&folder.path().join("store"), Family::Queue, &[]);
            }
            let opened = open_replica(folder.path()).expect("nothing has read the queue");
            let (store, mut ports, _) = start_shared(opened, 1, Settings::default());
            assert_eq!(ask(&mut ports[0], read.clone()), Answer::Unreadable);
            until("the store fails", || store.state() == StoreState::Failed);
            assert_eq!(store.stats().damaged, 0, "nothing is quarantined");
            assert!(damage_found_at(folder.path()).is_some());
        }
    }
}

#[test]
fn a_zeroed_sector_costs_its_block_and_the_table_is_kept() {
    let folder = data_dir();
    let damaged = zero_sector(folder.path(), Family::Queue, 10);
    let checked = check(&folder.path().join("store"), OPTIONS).expect("it can be opened");
    assert_eq!(
        (checked.damaged_blocks, damage_found_at(folder.path())),
        (1, None)
    );
    request_rebuild(folder.path());
    let lost = ENTRIES - restart(folder.path()).len();
    assert!((1..ENTRIES / 4).contains(&lost), "{lost}");
    let (kept, report) = damage_reports(folder.path()).remove(0);
    assert!(
        report.contains("blocks: 1, of which unreadable: 1"),
        "{report}"
    );
    let children = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let originals = children(&kept).flat_map(|it| children(&it.path()));
    assert!(originals.map(|it| fs::read(it.path()).ok()).eq([damaged]));
}

#[test]
fn a_replica_is_emptied_whichever_end_of_any_table_is_zeroed() {
    for family in [Family::Meta, Family::Sessions, Family::Queue, Family::Log] {
        for is_end in [false, true] {
            let folder = data_dir();
            let size = tables(folder.path(), family)[0]
                .metadata()
                .expect("it exists")
                .len();
            let last = usize::try_from((size - 1) / 512).expect("it is small");
            zero_sector(folder.path(), family, usize::from(is_end) * last).expect("it exists");
            // Only a table without its footer prevents opening.
            if is_end {
                open_replica(folder.path()).expect_err("a table is unreadable");
            } else {
                request_rebuild(folder.path());
            }
            resolve(folder.path(), true).expect("the disk is writable");
            assert_emptied(folder.path());
            assert_eq!(damage_reports(folder.path()).len(), 1);
        }
    }
}

#[test]
fn the_last_copy_gives_up_no_table_and_no_manifest() {
    for is_manifest in [false, true] {
        let folder = data_dir();
        let records = folder.path().join("store/records");
        let current = fs::read_to_string(records.join("CURRENT")).expect("it exists");
        let lost = if is_manifest {
            records.join(current.trim_end())
        } else {
            tables(folder.path(), Family::Queue).remove(0)
        };
        fs::remove_file(lost).expect("it exists");
        let before = files(folder.path());
        open_replica(folder.path()).expect_err("a file is missing");
        resolve(folder.path(), false).expect("the disk is writable");
        let requested = damage_found_at(folder.path());
        let error = open_replica(folder.path()).expect_err("a file is missing");
        assert!(error.to_string().contains("skein data repair"), "{error}");
        assert_eq!(files(folder.path()), before);
        assert_eq!(damage_found_at(folder.path()), requested);
        // The next start asks again.
        resolve(folder.path(), true).expect("the disk is writable");
        assert_emptied(folder.path());
    }
}

#[test]
fn a_read_error_leaves_the_last_copy_as_it_is() {
    let folder = data_dir();
    let cause = "IO error: While pread offset 0 len 9: 000009.sst: Input/output error";
    fs::write(folder.path().join("store/damaged"), cause).expect("the disk is writable");
    resolve(folder.path(), false).expect("the disk is writable");
    let (database, _) = open_replica(folder.path()).expect("it is intact");
    assert!(database.has_partitions() && !database.has_lost_data());
    assert_eq!(damage_found_at(folder.path()), None);
}

#[test]
fn a_rebuild_that_version_0_6_0_has_begun_is_completed_either_way() {
    for have_copies in [false, true] {
        let folder = data_dir();
        let store = folder.path().join("store");
        request_rebuild(folder.path());
        fs::write(store.join("lost-data"), "incomplete\n").expect("the disk is writable");
        for left in [
            "records.mended/scratch",
            "records.damaged/17",
            "records.damaged/18",
            "records.damaged/19",
        ] {
            fs::create_dir_all(store.join(left)).expect("the disk is writable");
        }
        resolve(folder.path(), have_copies).expect("the disk is writable");
        if have_copies {
            assert_emptied(folder.path());
        } else {
            assert_eq!(restart(folder.path()).len(), ENTRIES);
        }
    }
}

#[test]
fn the_action_buffers_of_a_node_are_never_deleted_with_its_store() {
    for damaged in [Family::Queue, Family::Buffers] {
        let folder = data_dir();
        let path = folder.path().join("store");
        let (store, mut ports) = start(&path, 1, Settings::default());
        write(&mut ports[0], 1, vec![append("a", b"out")]);
        drop((store, ports));
        drop(open(&path));
        fs::write(&tables(folder.path(), damaged)[0], "cut").expect("the disk is writable");
        let before = files(folder.path());
        request_rebuild(folder.path());
        resolve(folder.path(), true).expect("the disk is writable");
        if damaged == Family::Buffers {
            assert_eq!(files(folder.path()), before);
        } else {
            assert_emptied(folder.path());
            let (store, _ports) = start(&path, 1, Settings::default());
            assert_eq!(entries(&store, "a").1, b"out");
        }
    }
}

#[test]
fn a_verification_finds_a_damaged_block_or_record() {
    let verify = |data_dir: &Path| {
        let opened = open_replica(data_dir).expect("nothing has read the queue");
        let (store, _ports, _) = start_shared(opened, 1, Settings::default());
        let mut step = Ok(Some(store_rocks::VerifyCursor::default()));
        while let Ok(Some(cursor)) = &step {
            step = store.verify(cursor);
        }
        step.is_ok()
    };
    let [intact, block, record] = [(); 3].map(|()| data_dir());
    zero_sector(block.path(), Family::Queue, 10).expect("it is long enough");
    damage(&record.path().join("store"), Family::Queue, &[]);
    let found = [intact, block, record].map(|it| verify(it.path()));
    assert_eq!(found, [true, false, false]);
}

#[test]
fn a_copy_with_a_gap_hides_no_message_of_another_copy() {
    let copies = [Some(10), None, None].map(|sector| {
        let folder = data_dir();
        sector.and_then(|sector| zero_sector(folder.path(), Family::Queue, sector));
        request_rebuild(folder.path());
        restart(folder.path())
    });
    // As a leader does.
    let mut highest = BTreeMap::new();
    let admitted = copies.each_ref().map(|items| {
        let is_new = |item: &&ImportItem| {
            let last = highest.entry(item.producer).or_insert(0);
            let is_new = item.sequence > *last;
            *last = item.sequence.max(*last);
            is_new
        };
        items.iter().filter(is_new).count()
    });
    assert!(copies[0].len() < ENTRIES);
    assert_eq!(admitted, [copies[0].len(), ENTRIES, 0]);
}

#[test]
fn a_repaired_copy_is_incomplete_if_it_was_damaged() {
    for sector in [Some(10), None] {
        let folder = data_dir();
        sector.and_then(|sector| zero_sector(folder.path(), Family::Queue, sector));
        let to = folder.path().join("repaired");
        repair(&folder.path().join("store"), None, &to, OPTIONS).expect("it can be read");
        let source = ImportSource::open(&ImportSource::list(&to).unwrap()[0]).unwrap();
        assert_eq!(source.is_incomplete(), sector.is_some());
    }
}

#[test]
fn a_replica_that_keeps_getting_damaged_stays_out() {
    let folder = data_dir();
    let refill = || {
        request_rebuild(folder.path());
        resolve(folder.path(), true)
    };
    let obstacle = folder.path().join("store/records.mended");
    fs::write(&obstacle, "").expect("the disk is writable");
    for _ in 0..4 {
        refill().expect_err("a file is in the way, and failures do not count");
    }
    fs::remove_file(obstacle).expect("it exists");
    for _ in 0..3 {
        refill().expect("it is emptied");
    }
    let error = refill().expect_err("the fourth is refused");
    assert!(error.to_string().contains(store_rocks::REPEATED_DAMAGE));
    fs::remove_dir_all(folder.path().join("store/records.damaged")).expect("it exists");
    refill().expect("it is emptied");
}

#[test]
fn unapplied_entries_around_a_damaged_one_are_kept() {
    let folder = data_dir();
    let path = folder.path().join("store");
    let (store, mut ports) = start(&path, 1, Settings::default());
    let log = [600, 601, 602].map(|it| entry(2, vec![enqueue(it, &[session(3, 1)], 0)]));
    write(&mut ports[0], 1, vec![write_log(3, 1, 1, &log)]);
    drop((store, ports));
    let key = LogKey {
        partition: 3,
        index: 3,
    };
    damage(&path, Family::Log, &key.to_bytes());
    request_rebuild(folder.path());
    assert_eq!(restart(folder.path()).len(), ENTRIES + 2);
    let found = ImportSource::list(folder.path()).expect("it is a folder");
    let source = ImportSource::open(&found[0]).expect("it is intact");
    assert_eq!(source.last_entry(3), (2, 4));
}

#[test]
fn a_copy_without_a_subscription_hides_no_other() {
    let subscription = Subscription {
        qos: wire_message::Qos::AtLeastOnce,
        no_local: false,
        retain_as_published: false,
        retain_handling: 0,
        exclusive: false,
        identifier: None,
        owes_retained: false,
        position: None,
    };
    // As a leader does: a producer's later records add subscriptions.
    let (mut highest, mut joined) = (BTreeMap::new(), Vec::new());
    for filter in ["a", "b", "b"] {
        let folder = data_dir();
        let (store, mut ports) = start(&folder.path().join("store"), 1, Settings::default());
        let subscribe = Operation::PutSubscription(Box::new(PutSubscription {
            session: Number(session(3, 1)),
            filter: filter.into(),
            subscription,
        }));
        write(&mut ports[0], 1, replicate(2, vec![subscribe]));
        drop((store, ports));
        request_rebuild(folder.path());
        restart(folder.path());
        for item in sources(folder.path()).concat() {
            let last = highest.entry(item.producer).or_insert(0);
            if let ImportRecord::Session(imported) = item.record
                && (1..item.sequence).contains(last)
            {
                joined.extend(
                    imported
                        .session
                        .subscriptions
                        .into_iter()
                        .map(|it| it.filter.to_string()),
                );
            }
            *last = item.sequence.max(*last);
        }
    }
    assert_eq!(joined, ["a", "b"]);
}
