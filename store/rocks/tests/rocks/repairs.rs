//! A repair saves what is readable and changes no original.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use store_model::Family;
use store_rocks::{
    Database, KvTable, OpenError, RepairError, Repaired, Settings, check, check_state,
    damage_reports, repair,
};
use tempfile::TempDir;
use wire_message::Seed;

use crate::log::{log, missing};
use crate::operations::{enqueue, put_session};
use crate::refusals::files;
use crate::rig::{OPTIONS, open, start, write};

const SESSION: u64 = 1_000;
const ENTRIES: u64 = 300;

/// A data directory with three runs of 100 entries: two tables of the queue, and the last run in the log only.
fn data_dir() -> TempDir {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    for run in 0..3 {
        let (_store, mut ports) = start(&folder.path().join("store"), 1, Settings::default());
        write(&mut ports[0], 1, vec![put_session(SESSION)]);
        for number in 1..=100 {
            write(
                &mut ports[0],
                number + 1,
                vec![enqueue(run * 100 + number, &[SESSION], 0)],
            );
        }
    }
    fs::write(folder.path().join("node"), "id").expect("the disk is writable");
    folder
}

/// The tables of a family, in the order of their first keys.
pub(crate) fn tables(data_dir: &Path, family: Family) -> Vec<PathBuf> {
    let records = data_dir.join("store/records");
    let rocks = rocksdb::DB::open_cf_for_read_only(
        &rocksdb::Options::default(),
        &records,
        [family.name()],
        false,
    );
    let mut files = rocks
        .expect("a database")
        .live_files()
        .expect("files are listed");
    files.retain(|file| file.column_family_name == family.name());
    files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
    let path = |file: &rocksdb::LiveFile| records.join(file.name.trim_start_matches('/'));
    files.iter().map(path).collect()
}

/// Repairs into the folder `repaired`, and gives the numbers of the entries that are missing there.
fn repaired(data_dir: &Path) -> (Repaired, Vec<u64>) {
    let (store, to) = (data_dir.join("store"), data_dir.join("repaired"));
    let before = files(&store.join("records"));
    let repaired = repair(&store, Some(data_dir), &to, OPTIONS).expect("it is repaired");
    assert!(
        before == files(&store.join("records")),
        "an original changed"
    );
    let checked = check(&to.join("store"), OPTIONS).expect("it can be opened");
    assert!(checked.is_sound(), "{checked:?}");
    assert_eq!(
        fs::read(to.join("node")).expect("it is the same node"),
        b"id"
    );
    (repaired, missing(&to.join("store"), ENTRIES))
}

#[test]
fn a_sound_store_is_copied_whole_and_no_folder_is_overwritten() {
    let folder = data_dir();
    let (repaired, missing) = repaired(folder.path());
    assert_eq!(
        (repaired.damage, repaired.saved.damaged, missing),
        (vec![], 0, vec![])
    );
    let (store, to) = (folder.path().join("store"), folder.path().join("repaired"));
    assert_eq!(open(&to.join("store")).1.seed, Seed(5));
    let again = repair(&store, None, &to, OPTIONS);
    assert!(matches!(again, Err(RepairError::Exists(_))), "{again:?}");
    let _running = open(&store);
    let in_use = repair(&store, None, &folder.path().join("other"), OPTIONS);
    assert!(
        matches!(in_use, Err(RepairError::Open(OpenError::InUse { .. }))),
        "{in_use:?}"
    );
}

#[test]
fn a_zeroed_range_of_the_log_costs_only_the_groups_in_it() {
    let folder = data_dir();
    let path = log(&folder.path().join("store"));
    let mut bytes = fs::read(&path).expect("it can be read");
    bytes[4_096..4_608].fill(0);
    fs::write(path, bytes).expect("the disk is writable");
    let (repaired, missing) = repaired(folder.path());
    assert!(
        (1..=5).contains(&missing.len()) && missing[0] > 200,
        "{missing:?}"
    );
    assert!(
        repaired.damage[0].contains("write-ahead log"),
        "{repaired:?}"
    );
}

#[test]
fn a_missing_or_truncated_table_costs_its_records() {
    for is_missing in [true, false] {
        let folder = data_dir();
        let (store, table) = (
            folder.path().join("store"),
            &tables(folder.path(), Family::Queue)[0],
        );
        if is_missing {
            fs::remove_file(table).expect("it exists");
        } else {
            fs::write(table, "cut").expect("the disk is writable");
        }
        assert!(
            !check(&store, OPTIONS)
                .expect("damage is a finding")
                .is_sound()
        );
        let (repaired, missing) = repaired(folder.path());
        assert!(missing.iter().copied().eq(1..=100), "{missing:?}");
        let name = table
            .file_name()
            .and_then(|name| name.to_str())
            .expect("it is text");
        assert!(repaired.damage.concat().contains(name), "{repaired:?}");
        let refused = Database::open(&store, OPTIONS, Seed(5)).expect_err("it is damaged");
        assert!(
            refused.to_string().contains("skein data repair"),
            "{refused}"
        );
    }
}

#[test]
fn the_loss_of_the_manifest_or_of_the_stores_own_tables_costs_nothing() {
    for has_manifest in [true, false] {
        let folder = data_dir();
        let current = vec![folder.path().join("store/records/CURRENT")];
        for file in if has_manifest {
            tables(folder.path(), Family::Meta)
        } else {
            current
        } {
            fs::remove_file(file).expect("it exists");
        }
        let (repaired, missing) = repaired(folder.path());
        assert!(
            missing.is_empty() && !repaired.damage.is_empty(),
            "{repaired:?} {missing:?}"
        );
    }
}

#[test]
fn wal_damage_in_a_key_value_table_is_found_repaired_and_reported() {
    let folder = data_dir();
    let bans = folder.path().join("bans");
    let table = KvTable::open(&bans, 1 << 20).expect("the disk is writable");
    let keys: [&[u8]; 3] = [b"first", b"second", b"third"];
    for key in keys {
        table
            .change([(key, Some(key))])
            .expect("the disk is writable");
    }
    drop(table);
    let mut files = files(&bans).into_iter();
    let (path, mut bytes) = files
        .rfind(|(name, _)| Path::new(name).extension().is_some_and(|end| end == "log"))
        .expect("there is a log");
    let at = bytes.windows(6).position(|bytes| bytes == keys[1]);
    bytes[at.expect("it is in the log")] ^= 1;
    fs::write(path, bytes).expect("the disk is writable");
    let damage = check_state(folder.path()).expect("it can be listed");
    assert_eq!(damage.len(), 1);
    assert_eq!(repaired(folder.path()).0.damage, damage);
    for bans in [folder.path().join("repaired/bans"), bans] {
        let table = KvTable::open(&bans, 1 << 20).expect("it is salvaged");
        let found = keys.map(|key| table.find(key).expect("it can be read").is_some());
        assert_eq!(found, [true, false, true]);
    }
    assert_eq!(
        damage_reports(folder.path()),
        [(folder.path().join("bans.damaged"), damage.concat())]
    );
}

/// The distinct compression settings that `RocksDB` has recorded for the families of the database in `folder`.
fn compressions(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).expect("it can be listed");
    let options: String = entries
        .map(|entry| entry.expect("it can be listed"))
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("OPTIONS-"))
        .map(|entry| fs::read_to_string(entry.path()).expect("it is text"))
        .collect();
    let lines = options.lines();
    let settings = lines.filter_map(|line| line.trim().strip_prefix("compression="));
    settings.map(str::to_owned).collect()
}

#[test]
fn no_table_is_compressed_so_every_build_of_rocksdb_reads_it() {
    let folder = data_dir();
    drop(KvTable::open(&folder.path().join("users"), 1 << 20).expect("it opens"));
    for database in ["store/records", "users"] {
        let found = compressions(&folder.path().join(database));
        assert_eq!(found, ["kNoCompression".to_owned()].into(), "{database}");
    }
}
