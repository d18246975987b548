//! What shards tell each other: reading this file is reading the architecture.
//!
//! Between each ordered pair of shards run two rings. *Entries* are messages and requests; the
//! ring is bounded, and a full one holds back the connections that would add to it. *Answers*
//! are to requests; their number is bounded by [`crate::limits::REQUESTS_PER_PEER_MAX`], so that
//! ring is never full and two shards can't block each other. Each ring is FIFO; that is the only
//! order shards promise each other.
//!
//! To those who publish, another node of the cluster is one more shard: see `cluster.rs`.

mod handle;

use core::net::SocketAddr;
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::Leavers;
use shard_topics::{Mark, Presence, RetainedCursor, Route, SessionIndex};
use wire_message::{
    Expiry, Instant, Message, MessageRef, PublisherId, Qos, TopicFilter, TopicName, TopicRef,
};
use wire_mqtt::{PlainPublish, Version};

use crate::access::Granted;
use crate::backpressure::BlockNotice;
use crate::cluster::{DiskCopy, Post, Tidings};
use crate::group_backlog::{BacklogPage, BacklogQuery};
use crate::introduction::{Certificate, Introduction, PeerProcess};
use crate::links::Sender;
use crate::packets::{Bundle, PacketsRef};
use crate::persist::Taking;
use crate::settings::ListenerId;
use crate::tls_suite::TlsSuite;

/// The requester's number for a request, given back in the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u32);

/// A connection on its way to the shard where its session lives.
#[derive(Clone, Debug)]
pub struct Adoption {
    /// The listener that accepted it, on every shard the same.
    pub listener: ListenerId,
    /// The far end.
    pub peer: SocketAddr,
    /// When it was accepted; its CONNECT is due within the connect timeout from here.
    pub accepted_at: Instant,
    /// Who the client is by its transport.
    pub introduction: Option<Arc<Introduction>>,
    /// Its process, if it came through a Unix socket.
    pub process: Option<PeerProcess>,
    /// What its certificate says.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub(crate) tls: Option<TlsSuite>,
    /// What its authentication brought, if that has called it by the id that belongs to the receiver.
    pub(crate) granted: Option<Granted>,
}

/// One entry in the ring from one shard to another.
#[derive(Debug)]
pub enum Entry {
    /// A connection whose session lives here. The driver fills in the transport and passes it to
    /// [`crate::Engine::adopted`].
    Adopt(Box<Adoption>),
    /// A session of the sender holds publishers back, or no longer does.
    Backpressure(Box<BlockNotice>),
    /// Give the exclusive right to a topic to a session of the sender. Answered with
    /// [`Answer::Claimed`].
    ExclusiveClaim(RequestId, Box<TopicFilter>, SessionIndex),
    /// A session of the sender gives the exclusive right to a topic back.
    ExclusiveRelease(Box<TopicFilter>, SessionIndex),
    /// Answer when all nodes know what the receiver has told them so far. Answered with [`Answer::Known`].
    Fence(RequestId),
    /// Redispatch the next page of what waits for absent members of a shared subscription.
    /// Answered with [`Answer::GroupBacklog`].
    GroupBacklog(RequestId, Box<BacklogQuery>),
    /// The sender has one session more for the filter. Answered with [`Answer::Known`].
    InterestAdd(RequestId, Box<Interested>),
    /// The sender has one session less for the filter.
    InterestRemove(Box<Interested>),
    /// Pushed for another node: what has waited for it on the disk.
    Kept(Box<KeptFrame>),
    /// What another node, or another shard of this one, says about sessions; or, pushed for another node, what it is
    /// to be told.
    Letter(Box<Post>),
    /// Another node can answer again: what the receiver has asked it may be lost.
    NodeBack(Peer),
    /// What another node says of its interest, for the receiver to know; or, pushed for another node, what it is
    /// to be told.
    NodeInterest(Box<Tidings>),
    /// A member of a shared subscription came or went; the presence is the new one.
    Presence(Box<Interested>),
    /// Deliver usual publishes to the receiver's sessions.
    Packets(Box<Packets>),
    /// Deliver to the receiver's sessions.
    Publish(Publish),
    /// Which shards have sessions for the topic? Answered with [`Answer::Route`].
    RouteQuery(RequestId, Box<TopicName>),
    /// Retained messages, please. Answered with [`Answer::Retained`].
    RetainedQuery(RequestId, Box<RetainedQuery>),
    /// Retain the message, or forget the topic's if the payload is empty. Answered with
    /// [`Answer::Stored`] or [`Answer::NotStored`].
    RetainedStore(RequestId, Arc<Message>, Retaining),
    /// Whether the sender has as much to write as it may: then what its stored sessions are to get is held.
    StoreBehind(bool),
}

/// A frame for another node that has waited on the disk.
#[derive(Debug)]
pub struct KeptFrame {
    /// The frame, as the payload of a message that expires when what it holds does.
    pub(crate) message: Arc<Message>,
    /// Where it is on the disk.
    pub(crate) copy: DiskCopy,
}

/// A filter, and the kind of session that wants it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interested {
    /// The filter.
    pub filter: TopicFilter,
    /// How.
    pub wish: InterestWish,
}

/// How a session wants a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InterestWish {
    /// As a member of the group of this name.
    Member(Box<str>, Presence),
    /// All messages.
    Plain(Mark),
}

/// A message for the receiver's sessions: one entry, however many they are.
#[derive(Debug)]
pub struct Publish {
    /// The message.
    pub message: Arc<Message>,
    /// For whom it is in particular.
    pub picks: Option<Box<Picks>>,
    /// Goes with a QoS 2 message that must not be stored twice.
    pub taking: Option<Box<Taking>>,
    /// Whether plain subscriptions get it too.
    pub plain: bool,
    /// Whether stored sessions are among its receivers, and the sender is to be told when what the
    /// receiver writes for them is durable.
    pub stored: bool,
    /// Whether a client waits for that.
    pub urgent: bool,
}

impl Entry {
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
            | Self::StoreBehind(_) => false,
        }
    }
}

/// Usual publishes of one client for the receiver's sessions, in order: without RETAIN and
/// properties, and for no shared subscription.
#[derive(Clone, Debug)]
pub struct Packets {
    /// Who published them.
    pub publisher: PublisherId,
    /// When they came.
    pub received_at: Instant,
    /// Whether another node has received them, by its own clock.
    pub is_far: bool,
    /// The publisher's version.
    pub version: Version,
    /// The highest quality of service among them.
    pub qos_max: Qos,
    /// Whether somebody waits until the receiver has them.
    pub is_awaited: bool,
    /// The packets.
    pub(crate) bundle: Bundle,
}

impl Packets {
    /// What is read of them.
    pub(crate) fn borrowed(&self) -> PacketsRef<'_> {
        let sender = Sender {
            publisher: self.publisher,
            version: self.version,
            now: self.received_at,
            is_far: self.is_far,
        };
        let bytes = self.bundle.packets();
        PacketsRef { sender, bytes }
    }

    /// Each packet's message.
    pub fn messages(&self) -> impl Iterator<Item = MessageRef<'_>> {
        self.borrowed().messages()
    }
}

/// The message of a publish without RETAIN and properties.
pub(crate) const fn usual_message<'a>(
    plain: &PlainPublish<'a>,
    topic: TopicRef<'a>,
    publisher: PublisherId,
    received_at: Instant,
) -> MessageRef<'a> {
    MessageRef {
        topic,
        payload: plain.payload,
        properties: &[],
        qos: plain.qos,
        retain: false,
        expiry: Expiry::NEVER,
        received_at,
        publisher,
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

/// An answer in the ring of answers.
#[derive(Debug)]
pub enum Answer {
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
    /// The owner's part of a topic's route.
    Route(RequestId, Box<Route>),
    /// The message is retained, and durable with the requester's entry of this number; 0: it is
    /// not stored.
    Stored(RequestId, u64),
}

/// Two entries share a cache line; 4096 entries are 128 KiB per pair of shards.
const _: () = assert!(size_of::<Entry>() <= 32);
