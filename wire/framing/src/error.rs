//! WebSocket and PROXY protocol errors.

use thiserror::Error;

use crate::CloseCode;
use crate::http::HeadError;

/// A protocol violation by the peer, which ends a WebSocket connection.
///
/// The reply buffer holds the error response: send it, then close the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WebSocketError {
    /// The opening handshake failed.
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),
    /// An invalid frame arrived after the handshake.
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// An HTTP request that does not open a WebSocket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// The bytes are not HTTP.
    #[error("the request is not HTTP/1.1")]
    Malformed,
    /// The head is larger than allowed.
    #[error("the head of the request is too large")]
    TooLarge,
    /// There is nothing at this path.
    #[error("there is nothing at this path")]
    Path,
    /// The method is not GET.
    #[error("the method is not GET")]
    Method,
    /// A plain request, as of a browser's address bar or a health check.
    #[error("this port speaks MQTT over WebSocket")]
    NotAnUpgrade,
    /// The version of WebSocket is not 13.
    #[error("the version of WebSocket is not 13")]
    Version,
    /// The key is missing, or not one of 16 bytes.
    #[error("Sec-WebSocket-Key is missing or malformed")]
    Key,
    /// The origin is not allowed.
    #[error("the origin is not allowed")]
    Origin,
    /// The client offers no sub-protocol that is served.
    #[error("no sub-protocol in common; offer mqtt")]
    Subprotocol,
}

impl UpgradeError {
    /// The HTTP status of the error response.
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            Self::Malformed | Self::Key | Self::Subprotocol => 400,
            Self::Origin => 403,
            Self::Path => 404,
            Self::Method => 405,
            Self::NotAnUpgrade | Self::Version => 426,
            Self::TooLarge => 431,
        }
    }
}

/// Why a [`WebSocketClient`](crate::WebSocketClient) connection failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The response is not HTTP.
    #[error("server does not answer in HTTP")]
    Malformed,
    /// The response head exceeds 16 KiB.
    #[error("head of the server's answer is too large")]
    TooLarge,
    /// The server does not switch to WebSocket.
    #[error("server refused the upgrade with status {status}")]
    Refused {
        /// The HTTP status code.
        status: u16,
    },
    /// The upgrade headers are missing, or `Sec-WebSocket-Accept` does not match the key.
    #[error("server accepted another request than was made")]
    Accept,
    /// The server chose no sub-protocol, or one that was not asked for.
    #[error("server does not speak the sub-protocol")]
    Subprotocol,
    /// The server uses an extension that was not offered.
    #[error("server uses an extension that was not offered")]
    Extension,
    /// The server sent a malformed frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
}

impl From<HeadError> for ClientError {
    fn from(error: HeadError) -> Self {
        match error {
            HeadError::Malformed => Self::Malformed,
            HeadError::TooLarge => Self::TooLarge,
        }
    }
}

/// A frame that the receiver refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FrameError {
    /// A reserved bit is set, and no extension gave it a meaning.
    #[error("reserved bit is set")]
    ReservedBits,
    /// The opcode does not exist.
    #[error("opcode {opcode:#x} is reserved")]
    ReservedOpcode {
        /// The four bits.
        opcode: u8,
    },
    /// A client must mask its frames, and a server must not.
    #[error("frame is masked by the wrong side")]
    Masking,
    /// The length took more bytes than it needs, or has its highest bit set.
    #[error("payload length is malformed")]
    Length,
    /// A control frame is fragmented or longer than 125 bytes.
    #[error("control frame is fragmented or too long")]
    Control,
    /// A continuation without a message, or a new message inside another.
    #[error("fragment is out of place")]
    Fragment,
    /// MQTT travels in binary frames only, \[v5 6.0.0-1\].
    #[error("text frame")]
    Text,
    /// A frame or message exceeds the limit, before or after decompression.
    #[error("message exceeds the limit")]
    TooLarge,
    /// A message cannot be decompressed.
    #[error("compressed message is malformed")]
    Compression,
    /// A close frame with a one-byte payload, or with a code that may not be sent.
    #[error("close code is malformed")]
    CloseCode,
    /// The reason in a close frame is not UTF-8.
    #[error("close reason is not UTF-8")]
    CloseReason,
}

impl FrameError {
    /// The close code to send to the peer.
    #[must_use]
    pub const fn close_code(self) -> CloseCode {
        match self {
            Self::Text => CloseCode::UNSUPPORTED_DATA,
            Self::TooLarge => CloseCode::MESSAGE_TOO_BIG,
            Self::Compression | Self::CloseReason => CloseCode::INVALID_DATA,
            Self::ReservedBits
            | Self::ReservedOpcode { .. }
            | Self::Masking
            | Self::Length
            | Self::Control
            | Self::Fragment
            | Self::CloseCode => CloseCode::PROTOCOL_ERROR,
        }
    }
}

/// An invalid PROXY protocol header. The protocol has no error response: close the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProxyError {
    /// The bytes are not a PROXY protocol header; perhaps the client came without a proxy.
    #[error("no PROXY protocol header")]
    Missing,
    /// A header of version 1 is longer than 107 bytes, or one of version 2 than is accepted.
    #[error("PROXY protocol header exceeds the limit")]
    TooLarge,
    /// The version is neither 1 nor 2.
    #[error("PROXY protocol version {version} is unknown")]
    Version {
        /// What the header says.
        version: u8,
    },
    /// The command, address family or transport does not exist.
    #[error("PROXY protocol command or address family is unknown")]
    Kind,
    /// An address or port is malformed or missing.
    #[error("PROXY protocol address is malformed")]
    Address,
    /// A field runs past its end, or is not what its type says.
    #[error("PROXY protocol field is malformed")]
    Field,
    /// The checksum is wrong.
    #[error("PROXY protocol checksum is wrong")]
    Checksum,
}
