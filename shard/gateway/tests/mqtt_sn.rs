//! The MQTT-SN translator.

use std::collections::BTreeSet;

use scripts_golden::Random;
use shard_gateway::mqtt_sn::{MqttSn, Predefined};
use shard_gateway::{AddressValidation, Counter};
use wire_mqtt_sn::{Filter, Packet, Publish, Qos, ReturnCode, Topic, WillTopic};

use crate::world::{Network, World, message, mutation};

const OK: ReturnCode = ReturnCode::ACCEPTED;

pub(crate) fn world(validation: AddressValidation, seed: u64) -> World {
    let mut predefined = Predefined::default();
    predefined.insert(1, "pre/1").unwrap();
    predefined.insert(2, "denied").unwrap();
    World::new(
        MqttSn {
            gateway_id: 7,
            enable_qos3: true,
            predefined,
            validation,
            ..MqttSn::default()
        },
        seed,
    )
}

pub(crate) fn bytes(packet: Packet<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    packet.encode(&mut out).unwrap();
    out
}

#[track_caller]
fn expect(world: &mut World, packets: &[Packet<'_>]) {
    let inbox = std::mem::take(&mut world.inbox);
    assert_eq!(
        inbox
            .iter()
            .map(|one| Packet::decode(one).unwrap())
            .collect::<Vec<_>>(),
        packets
    );
}

#[track_caller]
pub(crate) fn exchange(world: &mut World, packet: Packet<'_>, answers: &[Packet<'_>]) {
    world.receive(&bytes(packet));
    expect(world, answers);
}

pub(crate) fn connect(client_id: &str, has_will: bool, clean_session: bool) -> Packet<'_> {
    Packet::Connect {
        has_will,
        clean_session,
        protocol_id: 1,
        keep_alive_s: 60,
        client_id,
    }
}

fn publish(topic: Topic, qos: Qos, message_id: u16, payload: &[u8]) -> Packet<'_> {
    Packet::Publish(Publish {
        dup: false,
        qos,
        retain: false,
        topic,
        message_id,
        payload,
    })
}

fn subscribe(filter: Filter<'_>, qos: Qos) -> Packet<'_> {
    Packet::Subscribe {
        dup: false,
        qos,
        message_id: 900,
        filter,
    }
}

fn subscribed(validation: AddressValidation, filter: Filter<'_>, qos: Qos, topic_id: u16) -> World {
    let mut world = world(validation, 1);
    exchange(
        &mut world,
        connect("c", false, true),
        &[Packet::Connack(OK)],
    );
    exchange(
        &mut world,
        subscribe(filter, qos),
        &[Packet::Suback {
            qos,
            topic_id,
            message_id: 900,
            code: OK,
        }],
    );
    world
}

/// Acknowledges what the gateway sends until it is silent; returns payloads, and `!` for PINGRESP.
fn drain(world: &mut World) -> Vec<String> {
    let mut seen = Vec::new();
    while let Some(datagram) = world.inbox.pop_front() {
        let packet = Packet::decode(&datagram).unwrap();
        if let Packet::Publish(publish) = packet {
            seen.push(String::from_utf8_lossy(publish.payload).into_owned());
        } else if packet == Packet::Pingresp {
            seen.push("!".into());
        }
        if let Some(ack) = acknowledgement(packet) {
            world.receive(&bytes(ack));
        }
    }
    seen
}

fn acknowledgement(packet: Packet<'_>) -> Option<Packet<'static>> {
    if let Packet::Register {
        topic_id,
        message_id,
        ..
    } = packet
    {
        Some(Packet::Regack {
            topic_id,
            message_id,
            code: OK,
        })
    } else if let Packet::Publish(Publish {
        qos,
        topic,
        message_id,
        ..
    }) = packet
    {
        match qos {
            Qos::AtLeastOnce => Some(Packet::Puback {
                topic_id: topic.id(),
                message_id,
                code: OK,
            }),
            Qos::ExactlyOnce => Some(Packet::Pubrec(message_id)),
            Qos::AtMostOnce | Qos::Connectionless => None,
        }
    } else if let Packet::Pubrel(id) = packet {
        Some(Packet::Pubcomp(id))
    } else {
        None
    }
}

#[test]
fn an_unconnected_address_is_answered_without_state() {
    let mut world = world(AddressValidation::Remote, 1);
    exchange(
        &mut world,
        Packet::SearchGateway { radius: 0 },
        &[Packet::GatewayInfo {
            gateway_id: 7,
            address: &[],
        }],
    );
    exchange(
        &mut world,
        publish(Topic::Predefined(1), Qos::AtMostOnce, 0, b"x"),
        &[Packet::Disconnect(None)],
    );
    exchange(&mut world, Packet::Disconnect(None), &[]);
    world.receive(b"\x09\x04");
    assert!(world.translator.is_none());
    assert_eq!(world.count(Counter::Malformed), 1);
    exchange(
        &mut world,
        connect("denied", false, true),
        &[Packet::Connack(ReturnCode::NOT_SUPPORTED)],
    );
}

#[test]
fn qos_minus_one_goes_through_one_anonymous_connection() {
    let mut world = world(AddressValidation::Remote, 1);
    for topic in [
        Topic::Predefined(1),
        Topic::Predefined(2),
        Topic::Short(*b"ab"),
        Topic::Registered(1025),
    ] {
        exchange(
            &mut world,
            publish(topic, Qos::Connectionless, 0, b"x"),
            &[],
        );
    }
    assert_eq!(
        world.server.published,
        [message("pre/1", "x", 0), message("ab", "x", 0)]
    );
    assert_eq!(
        (world.server.connections, world.server.client_id.as_deref()),
        (1, Some(""))
    );
    world.wait(30_000);
    assert!(world.translator.is_none());
}

#[test]
fn a_topic_keeps_its_id_and_refusals_have_their_code() {
    let mut world = subscribed(
        AddressValidation::Remote,
        Filter::Name("a/b"),
        Qos::AtMostOnce,
        1025,
    );
    let regack = |topic_id, code| {
        [Packet::Regack {
            topic_id,
            message_id: 2,
            code,
        }]
    };
    let register = |topic| Packet::Register {
        topic_id: 0,
        message_id: 2,
        topic,
    };
    exchange(&mut world, register("a/b"), &regack(1025, OK));
    exchange(
        &mut world,
        register("a/#"),
        &regack(0, ReturnCode::NOT_SUPPORTED),
    );
    for (topic, code) in [
        (Topic::Registered(1025), OK),
        (Topic::Registered(1026), ReturnCode::INVALID_TOPIC_ID),
        (Topic::Predefined(2), ReturnCode::NOT_SUPPORTED),
    ] {
        exchange(
            &mut world,
            publish(topic, Qos::AtLeastOnce, 3, b"x"),
            &[Packet::Puback {
                topic_id: topic.id(),
                message_id: 3,
                code,
            }],
        );
    }
    assert_eq!(world.server.published, [message("a/b", "x", 1)]);
    for index in 1..1024 {
        world.receive(&bytes(Packet::Register {
            topic_id: 0,
            message_id: 2,
            topic: &format!("t/{index}"),
        }));
        expect(&mut world, &regack(1025 + index, OK));
    }
    exchange(
        &mut world,
        register("one/more"),
        &regack(0, ReturnCode::NOT_SUPPORTED),
    );
}

#[test]
fn unreleased_publishes_stay_within_the_receive_maximum() {
    let mut world = subscribed(
        AddressValidation::Remote,
        Filter::Short(*b"ab"),
        Qos::AtMostOnce,
        0,
    );
    let exactly_once = |id| publish(Topic::Predefined(1), Qos::ExactlyOnce, id, b"x");
    for id in [1, 2, 2, 3, 4] {
        exchange(&mut world, exactly_once(id), &[Packet::Pubrec(id)]);
    }
    exchange(
        &mut world,
        exactly_once(5),
        &[Packet::Puback {
            topic_id: 1,
            message_id: 5,
            code: ReturnCode::CONGESTION,
        }],
    );
    assert_eq!(world.server.published.len(), 4);
}

#[test]
fn a_message_id_is_free_again_after_connect_or_sleep() {
    for between in [connect("c", false, false), Packet::Disconnect(Some(60))] {
        let mut world = world(AddressValidation::Remote, 1);
        world.receive(&bytes(connect("c", false, false)));
        for _ in 0..3 {
            world.inbox.clear();
            let reading = publish(Topic::Predefined(1), Qos::ExactlyOnce, 1, b"pulse");
            exchange(&mut world, reading, &[Packet::Pubrec(1)]);
            exchange(&mut world, Packet::Pubrel(1), &[Packet::Pubcomp(1)]);
            world.receive(&bytes(between));
        }
        assert_eq!(world.server.published.len(), 3, "{between:?}");
    }
}

#[test]
fn a_delivery_on_a_new_topic_waits_for_regack() {
    let mut world = subscribed(
        AddressValidation::Remote,
        Filter::Name("#"),
        Qos::AtMostOnce,
        0,
    );
    let plain = |topic| publish(topic, Qos::AtMostOnce, 0, b"x");
    for topic in ["pre/1", "ab"] {
        world.publish(message(topic, "x", 0));
    }
    expect(
        &mut world,
        &[plain(Topic::Predefined(1)), plain(Topic::Short(*b"ab"))],
    );
    for _ in 0..2 {
        world.publish(message("new/topic", "x", 0));
        let register = world.inbox.pop_front().unwrap();
        let register = Packet::decode(&register).unwrap();
        assert!(matches!(
            register,
            Packet::Register {
                topic_id: 1025,
                topic: "new/topic",
                ..
            }
        ));
        exchange(
            &mut world,
            acknowledgement(register).unwrap(),
            &[plain(Topic::Registered(1025))],
        );
        // The client has forgotten the id, so it is registered again.
        exchange(
            &mut world,
            Packet::Puback {
                topic_id: 1025,
                message_id: 0,
                code: ReturnCode::INVALID_TOPIC_ID,
            },
            &[],
        );
    }
}

#[test]
fn an_unproven_address_gets_a_probe_before_a_large_delivery() {
    let mut world = subscribed(
        AddressValidation::Always,
        Filter::Predefined(1),
        Qos::AtMostOnce,
        1,
    );
    let payload = "x".repeat(1000);
    for _ in 0..30 {
        world.publish(message("pre/1", &payload, 0));
    }
    assert!(matches!(
        Packet::decode(&world.inbox[0]),
        Ok(Packet::Register { topic: "$", .. })
    ));
    assert_eq!(
        (world.inbox.len(), world.count(Counter::MessagesDropped)),
        (1, 14)
    );
    assert_eq!(drain(&mut world), vec![payload; 16]);
}

#[test]
fn a_sleeping_client_gets_what_has_waited_and_sleeps_again() {
    let mut world = subscribed(
        AddressValidation::Remote,
        Filter::Name("a/b"),
        Qos::ExactlyOnce,
        1025,
    );
    exchange(
        &mut world,
        Packet::Disconnect(Some(1000)),
        &[Packet::Disconnect(None)],
    );
    let mut expected = (0..60)
        .map(|index: u8| index.to_string())
        .collect::<Vec<_>>();
    for (payload, qos) in expected.iter().zip([0, 1, 2].into_iter().cycle()) {
        world.publish(message("a/b", payload, qos));
    }
    world.wait(900_000);
    expect(&mut world, &[]);
    world.source = ([127, 0, 0, 2], 1000).into();
    exchange(
        &mut world,
        Packet::Pingreq("c"),
        &[Packet::Disconnect(None)],
    );
    world.source = ([127, 0, 0, 1], 2000).into();
    world.receive(&bytes(Packet::Pingreq("c")));
    expected.push("!".into());
    assert_eq!(drain(&mut world), expected);
    world.publish(message("a/b", "later", 0));
    expect(&mut world, &[]);
    exchange(
        &mut world,
        connect("c", false, false),
        &[
            Packet::Connack(OK),
            publish(Topic::Registered(1025), Qos::AtMostOnce, 0, b"later"),
        ],
    );
    assert_eq!(world.server.connections, 1);
}

pub(crate) fn with_will() -> World {
    let mut world = world(AddressValidation::Remote, 1);
    let topic = WillTopic {
        qos: Qos::AtLeastOnce,
        retain: false,
        topic: "will",
    };
    exchange(
        &mut world,
        connect("c", true, true),
        &[Packet::WillTopicRequest],
    );
    exchange(
        &mut world,
        Packet::WillTopic(Some(topic)),
        &[Packet::WillMessageRequest],
    );
    for _ in 0..2 {
        exchange(
            &mut world,
            Packet::WillMessage(b"gone"),
            &[Packet::Connack(OK)],
        );
    }
    world
}

#[test]
fn the_latest_will_goes_out_after_silence_but_not_after_disconnect() {
    let mut world = with_will();
    world.wait(89_999);
    assert_eq!(world.server.published, []);
    world.wait(1);
    assert_eq!(world.server.published, [message("will", "gone", 1)]);

    let mut world = with_will();
    exchange(
        &mut world,
        Packet::WillMessageUpdate(b"new"),
        &[Packet::WillMessageResponse(OK)],
    );
    world.wait(90_000);
    assert_eq!(world.server.published, [message("will", "new", 1)]);

    for last in [Packet::WillTopicUpdate(None), Packet::Disconnect(None)] {
        let mut world = with_will();
        world.receive(&bytes(last));
        world.wait(90_000);
        assert!(world.server.published.is_empty() && world.translator.is_none());
    }
}

#[test]
fn a_client_that_acknowledges_nothing_is_lost_and_its_message_is_kept() {
    let mut world = subscribed(
        AddressValidation::Remote,
        Filter::Predefined(1),
        Qos::AtLeastOnce,
        1,
    );
    world.publish(message("pre/1", "x", 1));
    world.wait(30_000);
    assert_eq!(
        (world.inbox.len(), world.count(Counter::Retransmissions)),
        (6, 5)
    );
    assert!(world.translator.is_none());
    assert_eq!(world.server.inflight.len(), 1);
}

#[test]
fn qos_2_is_exactly_once_under_loss_duplication_and_reordering() {
    for seed in 0..100 {
        let mut world = subscribed(
            AddressValidation::Always,
            Filter::Name("down/#"),
            Qos::ExactlyOnce,
            0,
        );
        let mut network = Network::new(seed);
        for index in 0..20 {
            world.publish(message(&format!("down/{}", index % 3), [index], 2));
        }
        let (mut received, mut ids) = (Vec::new(), BTreeSet::new());
        let (mut sent, mut is_released, mut retry_in) = (0_u8, false, 0);
        for step in 0.. {
            assert!(step < 10_000 && world.translator.is_some(), "seed {seed}");
            for datagram in network.step(&mut world) {
                let packet = Packet::decode(&datagram).unwrap();
                if let Some(ack) = acknowledgement(packet) {
                    network.send(&world, &bytes(ack));
                }
                if let Packet::Publish(publish) = packet
                    && ids.insert(publish.message_id)
                {
                    received.push(publish.payload[0]);
                } else if packet == Packet::Pubrec(u16::from(sent) + 1) && !is_released {
                    (is_released, retry_in) = (true, 0);
                } else if packet == Packet::Pubcomp(u16::from(sent) + 1) {
                    (sent, is_released, retry_in) = (sent + 1, false, 0);
                }
            }
            if sent < 20 && retry_in == 0 {
                let (id, payload) = (u16::from(sent) + 1, [sent]);
                let packet = if is_released {
                    Packet::Pubrel(id)
                } else {
                    publish(Topic::Predefined(1), Qos::ExactlyOnce, id, &payload)
                };
                network.send(&world, &bytes(packet));
                retry_in = 10;
            }
            retry_in -= 1;
            if sent == 20 && world.server.inflight.is_empty() {
                break;
            }
        }
        assert_eq!(received, (0..20).collect::<Vec<_>>(), "seed {seed}");
        assert_eq!(
            world.server.published,
            (0..20)
                .map(|index| message("pre/1", [index], 2))
                .collect::<Vec<_>>(),
            "seed {seed}"
        );
    }
}

#[test]
fn no_sequence_of_packets_breaks_the_mqtt_side() {
    let will = Some(WillTopic {
        qos: Qos::AtLeastOnce,
        retain: true,
        topic: "w",
    });
    let samples = [
        connect("c", false, false),
        connect("c", true, true),
        Packet::WillTopic(will),
        Packet::WillMessage(b"m"),
        Packet::WillTopicUpdate(will),
        Packet::Register {
            topic_id: 0,
            message_id: 1,
            topic: "a/b",
        },
        publish(Topic::Registered(1025), Qos::AtLeastOnce, 0, b"x"),
        publish(Topic::Short(*b"ab"), Qos::Connectionless, 0, b"x"),
        subscribe(Filter::Name("#"), Qos::AtMostOnce),
        Packet::Unsubscribe {
            message_id: 900,
            filter: Filter::Short(*b"ab"),
        },
        Packet::Pubrel(1),
        Packet::Pingreq("c"),
        Packet::Disconnect(Some(5)),
    ]
    .map(bytes);
    let (mut world, mut random) = (world(AddressValidation::Always, 1), Random::new(1));
    for _ in 0..20_000 {
        world.receive(&mutation(&mut random, &samples));
        world.publish(message("a/b", "x", 0));
        world.wait(random.below(3000));
    }
    assert!(world.server.published.len() > 500 && world.count(Counter::Malformed) > 500);
}
