//! Tests of confirmations, slices and limits, without an engine.

use store_model::UnixMillis;

use super::*;
use crate::clients::limit;
use crate::clients::tests::{Tables, qos1};
use crate::interface::MemoryPressure;
use crate::settings::Settings;
use crate::streams::Streams;

fn request(tables: &mut Tables, filters: &[&str]) -> SubscribeRequest {
    let session = tables.session("client", true);
    let (clients, mqtt) = (&tables.clients, &tables.clients.settings.mqtt);
    let check = FilterCheck {
        client: mqtt,
        global: mqtt,
        catalog: &clients.catalog,
        now: UnixMillis(0),
    };
    let item = |text: &&str| {
        check.item(
            &Requested {
                text,
                subscription: qos1(),
            },
            (*text).into(),
            Ok(()),
            None,
        )
    };
    SubscribeRequest {
        connection: clients.sessions.connection_of(session),
        session,
        reply: Reply::Connack,
        items: filters.iter().map(item).collect(),
    }
}

#[test]
fn a_reply_waits_for_the_owners_and_then_for_each_barrier() {
    let (mut tables, mut subscribing) = (Tables::new(Settings::default()), Subscribing::new());
    let barriers = Barriers {
        replicated: true,
        routing: true,
    };
    let key = subscribing.begin(request(&mut tables, &["a/+", "a/#/b"]), barriers);
    assert_eq!(
        subscribing.next_slice(key, &tables.clients.connections),
        Some((0..2, false))
    );
    subscribing.expect(key, 1);
    assert!(subscribing.confirm(key, true).is_none());
    for expected in [true, false] {
        let Some(Confirmed::Barrier {
            filters,
            is_replicated,
        }) = subscribing.confirm(key, true)
        else {
            panic!("a barrier begins");
        };
        assert_eq!(
            (filters.len(), filters[0].as_str(), is_replicated),
            (1, "a/+", expected)
        );
    }
    let Some(Confirmed::Complete(request)) = subscribing.confirm(key, true) else {
        panic!("the reply is due");
    };
    let codes: Vec<_> = request.items.iter().map(Item::code).collect();
    assert_eq!(
        codes,
        [ReasonCode::GrantedQos1, ReasonCode::TopicFilterInvalid]
    );
    assert!(!subscribing.is_pending(key));
}

#[test]
fn no_barrier_is_awaited_without_a_cluster_or_a_reply() {
    for (reply, is_in_cluster) in [(Reply::Connack, false), (Reply::None, true)] {
        let (mut tables, mut subscribing) = (Tables::new(Settings::default()), Subscribing::new());
        let request = SubscribeRequest {
            reply,
            ..request(&mut tables, &[])
        };
        let key = subscribing.begin(
            request,
            Barriers {
                replicated: true,
                routing: true,
            },
        );
        assert!(matches!(
            subscribing.confirm(key, is_in_cluster),
            Some(Confirmed::Complete(_))
        ));
    }
}

#[test]
fn the_rest_of_a_large_request_ends_with_its_connection() {
    let (mut tables, mut subscribing) = (Tables::new(Settings::default()), Subscribing::new());
    let request = request(&mut tables, &["a"].repeat(FILTERS_PER_TURN_MAX + 1));
    let connection = request.connection.unwrap();
    let (key, connections) = (
        subscribing.begin(request, Barriers::default()),
        &mut tables.clients.connections,
    );
    assert_eq!(
        subscribing.next_slice(key, connections),
        Some((0..FILTERS_PER_TURN_MAX, true))
    );
    connections.remove(connection);
    let (rest, has_more) = subscribing.next_slice(key, connections).unwrap();
    assert!(rest.is_empty() && !has_more);
}

#[test]
fn at_the_limit_a_subscription_is_replaced_but_a_new_one_refused_and_its_claim_released() {
    let mut settings = Settings::default();
    (
        settings.mqtt.subscriptions_max,
        settings.mqtt.exclusive_available,
    ) = (1, true);
    let (mut tables, mut subscribing) = (Tables::new(settings), Subscribing::new());
    let key = subscribing.begin(
        request(&mut tables, &["a", "a", "$exclusive/b"]),
        Barriers::default(),
    );
    let clients = &mut tables.clients;
    let mut handler = SubscriptionHandler {
        subscribing: &mut subscribing,
        sessions: &mut clients.sessions,
        router: &mut tables.router,
        store: &mut clients.store,
        streams: &mut Streams::default(),
        catalog: &clients.catalog,
        settings: &clients.settings,
        info: &tables.info,
    };
    let mut register = |position| {
        handler
            .register(key, position, MemoryPressure::Normal)
            .unwrap()
    };
    assert!(matches!(
        register(0),
        (_, Registration::Added(_, Some(_)), None)
    ));
    assert!(matches!(register(1), (_, Registration::Replaced(_), None)));
    let (_, refused, claim) = register(2);
    assert!(matches!(
        refused,
        Registration::Refused(_, _, Some(limit::SUBSCRIPTIONS))
    ));
    assert_eq!(claim.unwrap().as_str(), "b");
}
