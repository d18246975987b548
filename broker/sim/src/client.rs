//! The simulated MQTT client of all runs. It records what it sends and sees in the history.
//!
//! It has no transport and makes no choices: a script calls its verbs, and moves its bytes. `wire/client` implements the protocol.

mod event;
mod publish;
mod receive;
mod subscribe;

use core::fmt::Arguments;
use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use wire_client::{Acknowledge, Client as Protocol, Settings, State};
use wire_message::{Instant, TopicRef};
use wire_mqtt::{
    Connect, ConnectProperties, Disconnect, DisconnectProperties, PacketId, ReasonCode, Version,
    Will, WillProperties,
};

pub(crate) use self::event::{Arrival, Event};
use self::subscribe::Request;
use crate::history::{
    ClientNumber, Ending, History, PublishId, Published, Seq, SessionId, WillState, mount_of,
};
use crate::links::LinkId;
use crate::trace::Trace;

/// Where a client records what happens, and the time of that.
pub(crate) struct Recorder<'a> {
    pub(crate) now: Instant,
    pub(crate) history: &'a mut History,
    pub(crate) trace: &'a mut Trace,
}

/// The parameters of a CONNECT packet.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectOptions {
    pub(crate) clean_start: bool,
    /// With zero, the session ends with the connection.
    pub(crate) expiry_s: u32,
    pub(crate) keep_alive_s: u16,
    /// Receive maximum; before 5.0 there is none.
    pub(crate) receive_max: Option<NonZeroU16>,
    /// Topic alias maximum.
    pub(crate) aliases_max: u16,
    /// The will, and its delay in seconds.
    pub(crate) will: Option<(Published, u32)>,
}

/// The client's side of a connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) link: LinkId,
    /// The parameters of its CONNECT, whose will is in the history.
    pub(crate) options: ConnectOptions,
    /// When that was sent.
    pub(crate) begun: Seq,
    /// Whether CONNACK arrived.
    pub(crate) is_accepted: bool,
    /// The deliveries that the script has yet to acknowledge, with their positions among the session's.
    pub(crate) due: VecDeque<(PacketId, usize)>,
    /// SUBSCRIBE and UNSUBSCRIBE without an answer.
    requests: BTreeMap<PacketId, Request>,
    /// The reason code of the broker's DISCONNECT.
    pub(crate) disconnect_reason: Option<ReasonCode>,
    unsent: Vec<u8>,
    sent_bytes: u64,
}

impl Connection {
    /// Offers the unsent bytes to a transport, which returns how many it has taken.
    pub(crate) fn flush(&mut self, write: impl FnOnce(&[u8]) -> usize) {
        if !self.unsent.is_empty() {
            let taken = write(&self.unsent);
            self.unsent.drain(..taken);
            self.sent_bytes += taken as u64;
        }
    }

    pub(crate) const fn is_flushed(&self) -> bool {
        self.unsent.is_empty()
    }

    /// Whether a SUBSCRIBE or an UNSUBSCRIBE awaits its answer.
    pub(crate) fn has_request(&self) -> bool {
        !self.requests.is_empty()
    }

    /// The stream offset after the last encoded packet.
    const fn end(&self) -> u64 {
        self.sent_bytes + self.unsent.len() as u64
    }
}

/// A client with its session state and its current connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) number: ClientNumber,
    pub(crate) id: String,
    pub(crate) version: Version,
    /// Also its user name. The history has the client's topics with the mount point.
    pub(crate) tenant: Option<&'static str>,
    /// Whether its sessions read a stream or a queue.
    pub(crate) reads_stream: bool,
    /// Its latest session.
    pub(crate) session: Option<SessionId>,
    /// The latest of them that was to outlive a connection, unless its script knows that it is gone.
    pub(crate) stored: Option<SessionId>,
    pub(crate) connection: Option<Connection>,
    /// In-flight publishes by packet id.
    pub(crate) outbound: BTreeMap<PacketId, PublishId>,
    /// QoS 2 messages that arrived and were not released.
    pub(crate) unreleased: BTreeSet<PacketId>,
    settings: Settings,
    protocol: Protocol,
}

impl Client {
    /// A client that has never connected.
    pub(crate) fn new(
        number: ClientNumber,
        id: String,
        version: Version,
        settings: Settings,
    ) -> Self {
        Self {
            number,
            id,
            version,
            tenant: None,
            reads_stream: false,
            session: None,
            stored: None,
            connection: None,
            outbound: BTreeMap::new(),
            unreleased: BTreeSet::new(),
            settings,
            protocol: Protocol::new(settings),
        }
    }

    /// Whether CONNACK has arrived, and no DISCONNECT.
    pub(crate) fn is_connected(&self) -> bool {
        self.protocol.state() == State::Connected
    }

    /// Whether it has no connection, or the broker has sent DISCONNECT or refused it.
    pub(crate) fn is_closed(&self) -> bool {
        self.protocol.state() == State::Closed
    }

    /// The transport in use.
    pub(crate) fn link(&self) -> Option<LinkId> {
        self.connection.as_ref().map(|it| it.link)
    }

    /// Whether it has nothing to send or to acknowledge, and waits for no answer.
    pub(crate) fn has_no_work(&self) -> bool {
        let is_idle = |it: &Connection| {
            it.is_accepted && it.due.is_empty() && !it.has_request() && it.is_flushed()
        };
        self.outbound.is_empty()
            && self.unreleased.is_empty()
            && self.connection.as_ref().is_none_or(is_idle)
    }

    /// Sends CONNECT on a new connection. The script has ended the previous one.
    pub(crate) fn connect(&mut self, mut options: ConnectOptions, to: &mut Recorder<'_>) -> LinkId {
        assert!(self.connection.is_none(), "a client uses one connection");
        let link = to.history.begin_connection(Some(self.number));
        let mount = mount_of(self.tenant);
        let will = options.will.take().map(|(mut will, delay_s)| {
            (will.publisher, will.will) = (self.number, Some(WillState::Open));
            will.since = to.now;
            will.topic.insert_str(0, &mount);
            (to.history.publish(will), delay_s)
        });
        to.history.connection(link).will = will;
        self.log(
            format_args!("CONNECT {link:?} {options:?}, will {will:?}"),
            to,
        );
        if options.clean_start {
            self.end_session(to);
        }
        let will = will.map(|(id, delay_s)| {
            let message = to.history.message(id);
            (message, message.payload(id), delay_s)
        });
        let will = will.as_ref().map(|(message, payload, delay_s)| Will {
            topic: TopicRef::new(&message.topic[mount.len()..])
                .expect("the simulator's topics are valid"),
            payload,
            qos: message.qos,
            retain: message.retain,
            properties: WillProperties {
                delay_interval_s: (*delay_s > 0).then_some(*delay_s),
                ..WillProperties::default()
            },
        });
        let connect = Connect {
            clean_start: options.clean_start,
            keep_alive_s: options.keep_alive_s,
            username: self.tenant,
            will,
            properties: ConnectProperties {
                session_expiry_interval_s: (options.expiry_s > 0).then_some(options.expiry_s),
                receive_maximum: options.receive_max,
                topic_alias_maximum: (options.aliases_max > 0).then_some(options.aliases_max),
                ..ConnectProperties::default()
            },
            ..Connect::new(self.version, &self.id)
        };
        let mut unsent = Vec::new();
        let sent = self.protocol.connect(&connect, to.now, &mut unsent);
        sent.expect("the packet is valid");
        self.connection = Some(Connection {
            link,
            options,
            begun: to.history.next(),
            is_accepted: false,
            due: VecDeque::new(),
            requests: BTreeMap::new(),
            disconnect_reason: None,
            unsent,
            sent_bytes: 0,
        });
        link
    }

    /// Sends DISCONNECT if it is connected, and returns the connection, whose last bytes the script must send.
    ///
    /// Only an MQTT 5 client can ask for its will by the `reason`, or end a stored session.
    pub(crate) fn disconnect(
        &mut self,
        reason: ReasonCode,
        ends_session: bool,
        to: &mut Recorder<'_>,
    ) -> Option<Connection> {
        let (is_connected, is_v5) = (self.is_connected(), self.version == Version::V5);
        let connection = self.connection.as_mut().filter(|_| is_connected)?;
        let ends_session = ends_session && connection.options.expiry_s > 0 && is_v5;
        let disconnect = Disconnect {
            reason,
            properties: DisconnectProperties {
                session_expiry_interval_s: ends_session.then_some(0),
                ..DisconnectProperties::default()
            },
        };
        let sent = self
            .protocol
            .disconnect(&disconnect, &mut connection.unsent);
        sent.expect("the client is connected");
        let is_clean = reason == ReasonCode::Success || !is_v5;
        to.history.connection(connection.link).disconnect_end = is_clean.then(|| connection.end());
        if ends_session {
            self.end_session(to);
        }
        self.leave(if is_clean { Ending::Clean } else { Ending::Cut }, to)
    }

    /// Stops using its connection, and returns that.
    pub(crate) fn leave(&mut self, ending: Ending, to: &mut Recorder<'_>) -> Option<Connection> {
        let connection = self.connection.take()?;
        self.protocol.connection_lost();
        self.log(format_args!("ends {:?}: {ending:?}", connection.link), to);
        let seq = to.history.next();
        let record = to.history.connection(connection.link);
        record.ended = Some((seq, to.now, ending));
        if let Some((will, _)) = record.will {
            to.history.set_will(will, WillState::Ended);
        }
        if connection.is_accepted && connection.options.expiry_s == 0 {
            self.end_session(to);
        }
        Some(connection)
    }

    /// Records that the client no longer counts on its session.
    pub(crate) fn end_session(&self, to: &mut Recorder<'_>) {
        let seq = to.history.next();
        if let Some(session) = self.session {
            to.history.session(session).ended.get_or_insert(seq);
        }
    }

    /// Continues under another client ID, which has no session.
    pub(crate) fn rename(&mut self, id: String, to: &mut Recorder<'_>) {
        self.end_session(to);
        (self.id, self.session, self.stored) = (id, None, None);
    }

    /// Forgets what is in flight in both directions, like a device that restarts between two connections.
    pub(crate) fn forget_in_flight(&mut self) {
        self.protocol = Protocol::new(self.settings);
        self.outbound.clear();
        self.unreleased.clear();
    }

    /// Forgets the QoS 2 messages that await PUBREL, because a new session may reuse their packet ids.
    pub(crate) fn forget_unreleased(&mut self) {
        self.protocol.forget_unreleased();
        self.unreleased.clear();
    }

    /// Whether the keep alive calls for a packet by `time`.
    pub(crate) fn must_ping_by(&self, time: Instant) -> bool {
        self.protocol.next_timeout().is_some_and(|due| due <= time)
    }

    /// Sends PINGREQ if it is connected.
    pub(crate) fn ping(&mut self, now: Instant) {
        if self.is_connected()
            && let Some(connection) = &mut self.connection
        {
            let sent = self.protocol.ping(now, &mut connection.unsent);
            sent.expect("the client is connected");
        }
    }

    /// Acknowledges a due delivery if it is connected.
    pub(crate) fn acknowledge(&mut self, id: PacketId, reason: ReasonCode, to: &mut Recorder<'_>) {
        let (true, Some(connection), Some(session)) =
            (self.is_connected(), &mut self.connection, self.session)
        else {
            return;
        };
        let index = connection.due.iter().position(|it| it.0 == id);
        let (_, position) = (index.and_then(|it| connection.due.remove(it))).expect("it is due");
        to.history.session(session).deliveries[position].is_acknowledged = true;
        let sent = self
            .protocol
            .acknowledge(id, reason, to.now, &mut connection.unsent);
        sent.expect("the client is connected");
    }

    /// The oldest delivery that the script has yet to acknowledge, if the client is connected.
    pub(crate) fn next_due(&self) -> Option<PacketId> {
        let connection = self.connection.as_ref().filter(|_| self.is_connected())?;
        connection.due.front().map(|it| it.0)
    }

    fn acknowledges_at_once(&self) -> bool {
        self.settings.acknowledge == Acknowledge::AtOnce
    }

    fn log(&self, text: Arguments<'_>, to: &mut Recorder<'_>) {
        match self.tenant {
            Some(tenant) => to
                .trace
                .line(to.now, format_args!("{tenant}:{} {text}", self.id)),
            None => to.trace.line(to.now, format_args!("{} {text}", self.id)),
        }
    }
}
