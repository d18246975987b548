//! Restarts, backups and repairs of a store with partitions.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use store_archive::ExportError;
use store_model::{
    Due, Family, ImportItem, ImportPhase, ImportRecord, Number, Operation, Read, UnixMillis,
    WallClock,
};
use store_rocks::{Existing, ImportSource, Settings, repair, restore};
use tempfile::TempDir;

use crate::log::{copy, log};
use crate::operations::{enqueue, put_session};
use crate::replication::{NEXT, entry, put_outbox, replicate, session, state, write_log};
use crate::rig::{CLOCK, OPTIONS, ask, lazy_batch, open, start, write};

fn folder() -> TempDir {
    crate::file_locks::tempdir().expect("the disk is writable")
}

/// A closed store with ten local sessions, and optionally ten replicated ones.
fn filled(has_partitions: bool) -> TempDir {
    let folder = folder();
    let (store, mut ports) = start(folder.path(), 1, Settings::default());
    for index in 1..=10 {
        let mut operations = vec![put_session(index)];
        operations.extend(has_partitions.then(|| put_session(session(3, index))));
        write(&mut ports[0], index, replicate(index, operations));
    }
    assert_eq!(
        (store.has_partitions(), store.has_lost_data()),
        (has_partitions, false)
    );
    folder
}

fn has_lost_data(folder: &Path) -> bool {
    open(folder).0.has_lost_data()
}

#[test]
fn unsynced_entries_that_a_restart_finds_no_longer_depend_on_the_wal() {
    let [running, killed, unpowered] = [folder(), folder(), folder()];
    let settings = Settings {
        sync_interval: Duration::from_hours(1),
        ..Settings::default()
    };
    let (_store, mut ports) = start(running.path(), 1, settings);
    let entries = [entry(2, vec![put_session(session(3, 1))])];
    let (read, expected) = (
        Read::LogState { partition: 3 },
        state(&[(2, 1)], 0, &entries),
    );
    ports[0]
        .submit(lazy_batch(1, vec![write_log(3, 0, 0, &entries)]))
        .expect("the ring has room");
    assert_eq!(ask(&mut ports[0], read.clone()), expected);
    copy(running.path(), killed.path());
    let _restarted = open(killed.path());
    copy(killed.path(), unpowered.path());
    for file in fs::read_dir(unpowered.path().join("records")).expect("it is a folder") {
        let path = file.expect("it can be listed").path();
        if path.extension().is_some_and(|end| end == "log") {
            fs::write(path, []).expect("the disk is writable");
        }
    }
    let (database, opened) = open(unpowered.path());
    assert_eq!(
        (database.read(&read, CLOCK), opened.first),
        (expected, NEXT)
    );
    assert!(!database.has_lost_data());
}

/// The items of each source in a data directory, which must survive their encoding.
pub(crate) fn sources(data_dir: &Path) -> Vec<Vec<ImportItem>> {
    let read = |folder: &PathBuf| {
        let (source, mut items) = (
            ImportSource::open(folder).expect("it is intact"),
            Vec::new(),
        );
        for phase in [ImportPhase::Sessions, ImportPhase::Messages] {
            let damaged = source.items(phase, &mut |_, item| {
                let (clock, mut bytes) = (WallClock::default(), Vec::new());
                item.encode(clock, &mut bytes);
                assert_eq!(
                    ImportItem::decode(&mut &bytes[..], clock).as_ref(),
                    Some(&item)
                );
                assert_eq!(
                    ImportItem::decode(&mut &bytes[..bytes.len() - 1], clock),
                    None
                );
                items.push(item);
                Ok(())
            });
            assert_eq!(damaged.expect("it can be read"), 0);
        }
        items
    };
    ImportSource::list(data_dir)
        .expect("it is a folder")
        .iter()
        .map(read)
        .collect()
}

#[test]
fn an_archive_holds_partitions_with_their_unapplied_entries() {
    let [replica, target] = [folder(), folder()];
    fs::write(replica.path().join("partition-map-id"), "map").expect("the disk is writable");
    let (store, mut ports) = start(&replica.path().join("store"), 1, Settings::default());
    let [kept, ended] = [session(3, 1), session(3, 2)];
    write(
        &mut ports[0],
        1,
        replicate(
            1,
            vec![put_session(kept), put_session(ended), put_outbox(3, 5)],
        ),
    );
    let unapplied = [entry(
        4,
        vec![
            Operation::DropSession {
                session: Number(ended),
            },
            enqueue(7, &[kept], 0),
        ],
    )];
    write(&mut ports[0], 2, vec![write_log(3, 1, 1, &unapplied)]);
    store
        .copy_partitions(b"map", target.path())
        .expect("the disk is writable");
    drop(store);
    let (database, mut archive) = (open(&replica.path().join("store")).0, Vec::new());
    assert!(matches!(
        database.export(&mut archive),
        Err(ExportError::Partitions)
    ));
    database
        .export_with_state(replica.path(), &mut archive)
        .expect("it can be read");
    restore(
        target.path(),
        OPTIONS,
        &mut &archive[..],
        Existing::Keep,
        Existing::Keep,
        &[],
        &mut |_| true,
    )
    .expect("it is intact");
    assert!(!target.path().join("partition-map-id").exists());
    let copies = sources(target.path());
    assert_eq!(
        copies[0], copies[1],
        "copies of one map have the same identities"
    );
    let records: Vec<_> = copies[0].iter().map(|it| &it.record).collect();
    assert!(
        matches!(
            records[..],
            [
                ImportRecord::Session(_),
                ImportRecord::Entry(..),
                ImportRecord::Outbox(..)
            ]
        ),
        "{records:?}"
    );
}

#[test]
fn a_standalone_broker_absorbs_delayed_messages_but_no_copies_of_wills() {
    let [replica, data_dir] = [folder(), folder()];
    let (store, mut ports) = start(replica.path(), 1, Settings::default());
    let mut will_copy = put_outbox(3, 6);
    if let Operation::Delay { due, .. } = &mut will_copy {
        *due = Due::OnNodeLoss;
    }
    write(
        &mut ports[0],
        1,
        replicate(1, vec![put_outbox(3, 5), will_copy]),
    );
    store
        .copy_partitions(b"map", data_dir.path())
        .expect("the disk is writable");
    let (database, mut opened) = open(&data_dir.path().join("store"));
    assert_eq!(sources(data_dir.path()).concat().len(), 2);
    database
        .absorb_sources(data_dir.path(), &mut opened, UnixMillis(10))
        .expect("the disk is writable");
    assert_eq!(database.check().check.records[Family::Delayed as usize], 1);
}

#[test]
fn setting_aside_again_after_a_crash_adds_nothing() {
    let (original, data_dir) = (filled(true), folder());
    for attempt in ["first", "second"] {
        let store = data_dir.path().join(attempt);
        open(original.path())
            .0
            .checkpoint(&store)
            .expect("the disk is writable");
        let (database, _) = open(&store);
        database
            .set_aside(data_dir.path())
            .expect("the disk is writable");
        assert!(!database.has_partitions() && !database.has_lost_data());
        assert_eq!(database.check().check.sessions, 0);
        assert_eq!(
            sources(data_dir.path())
                .iter()
                .map(Vec::len)
                .collect::<Vec<_>>(),
            [10, 10]
        );
    }
}

#[test]
fn salvage_rebuild_and_checkpoint_mark_only_a_store_with_partitions() {
    for has_partitions in [false, true] {
        let [salvaged, rebuilt, original] = [has_partitions; 3].map(filled);
        let wal = log(salvaged.path());
        let mut bytes = fs::read(&wal).expect("it can be read");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(wal, bytes).expect("the disk is writable");
        fs::write(rebuilt.path().join("damaged"), []).expect("the disk is writable");
        let checkpoint = original.path().join("copy");
        open(original.path())
            .0
            .checkpoint(&checkpoint)
            .expect("the disk is writable");
        assert!(!has_lost_data(original.path()));
        for path in [salvaged.path(), rebuilt.path(), &checkpoint] {
            let (store, mut ports) = start(path, 1, Settings::default());
            assert_eq!(store.has_lost_data(), has_partitions);
            write(
                &mut ports[0],
                1,
                replicate(1, vec![put_session(session(4, 1))]),
            );
            drop(store);
            assert_eq!(has_lost_data(path), has_partitions);
        }
    }
}

#[test]
fn a_repair_sets_the_partitions_aside() {
    for has_partitions in [false, true] {
        let original = filled(has_partitions);
        let to = original.path().join("repaired");
        repair(original.path(), None, &to, OPTIONS).expect("it can be read");
        assert_eq!(
            sources(&to).concat().len(),
            10 * usize::from(has_partitions)
        );
        let (database, opened) = open(&to.join("store"));
        assert!(!database.has_partitions());
        assert_eq!(
            (database.check().check.sessions, opened.first.partition()),
            (10, None)
        );
    }
}

#[test]
fn a_repair_counts_what_only_the_log_of_a_partition_has() {
    let (original, kept) = (folder(), session(3, 1));
    let (store, mut ports) = start(original.path(), 1, Settings::default());
    write(&mut ports[0], 1, replicate(1, vec![put_session(kept)]));
    let unapplied = [entry(4, vec![enqueue(7, &[kept], 0)])];
    write(&mut ports[0], 2, vec![write_log(3, 1, 1, &unapplied)]);
    drop(store);
    let to = original.path().join("repaired");
    let repaired = repair(original.path(), None, &to, OPTIONS).expect("it can be read");
    assert_eq!(repaired.saved.records[usize::from(Family::Queue.tag())], 1);
}
