//! Watching single clients: what comes from them and goes to them is told to the control side.
//!
//! While nobody is watched this costs a look at an empty box for each call. What one client sends and gets is copied,
//! as it is, up to a bound for each second.

mod acl;
mod topics;

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use wire_message::{Instant, TopicFilter};
use wire_mqtt::{Frame, Version, frame};

use self::acl::AclSubject;
use self::topics::TracedClient;
use crate::engine::Engine;
use crate::interface::{
    ControlOutput, Next, Output, Outputs, Received, TopicCounts, TraceEvent, TraceTarget,
};
use crate::key::ConnectionKey;
use crate::limits::SIGHT_BYTES_PER_S_MAX;

/// Who is watched.
#[derive(Debug)]
pub(crate) struct Tracer {
    wanted: Arc<[TraceTarget]>,
    /// Whether topics are among them.
    has_topics: bool,
    /// Whether rules are.
    has_rules: bool,
    /// What they have decided about the packet that is being taken.
    judged: Option<AclSubject>,
    /// Topics that are counted.
    counts: Vec<(TopicFilter, TopicCounts)>,
    /// Connections of those who are, with their clients' ids.
    known: BTreeMap<ConnectionKey, (Arc<str>, SocketAddr, Version)>,
    /// Whose packets are being taken, if any topic is watched.
    sender: Option<TracedClient>,
    /// The second that is counted, and the bytes that were told in it.
    second: u64,
    told: usize,
    missed: u64,
}

impl Tracer {
    /// A connection is gone, and nothing more is said to it.
    pub(crate) fn forget(&mut self, key: ConnectionKey) {
        self.known.remove(&key);
    }
}

impl Engine {
    /// Has these be watched from now on, and no others.
    pub(super) fn watch(&mut self, wanted: Arc<[TraceTarget]>) {
        let counts = self.counts_of(&wanted);
        let has_rules = wanted.iter().any(|it| matches!(it, TraceTarget::Rule(_)));
        self.clients.authorizer.set_traced(has_rules);
        self.clients.update_fast_path();
        self.tracer = (!wanted.is_empty()).then(|| {
            let is_topic = |watched: &TraceTarget| {
                matches!(watched, TraceTarget::Counted(_) | TraceTarget::Topic(_))
            };
            Box::new(Tracer {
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
    fn look_at(&mut self, key: ConnectionKey) {
        let Some(tracer) = &mut self.tracer else {
            return;
        };
        let Some(connection) = self.clients.connections.get(key) else {
            return;
        };
        let session = connection.session;
        let session = session.and_then(|session| self.clients.sessions.get(session));
        let client = session.map_or("", |session| session.client.as_str());
        let known = tracer.known.get(&key);
        if known.is_some_and(|(known, ..)| **known == *client) {
            return;
        }
        let peer = SocketAddr::from(connection.peer);
        if tracer.wanted.iter().any(|it| it.is(client, peer.ip())) {
            let entry = (client.into(), peer, connection.version);
            tracer.known.insert(key, entry);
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
        let migrations = |action: &Output| matches!(action, Output::HandOver { connection, .. } if *connection == key);
        // One that moves to another shard takes its packet along.
        if received.next == Next::Gone
            && !out.actions.iter().any(migrations)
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
        let Some(tracer) = &mut self.tracer else {
            return;
        };
        for action in &out.actions {
            if let Output::Close { connection, .. } | Output::HandOver { connection, .. } = action {
                tracer.forget(*connection);
            }
        }
    }

    fn is_watched(&self, key: ConnectionKey) -> bool {
        let tracer = self.tracer.as_ref();
        tracer.is_some_and(|tracer| tracer.known.contains_key(&key))
    }

    fn see(
        &mut self,
        key: ConnectionKey,
        is_from_client: bool,
        packets: Vec<u8>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(tracer) = &self.tracer else {
            return;
        };
        let Some((client, peer, version)) = tracer.known.get(&key) else {
            return;
        };
        let sight = TraceEvent {
            client: Arc::clone(client),
            peer: *peer,
            version: *version,
            at: self.info.clock.at(now),
            is_from_client,
            packets,
            topic: None,
            acl_trace: None,
            missed: 0,
        };
        self.send_trace_event(sight, now, out);
    }

    /// Tells what was seen, unless there was too much in this second.
    fn send_trace_event(&mut self, mut sight: TraceEvent, now: Instant, out: &mut Outputs) {
        let Some(tracer) = &mut self.tracer else {
            return;
        };
        let second = now.as_millis() / 1000;
        if second != tracer.second {
            (tracer.second, tracer.told) = (second, 0);
        }
        if tracer.told >= SIGHT_BYTES_PER_S_MAX {
            tracer.missed += 1;
            return;
        }
        tracer.told += sight.packets.len();
        sight.missed = core::mem::take(&mut tracer.missed);
        let seen = ControlOutput::Seen(Box::new(sight));
        out.actions.push(Output::Control(Box::new(seen)));
    }
}
