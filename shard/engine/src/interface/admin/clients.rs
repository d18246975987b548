//! Clients and subscriptions as admin queries show them.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use shard_topics::Subscription;
use store_model::{ClientSession, Number, UnixMillis};
use wire_message::{ClientId, Qos, ShardId, TopicName};
use wire_mqtt::Version;

use crate::access::{ClientAttributes, TlsSuite};
use crate::metrics::Traffic;

/// A filter on sessions. All given conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFilter {
    /// The exact client ID, looked up without a scan.
    pub client: Option<Box<str>>,
    /// A substring of the client ID.
    pub client_part: Option<Box<str>>,
    /// The exact username. An offline session has one only if the revocation of its user has disconnected it.
    pub username: Option<Box<str>>,
    /// A substring of the username.
    pub username_part: Option<Box<str>>,
    /// The client's IP address.
    pub address: Option<IpAddr>,
    /// A listener, such as `tcp:default`, or all listeners of a gateway, such as `stomp:`.
    pub listener: Option<Box<str>>,
    /// The protocol version.
    pub version: Option<Version>,
    /// The Clean Start flag of its CONNECT.
    pub clean_start: Option<bool>,
    /// Whether the client is connected.
    pub connected: Option<bool>,
    /// Matches clients whose current connection began at or after this time.
    pub since: Option<UnixMillis>,
    /// Matches clients whose current connection began at or before this time.
    pub until: Option<UnixMillis>,
    /// The earliest and the latest time at which the session was created.
    pub created: (Option<UnixMillis>, Option<UnixMillis>),
    /// The minimum number of queued messages.
    pub queued_min: u64,
}

impl ClientFilter {
    /// Whether the filter can be evaluated on the session alone.
    pub(crate) const fn needs_only_session(&self) -> bool {
        self.username.is_none() && self.username_part.is_none() && !self.needs_connection()
    }

    /// Whether the filter has conditions on the connection.
    pub(crate) const fn needs_connection(&self) -> bool {
        let has_transport =
            self.address.is_some() || self.listener.is_some() || self.version.is_some();
        has_transport || self.clean_start.is_some() || self.since.is_some() || self.until.is_some()
    }
}

/// A session and its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientView {
    /// The client id.
    pub client: ClientId,
    /// The username of a connected client, if any.
    pub username: Option<Box<str>>,
    /// The attributes of a connected client.
    pub attributes: ClientAttributes,
    /// The mount point, or empty.
    pub mountpoint: Box<str>,
    /// The connection, or the time of the disconnect.
    pub connection: Result<ConnectionView, UnixMillis>,
    /// The address of an offline client, if it is still cached.
    pub last_address: Option<IpAddr>,
    /// When the session began, or was loaded after a restart or a migration.
    pub created_at: UnixMillis,
    /// The Session Expiry Interval in seconds. [`u32::MAX`] means never.
    pub expiry_s: u32,
    /// Whether the session is persisted.
    pub is_stored: bool,
    /// Whether it was copied from another broker, and no client has resumed it.
    pub is_imported: bool,
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// The subscription limit.
    pub subscriptions_max: u32,
    /// Messages sent to the client that it has not acknowledged.
    pub inflight: usize,
    /// The in-flight limit. The client's Receive Maximum may be lower.
    pub inflight_max: u16,
    /// The number of queued messages.
    pub queued: u64,
    /// Where its stored queue is, if `queued` and `inflight` may lack the entries from before a restart or failover.
    pub unmeasured: Option<(ShardId, Number)>,
    /// The queue length limit.
    pub queued_max: u32,
    /// QoS 2 messages from the client whose PUBREL is awaited.
    pub awaiting_release: usize,
    /// The limit on `awaiting_release`.
    pub awaiting_release_max: u32,
}

/// A client's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionView {
    /// The peer address.
    pub peer: SocketAddr,
    /// The listener's name, such as `tcp:default`.
    pub listener: Box<str>,
    /// The protocol version.
    pub version: Version,
    /// The Clean Start flag of its CONNECT.
    pub clean_start: bool,
    /// The cipher suite, if the connection has TLS.
    pub tls: Option<TlsSuite>,
    /// The keep alive in force, seconds; 0: none.
    pub keep_alive_s: u16,
    /// The in-flight limit in force, which honours the client's Receive Maximum.
    pub inflight_limit: u16,
    /// When the connection was accepted.
    pub since: UnixMillis,
    /// Traffic from the client.
    pub received: Traffic,
    /// Traffic to the client.
    pub sent: Traffic,
}

/// A filter on subscriptions. All given conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionFilter {
    /// The exact client ID, looked up without a scan.
    pub client: Option<Box<str>>,
    /// The filter as [`SubscriptionView::filter`] shows it.
    pub filter: Option<Box<str>>,
    /// A topic that the filter must match.
    pub topic: Option<TopicName>,
    /// The group of a shared subscription.
    pub group: Option<Box<str>>,
    /// The quality of service granted.
    pub qos: Option<Qos>,
}

/// A subscription of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionView {
    /// The client ID.
    pub client: ClientId,
    /// The full filter, with the mount point and prefixes such as `$share/<group>/`.
    pub filter: Box<str>,
    /// The subscription options.
    pub subscription: Subscription,
}

/// A subscription that an operator makes for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminSubscription {
    /// The client id.
    pub client: Box<str>,
    /// The record of an offline session, whose user name and mount point are only on disk.
    pub record: Option<Box<ClientSession>>,
    /// The filter as the client would send it.
    pub filter: Box<str>,
    /// The subscription options.
    pub subscription: Subscription,
}

/// A slow subscriber and its message with the highest latency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowView {
    /// The client id.
    pub client: ClientId,
    /// The topic with its mount point, or empty if it is no longer known.
    pub topic: Box<str>,
    /// The latency, as defined by [`crate::SlowKind`].
    pub waits: Duration,
    /// The delivery state.
    pub state: SlowState,
    /// The time of the measurement.
    pub at: UnixMillis,
}

/// The delivery state of a slow subscriber's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowState {
    /// Sent and not yet acknowledged.
    Sent,
    /// Delivered.
    Taken,
    /// Queued.
    Waiting,
}
