//! Settings common to all listener kinds.

use super::{TcpOptionsConfig, UnixOptionsConfig};
use crate::field::section;
use crate::value::{
    AccessRule, Auto, ByteCount, ByteRate, CertificateName, Durability, Limit, List, ListenAddress,
    MqttVersion, Network, Rate, WhenStopped,
};

section! {
    /// One listener.
    pub struct ListenerConfig {
        /// Enable the listener.
        enable: bool = "true",
        /// Listen address; port 0 picks a free port. `"0.0.0.0:1883"` accepts remote clients, which must authenticate by default. The usual
        /// port is 1883 for `tcp`, 8883 for `ssl`, 8083 for `ws`, 8084 for `wss` and 14567 for `quic`.
        bind: ListenAddress = "127.0.0.1:1883"; of NodeOrCluster,
        /// IP access rules. The first match decides, and the last rule must be for `all`. Denied connections are closed before any data is
        /// read. Behind a trusted proxy, the address that it reports counts. Unix socket clients count as `127.0.0.1`.
        access_rules: List<AccessRule> = "allow all",
        /// Require authentication. If `false`, any client that reaches the listener may connect.
        enable_authn: bool = "true",
        /// Accepted MQTT versions. Other clients are refused with 0x84, Unsupported Protocol Version, or return code 1 before MQTT 5.0.
        mqtt_versions: List<MqttVersion> = "3.1, 3.1.1, 5.0",
        /// Maximum number of concurrent connections. Excess connections are closed immediately.
        max_connections: Limit<u32> = "infinity"; in "1..infinity",
        /// Connection rate limit. Excess connections are closed immediately.
        max_conn_rate: Limit<Rate> = "infinity",
        /// Burst size for `max_conn_rate`. `auto`: the amount of one period of that rate, at least 1.
        max_conn_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Connection rate limit per client ID and address. Excess attempts get 0x9F, Connection rate exceeded; the client is not banned.
        max_conn_rate_per_client: Limit<Rate> = "infinity",
        /// Connection rate limit per IPv4 address or IPv6 /64 network. Excess attempts get 0x9F. Clients behind a NAT, or behind a proxy
        /// that does not report their addresses, share one limit.
        max_conn_rate_per_address: Limit<Rate> = "infinity",
        /// Publish rate limit per client, in messages. Above it, the broker pauses reading from the client.
        messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `messages_rate`. `auto`: the amount of one period of that rate.
        messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Inbound rate limit per client, in bytes. Above it, the broker pauses reading from the client.
        bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `bytes_rate`. `auto`: the amount of one period of that rate.
        bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
        /// Subscribe rate limit per client; counts topic filters, not packets. Above it, the broker pauses reading from the client.
        subscribes_rate: Limit<Rate> = "infinity",
        /// Burst size for `subscribes_rate`. `auto`: the amount of one period of that rate.
        subscribes_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit per client, in messages. Excess messages are queued, up to `mqtt.max_mqueue_len` and
        /// `mqtt.max_mqueue_bytes`.
        delivery_messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `delivery_messages_rate`. `auto`: the amount of one period of that rate.
        delivery_messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit per client, in bytes, including topics and properties. Excess messages are queued.
        delivery_bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `delivery_bytes_rate`. `auto`: the amount of one period of that rate.
        delivery_bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
        /// Publish rate limit for all clients of the listener together, in messages. Above it, the broker pauses reading and serves clients
        /// in turn.
        total_messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `total_messages_rate`. `auto`: the amount of one period of that rate.
        total_messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Publish rate limit for all clients of the listener together, in bytes, including topics and properties. Above it, the broker
        /// pauses reading and serves clients in turn.
        total_bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `total_bytes_rate`. `auto`: the amount of one period of that rate.
        total_bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
        /// Subscribe rate limit for all clients of the listener together. Above it, the broker pauses reading and serves clients in turn.
        total_subscribes_rate: Limit<Rate> = "infinity",
        /// Burst size for `total_subscribes_rate`. `auto`: the amount of one period of that rate.
        total_subscribes_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit for all clients of the listener together, in messages. Excess messages are queued, and clients are served in
        /// turn.
        total_delivery_messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `total_delivery_messages_rate`. `auto`: the amount of one period of that rate.
        total_delivery_messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit for all clients of the listener together, in bytes, including topics and properties. Excess messages are
        /// queued.
        total_delivery_bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `total_delivery_bytes_rate`. `auto`: the amount of one period of that rate.
        total_delivery_bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
        /// Zone of the listener's clients. With `zone = a`, keys such as `zones.a.mqtt.max_packet_size` override those of `mqtt`. Empty:
        /// the global settings apply.
        zone: String = "",
        /// Mount point: a prefix added to the topics that clients send and removed from those they receive. Placeholders: `${clientid}`,
        /// `${username}`, `${host}` and `${client_attrs.<name>}`; a client that lacks the attribute is refused. Empty: none.
        mountpoint: String = "",
        /// Durability for the listener's clients. `auto`: the zone's `durability`, or else `store.durability`.
        durability: Auto<Durability> = "auto",
        /// Enable the PROXY protocol, version 1 or 2. Connections from `trusted_proxies` must then start with a PROXY header, and others
        /// must not.
        proxy_protocol: bool = "false",
        /// Addresses or networks of the load balancers and proxies that may report a client's address.
        trusted_proxies: List<Network> = "",
        /// Field of the client certificate to use as the user name. With TLS-PSK, `cn` is the PSK identity.
        peer_cert_as_username: CertificateName = "disabled",
        /// Field of the client certificate to use as the client ID. With TLS-PSK, `cn` is the PSK identity.
        peer_cert_as_clientid: CertificateName = "disabled",
        /// On a Unix socket, use the numeric user ID of the client's process as its user name.
        peer_uid_as_username: bool = "false",
        /// What happens to connected clients when the listener is disabled or removed at run time: they stay connected (`keep`), or get
        /// 0x98, Administrative action (`disconnect`).
        when_stopped: WhenStopped = "keep",
        /// The file of a Unix socket.
        unix_options: UnixOptionsConfig,
        /// The sockets.
        tcp_options: TcpOptionsConfig,
    }
}
