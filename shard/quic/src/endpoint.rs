//! The QUIC endpoint of one listener on one shard.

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
use crate::connection::{Connection, OfQuic, Origin, QuicKey};
use crate::connection_id::{Generator, IdFormat};
use crate::failure::{FailedHandshake, Failures};
use crate::limits::{
    INCOMING_BYTES_MAX, INCOMING_TOTAL_BYTES_MAX, INITIAL_STREAMS_MAX, PACKETS_PER_ACKNOWLEDGEMENT,
    RECEIVED_BYTES_MAX, RESET_INTERVAL, RETRY_TOKEN_LIFETIME, TIMERS_PER_CALL_MAX,
};
use crate::relay::{Relay, RelayNodes};
use crate::tls::version::{VERSION_1, VERSION_2};
use crate::tls::{RandomBytes, ServerTls, reset_key, token_key};
use crate::{EndpointCounts, EndpointIdentity, EndpointSettings, Output};

pub use connect::{ConnectError, QuicClient};
pub use home::EndpointMessage;
pub use streams::{ReadError, StreamRead, WriteError};

use accept::ServerConfigs;
use home::Home;

/// The TLS configuration has no TLS 1.3 with AES-128-GCM, which QUIC needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("QUIC needs TLS 1.3 with the suite TLS_AES_128_GCM_SHA256")]
pub struct UnsuitableTls;

/// The connections that one shard accepts or hosts for one listener.
pub struct Endpoint {
    shard: ShardId,
    settings: EndpointSettings,
    /// Accepts connections and maps datagrams to them.
    router: quinn_proto::Endpoint,
    /// Server configurations for `router`; `None` for a client-only endpoint.
    server_configs: Option<ServerConfigs>,
    /// Location of each connection accepted here, indexed by its handle in `router`.
    homes: Vec<Home>,
    connections: Slab<Connection, OfQuic>,
    /// Connections handed over by other shards.
    attached: Map<Origin, QuicKey>,
    timers: Wheel,
    /// Connections that may have data to send, without duplicates.
    send_queue: VecDeque<QuicKey>,
    /// Connection attempts whose handshake has not started.
    accept_queue: VecDeque<Incoming>,
    /// Stateless responses waiting to be sent.
    replies: VecDeque<(DatagramHeader, Vec<u8>)>,
    /// Datagrams of other nodes' connections waiting to be sent.
    relay_queue: VecDeque<(DatagramHeader, Vec<u8>)>,
    /// Whether `relay_queue` precedes `send_queue` in the next send.
    is_relay_turn: bool,
    handshakes: usize,
    is_accepting: bool,
    /// `None` outside a cluster.
    relay: Option<Box<Relay>>,
    transport: Arc<TransportConfig>,
    token_time: TokenTime,
    token_seed: [u8; 32],
    clock: Clock,
    counts: EndpointCounts,
    failures: Failures,
}

impl Endpoint {
    /// Creates an endpoint at time `now`. It accepts clients if `tls` is given, using its
    /// certificates and policies; the ALPN protocol `mqtt` is always accepted.
    ///
    /// # Errors
    ///
    /// [`UnsuitableTls`].
    ///
    /// # Panics
    ///
    /// If the server ID has more than eight bytes.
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
        let format = IdFormat::new(identity);
        let relay = Relay::new(identity, &settings).map(Box::new);
        let relayed_bytes_max = relay.as_ref().map(|relay| relay.datagram_bytes_max);
        let mut config = EndpointConfig::new(reset_key(&identity.reset_secret));
        config
            .max_udp_payload_size(relayed_bytes_max.unwrap_or(RECEIVED_BYTES_MAX))
            .expect("the maximum UDP payload size is valid")
            .supported_versions(vec![VERSION_1, VERSION_2])
            .min_reset_interval(RESET_INTERVAL)
            .rng_seed(Some(router_seed))
            .cid_generator(move || -> Box<dyn ConnectionIdGenerator> {
                Box::new(Generator {
                    shard,
                    format: format.clone(),
                    random: RandomBytes::new(&seed, &[b'i', shard.0]),
                })
            });
        let transport = Arc::new(transport(&settings));
        let mut endpoint = Self {
            shard,
            settings,
            router: quinn_proto::Endpoint::new(Arc::new(config), None, true, None),
            server_configs: None,
            homes: Vec::new(),
            connections: Slab::new(),
            attached: Map::with_hasher(Seed::default()),
            timers: Wheel::new(now),
            send_queue: VecDeque::new(),
            accept_queue: VecDeque::new(),
            replies: VecDeque::new(),
            relay_queue: VecDeque::new(),
            is_relay_turn: false,
            handshakes: 0,
            is_accepting: true,
            relay,
            transport,
            token_time: TokenTime::default(),
            token_seed: identity.seed,
            clock: Clock::new(identity.clock_start),
            counts: EndpointCounts::default(),
            failures: Failures::default(),
        };
        if let Some(tls) = tls {
            endpoint.replace_tls(tls)?;
        }
        Ok(endpoint)
    }

    /// Replaces the TLS configuration for new connections.
    ///
    /// # Errors
    ///
    /// [`UnsuitableTls`]; the current configuration stays in effect.
    pub fn replace_tls(&mut self, tls: &rustls::ServerConfig) -> Result<(), UnsuitableTls> {
        let tls = ServerTls::new(tls, self.settings.early_data)?;
        let mut config = ServerConfig::new(Arc::new(tls), token_key(&self.token_seed));
        let mut tokens = ValidationTokenConfig::default();
        // Addresses are validated by Retry when needed, so send no `NEW_TOKEN` frames.
        tokens.sent(0);
        config
            .transport_config(Arc::clone(&self.transport))
            .migration(self.settings.migration)
            .incoming_buffer_size(INCOMING_BYTES_MAX)
            .incoming_buffer_size_total(INCOMING_TOTAL_BYTES_MAX)
            .retry_token_lifetime(RETRY_TOKEN_LIFETIME)
            .validation_token_config(tokens)
            .time_source(Arc::new(self.token_time.clone()));
        self.server_configs = Some(ServerConfigs::new(config));
        self.select_server_config();
        Ok(())
    }

    /// Replaces the settings. Handshake limits apply immediately, and the rest to new connections.
    ///
    /// # Errors
    ///
    /// As with [`Self::replace_tls`].
    pub fn reconfigure(
        &mut self,
        settings: EndpointSettings,
        tls: &rustls::ServerConfig,
    ) -> Result<(), UnsuitableTls> {
        self.transport = Arc::new(transport(&settings));
        self.settings = settings;
        self.replace_tls(tls)
    }

    /// Sets whether new clients are accepted (the default) or refused.
    pub const fn set_accepting(&mut self, accepting: bool) {
        self.is_accepting = accepting;
    }

    /// Replaces the nodes with which datagrams are relayed. It has no effect outside a cluster.
    pub fn set_relay_nodes(&mut self, nodes: &Arc<RelayNodes>) {
        if let Some(relay) = &mut self.relay {
            relay.nodes = Arc::clone(nodes);
        }
    }

    /// Whether [`Self::replace_tls`] would accept `tls`.
    #[must_use]
    pub fn supports_tls(tls: &rustls::ServerConfig) -> bool {
        ServerTls::new(tls, false).is_ok()
    }

    /// Number of connections hosted here, including closing ones.
    #[must_use]
    pub const fn connections(&self) -> usize {
        self.connections.len()
    }

    /// Returns the endpoint's counters.
    #[must_use]
    pub const fn counts(&self) -> EndpointCounts {
        self.counts
    }

    /// Takes the clients' attempts that have failed since the last call. They have no [`Output`].
    pub fn take_failures(&mut self) -> Vec<FailedHandshake> {
        core::mem::take(&mut self.failures.0)
    }

    /// The peer's last validated address; `None` for a stale key.
    #[must_use]
    pub fn peer_address(&self, connection: QuicKey) -> Option<SocketAddr> {
        Some(self.connections.get(connection)?.address())
    }

    /// The connection's current tag, which may differ from that in earlier outputs; `None` for a
    /// stale key.
    #[must_use]
    pub fn tag(&self, connection: QuicKey) -> Option<u64> {
        Some(self.connections.get(connection)?.tag)
    }

    /// Sets the tag that the connection's outputs carry.
    pub fn retag(&mut self, connection: QuicKey, tag: u64) {
        if let Some(connection) = self.connections.get_mut(connection) {
            connection.tag = tag;
        }
    }

    /// When to call [`Self::handle_timeout`]. Any other call may change the deadline.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        self.timers.next_due()
    }

    /// Processes expired timers. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Vec<Output>) {
        let mut budget = TIMERS_PER_CALL_MAX;
        while let Some(token) = self.timers.poll(now, &mut budget) {
            let key = QuicKey::from_bits(token);
            if token & HANDSHAKE_TIMER != 0 {
                self.handshake_timeout(key, now, out);
            } else if let Some(connection) = self.connections.get_mut(key)
                && connection.deadlines.expire(now)
            {
                let system_now = self.clock.system(now);
                connection.with_path_tracking(key, out, |quic| quic.handle_timeout(system_now));
                self.process_events(key, out);
            }
        }
    }
}

/// Token flag for handshake timeouts. Keys do not use the top bits.
const HANDSHAKE_TIMER: u64 = 1 << 63;

/// Builds a transport configuration that keeps idle connections small.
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
        // Frequent MTU probes would wake sleeping devices.
        discovery.interval(Duration::from_hours(24));
        discovery
    });
    transport
        .max_concurrent_bidi_streams(VarInt::from(settings.streams_max.min(INITIAL_STREAMS_MAX)))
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
        .congestion_controller_factory(Arc::new(settings.congestion_control));
    transport
}
