//! Admin queries and their replies.

mod clients;
mod messages;

use core::time::Duration;

use cluster_link::PeerSet;
use store_model::{Answer, Read, WallClock};
use wire_message::{ClientId, Qos, TopicFilter, TopicName};
use wire_mqtt::ReasonCode;

use super::control::OwnedPrincipal;
use super::diagnostics::Diagnostic;
use super::ring::RetainedQuery;
use super::trace::TopicCounts;
use crate::access::AclRequest;
use crate::settings::SlowSettings;

pub use self::clients::{
    AdminSubscription, ClientFilter, ClientView, ConnectionView, SlowState, SlowView,
    SubscriptionFilter, SubscriptionView,
};
pub use self::messages::{
    DelayedId, DelayedView, MessageView, MessagesOf, MessagesPage, RetainedPage, RetainedView,
};

/// An operator's query or command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminQuery {
    /// Connected clients as the ACL sees them: all, or the one with this ID. Answered with [`AdminReply::Access`].
    Access(PageRequest<Option<Box<str>>>),
    /// A delayed message is to be forgotten. Answered with [`AdminReply::Done`].
    Cancel(DelayedId),
    /// Sessions, with and without a client. Answered with [`AdminReply::Clients`].
    Clients(PageRequest<ClientFilter>),
    /// Delayed messages behind this one. Answered with [`AdminReply::Delayed`].
    Delayed(DelayedId),
    /// The most recent drops and denials of each cause. Answered with [`AdminReply::Drops`].
    Drops,
    /// The client is to go, told 0x98, and its session to end, whether it is there or not. Answered with
    /// [`AdminReply::Done`].
    End(Box<str>),
    /// The topic's retained message is to go. Answered with [`AdminReply::Done`].
    Forget(TopicName),
    /// What others have said about a client's rights is to be asked again, also about what it has; `None`: everybody's.
    /// Answered with [`AdminReply::Done`].
    ForgetRights(Option<Box<str>>),
    /// The slow clients that are kept are to be forgotten. Answered with [`AdminReply::Done`].
    ForgetSlow,
    /// Asks the translators of gateway clients. The driver answers, with [`AdminReply::Gateway`].
    Gateway {
        /// Client IDs, at most [`INQUIRY_ROWS_MAX`].
        clients: Vec<Box<str>>,
        /// A command's name and its arguments as a JSON object; `None` asks for the protocol's fields.
        command: Option<(Box<str>, Box<str>)>,
    },
    /// Slow clients are to be kept from now on, or not. Answered with [`AdminReply::Done`].
    KeepSlow(Option<SlowSettings>),
    /// Slow clients that are kept. Answered with [`AdminReply::KeptSlow`].
    KeptSlow,
    /// Messages that a client has not acknowledged, or that wait for it. Answered with [`AdminReply::Messages`].
    Messages(MessagesOf),
    /// Messages to publish in the broker's name. Answered with [`AdminReply::Published`].
    Publish(Vec<PublishRequest>),
    /// A read from the store. Answered with [`AdminReply::Stored`] when it completes.
    ReadStore(Read),
    /// Retained messages of the topics that the shard owns. Answered with [`AdminReply::Retained`].
    Retained(RetainedQuery),
    /// Clients that keep messages waiting for so long. Answered with [`AdminReply::Slow`].
    Slow(PageRequest<Duration>),
    /// A client is to have a subscription. Answered with [`AdminReply::Subscribed`].
    Subscribe(Box<AdminSubscription>),
    /// Subscriptions. Answered with [`AdminReply::Subscriptions`].
    Subscriptions(PageRequest<SubscriptionFilter>),
    /// How many messages there were on topics that are counted. Answered with [`AdminReply::TopicCounts`].
    TopicCounts,
    /// Topic filters that sessions want, each once, as [`SubscriptionView::filter`] shows them. Answered with [`AdminReply::Topics`].
    Topics(PageRequest<()>),
    /// What went wrong for a client lately. Answered with [`AdminReply::Troubles`].
    Troubles(Box<str>),
    /// A client is to have a subscription no more: its id, and the filter as it would name it. Answered with
    /// [`AdminReply::Subscribed`].
    Unsubscribe(Box<str>, Box<str>),
    /// Which other nodes want this topic filter, as far as the shard knows. Answered with [`AdminReply::WantedFar`].
    WantedFar(Box<str>),
    /// Which of these topic filters sessions want; [`INQUIRY_ROWS_MAX`] at the most. Answered with [`AdminReply::Wants`].
    Wants(Vec<Box<str>>),
}

/// The answer to an [`AdminQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminReply {
    /// The next clients. One with many subscriptions continues in the first row of the next page.
    Access(ListPage<AccessView>),
    /// How many messages were taken, from the first on, and the full buffer that refused the next.
    BufferFull(usize, Box<str>),
    /// Those that fit.
    Clients(ListPage<ClientView>),
    /// The next ones, the first due first; fewer than [`INQUIRY_ROWS_MAX`]: there are no more.
    Delayed(Vec<DelayedView>),
    /// Whether there was such a thing here.
    Done(bool),
    /// The newest first, each with its client if the session is found.
    Drops(Vec<(Option<ClientId>, Diagnostic)>),
    /// For each client that is connected here, its ID and a JSON result or an error message.
    Gateway(Vec<(Box<str>, Result<String, String>)>),
    /// All, in no order.
    KeptSlow(Vec<SlowView>),
    /// The next ones, [`INQUIRY_ROWS_MAX`] at the most; `None`: there is no such client here.
    Messages(Option<MessagesPage>),
    /// How many messages were taken, from the first on: the others found no room in the internal publishes.
    Published(usize),
    /// Those that match.
    Retained(RetainedPage),
    /// Those that fit.
    Slow(ListPage<SlowView>),
    /// The store's answer, and the clock for its times. [`Answer::Unreadable`] also if the store is absent or busy.
    Stored(Box<Answer>, WallClock),
    /// What the client would be told; `None`: it is not here.
    Subscribed(Option<ReasonCode>),
    /// Those that fit.
    Subscriptions(ListPage<SubscriptionView>),
    /// All, by filter.
    TopicCounts(Vec<(TopicFilter, TopicCounts)>),
    /// All that sessions of the shard want.
    Topics(ListPage<Box<str>>),
    /// What is known, the newest first.
    Troubles(Vec<Diagnostic>),
    /// The numbers of those nodes.
    WantedFar(PeerSet),
    /// One for each that was asked about.
    Wants(Vec<bool>),
}

/// A connected client as the ACL sees it.
#[derive(Clone, Debug)]
pub struct AccessView {
    /// Its identity.
    pub principal: OwnedPrincipal,
    /// Its subscriptions, except automatic ones, which need no authorization.
    pub subscriptions: Vec<AclRequest>,
}

/// Grants can't be compared, so the client ID stands for the identity.
impl PartialEq for AccessView {
    fn eq(&self, other: &Self) -> bool {
        self.principal.client == other.principal.client && self.subscriptions == other.subscriptions
    }
}

impl Eq for AccessView {}

/// A place in a shard's lists. What is there all the time while a list is read from its first place to its end
/// is in it once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListCursor {
    /// The place of a session.
    pub session: u32,
    /// Among its subscriptions; in a list of topics, among all.
    pub subscription: u32,
}

/// A request for one page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest<F> {
    /// Where to begin.
    pub from: ListCursor,
    /// Of what fits, this many are passed over first.
    pub skip: u32,
    /// Rows at the most; never more than [`INQUIRY_ROWS_MAX`].
    pub rows_max: usize,
    /// What has to fit.
    pub filter: F,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage<T> {
    /// What fits, in the order of places. May be empty though more follows.
    pub rows: Vec<T>,
    /// How many were passed over.
    pub skipped: u32,
    /// Where to go on; `None`: the list has ended.
    pub next: Option<ListCursor>,
}

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishRequest {
    /// Where.
    pub topic: TopicName,
    /// What.
    pub payload: Box<[u8]>,
    /// As [`wire_message::MessageRef::properties`].
    pub properties: Box<[u8]>,
    /// Quality of service.
    pub qos: Qos,
    /// Whether it is to be retained.
    pub retain: bool,
    /// Seconds for which it is worth delivering.
    pub expiry_s: Option<u32>,
}
