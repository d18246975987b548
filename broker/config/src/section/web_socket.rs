//! `websocket`: what stands between HTTP and MQTT.

use crate::field::section;
use crate::value::{ByteCount, Limit, List};

section! {
    /// WebSocket, for listeners of the kinds `ws` and `wss`.
    pub struct WebSocketConfig {
        /// The path that clients ask for; anything else gets 404.
        mqtt_path: String = "/mqtt",
        /// Sub-protocols that are taken, the first of the client's that is among them.
        supported_subprotocols: List<String> = "mqtt, mqttv3.1, mqtt-v3, mqtt-v3.1.1, mqtt-v5",
        /// Whether a client that names none of them is refused with 400.
        fail_if_no_subprotocol: bool = "true",
        /// Largest frame, and largest message made of frames. More: closed with 1009.
        max_frame_size: Limit<ByteCount> = "infinity"; in "125B..infinity",
        /// Whether clients may compress what they send (permessage-deflate): fewer bytes to transmit, for more work. What the
        /// broker sends is never compressed, which RFC 7692 leaves to each side.
        compress: bool = "false",
        /// Whether only pages of `check_origins` may connect. Programs that are no browser send no
        /// origin.
        check_origin_enable: bool = "false",
        /// Whether a client without an origin may connect though origins are checked.
        allow_origin_absence: bool = "true",
        /// Origins of pages that may connect: `https://example.org`. A page on the broker's own machine whose origin is neither
        /// here nor on that machine does not count as a client from there, whether or not others may connect.
        check_origins: List<String> = "",
        /// Proxies between clients and the broker of which each adds the address that it serves to
        /// `proxy_address_header`. The headers count on connections from the listener's `trusted_proxies`.
        proxy_hops: u8 = "1"; in "1..16",
        /// The header with the client's address.
        proxy_address_header: String = "x-forwarded-for",
        /// Header in which the proxy sends the client's source port. Empty: none. Most proxies put their own
        /// listening port into `X-Forwarded-Port`.
        proxy_port_header: String = "",
    }
}
