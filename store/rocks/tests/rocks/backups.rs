//! Backups hold whatever state a data directory has beside the store.

use std::fs;
use std::io;
use std::path::Path;

use store_archive::{Attachment, export_with};
use store_model::{Family, Home, Number, Operation, Origin, Receipt, UnixMillis};
use store_rocks::{Database, Existing, KvTable, RestoredState, Settings, copy_state, restore};
use wire_message::{Seed, ShardId};
use wire_mqtt::PacketId;

use crate::operations::put_session;
use crate::rig::{OPTIONS, image, open, start, stored, write};

fn put(folder: &Path, path: &str, content: &[u8]) {
    let path = folder.join(path);
    fs::create_dir_all(path.parent().expect("it is in a folder")).expect("the disk is writable");
    fs::write(path, content).expect("the disk is writable");
}

fn table(data_dir: &Path, entries: &[(&str, &str)]) -> KvTable {
    let table =
        KvTable::open(&data_dir.join("feature/keys"), 1 << 20).expect("the disk is writable");
    let entries = entries
        .iter()
        .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
    table.change(entries).expect("the disk is writable");
    table
}

fn values<const N: usize>(table: &KvTable, keys: [&str; N]) -> [String; N] {
    let value = |key: &str| {
        table
            .find(key.as_bytes())
            .expect("it can be read")
            .unwrap_or_default()
    };
    keys.map(|key| String::from_utf8(value(key)).expect("it is text"))
}

fn archive(data_dir: &Path) -> Vec<u8> {
    let database =
        Database::open_to_read(&data_dir.join("store"), OPTIONS).expect("it can be opened");
    let mut bytes = Vec::new();
    database
        .export_with_state(data_dir, &mut bytes)
        .expect("it can be read");
    bytes
}

fn restored(data_dir: &Path, mut archive: &[u8], existing: Existing) -> RestoredState {
    let (from, all) = (&mut archive, &mut |_: &store_archive::Item<'_>| true);
    let done = restore(data_dir, OPTIONS, from, existing, existing, &[], all);
    done.expect("it is restored").1
}

#[test]
fn unknown_files_and_open_tables_are_copied_archived_and_restored() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let [data, copy, target] = ["data", "copy", "target"].map(|name| folder.path().join(name));
    let large: Vec<u8> = (0..=250).cycle().take(2 << 20).collect();
    put(&data, "feature/modules/large.wasm", &large);
    put(&data, "empty", b"");
    for local in ["api.key", "node", "log/skein.log", "checkpoints/a/secret"] {
        put(&data, local, b"x");
    }
    let running = table(&data, &[("", "head"), ("a", "1")]);
    drop(open(&copy.join("store")));
    copy_state(&data, &copy).expect("the disk is writable");
    running
        .change([(&b"late"[..], Some(&b"2"[..]))])
        .expect("it goes on");
    let state = restored(&target, &archive(&copy), Existing::Keep);
    assert_eq!(
        state.restored,
        ["empty", "feature/keys", "feature/modules/large.wasm"]
    );
    assert!(store_rocks::is_unconfirmed(&target));
    store_rocks::set_unconfirmed(&target, false).expect("it can be written");
    for folder in [&copy, &target] {
        assert_eq!(fs::read_dir(folder).expect("it exists").count(), 3);
        assert!(fs::read(folder.join("feature/modules/large.wasm")).expect("it exists") == large);
        let table = table(folder, &[]);
        assert_eq!(values(&table, ["", "a", "late"]), ["head", "1", ""]);
        assert!(table.is_restored() && !running.is_restored());
        table.finish_restore().expect("it can be written");
        assert!(!table.is_restored());
    }
}

#[test]
fn tables_are_merged_and_overwritten_only_on_request() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let [source, target] = ["source", "target"].map(|name| folder.path().join(name));
    drop(open(&source.join("store")));
    drop(table(&source, &[("a", "archive"), ("both", "archive")]));
    drop(table(&target, &[("b", "local"), ("both", "local")]));
    put(&source, "changes.json", b"archive");
    put(&target, "changes.json", b"local");
    for (existing, winner) in [(Existing::Keep, "local"), (Existing::Replace, "archive")] {
        let state = restored(&target, &archive(&source), existing);
        assert_eq!(state.kept == ["changes.json"], existing == Existing::Keep);
        assert_eq!(
            values(&table(&target, &[]), ["a", "b", "both"]),
            ["archive", "local", winner]
        );
        assert_eq!(
            fs::read_to_string(target.join("changes.json")).expect("it exists"),
            winner
        );
    }
}

#[test]
fn only_an_archive_of_another_data_directory_makes_an_unconfirmed_copy() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let [source, other] = ["source", "other"].map(|name| folder.path().join(name));
    drop(open(&source.join("store")));
    put(&source, "secret", b"one");
    put(&source, "changes.json", b"{}");
    put(&other, "secret", b"two");
    let bytes = archive(&source);
    for (target, is_copy) in [(&source, false), (&other, true)] {
        let found = store_rocks::inspect(target, &mut &bytes[..], "changes.json", &mut |_| {});
        let found = found.expect("it is intact");
        assert_eq!(
            (found.file, found.is_foreign),
            (Some(b"{}".to_vec()), is_copy)
        );
        // The second time, both have the same secret.
        for _ in 0..2 {
            restored(target, &bytes, Existing::Replace);
            assert_eq!(store_rocks::is_unconfirmed(target), is_copy);
        }
    }
}

#[test]
fn an_archive_that_is_cut_or_leads_outside_changes_nothing() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let [source, target] = ["source", "target"].map(|name| folder.path().join(name));
    let empty = stored(&source);
    for (path, cut, why) in [
        ("../outside", 0, "no backup may have"),
        ("node", 0, "no backup may have"),
        ("secret", 1, "truncated"),
    ] {
        let mut bytes = Vec::new();
        let file = Attachment::File { path, chunk: b"x" };
        let exported = export_with(&empty, |attach| attach(file), &mut |more| {
            io::Write::write_all(&mut bytes, more)
        });
        exported.expect("an image can be read");
        let refused = restore(
            &target,
            OPTIONS,
            &mut &bytes[..bytes.len() - cut],
            Existing::Replace,
            Existing::Replace,
            &[],
            &mut |_| true,
        );
        let refused = refused.expect_err("it is refused");
        assert!(
            format!("{refused} {refused:?}").contains(why),
            "{refused:?}"
        );
        for folder in [&target, &target.join("store")] {
            assert_eq!(
                fs::read_dir(folder).expect("it exists").count(),
                1,
                "only the store with its lock"
            );
        }
    }
}

#[test]
fn only_a_store_that_was_just_imported_takes_the_seed_of_a_cluster() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let [source, node, alone] = ["source", "node", "alone"].map(|name| folder.path().join(name));
    let receipt = |id, parts| Operation::PutReceipt {
        origin: Origin {
            number: Number(1),
            packet_id: PacketId::new(id),
        },
        part: Home::new(ShardId(0), 2).expect("one of two"),
        receipt: Receipt {
            parts,
            ..Receipt::only(UnixMillis(5))
        },
    };
    let (store, mut ports) = start(&source.join("store"), 1, Settings::default());
    write(
        &mut ports[0],
        1,
        vec![put_session(1), receipt(1, 2), receipt(2, 1), receipt(3, 2)],
    );
    drop((store, ports));
    let serve = |data_dir: &Path, cluster| {
        let opened = Database::open_to_serve(&data_dir.join("store"), OPTIONS, Seed(1), cluster);
        let (database, opened) = opened.expect("the store is intact");
        (
            opened.seed,
            image(&database).prefixed(Family::Receipts, &[]).count(),
        )
    };
    for target in [&node, &alone] {
        restored(target, &archive(&source), Existing::Keep);
    }
    assert_eq!(serve(&node, Some(Seed(9))), (Seed(9), 1));
    assert_eq!(serve(&node, Some(Seed(8))), (Seed(9), 1));
    assert_eq!(serve(&alone, None), (Seed(5), 3));
    assert_eq!(serve(&alone, Some(Seed(9))), (Seed(5), 3));
}
