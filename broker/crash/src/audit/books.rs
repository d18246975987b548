//! A history sorted by message, by subscription and by receiver.

use std::rc::Rc;
use std::time::Duration;

use wire_message::Qos;

use crate::history::{ClientId, Delivery, Event, History, Kind, Message, MessageId};

/// Begins a filter that a group of sessions shares; the group's name and its filter follow.
const SHARED: &str = "$share/";

/// A place in the history; smaller is earlier.
pub(super) type At = usize;

/// What became of a message.
#[derive(Clone, Debug, Default)]
pub(super) struct Fate {
    pub(super) sent: Vec<At>,
    pub(super) taken: Option<At>,
    pub(super) withdrawn: Option<At>,
    /// From here on nobody need know that it was taken.
    pub(super) forgotten: Option<At>,
}

/// A subscription from the first that may know of it to the last.
#[derive(Clone, Debug)]
pub(super) struct Subscription {
    pub(super) filter: Rc<str>,
    pub(super) qos: Qos,
    pub(super) identifier: u32,
    pub(super) asked: At,
    pub(super) granted: Option<At>,
    /// From here on nothing is promised.
    pub(super) left: Option<At>,
    /// From here on nothing may come that was published later.
    pub(super) gone: Option<At>,
}

/// A message that came to a client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival<'a> {
    pub(super) at: At,
    pub(super) delivery: &'a Delivery,
    /// Counts the sessions of the client.
    pub(super) session: usize,
    /// Counts the connections of the client.
    pub(super) connection: usize,
    /// When the connection before this one ended, and when this one began.
    pub(super) away: (At, At),
    /// When CONNACK came on this connection.
    pub(super) accepted: At,
}

/// What concerns one client.
#[derive(Clone, Debug, Default)]
pub(super) struct Account<'a> {
    pub(super) subscriptions: Vec<Subscription>,
    pub(super) arrivals: Vec<Arrival<'a>>,
    pub(super) connections: usize,
    sessions: usize,
    last_closed: At,
    away: (At, At),
    accepted: At,
}

/// The whole history.
#[derive(Debug)]
pub(super) struct Books<'a> {
    pub(super) history: &'a History,
    pub(super) fates: Vec<Fate>,
    pub(super) accounts: Vec<Account<'a>>,
    /// How often the broker was ended.
    ends: usize,
    /// When which node of a cluster was ended.
    ended: Vec<(At, usize)>,
}

impl<'a> Books<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let mut books = Self {
            history,
            fates: vec![Fate::default(); history.messages.len()],
            accounts: vec![Account::default(); history.clients.len()],
            ends: 0,
            ended: Vec::new(),
        };
        for (at, (_, event)) in history.events.iter().enumerate() {
            books.enter(at, event);
        }
        books
    }

    /// Message, number and fate of each.
    pub(super) fn messages(&self) -> impl Iterator<Item = (MessageId, &Message, &Fate)> {
        let fated = self.history.messages.iter().zip(&self.fates);
        (0..)
            .map(MessageId)
            .zip(fated)
            .map(|(id, (m, f))| (id, m, f))
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = (ClientId, &Account<'a>)> {
        self.accounts
            .iter()
            .enumerate()
            .map(|(at, account)| (ClientId(at), account))
    }

    pub(super) fn fate(&self, id: MessageId) -> Option<&Fate> {
        self.fates.get(usize::try_from(id.0).ok()?)
    }

    /// The place in the history so much after another.
    pub(super) fn later(&self, at: At, by: Duration) -> At {
        let events = &self.history.events;
        let until = events.get(at).map_or(by, |(time, _)| *time + by);
        events.partition_point(|(time, _)| *time <= until)
    }

    /// Times that the broker may lawfully publish a message.
    pub(super) fn sends(&self, message: &Message, fate: &Fate) -> usize {
        let by_broker = matches!(message.kind, Kind::Delayed(_) | Kind::Will(_));
        match (message.qos, by_broker) {
            (Qos::ExactlyOnce, _) => 1,
            // The broker notes that it has published when others have it, so both may be there after
            // a crash.
            (Qos::AtMostOnce | Qos::AtLeastOnce, true) => fate.sent.len() + self.ends,
            (Qos::AtMostOnce | Qos::AtLeastOnce, false) => fate.sent.len(),
        }
    }

    /// Whether the node of a client was ended between these two: what others had sent it, and what it was not done
    /// with, comes again.
    pub(super) fn comes_again(&self, client: ClientId, sent: At, arrived: At) -> bool {
        let node = self.history.client(client).node;
        let mut ended = self.ended.iter();
        ended.any(|(at, ended)| *ended == node && (sent..arrived).contains(at))
    }

    fn end(&mut self, at: At, node: usize) {
        self.ends += 1;
        self.ended.push((at, node));
    }

    fn enter(&mut self, at: At, event: &'a Event) {
        match event {
            Event::Sent(id) => self.change(*id, |fate| fate.sent.push(at)),
            Event::Taken(id) => self.change(*id, |fate| {
                fate.taken.get_or_insert(at);
            }),
            Event::Withdrawn(id) => self.change(*id, |fate| fate.withdrawn = Some(at)),
            Event::Forgotten { since } => self.forget(at, *since),
            Event::Killed => self.ends += 1,
            Event::NodeEnded(node) => self.end(at, *node),
            Event::NodeWiped(node) => {
                let clients = self.history.clients.iter().zip(&mut self.accounts);
                for (_, account) in clients.filter(|(client, _)| client.node == *node) {
                    for subscription in &mut account.subscriptions {
                        subscription.left.get_or_insert(at);
                    }
                }
            }
            Event::Closed(client) => {
                let ends = self.history.client(*client).expiry.is_zero();
                self.account(*client).closed(at, ends);
            }
            Event::Connecting { client, clean } => self.account(*client).connecting(at, *clean),
            Event::Connected { client, present } => self.account(*client).connected(at, *present),
            Event::Delivered(client, delivery) => self.account(*client).delivered(at, delivery),
            Event::Subscribing {
                client,
                filter,
                qos,
                identifier,
            } => {
                let subscription = Subscription {
                    filter: Rc::clone(filter),
                    qos: *qos,
                    identifier: *identifier,
                    asked: at,
                    granted: None,
                    left: None,
                    gone: None,
                };
                self.account(*client).subscriptions.push(subscription);
            }
            Event::Subscribed(client, filter) => {
                let known_after = self.history.known_after;
                let at = if known_after.is_zero() {
                    at
                } else {
                    self.later(at, known_after)
                };
                let asked = self.account(*client).with(filter).next_back();
                if let Some(subscription) = asked {
                    subscription.granted.get_or_insert(at);
                }
            }
            Event::Unsubscribing(client, filter) => {
                self.account(*client).with(filter).for_each(|one| {
                    one.left.get_or_insert(at);
                });
            }
            Event::Unsubscribed(client, filter) => {
                self.account(*client).with(filter).for_each(|one| {
                    one.gone.get_or_insert(at);
                });
            }
            Event::Fault(..) | Event::Looked(_) | Event::Looking(_) | Event::Started { .. } => {}
        }
    }

    /// What was answered since that time is promised no more.
    fn forget(&mut self, at: At, since: Duration) {
        let events = &self.history.events;
        let first = events.partition_point(|(time, _)| *time < since);
        for (message, fate) in self.history.messages.iter().zip(&mut self.fates) {
            // A will is answered for when its client is accepted, and noted when that one is gone.
            let is_will = matches!(message.kind, Kind::Will(_));
            let answered = if is_will {
                fate.sent.last()
            } else {
                fate.taken.as_ref()
            };
            if answered.is_some_and(|answered| *answered >= first) {
                fate.forgotten.get_or_insert(at);
            }
        }
        for account in &mut self.accounts {
            for subscription in &mut account.subscriptions {
                if subscription.granted.is_some_and(|granted| granted >= first) {
                    subscription.left.get_or_insert(at);
                }
            }
        }
    }

    fn change(&mut self, id: MessageId, change: impl FnOnce(&mut Fate)) {
        let at = usize::try_from(id.0).expect("a round has few messages");
        change(
            self.fates
                .get_mut(at)
                .expect("the history knows its messages"),
        );
    }

    fn account(&mut self, client: ClientId) -> &mut Account<'a> {
        self.accounts
            .get_mut(client.0)
            .expect("the history knows its clients")
    }
}

impl<'a> Account<'a> {
    fn connecting(&mut self, at: At, clean: bool) {
        self.connections += 1;
        self.away = (self.last_closed, at);
        if clean {
            for subscription in &mut self.subscriptions {
                subscription.left.get_or_insert(at);
            }
        }
    }

    fn closed(&mut self, at: At, ends: bool) {
        self.last_closed = at;
        if ends {
            self.end_session(at);
        }
    }

    fn connected(&mut self, at: At, present: bool) {
        self.accepted = at;
        if !present {
            self.end_session(at);
        }
    }

    fn end_session(&mut self, at: At) {
        self.sessions += 1;
        for subscription in &mut self.subscriptions {
            subscription.left.get_or_insert(self.last_closed);
            subscription.gone.get_or_insert(at);
        }
    }

    fn delivered(&mut self, at: At, delivery: &'a Delivery) {
        self.arrivals.push(Arrival {
            at,
            delivery,
            session: self.sessions,
            connection: self.connections,
            away: self.away,
            accepted: self.accepted,
        });
    }

    /// The subscriptions with `filter` that may be there, oldest first.
    fn with(&mut self, filter: &str) -> impl DoubleEndedIterator<Item = &mut Subscription> {
        self.subscriptions
            .iter_mut()
            .filter(move |one| *one.filter == *filter && one.gone.is_none())
    }
}

impl Subscription {
    /// Whether others share it: then what matches comes to one of them.
    pub(super) fn is_shared(&self) -> bool {
        self.filter.starts_with(SHARED)
    }

    /// Whether it promises what was first sent at `sent`.
    pub(super) fn promises(&self, sent: At) -> bool {
        self.left.is_none() && self.granted.is_some_and(|granted| granted < sent)
    }

    /// Whether it may have been there at some time between these two.
    pub(super) fn overlaps(&self, from: At, to: At) -> bool {
        self.asked < to && self.gone.is_none_or(|gone| from < gone)
    }

    pub(super) fn matches(&self, topic: &str) -> bool {
        let own = self.filter.strip_prefix(SHARED);
        let filter = own
            .and_then(|rest| rest.split_once('/'))
            .map(|(_, filter)| filter);
        matches(filter.unwrap_or(&self.filter), topic)
    }
}

/// Whether a filter matches a topic, level by level.
pub(super) fn matches(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        if wanted == "#" {
            return true;
        }
        match levels.next() {
            Some(level) if wanted == "+" || wanted == level => {}
            Some(_) | None => return false,
        }
    }
    levels.next().is_none()
}
