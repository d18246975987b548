//! A shard's connections and sessions, and the operations on one of them at a time.
//!
//! Separate from the engine, so that routing tables can be borrowed while clients change.

mod admission;
mod alias;
mod backpressure;
mod generations;
mod identity;
mod ingress;
mod park;

mod catch_up;
mod cluster_sessions;
mod compatibility;
mod connection;
mod dedup;
mod deliver;
mod delivery_acl;
mod delivery_filter;
mod delivery_rate;
mod denied;

mod diagnostics;
mod expiry;
mod gaps;
pub(crate) mod limit;
mod listeners;
mod memory;
mod origin;
mod pending;
mod persistent;
mod retained_packets;
mod retained_replay;
mod rewrite;
mod send_limit;
mod session;
mod session_ids;
mod sessions;
mod stored_rules;

mod tap;
mod tenants;
#[cfg(test)]
pub(crate) mod tests;
mod timer;
mod window;
mod zones;

use std::sync::Arc;

use shard_table::Slab;
use shard_topics::Subscriber;

use wire_message::{Instant, PublisherId, Seed, ShardId};
use wire_mqtt::{
    AckKind, Connack, ConnackProperties, Disconnect, PLAIN_ACK_BYTES, Packet, PacketId, ReasonCode,
    Version, encode_ack,
};

use self::cluster_sessions::ClusterSessions;

use self::generations::Generations;
use crate::catalog::Catalog;

use self::diagnostics::Diagnostics;

use self::persistent::{Eviction, Writing};
use self::session_ids::SessionIds;

use self::tenants::TenantSessions;
use crate::access::{Authorizer, RevokedUsers};
use crate::admission::Admission;
use crate::interface::{Evacuation, Outputs};
use crate::key::{ConnectionKey, OfConnection, SessionKey};
use crate::metrics::{Counters, Latencies, Traffic};
use crate::persistence::{Persistence, QueuedPacket, Watermarks};
use crate::routing::index;
use crate::settings::{Settings, ShardInfo};

pub(crate) use self::backpressure::{ActiveBlock, Backpressure};
pub(crate) use self::connection::{Connection, UNARMED};
pub(crate) use self::dedup::served;
pub(crate) use self::deliver::Delivered;
pub(crate) use self::delivery_acl::FilteredSessions;
pub(crate) use self::denied::DeniedSubscriptions;
pub(crate) use self::diagnostics::{Refusal, topic_of, waited};
pub(crate) use self::expiry::expiry_reason;
pub(crate) use self::gaps::Gaps;
pub(crate) use self::ingress::{API_CLIENT, Author};
pub(crate) use self::listeners::{Drain, Listeners};
pub(crate) use self::memory::MemoryGuard;
pub(crate) use self::origin::{Origin, Owner};
pub(crate) use self::park::resume;
pub(crate) use self::pending::{
    Authorization, Authorized, EnhancedAuth, PendingPacket, Prefetching, ResumeCheck, Wait,
};
pub(crate) use self::persistent::{MovedEntry, from_record, order, to_record};
pub(crate) use self::retained_packets::{RetainOutcome, RetainedPacket};
pub(crate) use self::retained_replay::{BACKOFF_MIN, RetainedReplay, is_session_state};
pub use self::rewrite::Placeholders;
pub use self::rewrite::split_prefix;
pub(crate) use self::rewrite::{EffectiveTopic, is_within_limits, rewrite_and_mount};
pub(crate) use self::session::{Identity, Session};
pub(crate) use self::sessions::Sessions;
pub(crate) use self::tap::{Dropped, EventClient, Hooked, Tap, describe};
pub(crate) use self::tenants::Tenancy;
pub(crate) use self::timer::{TimerId, Timers};

/// A shard's connections by key.
pub(crate) type Connections = Slab<Connection, OfConnection>;

/// A shard's connections and sessions, with the state that operations on them need.
#[derive(Debug)]
pub(crate) struct Clients {
    /// The current settings.
    pub(crate) settings: Arc<Settings>,
    pub(crate) generations: Generations,
    pub(crate) listeners: Listeners,
    admission: Admission,
    pub(crate) authorizer: Authorizer,
    pub(crate) revoked_users: Arc<RevokedUsers>,
    pub(crate) filtered: FilteredSessions,
    pub(crate) store: Persistence,
    pub(crate) catalog: Catalog,
    pub(crate) cluster: ClusterSessions,
    pub(crate) diagnostics: Diagnostics,
    pub(crate) gaps: Box<Gaps>,
    /// See [`Settings::allows_fast_path`].
    pub(crate) fast: bool,
    pub(crate) rules: Tap,
    pub(crate) seed: Seed,
    pub(crate) here: ShardId,
    /// The time of the current call.
    pub(crate) now: Instant,
    pub(crate) counters: Counters,
    pub(crate) latencies: Latencies,
    pub(crate) connections: Connections,
    pub(crate) sessions: Sessions,
    pub(crate) timers: Timers,
    pub(crate) backpressure: Backpressure,
    pub(crate) memory: MemoryGuard,
    /// Buffered fast-path acknowledgements for the current connection; see [`Self::flush_acks`].
    /// Empty between calls.
    pub(crate) answers: Vec<u8>,
    /// Subscribers excluded from a batched delivery. Empty between calls.
    pub(crate) unbatched: Vec<Subscriber>,
    /// The message currently being delivered to stored sessions.
    pub(crate) writing: Writing,
    eviction: Box<Eviction>,
    /// Connections with a session.
    live: u64,
    /// Messages in all queues.
    pub(crate) queued: u64,
    by_id: SessionIds,
    of_tenants: TenantSessions,
}

impl Clients {
    pub(crate) fn new(settings: Arc<Settings>, info: &ShardInfo, now: Instant) -> Self {
        let seed = info.seed;
        let mut rules = Tap::new(&settings.rules, settings.retained.is_sparkplug_aware, info);
        rules.state.runner.set_lenient(settings.emqx_compatibility);
        Self {
            admission: Admission::new(settings.overload, seed),
            authorizer: Authorizer::new(Arc::clone(&settings.access), seed),
            revoked_users: Arc::default(),
            filtered: FilteredSessions::default(),
            store: Persistence::new(info, &settings),
            cluster: ClusterSessions::default(),
            diagnostics: Diagnostics::new(seed),
            gaps: Box::default(),
            catalog: Catalog::default(),
            fast: settings.allows_fast_path() && !rules.needs_general_path(),
            rules,
            generations: Generations::new(Arc::clone(&settings)),
            listeners: Listeners::new(&settings.listeners),
            settings,
            seed,
            here: info.shard,
            now,
            counters: Counters::default(),
            latencies: Latencies::default(),
            connections: Slab::new(),
            sessions: Sessions::new(),
            timers: Timers::new(now),
            backpressure: Backpressure::new(seed),
            memory: MemoryGuard::default(),
            answers: Vec::new(),
            unbatched: Vec::new(),
            writing: Writing::default(),
            eviction: Box::default(),
            live: 0,
            queued: 0,
            by_id: SessionIds::new(),
            of_tenants: TenantSessions::default(),
        }
    }

    /// The session of a client.
    pub(crate) fn find(&self, client: &str) -> Option<SessionKey> {
        let same = |index: &u32| {
            let listed = self.sessions.at(*index);
            listed.is_some_and(|(_, session)| session.client.as_str() == client)
        };
        let index = self.by_id.find(self.hash_of(client), same)?;
        self.sessions.at(index).map(|(key, _)| key)
    }

    /// The session of the client whose id has this hash.
    pub(crate) fn find_hashed(&self, hash: u64) -> Option<SessionKey> {
        let same = |index: &u32| {
            let listed = self.sessions.at(*index);
            listed.is_some_and(|(_, session)| self.hash_of(session.client.as_str()) == hash)
        };
        let index = self.by_id.find(hash, same)?;
        self.sessions.at(index).map(|(key, _)| key)
    }

    /// The hash that identifies a client across nodes and in the session table.
    pub(crate) fn hash_of(&self, client: &str) -> u64 {
        self.settings.placement().hash(client, self.seed)
    }

    /// Identifies a client in the messages that it publishes.
    pub(crate) fn publisher_id(&self, client: &str) -> PublisherId {
        PublisherId(self.hash_of(client) | 1)
    }

    /// Inserts a session. Its client ID must not have one yet.
    pub(crate) fn insert(&mut self, session: Session) -> SessionKey {
        let hash = self.hash_of(session.client.as_str());
        self.store.quota_mut().count_session(&session.client, 1);
        let key = self.sessions.insert(session);
        let (sessions, seed, placement) = (&self.sessions, self.seed, self.settings.placement());
        if let Some(session) = sessions.get(key) {
            self.of_tenants.insert(&session.client, key, seed);
        }
        let rehash = |index: &u32| {
            let (_, session) = sessions.at(*index).expect("a listed session exists");
            placement.hash(session.client.as_str(), seed)
        };
        self.by_id.insert(hash, key.index(), rehash);
        key
    }

    pub(crate) fn remove(&mut self, key: SessionKey) -> Option<Session> {
        let session = self.sessions.remove(key)?;
        self.diagnostics.last_addresses_mut().remove(key);
        self.backpressure.recheck(key);
        self.filtered.remove(key);
        self.store.quota_mut().count_session(&session.client, -1);
        self.of_tenants.remove(&session.client, key, self.seed);
        let hash = self.hash_of(session.client.as_str());
        self.by_id.remove(hash, key.index());
        Some(session)
    }

    /// The session of a connection that has one.
    pub(crate) fn session_of(&mut self, key: ConnectionKey) -> Option<(SessionKey, &mut Session)> {
        let session = self.connections.get(key)?.session?;
        Some((session, self.sessions.get_mut(session)?))
    }

    /// The state of a connection's parked packet, if it has any.
    pub(crate) fn pending(&self, key: ConnectionKey) -> Option<&PendingPacket> {
        self.connections.get(key)?.pending.as_deref()
    }

    /// Sends a packet. Not for PUBLISH.
    ///
    /// What does not fit the client's maximum packet size is left out (reason string, user
    /// properties); if the rest still does not fit, nothing is sent, \[v5 3.1.2-24\].
    pub(crate) fn send(&mut self, key: ConnectionKey, packet: &Packet<'_>, out: &mut Outputs) {
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let start = out.bytes.len();
        let (version, limit) = (connection.version, connection.packet_bytes_max);
        if packet.encode_within(version, limit, &mut out.bytes).is_ok() {
            self.sent(key, QueuedPacket::Bytes, start, out);
        }
    }

    /// Sends PUBACK, PUBREC, PUBREL or PUBCOMP.
    pub(crate) fn send_ack(
        &mut self,
        key: ConnectionKey,
        kind: AckKind,
        id: PacketId,
        reason: ReasonCode,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let start = out.bytes.len();
        encode_ack(kind, id, reason, connection.version, &mut out.bytes);
        self.restore_ack_id(key, (kind, id), (&mut out.bytes, start));
        self.counters.count_ack(kind);
        let waiting = match kind {
            AckKind::Puback => QueuedPacket::Puback,
            AckKind::Pubcomp | AckKind::Pubrec | AckKind::Pubrel => QueuedPacket::Bytes,
        };
        self.sent(key, waiting, start, out);
    }

    /// Sends DISCONNECT with an optional Reason String to an MQTT 5 client. Earlier versions get
    /// nothing.
    pub(crate) fn send_disconnect(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        why: Option<&str>,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.connections.get_mut(key) else {
            return;
        };
        // Queued acknowledgements were never sent, so they can be discarded.
        connection.acks = None;
        if connection.connack_queued {
            let session = connection.session.and_then(|it| self.sessions.get(it));
            let is_replicated = session.is_some_and(|it| it.number.partition().is_some());
            if is_replicated
                || connection.version == Version::V5 && reason == ReasonCode::QuotaExceeded
            {
                let reason = if is_replicated {
                    ReasonCode::ServerUnavailable
                } else {
                    reason
                };
                let connack = Connack {
                    session_present: false,
                    reason,
                    properties: ConnackProperties::default(),
                };
                self.send(key, &Packet::Connack(connack), out);
            }
        } else if connection.version == Version::V5 {
            let evacuation = self.cluster.evacuation();
            let mut disconnect = Disconnect::new(reason);
            disconnect.properties.reason_string = why;
            disconnect.properties.server_reference = reference(evacuation.as_deref(), reason);
            self.send(key, &Packet::Disconnect(disconnect), out);
            self.counters.packets_disconnect_sent += 1;
        }
    }

    /// Sends the bytes encoded from `start`, or appends them to an existing ack queue as the entry
    /// that `waiting` builds.
    pub(crate) fn sent(
        &mut self,
        key: ConnectionKey,
        waiting: fn(u32) -> QueuedPacket,
        start: usize,
        out: &mut Outputs,
    ) {
        if self.connections.get(key).is_some_and(|c| c.acks.is_some()) {
            let packet = waiting(index(out.bytes.len() - start));
            self.enqueue_packet(key, Watermarks::NONE, packet, start, out);
        } else {
            self.sent_now(key, Traffic::of_others(1), start, out);
        }
    }

    /// Sends the bytes encoded from `start` immediately, and counts them as `packets`.
    fn sent_now(&mut self, key: ConnectionKey, packets: Traffic, start: usize, out: &mut Outputs) {
        let range = index(start)..index(out.bytes.len());
        let bytes = range.end - range.start;
        out.send(key, range, None);
        self.counters.packets_sent += packets.packets();
        if let Some(connection) = self.connections.get_mut(key)
            && connection.unsent.saturating_add(bytes) <= connection.unsent_max
        {
            connection.unsent = connection.unsent.saturating_add(bytes);
            connection.sent.add(bytes, packets.messages, packets.others);
            self.counters.bytes_sent += u64::from(bytes);
        } else {
            self.add_unsent(key, bytes, packets);
        }
    }

    /// Flushes the buffered fast-path acknowledgements.
    pub(crate) fn flush_acks(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let (start, count) = (out.bytes.len(), index(self.answers.len()) / PLAIN_ACK_BYTES);
        // A single acknowledgement is cheaper to copy without a call.
        if let Ok(single) = <[u8; PLAIN_ACK_BYTES as usize]>::try_from(self.answers.as_slice()) {
            out.bytes.extend(single);
        } else {
            out.bytes.extend_from_slice(&self.answers);
        }
        self.answers.clear();
        self.sent_now(key, Traffic::of_others(count), start, out);
    }

    /// Accounts for bytes handed to the driver, and detects congestion.
    pub(crate) fn add_unsent(&mut self, key: ConnectionKey, bytes: u32, packets: Traffic) {
        self.counters.bytes_sent += u64::from(bytes);
        let Some(connection) = self.connections.get_mut(key) else {
            return;
        };
        connection.sent.add(bytes, packets.messages, packets.others);
        connection.unsent = connection.unsent.saturating_add(bytes);
        if connection.unsent > connection.unsent_max && !connection.pacing.is_exceeded() {
            self.begin_congestion(key);
        }
    }
}

/// The Server Reference to send with `reason`, if any.
pub(crate) fn reference(evacuation: Option<&Evacuation>, reason: ReasonCode) -> Option<&str> {
    let evacuation = evacuation.filter(|evacuation| evacuation.reason == reason)?;
    evacuation.server_reference.as_deref()
}
