//! What an endpoint is made with, and what it counts.

use std::time::Duration;

use wire_message::ShardId;

/// What the connections of a listener may use, and for how long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
    /// Connections at once, those that are being closed included. Full: more are refused.
    pub connections_max: usize,
    /// Handshakes under way at once, those included that wait to begin. Full: first packets are ignored, and clients send them again.
    pub handshakes_max: usize,
    /// Handshakes under way from which on a client must prove its address first, at the price of one
    /// round trip (Retry). 0: always.
    pub retry_from: usize,
    /// Time from a client's first packet to the end of the handshake.
    pub handshake_timeout: Duration,
    /// Silence after which a connection is lost, the shorter of this and the client's; whole
    /// milliseconds. `None` leaves it to the client and to MQTT's keep alive.
    pub idle_timeout: Option<Duration>,
    /// Silence after which this side sends something, so that addresses stay mapped on the way.
    pub keep_alive: Option<Duration>,
    /// Streams that a client may have open at once; all are bidirectional.
    pub streams_max: u16,
    /// Bytes of one stream that a client may send before they are read.
    pub stream_window_bytes: u32,
    /// Bytes of all streams of a connection that a client may send before they are read.
    pub connection_window_bytes: u32,
    /// Bytes written to a connection and not acknowledged yet. Full: [`crate::WriteError::Full`].
    pub send_window_bytes: u32,
    /// Whether a client's address may change, as it does behind many gateways and when a device moves.
    pub migration: bool,
    /// Whether data that a returning client sends along with its first packet is taken (0-RTT). It may
    /// have been recorded and sent again by somebody else.
    pub early_data: bool,
    /// Largest datagram, bytes of UDP's payload, up to which is tried what a path carries; that takes a
    /// few packets for each connection. `None`: nothing is tried, all have at most 1,200.
    pub datagram_bytes_max: Option<u16>,
}

impl Default for EndpointSettings {
    fn default() -> Self {
        Self {
            connections_max: 1 << 20,
            handshakes_max: 8192,
            retry_from: 1024,
            handshake_timeout: Duration::from_secs(10),
            idle_timeout: None,
            keep_alive: None,
            streams_max: 10,
            stream_window_bytes: 64 * 1024,
            connection_window_bytes: 1024 * 1024,
            send_window_bytes: 1024 * 1024,
            migration: true,
            early_data: false,
            datagram_bytes_max: None,
        }
    }
}

/// Who an endpoint is among those that share its address.
#[derive(Clone, Copy)]
pub struct EndpointIdentity {
    /// The shard that it belongs to.
    pub shard: ShardId,
    /// What [`wire_message::Instant::ZERO`] stands for, the same on all shards.
    pub clock_start: std::time::Instant,
    /// Random and secret; the same for all endpoints of a listener, another one at each start.
    pub seed: [u8; 32],
    /// Random and secret; the same for all endpoints of a listener. Kept over a restart, it lets clients
    /// of the old process learn at once that their connections are gone (stateless reset).
    pub reset_secret: [u8; 32],
}

/// What an endpoint did besides keeping connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndpointCounts {
    /// Connections accepted, whether or not their handshake ended well.
    pub accepted: u64,
    /// First packets answered with a refusal, because there were too many connections or none are taken.
    pub refused: u64,
    /// First packets that got no answer while too many handshakes were under way; clients that wait repeat theirs, too.
    pub ignored: u64,
    /// First packets answered with Retry.
    pub retried: u64,
    /// Handshakes that failed or took too long.
    pub handshake_failures: u64,
    /// Answers without a connection (refusals, retries, resets, versions) that were dropped because too
    /// many waited.
    pub replies_dropped: u64,
}
