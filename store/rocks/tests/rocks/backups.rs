//! Backups hold whatever state a data directory has beside the store.

use std::fs;
use std::io;
use std::path::Path;

use store_archive::{Attachment, export_with};
use store_model::{Family, Home, Number, Operation, Origin, Receipt, UnixMillis};
use store_rocks::{Book, Database, Existing, RestoredState, Settings, copy_state, restore};
use wire_message::{Seed, ShardId};
use wire_mqtt::PacketId;

use crate::operations::put_session;
use crate::rig::{OPTIONS, image, open, start, stored, write};

fn put(folder: &Path, path: &str, content: &[u8]) {
    let path = folder.join(path);
    fs::create_dir_all(path.parent().expect("it is in a folder")).expect("there is room");
    fs::write(path, content).expect("there is room");
}

fn book(data_dir: &Path, entries: &[(&str, &str)]) -> Book {
    let book = Book::open(&data_dir.join("feature/keys"), 1 << 20).expect("there is room");
    let entries = entries
        .iter()
        .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
    book.change(entries).expect("there is room");
    book
}

fn values<const N: usize>(book: &Book, keys: [&str; N]) -> [String; N] {
    let value = |key: &str| {
        book.find(key.as_bytes())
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
    restore(data_dir, OPTIONS, &mut archive, existing, &[])
        .expect("it is restored")
        .1
}

#[test]
fn unknown_files_and_open_books_are_copied_archived_and_restored() {
    let folder = tempfile::tempdir().expect("there is room");
    let [data, copy, target] = ["data", "copy", "target"].map(|name| folder.path().join(name));
    let large: Vec<u8> = (0..=250).cycle().take(2 << 20).collect();
    put(&data, "feature/modules/large.wasm", &large);
    put(&data, "empty", b"");
    for local in ["api.key", "node", "log/skein.log", "checkpoints/a/secret"] {
        put(&data, local, b"x");
    }
    let running = book(&data, &[("", "head"), ("a", "1")]);
    drop(open(&copy.join("store")));
    copy_state(&data, &copy).expect("there is room");
    running
        .change([(&b"late"[..], Some(&b"2"[..]))])
        .expect("it goes on");
    let state = restored(&target, &archive(&copy), Existing::Keep);
    assert_eq!(
        state.restored,
        ["empty", "feature/keys", "feature/modules/large.wasm"]
    );
    for folder in [&copy, &target] {
        assert_eq!(fs::read_dir(folder).expect("it is there").count(), 3);
        assert!(fs::read(folder.join("feature/modules/large.wasm")).expect("it is there") == large);
        let book = book(folder, &[]);
        assert_eq!(values(&book, ["", "a", "late"]), ["head", "1", ""]);
        assert!(book.is_restored() && !running.is_restored());
        book.finish_restore().expect("it can be written");
        assert!(!book.is_restored());
    }
}

#[test]
fn books_are_merged_and_what_exists_is_replaced_only_on_request() {
    let folder = tempfile::tempdir().expect("there is room");
    let [source, target] = ["source", "target"].map(|name| folder.path().join(name));
    drop(open(&source.join("store")));
    drop(book(&source, &[("a", "archive"), ("both", "archive")]));
    drop(book(&target, &[("b", "local"), ("both", "local")]));
    put(&source, "changes.json", b"archive");
    put(&target, "changes.json", b"local");
    for (existing, winner) in [(Existing::Keep, "local"), (Existing::Replace, "archive")] {
        let state = restored(&target, &archive(&source), existing);
        assert_eq!(state.kept == ["changes.json"], existing == Existing::Keep);
        assert_eq!(
            values(&book(&target, &[]), ["a", "b", "both"]),
            ["archive", "local", winner]
        );
        assert_eq!(
            fs::read_to_string(target.join("changes.json")).expect("it is there"),
            winner
        );
    }
}

#[test]
fn an_archive_that_is_cut_or_leads_outside_changes_nothing() {
    let folder = tempfile::tempdir().expect("there is room");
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
            &[],
        );
        let refused = refused.expect_err("it is refused");
        assert!(
            format!("{refused} {refused:?}").contains(why),
            "{refused:?}"
        );
        for folder in [&target, &target.join("store")] {
            assert_eq!(
                fs::read_dir(folder).expect("it is there").count(),
                1,
                "only the store with its lock"
            );
        }
    }
}

#[test]
fn only_a_store_that_was_just_imported_takes_the_seed_of_a_cluster() {
    let folder = tempfile::tempdir().expect("there is room");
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
        let (database, opened) = opened.expect("it is sound");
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
