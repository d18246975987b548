//! The `LwM2M` translator.

use core::time::Duration;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use shard_gateway::AddressValidation;
use shard_gateway::lwm2m::{Bootstrap, Lwm2m, Objects, Topic};
use wire_coap::lwm2m::format;
use wire_coap::{Block, Code, Kind, Message, option};
use wire_message::Qos;

use crate::coap::{ask, empty, next, request, with};
use crate::world::{Network, World, message};

pub(crate) fn settings() -> Lwm2m {
    let topic = |topic: &str| Topic {
        topic: topic.into(),
        qos: Qos::AtLeastOnce,
    };
    Lwm2m {
        objects: Objects::default(),
        lifetime_min: Duration::from_secs(15),
        lifetime_max: Duration::from_hours(24),
        queue_window: Duration::from_secs(22),
        auto_observe: false,
        publish_every_update: false,
        bind_endpoint_name: true,
        block_size_max: 1024,
        command: topic("dn/#"),
        response: topic("resp"),
        notify: topic("notify"),
        register: topic("${endpoint_name}/register"),
        update: topic("update"),
        bootstrap: None,
        validation: AddressValidation::Always,
    }
}

/// The world, and the path of the registration.
pub(crate) fn registered(settings: Lwm2m, query: &str, links: &str) -> (World, String) {
    let mut world = World::new(settings, 1);
    let created = ask(
        &mut world,
        &request(1, Code::POST, &format!("rd?ep=dev&{query}"), links),
    );
    assert_eq!(created.code, Code::CREATED);
    let location = created
        .values(option::LOCATION_PATH)
        .map(|one| str::from_utf8(one).unwrap());
    let location = location.collect::<Vec<_>>().join("/");
    (world, location)
}

pub(crate) fn device() -> World {
    let (mut world, _) = registered(
        settings(),
        "lt=3000&lwm2m=1.1",
        "</1/0>,</3/0>,</4/0>,</5/0>",
    );
    world.server.published.clear();
    world
}

#[track_caller]
pub(crate) fn report(world: &mut World, topic: &str) -> Value {
    let published = world.server.published.remove(0);
    assert_eq!(published.topic, topic);
    serde_json::from_slice(&published.payload).unwrap()
}

pub(crate) fn command(world: &mut World, kind: &str, data: &Value) {
    world.publish(message(
        "dn/cmd",
        json!({"reqID": 7, "msgType": kind, "data": data}).to_string(),
        1,
    ));
}

pub(crate) fn answer(to: &Message, code: Code, payload: impl AsRef<[u8]>) -> Message {
    let mut message = Message::new(Kind::Acknowledgement, code, to.id);
    (message.token, message.payload) = (to.token, payload.as_ref().into());
    message
}

fn uri(request: &Message) -> String {
    let query = request
        .values(option::URI_QUERY)
        .map(|one| str::from_utf8(one).unwrap());
    [request.path().unwrap().join("/").as_str()]
        .into_iter()
        .chain(query)
        .collect::<Vec<_>>()
        .join("&")
}

#[test]
fn a_registration_is_published_updated_from_a_new_address_and_deleted() {
    let (mut world, location) = registered(
        settings(),
        "lt=60&b=U&password=p",
        r#"</lw>;rt="oma.lwm2m",</lw/3/0>"#,
    );
    let mut data = json!({"ep": "dev", "lt": 60, "lwm2m": "1.0", "b": "U", "alternatePath": "/lw", "objectList": ["/3/0"]});
    assert_eq!(
        report(&mut world, "dev/register"),
        json!({"msgType": "register", "data": data})
    );
    world.source.set_port(2000);
    assert_eq!(
        ask(
            &mut world,
            &request(2, Code::DELETE, "rd/000000000000-dev", "")
        )
        .code,
        Code::NOT_FOUND
    );
    assert_eq!(
        ask(
            &mut world,
            &request(3, Code::POST, &format!("{location}?lt=90"), "</lw/4/0>")
        )
        .code,
        Code::CHANGED
    );
    (data["lt"], data["objectList"]) = (json!(90), json!(["/4/0"]));
    assert_eq!(
        report(&mut world, "update"),
        json!({"msgType": "update", "data": data})
    );
    world.wait(89_000);
    assert_eq!(
        ask(&mut world, &request(4, Code::POST, &location, "")).code,
        Code::CHANGED
    );
    command(&mut world, "read", &json!({"path": "/4/0"}));
    assert_eq!(uri(&next(&mut world)), "lw/4/0");
    for _ in 0..2 {
        assert_eq!(
            ask(&mut world, &request(5, Code::DELETE, &location, "")).code,
            Code::DELETED
        );
    }
    assert!(world.server.client_id.is_none() && world.server.published.is_empty());
}

#[test]
fn a_bad_registration_is_refused_and_a_silent_one_expires() {
    let mut world = World::new(settings(), 1);
    let cases = [
        ("rd?lt=60", Code::BAD_REQUEST),
        ("rd?ep=a/dn", Code::BAD_REQUEST),
        ("rd?ep=$share", Code::BAD_REQUEST),
        ("rd?ep=a&lt=1", Code::BAD_REQUEST),
        ("rd?ep=a&lwm2m=2.0", Code::PRECONDITION_FAILED),
        ("rd?ep=denied", Code::UNAUTHORIZED),
        ("bs?ep=a", Code::NOT_FOUND),
        ("dp", Code::NOT_FOUND),
        ("rd?ep=ä b&lt=20", Code::CREATED),
    ];
    for (id, (uri, code)) in (1..).zip(cases) {
        assert_eq!(
            ask(&mut world, &request(id, Code::POST, uri, "")).code,
            code,
            "{uri}"
        );
    }
    world.wait(20_000);
    assert!(world.translator.is_none());
}

#[test]
fn each_command_becomes_its_request() {
    let mut world = device();
    let content = json!([{"path": "/1", "value": 300}]);
    let cases: [(_, _, _, _, &[u8]); 9] = [
        (
            "write",
            json!({"path": "/1/0/1", "type": "Integer", "value": "60"}),
            Code::PUT,
            "1/0/1",
            b"\xc1\x01\x3c",
        ),
        (
            "write",
            json!({"basePath": "/1/0", "content": content}),
            Code::POST,
            "1/0",
            b"\xc2\x01\x01\x2c",
        ),
        (
            "write",
            json!({"path": "/1/0/1", "value": 6, "format": "senml_json"}),
            Code::PUT,
            "1/0/1",
            br#"[{"n":"/1/0/1","v":6}]"#,
        ),
        (
            "write",
            json!({"path": "/5/0/0", "value": "AAE=", "format": "opaque"}),
            Code::PUT,
            "5/0/0",
            b"\x00\x01",
        ),
        (
            "create",
            json!({"basePath": "/1/2", "content": content}),
            Code::POST,
            "1",
            b"\x04\x02\xc2\x01\x01\x2c",
        ),
        (
            "execute",
            json!({"path": "/3/0/4", "args": "0='a'"}),
            Code::POST,
            "3/0/4",
            b"0='a'",
        ),
        (
            "write-attr",
            json!({"path": "/3/0/9", "pmin": "5", "gt": 1.5, "st": ""}),
            Code::PUT,
            "3/0/9&pmin=5&gt=1.5&st",
            b"",
        ),
        ("delete", json!({"path": "/1/2"}), Code::DELETE, "1/2", b""),
        ("discover", json!({"path": "/3"}), Code::GET, "3", b""),
    ];
    for (kind, data, method, target, payload) in cases {
        command(&mut world, kind, &data);
        let sent = next(&mut world);
        assert_eq!(
            (sent.code, uri(&sent).as_str(), &sent.payload[..]),
            (method, target, payload)
        );
        world.receive(&answer(&sent, Code::NOT_FOUND, "").encode());
        let path = data.get("path").unwrap_or(&data["basePath"]);
        let data = json!({"reqPath": path, "code": "4.04", "codeMsg": "not_found"});
        assert_eq!(
            report(&mut world, "resp"),
            json!({"reqID": 7, "msgType": kind, "data": data})
        );
    }
}

#[test]
fn a_bad_command_is_answered_with_its_cause() {
    let mut world = device();
    for (kind, data, cause) in [
        ("fly", json!({"path": "/1"}), "unknown msgType \"fly\""),
        ("read", json!(3), "data.path is missing"),
        (
            "write",
            json!({"path": "/1/0/1", "value": "x"}),
            "the value of /1/0/1 is not a valid Integer",
        ),
        (
            "write",
            json!({"path": "/99/0/1", "value": 1}),
            "/99/0/1 needs a type",
        ),
    ] {
        command(&mut world, kind, &data);
        assert_eq!(report(&mut world, "resp")["data"]["error"], cause);
    }
    assert!(world.inbox.is_empty() && world.server.inflight.is_empty());
}

#[test]
fn a_separate_response_a_reset_and_a_timeout_are_reported() {
    let mut world = device();
    assert_eq!(
        world.command("read", &json!({"path": "/3/0/9"})),
        Ok(Value::Null)
    );
    let lookup = json!({"action": "read", "path": "/3/0/9"});
    assert_eq!(world.command("lookup", &lookup).unwrap()["code"], "6.01");
    let sent = next(&mut world);
    world.receive(&empty(Kind::Acknowledgement, sent.id));
    assert_eq!(report(&mut world, "resp")["msgType"], "ack");
    let mut separate = answer(&sent, Code::CONTENT, "95");
    (separate.kind, separate.id) = (Kind::Confirmable, 77);
    assert_eq!(
        ask(&mut world, &separate).encode(),
        empty(Kind::Acknowledgement, 77)
    );
    let content = json!([{"path": "/3/0/9", "value": 95}]);
    assert_eq!(report(&mut world, "resp")["data"]["content"], content);
    assert_eq!(
        world.command("lookup", &lookup).unwrap()["content"],
        content
    );

    command(&mut world, "read", &json!({"path": "/3/0/9"}));
    let id = next(&mut world).id;
    world.receive(&empty(Kind::Reset, id));
    assert_eq!(report(&mut world, "resp")["msgType"], "coap_reset");
    command(&mut world, "read", &json!({"path": "/3/0/9"}));
    world.wait(93_000);
    assert_eq!(report(&mut world, "resp")["msgType"], "coap_timeout");
}

#[test]
fn notifications_repeat_their_command_until_it_is_cancelled() {
    let mut world = device();
    command(&mut world, "observe", &json!({"path": "/3/0/9"}));
    let sent = next(&mut world);
    world.receive(&with(answer(&sent, Code::CONTENT, "95"), option::OBSERVE, 1).encode());
    assert_eq!(report(&mut world, "resp")["msgType"], "observe");
    let mut notification = with(answer(&sent, Code::CONTENT, "94"), option::OBSERVE, 12);
    (notification.kind, notification.id) = (Kind::NonConfirmable, 70);
    world.receive(&notification.encode());
    let data = json!({"reqPath": "/3/0/9", "code": "2.05", "codeMsg": "content", "content": [{"path": "/3/0/9", "value": 94}]});
    assert_eq!(
        report(&mut world, "notify"),
        json!({"reqID": 7, "msgType": "notify", "seqNum": 12, "data": data})
    );
    command(&mut world, "cancel-observe", &json!({"path": "/3/0/9"}));
    let cancel = next(&mut world);
    assert_eq!(
        (cancel.token, cancel.uint(option::OBSERVE)),
        (sent.token, Some(1))
    );
    world.receive(&answer(&cancel, Code::CONTENT, "94").encode());
    notification.id = 71;
    assert_eq!(ask(&mut world, &notification).kind, Kind::Reset);
}

#[test]
fn in_queue_mode_commands_wait_for_the_next_update() {
    for query in ["b=UQ", "lwm2m=1.1&b=U&Q"] {
        let (mut world, location) = registered(settings(), query, "</3/0>");
        world.wait(22_000);
        command(&mut world, "read", &json!({"path": "/3/0"}));
        world.wait(600_000);
        assert!(world.inbox.is_empty());
        assert_eq!(
            ask(&mut world, &request(2, Code::POST, &location, "")).code,
            Code::CHANGED
        );
        assert_eq!(uri(&next(&mut world)), "3/0");
    }
}

#[test]
fn auto_observe_observes_each_registered_instance() {
    let (mut world, _) = registered(
        Lwm2m {
            auto_observe: true,
            ..settings()
        },
        "lt=300",
        "</1/0>,</3/0>",
    );
    for path in ["1/0", "3/0"] {
        let sent = next(&mut world);
        assert_eq!(
            (uri(&sent).as_str(), sent.uint(option::OBSERVE)),
            (path, Some(0))
        );
        world.receive(&answer(&sent, Code::CONTENT, "").encode());
    }
}

#[test]
fn send_is_published_as_a_notification() {
    let mut world = device();
    let send = |id, format, payload: &[u8]| {
        with(
            request(id, Code::POST, "dp", payload),
            option::CONTENT_FORMAT,
            format,
        )
    };
    assert_eq!(
        ask(&mut world, &send(2, format::TLV, b"")).code,
        Code::UNSUPPORTED_CONTENT_FORMAT
    );
    assert_eq!(
        ask(&mut world, &send(3, format::SENML_JSON, b"[")).code,
        Code::BAD_REQUEST
    );
    assert_eq!(
        ask(
            &mut world,
            &send(
                4,
                format::SENML_CBOR,
                b"\x81\xa3\x00\x66/3/0/9\x02\x05\x06\x20"
            )
        )
        .code,
        Code::CHANGED
    );
    let content = json!([{"path": "/3/0/9", "value": 5, "time": -1.0}]);
    assert_eq!(
        report(&mut world, "notify"),
        json!({"msgType": "send", "data": {"content": content}})
    );
}

#[test]
fn a_bootstrap_writes_the_server_account_and_stops_at_an_error() {
    let server = Bootstrap::Server {
        uri: "coap://h".into(),
        lifetime_s: 300,
    };
    let steps: [(_, _, &[u8]); 4] = [
        (Code::DELETE, "", b""),
        (
            Code::PUT,
            "0/1",
            b"\xc8\x00\x08coap://h\xc1\x01\x00\xc1\x02\x03\xc0\x03\xc0\x04\xc0\x05\xc1\x0a\x01",
        ),
        (
            Code::PUT,
            "1/0",
            b"\xc1\x00\x01\xc2\x01\x01\x2c\xc1\x06\x00\xc1\x07U",
        ),
        (Code::POST, "bs", b""),
    ];
    for (code, count) in [(Code::CHANGED, 4), (Code::BAD_REQUEST, 1)] {
        let mut world = World::new(
            Lwm2m {
                bootstrap: Some(server.clone()),
                ..settings()
            },
            1,
        );
        assert_eq!(
            ask(&mut world, &request(1, Code::POST, "bs?ep=dev", "")).code,
            Code::CHANGED
        );
        assert_eq!(
            report(&mut world, "dev/register"),
            json!({"msgType": "bootstrap", "data": {"ep": "dev"}})
        );
        for (method, path, payload) in &steps[..count] {
            let sent = next(&mut world);
            assert_eq!(
                (sent.code, uri(&sent).as_str(), &sent.payload[..]),
                (*method, *path, *payload)
            );
            world.receive(&answer(&sent, code, "").encode());
        }
        assert!(world.inbox.is_empty() && world.server.client_id.is_none());
        assert_eq!(world.server.published.len(), count);
    }
}

/// A device with one string resource, which it transfers in blocks of 256 bytes.
fn serve(request: &Message, value: &mut Vec<u8>) -> Message {
    let block = |number| request.uint(number).and_then(Block::from_value);
    if request.code == Code::GET {
        let (block, part) = block(option::BLOCK2)
            .unwrap_or(Block::at(0, 256))
            .cut(value)
            .unwrap();
        return with(
            answer(request, Code::CONTENT, part),
            option::BLOCK2,
            block.value(),
        );
    }
    let block = block(option::BLOCK1).unwrap();
    assert!(block.offset() == 0 || block.offset() == value.len());
    value.truncate(block.offset());
    value.extend(&request.payload);
    let code = if block.more {
        Code::CONTINUE
    } else {
        Code::CHANGED
    };
    with(
        answer(request, code, ""),
        option::BLOCK1,
        Block::at(block.offset(), 256).value(),
    )
}

#[test]
fn block_wise_commands_run_once_and_in_order_under_loss_duplication_and_reordering() {
    for seed in 0..50 {
        let (mut world, mut network) = (device(), Network::new(seed));
        let texts = ["ab", "cde"].map(|text| text.repeat(700));
        for text in &texts {
            command(
                &mut world,
                "write",
                &json!({"path": "/3/0/15", "value": text, "format": "text"}),
            );
            command(&mut world, "read", &json!({"path": "/3/0/15"}));
        }
        let (mut value, mut answers) = (Vec::new(), BTreeMap::new());
        for step in 0.. {
            assert!(step < 10_000, "seed {seed}");
            for datagram in network.step(&mut world) {
                let sent = Message::decode(&datagram).unwrap();
                let reply = answers.entry(sent.id).or_insert_with(|| match sent.code {
                    Code::EMPTY => empty(Kind::Reset, sent.id),
                    _ => serve(&sent, &mut value).encode(),
                });
                network.send(&world, reply);
            }
            if world.server.inflight.is_empty() {
                break;
            }
        }
        for text in &texts {
            assert_eq!(
                report(&mut world, "resp")["data"]["code"],
                "2.04",
                "seed {seed}"
            );
            assert_eq!(
                report(&mut world, "resp")["data"]["content"][0]["value"],
                **text,
                "seed {seed}"
            );
        }
        assert_eq!(world.server.published, [], "seed {seed}");
    }
}

#[test]
fn reports_that_cannot_be_authorized_are_published_later_and_in_order() {
    let mut world = device();
    world.server.is_unavailable = true;
    for kind in ["first", "second"] {
        command(&mut world, kind, &json!({"path": "/3/0"}));
    }
    world.wait(2500);
    assert!(world.server.published.is_empty());
    world.server.is_unavailable = false;
    world.wait(1000);
    for kind in ["first", "second"] {
        assert_eq!(report(&mut world, "resp")["msgType"], kind);
    }
    assert!(world.server.published.is_empty());
}
