//! What is measured of a tenant.

/// What a tenant has now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantLevel {
    /// Connected clients.
    Connections,
    /// Sessions, connected or offline.
    Sessions,
    /// Subscriptions of connected clients.
    Subscriptions,
    /// Bytes of session queues on disk.
    QueuedBytes,
    /// Retained messages.
    RetainedMessages,
    /// Their bytes.
    RetainedBytes,
    /// Delayed messages.
    DelayedMessages,
}

/// What a tenant has used so far. The order is part of a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantTotal {
    /// PUBLISH packets from its clients.
    MessagesReceived,
    /// PUBLISH packets to its clients.
    MessagesSent,
    /// Bytes of all packets from its clients.
    BytesReceived,
    /// Bytes of all packets to its clients.
    BytesSent,
    /// Connections that were refused at one of its limits.
    ConnectionsRefused,
    /// Subscriptions that were refused at a limit.
    SubscriptionsRefused,
    /// Messages that were refused at a limit, or dropped at its limit on queued bytes.
    MessagesRefused,
}

/// A value for each [`TenantLevel`], by its discriminant.
pub type TenantLevels = [u64; 7];

/// A value for each [`TenantTotal`], by its discriminant.
pub type TenantTotals = [u64; 7];
