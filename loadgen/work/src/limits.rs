//! Bounds of a pool.

use core::time::Duration;

/// Bytes queued on a publisher's connection above which nothing more is written to it.
/// Full: messages that are due wait and are sent late, with their own intended times.
pub(crate) const QUEUED_BYTES_MAX: u32 = 1024 * 1024;

/// Maximum backlog of due messages per pool.
/// Full: further messages are dropped, and the sample shows more scheduled than sent.
pub(crate) const BACKLOG_MAX: usize = 4_000_000;

/// Scheduled messages processed per call.
/// Full: the rest follows in the next call, which is due immediately.
pub(crate) const DUE_PER_TURN_MAX: u32 = 16_384;

/// Bytes of scheduled messages written per call.
/// Full: the rest follows in the next call, which is due immediately.
pub(crate) const TURN_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Churn events per group and call.
/// Full: the rest follows in the next call, which is due immediately.
pub(crate) const CHURN_PER_TURN_MAX: u32 = 16_384;

/// Sequence gaps stored per pool to distinguish late messages from duplicates.
/// Full: messages in a new gap count as lost, and as duplicates if they arrive later.
pub(crate) const GAPS_MAX: usize = 1_000_000;

/// Sequence ranges per publisher of messages that may not have reached the broker.
/// Full: the last range is extended, which also marks the messages in between.
pub(crate) const UNCERTAIN_RANGES_MAX: usize = 4096;

/// Stored fault descriptions.
/// Full: further faults are only counted.
pub(crate) const EXAMPLES_MAX: usize = 16;

/// Maximum size of a received packet.
/// Full: the connection is closed for a protocol violation.
pub(crate) const PACKET_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// Time without progress after which a closed-loop window is reset.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval between checks for stalled windows.
pub(crate) const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Time between two steps of the keep-alive scan, at most.
pub(crate) const SCAN_STEP: Duration = Duration::from_millis(100);

/// Grace period for connection setup. A client that the plan disconnects sooner does not count as
/// unready.
pub(crate) const READY_TIME: Duration = Duration::from_secs(1);

/// Time that a slow reader may read ahead of its rate.
pub(crate) const READ_AHEAD: Duration = Duration::from_millis(50);

/// QoS 0 messages sent within this time (or up to twice as long) before a connection loss may be
/// lost.
/// Full: older messages must arrive.
pub(crate) const RECENT_NANOS: u64 = 1_000_000_000;

/// Queued responses per client.
/// Full: further requests get no response, which is reported as loss.
pub(crate) const RESPONSES_MAX: usize = 100_000;

/// Acknowledgements per pool that wait for their delay.
/// Full: the earliest are sent before they are due.
pub(crate) const DELAYED_ACKS_MAX: usize = 1_000_000;

/// Reconnect delay while the previous connection is still closing.
pub(crate) const RECONNECT_RETRY: Duration = Duration::from_millis(10);

/// Delay after a reconnect that was refused or has failed.
pub(crate) const RECONNECT_BACKOFF: Duration = Duration::from_millis(200);
