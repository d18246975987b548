//! Admin queries.

use std::net::IpAddr;
use std::time::Duration;

use shard_engine::limits::{ADMIN_ROWS_MAX, ADMIN_WORK_MAX};
use shard_engine::{
    AdminQuery, AdminReply, AdminSubscription, ClientFilter, ClientView, ControlInput,
    ControlOutput, ControlRequestId, ListCursor, MqttSettings, PageRequest, PublishRequest,
    RetainedQuery, Settings, SubscriptionFilter, SubscriptionView,
};
use shard_topics::Subscription;
use store_model::limits::PENDING_READS_MAX;
use store_model::{Number, Read};
use wire_message::{Qos, Serial, TopicFilter, TopicName};
use wire_mqtt::{Connect, ConnectProperties, FilterRequest, Packet, ReasonCode, Version};

use super::clients::{plain_will, subscribe_packet};
use super::harness::Broker;

pub(crate) fn admin_query(broker: &mut Broker, shard: usize, query: AdminQuery) -> AdminReply {
    let reply = broker.query(shard, query);
    broker.settle();
    reply
}

/// All matching clients, and the number of pages.
pub(crate) fn clients(broker: &mut Broker, filter: &ClientFilter) -> (Vec<ClientView>, usize) {
    let (mut all, mut pages, mut from) = (Vec::new(), 0, ListCursor::default());
    loop {
        let wanted = PageRequest {
            from,
            skip: 0,
            rows_max: usize::MAX,
            filter: filter.clone(),
        };
        let AdminReply::Clients(page) = admin_query(broker, 0, AdminQuery::Clients(wanted)) else {
            unreachable!("clients were asked for")
        };
        assert!(page.rows.len() <= ADMIN_ROWS_MAX);
        all.extend(page.rows);
        pages += 1;
        let Some(next) = page.next else {
            return (all, pages);
        };
        assert!(next > from, "a list goes on");
        from = next;
    }
}

fn subscriptions(
    broker: &mut Broker,
    filter: SubscriptionFilter,
    rows_max: usize,
) -> Vec<SubscriptionView> {
    let mut wanted = PageRequest {
        rows_max,
        filter,
        ..PageRequest::default()
    };
    let mut all = Vec::new();
    loop {
        let query = AdminQuery::Subscriptions(wanted.clone());
        let AdminReply::Subscriptions(page) = admin_query(broker, 0, query) else {
            unreachable!("subscriptions were asked for")
        };
        assert!(page.rows.len() <= rows_max);
        all.extend(page.rows);
        let Some(next) = page.next else { return all };
        wanted.from = next;
    }
}

fn names(clients: &[ClientView]) -> Vec<&str> {
    clients
        .iter()
        .map(|client| client.client.as_str())
        .collect()
}

#[test]
fn a_paged_list_has_each_client_once() {
    let mut broker = Broker::new();
    let count = ADMIN_WORK_MAX + ADMIN_ROWS_MAX;
    for number in 0..count {
        broker.client(Version::V311, &format!("c{number}"));
    }
    let (all, pages) = clients(&mut broker, &ClientFilter::default());
    assert_eq!((all.len(), pages), (count, count.div_ceil(ADMIN_ROWS_MAX)));
    let mut distinct = names(&all);
    distinct.sort_unstable();
    distinct.dedup();
    assert_eq!(distinct.len(), count);
    // A scan without matches is paged too.
    let nobody = ClientFilter {
        client_part: Some("nobody".into()),
        ..ClientFilter::default()
    };
    assert_eq!(clients(&mut broker, &nobody), (Vec::new(), 2));
}

/// A change to the filter, and the clients that then match.
type Case = (fn(&mut ClientFilter), &'static str);

fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok()
}

#[test]
fn clients_are_filtered_by_each_field() {
    let mut broker = Broker::new();
    let connect = |version, id, username| Connect {
        username,
        ..Connect::new(version, id)
    };
    broker.connect(&connect(Version::V5, "car-1", Some("alice")));
    broker.connect(&connect(Version::V311, "car-2", Some("malice")));
    let offline = broker.connect(&Connect {
        clean_start: false,
        ..connect(Version::V311, "bike", None)
    });
    broker.drop_connection(offline);
    let cases: [Case; 14] = [
        (|it| it.client = Some("car-2".into()), "car-2"),
        (|it| it.client = Some("car".into()), ""),
        (|it| it.client_part = Some("car".into()), "car-1 car-2"),
        (|it| it.username = Some("alice".into()), "car-1"),
        (|it| it.username_part = Some("alice".into()), "car-1 car-2"),
        (|it| it.connected = Some(false), "bike"),
        (|it| it.connected = Some(true), "car-1 car-2"),
        (|it| it.version = Some(Version::V5), "car-1"),
        (|it| it.listener = Some("tcp:default".into()), "car-1 car-2"),
        (|it| it.listener = Some("ssl:default".into()), ""),
        (|it| it.address = address("127.0.0.1"), "car-1 car-2"),
        (|it| it.address = address("127.0.0.2"), ""),
        (
            |it| (it.client, it.username) = (Some("car-1".into()), Some("alice".into())),
            "car-1",
        ),
        (
            |it| (it.client, it.username) = (Some("car-1".into()), Some("malice".into())),
            "",
        ),
    ];
    for (set, expected) in cases {
        let mut filter = ClientFilter::default();
        set(&mut filter);
        let (found, _) = clients(&mut broker, &filter);
        assert_eq!(names(&found).join(" "), expected, "{filter:?}");
    }
}

#[test]
fn a_client_view_reflects_the_session() {
    let mut broker = Broker::new();
    let client = broker.connect(&Connect {
        username: Some("alice"),
        clean_start: false,
        keep_alive_s: 20,
        ..Connect::new(Version::V311, "c")
    });
    broker.subscribe(client, "a/#", Qos::AtLeastOnce);
    broker.publish(client, "a/b", "x", Qos::AtLeastOnce);
    let (all, _) = clients(&mut broker, &ClientFilter::default());
    let view = &all[0];
    let connection = view.connection.as_ref().expect("the client is there");
    assert_eq!(
        (connection.keep_alive_s, connection.version),
        (20, Version::V311)
    );
    assert_eq!(&*connection.listener, "tcp:default");
    assert_eq!(connection.peer.to_string(), "127.0.0.1:4000");
    assert_eq!(view.username.as_deref(), Some("alice"));
    assert_eq!((view.subscriptions, view.inflight, view.queued), (1, 1, 0));
    assert_eq!(
        (view.expiry_s, view.is_stored),
        (14 * 86_400, super::STORED)
    );
    let since = connection.since;
    broker.advance(Duration::from_secs(5));
    broker.drop_connection(client);
    let sender = broker.client(Version::V5, "sender");
    broker.publish(sender, "a/b", "y", Qos::AtLeastOnce);
    let wanted = ClientFilter {
        client: Some("c".into()),
        ..ClientFilter::default()
    };
    let (all, _) = clients(&mut broker, &wanted);
    let gone = all[0].connection.as_ref().expect_err("the client is away");
    assert_eq!(gone.0 - since.0, 5_000);
    assert_eq!((all[0].inflight, all[0].queued), (1, 1));
    assert_eq!(all[0].username, None);
}

#[test]
fn skipped_rows_are_counted() {
    let mut broker = Broker::new();
    for id in ["a", "b", "c"] {
        broker.client(Version::V5, id);
    }
    let wanted = PageRequest {
        skip: 1,
        rows_max: 1,
        ..PageRequest::default()
    };
    let AdminReply::Clients(page) = admin_query(&mut broker, 0, AdminQuery::Clients(wanted)) else {
        unreachable!("clients were asked for")
    };
    assert_eq!((names(&page.rows), page.skipped), (vec!["b"], 1));
    let next = page.next.expect("one is left");
    let wanted = PageRequest {
        from: next,
        skip: 5,
        rows_max: 1,
        filter: ClientFilter::default(),
    };
    let AdminReply::Clients(page) = admin_query(&mut broker, 0, AdminQuery::Clients(wanted)) else {
        unreachable!("clients were asked for")
    };
    assert_eq!((page.rows.len(), page.skipped, page.next), (0, 1, None));
}

#[test]
fn subscriptions_are_paged_with_their_options() {
    let mqtt = MqttSettings {
        exclusive_available: true,
        ..MqttSettings::default()
    };
    let settings = Settings {
        mqtt,
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 1);
    let many = broker.client(Version::V5, "many");
    for number in 0..50 {
        broker.subscribe(many, &format!("many/{number}"), Qos::AtMostOnce);
    }
    let client = broker.client(Version::V5, "c");
    let request = FilterRequest {
        no_local: true,
        retain_as_published: true,
        ..FilterRequest::new("a/+", Qos::ExactlyOnce)
    };
    broker.subscribe_with(client, &[request], None);
    broker.subscribe(client, "$share/g/a/b", Qos::AtLeastOnce);
    broker.subscribe(client, "$exclusive/a/c", Qos::AtLeastOnce);
    for rows_max in [1, 7, 1000] {
        let all = subscriptions(&mut broker, SubscriptionFilter::default(), rows_max);
        assert_eq!(all.len(), 53, "{rows_max} at once");
    }
    let mut found = |filter: SubscriptionFilter| {
        let all = subscriptions(&mut broker, filter, 2);
        let mut filters: Vec<_> = all.iter().map(|view| view.filter.to_string()).collect();
        filters.sort();
        filters.join(" ")
    };
    let none = SubscriptionFilter::default;
    let of_client = SubscriptionFilter {
        client: Some("c".into()),
        ..none()
    };
    assert_eq!(found(of_client), "$exclusive/a/c $share/g/a/b a/+");
    let of_group = SubscriptionFilter {
        group: Some("g".into()),
        ..none()
    };
    assert_eq!(found(of_group), "$share/g/a/b");
    let exact = SubscriptionFilter {
        filter: Some("a/+".into()),
        ..none()
    };
    assert_eq!(found(exact.clone()), "a/+");
    let best = SubscriptionFilter {
        qos: Some(Qos::ExactlyOnce),
        ..none()
    };
    assert_eq!(found(best), "a/+");
    let view = &subscriptions(&mut broker, exact, 1)[0];
    assert!(view.subscription.no_local && view.subscription.retain_as_published);
    assert_eq!(view.client.as_str(), "c");
}

#[test]
fn connected_and_offline_sessions_can_be_ended() {
    let mut broker = Broker::new();
    let watcher = broker.subscriber("watcher", "will", Qos::AtMostOnce);
    let connect = Connect {
        clean_start: false,
        properties: ConnectProperties {
            session_expiry_interval_s: Some(1_000),
            ..ConnectProperties::default()
        },
        will: Some(plain_will("will", b"gone", Qos::AtMostOnce)),
        ..Connect::new(Version::V5, "c")
    };
    let client = broker.connect(&connect);
    broker.take(client);
    let end = || AdminQuery::End("c".into());
    assert_eq!(admin_query(&mut broker, 0, end()), AdminReply::Done(true));
    assert!(broker.is_closed(client));
    let packets = broker.take(client);
    let reason = format!("{:?}", ReasonCode::AdministrativeAction);
    assert!(packets[0].starts_with("Disconnect") && packets[0].contains(&reason));
    assert_eq!(broker.messages(watcher).len(), 1);
    assert_eq!(admin_query(&mut broker, 0, end()), AdminReply::Done(false));
    let client = broker.connect(&connect);
    assert!(broker.take(client)[0].contains("session_present: false"));
    broker.drop_connection(client);
    assert_eq!(admin_query(&mut broker, 0, end()), AdminReply::Done(true));
    assert_eq!(broker.engines[0].gauges().sessions, 1);
}

#[test]
fn an_api_publish_reaches_all_shards_and_expires() {
    let mut broker = Broker::with(Settings::default(), 2);
    let ids = ["a", "b", "c", "d"];
    let clients = ids.map(|id| broker.client(Version::V5, id));
    for client in clients {
        broker.subscribe(client, "news", Qos::AtLeastOnce);
    }
    let request = PublishRequest {
        topic: TopicName::try_from("news").expect("valid"),
        payload: (*b"hello").into(),
        properties: Box::default(),
        qos: Qos::AtMostOnce,
        retain: true,
        expiry_s: Some(10),
        serial: Serial::new(1),
    };
    let published = admin_query(&mut broker, 0, AdminQuery::Publish(vec![request; 2]));
    assert_eq!(published, AdminReply::Published(2));
    for client in clients {
        let hello = ("news".to_owned(), "hello".to_owned());
        assert_eq!(broker.messages(client), [hello.clone(), hello]);
    }
    for (wait, retained) in [(5, 1), (6, 0)] {
        broker.advance(Duration::from_secs(wait));
        let late = broker.client(Version::V5, &format!("late{wait}"));
        let requests = [FilterRequest::new("news", Qos::AtMostOnce)];
        let subscribe = subscribe_packet(1, &requests);
        broker.send(late, &Packet::Subscribe(subscribe));
        assert_eq!(broker.messages(late).len(), retained);
    }
}

#[test]
fn retained_messages_are_listed_and_deleted_on_their_owner() {
    let mut broker = Broker::with(Settings::default(), 2);
    let client = broker.client(Version::V5, "c");
    for name in ["a/1", "a/2", "b/1", "b/2"] {
        broker.retain(client, name, name);
    }
    let list = |broker: &mut Broker, filter: &str| {
        let mut topics = Vec::new();
        for shard in 0..2 {
            let query = RetainedQuery {
                filter: TopicFilter::try_from(filter).expect("valid"),
                after: None,
            };
            let AdminReply::Retained(page) =
                admin_query(broker, shard, AdminQuery::Retained(query))
            else {
                unreachable!("retained messages were asked for")
            };
            let rows = page.rows.iter();
            topics.extend(rows.map(|row| row.message.topic().as_str().to_owned()));
        }
        topics.sort();
        topics.join(" ")
    };
    assert_eq!(list(&mut broker, "#"), "a/1 a/2 b/1 b/2");
    assert_eq!(list(&mut broker, "+/1"), "a/1 b/1");
    let delete = |broker: &mut Broker| {
        let topic = TopicName::try_from("a/1").expect("valid");
        [0, 1].map(|shard| admin_query(broker, shard, AdminQuery::DeleteRetained(topic.clone())))
    };
    let mut done = delete(&mut broker);
    done.sort_by_key(|reply| *reply == AdminReply::Done(true));
    assert_eq!(done, [AdminReply::Done(false), AdminReply::Done(true)]);
    assert_eq!(
        delete(&mut broker),
        [AdminReply::Done(false), AdminReply::Done(false)]
    );
}

#[test]
fn one_request_deletes_a_page_of_retained_messages() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    for name in ["a", "b", "c"] {
        broker.retain(client, name, name);
    }
    let topics = ["a", "c", "absent"].map(|it| TopicName::try_from(it).expect("valid"));
    broker.control_and_settle(ControlInput::DeleteRetained(
        ControlRequestId(1),
        topics.into(),
    ));
    let Some(ControlOutput::Reply { reply, .. }) = broker.control.pop() else {
        unreachable!("the shard replies")
    };
    assert_eq!(reply, AdminReply::Deleted(2));
    assert_eq!(broker.retained_on("#"), ["b"]);
}

#[test]
fn each_topic_is_listed_once() {
    let mut broker = Broker::new();
    let sessions = ["a", "b"].map(|id| broker.client(Version::V5, id));
    for client in sessions {
        for number in 0..ADMIN_ROWS_MAX {
            broker.subscribe(client, &format!("t/{number}"), Qos::AtMostOnce);
        }
        broker.subscribe(client, "$share/g/t/+", Qos::AtMostOnce);
    }
    let (mut all, mut from) = (Vec::new(), Some(ListCursor::default()));
    while let Some(cursor) = from {
        let wanted = PageRequest {
            from: cursor,
            rows_max: 100,
            ..PageRequest::default()
        };
        let AdminReply::Topics(page) = admin_query(&mut broker, 0, AdminQuery::Topics(wanted))
        else {
            unreachable!("topics were asked for")
        };
        assert!(page.rows.len() <= 100);
        all.extend(page.rows);
        from = page.next;
    }
    all.sort();
    assert_eq!((all.len(), &*all[0]), (ADMIN_ROWS_MAX + 1, "$share/g/t/+"));
    all.dedup();
    assert_eq!(all.len(), ADMIN_ROWS_MAX + 1);
    let filters = ["t/1", "t/+", "$share/g/t/+", "$share/h/t/+", "#/"].map(Into::into);
    let wants = admin_query(&mut broker, 0, AdminQuery::HasInterest(filters.to_vec()));
    assert_eq!(
        wants,
        AdminReply::HasInterest(vec![true, false, true, false, false])
    );
}

#[test]
fn an_operator_subscribes_and_unsubscribes_a_client() {
    let mut broker = Broker::with(Settings::default(), 2);
    let (client, publisher) = (
        broker.client(Version::V5, "c"),
        broker.client(Version::V5, "p"),
    );
    let home = broker.home("c");
    let outcome = |broker: &mut Broker, query| {
        let AdminReply::Subscribed(outcome) = admin_query(broker, home, query) else {
            unreachable!("that was asked for")
        };
        outcome
    };
    let subscribe = |client: &str, filter: &str| {
        AdminQuery::Subscribe(Box::new(AdminSubscription {
            record: None,
            client: client.into(),
            filter: filter.into(),
            subscription: Subscription {
                qos: Qos::AtLeastOnce,
                ..Subscription::default()
            },
        }))
    };
    let unsubscribe = |filter: &str| AdminQuery::Unsubscribe("c".into(), filter.into(), None);
    for (query, code) in [
        (subscribe("nobody", "t"), None),
        (subscribe("c", "#/t"), Some(ReasonCode::TopicFilterInvalid)),
        (subscribe("c", "t"), Some(ReasonCode::GrantedQos1)),
    ] {
        assert_eq!(outcome(&mut broker, query), code);
    }
    broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    let got = [("t".to_owned(), "x".to_owned())];
    assert_eq!(broker.messages(client), got, "and no SUBACK");
    for code in [ReasonCode::Success, ReasonCode::NoSubscriptionExisted] {
        assert_eq!(outcome(&mut broker, unsubscribe("t")), Some(code));
    }
    broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    assert!(broker.messages(client).is_empty());
}

#[test]
fn admin_reads_leave_half_of_the_read_slots_to_clients() {
    let mut broker = Broker::new();
    broker.is_store_stalled = true;
    broker.control.clear();
    for _ in 0..PENDING_READS_MAX {
        let request_id = ControlRequestId(7);
        let query = AdminQuery::ReadStore(Read::Flights { session: Number(1) });
        broker.control_input(
            0,
            ControlInput::Query {
                id: request_id,
                query,
            },
        );
    }
    let refused = broker.control.len();
    assert!(refused >= PENDING_READS_MAX / 2, "{refused}");
}
