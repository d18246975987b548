//! Nothing changes for a request that authentication refuses.

use serde_json::json;
use shard_gateway::AddressValidation;
use shard_gateway::lwm2m::{Bootstrap, Lwm2m, Topic};
use wire_coap::{Block, Code, option};
use wire_mqtt_sn::{Packet, ReturnCode};

use crate::coap::{self, ask, next, observe, request, with};
use crate::lwm2m;
use crate::mqtt_sn::{self, bytes, connect, exchange};
use crate::world::{World, message};

const REFUSED: [Packet<'static>; 1] = [Packet::Connack(ReturnCode::NOT_SUPPORTED)];

#[test]
fn a_refused_mqtt_sn_client_is_not_asked_for_its_will() {
    let mut world = mqtt_sn::world(AddressValidation::Remote, 1);
    exchange(&mut world, connect("denied", true, true), &REFUSED);
    exchange(&mut world, Packet::WillTopic(None), &[]);
    assert_eq!(world.server.connections, 0);
}

#[test]
fn a_refused_connect_leaves_the_mqtt_sn_client_of_its_address_connected() {
    let mut world = mqtt_sn::with_will();
    for (has_will, is_clean) in [(false, false), (false, true), (true, false), (true, true)] {
        exchange(&mut world, connect("denied", has_will, is_clean), &REFUSED);
    }
    exchange(&mut world, Packet::Pingreq(""), &[Packet::Pingresp]);
    assert_eq!(world.server.connections, 1);
    world.wait(90_000);
    assert_eq!(world.server.published, [message("will", "gone", 1)]);
}

#[test]
fn only_a_resuming_connect_from_the_same_host_gets_the_mqtt_sn_connection() {
    for (host, has_will, connections) in [(1, false, 1), (1, true, 2), (2, false, 2), (2, true, 2)]
    {
        let mut world = mqtt_sn::with_will();
        world.source = ([127, 0, 0, host], 2000).into();
        world.receive(&bytes(connect("c", has_will, false)));
        if has_will {
            world.receive(&bytes(Packet::WillTopic(None)));
        }
        let connack = bytes(Packet::Connack(ReturnCode::ACCEPTED));
        assert_eq!(world.inbox.back(), Some(&connack));
        assert_eq!(world.server.connections, connections, "{host} {has_will}");
    }
}

#[test]
fn only_accepted_credentials_end_the_observations_of_their_address() {
    let mut world = coap::world();
    let token = ask(&mut world, &observe(1, "ps/a?clientid=c")).token;
    for (id, path) in [(2, "ps/b"), (3, "mqtt/connection")] {
        let post = request(id, Code::POST, &format!("{path}?clientid=denied"), "");
        assert_eq!(ask(&mut world, &post).code, Code::UNAUTHORIZED);
    }
    world.publish(message("a", "x", 0));
    assert_eq!(next(&mut world).payload, b"x");

    let last = ask(&mut world, &request(4, Code::POST, "ps/b?clientid=d", "y"));
    assert_eq!((last.token, last.code), (token, Code::SERVICE_UNAVAILABLE));
    assert_eq!(next(&mut world).code, Code::CHANGED);
    assert_eq!(world.server.client_id.as_deref(), Some("d"));
    assert_eq!(world.server.published, [message("b", "y", 1)]);
}

#[test]
fn a_refused_registration_leaves_the_device_of_its_address_registered() {
    let mut world = lwm2m::device();
    for (id, uri, code) in [
        (2, "rd?ep=denied", Code::UNAUTHORIZED),
        (3, "rd?ep=dev&lt=1", Code::BAD_REQUEST),
    ] {
        assert_eq!(
            ask(&mut world, &request(id, Code::POST, uri, "")).code,
            code
        );
    }
    lwm2m::command(&mut world, "read", &json!({"path": "/3/0"}));
    assert_eq!(
        (next(&mut world).code, world.server.connections),
        (Code::GET, 1)
    );
    let again = request(4, Code::POST, "rd?ep=dev", "");
    assert_eq!(ask(&mut world, &again).code, Code::CREATED);
}

#[test]
fn a_block_wise_registration_is_authenticated_at_its_first_block() {
    let mut world = World::new(lwm2m::settings(), 1);
    let cases = [
        ("dp", 0, Code::NOT_FOUND),
        ("rd?ep=denied", 0, Code::UNAUTHORIZED),
        ("rd?ep=denied", 16, Code::REQUEST_ENTITY_INCOMPLETE),
        ("rd?ep=dev", 0, Code::CONTINUE),
        ("rd?ep=dev", 16, Code::CREATED),
    ];
    for (id, (uri, offset, code)) in (1..).zip(cases) {
        let (block, part) = Block::at(offset, 16).cut(b"</1/0>,</3/0>,</4/0>").unwrap();
        let post = with(
            request(id, Code::POST, uri, part),
            option::BLOCK1,
            block.value(),
        );
        assert_eq!(ask(&mut world, &post).code, code, "{uri} at {offset}");
    }
}

#[test]
fn an_endpoint_name_is_bound_to_the_dtls_identity() {
    for (bind_endpoint_name, uri, code) in [
        (true, "rd?ep=dev1", Code::BAD_REQUEST),
        (true, "bs?ep=dev1", Code::BAD_REQUEST),
        (true, "rd?ep=dev2", Code::CREATED),
        (false, "rd?ep=dev1", Code::CREATED),
    ] {
        let settings = Lwm2m {
            bind_endpoint_name,
            bootstrap: Some(Bootstrap::Commands),
            ..lwm2m::settings()
        };
        let mut world = World::new(settings, 1);
        world.identity = Some("dev2");
        assert_eq!(
            ask(&mut world, &request(1, Code::POST, uri, "")).code,
            code,
            "{uri}"
        );
        assert_eq!(world.server.connections, usize::from(code.is_success()));
    }
}

#[test]
fn a_device_that_may_not_subscribe_to_its_commands_is_not_registered() {
    let mut settings = lwm2m::settings();
    settings.command = Topic {
        topic: "denied".into(),
        ..settings.command
    };
    let mut world = World::new(settings, 1);
    let answer = ask(&mut world, &request(1, Code::POST, "rd?ep=dev", ""));
    assert_eq!(answer.code, Code::FORBIDDEN);
    assert!(world.server.client_id.is_none() && world.server.published.is_empty());
}
