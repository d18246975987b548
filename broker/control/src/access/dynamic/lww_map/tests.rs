//! Tests of replication between maps.

use std::collections::BTreeMap;
use std::fs;

use tempfile::TempDir;

use super::change_log::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX};
use super::*;

const HEADER: &[u8] = b"head";

/// A map in a temporary directory.
struct MapReplica {
    map: LwwMap,
    folder: TempDir,
}

impl MapReplica {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let map = open(&folder);
        Self { map, folder }
    }

    fn reopen(self) -> Self {
        drop(self.map);
        let map = open(&self.folder);
        let folder = self.folder;
        Self { map, folder }
    }

    fn set(&self, key: &str, text: Option<&str>) {
        let entry = (key.as_bytes(), text.map(str::as_bytes));
        self.map
            .change([entry], &mut |_| HEADER.to_vec())
            .expect("written");
    }

    /// Like [`Self::set`], with a timestamp in 1970.
    fn set_long_ago(&self, time: u64, key: &str, text: Option<&str>) {
        let (map, entry) = (&self.map, (key.as_bytes(), text.map(str::as_bytes)));
        map.put(&mut map.lock_clock(), time, [entry], &mut |_| {
            HEADER.to_vec()
        })
        .expect("written");
    }

    /// Returns this replica and one opened from a copy of its directory.
    fn copied(self) -> (Self, Self) {
        drop(self.map);
        let copy = tempfile::tempdir().expect("a temporary directory");
        for file in fs::read_dir(self.folder.path()).expect("readable") {
            let file = file.expect("readable");
            fs::copy(file.path(), copy.path().join(file.file_name())).expect("within the limit");
        }
        let [map, again] = [&self.folder, &copy].map(open);
        let folder = self.folder;
        let copy = Self {
            map: again,
            folder: copy,
        };
        (Self { map, folder }, copy)
    }

    /// Replicates one batch from `other`, and returns the number of changes sent.
    fn pull(&self, other: &Self) -> usize {
        let (mine, theirs) = (&self.map, &other.map);
        let log = theirs.log();
        let before = mine.read_position(&log).expect("readable");
        theirs.reset_if_rolled_back(&log, before).expect("written");
        if theirs.log() != log {
            return self.pull(other);
        }
        let (position, changes) = theirs
            .changes_since(before, &[mine.log()])
            .expect("readable");
        let (sent, changes) = (changes.len(), mine.newer(changes).expect("readable"));
        let remote = RemoteChanges {
            log,
            position,
            own: mine.log(),
            changes,
        };
        mine.merge(&remote, &mut |_| HEADER.to_vec())
            .expect("written");
        sent
    }

    fn contents(&self) -> String {
        let mut contents = BTreeMap::new();
        let mut visit = |key: &[u8], text: &[u8]| {
            contents.insert(key.to_vec(), text.to_vec());
            ControlFlow::Continue(())
        };
        self.map.walk(b"", &mut visit).expect("readable");
        let contents = contents.into_iter().map(|(key, text)| {
            [key, text]
                .map(|part| String::from_utf8(part).expect("the stored data is valid"))
                .join("=")
        });
        contents.collect::<Vec<_>>().join(" ")
    }
}

fn open(folder: &TempDir) -> LwwMap {
    LwwMap::open(folder.path(), 1 << 20).expect("not in use")
}

#[test]
fn a_write_reaches_every_replica_and_is_not_resent() {
    let [one, two, three] = [MapReplica::new(), MapReplica::new(), MapReplica::new()];
    one.set("a", Some("1"));
    one.set("b", Some("1"));
    two.set("a", Some("2"));
    assert_eq!((two.pull(&one), one.pull(&two)), (2, 1));
    // The third replica gets the first one's changes indirectly.
    assert_eq!(three.pull(&two), 2);
    for replica in [&one, &two, &three] {
        assert_eq!(replica.contents(), "a=2 b=1");
    }
    assert_eq!(
        (one.pull(&two), two.pull(&one), three.pull(&two)),
        (0, 0, 0)
    );
    three.set("b", None);
    assert_eq!(
        one.pull(&three),
        2,
        "includes the change from the second replica"
    );
    assert_eq!(two.pull(&one), 1, "its own change is not sent back");
    let [one, two, three] = [one.reopen(), two.reopen(), three.reopen()];
    for replica in [&one, &two, &three] {
        assert_eq!(replica.contents(), "a=2");
        assert_eq!(
            replica.map.find(b"").expect("readable").as_deref(),
            Some(HEADER)
        );
    }
    assert_eq!(two.pull(&one), 0, "the read position is persistent");
}

#[test]
fn the_last_writer_wins_in_any_replication_order() {
    for order in [true, false] {
        let [one, two] = [MapReplica::new(), MapReplica::new()];
        one.set("a", Some("early"));
        two.pull(&one);
        one.set("a", None);
        two.set("a", Some("late"));
        if order {
            one.pull(&two);
            two.pull(&one);
        } else {
            two.pull(&one);
            one.pull(&two);
        }
        assert_eq!([one.contents(), two.contents()], ["a=late", "a=late"]);
    }
}

#[test]
fn expiry_does_not_override_a_newer_write() {
    let [one, two] = [MapReplica::new(), MapReplica::new()];
    one.set("ban", Some("until noon"));
    two.pull(&one);
    two.set("ban", Some("until night"));
    one.map.remove_expired(&[b"ban".to_vec()]).expect("written");
    assert_eq!(one.contents(), "");
    two.pull(&one);
    assert_eq!(two.contents(), "ban=until night");
    one.pull(&two);
    assert_eq!(one.contents(), "ban=until night");
}

#[test]
fn a_replica_that_returns_after_years_revives_nothing_and_keeps_its_only_copy() {
    let (present, absent) = (MapReplica::new(), MapReplica::new());
    absent.set_long_ago(1, "deleted", Some("x"));
    present.pull(&absent);
    absent.set_long_ago(2, "only", Some("x"));
    present.set_long_ago(3, "deleted", None);
    // As version 0.6.0 has stored that deletion.
    let mut batch = Batch::default();
    batch.put(tombstone_key(3, b"deleted"), Vec::new());
    present.map.commit(&batch).expect("written");
    let mut present = present.reopen();
    present.map.tombstones_kept = 0;
    present.set("new", Some("x"));
    let new_node = MapReplica::new();
    new_node.pull(&absent);
    for other in [&absent, &new_node] {
        present.pull(other);
        other.pull(&present);
    }
    for replica in [present, absent, new_node] {
        assert_eq!(replica.contents(), "new=x only=x");
    }
}

#[test]
fn only_old_tombstones_of_expired_keys_beyond_the_limit_are_removed() {
    let replica = MapReplica::new();
    for (time, key) in (1..).zip(["a", "b", "c", "c"]) {
        replica.set_long_ago(time, key, Some("x"));
        replica.map.remove_expired(&[key.into()]).expect("written");
    }
    replica.set_long_ago(5, "deleted", None);
    let mut replica = replica.reopen();
    replica.set("recent", Some("x"));
    let recent = [b"recent".to_vec()];
    replica.map.remove_expired(&recent).expect("written");
    for (kept, expected) in [
        (4, "a b c deleted recent"),
        (2, "c deleted recent"),
        (0, "deleted recent"),
    ] {
        replica.map.tombstones_kept = kept;
        replica.set("live", Some("x"));
        let changes = replica.map.changes_by_key(b"").expect("readable");
        let deleted = changes.into_iter().filter(|it| it.text.is_none());
        let deleted: Vec<_> = deleted.map(|it| it.key).collect();
        assert_eq!(deleted.join(&b' '), expected.as_bytes());
    }
}

#[test]
fn legacy_entries_are_replicated_and_lose_conflicts() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let table = KvTable::open(folder.path(), 1 << 20).expect("not in use");
    let entries = [("a", "old"), ("b", "old"), ("", "1")];
    let entries = entries.map(|(key, text)| (key.as_bytes(), Some(text.as_bytes())));
    table.change(entries).expect("written");
    drop(table);
    let old = MapReplica {
        map: open(&folder),
        folder,
    };
    let new = MapReplica::new();
    new.set("a", Some("new"));
    assert_eq!((new.pull(&old), old.pull(&new)), (2, 1));
    assert_eq!(
        [old.contents(), new.contents()],
        ["a=new b=old", "a=new b=old"]
    );
}

#[test]
fn large_change_sets_are_sent_in_batches() {
    let [one, two] = [MapReplica::new(), MapReplica::new()];
    let keys: Vec<String> = (0..=BATCH_CHANGES_MAX)
        .map(|number| number.to_string())
        .collect();
    let entries = keys.iter().map(|key| (key.as_bytes(), Some(&b"x"[..])));
    one.map
        .change(entries, &mut |_| HEADER.to_vec())
        .expect("written");
    assert_eq!(
        [two.pull(&one), two.pull(&one), two.pull(&one)],
        [BATCH_CHANGES_MAX, 1, 0]
    );
    let long = "x".repeat(BATCH_BYTES_MAX);
    one.set("long", Some(&long));
    one.set("short", Some("x"));
    assert_eq!([two.pull(&one), two.pull(&one), two.pull(&one)], [1, 1, 0]);
}

#[test]
fn a_write_notifies_subscribers() {
    let replica = MapReplica::new();
    let mut positions = replica.map.positions();
    assert!(!positions.has_changed().expect("open"));
    replica.set("a", Some("1"));
    assert_eq!(*positions.borrow_and_update(), (replica.map.log(), 1));
}

/// For example, a machine that is restored from yesterday's disk snapshot.
#[test]
fn a_rolled_back_replica_resynchronizes_in_both_directions() {
    let [one, two] = [MapReplica::new(), MapReplica::new()];
    one.set("a", Some("1"));
    two.set("b", Some("1"));
    assert_eq!((two.pull(&one), one.pull(&two)), (1, 1));
    let (one, copy) = one.copied();
    one.set("a", None);
    one.set("b", Some("2"));
    one.set("c", Some("1"));
    assert_eq!(two.pull(&one), 3);
    copy.set("d", Some("1"));
    let previous = copy.map.log();
    assert!(two.pull(&copy) > 0);
    assert_ne!(copy.map.log(), previous);
    assert!(copy.pull(&two) > 0);
    assert_eq!(
        [copy.contents(), two.contents()],
        ["b=2 c=1 d=1", "b=2 c=1 d=1"]
    );
    // A batch that was requested before the reset is rejected.
    let late = RemoteChanges {
        log: two.map.log(),
        position: 100,
        own: previous,
        changes: Vec::new(),
    };
    assert!(copy.map.merge(&late, &mut |_| HEADER.to_vec()).is_err());
    let copy = copy.reopen();
    assert_eq!((copy.pull(&two), two.pull(&copy)), (0, 0));
}

#[test]
fn invalid_remote_changes_are_dropped() {
    let replica = MapReplica::new();
    replica.set("a", Some("1"));
    let change = |key: &[u8], text: Option<&str>, time| Change {
        key: key.to_vec(),
        text: text.map(|text| text.as_bytes().to_vec()),
        time,
        mark: 0,
    };
    let later = replica.map.version(b"a").expect("readable");
    let later = later.expect("it exists").stamp.time + 1;
    let changes = vec![
        change(b"", None, later),
        change(&[CLOCK], None, later),
        change(&[TOMBSTONE, 0], Some("x"), later),
        change(b"a", Some("for ever"), u64::MAX),
        change(b"a", Some("3"), later + 1),
        change(b"a", Some("2"), later),
    ];
    let newer = replica.map.newer(changes).expect("readable");
    assert_eq!(newer, [change(b"a", Some("3"), later + 1)]);
}

/// A map of three batches, whose log is not in key order.
fn large_replica() -> MapReplica {
    let replica = MapReplica::new();
    let numbers = (0..3 * BATCH_CHANGES_MAX).rev();
    let keys: Vec<_> = numbers.map(|number| format!("{number:04}")).collect();
    let entries = keys.iter().map(|key| (key.as_bytes(), Some(&b"x"[..])));
    replica
        .map
        .change(entries, &mut |_| HEADER.to_vec())
        .expect("written");
    replica
}

/// Replicates the cursor's next batch, and returns its keys.
fn send(cursor: &mut Cursor, from: &LwwMap, to: &LwwMap) -> Option<Vec<Vec<u8>>> {
    let changes = cursor.advance(from, &[to.log()]).expect("readable")?;
    let keys = changes.iter().map(|change| change.key.clone()).collect();
    let remote = RemoteChanges {
        log: from.log(),
        position: cursor.position(),
        own: to.log(),
        changes: to.newer(changes).expect("readable"),
    };
    to.merge(&remote, &mut |_| HEADER.to_vec())
        .expect("written");
    Some(keys)
}

#[test]
fn a_bulk_copy_is_in_key_order_and_includes_deletions() {
    let (old, new, mut cursor) = (large_replica(), MapReplica::new(), Cursor::at(0));
    let stale = [(&b"0500"[..], Some(&b"stale"[..]))];
    new.map
        .bootstrap(stale, &mut |_| HEADER.to_vec())
        .expect("written");
    old.set("0500", None);
    old.set("0600", Some(&"x".repeat(BATCH_BYTES_MAX)));
    let batches: Vec<_> = core::iter::from_fn(|| send(&mut cursor, &old.map, &new.map)).collect();
    assert!(batches[1..].concat().is_sorted());
    assert_eq!(batches[1].len(), 601, "the large value ends its batch");
    assert!(new.contents() == old.contents(), "the maps differ");
    assert_eq!(new.pull(&old), 0, "the end of the log is stored");
}

#[test]
fn a_bulk_copy_follows_a_first_batch_that_ends_on_the_byte_limit() {
    let (old, new, mut cursor) = (MapReplica::new(), MapReplica::new(), Cursor::at(0));
    old.set("c", Some(&"x".repeat(BATCH_BYTES_MAX)));
    old.set("b", Some("x"));
    old.set("a", Some("x"));
    let batches: Vec<_> = core::iter::from_fn(|| send(&mut cursor, &old.map, &new.map)).collect();
    assert_eq!(batches.concat(), [b"c", b"a", b"b", b"c"]);
}

#[test]
fn a_bulk_copy_misses_nothing_wherever_it_is_interrupted_or_overtaken() {
    for (batches, reconnects) in (1..=5).flat_map(|it| [(it, false), (it, true)]) {
        let (old, new, mut cursor) = (large_replica(), MapReplica::new(), Cursor::at(0));
        for _ in 0..batches {
            send(&mut cursor, &old.map, &new.map).expect("the copy has not ended");
        }
        for (key, text) in [
            ("0", Some("y")),
            ("0001", None),
            ("1500", Some("y")),
            ("2999", None),
        ] {
            old.set(key, text);
        }
        if reconnects {
            cursor = Cursor::at(new.map.read_position(&old.map.log()).expect("readable"));
        }
        while send(&mut cursor, &old.map, &new.map).is_some() {}
        assert!(new.contents() == old.contents(), "{batches} {reconnects}");
    }
}
