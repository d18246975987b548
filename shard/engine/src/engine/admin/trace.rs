//! Packet tracing: copies of the packets of selected clients are sent to the control plane.
//!
//! Targets are clients and addresses (here), topics (`trace/topics.rs`) and ACL rules
//! (`trace/acl.rs`). Packets are copied unchanged, up to a number of bytes per second. Without a
//! target there is no [`Tracer`], and tracing costs one check per call.

mod acl;
mod topics;

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use store_model::WallClock;
use wire_message::{Instant, TopicFilter};
use wire_mqtt::{Frame, Version, connect_version, frame_lenient};

use self::topics::MountedClient;
use crate::clients::Clients;
use crate::engine::connect::claimed_client_id;
use crate::interface::{
    AclTrace, ControlOutput, Next, Output, Outputs, Received, TopicCounts, TraceEvent, TraceTarget,
};
use crate::key::ConnectionKey;
use crate::limits::TRACE_BYTES_PER_S_MAX;

/// The trace targets of a shard, and the connections that match them.
#[derive(Debug, Default)]
pub(crate) struct Tracer {
    targets: Arc<[TraceTarget]>,
    /// Whether topics are among the targets.
    has_topics: bool,
    /// Whether any of them covers packets to clients.
    has_deliveries: bool,
    /// Whether ACL rules are among the targets.
    has_rules: bool,
    /// What those rules have decided about the current packet.
    acl_traces: Option<(TracedClient, Vec<AclTrace>)>,
    /// Topics that are counted.
    counts: Vec<(TopicFilter, TopicCounts)>,
    counted: topics::CountedFilters,
    /// Connections that match a target.
    traced: BTreeMap<ConnectionKey, TracedClient>,
    /// The client whose packets are being handled, if any topic is traced.
    sender: Option<MountedClient>,
    budget: Budget,
}

/// What the tracer reads of its shard during one call.
#[derive(Clone, Copy)]
pub(super) struct TraceContext<'a> {
    pub(super) clients: &'a Clients,
    pub(super) clock: WallClock,
    pub(super) now: Instant,
}

/// A client as trace events identify it.
#[derive(Debug)]
struct TracedClient {
    id: Arc<str>,
    peer: SocketAddr,
    version: Version,
}

/// The rate limit of trace events.
#[derive(Debug, Default)]
struct Budget {
    /// The current second, and the bytes sent in it.
    second: u64,
    sent_bytes: usize,
    /// Events dropped since the last one that was sent.
    missed: u64,
}

impl Tracer {
    /// A tracer for these targets, if there are any. Topic counts carry over from `previous`.
    pub(super) fn new(targets: Arc<[TraceTarget]>, previous: Option<&Self>) -> Option<Box<Self>> {
        let is_topic = |it: &_| matches!(it, TraceTarget::Counted(_) | TraceTarget::Topic(_));
        let has_deliveries = targets.iter().any(is_topic);
        let is_inbound =
            |it: &TraceTarget| matches!(it, TraceTarget::Published(_) | TraceTarget::Publishers);
        (!targets.is_empty()).then(|| {
            Box::new(Self {
                has_topics: has_deliveries || targets.iter().any(is_inbound),
                has_deliveries,
                has_rules: targets.iter().any(|it| matches!(it, TraceTarget::Rule(_))),
                counts: topics::counts_for(&targets, previous.map_or(&[], Self::topic_counts)),
                counted: topics::CountedFilters::new(&targets),
                targets,
                ..Self::default()
            })
        })
    }

    /// Forgets a connection to which nothing more is sent.
    pub(crate) fn forget(&mut self, key: ConnectionKey) {
        self.traced.remove(&key);
    }

    /// Traces the consumed part of `bytes`, and the following packet if that ended the connection.
    pub(super) fn received(
        &mut self,
        context: TraceContext<'_>,
        key: ConnectionKey,
        bytes: &[u8],
        received: Received,
        out: &mut Outputs,
    ) {
        self.match_targets(context.clients, key);
        let (packets, rest) = bytes.split_at(received.consumed);
        let mut packets = packets.to_vec();
        let is_handover =
            |it: &_| matches!(it, Output::HandOver { connection, .. } if *connection == key);
        // After a handover, the receiving shard traces the packet.
        if received.next == Next::Gone
            && !out.actions.iter().any(is_handover)
            && let Ok(Frame::Whole { size }) = frame_lenient(rest, u32::MAX)
        {
            packets.extend_from_slice(&rest[..size as usize]);
        }
        if !packets.is_empty() {
            self.trace(context, key, true, packets, out);
        }
    }

    /// Traces what `out` sends to clients, and forgets the connections that it ends.
    pub(super) fn sent(&mut self, context: TraceContext<'_>, out: &mut Outputs) {
        let mut sent = BTreeMap::<ConnectionKey, Vec<u8>>::new();
        for action in &out.actions {
            if let Output::Send {
                connection,
                range,
                packet_id,
            } = action
            {
                self.match_targets(context.clients, *connection);
                if !self.has_deliveries && !self.traced.contains_key(connection) {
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
            self.trace(context, key, false, packets, out);
        }
        for action in &out.actions {
            if let Output::Close { connection, .. } | Output::HandOver { connection, .. } = action {
                self.forget(*connection);
            }
        }
    }

    /// Traces a connection by the client ID in its CONNECT, which may yet be refused.
    pub(super) fn match_connect(&mut self, clients: &Clients, key: ConnectionKey, bytes: &[u8]) {
        let connection = clients.connections.get(key);
        if let Some(connection) = connection.filter(|it| it.session.is_none())
            && let Some((id, version)) = claimed_client_id(bytes).zip(connect_version(bytes))
        {
            self.select(key, id, connection.peer.into(), version);
        }
    }

    /// Traces a connection if it matches a target. To be called again once it has a session.
    fn match_targets(&mut self, clients: &Clients, key: ConnectionKey) {
        let Some(connection) = clients.connections.get(key) else {
            return;
        };
        let session = connection.session.and_then(|it| clients.sessions.get(it));
        let id = session.map_or("", |session| session.client.as_str());
        let traced = self.traced.get(&key);
        if !traced.is_some_and(|it| session.is_none() || *it.id == *id) {
            self.select(key, id, connection.peer.into(), connection.version);
        }
    }

    fn select(&mut self, key: ConnectionKey, id: &str, peer: SocketAddr, version: Version) {
        if self.targets.iter().any(|it| it.is(id, peer.ip())) {
            let id = id.into();
            self.traced.insert(key, TracedClient { id, peer, version });
        } else {
            self.forget(key);
        }
    }

    fn trace(
        &mut self,
        context: TraceContext<'_>,
        key: ConnectionKey,
        is_from_client: bool,
        packets: Vec<u8>,
        out: &mut Outputs,
    ) {
        self.trace_topics(context, key, is_from_client, &packets, out);
        if let Some(client) = self.traced.get(&key) {
            let event = client.event(context, is_from_client, packets);
            self.budget.send(event, context.now, out);
        }
    }
}

impl TracedClient {
    fn event(
        &self,
        context: TraceContext<'_>,
        is_from_client: bool,
        packets: Vec<u8>,
    ) -> TraceEvent {
        TraceEvent {
            client: Arc::clone(&self.id),
            peer: self.peer,
            version: self.version,
            at: context.clock.at(context.now),
            is_from_client,
            packets,
            topic: None,
            acl_trace: None,
            publish: None,
            missed: 0,
        }
    }
}

impl Budget {
    /// Sends an event, unless this second's bytes are used up.
    fn send(&mut self, mut event: TraceEvent, now: Instant, out: &mut Outputs) {
        let second = now.as_millis() / 1000;
        if second != self.second {
            (self.second, self.sent_bytes) = (second, 0);
        }
        if self.sent_bytes >= TRACE_BYTES_PER_S_MAX {
            self.missed += 1;
            return;
        }
        self.sent_bytes += event.packets.len();
        if event.publish.is_some() {
            let topic = event.topic.as_ref().map_or(0, |it| it.as_str().len());
            self.sent_bytes += size_of::<TraceEvent>() + event.client.len() + topic;
        }
        event.missed = core::mem::take(&mut self.missed);
        let seen = ControlOutput::Traced(Box::new(event));
        out.actions.push(Output::Control(Box::new(seen)));
    }
}
