//! Bounds of session replication, and what happens at each.

use core::time::Duration;

/// Bytes of a proxied client that its leader has not consumed; the last packet may exceed it. Full:
/// reading from the client pauses.
pub(crate) const PROXY_WINDOW_BYTES: u32 = 64 << 10;

/// Bytes of shared payloads that are copied into a channel at a time. Full: their connections wait, and other frames pass.
pub(crate) const PROXY_PAYLOAD_BYTES_MAX: usize = 1 << 20;

/// Large payloads that a shard remembers, to share them between proxied connections. Full: the oldest is forgotten.
pub(crate) const PROXY_PAYLOADS_MAX: usize = 16;

/// How long a proxied client stays connected to a deposed leader that does not close it. At the limit, its own node does.
pub(crate) const DEPOSED_LEADER_WAIT: Duration = Duration::from_millis(300);

/// How long a proxied CONNECT waits for its leader after the connect timeout. Full: it is refused.
pub(crate) const PROXY_OPEN_GRACE: Duration = Duration::from_secs(30);

/// Bytes of a shard's messages for replicated sessions that await their commit. Full: such publishes are parked, as for the store.
pub(crate) const UNCONFIRMED_BYTES_MAX: usize = 16 << 20;

/// Messages retransmitted to new leaders in a turn. Full: the next turn continues.
pub(crate) const RETRANSMISSIONS_PER_TURN_MAX: usize = 1024;

/// How long a deposed leader keeps the filters of ended subscriptions. After that, all messages wait for the next leaders.
pub(crate) const FILTERS_KEPT_FOR: Duration = Duration::from_mins(1);

/// Kept filters that are removed in a tick. The next tick continues.
pub(crate) const FILTER_RELEASES_PER_TICK_MAX: usize = 4096;

/// How long a clean CONNECT waits for the will of the connection that it evicts on another node. Full: it proceeds at the next tick.
pub(crate) const EVICTED_WILL_WAIT: Duration = Duration::from_millis(20);

/// Sessions whose claims are reported to their leaders in a tick. Full: the next tick continues.
pub(crate) const CLAIM_REPORTS_PER_TICK_MAX: usize = 4096;

/// Records in a shard's outboxes that are not forwarded yet. Full: QoS 2 publishes are parked, as for the store.
pub(crate) const OUTBOX_RECORDS_MAX: usize = 16_384;

/// Bytes of those records. Full: the same.
pub(crate) const OUTBOX_BYTES_MAX: usize = 16 << 20;

/// Retained writes of other nodes that await a shard's sync. Full: further ones are ignored, and their senders retry.
pub(crate) const RETAINED_UNSYNCED_MAX: usize = 65_536;

/// Bytes of those writes. Full: the same.
pub(crate) const RETAINED_UNSYNCED_BYTES_MAX: usize = 16 << 20;

/// Import chunks that await their commit on a shard. Full: further ones are refused, and their senders retry.
pub(crate) const IMPORT_CHUNKS_MAX: usize = 256;

/// Sessions that a shard checks for a will without a copy in a tick. The next tick continues.
pub(crate) const WILL_SCAN_PER_TICK_MAX: usize = 1024;

/// Wills of a lost node's clean sessions that a shard publishes per retry interval. The next one continues.
pub(crate) const WILL_COPIES_PER_RETRY_MAX: usize = 4096;

/// Sessions or placeholders of lost partitions that a shard removes in a turn. The next turn continues.
pub(crate) const UNLOADS_PER_TURN_MAX: usize = 512;

/// Sessions that it checks for a lost partition in a turn. The next turn continues.
pub(crate) const UNLOAD_VISITS_PER_TURN_MAX: usize = 16_384;

/// Sessions whose clients an isolated shard disconnects in a tick. The next tick continues.
pub(crate) const ISOLATED_SESSIONS_PER_TICK_MAX: usize = 2048;

/// Failed nodes whose old transmissions a shard refuses. Full: those that the map no longer has are forgotten.
pub(super) const FAILURES_MAX: usize = 1024;
