//! Restarts, backups and repairs of a store with partitions.

use std::fs;
use std::path::Path;
use std::time::Duration;

use store_archive::ExportError;
use store_model::Read;
use store_rocks::{Existing, ImportError, Settings, import, repair};
use tempfile::TempDir;

use crate::log::{copy, log};
use crate::operations::put_session;
use crate::replication::{NEXT, entry, replicate, session, state, write_log};
use crate::rig::{CLOCK, OPTIONS, ask, lazy_batch, open, start, stored, write};

fn folder() -> TempDir {
    tempfile::tempdir().expect("the disk is writable")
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

#[test]
fn export_and_import_are_refused() {
    let (replica, standalone, mut archive) = (filled(true), filled(false), Vec::new());
    let before = stored(replica.path());
    let refused = open(replica.path()).0.export(&mut archive);
    assert!(matches!(refused, Err(ExportError::Partitions)) && archive.is_empty());
    open(standalone.path())
        .0
        .export(&mut archive)
        .expect("it has no partitions");
    let refused = import(
        replica.path(),
        OPTIONS,
        &mut &archive[..],
        Existing::Replace,
    );
    assert!(
        matches!(refused, Err(ImportError::Partitions)),
        "{refused:?}"
    );
    assert_eq!(stored(replica.path()), before);
    assert!(!has_lost_data(replica.path()));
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
fn a_repair_keeps_only_local_records_and_marks_the_loss() {
    for has_partitions in [false, true] {
        let original = filled(has_partitions);
        let to = original.path().join("repaired");
        let repaired = repair(original.path(), None, &to, OPTIONS).expect("it can be read");
        assert_eq!(repaired.damage.len(), usize::from(has_partitions));
        let (database, opened) = open(&to.join("store"));
        assert_eq!(
            (database.has_partitions(), database.has_lost_data()),
            (false, has_partitions)
        );
        assert_eq!(
            (database.check().check.sessions, opened.first.partition()),
            (10, None)
        );
    }
}
