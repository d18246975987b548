//! Admin queries and their replies.

mod clients;
mod copies;
mod messages;
mod receipts;

use std::collections::BTreeSet;
use std::sync::Arc;

use core::time::Duration;

use cluster_link::PeerSet;
use shard_topics::{BranchQuery, Branches};
use store_model::{Answer, ClientSession, Read, WallClock};
use wire_message::{ClientId, PublisherId, Qos, Serial, TopicFilter, TopicName};
use wire_mqtt::ReasonCode;

use super::activity::{ActivityPage, ActivityQuery};
use super::control::OwnedPrincipal;
use super::diagnostics::{Diagnostic, DropSample, RefusalView};
use super::gaps::{GapReport, KnownGroups};
use super::ring::{NotRetained, RetainedQuery};
use super::trace::TopicCounts;
use super::{StreamMismatch, StreamQuery, StreamReply};
use crate::access::{AclRequest, RevokedUsers};
use crate::settings::SlowSettings;

pub use self::clients::{
    AdminSubscription, ClientFilter, ClientView, ConnectionView, SlowState, SlowView,
    SubscriptionFilter, SubscriptionView,
};
pub use self::copies::{CopyOutcome, RetainedCopy, SessionCopy};
pub use self::messages::{
    DelayedId, DelayedView, MessageView, MessagesOf, MessagesPage, RetainedPage, RetainedView,
    Withdrawal, WithdrawalOutcome,
};
pub use self::receipts::Receipt;

/// An operator's query or command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminQuery {
    /// Connected clients as the ACL sees them: all, or the one with this ID. Answered with [`AdminReply::Access`].
    Access(PageRequest<Option<Box<str>>>),
    /// What the ACL would be asked about a client's request. Answered with [`AdminReply::AclProbe`].
    AclProbe(Box<AclProbe>),
    /// When clients were connected and active. Answered with [`AdminReply::Activity`].
    Activity(ActivityQuery),
    /// Count retained topics by branch. Answered with [`AdminReply::Branches`].
    Branches(Box<BranchQuery>),
    /// Retain those of these messages whose topics the shard owns, without publishing them. Answered with
    /// [`AdminReply::RetainedCopied`], or with [`AdminReply::Done`] if the store has no room now.
    CopyRetained(Arc<[RetainedCopy]>),
    /// Create or complete an offline session. Answered with [`AdminReply::SessionCopied`].
    CopySession(Arc<SessionCopy>),
    /// Set a connected client's keep alive, in seconds. Answered with [`AdminReply::Done`].
    KeepAlive(Box<str>, u16),
    /// Cancel a delayed message. Answered with [`AdminReply::Done`].
    Cancel(DelayedId),
    /// List connected and offline sessions. Answered with [`AdminReply::Clients`].
    Clients(PageRequest<ClientFilter>),
    /// The sessions of at most [`crate::limits::ADMIN_ROWS_MAX`] client IDs. Answered with [`AdminReply::Clients`].
    ClientsOf(Arc<BTreeSet<Box<str>>>),
    /// Discard the wills of at most [`crate::limits::ADMIN_ROWS_MAX`] client IDs. Answered with [`AdminReply::Done`].
    DiscardWills(Arc<BTreeSet<Box<str>>>),
    /// Like [`Self::End`] for at most [`crate::limits::ADMIN_ROWS_MAX`] client IDs, but their wills and recent disconnects are
    /// discarded. Answered with [`AdminReply::Done`] once this and all earlier writes of the shard are durable.
    Remove(Arc<BTreeSet<Box<str>>>),
    /// List the delayed messages after this one. Answered with [`AdminReply::Delayed`].
    Delayed(DelayedId),
    /// The most recent drops and denials of each cause. Answered with [`AdminReply::Drops`].
    Drops,
    /// Watch these shared subscriptions for gaps. Answered with [`AdminReply::Gaps`].
    Gaps(Arc<KnownGroups>),
    /// The recent refusals: all, or those of a client ID or IP address. Answered with
    /// [`AdminReply::Refusals`].
    Refusals(Option<Box<str>>),
    /// End a session, and disconnect its client with 0x98 if it is connected. Answered with
    /// [`AdminReply::Done`].
    End(Box<str>),
    /// Disconnect a client with 0x98 if it is connected, and keep its session. Answered with [`AdminReply::Done`].
    Disconnect(Box<str>),
    /// Disconnect the clients of the newest revocation, from this session index on. Answered with [`AdminReply::Revoked`].
    /// Each version must reach all sessions before the next begins.
    Revoke(Arc<RevokedUsers>, u32),
    /// How messages name at most [`crate::limits::ADMIN_ROWS_MAX`] client IDs. Answered with [`AdminReply::Publishers`].
    Publishers(Arc<BTreeSet<Box<str>>>),
    /// Delete a topic's retained message. Answered with [`AdminReply::Done`].
    DeleteRetained(TopicName),
    /// Invalidate the cached ACL decisions of one client, or of all for `None`, and recheck what
    /// was already granted. Answered with [`AdminReply::Done`].
    ClearAclCache(Option<Box<str>>),
    /// Clear the slow subscriber records. Answered with [`AdminReply::Done`].
    ClearSlow,
    /// Asks the translators of gateway clients. The driver answers, with [`AdminReply::Gateway`].
    Gateway {
        /// Client IDs, at most [`crate::limits::ADMIN_ROWS_MAX`].
        clients: Vec<Box<str>>,
        /// A command's name and its arguments as a JSON object; `None` asks for the protocol's fields.
        command: Option<(Box<str>, Box<str>)>,
    },
    /// Enable or disable slow subscriber tracking. Answered with [`AdminReply::Done`].
    TrackSlow(Option<SlowSettings>),
    /// List the slow subscriber records. Answered with [`AdminReply::SlowRecords`].
    SlowRecords,
    /// Write encoded [`store_model::ImportItem`]s to a partition. Answered with [`AdminReply::Done`]: true once they are
    /// committed, and false if they must be sent again.
    Import(u16, Box<[u8]>),
    /// List a client's in-flight or queued messages. Answered with [`AdminReply::Messages`].
    Messages(MessagesOf),
    /// Count the traffic of open connections for their tenants and apply new rate limits, from this session index on. Answered
    /// with [`AdminReply::Metered`].
    MeterTenants(u32),
    /// Messages to publish in the broker's name. Answered with [`AdminReply::Published`].
    Publish(Vec<PublishRequest>),
    /// A read from the store. Answered with [`AdminReply::Stored`] when it completes.
    ReadStore(Read),
    /// Retained messages of the topics that the shard owns. Answered with [`AdminReply::Retained`].
    Retained(RetainedQuery),
    /// List the partitions that the shard leads and has loaded. Answered with [`AdminReply::ServedPartitions`].
    ServedPartitions,
    /// List the clients whose messages have waited at least this long. Answered with
    /// [`AdminReply::Slow`].
    Slow(PageRequest<Duration>),
    /// A query about the stream or queue with this name. Answered with [`AdminReply::Stream`].
    Stream(Arc<str>, StreamQuery),
    /// List the streams of this shard that differ from the configuration. Answered with [`AdminReply::StreamMismatches`].
    StreamMismatches,
    /// Add a subscription for a client. Answered with [`AdminReply::Subscribed`].
    Subscribe(Box<AdminSubscription>),
    /// Subscriptions. Answered with [`AdminReply::Subscriptions`].
    Subscriptions(PageRequest<SubscriptionFilter>),
    /// Read the topic metrics. Answered with [`AdminReply::TopicCounts`].
    TopicCounts,
    /// List the distinct subscribed filters, in the form of [`SubscriptionView::filter`]. Answered
    /// with [`AdminReply::Topics`].
    Topics(PageRequest<()>),
    /// List a client's recent diagnostics. Answered with [`AdminReply::Diagnostics`].
    Diagnostics(Box<str>),
    /// Remove a subscription, given the client ID and the filter as the client would send it, and
    /// [`AdminSubscription::record`]. Answered with [`AdminReply::Subscribed`].
    Unsubscribe(Box<str>, Box<str>, Option<Box<ClientSession>>),
    /// Remove a message from a client's queue. Answered with [`AdminReply::Withdrawn`].
    Withdraw(Arc<Withdrawal>),
    /// List the other nodes known to have interest in this filter. Answered with
    /// [`AdminReply::RemoteInterest`].
    RemoteInterest(Box<str>),
    /// Check which of these filters, at most [`crate::limits::ADMIN_ROWS_MAX`], have subscribers. Answered with
    /// [`AdminReply::HasInterest`].
    HasInterest(Vec<Box<str>>),
}

/// The answer to an [`AdminQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminReply {
    /// The next clients. One with many subscriptions continues in the first row of the next page.
    Access(ListPage<AccessView>),
    /// The request with its effective topic, and whether it can be filtered; or why the client or the topic is refused.
    AclProbe(Result<(AclRequest, bool), ReasonCode>),
    /// Open or ended connections.
    Activity(ActivityPage),
    /// The next branches of retained topics.
    Branches(Branches),
    /// The number of leading messages accepted. The next could not be delayed.
    DelayRefused(usize),
    /// The number of leading messages accepted. The effective topic of the next is invalid or reserved.
    TopicRefused(usize),
    /// The result for each message that the shard owns, by its index.
    RetainedCopied(Vec<(usize, Result<(), NotRetained>)>),
    /// The outcome, and the filters that were refused.
    SessionCopied(CopyOutcome, Vec<Box<str>>),
    /// All messages are accepted, and those with these indexes had no subscriber. Only with
    /// [`crate::Settings::emqx_compatibility`].
    Unmatched(Vec<usize>),
    /// The number of leading messages accepted, and the full buffer that refused the next.
    BufferFull(usize, Box<str>),
    /// The number of leading messages accepted. A full declared queue refused the next.
    QueueFull(usize),
    /// A page of matching clients.
    Clients(ListPage<ClientView>),
    /// A page of delayed messages by due time. Fewer than [`crate::limits::ADMIN_ROWS_MAX`] means that it is the
    /// last.
    Delayed(Vec<DelayedView>),
    /// How many of the retained messages existed on this shard.
    Deleted(usize),
    /// Whether the target existed on this shard.
    Done(bool),
    /// The newest first, each with its client if the session is found; and the sampled drops.
    Drops(Vec<(Option<ClientId>, Diagnostic)>, Vec<DropSample>),
    /// What has happened since the last such query.
    Gaps(GapReport),
    /// The newest refusals of each cause.
    Refusals(Vec<RefusalView>),
    /// For each client that is connected here, its ID and a JSON result or an error message.
    Gateway(Vec<(Box<str>, Result<String, String>)>),
    /// All slow subscriber records, unordered.
    SlowRecords(Vec<SlowView>),
    /// A page of at most [`crate::limits::ADMIN_ROWS_MAX`] messages, or `None` if the client is not on this
    /// shard.
    Messages(Option<MessagesPage>),
    /// The session index at which to continue, or `None` at the end.
    Metered(Option<u32>),
    /// The number of leading messages accepted. The rest did not fit in the queue of internal
    /// publishes.
    Published(usize),
    /// One for each client ID.
    Publishers(Vec<PublisherId>),
    /// The session index at which to continue, or `None` at the end.
    Revoked(Option<u32>),
    /// A page of matching retained messages.
    Retained(RetainedPage),
    /// Their numbers; none on a standalone broker.
    ServedPartitions(Vec<u16>),
    /// A page of matching clients.
    Slow(ListPage<SlowView>),
    /// The store's answer, and the clock for its times. [`Answer::Unreadable`] also if the store is absent or busy.
    Stored(Box<Answer>, WallClock),
    /// The answer of a stream's leader.
    Stream(Box<StreamReply>),
    /// The streams that differ from the configuration, by name.
    StreamMismatches(Vec<(Arc<str>, StreamMismatch)>),
    /// The reason code that the client would get, or `None` if it is not on this shard.
    Subscribed(Option<ReasonCode>),
    /// A page of matching subscriptions.
    Subscriptions(ListPage<SubscriptionView>),
    /// The counters of each monitored filter.
    TopicCounts(Vec<(TopicFilter, TopicCounts)>),
    /// A page of the shard's subscribed filters.
    Topics(ListPage<Box<str>>),
    /// The diagnostics, newest first.
    Diagnostics(Vec<Diagnostic>),
    /// Whether the message was removed.
    Withdrawn(WithdrawalOutcome),
    /// The interested nodes.
    RemoteInterest(PeerSet),
    /// One result per filter in the query.
    HasInterest(Vec<bool>),
}

/// A connected client as the ACL sees it.
#[derive(Clone, Debug)]
pub struct AccessView {
    /// Its identity.
    pub principal: OwnedPrincipal,
    /// Its subscriptions, except automatic ones, which need no authorization. The flag is set for those that can be
    /// filtered: they are neither shared nor exclusive.
    pub subscriptions: Vec<(AclRequest, bool)>,
}

/// Grants can't be compared, so the client ID stands for the identity.
impl PartialEq for AccessView {
    fn eq(&self, other: &Self) -> bool {
        self.principal.client == other.principal.client && self.subscriptions == other.subscriptions
    }
}

impl Eq for AccessView {}

/// A client, connected or not, and a request as it would send it.
#[derive(Clone, Debug)]
pub struct AclProbe {
    /// Its identity after authentication.
    pub principal: OwnedPrincipal,
    /// The topic or filter has its prefixes, and is neither rewritten nor mounted.
    pub request: AclRequest,
}

/// As for [`AccessView`], the client ID stands for the identity.
impl PartialEq for AclProbe {
    fn eq(&self, other: &Self) -> bool {
        self.principal.client == other.principal.client && self.request == other.request
    }
}

impl Eq for AclProbe {}

/// A position in a shard's lists. An item that exists throughout a full scan is returned exactly
/// once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListCursor {
    /// The session index.
    pub session: u32,
    /// The index among the session's subscriptions or, in a topic list, among all filters.
    pub subscription: u32,
}

/// A request for one page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest<F> {
    /// The start position.
    pub from: ListCursor,
    /// The number of matching rows to skip.
    pub skip: u32,
    /// The maximum number of rows, capped at [`crate::limits::ADMIN_ROWS_MAX`].
    pub rows_max: usize,
    /// The condition that rows must match.
    pub filter: F,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage<T> {
    /// The matching rows, in cursor order. May be empty even if more pages follow.
    pub rows: Vec<T>,
    /// The number of rows skipped.
    pub skipped: u32,
    /// The cursor for the next page, or `None` at the end.
    pub next: Option<ListCursor>,
}

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishRequest {
    /// The topic name.
    pub topic: TopicName,
    /// The payload.
    pub payload: Box<[u8]>,
    /// As [`wire_message::MessageRef::properties`].
    pub properties: Box<[u8]>,
    /// Quality of service.
    pub qos: Qos,
    /// The RETAIN flag.
    pub retain: bool,
    /// The Message Expiry Interval in seconds.
    pub expiry_s: Option<u32>,
    /// Its serial number, which makes its ID with [`wire_message::PublisherId::BROKER`].
    pub serial: Serial,
}
