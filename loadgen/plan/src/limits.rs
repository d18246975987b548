//! Bounds of a plan.

use core::time::Duration;

/// Clients of one run.
/// Full: validation fails.
pub const CLIENTS_MAX: u32 = 16_000_000;

/// Pairs of a stream and a client that receives it outside shared groups: each has a record.
/// Full: validation fails.
pub const PAIRS_MAX: u64 = 100_000_000;

/// Minimum payload size, which is that of the short stamp.
pub const PAYLOAD_BYTES_MIN: u32 = 16;

/// Bytes of a payload, at most.
/// Full: validation fails.
pub const PAYLOAD_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Groups of a plan; group numbers fit a `u16`.
/// Full: validation fails.
pub(crate) const GROUPS_MAX: usize = 1_000;

/// Stages of a plan; their numbers fit a `u16`.
/// Full: validation fails.
pub(crate) const STAGES_MAX: usize = 1_000;

/// Bytes of a will, at least: it has a stamp with both times.
/// Below: validation fails.
pub(crate) const WILL_BYTES_MIN: u16 = 32;

/// Events per second of a group, connections, messages or departures, at least.
/// Below: validation fails.
pub(crate) const RATE_MIN: f64 = 0.001;

/// Events per second of a group, at most.
/// Full: validation fails.
pub(crate) const RATE_MAX: f64 = 100_000_000.0;

/// Messages of a publisher that may be under way in a closed loop: each has a counter.
/// Full: validation fails.
pub(crate) const WINDOW_MAX: u32 = 65_535;

/// Messages per burst. Full: the plan is refused.
pub(crate) const BURST_MAX: u32 = 10_000;

/// Messages of a group whose number is limited, over all its clients.
/// Full: validation fails.
pub(crate) const MESSAGES_MAX: u64 = 100_000_000;

/// Bytes of a client identifier, user name, password, topic or filter, as the protocol has it.
/// Full: validation fails.
pub(crate) const TEXT_BYTES_MAX: usize = 65_535;

/// Bytes of a message beside its payload: topic, response topic, properties.
/// Full: validation fails.
pub(crate) const HEAD_BYTES_MAX: usize = 60_000;

/// Streams of a QUIC connection for messages and subscriptions.
/// Full: validation fails.
pub(crate) const QUIC_STREAMS_MAX: u16 = 64;

/// Minimum QUIC datagram size (RFC 9000 section 14).
pub(crate) const QUIC_DATAGRAM_MIN: u16 = 1_200;

/// Length of a stage, and of an absence.
/// Full: validation fails.
pub(crate) const TIME_MAX: Duration = Duration::from_hours(366 * 24);
