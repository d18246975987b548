//! Requests to other shards that await an answer, and what each is for.

use shard_table::{Key, Slab};
use shard_topics::PendingRoute;
use wire_message::{Map, Seed, TopicName};

use crate::interface::RequestId;
use crate::key::{ConnectionKey, InboundLinkKey, InternalKey, SessionKey, SubscribeKey};

/// Marks keys of route queries.
#[derive(Debug)]
pub(crate) enum OfResolving {}

pub(crate) type ResolvingKey = Key<OfResolving>;

/// The purpose of an outstanding request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Claims an exclusive subscription for a filter of a SUBSCRIBE.
    Claim(SubscribeKey, usize),
    /// Registers the interest for a filter of a SUBSCRIBE.
    Interest(SubscribeKey),
    /// The reply is ignored.
    Ignored,
    /// Routes for the packets behind a connection's front packet.
    Prefetch(ConnectionKey),
    /// Retained messages for a session's replay.
    Retained(SessionKey),
    /// A part of a route.
    Route(ResolvingKey),
    /// A retained message being stored, for the packet at this place among a connection's retained publishes.
    Store(ConnectionKey, usize),
    /// A retained message being stored, for a publish of the engine itself.
    StoreItem(InternalKey),
    /// Registers the interest of a stream.
    Stream,
}

/// All outstanding requests. [`crate::REQUESTS_PER_PEER_MAX`] bounds those in the rings, and each
/// connection has at most one packet that waits to send more.
#[derive(Debug)]
pub(crate) struct Requests {
    outstanding: Slab<Request>,
    resolving: Slab<(Resolving, bool), OfResolving>,
    by_topic: Map<Box<str>, ResolvingKey>,
}

impl Requests {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            outstanding: Slab::new(),
            resolving: Slab::new(),
            by_topic: Map::with_hasher(seed),
        }
    }

    /// Registers a request and returns its ID.
    pub(super) fn insert(&mut self, request: Request) -> RequestId {
        RequestId(self.outstanding.insert(request).index())
    }

    /// Removes the request that a reply belongs to.
    pub(crate) fn take(&mut self, id: RequestId) -> Request {
        let key = self.outstanding.key_from(id.0);
        let key = key.expect("each request gets exactly one reply");
        self.outstanding
            .remove(key)
            .expect("the key was just found")
    }

    /// The topic's pending route query that other publishes may join.
    pub(crate) fn resolving_mut(&mut self, topic: &str) -> Option<&mut Resolving> {
        let key = *self.by_topic.get(topic)?;
        self.resolving_by_key(key)
    }

    pub(crate) fn resolving_by_key(&mut self, key: ResolvingKey) -> Option<&mut Resolving> {
        self.resolving.get_mut(key).map(|(resolving, _)| resolving)
    }

    /// Registers a route query. Other publishes may join it if `is_joinable` is set.
    pub(crate) fn insert_resolving(
        &mut self,
        topic: &str,
        resolving: Resolving,
        is_joinable: bool,
    ) -> ResolvingKey {
        let key = self.resolving.insert((resolving, is_joinable));
        if is_joinable {
            self.by_topic.insert(topic.into(), key);
        }
        key
    }

    pub(crate) fn remove_resolving(&mut self, key: ResolvingKey) -> Resolving {
        let removed = self.resolving.remove(key);
        let (resolving, is_joinable) = removed.expect("the route query is pending");
        if is_joinable {
            self.by_topic.remove(resolving.topic());
        }
        resolving
    }

    /// Whether no answer is awaited.
    pub(super) fn is_empty(&self) -> bool {
        self.outstanding.is_empty()
    }
}

/// A route resolved for one message, and valid for it even if stale. A barrier invalidates it, because later
/// messages must reach the subscriptions that the barrier confirms.
#[derive(Clone, Debug)]
pub(crate) struct PinnedRoute {
    pub(crate) pending: PendingRoute,
    /// The shard's barrier count when the query was sent.
    pub(crate) barriers: u64,
}

/// A pending route query and its waiters.
#[derive(Debug)]
pub(crate) struct Resolving {
    pub(crate) topic: TopicName,
    pub(crate) pinned: PinnedRoute,
    /// Waiters from before the query was sent. Any reply is fresh enough for them.
    pub(crate) first: Vec<RouteWaiter>,
    /// Waiters that joined later. The reply may be stale for them.
    pub(crate) later: Vec<RouteWaiter>,
}

impl Resolving {
    pub(crate) fn topic(&self) -> &str {
        self.topic.as_str()
    }
}

/// A message source that waits for a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteWaiter {
    /// The backlog of a shared subscription, of whose members `leaving` end right after the query.
    Backlog { group: u64, leaving: u32 },
    /// A connection whose front packet is a PUBLISH.
    Connection(ConnectionKey),
    /// The redispatched messages of a shared subscription, up to this serial number.
    Group { group: u64, serial: u64 },
    /// The messages of another node.
    InboundLink(InboundLinkKey),
    /// An internal publish.
    Internal(InternalKey),
    /// The next retransmission to replicated sessions.
    Retransmission,
}
