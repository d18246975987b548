//! Codec tests: golden packets, property tests and conformance statements.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod connect;
mod golden;
mod header;
mod invariants;
mod lenient;
mod lists;
mod malformed;
mod old;
mod properties;
mod publish;
mod reasons;
mod strategies;
mod text;

use wire_mqtt::{DecodeError, Packet, Side, Version};

const ALL: [Version; 3] = [Version::V31, Version::V311, Version::V5];
const SINCE_311: [Version; 2] = [Version::V311, Version::V5];

/// A packet: a first byte, and a body of less than 128 bytes.
fn packet(first_byte: u8, body: &[&[u8]]) -> Vec<u8> {
    let body = body.concat();
    let size = u8::try_from(body.len()).unwrap();
    assert!(size < 128, "the length takes one byte");
    [&[first_byte, size], &body[..]].concat()
}

/// The decoding error of a packet from a client.
fn from_client(packet: &[u8], version: Version) -> Option<DecodeError> {
    Packet::decode(packet, version, Side::Server).err()
}

/// The decoding error of a packet from a server.
fn from_server(packet: &[u8], version: Version) -> Option<DecodeError> {
    Packet::decode(packet, version, Side::Client).err()
}
