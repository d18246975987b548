//! Clients against a small server on a link that loses datagrams, in simulated time.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[allow(unreachable_pub, reason = "the tests of the binary use it, too")]
mod server;

use std::collections::BTreeMap;
use std::time::Duration;

use loadgen_plan::TransportChoices;
use rustls::ServerConfig;
use shard_uring::{DatagramHeader, Datagrams};
use tempfile::TempDir;

use super::*;
use crate::transport::tests::peer::Identity;
use crate::transport::tests::trusting;
use server::{Heard, QuicServer};

const BROKER: &str = "127.0.0.1:14567";

/// Clients and their server, with what is under way between them.
struct World {
    quic: Quic,
    server: QuicServer,
    now: Instant,
    /// One in so many datagrams is lost; 0 for none.
    loses: u64,
    random: u64,
    /// Datagrams by the time of their arrival: to the server from a socket, or back to it.
    in_flight: BTreeMap<(Instant, u64), (bool, u16, Vec<u8>)>,
    datagrams: u64,
    /// Bytes of the largest datagram to the server.
    largest: usize,
    /// Sockets whose datagrams the server does not get.
    deaf_to: Vec<u16>,
    heard: Vec<Heard>,
    told: Vec<(ClientNumber, PendingEvents)>,
}

impl World {
    fn new(choices: TransportChoices, server: &ServerConfig) -> Self {
        let choices = TransportChoices {
            quic: Some(true),
            ..choices
        };
        let target = Target {
            brokers: vec![BROKER.parse().unwrap()],
            names: vec!["localhost".to_owned()],
            transport: choices.decide().unwrap(),
            ..Target::default()
        };
        Self {
            quic: Quic::new(&target, 3, crate::clock::start()).unwrap(),
            server: QuicServer::new(server),
            now: Instant::from_secs(1),
            loses: 0,
            random: 1,
            in_flight: BTreeMap::new(),
            datagrams: 0,
            largest: 0,
            deaf_to: Vec::new(),
            heard: Vec::new(),
            told: Vec::new(),
        }
    }

    fn system_now(&self) -> SystemInstant {
        self.quic.start + self.now.since(Instant::ZERO)
    }

    /// The address under which the server sees a socket.
    fn address(socket: u16) -> SocketAddr {
        ([127, 0, 0, 1], 5000 + socket).into()
    }

    fn send(&mut self, to_server: bool, socket: u16, bytes: &[u8]) {
        // xorshift
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        if self.loses == 0 || !(self.random >> 20).is_multiple_of(self.loses) {
            self.datagrams += 1;
            let delay = Duration::from_micros(5000 + (self.random >> 40) % 2000);
            let key = (self.now + delay, self.datagrams);
            self.in_flight
                .insert(key, (to_server, socket, bytes.to_vec()));
        }
    }

    /// Sends all that both sides have to say.
    fn flush(&mut self) {
        let mut buffer = Vec::new();
        while let Some(socket) = self.quic.next_socket() {
            buffer.clear();
            if let Some(header) = self.quic.transmit(4, self.now, &mut buffer) {
                let size = header.segment_bytes.map_or(buffer.len(), usize::from);
                self.largest = self.largest.max(size.min(buffer.len()));
                for datagram in buffer.clone().chunks(size) {
                    self.send(true, socket, datagram);
                }
            }
        }
        loop {
            buffer.clear();
            let Some(transmit) = self.server.transmit(self.system_now(), &mut buffer) else {
                break;
            };
            let socket = transmit.destination.port() - 5000;
            self.send(false, socket, &buffer.clone());
        }
    }

    /// Goes on to when something happens next; lets that happen.
    fn step(&mut self) {
        self.flush();
        let start = self.quic.start;
        let theirs = self.server.next_timeout();
        let theirs = theirs.map(|at| Instant::ZERO + at.duration_since(start));
        let arrival = self.in_flight.first_key_value().map(|((at, _), _)| *at);
        let next = [arrival, theirs, self.quic.next_timeout()];
        let next = next.into_iter().flatten().min();
        let next = next.unwrap_or(self.now + Duration::from_millis(1));
        self.now = self.now.max(next + Duration::from_micros(1));
        while let Some(entry) = self.in_flight.first_entry()
            && entry.key().0 <= self.now
        {
            let (to_server, socket, bytes) = entry.remove();
            if !to_server {
                let header = DatagramHeader {
                    peer: BROKER.parse().unwrap(),
                    local: None,
                    ecn: 0,
                    segment_bytes: None,
                };
                let bytes = &bytes;
                let datagrams = Datagrams { header, bytes };
                self.quic.receive(socket, &datagrams, self.now);
            } else if !self.deaf_to.contains(&socket) {
                let now = self.system_now();
                let heard = self.server.receive(Self::address(socket), &bytes, now);
                self.heard.extend(heard);
            }
        }
        self.heard
            .extend(self.server.handle_timeout(self.system_now()));
        self.quic.handle_timeout(self.now);
        for _ in 0..self.quic.pending_events() {
            self.told.extend(self.quic.next_events());
        }
    }

    /// Connects a client from a socket; why not, if not.
    fn connect(&mut self, client: u32, socket: u16) -> Result<(), String> {
        let client = ClientNumber(client);
        let broker = BROKER.parse().unwrap();
        self.quic.open(client, broker, socket, self.now)?;
        loop {
            self.step();
            for (whose, pending_events) in core::mem::take(&mut self.told) {
                assert_eq!(whose, client);
                if let Some(reason) = pending_events.lost {
                    self.quic.end(client, 0, self.now);
                    return Err(reason.into());
                }
                if pending_events.opened {
                    return Ok(());
                }
            }
        }
    }

    /// Full and resumed handshakes since the last time.
    fn handshakes(&mut self) -> (u64, u64) {
        let mut tally = Tally::default();
        self.quic.fill(&mut tally);
        let of = &tally.connections;
        assert_eq!(tally.handshake.len(), of.tls_full + of.tls_resumed);
        (of.tls_full, of.tls_resumed)
    }
}

#[test]
fn packets_pass_in_both_directions_whatever_the_link_loses() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    // More than a window, so that some of it has to wait.
    let large = (0..3_000_000_u32).map(|at| (at / 3).to_le_bytes()[0]);
    let large = large.collect::<Vec<_>>();
    for loses in [0, 20] {
        let mut world = World::new(trusting(&identity), &identity.serve(None));
        world.loses = loses;
        world.connect(2, 1).unwrap();
        let client = ClientNumber(2);
        world.quic.write(client, &large);
        assert!(world.quic.unsent(client) > 0);
        let (mut arrived, mut back) = (Vec::new(), Vec::new());
        while back.len() < large.len() {
            world.step();
            for heard in core::mem::take(&mut world.heard) {
                if let Heard::Bytes(connection, bytes) = heard {
                    world.server.send(connection, &bytes);
                    arrived.extend(bytes);
                }
            }
            let mut buffer = vec![0; 10_000];
            while let Reading::Bytes(bytes @ 1..) = world.quic.read(client, &mut buffer) {
                back.extend_from_slice(&buffer[..bytes]);
            }
        }
        assert!(arrived == large && back == large, "with loss {loses}");
        assert_eq!(world.quic.unsent(client), 0);
    }
}

#[test]
fn larger_datagrams_are_tried_if_they_are_wanted() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    for (quic_datagram, largest) in [(None, 1200), (Some(1400), 1400)] {
        let choices = TransportChoices {
            quic_datagram,
            ..trusting(&identity)
        };
        let mut world = World::new(choices, &identity.serve(None));
        world.connect(2, 1).unwrap();
        for _ in 0..100 {
            world.step();
        }
        assert_eq!(world.largest, largest);
    }
}

#[test]
fn a_client_resumes_its_own_session_and_nobody_elses() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    for resumption in [true, false] {
        let choices = TransportChoices {
            tls_resumption: Some(resumption),
            ..trusting(&identity)
        };
        let mut world = World::new(choices, &identity.serve(None));
        world.connect(0, 0).unwrap();
        // Tickets come behind the handshake.
        for _ in 0..10 {
            world.step();
        }
        world.quic.end(ClientNumber(0), 0, world.now);
        world.connect(1, 0).unwrap();
        assert_eq!(world.handshakes(), (2, 0));
        world.connect(0, 0).unwrap();
        let again = if resumption { (0, 1) } else { (1, 0) };
        assert_eq!(world.handshakes(), again);
    }
}

#[test]
fn whoever_is_not_trusted_or_known_gets_a_sentence() {
    let folder = TempDir::new().unwrap();
    let [identity, other] = ["localhost", "device"].map(|name| Identity::new(folder.path(), name));
    let refusal = |choices, server: &ServerConfig| {
        let mut world = World::new(choices, server);
        let result = world.connect(0, 0);
        // A client may speak before the broker has looked at its certificate.
        result.err().or_else(|| {
            (0..20).for_each(|_| world.step());
            let (_, pending_events) = world.told.pop()?;
            pending_events.lost.map(String::from)
        })
    };
    let reason = "QUIC: the broker's certificate is not trusted: name its authority with --cafile";
    let refused = refusal(trusting(&other), &identity.serve(None));
    assert_eq!(refused.as_deref(), Some(reason));
    let server = identity.serve(Some(&other));
    let reason = "QUIC: the broker wants a certificate: use --cert and --key";
    let refused = refusal(trusting(&identity), &server);
    assert_eq!(refused.as_deref(), Some(reason));
    let shown = TransportChoices {
        cert: Some(other.certificate.clone()),
        key: Some(other.key),
        ..trusting(&identity)
    };
    assert_eq!(refusal(shown, &server), None);
}

#[test]
fn nobody_waits_for_ever_for_a_broker_that_is_not_there() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let mut world = World::new(trusting(&identity), &identity.serve(None));
    world.deaf_to = vec![0];
    let began = world.now;
    let reason = "QUIC handshake: no answer".to_owned();
    assert_eq!(world.connect(0, 0), Err(reason));
    assert!(world.now.since(began) < QUIC_SILENCE_MAX + Duration::from_secs(1));
}

#[test]
fn who_answers_others_is_waited_for_longer() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let mut world = World::new(trusting(&identity), &identity.serve(None));
    let (waiting, talking) = (ClientNumber(0), ClientNumber(1));
    world.connect(talking.0, 1).unwrap();
    world.deaf_to = vec![0];
    let broker = BROKER.parse().unwrap();
    world.quic.open(waiting, broker, 0, world.now).unwrap();
    let began = world.now;
    let pending_events = loop {
        world.step();
        let told = core::mem::take(&mut world.told).into_iter();
        if let Some((_, pending_events)) = told.into_iter().find(|(whose, _)| *whose == waiting) {
            break pending_events;
        }
        world.quic.write(talking, b"hello");
        if world.now.since(began) > 2 * QUIC_SILENCE_MAX {
            world.deaf_to.clear();
        }
    };
    assert!(pending_events.opened, "{pending_events:?}");
}

#[test]
fn nothing_is_left_of_a_connection_after_goodbye() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let mut world = World::new(trusting(&identity), &identity.serve(None));
    let client = ClientNumber(1);
    for broker_closes in [true, false] {
        world.connect(client.0, 0).unwrap();
        world.quic.write(client, b"bye");
        world.quic.close(client, world.now);
        let mut reason = None;
        while reason.is_none() {
            world.step();
            for heard in core::mem::take(&mut world.heard) {
                if let Heard::Over(connection) = heard
                    && broker_closes
                {
                    let now = world.system_now();
                    world.server.close(connection, now);
                }
            }
            let told = core::mem::take(&mut world.told);
            reason = told
                .into_iter()
                .find_map(|(_, pending_events)| pending_events.lost);
        }
        assert_eq!(
            reason.as_deref() == Some("not closed by the broker"),
            !broker_closes
        );
        world.quic.end(client, 0, world.now);
        let is_there = |world: &World| world.quic.connections.iter().any(Option::is_some);
        let began = world.now;
        while is_there(&world) && world.now.since(began) < Duration::from_secs(10) {
            world.step();
        }
        assert!(world.quic.connections.iter().all(Option::is_none));
        assert_eq!(world.quic.endpoint.open_connections(), 0);
    }
}

/// A PUBLISH of MQTT 5.0 with a stamp of 16 bytes and four more.
fn message(sequence: u32) -> Vec<u8> {
    let mut packet = vec![0x30, 24, 0, 1, b't', 0, 0, 0, 7, 0, 0];
    packet.extend(sequence.to_le_bytes());
    packet.resize(26, 0);
    packet
}

const GOODBYE: &[u8] = &[0xe0, 0];

#[test]
fn messages_take_several_streams_each_of_which_keeps_its_order() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let choices = TransportChoices {
        quic_streams: Some(4),
        ..trusting(&identity)
    };
    for loses in [0, 20] {
        let mut world = World::new(choices.clone(), &identity.serve(None));
        world.loses = loses;
        world.connect(0, 0).unwrap();
        let client = ClientNumber(0);
        for sequence in 0..5000 {
            world.quic.write(client, &message(sequence));
        }
        let (mut back, mut buffer) = (Vec::new(), vec![0; 10_000]);
        while back.len() < 5000 * 26 {
            world.step();
            while let Reading::Bytes(bytes @ 1..) = world.quic.read(client, &mut buffer) {
                back.extend_from_slice(&buffer[..bytes]);
            }
        }
        let sequences = back.chunks(26).map(|packet| {
            let sequence = u32::from_le_bytes(packet[11..15].try_into().unwrap());
            assert_eq!(packet, message(sequence));
            sequence
        });
        let sequences = sequences.collect::<Vec<_>>();
        assert!(!sequences.is_sorted(), "one stream overtakes another");
        for stream in 0..4 {
            let own = sequences.iter().copied().filter(|it| it % 4 == stream);
            assert!(own.eq((stream..5000).step_by(4)), "with loss {loses}");
        }
        assert!(
            matches!(world.heard[..], [Heard::Opened(_)]),
            "the first stream had nothing"
        );
        // All streams are read to their ends before the broker hears that this was all.
        world.quic.write(client, GOODBYE);
        world.quic.close(client, world.now);
        while !world.heard.iter().any(|it| matches!(it, Heard::Over(_))) {
            world.step();
            world.quic.read(client, &mut buffer);
        }
        let [_, Heard::Bytes(_, last), Heard::Over(_)] = &world.heard[..] else {
            unreachable!("{:?}", world.heard);
        };
        assert_eq!(last, GOODBYE);
    }
}

#[test]
fn a_broker_that_allows_too_few_streams_is_given_up() {
    let folder = TempDir::new().unwrap();
    let identity = Identity::new(folder.path(), "localhost");
    let choices = TransportChoices {
        quic_streams: Some(40),
        ..trusting(&identity)
    };
    let mut world = World::new(choices, &identity.serve(None));
    world.connect(0, 0).unwrap();
    for sequence in 0..40 {
        world.quic.write(ClientNumber(0), &message(sequence));
    }
    let reason = loop {
        world.step();
        let told = core::mem::take(&mut world.told);
        if let Some(reason) = told
            .into_iter()
            .find_map(|(_, pending_events)| pending_events.lost)
        {
            break reason;
        }
    };
    let expected = "the broker allows fewer streams than --quic-streams says";
    assert_eq!(&*reason, expected);
}
