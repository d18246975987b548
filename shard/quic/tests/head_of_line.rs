//! Head-of-line blocking: a lost datagram delays its own stream, as in TCP, but no other.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use crate::harness::{Link, World};
use shard_quic::{EndpointSettings, QuicKey, StreamId};

const MESSAGES: usize = 2000;
const MESSAGE_BYTES: usize = 300;

/// Interval between reads on the server.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Poll intervals between two messages.
const POLLS_PER_MESSAGE: usize = 2;

/// One-way delay of the link.
const DELAY: Duration = Duration::from_millis(50);

/// A client's streams, each open on both sides and empty.
fn open(world: &mut World, client: QuicKey, server: QuicKey, count: usize) -> Vec<StreamId> {
    let mut streams = Vec::new();
    while streams.len() < count {
        match world.client.open_stream(client) {
            Some(stream) => {
                world.client.write(client, stream, b"hello").unwrap();
                streams.push(stream);
            }
            // The server allows more once it has seen the first ones.
            None => world.run_for(DELAY),
        }
    }
    world.run_for(4 * DELAY);
    for stream in &streams {
        let taken = world.shards[0].read(server, *stream, &mut [0; 9]);
        assert_eq!(taken.unwrap().bytes, 5);
    }
    streams
}

/// Write-to-read latencies of messages sent round-robin over `streams` streams, with 2% loss.
fn latencies(streams: usize) -> Vec<Duration> {
    let mut world = World::new(1, &EndpointSettings::default());
    let (client, server) = world.established();
    let streams = open(&mut world, client, server, streams);
    let delay_ms = u64::try_from(DELAY.as_millis()).unwrap();
    world.link = Link {
        loss_percent: 2,
        delay_ms: delay_ms..delay_ms + 1,
        ..Link::default()
    };
    let mut sent = Vec::new();
    let (mut latencies, mut arrived) = (Vec::new(), vec![0; streams.len()]);
    let mut buffer = vec![0; 64 * 1024];
    for poll in 0.. {
        if latencies.len() == MESSAGES {
            break;
        }
        if sent.len() < MESSAGES && poll % POLLS_PER_MESSAGE == 0 {
            let stream = streams[sent.len() % streams.len()];
            let written = world.client.write(client, stream, &[7; MESSAGE_BYTES]);
            assert_eq!(written, Ok(MESSAGE_BYTES));
            sent.push(world.now);
        }
        world.run_for(POLL_INTERVAL);
        for (number, stream) in streams.iter().enumerate() {
            let before = arrived[number] / MESSAGE_BYTES;
            let taken = world.shards[0].read(server, *stream, &mut buffer);
            arrived[number] += taken.unwrap().bytes;
            for message in before..arrived[number] / MESSAGE_BYTES {
                let sent = sent[number + message * streams.len()];
                latencies.push(world.now.since(sent));
            }
        }
    }
    latencies
}

/// The latency distribution per mille, in 25 ms buckets.
fn histogram(latencies: &[Duration]) -> Vec<usize> {
    let mut steps = [0; 12];
    for latency in latencies {
        let step = usize::try_from(latency.as_millis() / 25).unwrap();
        steps[step.min(11)] += 1;
    }
    let parts = steps.iter().map(|count| count * 1000 / latencies.len());
    parts.collect()
}

#[test]
fn loss_on_one_stream_does_not_delay_the_others() {
    let [one, eight] = [1, 8].map(latencies);
    println!("from ms  1 stream  8 streams (of a thousand messages)");
    for (step, (one, eight)) in histogram(&one).iter().zip(histogram(&eight)).enumerate() {
        println!("{:7}  {one:8}  {eight:9}", step * 25);
    }
    let late = |latencies: &[Duration]| {
        let late = latencies
            .iter()
            .filter(|it| **it > DELAY + 2 * POLL_INTERVAL);
        late.count() * 100 / latencies.len()
    };
    let (one, eight) = (late(&one), late(&eight));
    assert!(one >= 10, "{one} % are late on one stream");
    assert!(eight * 3 <= one, "{eight} % on eight, {one} % on one");
}

#[test]
fn a_stream_progresses_while_another_awaits_retransmission() {
    let mut world = World::new(2, &EndpointSettings::default());
    let (client, server) = world.established();
    let [first, second] = open(&mut world, client, server, 2)[..] else {
        unreachable!("two were asked for");
    };
    world.client.write(client, first, b"lost").unwrap();
    world.send();
    world.in_flight.clear();
    world.client.write(client, first, b", behind it").unwrap();
    world.client.write(client, second, b"beside it").unwrap();
    world.run_for(Duration::from_millis(6));
    let mut buffer = [0; 99];
    let mut read = |world: &mut World, stream| {
        let taken = world.shards[0].read(server, stream, &mut buffer).unwrap();
        buffer[..taken.bytes].to_vec()
    };
    assert_eq!(read(&mut world, second), b"beside it");
    assert_eq!(read(&mut world, first), b"");
    world.run_for(Duration::from_secs(1));
    assert_eq!(read(&mut world, first), b"lost, behind it");
}
