//! A tenant's usage in a response.

use broker_control::TenantUsage;
use serde::Serialize;
use shard_engine::{TenantLevel as Level, TenantTotal as Total};
use utoipa::ToSchema;

/// What a tenant has on all nodes, and its totals since it was first seen. The totals survive a restart and the loss of a node
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = TenantUsage)]
pub(crate) struct Usage {
    connections: u64,
    /// Connected or offline
    sessions: u64,
    /// Those of connected clients
    subscriptions: u64,
    /// Bytes of session queues on disk
    queued_bytes: u64,
    retained_messages: u64,
    retained_bytes: u64,
    delayed_messages: u64,
    /// Total of PUBLISH packets from its clients, and of its messages through the API
    messages_received: u64,
    /// Total of PUBLISH packets to its clients
    messages_sent: u64,
    /// Total bytes of all MQTT packets from its clients
    bytes_received: u64,
    /// Total bytes of all MQTT packets to its clients
    bytes_sent: u64,
    /// Total of connections that were refused at one of its limits
    connections_refused: u64,
    /// Total of subscriptions that were refused at a limit
    subscriptions_refused: u64,
    /// Total of its messages that were refused at a limit, and of those dropped at `max_waiting_bytes`
    messages_refused: u64,
}

impl From<&TenantUsage> for Usage {
    fn from(usage: &TenantUsage) -> Self {
        let (levels, totals) = (usage.levels, usage.totals());
        Self {
            connections: levels[Level::Connections as usize],
            sessions: levels[Level::Sessions as usize],
            subscriptions: levels[Level::Subscriptions as usize],
            queued_bytes: levels[Level::QueuedBytes as usize],
            retained_messages: levels[Level::RetainedMessages as usize],
            retained_bytes: levels[Level::RetainedBytes as usize],
            delayed_messages: levels[Level::DelayedMessages as usize],
            messages_received: totals[Total::MessagesReceived as usize],
            messages_sent: totals[Total::MessagesSent as usize],
            bytes_received: totals[Total::BytesReceived as usize],
            bytes_sent: totals[Total::BytesSent as usize],
            connections_refused: totals[Total::ConnectionsRefused as usize],
            subscriptions_refused: totals[Total::SubscriptionsRefused as usize],
            messages_refused: totals[Total::MessagesRefused as usize],
        }
    }
}
