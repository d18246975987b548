//! Measures the server's QUIC work per relayed message: receiving and reading from the publisher,
//! writing and sending to the subscriber, and all acknowledgements.
//!
//! An external tool such as `perf gate` counts the work in the functions whose names start with
//! `counted_`. The program prints the number of messages delivered and of datagrams used.
//!
//! ```sh
//! cargo run --release -p shard-quic --example quic_cost -- --batch 20 --messages 20000
//! ```
//!
//! | option | default | |
//! | --- | --- | --- |
//! | `--messages N` | 20000 | messages published |
//! | `--batch N` | 20 | of them that a publisher sends at once |
#![allow(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a program that ends if it cannot go on"
)]

#[path = "../tests/harness/lib.rs"]
mod harness;

use std::time::Duration;

use harness::{Packet, SERVER, World};
use shard_quic::{Endpoint, EndpointSettings, Output, QuicKey, StreamId};
use shard_uring::{DatagramHeader, Datagrams};
use wire_message::Instant;

/// A PUBLISH of 256 bytes with its topic.
const MESSAGE_BYTES: usize = 278;

/// One-way delay between client and server.
const TRIP: Duration = Duration::from_micros(50);

fn main() {
    let (mut messages, mut batch) = (20_000, 20);
    let mut arguments = std::env::args().skip(1);
    while let Some(name) = arguments.next() {
        let value: usize = arguments.next().unwrap().parse().unwrap();
        match name.as_str() {
            "--messages" => messages = value,
            "--batch" => batch = value.max(1),
            _ => unreachable!("the options stand in the head of the bench"),
        }
    }
    let mut relay = Relay::new();
    // Warm up the congestion windows and buffers.
    relay.run(2_000, batch);
    let before = relay.datagrams;
    relay.run(messages, batch);
    let [came, went] = [0, 1].map(|way| relay.datagrams[way] - before[way]);
    println!("{messages} messages, {came} datagrams came and {went} went");
}

/// The keys of both ends of a connection, and its stream.
struct ConnectionPair {
    client: QuicKey,
    server: QuicKey,
    stream: StreamId,
}

struct Relay {
    world: World,
    publisher: ConnectionPair,
    subscriber: ConnectionPair,
    outputs: Vec<Output>,
    /// Datagrams received and sent by the server.
    datagrams: [usize; 2],
}

impl Relay {
    fn new() -> Self {
        let mut world = World::new(1, &EndpointSettings::default());
        let [publisher, subscriber] = [(); 2].map(|()| {
            let (client, server) = world.established();
            let stream = world.client.open_stream(client).unwrap();
            world.client.write(client, stream, &[7; 60]).unwrap();
            world.run_for(Duration::from_secs(1));
            let taken = world.shards[0].read(server, stream, &mut [0; 100]);
            assert_eq!(taken.unwrap().bytes, 60);
            ConnectionPair {
                client,
                server,
                stream,
            }
        });
        Self {
            world,
            publisher,
            subscriber,
            outputs: Vec::with_capacity(1_000),
            datagrams: [0; 2],
        }
    }

    /// Publishes `messages` messages in batches, and delivers each batch before the next.
    fn run(&mut self, messages: usize, batch: usize) {
        let (mut left, mut buffer) = (messages, vec![0; 64 * 1024]);
        let payload = vec![7; batch * MESSAGE_BYTES];
        while left > 0 {
            let bytes = batch.min(left) * MESSAGE_BYTES;
            left -= batch.min(left);
            let ConnectionPair { client, stream, .. } = self.publisher;
            let (mut written, mut delivered) = (0, 0);
            while delivered < bytes {
                written += self
                    .world
                    .client
                    .write(client, stream, &payload[written..bytes])
                    .unwrap_or_default();
                self.turn(&mut buffer);
                let ConnectionPair { client, stream, .. } = self.subscriber;
                let taken = self.world.client.read(client, stream, &mut buffer);
                delivered += taken.unwrap().bytes;
            }
        }
    }

    /// Transfers datagrams from the clients to the server, then back.
    fn turn(&mut self, buffer: &mut [u8]) {
        let mut sent = Vec::with_capacity(1 << 16);
        self.world.now = self.world.now + TRIP;
        let now = self.world.now;
        while let Some(header) = self.world.client.transmit(64, now, &mut sent) {
            let packet = packet(self.world.client_address, SERVER, header, &sent);
            self.datagrams[0] += datagrams(&packet).iter().count();
            let shard = &mut self.world.shards[0];
            counted_receive(shard, &datagrams(&packet), now, &mut self.outputs);
        }
        let (from, to) = (&self.publisher, &self.subscriber);
        let shard = &mut self.world.shards[0];
        counted_pass_on(shard, from, to, buffer);
        self.outputs.clear();
        self.world.now = now + TRIP;
        let now = self.world.now;
        while let Some(header) = counted_transmit(&mut self.world.shards[0], now, &mut sent) {
            let packet = packet(SERVER, self.world.client_address, header, &sent);
            self.datagrams[1] += datagrams(&packet).iter().count();
            let client = &mut self.world.client;
            client.handle_datagrams(&datagrams(&packet), now, &mut self.outputs);
        }
        self.world.client.handle_timeout(now, &mut self.outputs);
        self.outputs.clear();
    }
}

/// Converts a send into a received packet, coalesced as by GRO.
fn packet(
    from: std::net::SocketAddr,
    to: std::net::SocketAddr,
    header: DatagramHeader,
    bytes: &[u8],
) -> Packet {
    Packet {
        to_server: to == SERVER,
        header: DatagramHeader {
            peer: from,
            local: Some(to.ip()),
            ..header
        },
        bytes: bytes.to_vec(),
    }
}

fn datagrams(packet: &Packet) -> Datagrams<'_> {
    Datagrams {
        header: packet.header,
        bytes: &packet.bytes,
    }
}

#[inline(never)]
fn counted_receive(
    server: &mut Endpoint,
    datagrams: &Datagrams<'_>,
    now: Instant,
    out: &mut Vec<Output>,
) {
    server.handle_datagrams(datagrams, now, out);
}

/// Reads what the publisher's stream has, and writes it to the subscriber's.
#[inline(never)]
fn counted_pass_on(
    server: &mut Endpoint,
    from: &ConnectionPair,
    to: &ConnectionPair,
    buffer: &mut [u8],
) {
    let taken = server.read(from.server, from.stream, buffer).unwrap();
    if taken.bytes > 0 {
        let written = server.write(to.server, to.stream, &buffer[..taken.bytes]);
        assert_eq!(written, Ok(taken.bytes), "its window is wider than a batch");
    }
}

#[inline(never)]
fn counted_transmit(
    server: &mut Endpoint,
    now: Instant,
    buffer: &mut Vec<u8>,
) -> Option<DatagramHeader> {
    server.handle_timeout(now, &mut Vec::new());
    server.transmit(64, now, buffer)
}
