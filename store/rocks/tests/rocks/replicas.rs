//! A replica that meets damage fails, and its next start gives up its partitions and keeps what is readable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use store_model::{
    Answer, Family, ImportItem, ImportRecord, LogKey, Number, Operation, PutSubscription, Read,
    StoreState, Subscription,
};
use store_rocks::{
    Database, ImportSource, OpenError, Opened, Settings, check, damage_found_at, damage_reports,
    repair,
};
use tempfile::TempDir;
use wire_message::Seed;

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
    let entries = (100..)
        .take(ENTRIES)
        .map(|number| enqueue(number, &[owner], 0));
    let operations = std::iter::once(put_session(owner)).chain(entries);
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

/// Starts as a cluster node does, and returns the messages that it has set aside.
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
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let originals = entries(&kept).flat_map(|it| entries(&it.path()));
    assert!(originals.map(|it| fs::read(it.path()).ok()).eq([damaged]));
}

#[test]
fn a_replica_starts_whichever_end_of_any_table_is_zeroed() {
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
            if !is_end {
                request_rebuild(folder.path());
            }
            let saved = restart(folder.path()).len();
            let is_queue_intact = matches!(family, Family::Log | Family::Meta);
            assert_eq!(saved == ENTRIES, is_queue_intact, "{family:?}: {saved}");
        }
    }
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
    for _ in 0..3 {
        request_rebuild(folder.path());
        open_replica(folder.path()).expect("it is rebuilt");
    }
    request_rebuild(folder.path());
    let requested = damage_found_at(folder.path());
    let Err(OpenError::RepeatedDamage { reports }) = open_replica(folder.path()) else {
        panic!("the fourth rebuild is refused");
    };
    assert_eq!(damage_found_at(folder.path()), requested);
    fs::remove_dir_all(reports).expect("it exists");
    assert_eq!(restart(folder.path()).len(), ENTRIES);
}

#[test]
fn failed_rebuilds_count_too() {
    let folder = data_dir();
    request_rebuild(folder.path());
    fs::write(folder.path().join("store/records.mended"), "").expect("the disk is writable");
    // Attempts within one millisecond count once.
    let mut errors =
        (0..100).map(|_| open_replica(folder.path()).expect_err("a file is in the way"));
    assert!(errors.any(|it| it.to_string().contains(store_rocks::REPEATED_DAMAGE)));
}

#[test]
fn a_replica_without_a_manifest_keeps_all_its_files() {
    let folder = data_dir();
    let records = folder.path().join("store/records");
    let names = |folder: &Path| {
        let entries = fs::read_dir(folder).expect("it is a folder").flatten();
        entries.map(|it| it.file_name()).collect::<BTreeSet<_>>()
    };
    let current = fs::read_to_string(records.join("CURRENT")).expect("it exists");
    fs::remove_file(records.join(current.trim_end())).expect("it exists");
    let before = names(&records);
    assert_eq!(restart(folder.path()).len(), ENTRIES);
    let (kept, _) = damage_reports(folder.path()).remove(0);
    let mut incidents = names(&kept).into_iter().map(|it| kept.join(it));
    let originals = incidents.find(|it| it.is_dir()).expect("it exists");
    assert_eq!(names(&originals), before);
}

#[test]
fn unapplied_entries_around_a_damaged_one_are_kept() {
    let folder = data_dir();
    let path = folder.path().join("store");
    let (store, mut ports) = start(&path, 1, Settings::default());
    let entries = [600, 601, 602].map(|it| entry(2, vec![enqueue(it, &[session(3, 1)], 0)]));
    write(&mut ports[0], 1, vec![write_log(3, 1, 1, &entries)]);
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
