//! One listener's part of one shard.

mod accept;
mod connect;
mod home;
mod receive;
mod streams;
mod transmit;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn_proto::{
    AckFrequencyConfig, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, ServerConfig,
    TransportConfig,
};
use quinn_proto::{ConnectionIdGenerator, Incoming, ValidationTokenConfig, VarInt};
use shard_table::{Slab, Wheel};
use shard_uring::DatagramHeader;
use wire_message::{Instant, Map, Seed, ShardId};

use crate::clock::{Clock, TokenTime};
use crate::congestion::Windows;
use crate::connection::{Connection, OfQuic, Origin, QuicKey};
use crate::connection_id::{Generator, SteeringKey};
use crate::limits::{
    HELLO_BYTES_MAX, HELLOS_BYTES_MAX, PACKETS_PER_ACKNOWLEDGEMENT, RECEIVED_BYTES_MAX,
    RESET_INTERVAL, RETRY_TOKEN_TIME, STREAMS_AT_FIRST, TIMERS_PER_CALL_MAX,
};
use crate::tls::version::{VERSION_1, VERSION_2};
use crate::tls::{RandomBytes, ServerTls, reset_key, token_key};
use crate::{EndpointCounts, EndpointIdentity, EndpointSettings, Output};

pub use connect::{ConnectError, QuicClient};
pub use home::EndpointMessage;
pub use streams::{ReadError, Taken, WriteError};

use accept::Door;
use home::Home;

/// The TLS configuration has no TLS 1.3 with AES-128-GCM, which QUIC needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("QUIC needs TLS 1.3 with the suite TLS_AES_128_GCM_SHA256")]
pub struct UnsuitableTls;

/// Connections that one shard accepts or houses for one listener.
pub struct Endpoint {
    shard: ShardId,
    settings: EndpointSettings,
    /// Accepts connections, and tells whose a datagram is.
    router: quinn_proto::Endpoint,
    /// What `router` goes by with first packets; `None`: nobody connects to it.
    door: Option<Door>,
    /// Where the connections live that were accepted here, by their number in `router`.
    homes: Vec<Home>,
    connections: Slab<Connection, OfQuic>,
    /// Connections accepted elsewhere that live here.
    arrived: Map<Origin, QuicKey>,
    timers: Wheel,
    /// Connections that may have something to send, each once.
    sending: VecDeque<QuicKey>,
    /// First packets of clients whose handshakes have not begun.
    hellos: VecDeque<Incoming>,
    /// Answers that belong to no connection.
    replies: VecDeque<(DatagramHeader, Vec<u8>)>,
    handshakes: usize,
    takes_clients: bool,
    is_leaving: bool,
    transport: Arc<TransportConfig>,
    token_time: TokenTime,
    token_seed: [u8; 32],
    clock: Clock,
    counts: EndpointCounts,
}

impl Endpoint {
    /// An endpoint without connections that has come to `now`. With `tls` it accepts clients; of that
    /// configuration certificates and rules count, and the protocol is `mqtt` whatever it says.
    ///
    /// # Errors
    ///
    /// [`UnsuitableTls`].
    ///
    /// # Panics
    ///
    /// Never: peers may be allowed datagrams of any size.
    pub fn new(
        settings: EndpointSettings,
        identity: &EndpointIdentity,
        tls: Option<&rustls::ServerConfig>,
        now: Instant,
    ) -> Result<Self, UnsuitableTls> {
        let shard = identity.shard;
        let seed = identity.seed;
        let mut router_seed = [0; 32];
        RandomBytes::new(&seed, &[b'r', shard.0]).fill(&mut router_seed);
        let mut config = EndpointConfig::new(reset_key(&identity.reset_secret));
        config
            .max_udp_payload_size(RECEIVED_BYTES_MAX)
            .expect("peers may be allowed any size")
            .supported_versions(vec![VERSION_1, VERSION_2])
            .min_reset_interval(RESET_INTERVAL)
            .rng_seed(Some(router_seed))
            .cid_generator(move || -> Box<dyn ConnectionIdGenerator> {
                Box::new(Generator {
                    shard,
                    key: SteeringKey::new(&seed),
                    random: RandomBytes::new(&seed, &[b'i', shard.0]),
                })
            });
        let transport = Arc::new(transport(&settings));
        let mut endpoint = Self {
            shard,
            settings,
            router: quinn_proto::Endpoint::new(Arc::new(config), None, true, None),
            door: None,
            homes: Vec::new(),
            connections: Slab::new(),
            arrived: Map::with_hasher(Seed::default()),
            timers: Wheel::new(now),
            sending: VecDeque::new(),
            hellos: VecDeque::new(),
            replies: VecDeque::new(),
            handshakes: 0,
            takes_clients: true,
            is_leaving: false,
            transport,
            token_time: TokenTime::default(),
            token_seed: identity.seed,
            clock: Clock::new(identity.clock_start),
            counts: EndpointCounts::default(),
        };
        if let Some(tls) = tls {
            endpoint.replace_tls(tls)?;
        }
        Ok(endpoint)
    }

    /// Uses other certificates and rules for the clients that come from now on.
    ///
    /// # Errors
    ///
    /// [`UnsuitableTls`]; the endpoint goes on with what it had.
    pub fn replace_tls(&mut self, tls: &rustls::ServerConfig) -> Result<(), UnsuitableTls> {
        let tls = ServerTls::new(tls, self.settings.early_data)?;
        let mut config = ServerConfig::new(Arc::new(tls), token_key(&self.token_seed));
        let mut tokens = ValidationTokenConfig::default();
        // Retry proves an address when it must be proved; clients get no tokens for later.
        tokens.sent(0);
        config
            .transport_config(Arc::clone(&self.transport))
            .migration(self.settings.migration)
            .incoming_buffer_size(HELLO_BYTES_MAX)
            .incoming_buffer_size_total(HELLOS_BYTES_MAX)
            .retry_token_lifetime(RETRY_TOKEN_TIME)
            .validation_token_config(tokens)
            .time_source(Arc::new(self.token_time.clone()));
        self.door = Some(Door::new(config));
        self.mind_door();
        Ok(())
    }

    /// Follows other settings: those of handshakes at once, the others with connections that come from now on.
    ///
    /// # Errors
    ///
    /// As with [`Self::replace_tls`].
    pub fn retune(
        &mut self,
        settings: EndpointSettings,
        tls: &rustls::ServerConfig,
    ) -> Result<(), UnsuitableTls> {
        self.transport = Arc::new(transport(&settings));
        self.settings = settings;
        self.replace_tls(tls)
    }

    /// Whether clients that come from now on are taken, as they are at first, or refused.
    pub const fn take_clients(&mut self, yes: bool) {
        self.takes_clients = yes;
    }

    /// The process is about to end: tells nobody any more that his connection is unknown. Sockets of a group close
    /// one after the other, and the kernel gives what was for one that is closed to another, whose endpoint does not
    /// know the client; it would cut him off before his own shard has said goodbye.
    pub const fn take_leave(&mut self) {
        self.is_leaving = true;
    }

    /// Whether [`Self::replace_tls`] would take `tls`.
    #[must_use]
    pub fn suits(tls: &rustls::ServerConfig) -> bool {
        ServerTls::new(tls, false).is_ok()
    }

    /// Number of connections that live here, those that are being closed included.
    #[must_use]
    pub const fn connections(&self) -> usize {
        self.connections.len()
    }

    /// What has been counted so far.
    #[must_use]
    pub const fn counts(&self) -> EndpointCounts {
        self.counts
    }

    /// The last address at which the other side has shown to be; `None` if the key is void.
    #[must_use]
    pub fn peer_address(&self, connection: QuicKey) -> Option<SocketAddr> {
        Some(self.connections.get(connection)?.address())
    }

    /// What the connection was tagged with last, which outputs made earlier do not carry; `None` if the key
    /// is void.
    #[must_use]
    pub fn tag(&self, connection: QuicKey) -> Option<u64> {
        Some(self.connections.get(connection)?.tag)
    }

    /// Replaces what outputs about the connection carry.
    pub fn retag(&mut self, connection: QuicKey, tag: u64) {
        if let Some(connection) = self.connections.get_mut(connection) {
            connection.tag = tag;
        }
    }

    /// When to call [`Self::handle_timeout`]; ask again after every other call.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        self.timers.next_due()
    }

    /// Does what is due at `now`. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Vec<Output>) {
        let mut budget = TIMERS_PER_CALL_MAX;
        while let Some(token) = self.timers.poll(now, &mut budget) {
            let key = QuicKey::from_bits(token);
            if token & HANDSHAKE_TIMER != 0 {
                self.handshake_timeout(key, now, out);
            } else if let Some(connection) = self.connections.get_mut(key)
                && connection.appointments.keep(now)
            {
                let system_now = self.clock.system(now);
                connection.observed(key, out, |quic| quic.handle_timeout(system_now));
                self.settle(key, out);
            }
        }
    }
}

/// Marks timers that end handshakes. Keys leave the top bits free.
const HANDSHAKE_TIMER: u64 = 1 << 63;

/// What `quinn-proto` is to do, with its memory for an idle connection kept small.
fn transport(settings: &EndpointSettings) -> TransportConfig {
    let mut transport = TransportConfig::default();
    let mut acknowledgements = AckFrequencyConfig::default();
    acknowledgements.ack_eliciting_threshold(VarInt::from_u32(PACKETS_PER_ACKNOWLEDGEMENT));
    let idle_timeout = settings.idle_timeout.map(|duration| {
        let millis = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        IdleTimeout::from(VarInt::from_u32(millis))
    });
    let mtu_discovery = settings.datagram_bytes_max.map(|bytes| {
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(bytes);
        // Looking again would wake devices that sleep.
        discovery.interval(Duration::from_hours(24));
        discovery
    });
    transport
        .max_concurrent_bidi_streams(VarInt::from(settings.streams_max.min(STREAMS_AT_FIRST)))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .max_idle_timeout(idle_timeout)
        .keep_alive_interval(settings.keep_alive)
        .stream_receive_window(VarInt::from_u32(settings.stream_window_bytes))
        .receive_window(VarInt::from_u32(settings.connection_window_bytes))
        .send_window(u64::from(settings.send_window_bytes))
        .mtu_discovery_config(mtu_discovery)
        // Clients that do not know the extension acknowledge every second packet.
        .ack_frequency_config(Some(acknowledgements))
        // No unreliable datagrams (RFC 9221).
        .datagram_receive_buffer_size(None)
        .congestion_controller_factory(Arc::new(Windows::default()));
    transport
}
