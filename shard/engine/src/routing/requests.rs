//! Requests to other shards that await an answer, and what each is for.

use shard_table::{Key, Slab};
use shard_topics::Pending;
use wire_message::{Map, Seed, TopicName};

use crate::interface::RequestId;
use crate::key::{ConnectionKey, InboundLinkKey, InternalKey, SessionKey, SubscribeKey};

/// Marks keys of route queries.
#[derive(Debug)]
pub(crate) enum OfResolving {}

pub(crate) type ResolvingKey = Key<OfResolving>;

/// What an answer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// The subscriptions of a session that comes from another node being known; by the hash of its client id, and the claim
    /// by which it comes.
    Arrival(u64, u64),
    /// The exclusive right for an item of a SUBSCRIBE.
    Claim(SubscribeKey, usize),
    /// A page of a shared subscription's backlog being redispatched.
    GroupBacklog,
    /// A filter of a SUBSCRIBE being known.
    Interest(SubscribeKey),
    /// Nothing: nobody waits for the answer.
    Nobody,
    /// Routes for the packets behind a connection's front packet.
    Prefetch(ConnectionKey),
    /// Retained messages for a session's replay.
    Retained(SessionKey),
    /// A part of a route.
    Route(ResolvingKey),
    /// A retained message being stored, for one of a connection's runs of retained publishes.
    Store(ConnectionKey, usize),
    /// A retained message being stored, for a publish of the engine itself.
    StoreItem(InternalKey),
}

/// All requests under way. Bounded: see [`crate::REQUESTS_PER_PEER_MAX`] for those in the
/// rings; a connection has one packet in progress that may wait to ask.
#[derive(Debug)]
pub(crate) struct Requests {
    asked: Slab<Request>,
    resolving: Slab<(Resolving, bool), OfResolving>,
    by_topic: Map<Box<str>, ResolvingKey>,
}

impl Requests {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            asked: Slab::new(),
            resolving: Slab::new(),
            by_topic: Map::with_hasher(seed),
        }
    }

    /// Notes a request; its id goes with it.
    pub(super) fn insert(&mut self, request: Request) -> RequestId {
        RequestId(self.asked.insert(request).index())
    }

    /// The request that an answer is to.
    pub(crate) fn take(&mut self, id: RequestId) -> Request {
        let key = self.asked.key_from(id.0);
        let key = key.expect("a shard answers what it was asked, once");
        self.asked.remove(key).expect("the key was just found")
    }

    /// The question for a topic's route that others may join.
    pub(crate) fn resolving_mut(&mut self, topic: &str) -> Option<&mut Resolving> {
        let key = *self.by_topic.get(topic)?;
        self.resolving_by_key(key)
    }

    pub(crate) fn resolving_by_key(&mut self, key: ResolvingKey) -> Option<&mut Resolving> {
        self.resolving.get_mut(key).map(|(resolving, _)| resolving)
    }

    /// Notes a question for a route; others may join it if it is `listed`.
    pub(crate) fn insert_resolving(
        &mut self,
        topic: &str,
        resolving: Resolving,
        listed: bool,
    ) -> ResolvingKey {
        let key = self.resolving.insert((resolving, listed));
        if listed {
            self.by_topic.insert(topic.into(), key);
        }
        key
    }

    pub(crate) fn remove_resolving(&mut self, key: ResolvingKey) -> Resolving {
        let removed = self.resolving.remove(key);
        let (resolving, listed) = removed.expect("the question is under way");
        if listed {
            self.by_topic.remove(resolving.topic());
        }
        resolving
    }

    /// Whether no answer is awaited.
    pub(super) fn is_empty(&self) -> bool {
        self.asked.is_empty()
    }
}

/// A route that was asked for one message. It is good for that even if it is outdated by now, unless a barrier has passed: then a
/// session may be about to leave a node, and rely on all that follows going to its new one, too.
#[derive(Clone, Debug)]
pub(crate) struct PinnedRoute {
    pub(crate) pending: Pending,
    /// How many barriers had passed this shard when it was asked for.
    pub(crate) barriers: u64,
}

/// A route that is being asked for, and who waits for it.
#[derive(Debug)]
pub(crate) struct Resolving {
    pub(crate) topic: TopicName,
    pub(crate) held: PinnedRoute,
    /// Those for whom the owners were asked: any answer is fresh enough for them.
    pub(crate) first: Vec<RouteWaiter>,
    /// Those who came later: an answer given before they came may be too old.
    pub(crate) later: Vec<RouteWaiter>,
}

impl Resolving {
    pub(crate) fn topic(&self) -> &str {
        self.topic.as_str()
    }
}

/// Who waits for a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteWaiter {
    /// A connection whose front packet is a PUBLISH.
    Connection(ConnectionKey),
    /// The messages of another node.
    InboundLink(InboundLinkKey),
    /// A publish of the engine itself.
    Item(InternalKey),
}
