//! Which confirmations count, and the order of retransmissions.

use shard_topics::RouteVersions;
use store_model::WallClock;
use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, Seed, TopicRef};

use super::*;
use crate::settings::ShardInfo;

const NODE: ShardId = ShardId(1);
const LEADING: Stamp = Stamp::from_bits(4);
const DEPOSED: Stamp = Stamp::from_bits(5);
const RESTARTED: Stamp = Stamp::from_bits(6);

fn producer() -> Producer {
    let mut producer = Producer::new(NodeId([1; 16]), ShardId(0));
    producer.set_view(View::with_remote_leader(Epoch(2), LEADING));
    producer
}

fn waits_for(tag: DeliveryTag) -> Watermarks {
    Watermarks::on(NODE, Transmission::to_bits(tag.transmission))
}

/// Sends a QoS 2 message to [`NODE`].
fn send(producer: &mut Producer) -> DeliveryTag {
    let message = MessageRef {
        topic: TopicRef::new("t").unwrap(),
        payload: &[],
        properties: &[],
        qos: Qos::ExactlyOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: Instant::ZERO,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    let identity = producer.take_identity();
    let tag = producer.first_tag(Some(identity), false);
    let audience = Audience {
        is_plain: true,
        scope: Scope::All,
    };
    let message = Arc::new(message.to_message());
    producer.push(message, audience, &[], tag, &waits_for(tag), false);
    tag
}

fn confirmed(producer: &mut Producer, own: Stamp) -> QueuePosition {
    advance(producer, own).confirmed
}

fn advance(producer: &mut Producer, own: Stamp) -> Progress {
    let info = ShardInfo {
        shard: ShardId(0),
        shards: 1,
        seed: Seed(0),
        versions: Arc::new(RouteVersions::in_cluster(1)),
        clock: WallClock::default(),
        store: None,
        rng_seed: 0,
    };
    producer.advance(
        own,
        &Persistence::new(&info, &crate::Settings::default()),
        info.shards,
    )
}

#[test]
fn a_confirmation_counts_only_from_the_expected_generation() {
    let mut producer = producer();
    let (tag, own) = (send(&mut producer), producer.view().own_stamp().unwrap());
    for stamp in [DEPOSED, RESTARTED] {
        producer.handle_confirmation(NODE, stamp, tag);
        assert_eq!(confirmed(&mut producer, own), QueuePosition(0));
    }
    producer.handle_confirmation(NODE, LEADING, tag);
    assert_eq!(confirmed(&mut producer, DEPOSED), QueuePosition(0));
    assert_eq!(confirmed(&mut producer, own), QueuePosition(1));
}

#[test]
fn a_new_leader_epoch_gets_the_retransmissions_first_and_in_order() {
    let mut producer = producer();
    let originals = [send(&mut producer), send(&mut producer)];
    producer.set_view(View::with_remote_leader(Epoch(3), RESTARTED));
    let sessions = [None, Some(Epoch(2)), Some(Epoch(3)), Some(Epoch(4))];
    let reached = |tag: DeliveryTag| sessions.map(|it| tag.epochs.contains(it));
    for original in originals {
        assert!(!producer.admit(true));
        let (leaders, tag) = producer.plan_retransmission(&mut Vec::new());
        assert_eq!(leaders, ShardSet::one(NODE));
        assert_eq!(tag.identity, original.identity);
        assert_eq!(reached(original), [true, true, false, false]);
        assert_eq!(reached(tag), [false, false, true, false]);
        producer.mark_sent(&[], &waits_for(tag), false);
    }
    assert!(producer.admit(true));
}

#[test]
fn a_message_for_a_deposed_leader_holds_up_no_later_one() {
    let mut producer = producer();
    let (stuck, own) = (send(&mut producer), producer.view().own_stamp().unwrap());
    producer.set_deposed(ShardSet::one(NODE), true);
    assert!(producer.is_affected(&ShardSet::one(NODE)));
    let (message, audience) = (
        Arc::clone(&producer.messages[0].message),
        producer.messages[0].audience,
    );
    let tag = producer.first_tag(None, false);
    let waits = producer.push(message, audience, &[], tag, &Watermarks::NONE, false);
    assert_eq!(
        waits,
        Watermarks::on(
            CONFIRMED_RANGE,
            MessageRange::last_before(QueuePosition(2)).0
        )
    );
    // As if its leader had been deposed only after it was sent.
    let later = send(&mut producer);
    let progress = advance(&mut producer, own);
    assert_eq!(
        [progress.confirmed, progress.passed],
        [0, 3].map(QueuePosition)
    );
    assert_eq!(progress.held, [0, 2].map(QueuePosition));

    producer.set_view(View::with_remote_leader(Epoch(3), RESTARTED));
    for (original, position) in [(stuck, 2), (later, 3)] {
        let (_, tag) = producer.plan_retransmission(&mut Vec::new());
        assert_eq!(tag.identity, original.identity);
        producer.mark_sent(&[], &waits_for(tag), false);
        producer.handle_confirmation(NODE, RESTARTED, tag);
        assert_eq!(confirmed(&mut producer, own), QueuePosition(position));
    }
}
