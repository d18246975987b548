//! What gateways count.

/// A counter of a gateway. Translators count the first four, the runtime the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// Frames or datagrams that could not be decoded.
    Malformed,
    /// Repeated requests that were recognized as such.
    Duplicates,
    /// Datagrams sent again for lack of an acknowledgement.
    Retransmissions,
    /// Messages dropped at a limit of the translator.
    MessagesDropped,
    /// Bytes received from devices, without TLS and WebSocket framing.
    BytesReceived,
    /// Bytes sent to devices, without TLS and WebSocket framing.
    BytesSent,
    /// Datagrams received.
    DatagramsReceived,
    /// Datagrams sent.
    DatagramsSent,
    /// Datagrams dropped because a queue or table was full, or their address is denied.
    DatagramsDropped,
    /// Datagrams not sent because their address is unproven.
    AmplificationLimited,
    /// DTLS handshakes that failed or timed out.
    HandshakesFailed,
}

impl Counter {
    /// All counters in the order of their discriminants, with their names in the API.
    pub const ALL: [(Self, &'static str); 11] = [
        (Self::Malformed, "malformed"),
        (Self::Duplicates, "duplicates"),
        (Self::Retransmissions, "retransmissions"),
        (Self::MessagesDropped, "messages_dropped"),
        (Self::BytesReceived, "bytes_received"),
        (Self::BytesSent, "bytes_sent"),
        (Self::DatagramsReceived, "datagrams_received"),
        (Self::DatagramsSent, "datagrams_sent"),
        (Self::DatagramsDropped, "datagrams_dropped"),
        (Self::AmplificationLimited, "amplification_limited"),
        (Self::HandshakesFailed, "handshakes_failed"),
    ];
}
