//! Sample stores of every format, as left by a killed process, all of which must stay readable.
//!
//! When raising the format, write its sample with `SKEIN_WRITE_SAMPLE=1 cargo test -p store-rocks samples`. Keep the
//! earlier samples unchanged. Beside them are samples of an import source, of the files that record damage, and of the
//! markers of a repair and of an unconfirmed copy.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use store_memory::Image;
use store_model::{
    Answer, EntryPlace, FORMAT, Family, ImportItem, ImportPhase, Number, Operation, Read,
    StreamRecord, StreamUpdate, StreamWrite, UnixMillis,
};
use store_rocks::{
    DamagedStore, Database, Existing, ImportSource, KvTable, Settings, check, damage_reports,
    import, is_unconfirmed, set_unconfirmed,
};
use tempfile::TempDir;
use wire_message::Seed;

use crate::buffers::append;
use crate::operations::{enqueue, message, put_session};
use crate::replication::{
    entry, put_outbox, put_sequence, replicate, session, trim_log, write_log,
};
use crate::rig::{OPTIONS, ask, image, numbers, open, queue, start, stored, write};

/// A folder for each format, named by its number.
const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats");

/// The file that lists a sample's expected records.
fn records_file(format: u32) -> PathBuf {
    Path::new(SAMPLES).join(format!("{format}.txt"))
}

/// An archive with a record of each kind.
const ARCHIVE: &str = include_str!("../../../archive/tests/archive/version_1.txt");

/// Inessential files, omitted because they contain paths and timestamps.
const LEFT_OUT: [&str; 3] = ["LOCK", "LOG", "OPTIONS-"];

/// The replicated sessions in the samples from format 3 on.
const REPLICATED: [u64; 2] = [session(3, 1), session(3, 2)];

/// The encoded ID in the sample of `partition-map-id`.
const MAP: &[u8] = br#"{"created_ms":17,"random":42}"#;

fn sample(format: u32) -> PathBuf {
    Path::new(SAMPLES).join(format.to_string())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the disk is writable");
    for file in fs::read_dir(from).expect("it is a folder") {
        let name = file.expect("it can be listed").file_name();
        let text = name.to_string_lossy();
        if !LEFT_OUT.iter().any(|other| text.starts_with(other)) {
            fs::copy(from.join(&name), to.join(&name)).expect("the disk is writable");
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
        text
    })
}

fn format_line(format: u32) -> String {
    format!("meta {} {format:08x}", hex(b"format"))
}

/// A line for each record.
fn text(image: &Image) -> String {
    let mut text = String::new();
    for family in Family::ALL {
        for (key, value) in image.prefixed(family, &[]) {
            let (name, key, value) = (family.name(), hex(key), hex(value));
            writeln!(text, "{name} {key} {value}").expect("writing to a string cannot fail");
        }
    }
    text
}

/// A stream with a record of each kind.
fn stream(number: u64) -> [Operation; 3] {
    let record = StreamRecord {
        offset: 6,
        time: UnixMillis(7),
        key: 8,
        failures: 9,
        message: message("streamed", b"1"),
    };
    let mut update = StreamUpdate {
        latest: vec![record.summary()],
        ..StreamUpdate::default()
    };
    update.head.append(record.summary(), record.time);
    [
        put_session(number),
        Operation::Stream(Number(number), StreamWrite::Put(record)),
        Operation::Stream(Number(number), StreamWrite::Update(Box::new(update))),
    ]
}

/// Writes a sample with records both in SST files and only in the WAL, without a clean shutdown.
fn write_sample() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let digit = |digit: char| u8::try_from(digit.to_digit(16).expect("a digit")).expect("small");
    let digits: Vec<_> = ARCHIVE.lines().flat_map(str::chars).map(digit).collect();
    let archive: Vec<_> = digits.chunks(2).map(|two| 16 * two[0] + two[1]).collect();
    let imported = import(folder.path(), OPTIONS, &mut &archive[..], Existing::Keep);
    imported.expect("the data is intact");
    let (_store, mut ports) = start(folder.path(), 1, Settings::default());
    let more = vec![
        put_session(1_000),
        enqueue(1_001, &[1_000, 1], 0),
        Operation::PutRetained(message("logged", b"1")),
        append("http:a", b"\x00out"),
    ];
    write(&mut ports[0], 1, more);
    let mut applied = Vec::from(REPLICATED.map(put_session));
    applied.push(enqueue(1_001, &REPLICATED, 0));
    applied.extend([put_outbox(3, 1_003), put_sequence(7, 8, &[3])]);
    let output = Box::new(crate::buffers::entry("http:a", b"out"));
    applied.push(Operation::AppendAt(Number(1_004).in_partition(3), output));
    applied.extend(stream(session(3, 3)));
    write(&mut ports[0], 2, replicate(1, applied));
    let remove = Operation::Remove(EntryPlace {
        session: Number(REPLICATED[0]),
        priority: 0,
        number: Number(1_001),
        is_shared: true,
    });
    let unapplied = [
        entry(4, vec![]),
        entry(4, vec![remove, enqueue(1_002, &REPLICATED, 0)]),
    ];
    write(&mut ports[0], 3, vec![write_log(3, 1, 1, &unapplied)]);
    let mut compacted = replicate(1, vec![put_session(session(4, 1))]);
    compacted.extend([trim_log(4, 0, 1), Operation::BeginSnapshot { partition: 5 }]);
    write(&mut ports[0], 4, compacted);
    let to = sample(FORMAT);
    _ = fs::remove_dir_all(&to);
    copy(&folder.path().join("records"), &to);
    let there = crate::file_locks::tempdir().expect("the disk is writable");
    copy(&to, &there.path().join("records"));
    let records = text(&stored(there.path()));
    fs::write(records_file(FORMAT), records).expect("the disk is writable");
}

/// Applies the rest of a sample's log, and verifies the queues.
fn apply_log(folder: &Path) {
    let (_store, mut ports) = start(folder, 1, Settings::default());
    let (port, partition) = (&mut ports[0], 3);
    let Answer::LogState(state) = ask(port, Read::LogState { partition }) else {
        unreachable!("the log is intact");
    };
    assert_eq!((state.epochs, state.applied), (vec![(1, 1), (4, 2)], 1));
    let operations = (2..)
        .zip(state.unapplied)
        .map(|(index, entry)| Operation::ApplyLog {
            partition,
            index,
            data: entry.data,
        });
    write(port, 1, operations.collect());
    let queues = REPLICATED.map(|session| numbers(ask(port, queue(session))));
    assert_eq!(queues, [(vec![1_002], 0), (vec![1_001, 1_002], 0)]);
}

#[test]
fn stores_of_all_formats_open_with_all_records() {
    if std::env::var_os("SKEIN_WRITE_SAMPLE").is_some() {
        write_sample();
    }
    let records = fs::read_to_string(records_file(FORMAT)).expect("it exists");
    for family in Family::ALL {
        let is_there = records.lines().any(|line| line.starts_with(family.name()));
        let is_rare = matches!(family, Family::Dropped | Family::Quarantine);
        assert!(is_there || is_rare, "there is nothing in {family:?}");
    }
    for format in 1..=FORMAT {
        let folder = crate::file_locks::tempdir().expect("the disk is writable");
        copy(&sample(format), &folder.path().join("records"));
        let unopened = check(folder.path(), OPTIONS).expect("it can be read as it is");
        assert!(unopened.is_sound(), "format {format}: {unopened:?}");
        let records = fs::read_to_string(records_file(format)).expect("it exists");
        let records = records.replace(&format_line(format), &format_line(FORMAT));
        let opened = Database::open(folder.path(), OPTIONS, Seed(77));
        let (database, opened) = opened.expect("the store is intact");
        assert_eq!(opened.seed, Seed(5), "format {format}");
        assert_eq!(text(&image(&database)), records, "format {format}");
        drop(database);
        if format >= 3 {
            apply_log(folder.path());
        }
        let found = check(folder.path(), OPTIONS).expect("it can be opened");
        assert!(found.is_sound(), "format {format}: {found:?}");
    }
}

fn named(name: &str) -> PathBuf {
    Path::new(SAMPLES).join(name)
}

/// A data directory with the sample source, and the folder of that.
fn with_sample_source() -> (TempDir, PathBuf) {
    let data_dir = crate::file_locks::tempdir().expect("the disk is writable");
    let folder = data_dir.path().join("imports/0123456789abcdef");
    copy(&named("incomplete-source"), &folder);
    (data_dir, folder)
}

fn items(folder: &Path) -> Vec<ImportItem> {
    let (source, mut items) = (
        ImportSource::open(folder).expect("it is intact"),
        Vec::new(),
    );
    for phase in [ImportPhase::Sessions, ImportPhase::Messages] {
        let damaged = source.items(phase, &mut |_, item| {
            items.push(item);
            Ok(())
        });
        assert_eq!(damaged.expect("it can be read"), 0);
    }
    assert!(!items.is_empty());
    items
}

/// Sets aside the sample of format 3, marked with `lost_data`. Returns the source with the partitions.
fn set_aside(data_dir: &Path, lost_data: &[u8]) -> PathBuf {
    let store = data_dir.join("store");
    copy(&sample(3), &store.join("records"));
    fs::write(store.join("lost-data"), lost_data).expect("the disk is writable");
    fs::copy(named("partition-map-id"), data_dir.join("partition-map-id"))
        .expect("the disk is writable");
    open(&store).0.set_aside(data_dir).expect("it can be read");
    let mut folders = ImportSource::list(data_dir).expect("it is a folder");
    folders.retain(|it| ImportSource::open(it).expect("it is intact").map() == Some(MAP));
    assert_eq!(folders.len(), 1);
    folders.remove(0)
}

#[test]
fn only_a_lost_data_marker_with_content_makes_the_copy_incomplete() {
    let sample = fs::read(named("lost-data")).expect("it exists");
    for (content, is_incomplete) in [(&sample[..], true), (&[], false)] {
        let data_dir = crate::file_locks::tempdir().expect("the disk is writable");
        let source = ImportSource::open(&set_aside(data_dir.path(), content));
        assert_eq!(source.expect("it is intact").is_incomplete(), is_incomplete);
    }
}

/// A data directory with the sample store of `format`, and the sample `markers` beside its records.
fn with_markers(format: u32, markers: &str) -> TempDir {
    let data_dir = crate::file_locks::tempdir().expect("the disk is writable");
    let store = data_dir.path().join("store");
    copy(&sample(format), &store.join("records"));
    copy(&named("markers").join(markers), &store);
    data_dir
}

#[test]
fn a_salvaged_marker_becomes_lost_data_only_in_a_store_with_partitions() {
    let incomplete = fs::read(named("lost-data")).expect("it exists");
    for (format, markers, expected) in [
        (2, "salvaged", None),
        (2, "rebuilt", None),
        (3, "salvaged", Some(Vec::new())),
        (3, "rebuilt", Some(incomplete)),
    ] {
        let data_dir = with_markers(format, markers);
        let store = data_dir.path().join("store");
        assert_eq!(open(&store).0.has_lost_data(), expected.is_some());
        let found = fs::read(store.join("lost-data")).ok();
        assert_eq!(found, expected, "format {format}, {markers}");
        assert!(!store.join("salvaged").exists());
    }
}

#[test]
fn a_kept_marker_has_a_damaged_store_rebuilt_and_is_valid_for_one_start() {
    let data_dir = with_markers(3, "kept");
    let store = data_dir.path().join("store");
    let is_damaged = || {
        let found = DamagedStore::find(data_dir.path());
        found.expect("it is not in use").is_some()
    };
    assert!(!is_damaged(), "the cluster is not asked again");
    let (database, _) = open(&store);
    assert!(database.has_partitions() && database.has_lost_data());
    drop(database);
    assert!(!is_damaged());
    let request = named("markers/kept/damaged");
    fs::copy(request, store.join("damaged")).expect("the disk is writable");
    assert!(is_damaged());
}

#[test]
fn an_incomplete_source_opens_with_the_items_of_a_new_copy() {
    let fresh = crate::file_locks::tempdir().expect("the disk is writable");
    let marker = fs::read(named("lost-data")).expect("it exists");
    let written = set_aside(fresh.path(), &marker);
    if std::env::var_os("SKEIN_WRITE_SAMPLE").is_some() && !named("incomplete-source").exists() {
        copy(&written, &named("incomplete-source"));
    }
    let (_data_dir, folder) = with_sample_source();
    let source = ImportSource::open(&folder).expect("it is intact");
    assert!(source.is_incomplete());
    assert_eq!((source.map(), source.last_entry(3)), (Some(MAP), (4, 3)));
    drop(source);
    assert_eq!(items(&folder), items(&written));
}

#[test]
fn a_checksum_that_version_0_5_0_has_copied_into_a_source_is_no_part_of_its_map_id() {
    let (_data_dir, folder) = with_sample_source();
    let before = items(&folder);
    let map_after_storing = |file: &str| {
        let table = KvTable::open(&folder, 1 << 20).expect("it is intact");
        let changed = table.change([(&[0xfe][..], Some(file.as_bytes()))]);
        changed.expect("the disk is writable");
        drop(table);
        let source = ImportSource::open(&folder).expect("it is intact");
        source.map().map(<[u8]>::to_vec)
    };
    let file = fs::read_to_string(named("partition-map-id")).expect("it exists");
    assert_eq!(map_after_storing(&file).as_deref(), Some(MAP));
    assert_eq!(items(&folder), before, "with the same producer IDs");
    assert_eq!(map_after_storing(&file.replace(":42", ":43")), None);
}

#[test]
fn the_reports_of_incidents_are_found() {
    let samples = named("incidents");
    let imported = "a damaged copy of partitions without another in-sync replica was imported";
    let expected = [
        (
            "store/records.damaged",
            "the store is damaged (cause) and can't be rebuilt: No space left on device",
        ),
        ("imports.damaged", imported),
    ];
    let expected = expected.map(|(folder, text)| (samples.join(folder), text.to_owned()));
    assert_eq!(damage_reports(&samples), expected);
}

#[test]
fn a_restored_copy_is_unconfirmed_until_its_marker_is_removed() {
    let data_dir = crate::file_locks::tempdir().expect("the disk is writable");
    copy(&named("copy"), data_dir.path());
    assert!(is_unconfirmed(data_dir.path()));
    set_unconfirmed(data_dir.path(), false).expect("the disk is writable");
    assert!(!is_unconfirmed(data_dir.path()));
}
