//! `quic_options`: the QUIC settings of a listener.

use crate::field::section;
use crate::value::{ByteCount, CongestionControl, Interval, Limit};

section! {
    /// QUIC, for listeners of the kind `quic`.
    pub struct QuicOptionsConfig {
        /// QUIC handshake timeout, counted from the client's first packet.
        handshake_timeout: Interval = "10s"; in "1s..1m",
        /// QUIC idle timeout; a client may negotiate a shorter one. `infinity` leaves it to the client and to MQTT's keep-alive.
        idle_timeout: Limit<Interval> = "infinity"; in "1s..infinity",
        /// Idle time after which the broker sends a QUIC keep-alive packet, to keep NAT mappings open. `infinity`: never.
        keep_alive_interval: Limit<Interval> = "infinity"; in "1s..infinity",
        /// Number of concurrent handshakes per shard from which new clients must validate their address with a Retry packet, which costs
        /// one round trip. 0: always.
        retry_handshakes: u32 = "1024"; in "0..1048576",
        /// Maximum number of concurrent handshakes per shard. Further attempts are dropped, and clients retry.
        max_handshakes: u32 = "8192"; in "1..1048576",
        /// Maximum number of concurrent streams per client. A client starts with 3, and may open the rest once it uses two.
        max_streams: u16 = "10"; in "1..1000",
        /// Flow control receive window per stream.
        stream_window: ByteCount = "256KB"; in "2KB..1GB",
        /// Flow control receive window per connection, for all streams together.
        connection_window: ByteCount = "1MB"; in "2KB..1GB",
        /// Send window: the maximum unacknowledged bytes sent to a client.
        send_window: ByteCount = "1MB"; in "2KB..1GB",
        /// Congestion control algorithm for data sent to clients. `auto` uses `new_reno` until the first loss, and then `bbr`, which
        /// tolerates random packet loss, unless the round-trip time is below 20 ms.
        congestion_control: CongestionControl = "auto",
        /// Allow connection migration, which clients need when they change networks or a NAT rebinds their address.
        migration: bool = "true",
        /// This node's server ID for a QUIC-LB load balancer: 1 to 8 bytes in hexadecimal, which connection IDs carry unencrypted. Empty:
        /// none. It cannot change while the listener is open.
        server_id: String = ""; of NodeOrCluster,
        /// Accept 0-RTT data from resuming clients. CONNECT is answered at once; later packets wait for the end of the handshake. A ticket
        /// allows 0-RTT once, on the node that issued it.
        early_data: bool = "false",
        /// Use `ticket_keyfile` even with `early_data`. Anyone who obtains the file can then decrypt all recorded 0-RTT data, including
        /// passwords. `false`: with `early_data`, `session_tickets = key_file` acts as `own_keys`.
        early_data_with_key_file: bool = "false",
        /// Enable path MTU discovery, which probes for packet sizes above 1,200 bytes.
        mtu_discovery: bool = "false",
        /// Upper limit for path MTU discovery, including IP and UDP headers. Values above 1500 need jumbo frames.
        maximum_mtu: u16 = "1500"; in "1280..65535",
    }
}

impl QuicOptionsConfig {
    /// The bytes of `server_id`; `None` if it is malformed or too long.
    #[must_use]
    pub fn server_id_bytes(&self) -> Option<Vec<u8>> {
        let bytes = hex::decode(&self.server_id).ok();
        bytes.filter(|bytes| bytes.len() <= 8)
    }
}
