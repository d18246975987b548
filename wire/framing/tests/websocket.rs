//! WebSocket tests: golden bytes, malformed variants, Autobahn cases and property tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod autobahn;
mod client;
mod close;
mod compression;
mod golden;
mod properties;
mod upgrade;

use wire_framing::{CloseCode, Received, WebSocket, WebSocketError, WebSocketSettings};

/// The example of RFC 6455, section 1.2, asking for MQTT.
const REQUEST: &str = "GET /mqtt HTTP/1.1\r\nHost: server.example.com\r\nUpgrade: websocket\r\n\
    Connection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
    Origin: http://example.com\r\nSec-WebSocket-Protocol: chat, mqtt\r\n\
    Sec-WebSocket-Version: 13\r\n\r\n";

/// The mask in the examples of RFC 6455, section 5.7.
const MASK: [u8; 4] = [0x37, 0xfa, 0x21, 0x3d];

/// First bytes of frames: final or not, and the opcode.
const BINARY: u8 = 0x82;
const BINARY_BEGINS: u8 = 0x02;
const CONTINUES: u8 = 0x00;
const ENDS: u8 = 0x80;
const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;

/// The payload, reply and result of receiving a stream.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    plain: Vec<u8>,
    reply: Vec<u8>,
    result: Result<Received, WebSocketError>,
}

/// Feeds `stream` in pieces of `cut` bytes, up to the end of the connection.
fn feed(
    socket: &mut WebSocket,
    stream: &[u8],
    cut: usize,
    settings: &WebSocketSettings,
) -> Outcome {
    let (mut plain, mut reply) = (Vec::new(), Vec::new());
    let mut all = Received::default();
    for piece in stream.chunks(cut) {
        match socket.receive(piece, settings, &mut plain, &mut reply) {
            Ok(received) => {
                all.upgrade = all.upgrade.or(received.upgrade);
                all.close = all.close.or(received.close);
            }
            Err(error) => {
                let result = Err(error);
                return Outcome {
                    plain,
                    reply,
                    result,
                };
            }
        }
    }
    let result = Ok(all);
    Outcome {
        plain,
        reply,
        result,
    }
}

/// A server's connection after the upgrade.
fn open() -> WebSocket {
    let mut socket = WebSocket::new();
    let settings = WebSocketSettings::default();
    let outcome = feed(&mut socket, REQUEST.as_bytes(), usize::MAX, &settings);
    assert!(outcome.result.is_ok() && socket.is_open());
    socket
}

/// Feeds `frames` to an open connection, and checks that read boundaries do not matter.
fn exchange(frames: &[Vec<u8>]) -> Outcome {
    let (stream, settings) = (frames.concat(), WebSocketSettings::default());
    let whole = feed(&mut open(), &stream, usize::MAX, &settings);
    for cut in [1, 2, 3, 5, 13, 997] {
        assert_eq!(
            feed(&mut open(), &stream, cut, &settings),
            whole,
            "cut {cut}"
        );
    }
    whole
}

/// The head of a frame, without a mask.
fn head(first: u8, size: usize) -> Vec<u8> {
    let mut head = vec![first];
    match size {
        0..=125 => head.push(u8::try_from(size).unwrap()),
        126..=0xffff => {
            head.push(126);
            head.extend(u16::try_from(size).unwrap().to_be_bytes());
        }
        _ => {
            head.push(127);
            head.extend((size as u64).to_be_bytes());
        }
    }
    head
}

/// A frame as a server sends it.
fn unmasked(first: u8, payload: &[u8]) -> Vec<u8> {
    [&head(first, payload.len()), payload].concat()
}

/// A frame as a client sends it.
fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = head(first, payload.len());
    frame[1] |= 0x80;
    frame.extend(MASK);
    let keys = MASK.iter().cycle();
    frame.extend(payload.iter().zip(keys).map(|(byte, key)| byte ^ key));
    frame
}

/// A close frame as a server sends it.
fn close_frame(code: CloseCode) -> Vec<u8> {
    unmasked(CLOSE, &code.number().to_be_bytes())
}
