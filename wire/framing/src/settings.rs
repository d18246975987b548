//! What an operator may choose about WebSocket.

/// How a server treats its WebSocket clients; shared by all connections of a listener.
///
/// Fill in what differs and take the rest from [`Default`]: there may be more fields later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebSocketSettings {
    /// The path to ask for; a query behind it is ignored. `/mqtt`.
    pub path: String,
    /// The sub-protocols served, the preferred first. `mqtt` and `mqttv3.1`.
    pub subprotocols: Vec<String>,
    /// Whether clients that name no sub-protocol are refused. `true`.
    pub subprotocol_required: bool,
    /// Which pages may connect. All.
    pub origins: Origins,
    /// Proxies between clients and this server that can be believed, each of which adds to
    /// [`Self::address_header`] whom it serves. With 0 the header is ignored, for then anybody may
    /// have written it. 0.
    pub proxies_trusted: u8,
    /// The header with the client's address. `X-Forwarded-For`.
    pub address_header: String,
    /// The header with the client's port. `X-Forwarded-Port`.
    pub port_header: String,
    /// Bytes an upgrade request may have. More: answered with 431. 8,192.
    pub request_bytes_max: usize,
    /// Payload bytes a frame may announce. More: closed with 1009. No limit, as payload passes
    /// through and is never collected.
    pub frame_bytes_max: u64,
    /// Payload bytes a message may have in all its frames. More: closed with 1009. No limit.
    pub message_bytes_max: u64,
    /// Whether clients may compress messages and get compressed ones: less to transmit for much more
    /// work, and 43 KiB for each connection in the middle of a compressed message. `false`.
    pub compression: bool,
    /// Bytes that a compressed message may unpack to. More: closed with 1009. 16 MiB.
    ///
    /// Whatever it is, [`WebSocket::receive`](crate::WebSocket::receive) passes on about 256 KiB at a
    /// time.
    pub unpacked_bytes_max: u64,
    /// Whether text messages are passed on like binary ones, without UTF-8 validation. MQTT forbids
    /// them. `false`.
    pub text_allowed: bool,
}

/// The pages that may connect, by the origin that their browser tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origins {
    /// Origins such as `https://example.com:8443`, compared without regard to case. None.
    pub allowed: Vec<String>,
    /// Whether clients that tell no origin are welcome, as those outside browsers are. `true`.
    pub absent_allowed: bool,
    /// Whether pages of all other origins are welcome, too. `true`.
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
