//! Clients and subscriptions as admin queries show them.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use shard_topics::Subscription;
use store_model::UnixMillis;
use wire_message::{ClientId, Qos};
use wire_mqtt::Version;

use crate::access::{ClientAttributes, TlsSuite};
use crate::metrics::Traffic;

/// Which sessions are wanted: everything that is given has to hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFilter {
    /// The client id. Found without looking at others.
    pub client: Option<Box<str>>,
    /// A part of the client id.
    pub client_part: Option<Box<str>>,
    /// The user name. A session whose client is away has none.
    pub username: Option<Box<str>>,
    /// A part of the user name.
    pub username_part: Option<Box<str>>,
    /// Where the client is.
    pub address: Option<IpAddr>,
    /// The listener it came through: `tcp:default`; or all listeners of a gateway: `stomp:`.
    pub listener: Option<Box<str>>,
    /// What it speaks.
    pub version: Option<Version>,
    /// The Clean Start flag of its CONNECT.
    pub clean_start: Option<bool>,
    /// Whether it is there.
    pub connected: Option<bool>,
    /// It is there, and came at this time or later.
    pub since: Option<UnixMillis>,
    /// It is there, and came at this time or earlier.
    pub until: Option<UnixMillis>,
    /// The earliest and the latest time at which the session was created.
    pub created: (Option<UnixMillis>, Option<UnixMillis>),
    /// The minimum number of queued messages.
    pub queued_min: u64,
}

impl ClientFilter {
    /// Whether sessions alone say if they fit.
    pub(crate) const fn is_about_sessions(&self) -> bool {
        self.username.is_none() && self.username_part.is_none() && !self.is_about_connections()
    }

    /// Whether connections have to be looked at.
    pub(crate) const fn is_about_connections(&self) -> bool {
        let is_where = self.address.is_some() || self.listener.is_some() || self.version.is_some();
        is_where || self.clean_start.is_some() || self.since.is_some() || self.until.is_some()
    }
}

/// A session and its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientView {
    /// The client id.
    pub client: ClientId,
    /// The user name, if the client is there and has one.
    pub username: Option<Box<str>>,
    /// What else is known of the client, while it is there.
    pub attributes: ClientAttributes,
    /// What stands before its topics in the broker; empty: nothing.
    pub mountpoint: Box<str>,
    /// The client's connection, or since when there is none.
    pub connection: Result<ConnectionView, UnixMillis>,
    /// When the session began, or was loaded after a restart or a migration.
    pub created_at: UnixMillis,
    /// For how long the session outlives the connection, seconds; [`u32::MAX`]: for ever.
    pub expiry_s: u32,
    /// Whether the session outlives the process.
    pub is_stored: bool,
    /// Subscriptions.
    pub subscriptions: usize,
    /// Bound on them.
    pub subscriptions_max: u32,
    /// Messages sent to the client that it has not acknowledged.
    pub inflight: usize,
    /// Bound on them, unless the client allows fewer.
    pub inflight_max: u16,
    /// Messages that wait for the client.
    pub queued: u64,
    /// Bound on them.
    pub queued_max: u32,
    /// QoS 2 messages from the client whose PUBREL is awaited.
    pub awaiting_release: usize,
    /// Bound on them.
    pub awaiting_release_max: u32,
}

/// A client's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionView {
    /// The far end.
    pub peer: SocketAddr,
    /// The listener it came through.
    pub listener: Box<str>,
    /// What the client speaks.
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
    /// What the client has sent.
    pub received: Traffic,
    /// What it was sent.
    pub sent: Traffic,
}

/// Which subscriptions are wanted: everything that is given has to hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionFilter {
    /// The client id. Found without looking at others.
    pub client: Option<Box<str>>,
    /// The filter as [`SubscriptionView::filter`] shows it.
    pub filter: Option<Box<str>>,
    /// The group of a shared subscription.
    pub group: Option<Box<str>>,
    /// The quality of service granted.
    pub qos: Option<Qos>,
}

/// A subscription of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionView {
    /// Whose.
    pub client: ClientId,
    /// To what, in the broker's names: with mount point, `$share/<group>/` and the like.
    pub filter: Box<str>,
    /// How.
    pub subscription: Subscription,
}

/// A subscription that an operator makes for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminSubscription {
    /// The client id.
    pub client: Box<str>,
    /// The filter as the client would name it.
    pub filter: Box<str>,
    /// How.
    pub subscription: Subscription,
}

/// A client, and the message for which it takes longest, or took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowView {
    /// The client id.
    pub client: ClientId,
    /// The message's topic, in the broker's names; empty if it was forgotten meanwhile.
    pub topic: Box<str>,
    /// How long it took: what counts of that, see [`crate::SlowKind`].
    pub waits: Duration,
    /// What has become of the message.
    pub state: SlowState,
    /// When that was so.
    pub at: UnixMillis,
}

/// How far a message for a slow client has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowState {
    /// The client was sent it and has not acknowledged it.
    Sent,
    /// The client has it.
    Taken,
    /// It waits for those before it.
    Waiting,
}
