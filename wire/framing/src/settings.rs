//! WebSocket server settings.

/// WebSocket settings shared by all connections of a listener.
///
/// Fill in what differs and take the rest from [`Default`]: there may be more fields later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebSocketSettings {
    /// The request path, or `*` for any; a query string is ignored. Default: `/mqtt`.
    pub path: String,
    /// Supported subprotocols in order of preference. Default: `mqtt`, `mqttv3.1`.
    pub subprotocols: Vec<String>,
    /// Reject clients that offer no subprotocol. Default: `true`.
    pub subprotocol_required: bool,
    /// Allowed origins. Default: all.
    pub origins: Origins,
    /// The number of trusted proxies that append to [`Self::address_header`]. Default: 0, which
    /// ignores the header.
    pub proxies_trusted: u8,
    /// The header with the client's address. Default: `X-Forwarded-For`.
    pub address_header: String,
    /// The header with the client's port. Default: `X-Forwarded-Port`.
    pub port_header: String,
    /// Maximum size of the upgrade request; larger ones get status 431. Default: 8,192.
    pub request_bytes_max: usize,
    /// Maximum frame payload; larger ones close with 1009. Default: unlimited, because payload is
    /// streamed.
    pub frame_bytes_max: u64,
    /// Maximum message payload; larger ones close with 1009. Default: unlimited.
    pub message_bytes_max: u64,
    /// Enable `permessage-deflate`. It costs CPU time, and 43 KiB per connection while a compressed
    /// message is being received. Default: `false`.
    pub compression: bool,
    /// Maximum decompressed message size; larger ones close with 1009. Default: 16 MiB.
    ///
    /// Regardless of this limit, [`WebSocket::receive`](crate::WebSocket::receive) passes on about 256 KiB at a
    /// time.
    pub unpacked_bytes_max: u64,
    /// Treat text messages, which MQTT forbids, as binary, without UTF-8 validation. Default:
    /// `false`.
    pub text_allowed: bool,
}

/// The policy for the `Origin` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origins {
    /// Origins such as `https://example.com:8443`, compared case-insensitively. Default: none.
    pub allowed: Vec<String>,
    /// Accept requests without an origin, as non-browser clients send them. Default: `true`.
    pub absent_allowed: bool,
    /// Accept origins that are not listed. Default: `true`.
    pub others_allowed: bool,
}

impl Default for Origins {
    fn default() -> Self {
        Self {
            allowed: Vec::new(),
            absent_allowed: true,
            others_allowed: true,
        }
    }
}

impl Default for WebSocketSettings {
    fn default() -> Self {
        Self {
            path: "/mqtt".to_owned(),
            subprotocols: vec!["mqtt".to_owned(), "mqttv3.1".to_owned()],
            subprotocol_required: true,
            origins: Origins::default(),
            proxies_trusted: 0,
            address_header: "X-Forwarded-For".to_owned(),
            port_header: "X-Forwarded-Port".to_owned(),
            request_bytes_max: 8192,
            frame_bytes_max: u64::MAX,
            message_bytes_max: u64::MAX,
            compression: false,
            text_allowed: false,
            unpacked_bytes_max: 16 << 20,
        }
    }
}
