//! A single delete follows exactly one put of its key, whatever the writer is given.

use std::collections::BTreeMap;

use proptest::prelude::*;
use store_model::limits::RECENT_ENTRIES_MAX;
use store_model::{
    EntryKey, Family, LogEncoder, Number, Operation, Refcount, Sink, WallClock, Writer,
};

use crate::writes::{enqueue, remove};

const REPLICATED: u64 = Number(1).in_partition(3).0;

/// Checks the contract of single deletes.
#[derive(Default)]
struct History {
    /// The puts of each existing queue entry.
    puts: BTreeMap<Vec<u8>, u32>,
    single_deletes: usize,
}

impl Sink for History {
    fn add(&mut self, _: Family, _: &[u8], _: Refcount) {}

    fn delete(&mut self, _: Family, key: &[u8]) {
        self.puts.remove(key);
    }

    fn delete_range(&mut self, _: Family, start: &[u8], end: &[u8]) {
        self.puts
            .retain(|key, _| !(start..end).contains(&key.as_slice()));
    }

    fn put(&mut self, family: Family, key: &[u8], _: &[u8]) {
        if family == Family::Queue {
            *self.puts.entry(key.to_vec()).or_default() += 1;
        }
    }

    fn single_delete(&mut self, family: Family, key: &[u8]) {
        assert_eq!((family, self.puts.remove(key)), (Family::Queue, Some(1)));
        self.single_deletes += 1;
    }
}

struct Store {
    writer: Writer,
    history: History,
    /// The leader's next free number.
    next: u64,
}

impl Store {
    fn new() -> Self {
        Self {
            writer: Writer::new(WallClock::default(), Number(1), 0),
            history: History::default(),
            next: 1,
        }
    }

    fn restart(&mut self) {
        self.writer = Writer::new(WallClock::default(), self.writer.next_position(), 0);
    }

    /// Writes an operation, through the log if it is replicated.
    fn write(&mut self, operation: Operation) {
        if let Operation::Enqueue(enqueue) = &operation {
            self.next = self.next.max(enqueue.number.0 + 1);
        }
        let (mut encoder, mut all) = (LogEncoder::new(WallClock::default()), Vec::new());
        for (partition, data) in encoder.encode(vec![operation], Number(self.next), &mut all) {
            all.push(Operation::ApplyLog {
                partition,
                index: 1,
                data,
            });
        }
        for operation in &all {
            self.writer.apply(operation, &mut self.history);
        }
    }
}

#[test]
fn recent_entries_are_removed_by_single_deletes() {
    // The first log entry only shows which numbers are new.
    for (session, expected) in [(1, 6), (REPLICATED, 4)] {
        let mut store = Store::new();
        // The numbers of two shards are independent.
        for number in [0x100, 0x901, if session == 1 { 0x200 } else { 0xa00 }] {
            store.write(enqueue(number, [session, session + 1]));
            store.write(remove(number, session));
            store.write(remove(number, session + 1));
        }
        assert_eq!(store.history.single_deletes, expected);
    }
}

#[test]
fn an_entry_that_was_forgotten_and_put_again_gets_a_plain_delete() {
    let mut store = Store::new();
    store.write(enqueue(0x100, 1..=RECENT_ENTRIES_MAX as u64));
    store.write(enqueue(0x100, [1]));
    store.write(remove(0x100, 1));
    store.write(remove(0x100, 2));
    assert_eq!(store.history.single_deletes, 0);
}

proptest! {
    #[test]
    fn repeated_operations_and_restarts_keep_the_contract(
        steps in prop::collection::vec((0..12, 0..3_u64, 0..2_u64, any::<bool>()), 0..100),
    ) {
        let mut store = Store::new();
        for (step, (kind, age, shard, is_replicated)) in (0..).zip(steps) {
            let number = (step / 8 + 3 - age) * 256 + shard;
            let session = if is_replicated { REPLICATED } else { 1 };
            match kind {
                0 => store.restart(),
                1 => store.write(Operation::ClearPartition { partition: 3 }),
                2 => {
                    let (session, number, mut key) = (Number(session), Number(number), Vec::new());
                    EntryKey { session, priority: 0, number }.write_to(&mut key);
                    store.writer.quarantine(Family::Queue, &key, &[], &mut store.history);
                }
                3 => store.write(enqueue(number, [session; 3])),
                4..8 => store.write(enqueue(number, [session])),
                _ => store.write(remove(number, session)),
            }
        }
    }
}
