//! Several writer threads give the results of one.

use std::collections::BTreeSet;
use std::fs;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Barrier, Mutex};
use std::thread;

use store_model::{EntryPlace, Event, Family, Number, Operation, StoreState};
use store_rocks::{
    Database, Disk, DiskError, Options, Port, Settings, Store, WriteSync, check, check_log,
};
use wire_message::Seed;

use crate::file_locks::tempdir;
use crate::log::{copy, log};
use crate::operations::{enqueue, message, put_session};
use crate::oracle::Oracle;
use crate::rig::{
    CLOCK, OPTIONS, ask, batch, image, numbers, open, queue, start_shared, stored, until, wait,
    wait_durable, wakers, write,
};

const SHARDS: usize = 8;
const WRITERS: usize = 4;
const MESSAGES: u64 = 50;

const PARALLEL: Options = Options {
    writers: NonZeroUsize::new(WRITERS).expect("not zero"),
    ..OPTIONS
};

#[derive(Default)]
struct Calls {
    /// The thread of each successful write.
    writes: Vec<String>,
    /// The error of the large group's third part.
    part_error: Option<DiskError>,
    sync_error: Option<DiskError>,
}

/// Holds the first write at a barrier, so that a large group forms behind it.
#[derive(Clone)]
struct Observed {
    disk: Arc<Database>,
    barrier: Arc<Barrier>,
    calls: Arc<Mutex<Calls>>,
}

impl Disk for Observed {
    fn write(&mut self, batch: &[u8], sync: WriteSync) -> Result<(), DiskError> {
        let mut calls = self.calls.lock().expect("the lock is not poisoned");
        match (calls.writes.len(), &calls.part_error) {
            (0, _) => {
                self.barrier.wait();
                self.barrier.wait();
            }
            (3, Some(error)) => return Err(error.clone()),
            _ => {}
        }
        calls.writes.push(format!("{:?}", thread::current().id()));
        drop(calls);
        self.disk.write(batch, sync)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        let error = self
            .calls
            .lock()
            .expect("the lock is not poisoned")
            .sync_error
            .clone();
        error.map_or_else(|| self.disk.sync(), Err)
    }
}

fn sessions() -> Vec<Operation> {
    [1, 2, 3].map(put_session).into()
}

/// A batch that depends on that of the previous shard: it releases its bodies and replaces its retained message.
fn operations(shard: usize) -> Vec<Operation> {
    let first = (shard as u64 + 1) * MESSAGES;
    let mut operations = vec![Operation::PutRetained(message(
        "status",
        &first.to_be_bytes(),
    ))];
    for number in first..first + MESSAGES {
        operations.push(enqueue(number, &[1, 2, 3], 0));
        let released = if shard == 0 {
            (2, number)
        } else {
            (1, number - MESSAGES)
        };
        operations.push(Operation::Remove(EntryPlace {
            session: Number(released.0),
            priority: 0,
            number: Number(released.1),
            is_shared: true,
        }));
    }
    operations
}

/// The content after the batches of the first shards.
fn expected(shards: usize) -> Oracle {
    let mut oracle = Oracle::default();
    for operation in sessions()
        .into_iter()
        .chain((0..shards).flat_map(operations))
    {
        oracle.apply(&operation);
    }
    oracle
}

/// Starts a store whose second group has the first batch of every shard but the last, which creates the sessions.
fn large_group(folder: &Path, calls: Calls) -> (Store, Vec<Port>, Arc<Mutex<Calls>>) {
    let (database, opened) = Database::open(folder, PARALLEL, Seed(5)).expect("the folder is new");
    let (barrier, calls) = (Arc::new(Barrier::new(2)), Arc::new(Mutex::new(calls)));
    let disk = |disk| Observed {
        disk,
        barrier: Arc::clone(&barrier),
        calls: Arc::clone(&calls),
    };
    let started = Store::start_on(
        disk,
        database,
        opened,
        Settings::default(),
        CLOCK,
        wakers(SHARDS + 1),
    );
    let (store, mut ports) = started.expect("threads can be started");
    ports[SHARDS]
        .submit(batch(1, sessions()))
        .expect("the ring has room");
    barrier.wait();
    for (shard, port) in ports[..SHARDS].iter_mut().enumerate() {
        port.submit(batch(1, operations(shard)))
            .expect("the ring has room");
    }
    barrier.wait();
    (store, ports, calls)
}

/// Also checks the reference counts and the next free number.
fn assert_holds(folder: &Path, shards: usize) {
    let checked = check(folder, OPTIONS).expect("it can be opened");
    assert!(checked.is_sound(), "{checked:?}");
    assert_eq!(Oracle::of(&stored(folder)), expected(shards));
    assert!(shards == 0 || open(folder).1.first == Number((shards as u64 + 1) * MESSAGES));
}

fn wait_state(ports: &mut [Port], wanted: StoreState) {
    for port in &mut ports[..SHARDS] {
        wait(port, |event| match event {
            Event::State(state) => (state == wanted).then_some(()),
            Event::Durable { .. } => unreachable!("the group is not synced"),
            Event::Answer(..) | Event::Space(_) => None,
        });
    }
}

#[test]
fn a_large_group_is_written_by_all_writers_in_order_and_synced_once() {
    let folder = tempdir().expect("the disk is writable");
    let (store, mut ports, calls) = large_group(folder.path(), Calls::default());
    wait_durable(&mut ports[0], 1);
    let last = SHARDS as u64 * MESSAGES;
    assert!(
        numbers(ask(&mut ports[0], queue(1)))
            .0
            .into_iter()
            .eq(last..last + MESSAGES)
    );
    assert_eq!((store.stats().groups, store.stats().syncs), (2, 2));
    assert_eq!(store.close(), StoreState::Healthy);
    let calls = calls.lock().expect("the lock is not poisoned");
    assert_eq!(
        calls.writes[1..].iter().collect::<BTreeSet<_>>().len(),
        WRITERS
    );
    assert_holds(folder.path(), SHARDS);
}

#[test]
fn a_group_continues_at_the_part_that_found_the_disk_full() {
    let folder = tempdir().expect("the disk is writable");
    let calls = Calls {
        part_error: Some(DiskError::Full("a test".into())),
        ..Calls::default()
    };
    let (store, mut ports, calls) = large_group(folder.path(), calls);
    wait_state(&mut ports, StoreState::Full);
    until("it is tried again", || store.stats().full > 1);
    assert_eq!(
        numbers(ask(&mut ports[SHARDS], queue(3))).0.len() as u64,
        4 * MESSAGES
    );
    calls.lock().expect("the lock is not poisoned").part_error = None;
    wait_durable(&mut ports[0], 1);
    let group_bytes = store.stats().group_bytes;
    assert_eq!(store.close(), StoreState::Healthy);
    // No part is in the log twice.
    let bytes = fs::read(log(folder.path())).expect("it exists");
    assert!(bytes.len() as u64 <= group_bytes + 1_000);
    assert_holds(folder.path(), SHARDS);
}

#[test]
fn no_part_follows_one_that_was_not_written_and_none_is_durable_without_the_sync() {
    let (full, failed) = (
        DiskError::Full("a test".into()),
        DiskError::Failed("a test".into()),
    );
    for (part_error, sync_error, state, shards) in [
        (Some(full), None, StoreState::Full, 4),
        (Some(failed.clone()), None, StoreState::Failed, 4),
        (None, Some(failed), StoreState::Failed, SHARDS),
    ] {
        let folder = tempdir().expect("the disk is writable");
        let calls = Calls {
            part_error,
            sync_error,
            ..Calls::default()
        };
        let (store, mut ports, _) = large_group(folder.path(), calls);
        wait_state(&mut ports, state);
        assert_eq!(store.close(), state);
        assert!(ports[0].poll().is_none(), "nothing is called durable");
        assert_holds(folder.path(), shards);
    }
}

#[test]
fn a_power_loss_that_tears_a_part_leaves_the_earlier_ones() {
    let folder = tempdir().expect("the disk is writable");
    drop(large_group(folder.path(), Calls::default()));
    for part in 0..WRITERS {
        let copied = tempdir().expect("the disk is writable");
        copy(folder.path(), copied.path());
        let mut bytes = fs::read(log(copied.path())).expect("it exists");
        let middle = bytes.len() * (2 * part + 1) / (2 * WRITERS);
        bytes[middle..middle + 512].fill(0);
        fs::write(log(copied.path()), bytes).expect("the disk is writable");
        assert_eq!(check_log(copied.path()).expect("the log can be read"), None);
        assert_holds(copied.path(), part * SHARDS / WRITERS);
    }
}

#[test]
fn reads_and_checkpoints_see_whole_batches_in_order() {
    const ENTRIES: u64 = 1_000;
    const BATCHES: u64 = 24;
    let count = |database: &Database| {
        let mut count = 0_u64;
        let walked = database.walk(Family::Queue, &mut |key, _| {
            assert!(
                key.ends_with(&(ENTRIES + count).to_be_bytes()),
                "a gap after {count}"
            );
            count += 1;
            ControlFlow::Continue(())
        });
        walked.expect("the disk can be read");
        assert_eq!(count % ENTRIES, 0);
        count / ENTRIES
    };
    let folder = tempdir().expect("the disk is writable");
    let opened = Database::open(folder.path(), PARALLEL, Seed(5)).expect("the folder is new");
    let (store, mut ports, database) = start_shared(opened, 1, Settings::default());
    for sequence in 1..=BATCHES {
        // In reverse, so that a scan cannot follow the inserts.
        let entries = (sequence * ENTRIES..(sequence + 1) * ENTRIES)
            .rev()
            .map(|it| enqueue(it, &[7], 0));
        ports[0]
            .submit(batch(sequence, entries.collect()))
            .expect("the ring has room");
        if sequence == BATCHES / 2 {
            let checkpoint = folder.path().join("checkpoint");
            store.checkpoint(&checkpoint).expect("the disk is writable");
            assert!(count(&open(&checkpoint).0) >= sequence - 3);
        }
        while sequence % 3 == 0 && count(&database) < sequence {
            assert_eq!(store.state(), StoreState::Healthy);
        }
    }
}

#[test]
fn a_store_in_memory_takes_small_and_large_groups() {
    let folder = tempdir().expect("the disk is writable");
    let opened = Database::open_volatile(&folder.path().join("store"), PARALLEL, Seed(5));
    let (_store, mut ports, database) =
        start_shared(opened.expect("it is new"), 1, Settings::default());
    write(&mut ports[0], 1, sessions());
    write(&mut ports[0], 2, operations(0));
    assert_eq!(Oracle::of(&image(&database)), expected(1));
}

#[test]
fn a_range_deletion_takes_only_the_earlier_writes_of_its_batch() {
    let folder = tempdir().expect("the disk is writable");
    let opened = Database::open(folder.path(), PARALLEL, Seed(5)).expect("the folder is new");
    let (_store, mut ports, _) = start_shared(opened, 1, Settings::default());
    let session = Number(7).in_partition(3).0;
    let mut operations: Vec<_> = (0..200).map(|it| enqueue(it, &[session], 0)).collect();
    operations.insert(100, Operation::ClearPartition { partition: 3 });
    write(&mut ports[0], 1, operations);
    let (found, _) = numbers(ask(&mut ports[0], queue(session)));
    assert_eq!(found, (100..200).collect::<Vec<_>>());
}
