//! Tests of limits, expiry and replays, without an engine.

use shard_topics::SubscriptionId;
use wire_message::ShardId;

use super::*;
use crate::clients::tests::{NOW, Tables, message, qos1};
use crate::interface::{Outputs, Unrouted};
use crate::routing::Rings;

fn store_with(settings: RetainedSettings) -> RetainedStore {
    RetainedStore::new(&Settings {
        retained: settings,
        ..Settings::default()
    })
}

fn put<'a>(
    store: &mut RetainedStore,
    message: &'a Arc<Message>,
    retaining: Retaining,
) -> (Result<(), NotRetained>, Option<RetainedChange<'a>>) {
    store.store(
        message,
        retaining,
        MemoryPressure::Normal,
        &mut Counters::default(),
        NOW,
    )
}

#[test]
fn an_oversized_message_is_refused_to_a_client_and_otherwise_outdates_the_old_value() {
    let mut store = store_with(RetainedSettings {
        payload_bytes_max: 3,
        ..RetainedSettings::default()
    });
    let (small, large) = (message("a", "one"), message("a", "three"));
    assert!(matches!(
        put(&mut store, &small, Retaining::Client),
        (Ok(()), Some(RetainedChange::Write(_)))
    ));
    assert!(matches!(
        put(&mut store, &large, Retaining::Client),
        (Err(NotRetained::TooLarge), None)
    ));
    assert_eq!(
        store.messages().get(small.topic(), NOW).unwrap().payload(),
        b"one"
    );
    assert!(matches!(
        put(&mut store, &large, Retaining::Internal),
        (Err(NotRetained::TooLarge), Some(RetainedChange::Delete))
    ));
}

#[test]
fn a_sweep_returns_the_messages_whose_default_expiry_is_over() {
    let settings = RetainedSettings {
        expiry_default_s: Some(5),
        sweep_interval: Duration::from_secs(10),
        ..RetainedSettings::default()
    };
    let (mut store, mut tables) = (store_with(settings), Tables::new(Settings::default()));
    store.arm_sweep(&mut tables.clients.timers, NOW);
    assert!(
        put(&mut store, &message("a", "one"), Retaining::Client)
            .0
            .is_ok()
    );
    assert!(store.sweep(NOW + Duration::from_secs(9)).is_none());
    assert_eq!(store.sweep(NOW + Duration::from_secs(10)).unwrap().len(), 1);
    assert_eq!(store.messages().len(), 0);
}

#[test]
fn a_replay_sends_a_chunk_only_after_every_shard_has_passed_the_barrier() {
    let mut tables = Tables::new(Settings::default());
    let key = tables.session("reader", true);
    let id: SubscriptionId = tables.subscribe(key, "+");
    let mut store = store_with(RetainedSettings::default());
    assert!(
        put(&mut store, &message("a", "one"), Retaining::Client)
            .0
            .is_ok()
    );
    let (clients, out) = (&mut tables.clients, &mut Outputs::default());
    let mut replays = ReplayHandler {
        barrier: &mut RetainedBarrier::new(2),
        sessions: &mut clients.sessions,
        connections: &clients.connections,
        store: &mut clients.store,
        timers: &mut clients.timers,
        settings: &clients.settings,
        now: NOW,
        rings: &mut Rings::new(2, tables.info.seed),
        router: &tables.router,
        info: &tables.info,
    };
    replays.start(key, id, TopicFilter::try_from("+").unwrap(), qos1());
    let Some(ReplayStep::Fetch(query)) = replays.step(key, NOW, out) else {
        panic!("this shard is asked first");
    };
    replays.add_chunk(
        key,
        ShardId(0),
        Some(store.chunk_for_replay(query, NOW)),
        NOW,
    );
    assert!(matches!(
        replays.step(key, NOW, out),
        Some(ReplayStep::Barrier)
    ));
    let routed = Unrouted {
        at: NOW,
        publishers: [].into(),
    };
    replays.pass_barrier(key, ShardId(0), &routed, NOW);
    assert!(replays.step(key, NOW, out).is_none());
    replays.pass_barrier(key, ShardId(1), &routed, NOW);
    let Some(ReplayStep::Send(_, delivery)) = replays.step(key, NOW, out) else {
        panic!("the message is due");
    };
    assert_eq!(delivery.message().payload(), b"one");
}
