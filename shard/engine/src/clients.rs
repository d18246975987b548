//! The connections and sessions of a shard, and what is done to one of them at a time.
//!
//! Apart from the engine so that topics and routes can be walked while clients change.

mod admission;
mod alias;
mod backpressure;
mod congestion;
mod connection;
mod dedup;
mod deliver;
mod delivery_rate;
mod denials;
mod diagnostics;
pub(crate) mod limit;
mod listeners;
mod memory;
mod pending;
mod persistent;
mod residency;
mod retained_replay;
mod rewrite;
mod session;
mod slow_subscribers;
mod tap;
mod timer;
mod zones;

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_session::Lane;
use shard_table::{Slab, Wheel};
use shard_topics::{SessionIndex, Subscriber};
use store_model::Number;
use wire_message::{ClientId, Instant, Seed, ShardId, Table};
use wire_mqtt::{
    AckKind, Connack, ConnackProperties, Disconnect, PLAIN_ACK_BYTES, Packet, PacketId, ReasonCode,
    Version, encode_ack,
};

use self::backpressure::Backpressure;
use self::congestion::Congestion;
use self::dedup::MergeDedup;
use self::denials::Denials;
use self::diagnostics::RecentDiagnostics;
use self::memory::MemoryGuard;
use self::persistent::Writing;
use self::residency::Residencies;
use self::tap::Tap;
use crate::access::{Access, AclCache};
use crate::admission::Flapping;
use crate::interface::{Evacuation, Outputs};
use crate::key::{ConnectionKey, OfConnection, OfSession, SessionKey};
use crate::metrics::{Counters, Latencies};
use crate::persistence::{
    DurableWaiters, Journal, PendingReads, QueuedPacket as Waiting, Quota, Watermarks,
};
use crate::routing::index;
use crate::settings::{Settings, ShardInfo};

pub(crate) use self::backpressure::Episode;
pub(crate) use self::connection::{Connection, UNARMED};
pub(crate) use self::dedup::{CopySource, hash_of_parts};
pub(crate) use self::deliver::Delivered;
pub(crate) use self::listeners::{Dismissal, Listeners};
pub(crate) use self::pending::{
    Authorization, Authorized, Claimed, DeferringPolicy, EnhancedAuth, ResumeCheck, Wait,
};
pub(crate) use self::persistent::{from_record, order, to_record};
pub(crate) use self::residency::{NOT_YET, end_doubt, joined, served, witness};
pub(crate) use self::retained_replay::{PAUSE_MAX, PAUSE_MIN, RetainedReplay, is_owed};
pub(crate) use self::rewrite::{
    EffectiveTopic, Placeholders, keeps_limits, named, rewritten, split_prefix,
};
pub(crate) use self::session::{Identity, Redispatch, Session};
pub(crate) use self::slow_subscribers::{SlowSubscribers, topic_of, waited};
pub(crate) use self::tap::{Dropped, EventClient, Hooked, describe};
pub(crate) use self::timer::TimerId;

/// Connections and sessions.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) settings: Arc<Settings>,
    pub(crate) listeners: Listeners,
    /// What decides about clients.
    pub(crate) access: Arc<dyn Access>,
    /// How often that has been replaced.
    pub(crate) policy_version: u32,
    /// How often operators have had rights asked for again. What was asked before counts no more.
    pub(crate) cache_generation: u32,
    /// Whether it has anything to say about what they do.
    pub(crate) restricted: bool,
    /// What was said lately where it has not.
    pub(crate) decisions: AclCache,
    /// What operators are told of denials.
    denials: Denials,
    /// Who has gone lately, if that is watched.
    flapping: Flapping,
    /// See [`Settings::allows_fast_path`].
    pub(crate) fast: bool,
    /// Whether an operator traces ACL decisions, which the fast paths do not report.
    pub(crate) traces_access: bool,
    pub(crate) rules: Tap,
    pub(crate) seed: Seed,
    pub(crate) here: ShardId,
    /// The time of the call that is under way.
    pub(crate) now: Instant,
    pub(crate) counters: Counters,
    pub(crate) delays: Latencies,
    pub(crate) connections: Slab<Connection, OfConnection>,
    pub(crate) sessions: Slab<Session, OfSession>,
    pub(crate) wheel: Wheel,
    /// Who takes less than it is sent.
    pub(crate) congestion: Congestion,
    /// Whose queues hold publishers back.
    pub(crate) backpressure: Backpressure,
    pub(crate) memory: MemoryGuard,
    /// Answers to usual packets of the connection at hand; see [`Self::send_answers`]. Empty between
    /// calls.
    pub(crate) answers: Vec<u8>,
    /// Who does not get publishes together that others do. Empty between calls.
    pub(crate) apart: Vec<Subscriber>,
    /// What is to be stored.
    pub(crate) journal: Journal,
    /// Who waits for what to be durable.
    pub(crate) awaiting: DurableWaiters,
    /// The message that stored sessions get at this moment.
    pub(crate) writing: Writing,
    /// Clients whose stored sessions ended, and the batches that say so, while those are not
    /// durable.
    pub(crate) endings: BTreeMap<ClientId, u64>,
    /// In a cluster: the claims by which this node has its sessions, by their index.
    pub(crate) epochs: BTreeMap<u32, u64>,
    /// In a cluster: the highest ticket among a client's QoS 2 exchanges that are over.
    pub(crate) closed: BTreeMap<SessionKey, Number>,
    /// In a cluster: stored sessions whose lane is not the one that their number says.
    pub(crate) lanes: BTreeMap<SessionKey, Lane>,
    /// In a cluster: where sessions came from.
    pub(crate) stays: Residencies,
    /// Questions to the store.
    pub(crate) asks: PendingReads,
    /// What did not go well lately.
    pub(crate) diagnostics: RecentDiagnostics,
    /// Who was slow lately; `None`: nobody wants to know.
    pub(crate) slow: Option<Box<SlowSubscribers>>,
    /// In a cluster: what may come to a session by two ways.
    pub(crate) dedup: MergeDedup,
    /// Connections with a session.
    pub(crate) live: u64,
    /// Messages in all queues.
    pub(crate) queued: u64,
    /// Bytes of what waits for absent clients.
    pub(crate) quota: Quota,
    /// Where sessions of earlier runs may begin whose queues are not measured.
    pub(crate) uncounted: Option<u32>,
    /// `Some`: clients are to use other nodes of the cluster.
    pub(crate) elsewhere: Option<Arc<Evacuation>>,
    /// Indices: half as large as keys, and who is listed exists.
    by_id: Table<u32>,
}

impl Clients {
    pub(crate) fn new(settings: Arc<Settings>, place: &ShardInfo, now: Instant) -> Self {
        let seed = place.seed;
        let access = Arc::clone(&settings.access);
        let rules = Tap::new(&settings.rules, place);
        Self {
            restricted: !access.permits_all(),
            decisions: AclCache::new(seed, &*access),
            access,
            policy_version: 0,
            cache_generation: 0,
            denials: Denials::default(),
            flapping: Flapping::new(seed),
            fast: settings.allows_fast_path() && !rules.needs_general_path(),
            traces_access: false,
            rules,
            quota: Quota::new(settings.waiting_bytes_max),
            listeners: Listeners::new(&settings.listeners),
            settings,
            seed,
            here: place.shard,
            now,
            counters: Counters::default(),
            delays: Latencies::default(),
            connections: Slab::new(),
            sessions: Slab::new(),
            wheel: Wheel::new(now),
            congestion: Congestion::default(),
            backpressure: Backpressure::new(seed),
            memory: MemoryGuard::default(),
            answers: Vec::new(),
            apart: Vec::new(),
            journal: Journal::new(place.shard, place.store, place.clock),
            awaiting: DurableWaiters::new(place.shards),
            writing: Writing::default(),
            endings: BTreeMap::new(),
            epochs: BTreeMap::new(),
            closed: BTreeMap::new(),
            lanes: BTreeMap::new(),
            stays: Residencies::default(),
            asks: PendingReads::new(),
            diagnostics: RecentDiagnostics::new(seed),
            slow: None,
            dedup: MergeDedup::default(),
            live: 0,
            queued: 0,
            uncounted: None,
            elsewhere: None,
            by_id: Table::new(),
        }
    }

    /// The session of a client.
    pub(crate) fn find(&self, client: &str) -> Option<SessionKey> {
        let same = |index: &u32| {
            let listed = self.sessions.at(*index);
            listed.is_some_and(|(_, session)| session.client.as_str() == client)
        };
        let hash = self.seed.hash(client.as_bytes());
        let index = self.by_id.find(hash, same)?;
        self.sessions.at(*index).map(|(key, _)| key)
    }

    /// The session of the client whose id has this hash.
    pub(crate) fn find_hashed(&self, hash: u64) -> Option<SessionKey> {
        let same = |index: &u32| {
            let listed = self.sessions.at(*index);
            listed.is_some_and(|(_, session)| self.hash_of(session.client.as_str()) == hash)
        };
        let index = self.by_id.find(hash, same)?;
        self.sessions.at(*index).map(|(key, _)| key)
    }

    /// Names a client among nodes, and finds its session.
    pub(crate) fn hash_of(&self, client: &str) -> u64 {
        self.seed.hash(client.as_bytes())
    }

    /// The claim by which this node has a session; 0: none.
    pub(crate) fn epoch_of(&self, key: SessionKey) -> u64 {
        self.epochs.get(&key.index()).copied().unwrap_or(0)
    }

    /// Takes a session in whose client has none.
    pub(crate) fn insert(&mut self, session: Session) -> SessionKey {
        let hash = self.seed.hash(session.client.as_str().as_bytes());
        let key = self.sessions.insert(session);
        let (sessions, seed) = (&self.sessions, self.seed);
        let rehash = |index: &u32| {
            let (_, session) = sessions.at(*index).expect("a listed session exists");
            seed.hash(session.client.as_str().as_bytes())
        };
        self.by_id.insert_unique(hash, key.index(), rehash);
        key
    }

    /// Takes a session out.
    pub(crate) fn remove(&mut self, key: SessionKey) -> Option<Session> {
        let session = self.sessions.remove(key)?;
        self.dedup.end(key);
        self.backpressure.recheck(key);
        let hash = self.seed.hash(session.client.as_str().as_bytes());
        let entry = self.by_id.find_entry(hash, |index| *index == key.index());
        entry.expect("every session is listed").remove();
        if self.sessions.is_empty() {
            self.by_id = Table::new();
        }
        Some(session)
    }

    /// The session that the topic index means.
    pub(crate) fn session_key(&self, session: SessionIndex) -> SessionKey {
        self.sessions
            .key_from(session.0)
            .expect("the index names sessions that exist")
    }

    /// The session of a connection that has one.
    pub(crate) fn session_of(&mut self, key: ConnectionKey) -> Option<(SessionKey, &mut Session)> {
        let session = self.connections.get(key)?.session?;
        Some((session, self.sessions.get_mut(session)?))
    }

    /// Has the connection's timer fire at `at`, or earlier if it would anyway.
    pub(crate) fn arm_connection(&mut self, key: ConnectionKey, at: Instant) {
        if let Some(connection) = self.connections.get_mut(key)
            && at < connection.armed
        {
            connection.armed = at;
            self.wheel.schedule(at, TimerId::Connection(key).to_bits());
        }
    }

    /// Has the session's timer fire at `at`, or earlier if it would anyway.
    pub(crate) fn arm_session(&mut self, key: SessionKey, at: Instant) {
        if let Some(session) = self.sessions.get_mut(key)
            && at < session.armed
        {
            session.armed = at;
            self.wheel.schedule(at, TimerId::Session(key).to_bits());
        }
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
            self.sent(key, Waiting::Bytes, start, out);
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
        self.counters.count_ack(kind);
        let waiting = match kind {
            AckKind::Puback => |length| Waiting::Puback(None, length),
            AckKind::Pubcomp | AckKind::Pubrec | AckKind::Pubrel => Waiting::Bytes,
        };
        self.sent(key, waiting, start, out);
    }

    /// Tells a 5.0 client to go, and why, for people in words. Older clients can't be told.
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
        // What is still in line was not promised yet, and never will be.
        connection.line = None;
        if connection.silent {
            if connection.version == Version::V5 && reason == ReasonCode::QuotaExceeded {
                let connack = Connack {
                    session_present: false,
                    reason,
                    properties: ConnackProperties::default(),
                };
                self.send(key, &Packet::Connack(connack), out);
            }
        } else if connection.version == Version::V5 {
            let elsewhere = self.elsewhere.clone();
            let mut disconnect = Disconnect::new(reason);
            disconnect.properties.reason_string = why;
            disconnect.properties.server_reference = reference(elsewhere.as_deref(), reason);
            self.send(key, &Packet::Disconnect(disconnect), out);
            self.counters.packets_disconnect_sent += 1;
        }
    }

    /// Sends what was encoded from `start` on, behind what stands in line; `waiting`: as what it stands there.
    fn sent(
        &mut self,
        key: ConnectionKey,
        waiting: fn(u32) -> Waiting,
        start: usize,
        out: &mut Outputs,
    ) {
        if self.connections.get(key).is_some_and(|c| c.line.is_some()) {
            let packet = waiting(index(out.bytes.len() - start));
            self.enqueue_packet(key, Watermarks::NONE, packet, start, out);
        } else {
            self.sent_now(key, start, out);
        }
    }

    /// Sends what was encoded from `start` on.
    fn sent_now(&mut self, key: ConnectionKey, start: usize, out: &mut Outputs) {
        let range = index(start)..index(out.bytes.len());
        let bytes = range.end - range.start;
        out.send(key, range, None);
        self.counters.packets_sent += 1;
        self.add_unsent(key, bytes);
    }

    /// Sends the answers to usual packets, which were put aside to go together.
    pub(crate) fn send_answers(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let start = index(out.bytes.len());
        out.bytes.extend_from_slice(&self.answers);
        let range = start..index(out.bytes.len());
        self.counters.packets_sent += u64::from(range.end - start) / u64::from(PLAIN_ACK_BYTES);
        self.answers.clear();
        self.add_unsent(key, range.end - start);
        out.send(key, range, None);
    }

    /// Notes bytes given to the driver.
    pub(crate) fn add_unsent(&mut self, key: ConnectionKey, bytes: u32) {
        self.counters.bytes_sent += u64::from(bytes);
        let Some(connection) = self.connections.get_mut(key) else {
            return;
        };
        connection.unsent = connection.unsent.saturating_add(bytes);
        let listener = self.listeners.of(connection.listener);
        if connection.unsent > listener.unsent_bytes_max && connection.stalled == UNARMED {
            connection.congested = true;
            connection.stalled = self.now;
            self.congestion.begin(key, self.now);
            self.arm_connection(key, self.now + listener.send_timeout);
        }
    }
}

/// Where a client is to go that is told `reason`, if anybody knows.
pub(crate) fn reference(elsewhere: Option<&Evacuation>, reason: ReasonCode) -> Option<&str> {
    let elsewhere = elsewhere.filter(|elsewhere| elsewhere.reason == reason)?;
    elsewhere.server_reference.as_deref()
}
