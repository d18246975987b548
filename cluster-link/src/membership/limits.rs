//! Limits and timing of the gossip protocol.

use core::time::Duration;

/// Maximum datagram size, including encryption overhead. It fits the minimum IPv6 MTU.
///
/// Full: remaining updates go in the next datagram.
pub const DATAGRAM_BYTES_MAX: usize = 1232;

/// Maximum size of an encoded profile: the metadata that a node gossips about itself.
///
/// Full: the profile is refused when it is set.
pub const PROFILE_BYTES_MAX: usize = 255;

/// Removed nodes listed per datagram.
///
/// Full: the next ones go with a later datagram.
pub const REMOVED_PER_DATAGRAM_MAX: usize = 64;

/// Maximum factor by which a node with poor connectivity extends its failure detection timeouts.
///
/// Full: timeouts stop growing, so failures are detected in bounded time.
pub const TIMEOUT_FACTOR_MAX: u32 = 4;

/// Interval between probes, each of one other node.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of a direct probe, after which indirect probes are sent.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// Time for a node to refute a suspicion, in clusters of up to ten.
pub const SUSPICION: Duration = Duration::from_secs(4);

/// Interval between gossip rounds while updates are pending.
pub const GOSSIP_INTERVAL: Duration = Duration::from_millis(200);

/// Interval between attempts to contact lost nodes and unreached seeds.
pub const REJOIN_INTERVAL: Duration = Duration::from_secs(5);

/// A timer that fires this late indicates a process stall.
pub const STALL_MIN: Duration = Duration::from_millis(500);

const _: () = assert!(PROBE_TIMEOUT.as_millis() * 2 < PROBE_INTERVAL.as_millis());
