//! Outputs from an endpoint to its shard.

use core::fmt;
use std::net::SocketAddr;

use quinn_proto::{ConnectionError, VarInt};
use wire_message::ShardId;

use crate::{EndpointMessage, QuicKey};

/// A QUIC stream ID (RFC 9000 section 2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(crate) VarInt);

impl StreamId {
    /// The number on the wire, below 2^62.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0.into_inner()
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// Peer information from the TLS handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuicPeer {
    /// The server name that the client requested (SNI).
    pub server_name: Option<Box<str>>,
    /// The peer's verified certificate (DER).
    pub certificate: Option<Box<[u8]>>,
    /// The other certificates that the peer sent.
    pub issuers: Box<[Box<[u8]>]>,
    /// Whether the chain comes from a resumed session. It was verified in the original handshake
    /// and may have expired since.
    pub is_chain_resumed: bool,
}

/// Why a connection was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// The peer's application closed it with this code.
    Closed(u64),
    /// Either side closed it with this transport error code (RFC 9000 section 20.1).
    Failed(u64),
    /// The peer sent a stateless reset, most likely after a restart.
    Reset,
    /// The idle timeout or the handshake timeout expired.
    TimedOut,
}

impl LossReason {
    pub(crate) fn of(error: &ConnectionError) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                Self::Closed(close.error_code.into_inner())
            }
            ConnectionError::ConnectionClosed(close) => Self::Failed(close.error_code.into()),
            ConnectionError::TransportError(error) => Self::Failed(error.code.into()),
            ConnectionError::Reset => Self::Reset,
            ConnectionError::TimedOut => Self::TimedOut,
            // These errors are not reported for an established connection.
            ConnectionError::VersionMismatch
            | ConnectionError::LocallyClosed
            | ConnectionError::CidsExhausted => Self::Failed(0),
        }
    }
}

/// A connection event, or a message that the shard must forward.
///
/// `tag` is the value set by [`crate::Endpoint::retag`], initially 0.
#[derive(Debug)]
pub enum Output {
    /// The connection is ready for use. This is its first output.
    Established {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// Peer information from the handshake.
        peer: QuicPeer,
        /// The client sent 0-RTT data, which may be a replay until [`Output::Confirmed`].
        early: bool,
    },
    /// The handshake of a 0-RTT connection completed, so it is not a replay.
    Confirmed {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
    },
    /// The peer opened a stream, which is readable.
    Opened {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The stream.
        stream: StreamId,
    },
    /// Data, the end of the stream or a reset is ready. Edge-triggered: a caller that does not
    /// drain the stream must remember to read again.
    Readable {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The stream.
        stream: StreamId,
    },
    /// A blocked stream is writable again.
    Writable {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The stream.
        stream: StreamId,
    },
    /// The peer acknowledged all data of a finished stream.
    Delivered {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The stream.
        stream: StreamId,
    },
    /// The peer sent `STOP_SENDING` for the stream.
    Stopped {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The stream.
        stream: StreamId,
        /// The peer's error code.
        code: u64,
    },
    /// A new peer address was validated, after migration or NAT rebinding.
    Moved {
        /// The connection.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The new address.
        address: SocketAddr,
    },
    /// The connection ended and its key is stale. This is its last output; it is not reported after
    /// a local close or detach.
    Lost {
        /// The connection, no longer valid.
        connection: QuicKey,
        /// Its tag.
        tag: u64,
        /// The cause.
        reason: LossReason,
    },
    /// A message to deliver, in order, to this listener's endpoint on another shard.
    Forward {
        /// The destination shard.
        shard: ShardId,
        /// The argument for [`crate::Endpoint::handle_message`].
        message: EndpointMessage,
    },
}
