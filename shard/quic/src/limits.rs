//! Bounds of an endpoint.

use std::time::Duration;

/// Answers without a connection that wait to be sent. Full: they are dropped, and clients ask again.
pub(crate) const REPLIES_MAX: usize = 1024;

/// Streams that a client may open before it has shown that it uses several: room for all of them from the
/// start costs half a kilobyte. Full: it may open the rest a round trip after its second one.
pub(crate) const STREAMS_AT_FIRST: u16 = 3;

/// Bytes kept of what a client sends behind its first packet while that waits for its answer. Full: further datagrams
/// are dropped, and the client sends them again.
pub(crate) const HELLO_BYTES_MAX: u64 = 16 * 1024;

/// The same of all clients that wait: room for a second packet of each, as long hellos have. Full: the same.
pub(crate) const HELLOS_BYTES_MAX: u64 = 12 * 1024 * 1024;

/// For how long the proof of an address is good. A client that brings it while too many handshakes are under way is ignored, and
/// asks again after twice the time, for the sixth time after 63 s. Full: it is refused, and has to begin anew.
pub(crate) const RETRY_TOKEN_TIME: Duration = Duration::from_secs(90);

/// Timers served in one call. Full: the rest is due at once.
pub(crate) const TIMERS_PER_CALL_MAX: usize = 4096;

/// Packets that a client may get without acknowledging them at once, if it lets itself be told. Full: it acknowledges them
/// all; fewer are acknowledged after 25 ms.
pub(crate) const PACKETS_PER_ACKNOWLEDGEMENT: u32 = 10;

/// Bytes of a datagram that clients may send: whatever fits into UDP (RFC 9000 section 18.2). Full: no client can send
/// more.
pub(crate) const RECEIVED_BYTES_MAX: u16 = 65_527;

/// Datagrams of one connection in one send, so that others have their turn. Full: the rest follows in
/// the connection's next turn.
pub(crate) const SEGMENTS_PER_SEND_MAX: usize = 10;

/// Clients that an endpoint remembers so that they may speak at once when they come back. Full: the oldest
/// are forgotten, and make a whole handshake.
pub(crate) const REMEMBERED_SESSIONS_MAX: usize = 4096;

/// Time between two stateless resets: after a restart each client of the old process wants one. Full:
/// the client's packet is ignored, and its next one may be luckier.
pub(crate) const RESET_INTERVAL: Duration = Duration::from_micros(50);
