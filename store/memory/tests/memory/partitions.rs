//! Garbage collection, checks and damage in a store with partitions.

use store_memory::{Disk, MemoryStore};
use store_model::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use store_model::{
    Answer, EntryPlace, Family, Home, LogEncoder, LogKey, Number, Operation, Origin, Read, Receipt,
    Sink, UnixMillis, WallClock, check,
};

use crate::operations::{enqueue, put_session};
use crate::replication::{
    NEXT, entry, next_chunk, publish, read_log, replicate, session, trim_log,
};
use crate::rig::{Rig, ask, open, submit};

/// Replicates the operations and collects all garbage.
fn commit(store: &mut MemoryStore, index: u64, operations: Vec<Operation>) {
    submit(store, index, replicate(index, operations));
    while store.step() {}
    assert_eq!(check(store.image()).findings, []);
}

#[test]
fn a_message_for_several_partitions_leaves_no_garbage() {
    let mut store = open(Disk::new(), WallClock::default());
    let counts = |store: &MemoryStore| {
        [
            Family::Queue,
            Family::Bodies,
            Family::Holders,
            Family::Dropped,
        ]
        .map(|family| store.image().prefixed(family, &[]).count())
    };
    let sessions = [session(0, 1), 2, session(7, 3), session(0, 4)];
    commit(&mut store, 1, sessions.map(put_session).into());
    commit(&mut store, 2, vec![enqueue(9, &sessions, 0)]);
    assert_eq!(counts(&store), [4, 1, 1, 0]);
    let remove = |at: usize| {
        Operation::Remove(EntryPlace {
            session: Number(sessions[at]),
            priority: 0,
            number: Number(9),
            is_shared: true,
        })
    };
    commit(&mut store, 3, vec![remove(0), remove(2)]);
    assert_eq!(counts(&store), [2, 1, 1, 0]);
    let session = Number(sessions[3]);
    commit(
        &mut store,
        4,
        vec![remove(1), Operation::DropSession { session }],
    );
    assert_eq!(counts(&store), [0; 4]);
}

#[test]
fn a_dedup_record_goes_to_the_partition_of_its_origin() {
    let origin = Origin {
        number: Number(session(2, 1)),
        packet_id: None,
    };
    let (part, receipt) = (Home::ALL, Receipt::only(UnixMillis(5)));
    let expected = [(
        2,
        entry(
            1,
            vec![Operation::PutReceipt {
                origin,
                part,
                receipt,
            }],
        )
        .data,
    )];
    for sessions in [&[][..], &[7]] {
        let (mut operation, mut local) = (enqueue(9, sessions, 0), Vec::new());
        if let Operation::Enqueue(enqueue) = &mut operation {
            enqueue.receipt = Some((origin, part, receipt));
        }
        let encoded =
            LogEncoder::new(WallClock::default()).encode(vec![operation], NEXT, &mut local);
        assert_eq!(encoded, expected);
        assert_eq!(local.len(), sessions.len());
    }
}

#[test]
fn a_damaged_log_is_reported_and_left_in_place() {
    let partition = 3;
    let mut store = open(Disk::new(), WallClock::default());
    for index in 1..=3 {
        commit(
            &mut store,
            index,
            vec![put_session(session(partition, index))],
        );
    }
    for (index, is_missing) in [
        (0, false),
        (1, false),
        (3, false),
        (1, true),
        (2, true),
        (3, true),
    ] {
        let (mut image, key) = (
            store.image().clone(),
            LogKey { partition, index }.to_bytes(),
        );
        if is_missing {
            image.delete(Family::Log, &key);
        } else {
            image.value_mut(Family::Log, &key).expect("it exists")[9] ^= 1;
        }
        assert_eq!(check(&image).findings[0].key, key);
        let mut damaged = open(Disk::holding(image.clone()), WallClock::default());
        for read in [Read::LogState { partition }, read_log(partition, index, 4)] {
            assert_eq!(ask(&mut damaged, read), Answer::Unreadable, "{index}");
        }
        assert_eq!(*damaged.image(), image);
    }
}

#[test]
fn an_unfinished_snapshot_passes_the_check_and_can_be_discarded_after_a_crash() {
    let (mut leader, partition) = (Rig::new(), 3);
    let sessions = [session(3, 1), session(3, 2)];
    leader.write(replicate(
        1,
        vec![publish(&sessions, &vec![7; SNAPSHOT_CHUNK_BYTES_MAX])],
    ));
    let data = next_chunk(&mut leader, true).unwrap().data;
    let mut store = open(Disk::new(), WallClock::default());
    let empty = store.image().len();
    commit(
        &mut store,
        1,
        vec![
            Operation::BeginSnapshot { partition },
            Operation::WriteSnapshot(data, Vec::new()),
        ],
    );
    let mut store = open(store.crash(), WallClock::default());
    let answer = ask(&mut store, Read::LogState { partition });
    assert!(matches!(answer, Answer::LogState(state) if state.is_incomplete));
    assert_eq!(store.image().prefixed(Family::Bodies, &[]).count(), 1);
    commit(&mut store, 1, vec![Operation::ClearPartition { partition }]);
    assert_eq!(store.image().len(), empty);
}

#[test]
fn a_gap_in_a_trimmed_log_is_reported() {
    let (mut store, partition) = (open(Disk::new(), WallClock::default()), 3);
    for index in 1..=3 {
        commit(&mut store, index, vec![put_session(session(3, index))]);
    }
    commit(&mut store, 4, vec![trim_log(3, 0, 1)]);
    let [applied, first] = [0, 2].map(|index| LogKey { partition, index }.to_bytes());
    for key in [&applied[..2], &applied[..], &first[..]] {
        let mut image = store.image().clone();
        image.delete(Family::Log, key);
        assert!(!check(&image).is_sound());
        let mut damaged = open(Disk::holding(image), WallClock::default());
        assert_eq!(
            ask(&mut damaged, Read::LogState { partition }),
            Answer::Unreadable
        );
    }
}
