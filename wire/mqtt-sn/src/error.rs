//! Why a datagram is not a packet, or a packet does not fit a datagram.

use thiserror::Error;

/// Why a datagram is not an MQTT-SN packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The length field and the datagram disagree.
    #[error("the length field does not match the size of the datagram")]
    Length,
    /// A mandatory field is missing.
    #[error("the packet ends inside a field")]
    Truncated,
    /// Bytes follow the last field.
    #[error("the packet has bytes after its last field")]
    TrailingBytes,
    /// The message type is reserved or unsupported.
    #[error("unknown message type {0:#04x}")]
    UnknownType(u8),
    /// The topic id type is the reserved value 3.
    #[error("reserved topic id type")]
    TopicIdType,
    /// A topic name or client id is not UTF-8.
    #[error("a topic name or client id is not UTF-8")]
    NotUtf8,
}

/// Why a packet cannot be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// The length field has 16 bits.
    #[error("the packet is larger than 65535 bytes")]
    TooLarge,
}
