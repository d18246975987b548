//! The bounds of bridges.

use core::time::Duration;

/// Connectors, actions and sources, each.
///
/// Full: the configuration is refused.
pub const BRIDGES_MAX: usize = 1024;

/// Bytes of a name.
///
/// Full: the configuration is refused.
pub const NAME_BYTES_MAX: usize = 128;

/// Fallback actions of one action.
///
/// Full: the configuration is refused.
pub const FALLBACKS_MAX: usize = 16;

/// `batch_size`.
///
/// Full: the configuration is refused.
pub const BATCH_ENTRIES_MAX: usize = 1_000_000;

/// `batch_bytes`.
///
/// Full: the configuration is refused.
pub const BATCH_BYTES_MAX: usize = 1 << 30;

/// `inflight_window` and `pool_size`.
///
/// Full: the configuration is refused.
pub const INFLIGHT_MAX: usize = 1024;

/// Entries of an action in memory, unless its batches wait and need more to fill.
///
/// Full: the rest stays in the buffer until entries are finished or deferred.
pub const WINDOW_ENTRIES: usize = 16 * 1024;

/// Bytes of these entries, before rendering.
///
/// Full: the rest stays in the buffer until entries are finished.
pub const WINDOW_BYTES: usize = 8 << 20;

/// Entries of failing clients that an action reads past, keeping only their positions.
///
/// Beyond it they take room in the window, and other clients wait until some are finished.
pub const DEFERRED_MAX: usize = 500_000;

/// Bytes of a status message.
///
/// Full: the message is cut.
pub const REASON_BYTES_MAX: usize = 1024;

/// Threads of the runtime. There are no more than cores.
///
/// Full: bridges share them.
pub const THREADS_MAX: usize = 64;

/// The first pause before a retry. It doubles up to `health_check_interval` or [`PAUSE_MAX`].
pub const PAUSE_FIRST: Duration = Duration::from_millis(100);

/// The longest pause before a retry or a reconnect.
pub const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The longest `Retry-After` that is honoured. A longer one is shortened to it.
pub const RETRY_AFTER_MAX: Duration = Duration::from_mins(10);

/// The time without a confirmed message after which an action assumes an outage, and limits its retries.
pub const OUTAGE_AFTER: Duration = Duration::from_secs(10);

/// The longest pause in an outage before a sender tries another client.
pub const OUTAGE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long after a lost connection an action assumes that a message may close the next one too.
pub const UNSTABLE_PERIOD: Duration = Duration::from_secs(30);

/// Later messages of a client that are tried between two pauses in an outage, while its oldest message is rejected.
///
/// Full: it goes on after the pause.
pub const PROBES_MAX: u32 = 1024;

/// How many of those may fail with a retryable error.
///
/// Full: it goes on after the pause.
pub const PROBES_RETRIED_MAX: u32 = 4;

/// How often a message must fail with a retryable error while others succeed.
///
/// Full: it is rejected, once `reject_after` has passed.
pub const STRIKES: u32 = 3;

/// How long a rejected message waits for a later one, whose success would show that the target works.
///
/// Full: the next rejection is final, unless the action holds its backlog.
pub const LONE_REJECTION_WAIT: Duration = Duration::from_secs(1);

/// How long an action remembers that its target fails at random.
///
/// Full: it needs new evidence.
pub const FLAKINESS_LIFETIME: Duration = Duration::from_mins(10);

/// Requests that succeed after the batch size was halved.
///
/// Full: it is doubled again, up to `batch_size`.
pub const BATCHES_BEFORE_GROWTH: u32 = 16;

/// The time limit of a connectivity test.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes of a packet from a remote MQTT broker.
///
/// Full: an MQTT 5.0 broker does not send it; with an older one the connection fails.
pub const MQTT_PACKET_BYTES_MAX: u32 = 16 << 20;

/// Bytes that wait for the socket of an MQTT connection, or for the rules of its source.
///
/// Full: the connection takes no more messages until they have left.
pub const MQTT_PENDING_BYTES_MAX: usize = 1 << 20;

/// Bytes of unacknowledged messages on an MQTT connection that sources share with actions.
///
/// Full: further messages of QoS 0 are dropped. At twice as much, the connection is no longer read.
pub const MQTT_INBOX_BYTES_MAX: usize = 8 << 20;
