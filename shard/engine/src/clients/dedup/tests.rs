//! Duplicates from several sources.

use shard_table::Slab;
use shard_topics::Epochs;
use store_model::UnixMillis;
use wire_message::{Expiry, PublisherId, ShardId, TopicRef};

use super::*;
use crate::settings::ShardInfo;

#[test]
fn a_message_is_hashed_once_for_all_its_receivers() {
    let place = ShardInfo {
        shard: ShardId(0),
        shards: 1,
        seed: Seed(7),
        epochs: Arc::new(Epochs::in_cluster(1)),
        clock: WallClock::new(UnixMillis(1_700_000_000_000)),
        store: None,
        chance: 1,
    };
    let mut clients = Clients::new(Arc::default(), &place, Instant::ZERO);
    let message = MessageRef {
        topic: TopicRef::new("t").expect("a valid topic"),
        payload: b"payload",
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: Instant::ZERO,
        publisher: PublisherId(1),
    };
    let mut envelope = Envelope::borrowed(message, Instant::ZERO);
    let mut sessions = Slab::<(), crate::key::OfSession>::new();
    let (key, other) = (sessions.insert(()), sessions.insert(()));
    clients.cluster.dedup_mut().begin(key, false);
    clients.cluster.dedup_mut().begin(other, false);
    clients.has_had(key, &mut envelope, CopySource::Own);
    // Whoever hashed it again would not come to this.
    let hash = envelope.twin.as_mut().expect("it is kept");
    *hash += 1;
    let hash = *hash;
    clients.has_had(other, &mut envelope, CopySource::Own);
    assert!(
        clients
            .cluster
            .dedup_mut()
            .note(other, hash, CopySource::Older)
    );
}

#[test]
fn what_several_nodes_pass_on_comes_as_often_as_by_any_one_way() {
    let key = Slab::<(), crate::key::OfSession>::new().insert(());
    // Two that are alike, by each way; 0 is the session's own.
    for ways in [
        [0, 0, 8, 8, 9, 9],
        [8, 9, 0, 9, 0, 8],
        [8, 8, 9, 0, 0, 9],
        [0, 8, 9, 8, 9, 0],
    ] {
        let mut dedup = MergeDedup::default();
        dedup.begin_leaver(key);
        let new = ways.into_iter().filter(|way| match way {
            0 => !dedup.note_delivered(key, 1 << 32),
            node => !dedup.note_passed_on(key, 1 << 32, *node),
        });
        assert_eq!(new.count(), 2, "{ways:?}");
    }
}

#[test]
fn of_two_copies_the_second_is_left_out_whichever_way_it_comes() {
    let mut sessions = Slab::<(), crate::key::OfSession>::new();
    let (key, other) = (sessions.insert(()), sessions.insert(()));
    let mut dedup = MergeDedup::default();
    assert!(!dedup.note(key, 1, CopySource::Own), "it remembers nothing");
    dedup.begin(key, false);
    dedup.begin(other, false);
    for ways in [
        [CopySource::Own, CopySource::Older],
        [CopySource::Older, CopySource::Own],
    ] {
        // Two that are alike.
        let seen = [ways[0], ways[0], ways[1], ways[1], ways[1]];
        let seen = seen.map(|way| dedup.note(key, 1, way));
        assert_eq!(seen, [false, false, true, true, false]);
        assert!(!dedup.note(other, 1, ways[1]));
        dedup.end(other);
        dedup.begin(other, false);
        dedup.note(key, 1, ways[0]);
    }
    assert_eq!(dedup.count, 0);
}
