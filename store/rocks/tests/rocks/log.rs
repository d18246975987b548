//! Recovery from truncated and corrupt write-ahead logs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use store_model::{EntryPlace, Family, Number, Operation};
use store_rocks::{LogDamage, Settings, check, check_log, damage_reports};
use tempfile::TempDir;

use crate::operations::enqueue;
use crate::oracle::Oracle;
use crate::rig::{OPTIONS, batch, image, lazy_batch, open, start, stored, until, write};

const GROUPS: u64 = 20;

/// A store whose groups are one entry each, all of them in the log only.
fn store(folder: &Path, groups: u64) {
    let (_store, mut ports) = start(folder, 1, Settings::default());
    for number in 1..=groups {
        write(&mut ports[0], number, vec![enqueue(number, &[7], 0)]);
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    let (from, to) = (from.join("records"), to.join("records"));
    // An open database flushes and compacts in the background. A copy that overlaps that may lack a table of its manifest.
    for attempt in 0.. {
        assert!(attempt < 1_000, "the database keeps changing");
        fs::create_dir_all(&to).expect("the disk is writable");
        let before = files_with_sizes(&from);
        for (path, _) in &before {
            let name = path.file_name().expect("a file has a name");
            let copied = fs::copy(path, to.join(name));
            assert!(copied.is_ok() || !path.exists(), "{copied:?}");
        }
        if files_with_sizes(&from) == before {
            return;
        }
        fs::remove_dir_all(&to).expect("the disk is writable");
    }
}

/// Ordered by name. A file that was just deleted has no size.
fn files_with_sizes(folder: &Path) -> Vec<(PathBuf, Option<u64>)> {
    let files = fs::read_dir(folder).expect("it is a folder");
    let mut files: Vec<_> = files
        .map(|file| file.expect("it can be listed"))
        .map(|file| (file.path(), file.metadata().ok().map(|it| it.len())))
        .collect();
    files.sort_unstable();
    files
}

fn logs(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(folder.join("records")).expect("it is a folder");
    let paths = files.map(|file| file.expect("it can be listed").path());
    paths.filter(|path| path.extension().is_some_and(|end| end == "log"))
}

/// The largest WAL file.
pub(crate) fn log(folder: &Path) -> PathBuf {
    let size = |path: &PathBuf| fs::metadata(path).expect("it exists").len();
    logs(folder).max_by_key(size).expect("there is a log")
}

/// Counts the recovered groups. Asserts that they are a prefix, and that a later write survives.
fn found(folder: &Path) -> u64 {
    let (database, _) = open(folder);
    let before = image(&database);
    drop(database);
    let count = before.prefixed(Family::Queue, &[]).count() as u64;
    let mut oracle = Oracle::default();
    for number in 1..=count {
        oracle.apply(&enqueue(number, &[7], 0));
    }
    assert_eq!(Oracle::of(&before), oracle);
    let (store, mut ports) = start(folder, 1, Settings::default());
    let after = enqueue(1_000, &[7], 0);
    oracle.apply(&after);
    ports[0]
        .submit(batch(1, vec![after]))
        .expect("the ring has room");
    drop((store, ports));
    let (database, _) = open(folder);
    assert_eq!(Oracle::of(&image(&database)), oracle);
    count
}

#[test]
fn a_cut_log_ends_with_the_last_whole_group() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), GROUPS);
    let length = fs::metadata(log(folder.path())).expect("it exists").len();
    let mut last = GROUPS + 1;
    for cut in [0, 1, 10, 1_000, length - 600, length - 3] {
        let copied = crate::file_locks::tempdir().expect("the disk is writable");
        copy(folder.path(), copied.path());
        let file = fs::OpenOptions::new().write(true).open(log(copied.path()));
        file.expect("it exists")
            .set_len(length - cut)
            .expect("it can be cut");
        // The largest cut also tears the group that created the store.
        let count = found(copied.path());
        assert!(count <= last, "{cut} bytes less: {count} after {last}");
        match cut {
            0 => assert_eq!(count, GROUPS),
            1 | 10 => assert_eq!(count, GROUPS - 1),
            _ => assert!(count < GROUPS - 1),
        }
        last = count;
    }
    assert_eq!(last, 0);
}

/// Changes the bytes of the log in a copy of the store.
fn changed(folder: &Path, change: impl FnOnce(&mut [u8])) -> TempDir {
    let copied = crate::file_locks::tempdir().expect("the disk is writable");
    copy(folder, copied.path());
    let path = log(copied.path());
    let mut bytes = fs::read(&path).expect("it can be read");
    change(&mut bytes);
    fs::write(&path, bytes).expect("the disk is writable");
    copied
}

/// The numbers of `1..=groups` that a start does not find in the queue.
pub(crate) fn missing(folder: &Path, groups: u64) -> Vec<u64> {
    let image = stored(folder);
    let number =
        |key: &[u8]| u64::from_be_bytes(*key.last_chunk().expect("a key ends with a number"));
    let found: BTreeSet<_> = image
        .prefixed(Family::Queue, &[])
        .map(|(key, _)| number(key))
        .collect();
    (1..=groups)
        .filter(|number| !found.contains(number))
        .collect()
}

fn damage(folder: &Path) -> Option<LogDamage> {
    check_log(folder).expect("the log can be read")
}

#[test]
fn a_changed_byte_in_the_last_group_is_a_torn_tail() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), GROUPS);
    let copied = changed(folder.path(), |bytes| bytes[bytes.len() - 3] ^= 0x10);
    assert_eq!(damage(copied.path()), None);
    assert_eq!(found(copied.path()), GROUPS - 1);
    assert_eq!(damage_reports(copied.path()), []);
}

#[test]
fn every_changed_byte_before_the_last_group_is_found() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), 2);
    let before_last = fs::metadata(log(folder.path())).expect("it exists").len();
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), 3);
    let path = log(folder.path());
    let bytes = fs::read(&path).expect("it can be read");
    for at in 0..usize::try_from(before_last).expect("a short log") {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        fs::write(&path, changed).expect("the disk is writable");
        let damage = damage(folder.path()).unwrap_or_else(|| panic!("byte {at}"));
        assert!(
            damage.offset <= at as u64 && damage.lost_writes > 0,
            "byte {at}: {damage}"
        );
    }
}

#[test]
fn a_changed_byte_costs_its_group_and_is_reported() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), 800);
    let copied = changed(folder.path(), |bytes| {
        assert!(bytes.len() > 3 << 15, "{} bytes", bytes.len());
        let key = 100_u64.to_be_bytes();
        let at = bytes.windows(8).rposition(|bytes| bytes == key);
        bytes[at.expect("it is in the log")] ^= 0x10;
    });
    let folder = copied.path();
    let (path, damage) = (log(folder), damage(folder).expect("it is damaged"));
    let original = fs::read(&path).expect("it can be read");
    assert_eq!(damage.file, path);
    assert!(
        damage.lost_writes <= 2 && damage.later_writes >= 700,
        "{damage}"
    );
    let checked = check(folder, OPTIONS).expect("it can be opened");
    assert_eq!(checked.damaged_files, [damage.to_string()]);
    assert_eq!(missing(folder, 800), [100]);
    // The report and the original WAL survive further restarts.
    assert_eq!(missing(folder, 800), [100]);
    let kept = folder.join("records.damaged");
    assert_eq!(damage_reports(folder), [(kept.clone(), damage.to_string())]);
    let name = path.file_name().expect("a file has a name");
    assert!(fs::read(kept.join(name)).expect("it is kept") == original);
    assert_eq!(self::damage(folder), None);
}

/// Without valid lengths, a payload could imitate a record, so recovery resumes at the next 32 KiB block.
#[test]
fn a_zeroed_sector_costs_the_rest_of_its_block() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    store(folder.path(), 800);
    let copied = changed(folder.path(), |bytes| bytes[20_480..24_576].fill(0));
    let damage = damage(copied.path()).expect("it is damaged");
    let missing = missing(copied.path(), 800);
    let lost = missing.len() as u64;
    assert!(
        (20..120).contains(&lost) && missing[0] + lost - 1 == missing[missing.len() - 1],
        "{missing:?}"
    );
    assert!(damage.lost_writes >= lost, "{damage}");
}

/// A power loss may keep later pages of the log and lose earlier ones, if none of them was synced.
#[test]
fn a_gap_among_unsynced_groups_is_a_torn_tail() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let settings = Settings {
        sync_interval: Duration::from_hours(1),
        ..Settings::default()
    };
    let (store, mut ports) = start(folder.path(), 1, settings);
    for number in 1..=GROUPS {
        let next = lazy_batch(number, vec![enqueue(number, &[7], 0)]);
        ports[0].submit(next).expect("the ring has room");
        until("it is written", || store.stats().groups == number);
    }
    let middle = fs::metadata(log(folder.path())).expect("it exists").len() / 2;
    let middle = usize::try_from(middle).expect("a short log");
    let unsynced = changed(folder.path(), |bytes| bytes[middle] ^= 0x10);
    assert_eq!(damage(unsynced.path()), None);
    assert!((1..GROUPS - 1).contains(&found(unsynced.path())));
    // The first of these syncs them, and the second shows that.
    for number in GROUPS + 1..=GROUPS + 2 {
        write(&mut ports[0], number, vec![enqueue(number, &[7], 0)]);
    }
    let synced = changed(folder.path(), |bytes| bytes[middle] ^= 0x10);
    assert!(damage(synced.path()).is_some());
}

/// A recycled WAL file still holds stale groups after its logical end.
#[test]
fn stale_groups_in_a_recycled_wal_are_not_replayed() {
    const ENTRIES: u64 = 1_000;
    const GROUPS: u64 = 300;
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let (store, mut ports) = start(folder.path(), 1, Settings::default());
    let numbers = |group: u64| group * ENTRIES..(group + 1) * ENTRIES;
    for group in 1..=GROUPS {
        // Each group deletes the previous group's entries.
        let removals = numbers(group - 1).filter(|_| group > 1).map(|number| {
            Operation::Remove(EntryPlace {
                session: Number(7),
                priority: 0,
                number: Number(number),
                is_shared: false,
            })
        });
        let entries = numbers(group).map(|number| enqueue(number, &[7], 0));
        write(&mut ports[0], group, removals.chain(entries).collect());
    }
    let said = fs::read_to_string(folder.path().join("records/LOG")).expect("it is text");
    assert!(said.contains("reusing log"), "no log was written again");
    // A copy of the running store would race with compactions. Closing waits for them but may
    // truncate the current WAL, so that is restored as a kill would leave it.
    let wal = logs(folder.path()).max().expect("there is a log");
    let bytes = fs::read(&wal).expect("it can be read");
    drop((store, ports));
    fs::write(wal, bytes).expect("the disk is writable");
    assert_eq!(damage(folder.path()), None);
    let (database, _) = open(folder.path());
    let image = image(&database);
    let found = image.prefixed(Family::Queue, &[]).map(|(key, _)| {
        let number = key.last_chunk().expect("a key ends with a number");
        u64::from_be_bytes(*number)
    });
    assert!(found.eq(numbers(GROUPS)));
}
