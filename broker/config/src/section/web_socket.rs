//! `websocket`: the WebSocket settings of a listener.

use crate::field::section;
use crate::value::{ByteCount, Limit, List};

section! {
    /// WebSocket, for listeners of the kinds `ws` and `wss`.
    pub struct WebSocketConfig {
        /// URL path of the WebSocket endpoint, or `*` for any. Other paths get status 404.
        mqtt_path: String = "/mqtt",
        /// Accepted WebSocket subprotocols, by preference: the first one that the client offers is selected.
        supported_subprotocols: List<String> = "mqtt, mqttv3.1, mqtt-v3, mqtt-v3.1.1, mqtt-v5",
        /// Refuse clients that offer no accepted subprotocol, with status 400.
        fail_if_no_subprotocol: bool = "true",
        /// Maximum size of a WebSocket frame or fragmented message. A larger one closes the connection with code 1009.
        max_frame_size: Limit<ByteCount> = "infinity"; in "125B..infinity",
        /// Accept compressed messages from clients (permessage-deflate), which saves bandwidth and costs CPU time. The broker never
        /// compresses what it sends, as RFC 7692 permits.
        compress: bool = "false",
        /// Accept only the origins in `check_origins`. Clients other than browsers usually send no `Origin` header.
        check_origin_enable: bool = "false",
        /// Accept clients without an `Origin` header even if `check_origin_enable` is set.
        allow_origin_absence: bool = "true",
        /// Allowed origins, such as `https://example.org`. Even without `check_origin_enable`, a web page counts as a local client only if
        /// its origin is listed here or is a loopback origin.
        check_origins: List<String> = "",
        /// Number of proxies in front of the broker that each append to `proxy_address_header`. The proxy headers are used only on
        /// connections from the listener's `trusted_proxies`.
        proxy_hops: u8 = "1"; in "1..16",
        /// Header in which proxies send the client's address.
        proxy_address_header: String = "x-forwarded-for",
        /// Header in which the proxy sends the client's source port. Empty: none. Most proxies put their own
        /// listening port into `X-Forwarded-Port`.
        proxy_port_header: String = "",
    }
}
