//! Action buffers: one order for all shards, across restarts and imports.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;

use store_model::{Append, BufferKey, Number, Operation, Release, SharedAppend, UnixMillis};
use store_rocks::{AppendEvent, Existing, Settings, Store, import};

use crate::rig::{OPTIONS, open, start, write};

pub(crate) fn entry(action: &str, output: &[u8]) -> Append {
    Append {
        action: action.into(),
        order_key: 7,
        created: UnixMillis(1_000),
        rule: "hot".into(),
        output: output.into(),
    }
}

pub(crate) fn append(action: &str, output: &[u8]) -> Operation {
    Operation::Append(SharedAppend::new(entry(action, output), None).into())
}

pub(crate) fn entries(store: &Store, action: &str) -> (Vec<Number>, Vec<u8>) {
    let (mut positions, mut outputs) = (Vec::new(), Vec::new());
    let position = Number(0);
    let walked = store.walk_buffer(BufferKey { action, position }, &mut |position, entry| {
        positions.push(position);
        outputs.extend(entry.expect("the data is intact").output);
        ControlFlow::Continue(())
    });
    walked.expect("the disk is readable");
    (positions, outputs)
}

#[test]
fn entries_stay_in_order_until_they_are_released() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let (store, mut ports) = start(folder.path(), 2, Settings::default());
    let (told, appended) = mpsc::channel();
    let next = AtomicU64::new(0);
    store.on_append(Box::new(move |event| match event {
        AppendEvent::Attached(first) => next.store(first.0, Relaxed),
        AppendEvent::Writing(entries) => {
            for entry in entries {
                entry.place(Number(next.fetch_add(10, Relaxed)));
            }
        }
        AppendEvent::Releasing(_) => {}
        AppendEvent::Written(entries) => _ = told.send(entries.to_vec()),
    }));
    // The listener takes effect with the next group.
    write(&mut ports[0], 1, Vec::new());
    write(
        &mut ports[1],
        1,
        vec![append("a", b"1"), append("ab", b"x")],
    );
    write(&mut ports[0], 2, vec![append("a", b"2")]);
    let groups: Vec<_> = appended.try_iter().collect();
    assert_eq!(groups.len(), 2);
    let reported = groups
        .iter()
        .flatten()
        .filter(|it| &*it.append.action == "a");
    let reported: (Vec<_>, Vec<_>) = reported
        .map(|it| (it.position().unwrap(), it.append.output[0]))
        .unzip();
    assert_eq!(reported, entries(&store, "a"));
    drop(store);

    let (store, mut ports) = start(folder.path(), 1, Settings::default());
    write(&mut ports[0], 1, vec![append("a", b"3")]);
    let (positions, outputs) = entries(&store, "a");
    assert_eq!(outputs, b"123");
    assert!(positions[1] < store.first_position() && store.first_position() <= positions[2]);
    let release = Release {
        action: "a".into(),
        positions: positions[..2].into(),
    };
    write(&mut ports[0], 2, vec![Operation::Release(release.into())]);
    assert_eq!(entries(&store, "a").1, b"3");
    assert_eq!(entries(&store, "ab").1, b"x");
}

#[test]
fn an_entry_that_its_action_has_confirmed_is_not_written() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let (store, mut ports) = start(folder.path(), 1, Settings::default());
    let confirmed = SharedAppend::new(entry("a", b"1"), None);
    assert!(!confirmed.confirm(false).needs_release);
    let operations = vec![Operation::Append(confirmed.into()), append("a", b"2")];
    write(&mut ports[0], 1, operations);
    assert_eq!(entries(&store, "a").1, b"2");
}

#[test]
fn a_barrier_is_durable_with_the_deletions_that_wait() {
    let folder = crate::file_locks::tempdir().expect("the disk is writable");
    let (store, mut ports) = start(folder.path(), 1, Settings::default());
    write(&mut ports[0], 1, vec![append("a", b"1")]);
    let release = Release {
        action: "a".into(),
        positions: entries(&store, "a").0,
    };
    store.on_append(Box::new(move |event| {
        if let AppendEvent::Releasing(releases) = event {
            releases.push(release.clone());
        }
    }));
    write(&mut ports[0], 2, Vec::new());
    assert_eq!(entries(&store, "a").1, b"1");
    let barrier = SharedAppend::new(entry("a", b"2"), None);
    assert!(!barrier.confirm(true).needs_release && !barrier.needs_no_store());
    write(&mut ports[0], 3, vec![Operation::Append(barrier.into())]);
    assert_eq!(entries(&store, "a").1, b"");
}

#[test]
fn an_import_adds_entries_behind_those_that_are_there() {
    let folders = [b"1", b"2"].map(|output| {
        let folder = crate::file_locks::tempdir().expect("the disk is writable");
        let (_store, mut ports) = start(folder.path(), 1, Settings::default());
        write(&mut ports[0], 1, vec![append("a", output)]);
        folder
    });
    let mut archive = Vec::new();
    let exported = open(folders[1].path()).0.export(&mut archive);
    exported.expect("the disk is readable");
    let imported = import(
        folders[0].path(),
        OPTIONS,
        &mut &archive[..],
        Existing::Keep,
    );
    imported.expect("the data is intact");
    let (store, _ports) = start(folders[0].path(), 1, Settings::default());
    assert_eq!(entries(&store, "a").1, b"12");
}
