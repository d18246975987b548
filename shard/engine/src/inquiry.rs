//! What operators ask and want of one shard: lists of clients, subscriptions and retained messages,
//! an end, a publish.
//!
//! Each inquiry costs a shard a bounded amount of work. A list that is longer comes in parts: who asks again from
//! [`Part::next`] gets the next one, and the shard serves its clients in between. It keeps nothing for whoever asks.

mod clients;
mod delayed;
mod messages;
mod retained;
mod slow;
mod subscribe;
mod subscriptions;
mod topics;

use core::time::Duration;

use cluster_link::PeerSet;
use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos, TopicFilter, TopicName};
use wire_mqtt::ReasonCode;

pub use clients::{ClientFilter, ClientView, ConnectionView};
pub use delayed::{DelayedId, DelayedView};
pub use messages::{MessageView, MessagesOf};
pub use retained::{RetainedPart, RetainedView};
pub use slow::{SlowState, SlowView};
pub use subscribe::SubscriptionWish;
pub use subscriptions::{SubscriptionFilter, SubscriptionView};

use crate::decisions::Decisions;
use crate::engine::Engine;
use crate::entry::RetainedQuery;
use crate::limits::{INQUIRY_ROWS_MAX, INQUIRY_WORK_MAX};
use crate::output::Outputs;
use crate::review::NEVER_JUDGED;
use crate::slowest::SlowSettings;
use crate::subscribe::Asked;
use crate::troubles::Trouble;
use crate::watch::TopicCounts;

/// Something an operator wants to know or to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inquiry {
    /// A delayed message is to be forgotten. Answered with [`Finding::Done`].
    Cancel(DelayedId),
    /// Sessions, with and without a client. Answered with [`Finding::Clients`].
    Clients(Wanted<ClientFilter>),
    /// Delayed messages behind this one. Answered with [`Finding::Delayed`].
    Delayed(DelayedId),
    /// The client is to go, told 0x98, and its session to end, whether it is there or not. Answered with
    /// [`Finding::Done`].
    End(Box<str>),
    /// The topic's retained message is to go. Answered with [`Finding::Done`].
    Forget(TopicName),
    /// What others have said about a client's rights is to be asked again, also about what it has; `None`: everybody's.
    /// Answered with [`Finding::Done`].
    ForgetRights(Option<Box<str>>),
    /// The slow clients that are kept are to be forgotten. Answered with [`Finding::Done`].
    ForgetSlow,
    /// Asks the translators of gateway clients. The driver answers, with [`Finding::Gateway`].
    Gateway {
        /// Client IDs, at most [`INQUIRY_ROWS_MAX`].
        clients: Vec<Box<str>>,
        /// A command's name and its arguments as a JSON object; `None` asks for the protocol's fields.
        command: Option<(Box<str>, Box<str>)>,
    },
    /// Slow clients are to be kept from now on, or not. Answered with [`Finding::Done`].
    KeepSlow(Option<SlowSettings>),
    /// Slow clients that are kept. Answered with [`Finding::KeptSlow`].
    KeptSlow,
    /// Messages that a client has not acknowledged, or that wait for it. Answered with [`Finding::Messages`].
    Messages(MessagesOf),
    /// Messages to publish in the broker's name. Answered with [`Finding::Published`].
    Publish(Vec<Posting>),
    /// Retained messages of the topics that the shard owns. Answered with [`Finding::Retained`].
    Retained(RetainedQuery),
    /// Clients that keep messages waiting for so long. Answered with [`Finding::Slow`].
    Slow(Wanted<Duration>),
    /// A client is to have a subscription. Answered with [`Finding::Subscribed`].
    Subscribe(Box<SubscriptionWish>),
    /// Subscriptions. Answered with [`Finding::Subscriptions`].
    Subscriptions(Wanted<SubscriptionFilter>),
    /// How many messages there were on topics that are counted. Answered with [`Finding::TopicCounts`].
    TopicCounts,
    /// Topic filters that sessions want, each once, as [`SubscriptionView::filter`] shows them. Answered with [`Finding::Topics`].
    Topics(Wanted<()>),
    /// What went wrong for a client lately. Answered with [`Finding::Troubles`].
    Troubles(Box<str>),
    /// A client is to have a subscription no more: its id, and the filter as it would name it. Answered with
    /// [`Finding::Subscribed`].
    Unsubscribe(Box<str>, Box<str>),
    /// Which other nodes want this topic filter, as far as the shard knows. Answered with [`Finding::WantedFar`].
    WantedFar(Box<str>),
    /// Which of these topic filters sessions want; [`INQUIRY_ROWS_MAX`] at the most. Answered with [`Finding::Wants`].
    Wants(Vec<Box<str>>),
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// Those that fit.
    Clients(Part<ClientView>),
    /// The next ones, the first due first; fewer than [`INQUIRY_ROWS_MAX`]: there are no more.
    Delayed(Vec<DelayedView>),
    /// Whether there was such a thing here.
    Done(bool),
    /// For each client that is connected here, its ID and a JSON result or an error message.
    Gateway(Vec<(Box<str>, Result<String, String>)>),
    /// All, in no order.
    KeptSlow(Vec<SlowView>),
    /// The next ones, [`INQUIRY_ROWS_MAX`] at the most; `None`: there is no such client here.
    Messages(Option<Vec<MessageView>>),
    /// How many messages were taken, from the first on: the others found no room in the backlog.
    Published(usize),
    /// Those that match.
    Retained(RetainedPart),
    /// Those that fit.
    Slow(Part<SlowView>),
    /// What the client would be told; `None`: it is not here.
    Subscribed(Option<ReasonCode>),
    /// Those that fit.
    Subscriptions(Part<SubscriptionView>),
    /// All, by filter.
    TopicCounts(Vec<(TopicFilter, TopicCounts)>),
    /// All that sessions of the shard want.
    Topics(Part<Box<str>>),
    /// What is known, the newest first.
    Troubles(Vec<Trouble>),
    /// The numbers of those nodes.
    WantedFar(PeerSet),
    /// One for each that was asked about.
    Wants(Vec<bool>),
}

/// A place in a shard's lists. What is there all the time while a list is read from its first place to its end
/// is in it once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bookmark {
    /// The place of a session.
    pub session: u32,
    /// Among its subscriptions; in a list of topics, among all.
    pub subscription: u32,
}

/// Which part of a list is wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted<F> {
    /// Where to begin.
    pub from: Bookmark,
    /// Of what fits, this many are passed over first.
    pub skip: u32,
    /// Rows at the most; never more than [`INQUIRY_ROWS_MAX`].
    pub rows_max: usize,
    /// What has to fit.
    pub filter: F,
}

/// A part of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part<T> {
    /// What fits, in the order of places. May be empty though more follows.
    pub rows: Vec<T>,
    /// How many were passed over.
    pub skipped: u32,
    /// Where to go on; `None`: the list has ended.
    pub next: Option<Bookmark>,
}

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Posting {
    /// Where.
    pub topic: TopicName,
    /// What.
    pub payload: Box<[u8]>,
    /// As [`MessageRef::properties`].
    pub properties: Box<[u8]>,
    /// Quality of service.
    pub qos: Qos,
    /// Whether it is to be retained.
    pub retain: bool,
    /// Seconds for which it is worth delivering.
    pub expiry_s: Option<u32>,
}

/// A part that is being put together.
struct Search<T> {
    part: Part<T>,
    skip: u32,
    rows_max: usize,
    /// What it has cost, see [`INQUIRY_WORK_MAX`].
    work: usize,
}

/// Work of looking at a session, which stands beside the one before.
const NEAR: usize = 1;

/// Work of looking at a session and what belongs to it elsewhere in memory.
const FAR: usize = 2;

impl<T> Search<T> {
    fn new<F>(wanted: &Wanted<F>) -> Self {
        Self {
            part: Part {
                rows: Vec::new(),
                skipped: 0,
                next: None,
            },
            skip: wanted.skip,
            rows_max: wanted.rows_max.min(INQUIRY_ROWS_MAX),
            work: 0,
        }
    }

    /// Whether the part has its rows, or has cost enough.
    fn is_over(&self) -> bool {
        self.part.rows.len() >= self.rows_max || self.work >= INQUIRY_WORK_MAX
    }

    /// Takes in something that fits.
    fn found(&mut self, row: impl FnOnce() -> T) {
        if self.part.skipped < self.skip {
            self.part.skipped += 1;
        } else {
            self.part.rows.push(row());
        }
    }
}

impl Engine {
    /// Finds out, or does, what an operator wants.
    pub(crate) fn inquire(&mut self, inquiry: Inquiry, now: Instant, out: &mut Outputs) -> Finding {
        match inquiry {
            Inquiry::Cancel(id) => Finding::Done(self.cancel_delayed(id)),
            Inquiry::Clients(wanted) => Finding::Clients(self.list_clients(&wanted)),
            Inquiry::Delayed(behind) => Finding::Delayed(self.list_delayed(behind)),
            Inquiry::End(client) => Finding::Done(self.end_client(&client, now, out)),
            Inquiry::Forget(topic) => Finding::Done(self.forget_retained(&topic, now)),
            Inquiry::ForgetRights(None) => {
                self.clients.clearances = self.clients.clearances.wrapping_add(1);
                self.clients.decisions = Decisions::new(self.clients.seed, &*self.clients.access);
                self.review_all(NEVER_JUDGED, now);
                Finding::Done(true)
            }
            Inquiry::ForgetRights(Some(client)) => {
                Finding::Done(self.forget_rights_of(&client, now, out))
            }
            Inquiry::ForgetSlow => Finding::Done(self.forget_slow()),
            Inquiry::Gateway { .. } => Finding::Gateway(Vec::new()),
            Inquiry::KeepSlow(settings) => {
                self.keep_slow(settings);
                Finding::Done(true)
            }
            Inquiry::KeptSlow => Finding::KeptSlow(self.list_kept_slow(now)),
            Inquiry::Messages(wanted) => Finding::Messages(self.list_messages(&wanted)),
            Inquiry::Publish(postings) => Finding::Published(self.post(&postings, now)),
            Inquiry::Retained(query) => Finding::Retained(self.list_retained(query, now)),
            Inquiry::Slow(wanted) => Finding::Slow(self.list_slow(&wanted, now)),
            Inquiry::TopicCounts => Finding::TopicCounts(self.topic_counts()),
            Inquiry::Subscribe(wish) => {
                let asked = Asked {
                    text: &wish.filter,
                    subscription: wish.subscription,
                };
                Finding::Subscribed(self.subscribe_client(&wish.client, &asked, now, out))
            }
            Inquiry::Subscriptions(wanted) => {
                Finding::Subscriptions(self.list_subscriptions(&wanted))
            }
            Inquiry::Topics(wanted) => Finding::Topics(self.list_topics(&wanted)),
            Inquiry::Unsubscribe(client, filter) => {
                Finding::Subscribed(self.unsubscribe_client(&client, &filter, out))
            }
            Inquiry::WantedFar(text) => Finding::WantedFar(self.wanted_far(&text)),
            Inquiry::Wants(texts) => Finding::Wants(self.want_topics(&texts)),
            Inquiry::Troubles(client) => {
                let clock = self.place.clock;
                Finding::Troubles(self.clients.troubles.of(&client, clock))
            }
        }
    }

    fn forget_rights_of(&mut self, client: &str, now: Instant, out: &mut Outputs) -> bool {
        let Some(key) = self.clients.find(client) else {
            return false;
        };
        let session = self.clients.sessions.get(key);
        if let Some(connection) = session.and_then(|session| session.connection) {
            self.clients.clearances = self.clients.clearances.wrapping_add(1);
            self.clients.decisions.forget(connection);
            self.review_anew(key, now, out);
        }
        true
    }

    fn end_client(&mut self, client: &str, now: Instant, out: &mut Outputs) -> bool {
        let Some(key) = self.clients.find(client) else {
            return false;
        };
        let session = self.clients.sessions.get(key);
        if let Some(connection) = session.and_then(|session| session.connection) {
            self.disconnect(connection, ReasonCode::AdministrativeAction, now, out);
        }
        // It may have ended with its connection.
        if self.clients.sessions.contains(key) {
            self.end_session(key, now, out);
        }
        true
    }

    fn post(&mut self, postings: &[Posting], now: Instant) -> usize {
        let cap = self.clients.settings.mqtt.message_expiry_max_s;
        for (taken, posting) in postings.iter().enumerate() {
            if !self.backlog.has_room() {
                return taken;
            }
            let message = MessageRef {
                topic: posting.topic.as_ref(),
                payload: &posting.payload,
                properties: &posting.properties,
                qos: posting.qos,
                retain: posting.retain,
                expiry: Expiry::after(posting.expiry_s.into_iter().chain(cap).min(), now),
                received_at: self.clients.rules.stamp(now),
                publisher: PublisherId::BROKER,
            };
            self.publish_own(message.to_message().into());
        }
        postings.len()
    }
}
