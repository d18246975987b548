//! Two endpoints on a bad link: everything arrives, in order per stream.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::collections::BTreeMap;

use crate::harness;
use crate::harness::{Link, World};
use shard_quic::{Endpoint, EndpointSettings, Output, QuicKey, StreamId, WriteError};
use wire_message::ShardId;

/// What a client sends on one stream, and what has come back.
struct Exchange {
    bytes: Vec<u8>,
    sent: usize,
    back: Vec<u8>,
    finished: bool,
}

impl Exchange {
    fn send(&mut self, world: &mut World, connection: QuicKey, stream: StreamId) {
        while self.sent < self.bytes.len() {
            match world
                .client
                .write(connection, stream, &self.bytes[self.sent..])
            {
                Ok(bytes) => self.sent += bytes,
                Err(WriteError::Full) => return,
                Err(error) => panic!("{error}"),
            }
        }
        world.client.finish(connection, stream);
    }

    fn receive(&mut self, world: &mut World, connection: QuicKey, stream: StreamId) {
        let mut buffer = [0; 3000];
        while !self.finished {
            let taken = world.client.read(connection, stream, &mut buffer).unwrap();
            self.back.extend_from_slice(&buffer[..taken.bytes]);
            self.finished = taken.finished;
            if taken.bytes < buffer.len() {
                return;
            }
        }
    }
}

/// Opens three streams and sends different data on each.
fn begin(world: &mut World, connection: QuicKey) -> BTreeMap<StreamId, Exchange> {
    let mut exchanges = BTreeMap::new();
    for number in 3..6 {
        let stream = world.client.open_stream(connection).unwrap();
        let length = 1000 + world.random.below(100_000_u64);
        let bytes = (0..length).map(|at| ((at * number) >> 4).to_le_bytes()[0]);
        let mut exchange = Exchange {
            bytes: bytes.collect(),
            sent: 0,
            back: Vec::new(),
            finished: false,
        };
        exchange.send(world, connection, stream);
        exchanges.insert(stream, exchange);
    }
    exchanges
}

/// Moves the connection to shard 1 as soon as there is a stream; true if it did.
fn relocate(world: &mut World, connection: QuicKey) -> bool {
    let mut streams = Vec::new();
    for (_, output) in &world.server_outputs {
        if let Output::Opened { stream, .. } = output {
            streams.push(*stream);
        }
    }
    if streams.is_empty() {
        return false;
    }
    world.server_outputs.clear();
    let detached = world.shards[0].detach(connection, ShardId(1)).unwrap();
    let mut out = Vec::new();
    let arrived = world.shards[1].attach(detached, world.now, &mut out);
    // Data received before the handover is not reported again.
    for stream in streams {
        harness::echo_stream(&mut world.shards[1], arrived, stream);
    }
    world.serve(1, out);
    true
}

/// Echoes several streams over a lossy link, with a shard handover if `moving` is set.
fn exchange(seed: u64, moving: bool) {
    let mut world = World::new(seed, &EndpointSettings::default());
    world.link = Link {
        loss_percent: 8,
        copies_percent: 8,
        delay_ms: 5..60,
    };
    let (client, server) = world.established();
    let mut exchanges = begin(&mut world, client);
    let mut settled = !moving;
    world.run_until(|world| {
        settled = settled || relocate(world, server);
        world.echo();
        for output in std::mem::take(&mut world.client_outputs) {
            if let Output::Writable { stream, .. } = output {
                let exchange = exchanges.get_mut(&stream).unwrap();
                exchange.send(world, client, stream);
            } else if let Output::Readable { stream, .. } = output {
                let exchange = exchanges.get_mut(&stream).unwrap();
                exchange.receive(world, client, stream);
            } else {
                assert!(matches!(output, Output::Delivered { .. }), "{output:?}");
            }
        }
        exchanges.values().all(|exchange| exchange.finished)
    });
    for exchange in exchanges.values() {
        let same = exchange.bytes == exchange.back;
        assert!(same, "bytes differ with seed {seed}");
    }
    let hosted = world.shards.iter().map(Endpoint::connections);
    assert_eq!(
        hosted.collect::<Vec<_>>(),
        [usize::from(!moving), usize::from(moving)]
    );
    // The close is not retransmitted, so the link must not lose it.
    world.link = Link::default();
    // After a handover, both shards learn of the close, and the handle can be reused.
    world.client.close(client, 0, b"", world.now);
    world.run_until(|world| world.shards.iter().all(|shard| shard.connections() == 0));
    world.established();
}

#[test]
fn everything_arrives_in_order_whatever_the_link_does() {
    for seed in 0..20 {
        exchange(seed, false);
    }
}

#[test]
fn a_connection_moves_to_another_shard_and_nothing_is_lost() {
    for seed in 100..120 {
        exchange(seed, true);
    }
}
