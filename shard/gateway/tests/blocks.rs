//! Block-wise notifications of CoAP, and block-wise commands of `LwM2M`.

use serde_json::json;
use shard_gateway::lwm2m::Lwm2m;
use shard_gateway::{AddressValidation, Counter};
use wire_coap::lwm2m::format;
use wire_coap::{Block, Code, Kind, Message, option};

use crate::coap::{self, ask, empty, next, observe, request, with};
use crate::lwm2m::{self, answer, command, report};
use crate::world::{World, message};

fn observer() -> World {
    let mut world = coap::world();
    ask(&mut world, &observe(1, "ps/a?qos=2"));
    world
}

/// The next notification, acknowledged.
fn notification(world: &mut World) -> Message {
    let first = next(world);
    if first.kind == Kind::Confirmable {
        world.receive(&empty(Kind::Acknowledgement, first.id));
    }
    first
}

fn fetch(world: &mut World, id: u16, offset: usize) -> Vec<u8> {
    let block = Block::at(offset, 1024).value();
    ask(
        world,
        &with(request(id, Code::GET, "ps/a", ""), option::BLOCK2, block),
    )
    .payload
}

#[test]
fn the_receipt_and_the_next_notification_wait_for_the_last_block() {
    let mut world = observer();
    let sent = [(1, 1, 3), (2, 2, 2), (3, 0, 1), (4, 1, 1)];
    for (byte, qos, _) in sent {
        world.publish(message("a", [byte; 3000], qos));
    }
    world.publish(message("a", "small", 0));
    for (byte, qos, unacknowledged) in sent {
        let (mut body, id) = (notification(&mut world).payload, u16::from(byte) * 2);
        world.wait(if qos == 0 { 4000 } else { 44_000 });
        body.extend(fetch(&mut world, id, 1024));
        assert!(world.inbox.is_empty());
        assert_eq!(world.server.inflight.len(), unacknowledged);
        body.extend(fetch(&mut world, id + 1, 2048));
        assert_eq!(body, [byte; 3000]);
    }
    assert_eq!(next(&mut world).payload, b"small");
    assert_eq!((world.server.inflight.len(), world.server.refused), (0, 0));
}

#[test]
fn a_notification_that_is_not_fetched_is_dropped_and_those_behind_it_are_bounded() {
    let mut world = observer();
    world.publish(message("a", [1; 3000], 1));
    notification(&mut world);
    for _ in 0..300 {
        world.publish(message("a", "x", 0));
    }
    assert_eq!(
        (world.inbox.len(), world.count(Counter::MessagesDropped)),
        (0, 44)
    );
    world.wait(45_000);
    assert_eq!(
        (world.inbox.len(), world.count(Counter::MessagesDropped)),
        (256, 45)
    );
    assert_eq!((world.server.inflight.len(), world.server.refused), (0, 1));
}

#[test]
fn cancelling_an_observation_ends_its_transfer() {
    let mut world = observer();
    ask(&mut world, &observe(2, "ps/b"));
    for (topic, size) in [("a", 3000), ("a", 3000), ("b", 1)] {
        world.publish(message(topic, vec![7; size], 1));
    }
    let first = next(&mut world);
    world.receive(&empty(Kind::Reset, first.id));
    assert_eq!(notification(&mut world).payload, [7]);
    assert!(world.server.inflight.is_empty());
}

/// Writes `size` bytes to a device that takes 256 at once, and answers more with 4.13 and `hint`.
/// Returns the sizes of the requests, and the reported code.
fn write(block_size_max: usize, size: usize, hint: usize) -> (Vec<usize>, String) {
    let settings = Lwm2m {
        block_size_max,
        validation: AddressValidation::Never,
        ..lwm2m::settings()
    };
    let (mut world, _) = lwm2m::registered(settings, "lt=300", "</3/0>");
    world.server.published.clear();
    let data = json!({"path": "/3/0/15", "value": "x".repeat(size), "format": "text"});
    command(&mut world, "write", &data);
    let (mut sizes, mut stored) = (Vec::new(), 0);
    while !world.inbox.is_empty() {
        let sent = next(&mut world);
        let block = sent.uint(option::BLOCK1).and_then(Block::from_value);
        assert_eq!(block.map_or(0, Block::offset), stored);
        sizes.push(sent.payload.len());
        let code = if sent.payload.len() > 256 {
            Code::REQUEST_ENTITY_TOO_LARGE
        } else {
            stored += sent.payload.len();
            if stored < size {
                Code::CONTINUE
            } else {
                Code::CHANGED
            }
        };
        let hint = Block::at(0, hint).value();
        world.receive(&with(answer(&sent, code, ""), option::BLOCK1, hint).encode());
    }
    let code = report(&mut world, "resp")["data"]["code"].take();
    (sizes, code.as_str().unwrap().to_owned())
}

#[test]
fn a_write_is_repeated_in_the_smaller_blocks_that_the_device_asks_for() {
    let outcome = |sizes: &[usize], code: &str| (sizes.to_vec(), code.to_owned());
    assert_eq!(
        write(1024, 1100, 256),
        outcome(&[1024, 256, 256, 256, 256, 76], "2.04")
    );
    assert_eq!(write(1024, 300, 256), outcome(&[300, 256, 44], "2.04"));
    assert_eq!(write(1024, 1100, 512), outcome(&[1024, 512], "4.13"));
    assert_eq!(write(128, 300, 1024), outcome(&[128, 128, 44], "2.04"));
}

#[test]
fn further_blocks_are_asked_for_in_the_format_of_the_first() {
    let body = br#"[{"n":"/3/0/9","v":95}]"#;
    for (second_format, code) in [(format::SENML_JSON, "2.05"), (format::TLV, "5.02")] {
        let mut world = lwm2m::device();
        command(&mut world, "observe", &json!({"path": "/3/0/9"}));
        for (offset, format) in [(0, format::SENML_JSON), (16, second_format)] {
            let sent = next(&mut world);
            assert_eq!(
                sent.uint(option::ACCEPT),
                (offset > 0).then_some(format::SENML_JSON)
            );
            let (block, part) = Block::at(offset, 16).cut(body).unwrap();
            let reply = with(
                answer(&sent, Code::CONTENT, part),
                option::BLOCK2,
                block.value(),
            );
            world.receive(&with(reply, option::CONTENT_FORMAT, format).encode());
        }
        assert_eq!(report(&mut world, "resp")["data"]["code"], code);
    }
}
