//! The CoAP translator.

use core::time::Duration;
use std::collections::BTreeSet;

use scripts_golden::Random;
use shard_gateway::coap::Coap;
use shard_gateway::{AddressValidation, Counter};
use wire_coap::{Block, Code, Kind, Message, Token, option};
use wire_mqtt::ReasonCode;

use crate::world::{Network, Published, World, message, mutation};

fn settings(validation: AddressValidation) -> Coap {
    Coap {
        connection_required: false,
        heartbeat: Duration::from_secs(30),
        confirm_notifications: None,
        subscribe_qos: None,
        publish_qos: None,
        block_size_max: 1024,
        body_size_max: 40_000,
        validation,
    }
}

pub(crate) fn world() -> World {
    World::new(settings(AddressValidation::Remote), 1)
}

/// A CON whose token is its message id.
pub(crate) fn request(id: u16, code: Code, uri: &str, payload: impl AsRef<[u8]>) -> Message {
    let mut message = Message::new(Kind::Confirmable, code, id);
    message.token = Token::new(&id.to_be_bytes()).unwrap();
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    for segment in path.split('/') {
        message.add(option::URI_PATH, segment);
    }
    for argument in query.split_terminator('&') {
        message.add(option::URI_QUERY, argument);
    }
    message.payload = payload.as_ref().into();
    message
}

pub(crate) fn with(mut message: Message, number: u16, value: u32) -> Message {
    message.set_uint(number, value);
    message
}

#[track_caller]
pub(crate) fn next(world: &mut World) -> Message {
    Message::decode(&world.inbox.pop_front().unwrap()).unwrap()
}

#[track_caller]
pub(crate) fn ask(world: &mut World, request: &Message) -> Message {
    world.receive(&request.encode());
    next(world)
}

pub(crate) fn empty(kind: Kind, id: u16) -> Vec<u8> {
    Message::new(kind, Code::EMPTY, id).encode()
}

pub(crate) fn observe(id: u16, uri: &str) -> Message {
    with(request(id, Code::GET, uri, ""), option::OBSERVE, 0)
}

#[test]
fn a_repeated_publish_is_answered_again_and_published_once() {
    let mut world = world();
    let post = request(1, Code::POST, "ps/a/b?retain=true", "x");
    let answer = ask(&mut world, &post);
    assert_eq!(
        (answer.kind, answer.code, answer.id, answer.token),
        (Kind::Acknowledgement, Code::CHANGED, 1, post.token)
    );
    assert_eq!(ask(&mut world, &post), answer);
    let mut non = request(2, Code::PUT, "ps/c", "y");
    non.kind = Kind::NonConfirmable;
    assert_eq!(ask(&mut world, &non).kind, Kind::NonConfirmable);
    assert_eq!(
        ask(&mut world, &request(3, Code::POST, "ps/c?qos=2", "z")).code,
        Code::CHANGED
    );
    assert_eq!(
        world.server.published,
        [
            Published {
                retain: true,
                ..message("a/b", "x", 1)
            },
            message("c", "y", 0),
            message("c", "z", 2)
        ]
    );
    world.wait(45_000);
    assert!(world.translator.is_none());
}

#[test]
fn a_bad_request_gets_the_protocols_error() {
    let mut world = world();
    assert_eq!(
        ask(&mut world, &Message::new(Kind::Confirmable, Code::EMPTY, 9)).kind,
        Kind::Reset
    );
    world.receive(b"\x40\x01\x00\x07\xff");
    assert_eq!(world.inbox.pop_front(), Some(empty(Kind::Reset, 7)));
    assert!(world.translator.is_none() && world.count(Counter::Malformed) == 1);
    let cases = [
        (Code::POST, "other", Code::NOT_FOUND),
        (Code::DELETE, "ps/a", Code::METHOD_NOT_ALLOWED),
        (Code::POST, "ps/a/#", Code::BAD_REQUEST),
        (Code::POST, "ps/a\n", Code::BAD_REQUEST),
        (Code::POST, "ps/a?qos=3", Code::BAD_REQUEST),
        (Code::GET, "ps/a/+", Code::BAD_REQUEST),
        (Code::POST, "ps/a?clientid=\0", Code::BAD_REQUEST),
        (Code::POST, "ps/denied", Code::UNAUTHORIZED),
        (Code::GET, "ps/denied", Code::UNAUTHORIZED),
        (Code::POST, "ps/a?clientid=denied", Code::UNAUTHORIZED),
        (Code::POST, "mqtt/connection", Code::BAD_REQUEST),
    ];
    for (id, (method, uri, code)) in (1..).zip(cases) {
        assert_eq!(
            ask(&mut world, &request(id, method, uri, "")).code,
            code,
            "{uri}"
        );
    }
    assert_eq!(
        ask(
            &mut world,
            &with(request(99, Code::POST, "ps/a", ""), 2001, 1)
        )
        .code,
        Code::BAD_OPTION
    );
    assert_eq!(world.server.published, []);
}

#[test]
fn an_observation_ends_by_request_by_reset_or_by_silence() {
    let mut world = world();
    let first = ask(&mut world, &observe(1, "ps/a/+"));
    world.publish(message("a/b", "x", 0));
    let notification = next(&mut world);
    assert_eq!(
        (
            notification.kind,
            notification.token,
            &notification.payload[..]
        ),
        (Kind::NonConfirmable, first.token, &b"x"[..])
    );
    assert!(notification.uint(option::OBSERVE).unwrap() > first.uint(option::OBSERVE).unwrap());
    world.receive(&empty(Kind::Reset, notification.id));
    assert!(world.server.subscriptions.is_empty());

    ask(&mut world, &observe(2, "ps/a/+"));
    assert_eq!(
        ask(&mut world, &with(observe(3, "ps/a/+"), option::OBSERVE, 1)).code,
        Code::NO_CONTENT
    );
    assert!(world.server.subscriptions.is_empty());

    ask(&mut world, &observe(4, "ps/a/+"));
    world.wait(400_000);
    assert!(world.translator.is_none());
    assert_eq!((world.inbox.len(), next(&mut world).code), (5, Code::EMPTY));
}

#[test]
fn each_observation_gets_an_error_when_the_broker_ends_the_connection() {
    for (reason, code) in [
        (ReasonCode::SessionTakenOver, Code::SERVICE_UNAVAILABLE),
        (ReasonCode::NotAuthorized, Code::UNAUTHORIZED),
    ] {
        let mut world = world();
        let tokens =
            [(1, "ps/a"), (2, "ps/b")].map(|(id, uri)| ask(&mut world, &observe(id, uri)).token);
        world.wait(100_000);
        world.kick(reason);
        for token in tokens {
            let last = next(&mut world);
            assert_eq!(
                (last.token, last.code, last.uint(option::OBSERVE)),
                (token, code, None)
            );
            world.wait(3000);
            assert_eq!(next(&mut world), last, "it is retransmitted");
            world.receive(&empty(Kind::Acknowledgement, last.id));
        }
        assert!(world.inbox.is_empty());
    }
}

#[test]
fn a_plain_get_returns_the_retained_message_in_blocks() {
    let mut world = world();
    let body = (0..=255).cycle().take(2500).collect::<Vec<u8>>();
    world.server.retained.push(Published {
        retain: true,
        ..message("a", &body, 0)
    });
    let mut whole = ask(&mut world, &request(1, Code::GET, "ps/a", "")).payload;
    world.server.retained.clear();
    for id in 2..5 {
        let block = Block::at(whole.len(), 512).value();
        whole.extend(
            ask(
                &mut world,
                &with(request(id, Code::GET, "ps/a", ""), option::BLOCK2, block),
            )
            .payload,
        );
    }
    assert_eq!(whole, body);
    world.receive(&request(9, Code::GET, "ps/a", "").encode());
    world.wait(500);
    assert_eq!(next(&mut world).code, Code::NOT_FOUND);
    assert!(world.server.subscriptions.is_empty());
}

#[test]
fn a_large_response_waits_until_the_address_answers_a_ping() {
    let mut world = World::new(settings(AddressValidation::Always), 1);
    world.server.retained.push(Published {
        retain: true,
        ..message("a", [7; 900], 0)
    });
    let ping = ask(&mut world, &request(1, Code::GET, "ps/a", ""));
    assert_eq!((ping.kind, ping.code), (Kind::Confirmable, Code::EMPTY));
    world.receive(&empty(Kind::Reset, ping.id ^ 1));
    assert!(world.inbox.is_empty());
    world.receive(&empty(Kind::Reset, ping.id));
    assert_eq!(next(&mut world).payload, [7; 900]);
}

#[test]
fn a_large_retained_message_is_not_kept_for_an_unproven_address() {
    let mut world = World::new(settings(AddressValidation::Always), 1);
    world.server.retained.push(Published {
        retain: true,
        ..message("a", vec![1; 20_000], 0)
    });
    let get = |id, offset| {
        with(
            request(id, Code::GET, "ps/a", ""),
            option::BLOCK2,
            Block::at(offset, 1024).value(),
        )
    };
    let ping = ask(&mut world, &get(1, 0));
    world.receive(&empty(Kind::Reset, ping.id));
    let first = next(&mut world);
    world.server.retained[0].payload.fill(2);
    let second = ask(&mut world, &get(2, 1024));
    assert_eq!((first.payload[0], second.payload[0]), (1, 2));
    assert!(first.values(option::ETAG).ne(second.values(option::ETAG)));
}

fn block(id: u16, body: &[u8], offset: usize) -> Message {
    let (block, part) = Block::at(offset, 1024).cut(body).unwrap();
    with(
        request(id, Code::POST, "ps/big", part),
        option::BLOCK1,
        block.value(),
    )
}

#[test]
fn an_upload_must_be_in_order_and_within_the_limit() {
    let mut world = World::new(settings(AddressValidation::Always), 1);
    let body = vec![1; 50_000];
    assert_eq!(
        ask(&mut world, &block(100, &body, 1024)).code,
        Code::REQUEST_ENTITY_INCOMPLETE
    );
    for index in 0..39 {
        let mut answer = ask(&mut world, &block(index, &body, usize::from(index) * 1024));
        if index == 15 {
            assert_eq!(answer.code, Code::EMPTY);
            world.receive(&empty(Kind::Reset, answer.id));
            answer = next(&mut world);
        }
        assert_eq!(answer.code, Code::CONTINUE);
    }
    let answer = ask(&mut world, &block(39, &body, 39 * 1024));
    assert_eq!(
        (answer.code, answer.uint(option::SIZE1)),
        (Code::REQUEST_ENTITY_TOO_LARGE, Some(40_000))
    );
}

#[test]
fn a_connection_follows_its_token_and_ends_without_heartbeat() {
    let mut world = World::new(
        Coap {
            connection_required: true,
            ..settings(AddressValidation::Remote)
        },
        1,
    );
    assert_eq!(
        ask(&mut world, &request(1, Code::POST, "ps/a", "")).code,
        Code::BAD_REQUEST
    );
    let created = ask(
        &mut world,
        &request(2, Code::POST, "mqtt/connection?clientid=c", ""),
    );
    assert_eq!(created.code, Code::CREATED);
    let query = format!(
        "?clientid=c&token={}",
        String::from_utf8(created.payload).unwrap()
    );
    world.source.set_port(2000);
    assert_eq!(
        ask(
            &mut world,
            &request(3, Code::POST, "ps/a?clientid=c&token=1", "")
        )
        .code,
        Code::BAD_REQUEST
    );
    assert_eq!(world.bound.port(), 1000);
    assert_eq!(
        ask(
            &mut world,
            &request(4, Code::POST, &format!("ps/a{query}"), "x")
        )
        .code,
        Code::CHANGED
    );
    assert_eq!((world.bound.port(), world.server.connections), (2000, 1));
    world.wait(44_000);
    assert_eq!(
        ask(
            &mut world,
            &request(5, Code::PUT, &format!("mqtt/connection{query}"), "")
        )
        .code,
        Code::CHANGED
    );
    world.wait(44_000);
    assert!(world.translator.is_some());
    world.wait(1000);
    assert!(world.translator.is_none());
}

#[test]
fn messages_arrive_once_and_in_order_under_loss_duplication_and_reordering() {
    let body = (0..=250).cycle().take(10_000).collect::<Vec<u8>>();
    for seed in 0..100 {
        let mut world = World::new(settings(AddressValidation::Always), seed);
        let mut network = Network::new(seed);
        ask(&mut world, &observe(500, "ps/down"));
        for index in 0..20 {
            world.publish(message("down", [index; 100], 1));
        }
        let posts = (0..10_u8).map(|index| request(index.into(), Code::POST, "ps/up", [index]));
        let requests = posts
            .chain((0..10).map(|index| block(10 + index, &body, usize::from(index) * 1024)))
            .collect::<Vec<_>>();
        let (mut received, mut ids, mut done) = (Vec::new(), BTreeSet::new(), 0);
        for step in 0.. {
            assert!(step < 10_000 && world.translator.is_some(), "seed {seed}");
            for datagram in network.step(&mut world) {
                let message = Message::decode(&datagram).unwrap();
                if message.kind == Kind::Confirmable {
                    network.send(&world, &empty(Kind::Acknowledgement, message.id));
                    received.extend(
                        message
                            .payload
                            .first()
                            .filter(|_| ids.insert(message.id))
                            .copied(),
                    );
                } else if usize::from(message.id) == done {
                    assert!(message.code.is_success(), "seed {seed}");
                    done += 1;
                }
            }
            match requests.get(done) {
                Some(request) if step % 10 == 0 => network.send(&world, &request.encode()),
                None if world.server.inflight.is_empty() => break,
                _ => {}
            }
        }
        assert_eq!(received, (0..20).collect::<Vec<_>>(), "seed {seed}");
        let expected = (0..10)
            .map(|index| message("up", [index], 1))
            .chain([message("big", &body, 1)]);
        assert!(
            world.server.published.iter().cloned().eq(expected),
            "seed {seed}"
        );
    }
}

#[test]
fn no_sequence_of_messages_breaks_the_mqtt_side() {
    let samples = [
        request(1, Code::POST, "ps/a?qos=1&retain=true", "x"),
        request(2, Code::POST, "mqtt/connection?clientid=c&password=p", ""),
        request(3, Code::POST, "ps/a?clientid=denied", "x"),
        request(4, Code::GET, "ps/a", ""),
        with(observe(5, "ps/#"), option::BLOCK2, 0),
        with(observe(6, "ps/#"), option::OBSERVE, 1),
        with(request(7, Code::GET, "ps/#", ""), option::BLOCK2, 0x10),
        with(request(8, Code::PUT, "ps/a", [0; 16]), option::BLOCK1, 0x08),
        with(request(9, Code::PUT, "ps/a", [0; 16]), option::BLOCK1, 0x10),
    ]
    .map(|message| message.encode());
    let (mut world, mut random) = (world(), Random::new(1));
    for id in 0..10_000_u16 {
        let mut datagram = mutation(&mut random, &samples);
        datagram[2..4].copy_from_slice(&id.to_be_bytes());
        world.receive(&datagram);
        world.publish(message("a", [0; 40], 0));
        world.wait(random.below(50_000));
    }
    assert!(world.server.published.len() > 100 && world.count(Counter::Malformed) > 100);
}
