//! Retained messages on their way to a new subscription, at the pace of its client.
//!
//! A feed asks for a chunk, sends it as far as the client's window and speed allow, and asks for
//! the next when it is out. What is published meanwhile overtakes it: a message that a feed still
//! holds is dropped when a newer one on its topic is delivered, so that a client never ends with an
//! older value than the last one published.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{RetainedCursor, Subscription, SubscriptionId, TopicKey};
use wire_message::{Instant, Message, Qos, ShardId, ShardSet, TopicFilter, TopicName, TopicRef};

use crate::connection::SessionKey;
use crate::engine::Engine;
use crate::entry::{Entry, RetainedChunk, RetainedQuery};
use crate::events::text_as_indexed;
use crate::limits::{PUMP_MESSAGES_MAX, SUPERSEDED_MAX};
use crate::output::Outputs;
use crate::requests::Request;

/// How long a feed waits at first and at most before it asks an owner again that was not ready.
const PAUSE_MIN: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(256);

/// Feeds that are searched one by one.
const UNINDEXED_MAX: usize = 16;

/// The feeds of one session, in the order of its subscriptions. As many as it has subscriptions
/// at the most.
#[derive(Debug, Default)]
pub(crate) struct Feeds {
    queue: VecDeque<Feed>,
    /// Every subscription that has had a feed in `queue`, so that a SUBSCRIBE with many filters does
    /// not search the queue for each. Empty until the queue exceeds [`UNINDEXED_MAX`].
    indexed: BTreeSet<SubscriptionId>,
}

/// The retained messages for one subscription.
#[derive(Debug)]
pub(crate) struct Feed {
    id: SubscriptionId,
    filter: TopicFilter,
    subscription: Subscription,
    /// Owners that have not been asked for all they have.
    owners: ShardSet,
    cursor: Option<RetainedCursor>,
    chunk: VecDeque<Arc<Message>>,
    asked: bool,
    /// The owner was not ready: when it is asked again, and how long that pause is.
    pause: Option<(Instant, Duration)>,
    /// Topics delivered live while a chunk was under way that may hold older values.
    superseded: BTreeSet<TopicName>,
    /// Whether owners hear of what is retained a moment after it was delivered live, as that of other nodes.
    is_ahead: bool,
    /// It is written down that there is more to send.
    is_noted: bool,
}

/// Whether the retained messages for a subscription are part of its session's state: those that are
/// sent at quality of service 1 or 2 are messages \"pending transmission to the Client\", MQTT 5.0
/// section 4.1.
pub(crate) fn is_owed(subscription: &Subscription) -> bool {
    subscription.qos != Qos::AtMostOnce
}

impl Feeds {
    fn push(&mut self, feed: Feed) {
        if !self.indexed.is_empty() {
            self.indexed.insert(feed.id);
        }
        self.queue.push_back(feed);
        if self.indexed.is_empty() && self.queue.len() > UNINDEXED_MAX {
            self.indexed = self.queue.iter().map(|feed| feed.id).collect();
        }
    }

    fn may_have(&self, id: SubscriptionId) -> bool {
        self.indexed.is_empty() || self.indexed.contains(&id)
    }

    /// Whether messages that are part of the session's state are still to be sent for a subscription.
    pub(crate) fn owe(&self, id: SubscriptionId) -> bool {
        let mut feeds = self.queue.iter().filter(|feed| feed.id == id);
        feeds.any(|feed| is_owed(&feed.subscription) && !feed.is_over())
    }

    /// A newer message on `topic` is being delivered.
    pub(crate) fn supersede(&mut self, topic: TopicRef<'_>) {
        for feed in &mut self.queue {
            if !feed.filter.as_ref().matches(topic) {
                continue;
            }
            feed.chunk.retain(|message| message.topic() != topic);
            if feed.asked || feed.is_ahead && feed.superseded.len() < SUPERSEDED_MAX {
                feed.superseded.insert(topic.to_owned());
            }
        }
    }

    /// The subscription is written down anew: what its feed would note about its end is out of date.
    pub(crate) fn replace(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        let feeds = self.queue.iter_mut().filter(|feed| feed.id == id);
        feeds.for_each(|feed| feed.is_noted = false);
    }

    /// The subscription has ended.
    pub(crate) fn remove(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        // The answer to a question under way is for the first feed: it must stay until then.
        self.queue.retain_mut(|feed| {
            if feed.id == id {
                feed.chunk.clear();
                feed.owners = ShardSet::EMPTY;
                // Its record is gone, or another one's.
                feed.is_noted = false;
            }
            feed.id != id || feed.asked
        });
    }
}

impl Feed {
    fn is_over(&self) -> bool {
        self.chunk.is_empty() && self.owners.is_empty() && !self.asked
    }
}

impl Engine {
    /// Begins to send a session the retained messages for one of its subscriptions.
    pub(crate) fn start_feed(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        filter: TopicFilter,
        subscription: Subscription,
    ) {
        let owners = if filter.as_ref().is_wildcard() {
            (0..self.place.shards)
                .filter_map(|shard| u8::try_from(shard).ok().map(ShardId))
                .collect()
        } else {
            let topic =
                TopicRef::new(filter.as_str()).expect("a filter without wildcards is a topic");
            ShardSet::one(TopicKey::new(topic, self.place.seed).owner(self.place.shards))
        };
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let is_stored = session.is_stored();
        let is_ahead = self.place.epochs.is_in_cluster();
        let feeds = session.feeds_or_default();
        feeds.remove(id);
        feeds.push(Feed {
            id,
            filter,
            subscription,
            owners,
            cursor: None,
            chunk: VecDeque::new(),
            asked: false,
            pause: None,
            superseded: BTreeSet::new(),
            is_ahead,
            is_noted: is_stored && is_owed(&subscription),
        });
    }

    /// The front feed is over: nothing more is owed for its subscription.
    fn end_feed(&mut self, key: SessionKey) {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let Some(feeds) = session.feeds_mut() else {
            return;
        };
        let feed = feeds.queue.pop_front();
        if feeds.queue.is_empty() {
            session.end_feeds();
        }
        if let Some(feed) = feed.filter(|feed| feed.is_noted) {
            let text = text_as_indexed(self.index.target(feed.id), &feed.subscription);
            self.clients
                .write_subscription(key, text.into(), &feed.subscription, false);
        }
    }

    /// Sends a session's retained messages as far as its client takes them now.
    pub(crate) fn feed(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        for _ in 0..PUMP_MESSAGES_MAX {
            let Some(session) = self.clients.sessions.get_mut(key) else {
                return;
            };
            let Some(feeds) = session.feeds_mut() else {
                return;
            };
            let Some(feed) = feeds.queue.front_mut() else {
                session.end_feeds();
                return;
            };
            if feed.is_over() {
                self.end_feed(key);
            } else if feed.asked {
                return;
            } else if let Some((until, _)) = feed.pause.filter(|(until, _)| now < *until) {
                self.clients.arm_session(key, until);
                return;
            } else if feed.chunk.is_empty() {
                self.ask_chunk(key, now, out);
            } else if !self.feed_one(key, now, out) {
                return;
            }
        }
        // More is possible, but this client has had its share of the turn.
        self.clients.arm_session(key, now);
    }

    /// Asks the next owner for the next chunk.
    fn ask_chunk(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let here = self.place.shard;
        let Some(feed) = self.front_feed(key) else {
            return;
        };
        let Some(owner) = feed.owners.iter().next() else {
            return;
        };
        let query = RetainedQuery {
            filter: feed.filter.clone(),
            after: feed.cursor.clone(),
        };
        if owner == here {
            let chunk = self.chunk_for_feed(query, now, out);
            self.chunk_came(key, owner, chunk, now);
            return;
        }
        feed.asked = true;
        let id = self.requests.insert(Request::Retained(key));
        self.links
            .push(owner, Entry::RetainedQuery(id, Box::new(query)), out);
    }

    /// Another shard has answered a feed's question.
    pub(crate) fn retained_answered(
        &mut self,
        key: SessionKey,
        from: ShardId,
        chunk: Option<RetainedChunk>,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.chunk_came(key, from, chunk, now);
        // If there is nothing, it is over though the client may have gone.
        if self.front_feed(key).is_some_and(|feed| feed.is_over()) {
            self.end_feed(key);
        }
        self.pump(key, now, out);
    }

    fn chunk_came(
        &mut self,
        key: SessionKey,
        from: ShardId,
        chunk: Option<RetainedChunk>,
        now: Instant,
    ) {
        let Some(feed) = self.front_feed(key) else {
            return;
        };
        feed.asked = false;
        let before = feed.pause.take();
        let Some(RetainedChunk { messages, after }) = chunk else {
            let pause = before.map_or(PAUSE_MIN, |(_, pause)| PAUSE_MAX.min(2 * pause));
            feed.pause = Some((now + pause, pause));
            return;
        };
        let superseded = core::mem::take(&mut feed.superseded);
        if !feed.owners.contains(from) {
            // The subscription ended while the answer was under way.
            return;
        }
        if after.is_none() {
            feed.owners.remove(from);
        }
        feed.cursor = after;
        let fresh = |message: &Arc<Message>| !superseded.contains(&message.topic().to_owned());
        feed.chunk.extend(messages.into_iter().filter(fresh));
        if feed.is_ahead {
            feed.superseded = superseded;
        }
    }

    /// Sends one retained message; false if the client takes no more now.
    fn feed_one(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) -> bool {
        let upgrade = self.clients.settings.mqtt.upgrade_qos;
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return false;
        };
        let (publisher, room) = (session.publisher, session.outbound.has_room());
        let Some(connection) = session.connection else {
            return false;
        };
        if self
            .clients
            .connections
            .get(connection)
            .is_none_or(|c| c.congested || c.line.as_ref().is_some_and(|line| line.promises()))
        {
            return false;
        }
        let Some(feed) = self.front_feed(key) else {
            return false;
        };
        let granted = feed.subscription.qos;
        let Some(message) = feed.chunk.front() else {
            return true;
        };
        let qos = if upgrade {
            granted
        } else {
            granted.min(message.qos())
        };
        if qos != Qos::AtMostOnce && !room {
            return false;
        }
        let (subscription, message) = (feed.subscription, Arc::clone(message));
        let own = subscription.no_local && message.publisher() == publisher;
        let is_wanted = !own && !message.expiry().is_past(now);
        if is_wanted && self.clients.is_early(connection, &(*message).as_ref(), now) {
            return false;
        }
        if let Some(feed) = self.front_feed(key) {
            feed.chunk.pop_front();
        }
        if !is_wanted {
            return true;
        }
        let id: Option<u32> = subscription.identifier.map(Into::into);
        // [v5 3.3.1-8], [v311 3.3.1-8]: sent because of a subscription, so RETAIN is set.
        let delivery = Delivery::new(message, qos, true).with_subscription_ids(id.as_slice());
        self.clients
            .send_delivery(key, connection, delivery, now, out);
        true
    }

    fn front_feed(&mut self, key: SessionKey) -> Option<&mut Feed> {
        self.clients
            .sessions
            .get_mut(key)?
            .feeds_mut()?
            .queue
            .front_mut()
    }
}
