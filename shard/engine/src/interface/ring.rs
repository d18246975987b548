//! The messages between shards, and so an outline of the architecture.
//!
//! Between each ordered pair of shards run two rings. *Entries* are messages and requests; the
//! ring is bounded, and a full one holds back the connections that would add to it. *Answers*
//! are to requests; their number is bounded by [`crate::limits::REQUESTS_PER_PEER_MAX`], so that
//! ring is never full and two shards can't block each other. Each ring is FIFO; that is the only
//! order shards promise each other.
//!
//! To those who publish, another node of the cluster is one more shard: see `engine/cluster.rs`.

use core::net::SocketAddr;
use shard_replication::PartitionId;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::DeliveryTag;
use shard_topics::{Mark, Presence, RetainedCursor, RouteQuery, SessionIndex};
use store_model::{Number, Origin, Receipt, StoredReceipt};
use wire_message::{FilterTarget, Instant, Message, PublisherId, TopicFilter};

use super::StreamRpc;
use super::batch::PublishBatch;
use super::cluster::{InterestUpdate, RpcEnvelope};
use crate::access::{Certificate, Granted, PeerProcess, TlsSuite, TransportInfo};
use crate::settings::ListenerId;

/// The initial capacity of [`RingMessage::Publishes`].
const PUBLISHES_CAPACITY: usize = 16;

/// A request ID, chosen by the requester and returned in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u32);

/// A connection that is moving to its home shard.
#[derive(Clone, Debug)]
pub struct Handover {
    /// The listener that accepted it, on every shard the same.
    pub listener: ListenerId,
    /// The peer address.
    pub peer: SocketAddr,
    /// When it was accepted; its CONNECT is due within the connect timeout from here.
    pub accepted_at: Instant,
    /// The client's transport identity.
    pub transport_info: Option<Arc<TransportInfo>>,
    /// The peer credentials of a Unix socket.
    pub process: Option<PeerProcess>,
    /// The client certificate, if one was presented.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub(crate) tls: Option<TlsSuite>,
    /// The result of authentication, if that assigned a client ID whose home is the receiver.
    pub(crate) granted: Option<Granted>,
    /// The partition on whose leader the session runs.
    pub(crate) partition: Option<PartitionId>,
    pub(crate) is_redirected: bool,
}

/// One message in the ring from one shard to another.
#[derive(Debug)]
pub enum RingMessage {
    /// A connection whose session lives here. The driver fills in the transport and passes it to
    /// [`crate::Engine::accept_handover`].
    Handover(Box<Handover>),
    /// A session on the sender starts or stops applying backpressure to publishers.
    Backpressure(Box<BlockNotice>),
    /// Claim an exclusive subscription for a session on the sender. Answered with
    /// [`RingReply::Claimed`].
    ExclusiveClaim(RequestId, Box<TopicFilter>, SessionIndex),
    /// Release an exclusive subscription of a session on the sender.
    ExclusiveRelease(Box<TopicFilter>, SessionIndex),
    /// A barrier. Answered with [`RingReply::Applied`] once all nodes have applied the receiver's
    /// earlier updates.
    Barrier(RequestId),
    /// A session on the sender has subscribed to the filter. Answered with [`RingReply::Applied`].
    InterestAdd(RequestId, Box<Interested>),
    /// A session on the sender has unsubscribed from the filter.
    InterestRemove(Box<Interested>),
    /// An RPC from or to another node or shard.
    Rpc(Box<RpcEnvelope>),
    /// A node is reachable again. The receiver's earlier requests to it may be lost.
    NodeReconnected(Peer),
    /// An interest update from or to another node.
    NodeInterest(Box<InterestUpdate>),
    /// A member of a shared subscription has connected or disconnected. Carries its new presence.
    Presence(Box<Interested>),
    /// Deliver simple publishes to the receiver's sessions.
    Packets(Box<PublishBatch>),
    /// Deliver to the receiver's sessions.
    Publish(Publish),
    /// Consecutive [`Self::Publish`] entries in one. Not for other nodes.
    Publishes(Vec<Publish>),
    /// Which shards have sessions for these topics? Answered with [`RingReply::Route`].
    RouteQuery(RequestId, Box<RouteQuery>),
    /// A barrier behind the messages that the receiver has routed to the sender. It takes no request slot.
    RetainedBarrier(RequestId),
    /// The answer to [`Self::RetainedBarrier`]. Unlike a reply, it cannot overtake those messages.
    RetainedBarrierPassed(RequestId, Box<Unrouted>),
    /// Request matching retained messages. Answered with [`RingReply::Retained`].
    RetainedQuery(RequestId, Box<RetainedQuery>),
    /// Store a retained message, or delete it if the payload is empty. Answered with
    /// [`RingReply::Stored`] or [`RingReply::NotStored`]. The flag is set if a client waits for
    /// durability.
    RetainedStore(RequestId, Arc<Message>, Retaining, bool),
    /// Whether the sender's journal is full. While it is, publishes to its stored sessions are
    /// parked.
    StoreBehind(bool),
    /// Like [`Self::Barrier`], but waits for every node that the partition map has as live. It takes no request slot, because the wait can be long.
    StoredBarrier(RequestId),
    /// The answer to [`Self::StoredBarrier`].
    StoredBarrierPassed(RequestId),
    /// A request on its way to a stream's leader, or a reply on its way back.
    Stream(Box<StreamRpc>),
}

/// A session's interest in a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interested {
    /// The filter.
    pub filter: TopicFilter,
    /// The kind of subscription.
    pub options: InterestOptions,
    /// The partition of a replicated session.
    pub partition: Option<u16>,
}

impl Interested {
    /// The interest that a subscription registers with the owners of its filter. `session` is its number, if it is stored.
    pub(crate) fn new(
        target: FilterTarget<'_>,
        mark: Mark,
        presence: Presence,
        session: Option<Number>,
    ) -> Self {
        let options = match target {
            FilterTarget::Shared(group, _) => {
                InterestOptions::Member(group.as_str().into(), presence, mark)
            }
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => InterestOptions::Plain(mark),
        };
        Self {
            filter: target.filter().to_owned(),
            options,
            partition: session.and_then(Number::partition),
        }
    }
}

/// The kind of subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InterestOptions {
    /// A shared subscription in the named group.
    Member(Box<str>, Presence, Mark),
    /// A non-shared subscription.
    Plain(Mark),
}

/// A message for any number of the receiver's sessions.
#[derive(Clone, Debug)]
pub struct Publish {
    /// The message.
    pub message: Arc<Message>,
    /// Explicitly selected recipients.
    pub picks: Option<Box<Picks>>,
    /// The deduplication tag of a QoS 2 message that must not be stored twice.
    pub dedup: Option<Box<DedupTag>>,
    /// Whether non-shared subscriptions get it too.
    pub plain: bool,
    /// Whether the recipients include stored sessions, so that the sender needs a durability
    /// notification.
    pub stored: bool,
    /// Whether a client waits for durability.
    pub urgent: bool,
}

impl Publish {
    pub(crate) fn tag(&self) -> Option<DeliveryTag> {
        self.picks.as_ref()?.tag
    }
}

impl RingMessage {
    /// Appends a publish to an entry of publishes.
    pub(crate) fn join(&mut self, publish: Publish) {
        if let Self::Publishes(all) = self {
            return all.push(publish);
        }
        let Self::Publish(first) = core::mem::replace(self, Self::StoreBehind(false)) else {
            unreachable!("only messages share an entry");
        };
        let mut all = Vec::with_capacity(PUBLISHES_CAPACITY);
        all.extend([first, publish]);
        *self = Self::Publishes(all);
    }

    /// Whether the message expects a reply.
    pub(crate) const fn is_request(&self) -> bool {
        match self {
            Self::ExclusiveClaim(..)
            | Self::Barrier(_)
            | Self::InterestAdd(..)
            | Self::RetainedQuery(..)
            | Self::RetainedStore(..)
            | Self::RouteQuery(..) => true,
            Self::Handover(_)
            | Self::Backpressure(_)
            | Self::ExclusiveRelease(..)
            | Self::InterestRemove(_)
            | Self::Rpc(_)
            | Self::NodeReconnected(_)
            | Self::NodeInterest(_)
            | Self::Packets(_)
            | Self::Presence(_)
            | Self::Publish(_)
            | Self::Publishes(_)
            | Self::RetainedBarrier(_)
            | Self::RetainedBarrierPassed(..)
            | Self::StoredBarrier(_)
            | Self::StoredBarrierPassed(_)
            | Self::Stream(_)
            | Self::StoreBehind(_) => false,
        }
    }
}

/// The recipients that the sender has selected on the receiving shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Picks {
    /// Shared subscriptions for which the receiver picks one member each.
    pub groups: Vec<GroupPick>,
    /// Restricts non-shared delivery to the sessions of some leader epochs.
    pub tag: Option<DeliveryTag>,
}

impl Picks {
    /// Returns `None` if nothing is selected.
    pub(crate) fn boxed(groups: Vec<GroupPick>, tag: Option<DeliveryTag>) -> Option<Box<Self>> {
        (!groups.is_empty() || tag.is_some()).then(|| Box::new(Self { groups, tag }))
    }
}

/// A shared subscription that a shard was picked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPick {
    /// Names group and filter; see [`shard_topics::GroupRoute::hash`].
    pub hash: u64,
    /// Whether the shard was picked for its connected members. If so, and none is left, it forwards
    /// the message. Otherwise an offline member gets it.
    pub online: bool,
}

/// Where a message to be retained comes from, which decides what happens at a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retaining {
    /// A client's PUBLISH. It is refused, and the topic keeps its value.
    Client,
    /// The broker's own publish. It is delivered anyway, so the topic's outdated value is removed.
    Internal,
    /// A will recovered after a restart. Like [`Self::Internal`], unless its client has since
    /// published to the topic.
    RecoveredWill,
    /// A recovered will that was retained before the last restart already. It is not written again, and any other value from its client is later.
    RetainedWill,
    /// A QoS 2 PUBLISH that was delivered before a crash, with the time of its first arrival. Like [`Self::Internal`], unless the
    /// topic has a later value.
    Repeated,
}

/// Why a message is not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRetained {
    /// The topic's value is being fetched from other nodes, or may have changed during a pause of its owner: ask again.
    Fetching,
    /// The limit on the number or the bytes of retained messages is reached.
    Full,
    /// Memory is short, and the topic has no value or a smaller one.
    Memory,
    /// A recovered will is older than the topic's value.
    Superseded,
    /// A limit of the topic's tenant is reached.
    TenantFull,
    /// The payload exceeds the size limit.
    TooLarge,
}

/// A query for the next chunk of retained messages that match a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedQuery {
    /// The filter.
    pub filter: TopicFilter,
    /// Where the last chunk ended; `None` at the start.
    pub after: Option<RetainedCursor>,
}

/// The next retained messages that match a filter.
#[derive(Clone, Debug)]
pub struct RetainedChunk {
    /// The messages, in the order of their topics.
    pub messages: Vec<Arc<Message>>,
    /// The cursor for the next page, or `None` at the end.
    pub after: Option<RetainedCursor>,
}

/// The retained messages that a shard has received, and may have stored, but has not routed yet.
#[derive(Clone, Debug)]
pub struct Unrouted {
    /// When the shard looked.
    pub(crate) at: Instant,
    /// Their publishers, each with the arrival time of its oldest one.
    pub(crate) publishers: BTreeMap<PublisherId, Instant>,
}

/// A reply in the ring of replies.
#[derive(Debug)]
pub enum RingReply {
    /// Whether the exclusive subscription was granted.
    Claimed(RequestId, bool),
    /// The request is applied, and the filter is routed from now on.
    Applied(RequestId),
    /// The message is not retained.
    NotStored(RequestId, NotRetained),
    /// The next retained messages; `None`: they are being fetched from another node, ask again.
    Retained(RequestId, Option<Box<RetainedChunk>>),
    /// The query, with the routes filled in.
    Route(RequestId, Box<RouteQuery>),
    /// The message is retained. It is durable once the requester's entry with this number is; 0
    /// means that it is not persisted.
    Stored(RequestId, u64),
}

/// Two entries share a cache line; 4096 entries are 128 KiB per pair of shards.
const _: () = assert!(size_of::<RingMessage>() <= 32);

/// The deduplication identity that goes with a stored session's QoS 2 message to every shard that stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DedupTag {
    /// Identifies the message.
    pub origin: Origin,
    /// The dedup record: the number of shards that store the message, and its receive time.
    pub receipt: Receipt,
    /// The dedup records of attempts before a crash.
    pub earlier_records: Vec<StoredReceipt>,
}

/// How a full queue blocks publishers, ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Block {
    /// Stop reading from their connections.
    Pause,
    /// Refuse their publishes with 0x97.
    Refuse,
    /// The same for a declared queue, which also refuses the REST API.
    FullQueue,
}

/// Notifies all other shards that a session starts or stops blocking publishes to these filters.
#[derive(Clone, Debug)]
pub struct BlockNotice {
    pub(crate) filters: Arc<[TopicFilter]>,
    pub(crate) block: Block,
    pub(crate) is_on: bool,
}
