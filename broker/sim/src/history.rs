//! The history that the properties check, as observed by the clients of a node or of a cluster.
//!
//! Events have sequence numbers, so "published after SUBACK arrived" is a comparison of two
//! numbers.

mod acl;
mod command;
mod message;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use wire_message::{FilterRef, Instant, Qos, TopicRef};
use wire_mqtt::ReasonCode;

pub(crate) use self::acl::{Acl, AclVersion, Right};
pub(crate) use self::command::{Command, CommandState, Report};
pub(crate) use self::message::{
    MARKER, PublishId, Published, Transmission, WillState, marked_in, publish_id_in,
};
use crate::links::LinkId;

/// The sequence number of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Seq(pub(crate) u64);

/// Identifies a session; each CONNACK without Session Present starts a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(pub(crate) usize);

/// The number of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientNumber(pub(crate) usize);

impl ClientNumber {
    /// Its client id in a standalone run.
    pub(crate) fn id(self) -> String {
        format!("client-{}", self.0)
    }
}

/// What precedes the topics of a tenant's clients in the broker, and in the history.
pub(crate) fn mount_of(tenant: Option<&str>) -> String {
    tenant.map_or_else(String::new, |it| format!("tenants/{it}/"))
}

/// The tenant whose mount point a topic begins with.
pub(crate) fn tenant_of(topic: &str) -> Option<&str> {
    Some(topic.strip_prefix("tenants/")?.split_once('/')?.0)
}

/// A subscription of a session.
#[derive(Clone, Debug)]
pub(crate) struct Subscription {
    /// The filter, without `$share/<group>/`.
    pub(crate) filter: String,
    pub(crate) group: Option<String>,
    /// The requested and granted QoS.
    pub(crate) qos: Qos,
    /// No Local.
    pub(crate) no_local: bool,
    /// Retain As Published.
    pub(crate) retain_as_published: bool,
    /// Its identifier.
    pub(crate) identifier: Option<u32>,
    /// When SUBSCRIBE was sent: it may be in force from here.
    pub(crate) requested: Seq,
    /// When SUBACK arrived: it is in force from here.
    pub(crate) granted: Option<Seq>,
    /// When SUBACK arrived with an error.
    pub(crate) refused: Option<(Seq, ReasonCode)>,
    /// When UNSUBSCRIBE was sent: it may be out of force from here.
    pub(crate) unsubscribe_sent: Option<Seq>,
    /// When another SUBSCRIBE for the same filter was sent: other options may hold from here.
    pub(crate) replaced: Option<Seq>,
    /// When UNSUBACK arrived: it is out of force from here.
    pub(crate) unsubscribed: Option<Seq>,
    /// The matching messages that were sent after SUBACK, and before any UNSUBACK.
    pub(crate) expected: BTreeSet<PublishId>,
}

impl Subscription {
    /// Whether a message on `topic` is for it.
    pub(crate) fn matches(&self, topic: &str) -> bool {
        let filter = FilterRef::new(&self.filter).expect("the simulator's filters are valid");
        filter.matches(TopicRef::new(topic).expect("the simulator's topics are valid"))
    }

    /// Whether the client has neither ended nor replaced it.
    pub(crate) const fn is_current(&self) -> bool {
        self.unsubscribe_sent.is_none() && self.replaced.is_none()
    }

    /// Whether it may apply to a message first sent at `sent`, which is `None` for a will.
    pub(crate) fn may_apply(&self, sent: Option<Seq>, arrived: Seq) -> bool {
        let is_over = self
            .unsubscribed
            .zip(sent)
            .is_some_and(|(unsubscribed, sent)| unsubscribed < sent);
        self.requested < arrived && !is_over
    }

    /// Whether it is certainly in force from `sent` on, possibly with other options.
    pub(crate) fn applies(&self, sent: Seq) -> bool {
        self.granted.is_some_and(|granted| granted < sent) && self.unsubscribe_sent.is_none()
    }

    /// The filter with its `$share` prefix.
    pub(crate) fn text(&self) -> String {
        match &self.group {
            Some(group) => format!("$share/{group}/{}", self.filter),
            None => self.filter.clone(),
        }
    }
}

/// A PUBLISH that a client received, after QoS 2 deduplication.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) arrived: Seq,
    /// The time of that.
    pub(crate) at: Instant,
    pub(crate) link: LinkId,
    /// Which message, if it has a payload.
    pub(crate) message: Option<PublishId>,
    pub(crate) topic: String,
    pub(crate) qos: Qos,
    /// The RETAIN flag.
    pub(crate) retain: bool,
    /// The DUP flag.
    pub(crate) dup: bool,
    /// Subscription identifiers.
    pub(crate) identifiers: Vec<u32>,
    /// Whether the client has sent PUBACK or PUBREC.
    pub(crate) is_acknowledged: bool,
}

/// A session as its client knows it.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) client: ClientNumber,
    pub(crate) client_id: String,
    pub(crate) tenant: Option<&'static str>,
    /// Whether it outlives its latest connection.
    pub(crate) is_stored: bool,
    /// Whether it reads a stream or a queue, which have properties of their own.
    pub(crate) reads_stream: bool,
    /// When CONNECT was sent, the earliest possible start.
    pub(crate) begun: Seq,
    /// When the client ended it or learned of its end.
    pub(crate) ended: Option<Seq>,
    /// The latest time at which it certainly existed.
    pub(crate) alive_until: Seq,
    /// Whether its client is gone for good.
    pub(crate) is_abandoned: bool,
    /// All subscriptions, also past ones.
    pub(crate) subscriptions: Vec<Subscription>,
    pub(crate) deliveries: Vec<Delivery>,
    /// When each message first arrived.
    pub(crate) arrived: BTreeMap<PublishId, Seq>,
}

impl Session {
    /// Whether it has asked for a shared subscription.
    pub(crate) fn is_member(&self) -> bool {
        self.subscriptions.iter().any(|it| it.group.is_some())
    }

    /// Records that its subscriptions may have ended.
    pub(crate) fn doubt_subscriptions(&mut self, now: Seq) {
        for subscription in &mut self.subscriptions {
            subscription.unsubscribe_sent.get_or_insert(now);
        }
    }
}

/// How a connection ended, as its client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The broker closed it.
    ByBroker,
    /// The client sent DISCONNECT with reason 0 and closed.
    Clean,
    /// The client closed without DISCONNECT, or asked for its will.
    Cut,
    /// The transport broke.
    Broken,
    /// The client left it open and reconnected.
    TakenOver,
}

/// A connection; its number is that of its transport.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// The broker process that serves it.
    pub(crate) process: u32,
    /// `None` for a faulty client.
    pub(crate) client: Option<ClientNumber>,
    /// The session, since CONNACK arrived.
    pub(crate) session: Option<SessionId>,
    /// When it was opened.
    pub(crate) begun: Seq,
    /// When CONNACK arrived.
    pub(crate) connected: Option<(Seq, Instant)>,
    /// The Session Present flag.
    pub(crate) is_resumed: bool,
    /// Whether the session ends with the connection.
    pub(crate) ends_session: bool,
    /// When and how it ended for its client.
    pub(crate) ended: Option<(Seq, Instant, Ending)>,
    /// Stream offset after a DISCONNECT that discards the will.
    pub(crate) disconnect_end: Option<u64>,
    /// Messages not yet consumed by an engine, with their end offsets.
    pub(crate) awaiting: VecDeque<(u64, PublishId)>,
    /// The will, and its delay in seconds.
    pub(crate) will: Option<(PublishId, u32)>,
}

/// The end of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restart {
    pub(crate) seq: Seq,
    pub(crate) ended: Instant,
    pub(crate) is_crash: bool,
}

/// All recorded events. Only a standalone run has restarts, drops and a buffer.
#[derive(Debug, Default)]
pub(crate) struct History {
    last_seq: u64,
    /// By [`PublishId`].
    pub(crate) published: Vec<Published>,
    /// By [`SessionId`].
    pub(crate) sessions: Vec<Session>,
    /// By [`LinkId`].
    pub(crate) connections: Vec<Connection>,
    pub(crate) acl: Acl,
    pub(crate) commands: Vec<Command>,
    /// In a run with tenants: when a process has crashed, or a partition has changed its leader.
    pub(crate) interruptions: Vec<Seq>,
    /// Indexed by process number.
    pub(crate) restarts: Vec<Restart>,
    /// The size of the steps of the wall clocks, for the checks of expiry.
    pub(crate) clock_step: Duration,
    /// When a shard of a cluster was told that its wall clock had jumped.
    pub(crate) clock_jumps: Vec<Instant>,
    /// The drops at a queue limit that the broker reports. They excuse no loss, but must cover those that are excused.
    pub(crate) drops: BTreeMap<ClientNumber, u64>,
    /// Drops that could not be attributed to a client.
    pub(crate) drops_unattributed: u64,
    /// When each session's input was last consumed while the store lagged, and so could have been refused.
    pub(crate) last_refusable: BTreeMap<usize, Seq>,
    /// The entries of the rules' buffer, if there is no store.
    pub(crate) buffered: Vec<Box<[u8]>>,
}

impl History {
    /// Allocates the next sequence number.
    pub(crate) const fn next(&mut self) -> Seq {
        self.last_seq += 1;
        Seq(self.last_seq)
    }

    /// Adds a message.
    pub(crate) fn publish(&mut self, published: Published) -> PublishId {
        self.published.push(published);
        PublishId(self.published.len() - 1)
    }

    /// Adds a message to what the matching subscriptions expect that are in force now, or may still be.
    pub(crate) fn expect(&mut self, id: PublishId) {
        let topic = &self.published[id.0].topic;
        let sessions = self.sessions.iter_mut().filter(|it| it.ended.is_none());
        for it in sessions.flat_map(|it| &mut it.subscriptions) {
            if it.granted.is_some() && it.unsubscribed.is_none() && it.matches(topic) {
                it.expected.insert(id);
            }
        }
    }

    /// Adds a session.
    pub(crate) fn begin_session(
        &mut self,
        client: ClientNumber,
        client_id: &str,
        begun: Seq,
    ) -> SessionId {
        self.sessions.push(Session {
            client,
            client_id: client_id.to_owned(),
            tenant: None,
            is_stored: false,
            reads_stream: false,
            begun,
            ended: None,
            alive_until: begun,
            is_abandoned: false,
            subscriptions: Vec::new(),
            deliveries: Vec::new(),
            arrived: BTreeMap::new(),
        });
        SessionId(self.sessions.len() - 1)
    }

    /// Adds a connection; to be called once for each transport, in order.
    pub(crate) fn begin_connection(&mut self, client: Option<ClientNumber>) -> LinkId {
        let (process, begun) = (self.process(), self.next());
        self.connections.push(Connection {
            process,
            begun,
            client,
            session: None,
            connected: None,
            is_resumed: false,
            ends_session: false,
            ended: None,
            disconnect_end: None,
            awaiting: VecDeque::new(),
            will: None,
        });
        LinkId(self.connections.len() - 1)
    }

    /// The number of the current process.
    pub(crate) fn process(&self) -> u32 {
        u32::try_from(self.restarts.len()).expect("few processes")
    }

    /// The number of restarts after `since`.
    pub(crate) fn restarts_since(&self, since: Option<Seq>) -> usize {
        let later = |restart: &&Restart| since.is_none_or(|since| restart.seq > since);
        self.restarts.iter().filter(later).count()
    }

    /// Whether the broker has crashed between its sending of two deliveries.
    pub(crate) fn has_crashed(&self, first: &Delivery, second: &Delivery) -> bool {
        let ended = self.process_of(first.link) as usize..self.process_of(second.link) as usize;
        let mut restarts = self.restarts.get(ended).into_iter().flatten();
        restarts.any(|restart| restart.is_crash)
    }

    /// Records the exit of the broker process.
    pub(crate) fn end_process(&mut self, now: Instant, is_crash: bool) {
        let seq = self.next();
        self.restarts.push(Restart {
            seq,
            ended: now,
            is_crash,
        });
        for message in &mut self.published {
            message.may_be_lost = true;
        }
        for connection in &mut self.connections {
            connection.awaiting.clear();
        }
    }

    /// Records that an engine consumed the first `consumed` bytes of a connection.
    ///
    /// Unacknowledged messages may be dropped if the disk was `behind`.
    pub(crate) fn consume(&mut self, link: LinkId, consumed: u64, now: Instant, behind: bool) {
        if let Some(session) = self.connections[link.0].session.filter(|_| behind) {
            self.last_refusable.insert(session.0, Seq(self.last_seq));
        }
        let awaiting = &mut self.connections[link.0].awaiting;
        while let Some((_, id)) = awaiting.pop_front_if(|(end, _)| *end <= consumed) {
            self.published[id.0].accepted = Some(now);
            self.published[id.0].may_be_lost |= behind;
        }
    }

    /// Maximum number of first deliveries of a message. Below QoS 2, wills and delayed messages may
    /// be published again after each restart.
    pub(crate) fn copies(&self, id: PublishId) -> usize {
        let message = self.message(id);
        let is_from_broker = message.is_will() || message.delay_s.is_some();
        let may_repeat = is_from_broker && message.qos != Qos::ExactlyOnce;
        let repeats = if may_repeat { self.restarts.len() } else { 0 };
        message.copies() + repeats
    }

    pub(crate) fn message(&self, id: PublishId) -> &Published {
        &self.published[id.0]
    }

    /// The process that a transport went to.
    pub(crate) fn process_of(&self, link: LinkId) -> u32 {
        self.connections[link.0].process
    }

    /// Every message with its number.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (PublishId, &Published)> {
        (0..).map(PublishId).zip(&self.published)
    }

    /// The number of the next message.
    pub(crate) const fn next_message(&self) -> PublishId {
        PublishId(self.published.len())
    }

    pub(crate) fn set_will(&mut self, id: PublishId, state: WillState) {
        self.published[id.0].will = Some(state);
    }

    pub(crate) fn session(&mut self, id: SessionId) -> &mut Session {
        &mut self.sessions[id.0]
    }

    pub(crate) fn connection(&mut self, link: LinkId) -> &mut Connection {
        &mut self.connections[link.0]
    }
}
