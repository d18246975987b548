//! Watching single clients: what comes from them and goes to them is told to the control side.
//!
//! While nobody is watched this costs a look at an empty box for each call. What one client sends and gets is copied,
//! as it is, up to a bound for each second.

mod rulings;
mod topics;

use rulings::Judged;
pub use rulings::Ruling;
use topics::Party;
pub use topics::TopicCounts;

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeMap;
use std::sync::Arc;

use store_model::UnixMillis;
use wire_message::{Instant, TopicFilter, TopicName};
use wire_mqtt::{Frame, Version, frame};

use crate::control::ControlOutput;
use crate::engine::Engine;
use crate::input::{Next, Received};
use crate::key::ConnectionKey;
use crate::limits::SIGHT_BYTES_PER_S_MAX;
use crate::output::{Output, Outputs};

/// Whom to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// Everybody at this address.
    Address(IpAddr),
    /// The client with this id.
    Client(Box<str>),
    /// Nobody, but publishes to these topics are counted; see [`crate::Inquiry::TopicCounts`].
    Counted(TopicFilter),
    /// Whoever wants something about which this rule decides: see [`crate::Access::rests_on`]. Only that is told.
    Rule(Box<str>),
    /// Whoever sends or gets what is published to one of these topics, in the broker's names. Only that is told.
    Topic(TopicFilter),
}

impl Watched {
    /// Whether this is the client.
    #[must_use]
    pub fn is(&self, client: &str, address: IpAddr) -> bool {
        match self {
            Self::Address(watched) => *watched == address,
            Self::Client(watched) => **watched == *client,
            Self::Counted(_) | Self::Rule(_) | Self::Topic(_) => false,
        }
    }

    /// Whether something was seen for this.
    #[must_use]
    pub fn wants(&self, sight: &Sight) -> bool {
        if let Some(ruling) = &sight.ruling {
            return matches!(self, Self::Rule(rule) if *rule == ruling.rule);
        }
        match (self, &sight.topic) {
            (Self::Topic(filter), Some(topic)) => filter.as_ref().matches(topic.as_ref()),
            (Self::Address(_) | Self::Client(_), None) => self.is(&sight.client, sight.peer.ip()),
            (Self::Counted(_) | Self::Rule(_), _)
            | (Self::Topic(_), None)
            | (Self::Address(_) | Self::Client(_), Some(_)) => false,
        }
    }
}

/// Packets that went between the broker and a client that is watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sight {
    /// The client id; empty before its CONNECT is accepted.
    pub client: Arc<str>,
    /// The far end.
    pub peer: SocketAddr,
    /// What it speaks.
    pub version: Version,
    /// When.
    pub at: UnixMillis,
    /// Whether the client sent them.
    pub is_from_client: bool,
    /// Whole packets, one after the other.
    pub packets: Vec<u8>,
    /// The topic for which it was seen, if that is watched: then there is one packet, a PUBLISH.
    pub topic: Option<TopicName>,
    /// What the rule has decided for which it was seen, if that is watched: then there is one packet, too.
    pub ruling: Option<Ruling>,
    /// How many sights were passed over since the last one, because there was too much to be seen.
    pub missed: u64,
}

/// Who is watched.
#[derive(Debug)]
pub(crate) struct Watching {
    wanted: Arc<[Watched]>,
    /// Whether topics are among them.
    has_topics: bool,
    /// Whether rules are.
    has_rules: bool,
    /// What they have decided about the packet that is being taken.
    judged: Option<Judged>,
    /// Topics that are counted.
    counts: Vec<(TopicFilter, TopicCounts)>,
    /// Connections of those who are, with their clients' ids.
    known: BTreeMap<ConnectionKey, (Arc<str>, SocketAddr, Version)>,
    /// Whose packets are being taken, if any topic is watched.
    sender: Option<Party>,
    /// The second that is counted, and the bytes that were told in it.
    second: u64,
    told: usize,
    missed: u64,
}

impl Watching {
    /// A connection is gone, and nothing more is said to it.
    pub(crate) fn forget(&mut self, key: ConnectionKey) {
        self.known.remove(&key);
    }
}

impl Engine {
    /// Has these be watched from now on, and no others.
    pub(crate) fn watch(&mut self, wanted: Arc<[Watched]>) {
        let counts = self.counts_of(&wanted);
        let has_rules = wanted.iter().any(|it| matches!(it, Watched::Rule(_)));
        self.clients.traces_access = has_rules;
        self.clients.update_quick();
        self.watching = (!wanted.is_empty()).then(|| {
            let is_topic =
                |watched: &Watched| matches!(watched, Watched::Counted(_) | Watched::Topic(_));
            Box::new(Watching {
                has_topics: wanted.iter().any(is_topic),
                has_rules,
                judged: None,
                wanted,
                counts,
                known: BTreeMap::new(),
                sender: None,
                second: 0,
                told: 0,
                missed: 0,
            })
        });
    }

    /// Finds out whether a connection is to be watched. To be asked again once it has a session.
    pub(crate) fn look_at(&mut self, key: ConnectionKey) {
        let Some(watching) = &mut self.watching else {
            return;
        };
        let Some(connection) = self.clients.connections.get(key) else {
            return;
        };
        let session = connection.session;
        let session = session.and_then(|session| self.clients.sessions.get(session));
        let client = session.map_or("", |session| session.client.as_str());
        let known = watching.known.get(&key);
        if known.is_some_and(|(known, ..)| **known == *client) {
            return;
        }
        let peer = SocketAddr::from(connection.peer);
        if watching.wanted.iter().any(|it| it.is(client, peer.ip())) {
            let entry = (client.into(), peer, connection.version);
            watching.known.insert(key, entry);
        }
    }

    /// Tells what a client has sent, if it is watched: `received` of `bytes`, and the packet behind them if that was
    /// its last.
    #[cold]
    pub(crate) fn see_received(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        received: Received,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.look_at(key);
        let (packets, rest) = bytes.split_at(received.consumed);
        let mut packets = packets.to_vec();
        let moves = |action: &Output| matches!(action, Output::HandOver { connection, .. } if *connection == key);
        // One that moves to another shard takes its packet along.
        if received.next == Next::Gone
            && !out.actions.iter().any(moves)
            && let Ok(Frame::Whole { size }) = frame(rest, u32::MAX)
        {
            packets.extend_from_slice(&rest[..size as usize]);
        }
        if !packets.is_empty() {
            self.see_topics(key, true, &packets, now, out);
            self.see(key, true, packets, now, out);
        }
    }

    /// Tells what is being sent to clients that are watched, and forgets those that go.
    #[cold]
    pub(crate) fn see_sent(&mut self, now: Instant, out: &mut Outputs) {
        let mut sent = BTreeMap::<ConnectionKey, Vec<u8>>::new();
        let watches_topics = self.watches_topics();
        for action in &out.actions {
            if let Output::Send {
                connection,
                range,
                packet_id,
            } = action
            {
                self.look_at(*connection);
                if !watches_topics && !self.is_watched(*connection) {
                    continue;
                }
                let packets = sent.entry(*connection).or_default();
                let start = packets.len();
                packets.extend_from_slice(&out.bytes[range.start as usize..range.end as usize]);
                if let Some((at, id)) = packet_id {
                    let place = start + *at as usize;
                    packets[place..place + 2].copy_from_slice(&id.value().to_be_bytes());
                }
            } else if let Output::SendPayload {
                connection,
                message,
            } = action
                && let Some(packets) = sent.get_mut(connection)
            {
                packets.extend_from_slice(message.payload());
            }
        }
        for (key, packets) in sent {
            self.see_topics(key, false, &packets, now, out);
            self.see(key, false, packets, now, out);
        }
        let Some(watching) = &mut self.watching else {
            return;
        };
        for action in &out.actions {
            if let Output::Close { connection, .. } | Output::HandOver { connection, .. } = action {
                watching.forget(*connection);
            }
        }
    }

    fn is_watched(&self, key: ConnectionKey) -> bool {
        let watching = self.watching.as_ref();
        watching.is_some_and(|watching| watching.known.contains_key(&key))
    }

    fn see(
        &mut self,
        key: ConnectionKey,
        is_from_client: bool,
        packets: Vec<u8>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(watching) = &self.watching else {
            return;
        };
        let Some((client, peer, version)) = watching.known.get(&key) else {
            return;
        };
        let sight = Sight {
            client: Arc::clone(client),
            peer: *peer,
            version: *version,
            at: self.place.clock.at(now),
            is_from_client,
            packets,
            topic: None,
            ruling: None,
            missed: 0,
        };
        self.tell_sight(sight, now, out);
    }

    /// Tells what was seen, unless there was too much in this second.
    fn tell_sight(&mut self, mut sight: Sight, now: Instant, out: &mut Outputs) {
        let Some(watching) = &mut self.watching else {
            return;
        };
        let second = now.as_millis() / 1000;
        if second != watching.second {
            (watching.second, watching.told) = (second, 0);
        }
        if watching.told >= SIGHT_BYTES_PER_S_MAX {
            watching.missed += 1;
            return;
        }
        watching.told += sight.packets.len();
        sight.missed = core::mem::take(&mut watching.missed);
        let seen = ControlOutput::Seen(Box::new(sight));
        out.actions.push(Output::Control(Box::new(seen)));
    }
}
