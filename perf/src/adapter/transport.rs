//! How clients reach a broker, if not over plain TCP.

use serde::{Deserialize, Serialize};

/// The transport under MQTT, named like the listener types.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Transport {
    /// QUIC.
    Quic,
    /// QUIC with the largest datagrams that loopback allows.
    #[serde(rename = "quic-large")]
    QuicLarge,
    /// TLS.
    Ssl,
    /// WebSocket.
    Ws,
    /// WebSocket over TLS.
    Wss,
}

impl Transport {
    /// The load generator's arguments. Certificates are self-signed for each start, so the chain is
    /// not verified; possession of the key still is.
    pub(crate) fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Quic => &["--quic", "--insecure"],
            Self::QuicLarge => &["--quic", "--insecure", "--quic-datagram", "65487"],
            Self::Ssl => &["--ssl", "--insecure"],
            Self::Ws => &["--ws"],
            Self::Wss => &["--ws", "--ssl", "--insecure"],
        }
    }
}
