//! Ordering of reads, writes and restarts.

use store_memory::{Disk, FaultPlan, MemoryStore};
use store_model::{Answer, Family, Number, Operation, Read, UnixMillis, WallClock};
use wire_message::{Expiry, Instant, MessageRef, Seed};

use crate::operations::{enqueue, message, put_session};
use crate::rig::{ask, open, submit};

#[test]
fn a_read_reflects_earlier_batches() {
    for seed in 0..50 {
        let plan = FaultPlan {
            delay_steps_max: 5,
            ..FaultPlan::calm(seed)
        };
        let opened = MemoryStore::open(Disk::new(), plan, 1, WallClock::default(), Seed(5));
        let (mut store, _) = opened.expect("a new disk");
        for number in 1..5 {
            submit(&mut store, number, vec![enqueue(number, &[7], 0)]);
        }
        let (session, after) = (Number(7), None);
        let Answer::Queue(chunk) = ask(&mut store, Read::Queue { session, after }) else {
            panic!("a queue was asked for");
        };
        assert!(chunk.entries.iter().map(|entry| entry.number.0).eq(1..5));
    }
}

#[test]
fn expiry_continues_across_a_restart() {
    let mut store = open(Disk::new(), WallClock::new(UnixMillis(1_000_000)));
    let message = message("r", b"on");
    let life = MessageRef {
        expiry: Expiry::at(Instant::from_secs(60)),
        ..(*message).as_ref()
    };
    let life = life.to_message().into();
    submit(&mut store, 1, vec![Operation::PutRetained(life)]);
    while store.step() {}
    let mut store = open(store.crash(), WallClock::new(UnixMillis(1_020_000)));
    let Answer::Retained(chunk) = ask(&mut store, Read::Retained { after: None }) else {
        panic!("retained messages were asked for");
    };
    let left = chunk.messages[0]
        .message
        .expiry()
        .remaining_s(Instant::ZERO);
    assert_eq!(left, Some(40));
}

#[test]
fn nothing_is_left_of_an_ended_session() {
    for seed in 0..20 {
        let (plan, clock) = (FaultPlan::calm(seed), WallClock::default());
        let opened = MemoryStore::open(Disk::new(), plan, 1, clock, Seed(5));
        let (mut store, _) = opened.expect("a new disk");
        let session = Number(7);
        submit(&mut store, 1, vec![put_session(7), enqueue(1, &[7], 0)]);
        submit(&mut store, 2, vec![Operation::DropSession { session }]);
        while store.step() {}
        for family in [Family::Sessions, Family::Queue, Family::Dropped] {
            let left = store.image().prefixed(family, &[]).count();
            assert_eq!(left, 0, "seed {seed}, {family:?}");
        }
    }
}
