//! MQTT over WebSocket.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::disallowed_methods, reason = "tests drive real sockets")]

use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

use super::harness::{Client, Running, publish, runs_here, settings};
use shard_runtime::WebSocketTransport;
use wire_framing::{Compressor, WebSocket, WebSocketSettings};
use wire_mqtt::Frame;

const REQUEST: &str = "GET /mqtt HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\n\
    Sec-WebSocket-Extensions: permessage-deflate\r\nSec-WebSocket-Version: 13\r\n\r\n";

/// The first header byte: FIN and the opcode.
const BINARY: u8 = 0x82;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;

/// The second header byte: the mask bit, and the marker for a 16-bit length.
const MASKED: u8 = 0x80;
const TWO_BYTES_FOLLOW: u8 = 0x7e;

const CONNACK: [u8; 6] = [BINARY, 4, 0x20, 2, 0, 0];
const PINGREQ: [u8; 2] = [0xc0, 0];
const PINGRESP: [u8; 4] = [BINARY, 2, 0xd0, 0];

fn start(shards: usize, web_socket: &WebSocketSettings) -> Running {
    let mut settings = settings(shards);
    settings.transports[0].web_socket = Some(WebSocketTransport::new(web_socket.clone()));
    Running::start(&settings).unwrap()
}

/// A client after its upgrade.
fn upgraded(running: &Running) -> Client {
    let mut client = running.client();
    client.send(REQUEST.as_bytes());
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_byte());
    }
    assert!(head.starts_with(b"HTTP/1.1 101 "));
    client
}

/// A client frame with an all-zero mask.
fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = match u8::try_from(payload.len()) {
        Ok(size) if size < 126 => vec![first, MASKED | size],
        _ => {
            let [high, low] = u16::try_from(payload.len()).unwrap().to_be_bytes();
            vec![first, MASKED | TWO_BYTES_FOLLOW, high, low]
        }
    };
    frame.extend([0; 4]);
    frame.extend(payload);
    frame
}

/// Reads the payload of the next frame, which must be a complete binary message with a minimally encoded length.
fn read_message(client: &mut Client) -> Vec<u8> {
    let mut number = |bytes: usize| {
        let mut wide = [0; 8];
        client.stream.read_exact(&mut wide[8 - bytes..]).unwrap();
        u64::from_be_bytes(wide)
    };
    assert_eq!(number(1), u64::from(BINARY));
    let size = match number(1) {
        126 => Some(number(2)).filter(|size| *size > 125).unwrap(),
        127 => Some(number(8)).filter(|size| *size > 0xffff).unwrap(),
        size => size,
    };
    let mut payload = vec![0; usize::try_from(size).unwrap()];
    client.stream.read_exact(&mut payload).unwrap();
    payload
}

/// CONNECT of MQTT 3.1.1.
fn connect(client: &str) -> Vec<u8> {
    let size = u8::try_from(client.len()).unwrap();
    let head = [
        0x10,
        12 + size,
        0,
        4,
        b'M',
        b'Q',
        b'T',
        b'T',
        4,
        2,
        0,
        0,
        0,
        size,
    ];
    [&head, client.as_bytes()].concat()
}

#[test]
fn a_ping_inside_connect_does_not_prevent_handover() {
    if !runs_here() {
        return;
    }
    let running = start(2, &WebSocketSettings::default());
    for number in 0..8 {
        let mut client = upgraded(&running);
        let packet = connect(&format!("client-{number}"));
        // The pong proves that the first byte was received.
        client.send(&[frame(BINARY, &packet[..1]), frame(PING, b"")].concat());
        client.expect(&[PONG, 0]);
        client.send(&[frame(PING, b""), frame(BINARY, &packet[1..])].concat());
        client.expect(&[PONG, 0]);
        client.expect(&CONNACK);
    }
    running.finish();
}

#[test]
fn a_client_that_reads_no_pongs_is_not_read_until_it_does() {
    if !runs_here() {
        return;
    }
    let running = start(1, &WebSocketSettings::default());
    let mut client = upgraded(&running);
    client.send(&frame(BINARY, &connect("greedy")));
    client.expect(&CONNACK);
    let ping = frame(PING, &[7; 125]);
    let pings = ping.repeat(1000);
    let time_out = Some(Duration::from_secs(1));
    client.stream.set_write_timeout(time_out).unwrap();
    let mut sent = 0;
    loop {
        match client.stream.write(&pings[sent % pings.len()..]) {
            Ok(bytes) => sent += bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => panic!("{error}"),
        }
        assert!(sent < 64 << 20, "the broker applies no backpressure");
    }
    let answers = (sent / ping.len() * (2 + 125)) as u64;
    let read = io::copy(&mut Read::take(&client.stream, answers), &mut io::sink());
    assert_eq!(read.unwrap(), answers);
    let partial = sent % ping.len();
    if partial > 0 {
        client.send(&ping[partial..]);
        client.expect(&[&[PONG, 125][..], &[7; 125]].concat());
    }
    client.send(&frame(BINARY, &PINGREQ));
    client.expect(&PINGRESP);
    running.finish();
}

#[test]
fn messages_that_wait_for_a_slow_client_come_whole_and_in_order() {
    if !runs_here() {
        return;
    }
    let running = start(1, &WebSocketSettings::default());
    let [mut slow, mut publisher] = ["slow", "publisher"].map(|name| {
        let mut client = upgraded(&running);
        client.send(&frame(BINARY, &connect(name)));
        client.expect(&CONNACK);
        client
    });
    slow.send(&frame(BINARY, &[0x82, 6, 0, 7, 0, 1, b'a', 0]));
    slow.expect(&[BINARY, 5, 0x90, 3, 0, 7, 0]);
    // More than the socket buffers hold, in sizes that cover all length encodings.
    let packets = (0..1500).map(|number: usize| publish("a", &vec![1; number * 997 % 60_000]));
    let packets = packets.collect::<Vec<_>>();
    for packet in &packets {
        publisher.send(&frame(BINARY, packet));
    }
    publisher.send(&frame(BINARY, &PINGREQ));
    publisher.expect(&PINGRESP);
    slow.send(&frame(BINARY, &PINGREQ));
    let (mut received, mut expected, mut arrived) = (Vec::new(), packets.iter(), 0);
    // Queued messages can follow the PINGRESP in the same frame.
    while !received.starts_with(&PINGRESP[2..]) {
        match wire_mqtt::frame(&received, u32::MAX).unwrap() {
            Frame::More { .. } => received.extend(read_message(&mut slow)),
            Frame::Whole { size } => {
                let packet: Vec<_> = received.drain(..size as usize).collect();
                // Whole messages may be dropped for a slow client. The rest must be intact and in order.
                assert!(
                    expected.any(|it| *it == packet),
                    "{size} bytes match no later published packet"
                );
                arrived += 1;
            }
        }
    }
    assert!(arrived > 10, "{arrived}");
    running.finish();
}

/// Compresses `packets` into frames that each hold up to 32 KiB of input.
fn compressed_frames(packets: &[u8], settings: &WebSocketSettings) -> Vec<u8> {
    let (mut server, mut out) = (WebSocket::new(), Vec::new());
    let request = REQUEST.as_bytes();
    let upgraded = server.receive(request, settings, &mut Vec::new(), &mut out);
    assert!(upgraded.unwrap().upgrade.is_some());
    out.clear();
    server.send_compressed(packets, &mut Compressor::new(9), &mut out);
    // Adding a mask turns a server frame into a client frame.
    let (mut frames, mut rest) = (Vec::new(), &out[..]);
    while let [first, size @ 0..=125, after @ ..] = rest {
        let (payload, after) = after.split_at(usize::from(*size));
        frames.extend(frame(*first, payload));
        rest = after;
    }
    assert_eq!(rest, b"");
    frames
}

#[test]
fn highly_compressed_input_survives_handover() {
    if !runs_here() {
        return;
    }
    let settings = WebSocketSettings {
        compression: true,
        ..WebSocketSettings::default()
    };
    let running = start(2, &settings);
    for number in 0..6 {
        let mut packets = connect(&format!("client-{number}"));
        for _ in 0..10 {
            packets.extend(publish("zeros", &vec![0; 500_000]));
        }
        packets.extend(PINGREQ);
        let frames = compressed_frames(&packets, &settings);
        assert!(frames.len() < 16 << 10, "it fits into one read");
        let mut client = upgraded(&running);
        client.send(&frames);
        client.expect(&CONNACK);
        client.expect(&PINGRESP);
    }
    running.finish();
}

#[test]
fn clients_are_notified_of_shutdown() {
    if !runs_here() {
        return;
    }
    let mut running = start(1, &WebSocketSettings::default());
    let mut upgrading = running.client();
    upgrading.send(&REQUEST.as_bytes()[..20]);
    // Connections are served in order, so this also waits for the one above.
    let mut connected = upgraded(&running);
    connected.send(&frame(BINARY, &connect("client")));
    connected.expect(&CONNACK);
    running.stop.stop();
    assert_eq!(
        connected.read_until_closed(),
        [CLOSE, 2, 0x03, 0xe9],
        "1001"
    );
    let answer = upgrading.read_until_closed();
    assert!(answer.starts_with(b"HTTP/1.1 503 "), "{answer:?}");
    running.join();
}
