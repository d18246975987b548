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
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::{Leavers, Witness};
use shard_topics::{Mark, Presence, RetainedCursor, RouteQuery, SessionIndex};
use store_model::{EntryKey, Number, Origin, Receipt};
use wire_message::{Instant, Message, TopicFilter};

use super::batch::PublishBatch;
use super::cluster::{InterestUpdate, RpcEnvelope, SpoolRef};
use crate::access::{Certificate, Granted, PeerProcess, TlsSuite, TransportInfo};
use crate::settings::ListenerId;

/// The initial capacity of [`RingMessage::Publishes`].
const PUBLISHES_AT_FIRST: usize = 16;

/// The requester's number for a request, given back in the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u32);

/// A connection on its way to the shard where its session lives.
#[derive(Clone, Debug)]
pub struct Handover {
    /// The listener that accepted it, on every shard the same.
    pub listener: ListenerId,
    /// The far end.
    pub peer: SocketAddr,
    /// When it was accepted; its CONNECT is due within the connect timeout from here.
    pub accepted_at: Instant,
    /// Who the client is by its transport.
    pub transport_info: Option<Arc<TransportInfo>>,
    /// Its process, if it came through a Unix socket.
    pub process: Option<PeerProcess>,
    /// What its certificate says.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub(crate) tls: Option<TlsSuite>,
    /// What its authentication brought, if that has called it by the id that belongs to the receiver.
    pub(crate) granted: Option<Granted>,
}

/// One message in the ring from one shard to another.
#[derive(Debug)]
pub enum RingMessage {
    /// A connection whose session lives here. The driver fills in the transport and passes it to
    /// [`crate::Engine::accept_handover`].
    Adopt(Box<Handover>),
    /// A session of the sender holds publishers back, or no longer does.
    Backpressure(Box<BlockNotice>),
    /// Give the exclusive right to a topic to a session of the sender. Answered with
    /// [`RingReply::Claimed`].
    ExclusiveClaim(RequestId, Box<TopicFilter>, SessionIndex),
    /// A session of the sender gives the exclusive right to a topic back.
    ExclusiveRelease(Box<TopicFilter>, SessionIndex),
    /// Answer when all nodes know what the receiver has told them so far. Answered with [`RingReply::Known`].
    Fence(RequestId),
    /// Redispatch the next page of what waits for absent members of a shared subscription.
    /// Answered with [`RingReply::GroupBacklog`].
    GroupBacklog(RequestId, Box<BacklogQuery>),
    /// The sender has one session more for the filter. Answered with [`RingReply::Known`].
    InterestAdd(RequestId, Box<Interested>),
    /// The sender has one session less for the filter.
    InterestRemove(Box<Interested>),
    /// Pushed for another node: what has waited for it on the disk.
    Kept(Box<SpooledFrame>),
    /// What another node, or another shard of this one, says about sessions; or, pushed for another node, what it is
    /// to be told.
    Letter(Box<RpcEnvelope>),
    /// Another node can answer again: what the receiver has asked it may be lost.
    NodeBack(Peer),
    /// What another node says of its interest, for the receiver to know; or, pushed for another node, what it is
    /// to be told.
    NodeInterest(Box<InterestUpdate>),
    /// A member of a shared subscription came or went; the presence is the new one.
    Presence(Box<Interested>),
    /// Deliver simple publishes to the receiver's sessions.
    Packets(Box<PublishBatch>),
    /// Deliver to the receiver's sessions.
    Publish(Publish),
    /// Consecutive [`Self::Publish`] entries in one. Not for other nodes.
    Publishes(Vec<Publish>),
    /// Which shards have sessions for these topics? Answered with [`RingReply::Route`].
    RouteQuery(RequestId, Box<RouteQuery>),
    /// Retained messages, please. Answered with [`RingReply::Retained`].
    RetainedQuery(RequestId, Box<RetainedQuery>),
    /// Retain the message, or forget the topic's if the payload is empty. Answered with
    /// [`RingReply::Stored`] or [`RingReply::NotStored`]. The flag says whether somebody waits until that is durable.
    RetainedStore(RequestId, Arc<Message>, Retaining, bool),
    /// Whether the sender has as much to write as it may: then what its stored sessions are to get is held.
    StoreBehind(bool),
}

/// A frame for another node that has waited on the disk.
#[derive(Debug)]
pub struct SpooledFrame {
    /// The frame, as the payload of a message that expires when what it holds does.
    pub(crate) message: Arc<Message>,
    /// Where it is on the disk.
    pub(crate) copy: SpoolRef,
}

/// A filter, and the kind of session that wants it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interested {
    /// The filter.
    pub filter: TopicFilter,
    /// How.
    pub wish: InterestOptions,
}

/// How a session wants a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InterestOptions {
    /// As a member of the group of this name.
    Member(Box<str>, Presence),
    /// All messages.
    Plain(Mark),
}

/// A message for the receiver's sessions: one entry, however many they are.
#[derive(Clone, Debug)]
pub struct Publish {
    /// The message.
    pub message: Arc<Message>,
    /// For whom it is in particular.
    pub picks: Option<Box<Picks>>,
    /// Goes with a QoS 2 message that must not be stored twice.
    pub taking: Option<Box<DedupTag>>,
    /// Whether plain subscriptions get it too.
    pub plain: bool,
    /// Whether stored sessions are among its receivers, and the sender is to be told when what the
    /// receiver writes for them is durable.
    pub stored: bool,
    /// Whether a client waits for that.
    pub urgent: bool,
}

impl RingMessage {
    /// Adds a message to an entry of messages.
    pub(crate) fn join(&mut self, publish: Publish) {
        if let Self::Publishes(all) = self {
            return all.push(publish);
        }
        let Self::Publish(first) = core::mem::replace(self, Self::StoreBehind(false)) else {
            unreachable!("only messages share an entry");
        };
        let mut all = Vec::with_capacity(PUBLISHES_AT_FIRST);
        all.extend([first, publish]);
        *self = Self::Publishes(all);
    }

    /// Whether it is answered.
    pub(crate) const fn is_request(&self) -> bool {
        match self {
            Self::ExclusiveClaim(..)
            | Self::Fence(_)
            | Self::GroupBacklog(..)
            | Self::InterestAdd(..)
            | Self::RetainedQuery(..)
            | Self::RetainedStore(..)
            | Self::RouteQuery(..) => true,
            Self::Adopt(_)
            | Self::Backpressure(_)
            | Self::ExclusiveRelease(..)
            | Self::InterestRemove(_)
            | Self::Kept(_)
            | Self::Letter(_)
            | Self::NodeBack(_)
            | Self::NodeInterest(_)
            | Self::Packets(_)
            | Self::Presence(_)
            | Self::Publish(_)
            | Self::Publishes(_)
            | Self::StoreBehind(_) => false,
        }
    }
}

/// For which of the receiver's sessions a message is, if not just for all that want it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Picks {
    /// Shared subscriptions for which the receiver picks one member each.
    pub groups: Vec<GroupPick>,
    /// Of plain subscriptions only those of these sessions get it.
    pub leavers: Option<Leavers>,
}

impl Picks {
    /// `None` if there is nothing particular.
    #[inline]
    pub(crate) fn boxed(groups: Vec<GroupPick>, leavers: Option<Leavers>) -> Option<Box<Self>> {
        (!groups.is_empty() || leavers.is_some()).then(|| Box::new(Self { groups, leavers }))
    }
}

/// A shared subscription that a shard was picked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPick {
    /// Names group and filter; see [`shard_topics::GroupRoute::hash`].
    pub hash: u64,
    /// Whether the shard was picked for its connected members. If it has none by now, it passes
    /// the message on; if not, an absent member gets it.
    pub online: bool,
}

/// Where a message to be retained comes from, which decides what happens at a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retaining {
    /// A client's PUBLISH. It is refused, and the topic keeps its value.
    Client,
    /// The broker's own publish. It is delivered anyway, so the topic's outdated value is removed.
    Internal,
    /// A will of an earlier run: the same, unless its client has published to the topic since.
    RecoveredWill,
}

/// Why a message is not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRetained {
    /// The topic's value is being fetched from other nodes: ask again.
    Fetching,
    /// The limit on the number or the bytes of retained messages is reached.
    Full,
    /// A recovered will is older than the topic's value.
    Superseded,
    /// The payload exceeds the size limit.
    TooLarge,
}

/// A chunk of retained messages that match a filter.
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
    /// Where to go on, if there may be more.
    pub after: Option<RetainedCursor>,
}

/// A reply in the ring of replies.
#[derive(Debug)]
pub enum RingReply {
    /// Whether the exclusive right was given.
    Claimed(RequestId, bool),
    /// How far a shared subscription's backlog has been redispatched.
    GroupBacklog(RequestId, Box<BacklogPage>),
    /// It is done: the filter is routed from here on.
    Known(RequestId),
    /// The message is not retained.
    NotStored(RequestId, NotRetained),
    /// The next retained messages; `None`: they are being fetched from another node, ask again.
    Retained(RequestId, Option<Box<RetainedChunk>>),
    /// The query, with the routes filled in.
    Route(RequestId, Box<RouteQuery>),
    /// The message is retained, and durable with the requester's entry of this number; 0: it is
    /// not stored.
    Stored(RequestId, u64),
}

/// Two entries share a cache line; 4096 entries are 128 KiB per pair of shards.
const _: () = assert!(size_of::<RingMessage>() <= 32);

/// The deduplication identity that goes with a stored session's QoS 2 message to every shard that stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DedupTag {
    /// Which message.
    pub origin: Origin,
    /// How many shards store it, and when it came.
    pub receipt: Receipt,
    /// Who has it from before a crash.
    pub witnesses: Vec<Witness>,
    /// Other nodes may have it from before a crash, with a ticket above this number.
    pub since: Option<Number>,
    /// Whether it gets a ticket wherever it goes: the end of its exchange ends the doubt about earlier ones.
    pub wants_ticket: bool,
}

/// Asks a shard for the next page of a group's backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BacklogQuery {
    /// See [`shard_topics::Group::hash`].
    pub(crate) group: u64,
    /// Members with a lower session index are done.
    pub(crate) member: u32,
    /// The last entry of that member's stored queue that was read.
    pub(crate) after: Option<EntryKey>,
}

impl BacklogQuery {
    pub(crate) const fn first(group: u64) -> Self {
        Self {
            group,
            member: 0,
            after: None,
        }
    }

    /// The query for the members after this one.
    pub(crate) const fn next_member(self) -> Self {
        Self {
            member: self.member + 1,
            ..Self::first(self.group)
        }
    }
}

/// What came of a [`BacklogQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BacklogPage {
    /// How to go on; `None`: the shard has no more.
    pub(crate) next: Option<BacklogQuery>,
    /// Whether to pause first, because messages are under way or the shard is busy.
    pub(crate) pause: bool,
}

/// What a full queue does to publishers. The stronger one is the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Block {
    /// Their connections are not read.
    Pause,
    /// They get 0x97.
    Refuse,
}

/// What a shard tells all others: a session of its own blocks publishes to these filters, or no longer does.
#[derive(Clone, Debug)]
pub struct BlockNotice {
    pub(crate) filters: Arc<[TopicFilter]>,
    pub(crate) block: Block,
    pub(crate) is_on: bool,
}
