//! How urgent each kind of alarm is.

/// The kinds that are [`Severity::Critical`].
const CRITICAL: &[&str] = &[
    "action_failing",
    "backend_down",
    "connects_failing",
    "deliveries_failing",
    "exhook_unfiltered",
    "group_messages_dropped",
    "memory_limit",
    "messages_dropped",
    "mq_full",
    "node_not_ready",
    "partitions_unavailable",
    "publishes_failing",
    "rule_failing",
    "shard_overloaded",
    "shard_silent",
    "store_damaged",
    "store_failed",
    "store_full",
    "store_rolled_back",
    "stream_conflict",
    "waiting_full",
];

/// How urgent an alarm is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients are refused, or messages are lost or not processed.
    Critical,
    /// Clients are served, but something needs attention.
    Warning,
}

impl Severity {
    /// The severity of a kind of alarm.
    pub(super) fn of(kind: &str) -> Self {
        if CRITICAL.contains(&kind) {
            Self::Critical
        } else {
            Self::Warning
        }
    }

    /// The machine-readable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}
