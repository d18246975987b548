//! On-disk key-value tables.

use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt as _;

use store_rocks::KvTable;

/// The entries after a key, as `key=value`.
fn all(table: &KvTable, after: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut visit = |key: &[u8], text: &[u8]| {
        let text = [key, b"=", text].concat();
        all.push(String::from_utf8(text).expect("text"));
        ControlFlow::Continue(())
    };
    table.walk(after.as_bytes(), &mut visit).expect("readable");
    all
}

#[test]
fn a_table_is_durable_locked_and_private() {
    let place = crate::file_locks::tempdir().expect("the disk is writable");
    let folder = place.path().join("a/book");
    let table = KvTable::open(&folder, 1 << 20).expect("a new one");
    let entries = [("b", Some("2")), ("a", Some("1")), ("c", Some("3"))];
    let entries = entries.map(|(key, text)| (key.as_bytes(), text.map(str::as_bytes)));
    table.change(entries).expect("written");
    table
        .change([(&b"a"[..], None), (b"b", Some(&b"4"[..]))])
        .expect("written");
    assert!(KvTable::open(&folder, 1 << 20).is_err(), "it is taken");
    drop(table);
    let table = KvTable::open(&folder, 1 << 20).expect("as it was written");
    assert_eq!(all(&table, ""), ["b=4", "c=3"]);
    assert_eq!(all(&table, "b"), ["c=3"]);
    assert_eq!(all(&table, "bb"), ["c=3"]);
    assert_eq!(table.find(b"b"), Ok(Some(b"4".to_vec())));
    assert_eq!(table.find(b"a"), Ok(None));
    let mode = std::fs::metadata(&folder)
        .expect("it exists")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn a_scan_stops_when_the_visitor_breaks() {
    let place = crate::file_locks::tempdir().expect("the disk is writable");
    let table = KvTable::open(place.path(), 1 << 20).expect("a new one");
    let keys: Vec<_> = (0..1000).map(|number| format!("{number:04}")).collect();
    let entries = keys.iter().map(|key| (key.as_bytes(), Some(&b"x"[..])));
    table.change(entries).expect("written");
    let mut seen = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        seen += 1;
        if seen == 7 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    table.walk(b"0100", &mut visit).expect("readable");
    assert_eq!(seen, 7);
}

#[test]
fn many_keys_give_the_same_values_as_single_lookups() {
    let place = crate::file_locks::tempdir().expect("the disk is writable");
    let table = KvTable::open(place.path(), 1 << 20).expect("a new one");
    let keys: Vec<_> = (0..3000).map(|number| format!("{number:04}")).collect();
    let keys: Vec<_> = keys.iter().map(String::as_bytes).collect();
    let stored = keys[100..2900].iter().step_by(2);
    table
        .change(stored.map(|key| (*key, Some(*key))))
        .expect("written");
    table
        .change(keys[1000..1200].iter().map(|key| (*key, None)))
        .expect("written");
    for wanted in [
        keys.clone(),
        keys[..=500].to_vec(),
        keys[2800..].to_vec(),
        keys.iter().copied().step_by(75).collect(),
        keys.iter().copied().rev().collect(),
        vec![keys[200]; 20],
    ] {
        let mut found = Vec::new();
        let mut visit = |index, value: Option<&[u8]>| {
            found.push((index, Ok(value.map(<[u8]>::to_vec))));
            ControlFlow::Continue(())
        };
        table.find_each(&wanted, &mut visit).expect("readable");
        let expected = wanted.iter().map(|key| table.find(key));
        assert_eq!(found, expected.enumerate().collect::<Vec<_>>());
    }
}
