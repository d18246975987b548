//! Maps that read each other.

use std::collections::BTreeMap;
use std::fs;

use tempfile::TempDir;

use super::change_log::{TOLD_AT_ONCE, TOLD_BYTES};
use super::*;

const HEAD_TEXT: &[u8] = b"head";

/// A map in a folder that goes with it.
struct Replica {
    map: LwwMap,
    folder: TempDir,
}

impl Replica {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("there is a place");
        let map = open(&folder);
        Self { map, folder }
    }

    fn again(self) -> Self {
        drop(self.map);
        let map = open(&self.folder);
        let folder = self.folder;
        Self { map, folder }
    }

    fn set(&self, key: &str, text: Option<&str>) {
        let entry = (key.as_bytes(), text.map(str::as_bytes));
        self.map
            .change([entry], &mut |_| HEAD_TEXT.to_vec())
            .expect("written");
    }

    /// The folder as it is now, in another place.
    fn copied(self) -> (Self, Self) {
        drop(self.map);
        let copy = tempfile::tempdir().expect("there is a place");
        for file in fs::read_dir(self.folder.path()).expect("readable") {
            let file = file.expect("readable");
            fs::copy(file.path(), copy.path().join(file.file_name())).expect("there is room");
        }
        let [map, again] = [&self.folder, &copy].map(open);
        let folder = self.folder;
        let copy = Self {
            map: again,
            folder: copy,
        };
        (Self { map, folder }, copy)
    }

    /// Takes over what is new at another one, as nodes do. How much that was.
    fn read(&self, other: &Self) -> usize {
        let (mine, theirs) = (&self.map, &other.map);
        let log = theirs.log();
        let before = mine.place_in(&log).expect("readable");
        theirs.compare(&log, before).expect("written");
        if theirs.log() != log {
            return self.read(other);
        }
        let (place, changes) = theirs.since(before, &[mine.log()]).expect("readable");
        let (told, changes) = (changes.len(), mine.newer(changes).expect("readable"));
        let remote = RemoteChanges {
            log,
            place,
            own: mine.log(),
            changes,
        };
        mine.merge(&remote, &mut |_| HEAD_TEXT.to_vec())
            .expect("written");
        told
    }

    fn texts(&self) -> String {
        let mut texts = BTreeMap::new();
        let mut visit = |key: &[u8], text: &[u8]| {
            texts.insert(key.to_vec(), text.to_vec());
            ControlFlow::Continue(())
        };
        self.map.walk(b"", &mut visit).expect("readable");
        let texts = texts.into_iter().map(|(key, text)| {
            [key, text]
                .map(|part| String::from_utf8(part).expect("as it was written"))
                .join("=")
        });
        texts.collect::<Vec<_>>().join(" ")
    }
}

fn open(folder: &TempDir) -> LwwMap {
    LwwMap::open(folder.path(), 1 << 20).expect("free")
}

#[test]
fn what_one_node_writes_is_everywhere_and_told_once() {
    let [one, two, three] = [Replica::new(), Replica::new(), Replica::new()];
    one.set("a", Some("1"));
    one.set("b", Some("1"));
    two.set("a", Some("2"));
    assert_eq!((two.read(&one), one.read(&two)), (2, 1));
    // It has never met the first one.
    assert_eq!(three.read(&two), 2);
    for place in [&one, &two, &three] {
        assert_eq!(place.texts(), "a=2 b=1");
    }
    assert_eq!(
        (one.read(&two), two.read(&one), three.read(&two)),
        (0, 0, 0)
    );
    three.set("b", None);
    assert_eq!(one.read(&three), 2, "with what it has from the second one");
    assert_eq!(two.read(&one), 1, "it has the other one from there");
    let [one, two, three] = [one.again(), two.again(), three.again()];
    for place in [&one, &two, &three] {
        assert_eq!(place.texts(), "a=2");
        assert_eq!(
            place.map.find(b"").expect("readable").as_deref(),
            Some(HEAD_TEXT)
        );
    }
    assert_eq!(two.read(&one), 0, "it knows where it was");
}

#[test]
fn the_last_writer_wins_whatever_comes_first() {
    for order in [true, false] {
        let [one, two] = [Replica::new(), Replica::new()];
        one.set("a", Some("early"));
        two.read(&one);
        one.set("a", None);
        two.set("a", Some("late"));
        if order {
            one.read(&two);
            two.read(&one);
        } else {
            two.read(&one);
            one.read(&two);
        }
        assert_eq!([one.texts(), two.texts()], ["a=late", "a=late"]);
    }
}

#[test]
fn what_ends_by_itself_does_not_take_a_later_change_along() {
    let [one, two] = [Replica::new(), Replica::new()];
    one.set("ban", Some("until noon"));
    two.read(&one);
    two.set("ban", Some("until night"));
    one.map.drop_ended(&[b"ban".to_vec()]).expect("written");
    assert_eq!(one.texts(), "");
    two.read(&one);
    assert_eq!(two.texts(), "ban=until night");
    one.read(&two);
    assert_eq!(one.texts(), "ban=until night");
}

#[test]
fn a_book_of_an_earlier_version_is_told_to_others_and_is_older_than_what_they_say() {
    let folder = tempfile::tempdir().expect("there is a place");
    let table = Book::open(folder.path(), 1 << 20).expect("free");
    let entries = [("a", "old"), ("b", "old"), ("", "1")];
    let entries = entries.map(|(key, text)| (key.as_bytes(), Some(text.as_bytes())));
    table.change(entries).expect("written");
    drop(table);
    let old = Replica {
        map: open(&folder),
        folder,
    };
    let new = Replica::new();
    new.set("a", Some("new"));
    assert_eq!((new.read(&old), old.read(&new)), (2, 1));
    assert_eq!([old.texts(), new.texts()], ["a=new b=old", "a=new b=old"]);
}

#[test]
fn much_is_told_in_parts() {
    let [one, two] = [Replica::new(), Replica::new()];
    let keys: Vec<String> = (0..=TOLD_AT_ONCE)
        .map(|number| number.to_string())
        .collect();
    let entries = keys.iter().map(|key| (key.as_bytes(), Some(&b"x"[..])));
    one.map
        .change(entries, &mut |_| HEAD_TEXT.to_vec())
        .expect("written");
    assert_eq!(
        [two.read(&one), two.read(&one), two.read(&one)],
        [TOLD_AT_ONCE, 1, 0]
    );
    let long = "x".repeat(TOLD_BYTES);
    one.set("long", Some(&long));
    one.set("short", Some("x"));
    assert_eq!([two.read(&one), two.read(&one), two.read(&one)], [1, 1, 0]);
}

#[test]
fn who_reads_is_told_that_there_is_something() {
    let place = Replica::new();
    let mut places = place.map.places();
    assert!(!places.has_changed().expect("open"));
    place.set("a", Some("1"));
    assert_eq!(*places.borrow_and_update(), (place.map.log(), 1));
}

/// As a machine that is set back to where it was yesterday.
#[test]
fn an_older_copy_learns_what_it_has_told_since_and_is_heard() {
    let [one, two] = [Replica::new(), Replica::new()];
    one.set("a", Some("1"));
    two.set("b", Some("1"));
    assert_eq!((two.read(&one), one.read(&two)), (1, 1));
    let (one, copy) = one.copied();
    one.set("a", None);
    one.set("b", Some("2"));
    one.set("c", Some("1"));
    assert_eq!(two.read(&one), 3);
    copy.set("d", Some("1"));
    let former = copy.map.log();
    assert!(two.read(&copy) > 0);
    assert_ne!(copy.map.log(), former);
    assert!(copy.read(&two) > 0);
    assert_eq!([copy.texts(), two.texts()], ["b=2 c=1 d=1", "b=2 c=1 d=1"]);
    // What it has begun to hear before counts no more.
    let late = RemoteChanges {
        log: two.map.log(),
        place: 100,
        own: former,
        changes: Vec::new(),
    };
    assert!(copy.map.merge(&late, &mut |_| HEAD_TEXT.to_vec()).is_err());
    let copy = copy.again();
    assert_eq!((copy.read(&two), two.read(&copy)), (0, 0));
}

#[test]
fn what_no_node_writes_does_no_harm() {
    let place = Replica::new();
    place.set("a", Some("1"));
    let change = |key: &[u8], text: Option<&str>, time| Change {
        key: key.to_vec(),
        text: text.map(|text| text.as_bytes().to_vec()),
        time,
        mark: 0,
    };
    let later = place.map.known(b"a").expect("readable");
    let later = later.expect("it is there").stamp.time + 1;
    let changes = vec![
        change(b"", None, later),
        change(&[HEAD], None, later),
        change(&[GONE, 0], Some("x"), later),
        change(b"a", Some("for ever"), u64::MAX),
        change(b"a", Some("3"), later + 1),
        change(b"a", Some("2"), later),
    ];
    let newer = place.map.newer(changes).expect("readable");
    assert_eq!(newer, [change(b"a", Some("3"), later + 1)]);
}
