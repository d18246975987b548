//! Limits and protocol versions of links.

/// Bytes of one frame's content: the largest MQTT packet and room for what goes with it.
///
/// Full: the frame is refused; a peer that announces a larger one loses the connection.
pub const CONTENT_BYTES_MAX: usize = (1 << 28) + (1 << 16);

/// Maximum plaintext bytes per encrypted record.
///
/// Full: the next record takes the rest; a peer that announces more loses the connection.
pub const RECORD_BYTES_MAX: usize = 1 << 16;

/// Preferred bytes of frames per record. A record that arrives in one read is decrypted in place, and longer ones are
/// split more often. Full: the next record takes the rest; a larger frame is sent alone.
pub const RECORD_BYTES: usize = 1 << 14;

/// Bytes of frames that are compressed together.
///
/// Full: they are sent as they are; a peer that announces more loses the connection.
pub const COMPRESSION_BYTES_MAX: usize = 1 << 20;

/// The oldest supported link protocol version.
pub const VERSION_MIN: u16 = 3;

/// The latest supported link protocol version.
///
/// Full: two nodes use the latest version that both support.
pub const VERSION_MAX: u16 = 3;

const _: () = assert!(VERSION_MIN <= VERSION_MAX);
