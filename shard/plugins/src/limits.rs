//! The bounds of a plugin besides its configured fuel and memory.

/// Arguments of an SQL function. Full: the rule fails.
pub const ARGUMENTS_MAX: u8 = 8;

/// Messages that one call publishes. Full: `publish` returns -1.
pub const PUBLICATIONS_MAX: usize = 16;

/// Bytes of a payload or result that a plugin writes or publishes. Full: the call fails.
pub const OUTPUT_BYTES_MAX: usize = 4 << 20;

/// Bytes of a log line or an error message. Full: the rest is cut off.
pub const LOG_BYTES_MAX: usize = 1024;

/// Log lines that wait for the control side. Full: more are dropped.
pub const LOG_LINES_MAX: usize = 64;

/// Elements of a table. Full: the call or the start fails.
pub const TABLE_ELEMENTS_MAX: usize = 100_000;

/// How many times the fuel of a call an instance has for its start. Full: the start fails.
pub const START_FUEL_FACTOR: u64 = 10;

/// Calls of one hook for one client that run out of fuel in a row. Full: they fail at once for [`SUSPENSION_MS`].
pub const EXHAUSTIONS_MAX: u32 = 8;

/// Clients for which an instance counts such calls. Full: those of further clients are not counted.
pub const TRACKED_CLIENTS_MAX: usize = 1024;

/// Milliseconds since a client's last such call. Full: its count is forgotten.
pub const EXHAUSTION_EXPIRY_MS: i64 = 10_000;

/// Milliseconds for which a client's calls are suspended. Full: one call is tried.
pub const SUSPENSION_MS: i64 = 1000;
