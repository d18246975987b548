//! Damaged records are quarantined and counted without affecting others.

use store_memory::Disk;
use store_model::{
    Answer, Entry, Family, Gc, Number, Operation, Read, StreamWrite, WallClock, Writer, Wrong,
    check,
};

use crate::operations::{enqueue, put_session};
use crate::rig::{ask, open, submit};

/// A disk with two sessions, of which the second shares one message with the first.
fn disk() -> Disk {
    let mut store = open(Disk::new(), WallClock::default());
    let operations = vec![
        put_session(1),
        put_session(2),
        enqueue(11, &[1], 0),
        enqueue(12, &[1, 2], 0),
        enqueue(13, &[1], 0),
    ];
    submit(&mut store, 1, operations);
    store.close()
}

/// A disk with a flipped bit in the first record under `prefix`.
fn damaged(family: Family, prefix: &[u8]) -> Disk {
    let mut image = disk().recovered();
    let key = image
        .prefixed(family, prefix)
        .next()
        .expect("it exists")
        .0
        .to_vec();
    let value = image.value_mut(family, &key).expect("it exists");
    *value.last_mut().expect("not empty") ^= 1;
    Disk::holding(image)
}

fn numbers(answer: Answer) -> (Vec<u64>, u64) {
    let Answer::Queue(chunk) = answer else {
        unreachable!("a queue was asked for");
    };
    let numbers = chunk.entries.iter().map(|entry| entry.number.0);
    (numbers.collect(), chunk.damaged)
}

fn queue(session: u64) -> Read {
    Read::Queue {
        session: Number(session),
        after: None,
    }
}

#[test]
fn a_damaged_entry_is_skipped_and_quarantined() {
    let mut store = open(
        damaged(Family::Queue, &1_u64.to_be_bytes()),
        WallClock::default(),
    );
    let answer = ask(&mut store, queue(1));
    assert_eq!(numbers(answer), (vec![12, 13], 1));
    assert_eq!(store.stats().damaged, 1);
    let image = store.close().recovered();
    assert_eq!(image.prefixed(Family::Quarantine, &[]).count(), 1);
    let mut store = open(Disk::holding(image), WallClock::default());
    let answer = ask(&mut store, queue(1));
    assert_eq!(numbers(answer), (vec![12, 13], 0));
}

#[test]
fn a_damaged_body_loses_only_its_entries() {
    let mut store = open(damaged(Family::Bodies, &[]), WallClock::default());
    for (session, left) in [(1, vec![11, 13]), (2, vec![])] {
        let answer = ask(&mut store, queue(session));
        assert_eq!(numbers(answer), (left, 1));
    }
    while store.step() {}
    let image = store.close().recovered();
    // The message and two entries.
    assert_eq!(image.prefixed(Family::Quarantine, &[]).count(), 3);
}

#[test]
fn a_damaged_entry_releases_its_body() {
    let mut store = open(
        damaged(Family::Queue, &2_u64.to_be_bytes()),
        WallClock::default(),
    );
    let answer = ask(&mut store, queue(2));
    assert_eq!(numbers(answer), (vec![], 1));
    let place = store_model::EntryPlace {
        session: Number(1),
        priority: 0,
        number: Number(12),
        is_shared: true,
    };
    submit(&mut store, 1, vec![Operation::Remove(place)]);
    while store.step() {}
    let disk = store.close();
    let mut store = open(disk, WallClock::default());
    while store.step() {}
    assert_eq!(store.image().prefixed(Family::Bodies, &[]).count(), 0);
}

#[test]
fn a_session_with_a_damaged_head_is_set_aside_with_its_queue_and_others_load() {
    let mut store = open(
        damaged(Family::Sessions, &1_u64.to_be_bytes()),
        WallClock::default(),
    );
    let Answer::Sessions(chunk) = ask(
        &mut store,
        Read::Sessions {
            after: None,
            until: None,
        },
    ) else {
        panic!("sessions were asked for");
    };
    let clients: Vec<_> = chunk
        .sessions
        .iter()
        .map(|one| one.client.as_str())
        .collect();
    assert_eq!((clients, chunk.damaged > 0), (vec!["c2"], true));
    while store.step() {}
    let session = 1_u64.to_be_bytes();
    let left = store.image().prefixed(Family::Queue, &session);
    assert_eq!(left.count(), 0);
    let kept = store
        .image()
        .prefixed(Family::Quarantine, &[])
        .filter_map(|(key, value)| Entry::read(&key[1..], value).ok()?.body);
    let payloads: Vec<_> = kept.map(|it| it.payload).collect();
    assert_eq!(
        payloads,
        [11, 12, 13].map(u64::to_be_bytes),
        "the shared message too"
    );
    assert_eq!(numbers(ask(&mut store, queue(2))), (vec![12], 0));
    let found = check(store.image());
    assert_eq!(
        found.quarantined[0].to_string(),
        "damaged: checksum does not match"
    );
    assert!(found.findings.is_empty(), "{found:?}");
}

#[test]
fn a_record_that_was_written_anew_since_it_was_found_damaged_stays() {
    let mut image = disk().recovered();
    let mut gc = Gc::new();
    let records: Vec<_> = [Family::Sessions, Family::Queue, Family::Bodies]
        .into_iter()
        .flat_map(|family| {
            let keys = image.prefixed(family, &[]).map(|(key, _)| key.to_vec());
            keys.map(|key| (family, key)).collect::<Vec<_>>()
        })
        .collect();
    assert_eq!(records.len(), 7);
    gc.found_damaged(records);
    let mut writer = Writer::new(WallClock::default(), Number(100), 8);
    let before = image.clone();
    let Ok(()) = gc.write(&before, &mut writer, &mut image);
    assert_eq!(image, before);
}

#[test]
fn a_check_finds_a_stream_whose_declaration_was_lost() {
    let mut store = open(disk(), WallClock::default());
    submit(
        &mut store,
        1,
        vec![Operation::Stream(
            Number(3),
            StreamWrite::Update(Box::default()),
        )],
    );
    let found = check(&store.close().recovered()).findings;
    let found: Vec<_> = found.into_iter().map(|it| (it.family, it.wrong)).collect();
    assert_eq!(found, [(Family::Streams, Wrong::HeadMissing)]);
}
