//! `gateway.stomp`.

use crate::field::section;
use crate::value::ByteCount;

section! {
    /// The STOMP gateway.
    pub struct StompConfig {
        /// Limits of a client's frames.
        frame: StompFrameConfig,
        /// Size of the frames in all open transactions of a client. More: ERROR, and the connection is closed.
        max_transaction_size: ByteCount = "1MB"; in "1KB..256MB",
    }
}

section! {
    /// Limits of a client's frames.
    pub struct StompFrameConfig {
        /// Number of headers in a frame. More: ERROR, and the connection is closed.
        max_headers: u32 = "10"; in "1..1000",
        /// Bytes of one header line. More: the same.
        max_headers_length: u32 = "1024"; in "16..65535",
        /// Bytes of a body. More: the same. `mqtt.max_packet_size` applies too.
        max_body_length: u32 = "65536"; in "1..268435455",
    }
}
