//! Bounds of a plan.

use core::time::Duration;

/// Clients of one run.
/// Full: validation fails.
pub const CLIENTS_MAX: u32 = 16_000_000;

/// Publisher and subscriber pairs whose sequence numbers are tracked. Full: validation fails.
pub const PAIRS_MAX: u64 = 100_000_000;

/// Minimum payload size, which is that of the short stamp (the header that identifies a message).
pub const PAYLOAD_BYTES_MIN: u32 = 16;

/// Bytes of a payload, at most.
/// Full: validation fails.
pub const PAYLOAD_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Bytes of a payload template; its expansion stays below [`PAYLOAD_BYTES_MAX`].
/// Full: the template is refused.
pub const PAYLOAD_TEMPLATE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of all arrays of a payload template together. Full: the template is refused.
pub(crate) const ARRAY_BYTES_MAX: u64 = 1024 * 1024;

/// Bytes of a credentials file. Full: the file is refused.
pub const CREDENTIALS_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Groups of a plan; group numbers fit a `u16`.
/// Full: validation fails.
pub(crate) const GROUPS_MAX: usize = 1_000;

/// Stages of a plan; their numbers fit a `u16`.
/// Full: validation fails.
pub(crate) const STAGES_MAX: usize = 1_000;

/// Minimum will payload size, which is that of the long stamp.
pub(crate) const WILL_BYTES_MIN: u16 = 32;

/// Minimum rate of connects, messages or churn events per group and second.
pub(crate) const RATE_MIN: f64 = 0.001;

/// Events per second of a group, at most.
/// Full: validation fails.
pub(crate) const RATE_MAX: f64 = 100_000_000.0;

/// Window size of a closed loop. Full: validation fails.
pub(crate) const WINDOW_MAX: u32 = 65_535;

/// Messages per burst. Full: the plan is refused.
pub(crate) const BURST_MAX: u32 = 10_000;

/// Total messages of a group with a message limit. Full: validation fails.
pub(crate) const MESSAGES_MAX: u64 = 100_000_000;

/// Bytes of an MQTT string. Full: validation fails.
pub(crate) const TEXT_BYTES_MAX: usize = 65_535;

/// Bytes of the topic and properties of a message. Full: validation fails.
pub(crate) const HEADER_BYTES_MAX: usize = 60_000;

/// Streams of a QUIC connection for messages and subscriptions.
/// Full: validation fails.
pub(crate) const QUIC_STREAMS_MAX: u16 = 64;

/// Minimum QUIC datagram size (RFC 9000 section 14).
pub(crate) const QUIC_DATAGRAM_MIN: u16 = 1_200;

/// Maximum duration of a stage, ramp or offline period.
pub(crate) const TIME_MAX: Duration = Duration::from_hours(366 * 24);
