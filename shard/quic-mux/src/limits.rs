//! Bounds of a client's streams.

use core::time::Duration;

/// How long a stream with pending data may make no progress before it is marked as blocked. Until
/// then it can delay the client's other streams.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Bytes buffered for all blocked streams of a client, as a multiple of the limit per stream.
/// Full: another stalled stream delays the others.
pub(crate) const BLOCKED_BYTES_FACTOR: usize = 4;
