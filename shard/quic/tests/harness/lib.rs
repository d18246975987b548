//! A multi-shard server and a client in one thread, with a simulated clock and link.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::disallowed_methods, reason = "the clocks need a start")]
#![allow(dead_code, unreachable_pub, reason = "each test file uses a part")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use scripts_golden::Random;
use shard_quic::{
    Endpoint, EndpointIdentity, EndpointSettings, Output, QuicClient, QuicKey, StreamId,
};
use shard_uring::{DatagramHeader, Datagrams};
use wire_message::{Instant, ShardId};

pub const NAME: &str = "broker.example";

/// Matching TLS configurations for the server and the client.
pub struct Trust {
    pub server: rustls::ServerConfig,
    pub client: rustls::ClientConfig,
}

#[expect(deprecated, reason = "tests need no post-quantum key exchange")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub static TRUST: LazyLock<Trust> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(vec![NAME.to_owned()]).unwrap();
    let certificate: CertificateDer<'static> = made.cert.der().clone();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    Trust {
        server: rustls::ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap(),
        client: rustls::ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth(),
    }
});

/// Loss, duplication and delay of the simulated link.
#[derive(Clone, Debug)]
pub struct Link {
    pub loss_percent: u64,
    pub copies_percent: u64,
    pub delay_ms: Range<u64>,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            loss_percent: 0,
            copies_percent: 0,
            delay_ms: 5..6,
        }
    }
}

pub struct Packet {
    pub to_server: bool,
    pub header: DatagramHeader,
    pub bytes: Vec<u8>,
}

pub struct World {
    pub now: Instant,
    pub shards: Vec<Endpoint>,
    pub client: Endpoint,
    pub client_address: SocketAddr,
    pub link: Link,
    pub random: Random,
    /// Unconsumed outputs of the server's shards.
    pub server_outputs: Vec<(ShardId, Output)>,
    /// Unconsumed outputs of the client.
    pub client_outputs: Vec<Output>,
    pub in_flight: BTreeMap<(Instant, u64), Packet>,
    /// Resource usage of the server's endpoints.
    pub usage: Usage,
    sent: u64,
}

/// Memory and CPU usage.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Bytes allocated and not freed.
    pub bytes: i64,
    /// Thread CPU time.
    pub time: Duration,
}

/// Runs `act` and adds its cost to `usage`.
fn metered<T>(usage: &mut Usage, act: impl FnOnce() -> T) -> T {
    let clock = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
    let (start, mut result) = (clock(), None);
    let used = allocation_counter::measure(|| result = Some(act()));
    usage.time += clock().saturating_sub(start);
    usage.bytes += used.bytes_current;
    result.unwrap()
}

pub const SERVER: SocketAddr = SocketAddr::new(
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)),
    14567,
);

static START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);

/// The identity of an endpoint; `seed` is what changes with a restart.
pub fn identity(shard: u8, seed: u8) -> EndpointIdentity {
    EndpointIdentity {
        shard: ShardId(shard),
        clock_start: *START,
        seed: [seed; 32],
        reset_secret: [7; 32],
        routing: shard_quic::Routing {
            shards: 3,
            ..shard_quic::Routing::default()
        },
    }
}

/// One endpoint of a listener.
pub fn endpoint(settings: EndpointSettings, shard: u8, seed: u8, serves: bool) -> Endpoint {
    let identity = identity(shard, seed);
    let tls = serves.then_some(&TRUST.server);
    Endpoint::new(settings, &identity, tls, Instant::ZERO).unwrap()
}

impl World {
    pub fn new(seed: u64, settings: &EndpointSettings) -> Self {
        // Windows large enough that the server's echo never blocks.
        let client = EndpointSettings {
            stream_window_bytes: 1 << 20,
            connection_window_bytes: 1 << 24,
            ..EndpointSettings::default()
        };
        Self {
            now: Instant::from_secs(1),
            shards: (0..2)
                .map(|shard| endpoint(settings.clone(), shard, 1, true))
                .collect(),
            client: endpoint(client, 0, 2, false),
            client_address: ([10, 0, 0, 2], 40_000).into(),
            link: Link::default(),
            random: Random::new(seed),
            server_outputs: Vec::new(),
            client_outputs: Vec::new(),
            in_flight: BTreeMap::new(),
            usage: Usage::default(),
            sent: 0,
        }
    }

    pub fn connect(&mut self) -> QuicKey {
        let client = QuicClient::new(&TRUST.client).unwrap();
        self.client
            .connect(&client, SERVER, NAME, self.now)
            .unwrap()
    }

    /// Connects and returns both sides' keys.
    pub fn established(&mut self) -> (QuicKey, QuicKey) {
        let client = self.connect();
        let server = self.accepted_connection();
        self.run_until(|world| {
            let done = |output: &Output| matches!(output, Output::Established { .. });
            world.client_outputs.iter().any(done)
        });
        self.client_outputs.clear();
        (client, server)
    }

    /// Runs until shard 0 has a connection.
    pub fn accepted_connection(&mut self) -> QuicKey {
        let mut found = None;
        self.run_until(|world| {
            for (shard, output) in world.server_outputs.drain(..) {
                if let Output::Established { connection, .. } = output {
                    assert_eq!(shard, ShardId(0));
                    found = Some(connection);
                }
            }
            found.is_some()
        });
        found.unwrap()
    }

    /// Runs the simulation until `done` returns `true`.
    ///
    /// # Panics
    ///
    /// If it runs out of events first, or after a simulated hour.
    pub fn run_until(&mut self, mut done: impl FnMut(&mut Self) -> bool) {
        let end = self.now + Duration::from_hours(1);
        loop {
            self.send();
            if done(self) {
                self.send();
                return;
            }
            assert!(self.step(end), "nothing happens any more at {:?}", self.now);
        }
    }

    /// Runs the simulation for `duration`.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.send();
        while self.step(end) {
            self.send();
        }
        self.now = end;
    }

    /// Advances to the next timer or packet; `false` if none is due by `end`.
    fn step(&mut self, end: Instant) -> bool {
        let arrival = self.in_flight.keys().next().map(|(at, _)| *at);
        let shards = self.shards.iter().chain([&self.client]);
        let timers = shards.filter_map(Endpoint::next_timeout);
        let Some(next) = timers.chain(arrival).min().filter(|at| *at <= end) else {
            return false;
        };
        self.now = self.now.max(next);
        for shard in 0..self.shards.len() {
            let mut out = Vec::with_capacity(1000);
            let (endpoint, now) = (&mut self.shards[shard], self.now);
            metered(&mut self.usage, || {
                endpoint.handle_timeout(now, &mut out);
            });
            self.serve(shard, out);
        }
        self.client
            .handle_timeout(self.now, &mut self.client_outputs);
        while let Some(first) = self.in_flight.first_entry()
            && first.key().0 <= self.now
        {
            let packet = first.remove();
            self.arrive(&packet);
        }
        true
    }

    pub fn arrive(&mut self, packet: &Packet) {
        let datagrams = Datagrams {
            header: packet.header,
            bytes: &packet.bytes,
        };
        if packet.to_server {
            let mut out = Vec::with_capacity(1000);
            let (endpoint, now) = (&mut self.shards[0], self.now);
            metered(&mut self.usage, || {
                endpoint.handle_datagrams(&datagrams, now, &mut out);
                while endpoint.has_incoming() {
                    endpoint.accept_next(now, &mut out);
                }
            });
            self.serve(0, out);
        } else if packet.header.local == Some(self.client_address.ip()) {
            self.client
                .handle_datagrams(&datagrams, self.now, &mut self.client_outputs);
        }
    }

    /// Records a shard's outputs, and delivers its messages to other shards.
    pub fn serve(&mut self, shard: usize, out: Vec<Output>) {
        let from = ShardId(u8::try_from(shard).unwrap());
        for output in out {
            if let Output::Forward { shard, message } = output {
                let mut out = Vec::new();
                self.shards[shard.index()].handle_message(from, message, &mut out);
                self.serve(shard.index(), out);
            } else {
                self.server_outputs.push((from, output));
            }
        }
    }

    /// Puts all outgoing datagrams on the link.
    pub fn send(&mut self) {
        let mut buffer = Vec::with_capacity(1 << 16);
        for index in 0..self.shards.len() {
            while let Some(header) = metered(&mut self.usage, || {
                self.shards[index].transmit(64, self.now, &mut buffer)
            }) {
                let back = DatagramHeader {
                    peer: SERVER,
                    local: Some(header.peer.ip()),
                    ..header
                };
                self.enqueue(false, back, &buffer);
            }
        }
        while let Some(header) = self.client.transmit(64, self.now, &mut buffer) {
            let there = DatagramHeader {
                peer: self.client_address,
                local: Some(SERVER.ip()),
                ..header
            };
            self.enqueue(true, there, &buffer);
        }
    }

    fn enqueue(&mut self, to_server: bool, header: DatagramHeader, bytes: &[u8]) {
        let whole = Datagrams { header, bytes };
        let header = DatagramHeader {
            segment_bytes: None,
            ..header
        };
        for datagram in whole.iter() {
            if self.random.below(100) < self.link.loss_percent {
                continue;
            }
            let copies = 1 + u64::from(self.random.below(100) < self.link.copies_percent);
            for _ in 0..copies {
                let Range { start, end } = self.link.delay_ms;
                let delay = Duration::from_millis(start + self.random.below(end - start));
                self.sent += 1;
                let packet = Packet {
                    to_server,
                    header,
                    bytes: datagram.to_vec(),
                };
                self.in_flight.insert((self.now + delay, self.sent), packet);
            }
        }
    }

    /// Echoes the readable streams of all shards.
    pub fn echo(&mut self) {
        for (shard, output) in std::mem::take(&mut self.server_outputs) {
            let endpoint = &mut self.shards[shard.index()];
            if let Output::Opened {
                connection, stream, ..
            }
            | Output::Readable {
                connection, stream, ..
            } = output
            {
                metered(&mut self.usage, || {
                    echo_stream(endpoint, connection, stream);
                });
            }
        }
    }
}

/// Sends back what has arrived on a stream; its window is larger than what tests send.
pub fn echo_stream(endpoint: &mut Endpoint, connection: QuicKey, stream: StreamId) {
    let mut buffer = [0; 5000];
    while let Ok(taken) = endpoint.read(connection, stream, &mut buffer) {
        let bytes = &buffer[..taken.bytes];
        if !bytes.is_empty() {
            assert_eq!(endpoint.write(connection, stream, bytes), Ok(bytes.len()));
        }
        if taken.finished {
            endpoint.finish(connection, stream);
        }
        if taken.bytes < buffer.len() {
            return;
        }
    }
}
