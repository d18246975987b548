//! One shard: its tables and its entry points.

mod admin;
mod authorize;
mod cluster;
mod connect;
mod events;
mod fast_path;
mod handlers;
mod publish;
mod receive;
mod replies;
mod retained;
mod ring;
mod shutdown;
mod storage;
mod streams;
mod subscribe;
mod timers;

use core::net::SocketAddr;
use std::sync::Arc;

use shard_topics::Subscriber;
use store_model::WallClock;
use wire_message::{Instant, ShardId};

use self::admin::Tracer;
use self::authorize::Recheck;
use self::cluster::Cluster;
use self::fast_path::FastPathBuffers;
use self::publish::{Broadcasts, Delayed, InternalPublishes, Shedding};
use crate::admission::Refused;
use crate::catalog::Catalog;
use crate::clients::{Clients, Connection};
use crate::group_backlog::GroupBacklog;
use crate::interface::{GroupPick, Handover, Input, MemoryPressure, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Counters;
use crate::retained::{RetainedBarrier, RetainedStore};
use crate::rng::Rng;
use crate::routing::{MatchBudget, Rings, Router};
use crate::settings::{ListenerId, Settings, ShardInfo};
use crate::stopping::Stopping;
use crate::streams::Streams;
use crate::subscribing::Subscribing;

#[cfg(any(test, feature = "fuzzing"))]
pub use self::cluster::fuzz;
pub use self::cluster::{MemberInfo, MemberSet, Origin, OutboundLink, Placed};
pub use self::connect::StreamInfo;
pub use self::storage::Restored;

/// One shard of the broker: sessions, routes and retained messages, without I/O.
///
/// The driver calls the entry points with the time, then takes what is in `out`, in order, and
/// clears it. Calls never block and do a bounded amount of work.
#[derive(Debug)]
pub struct Engine {
    info: ShardInfo,
    clients: Clients,
    router: Router,
    rings: Rings,
    budget: MatchBudget,
    broadcasts: Broadcasts,
    /// Whether a broadcast, a mass disconnect or the shutdown continues in the next turn.
    has_long_work: bool,
    /// Whether an entry point is called within another one, for a connection that another node proxies.
    is_nested_call: bool,
    streams: Box<Streams>,
    retained: RetainedStore,
    retained_barrier: RetainedBarrier,
    subscribing: Subscribing,
    internal: InternalPublishes,
    delayed: Delayed,
    group_backlog: GroupBacklog,
    recheck: Recheck,
    rng: Rng,
    /// After a pause of the process, no connection times out before this.
    grace_until: Instant,
    stopping: Stopping,
    /// Empty without a cluster.
    cluster: Cluster,
    /// `None` unless a packet trace is active.
    tracer: Option<Box<Tracer>>,
    /// Sessions whose clients are to be disconnected at the end of the call, because their queues
    /// are full; empty between calls.
    refused: Vec<SessionKey>,
    /// Scratch buffer for [`Receivers`](crate::routing::Receivers).
    receivers: Vec<Subscriber>,
    fast_path: FastPathBuffers,
    /// Scratch buffer for the shards picked for a message's shared subscriptions.
    picks: Vec<(ShardId, GroupPick)>,
}

impl Engine {
    /// A shard without connections.
    ///
    /// # Panics
    ///
    /// If `settings` has no listener or `info` names a shard that does not exist.
    #[must_use]
    pub fn new(settings: Arc<Settings>, info: ShardInfo, now: Instant) -> Self {
        assert!(!settings.listeners.is_empty(), "an engine has a listener");
        assert!(
            info.shard.index() < info.shards,
            "the shard index is in range"
        );
        let mut engine = Self {
            router: Router::new(&info, settings.route_cache_topics),
            rings: Rings::new(info.shards, info.seed),
            budget: MatchBudget::default(),
            broadcasts: Broadcasts::default(),
            has_long_work: false,
            is_nested_call: false,
            streams: Box::default(),
            retained: RetainedStore::new(&settings),
            retained_barrier: RetainedBarrier::new(info.shards),
            subscribing: Subscribing::new(),
            internal: InternalPublishes::new(),
            delayed: Delayed::new(settings.tenants.clone()),
            group_backlog: GroupBacklog::default(),
            recheck: Recheck::default(),
            rng: Rng::new(info.rng_seed),
            grace_until: Instant::ZERO,
            stopping: Stopping::new(),
            cluster: Cluster::new(&info),
            tracer: None,
            refused: Vec::new(),
            receivers: Vec::new(),
            fast_path: FastPathBuffers::default(),
            picks: Vec::new(),
            clients: Clients::new(settings, &info, now),
            info,
        };
        engine.retained.arm_sweep(&mut engine.clients.timers, now);
        let declared = &engine.clients.settings.streams;
        if engine.info.store.is_some() && !declared.is_empty() {
            engine.clients.catalog = Catalog::new(declared, engine.info.seed);
            // Missing streams are created after recovery, by the first tick.
            engine.streams.arm(&mut engine.clients.timers, now);
        }
        engine.update_tapped_topics();
        engine
    }

    /// Excludes the topics that rules and hooks select, or that streams store, from the fast path, which records no provenance.
    fn update_tapped_topics(&mut self) {
        let clients = &self.clients;
        clients.rules.follow_rewrites(clients.broker_rewrites());
        let mut filters = clients.rules.filters();
        filters.extend(clients.catalog.topics().cloned());
        let (routes, _) = self.router.routes_mut();
        routes.set_tapped(filters);
    }

    /// Replaces the wall clock after it has jumped relative to the monotonic clock.
    ///
    /// Running timers are unaffected. Timestamps exchanged with clients, peers and the store use
    /// the new clock from here on.
    pub const fn set_clock(&mut self, clock: WallClock) {
        self.info.clock = clock;
        self.clients.store.journal_mut().set_clock(clock);
    }

    /// A listener accepted a connection; its CONNECT is due within the connect timeout.
    ///
    /// # Errors
    ///
    /// [`Refused`]; the driver closes the connection, and there is no key to forget.
    pub fn accepted(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        now: Instant,
    ) -> Result<ConnectionKey, Refused> {
        if self.stopping.has_begun() {
            return Err(Refused::Stopping);
        }
        if self.clients.lacks_memory(MemoryPressure::Exhausted) {
            self.clients.counters.client_refused += 1;
            return Err(Refused::Memory);
        }
        let settings = self.clients.listeners.of(listener);
        let (connections_max, rate) = (settings.connections_max, settings.connect_rate);
        if let Err(refused) = settings.limiter.admit(connections_max, rate, now) {
            self.clients.counters.client_refused += 1;
            return Err(refused);
        }
        self.clients.counters.client_connect += 1;
        Ok(self.insert_connection(Connection::new(listener, peer, now), now))
    }

    /// Whether a listener would accept another connection. This is a hint for transports with a
    /// costly setup; [`Self::accepted`] makes the decision.
    #[must_use]
    pub fn has_room(&self, listener: ListenerId) -> bool {
        let settings = self.clients.listeners.of(listener);
        !self.stopping.has_begun()
            && !self.is_overloaded()
            && self.clients.memory.pressure() < MemoryPressure::Critical
            && settings.limiter.connections() < settings.connections_max
    }

    /// Counts a connection that the driver refused because of the client's address.
    pub const fn count_denied(&mut self) {
        self.clients.counters.client_denied += 1;
    }

    /// Another shard handed a connection over. Its bytes come next, by [`Self::received`].
    pub fn accept_handover(&mut self, handover: &Handover, now: Instant) -> ConnectionKey {
        let mut connection =
            Connection::new(handover.listener, handover.peer, handover.accepted_at);
        connection.tls = handover.tls;
        if handover.partition.is_some() {
            let pending = connection.pending_mut();
            (pending.partition, pending.is_redirected) =
                (handover.partition, handover.is_redirected);
        }
        if let Some(transport_info) = &handover.transport_info {
            connection.pending_mut().transport_info = Some(Arc::clone(transport_info));
        }
        if handover.process.is_some() {
            connection.pending_mut().process = handover.process;
        }
        if let Some(certificate) = &handover.certificate {
            connection.pending_mut().certificate = Some(Arc::clone(certificate));
        }
        if let Some(granted) = &handover.granted {
            connection.pending_mut().authenticated = Some(Ok(granted.clone()));
        }
        self.insert_connection(connection, now)
    }

    fn insert_connection(&mut self, mut connection: Connection, now: Instant) -> ConnectionKey {
        connection.zone = self.clients.listeners.of(connection.listener).zone;
        connection.generation = self.clients.generations.acquire();
        let mqtt = self.clients.settings.zone(connection.zone);
        let due = connection.accepted_at + mqtt.connect_timeout;
        let key = self.clients.connections.insert(connection);
        self.broadcasts
            .note_sessions(self.clients.connections.len() + self.clients.sessions.len());
        self.clients.arm_connection(key, due.max(now));
        key
    }

    /// Handles one input and appends the resulting actions to `out`.
    pub fn handle_input(&mut self, input: Input, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        match input {
            Input::Answer { from, answer } => self.handle_ring_reply(from, answer, now, out),
            Input::StreamReport { connection, report } => {
                self.handle_blocked_streams(connection, &report, now, out);
            }
            Input::Closed { connection } => self.connection_lost(connection, now, out),
            Input::Control(input) => self.handle_control(*input, now, out),
            Input::Durable { from, through } => self.handle_durable(from, through, now, out),
            Input::Entry { from, entry } => self.handle_ring_message(from, entry, now, out),
            Input::Moved { connection, peer } => {
                self.handle_address_change(connection, peer, now, out);
            }
            Input::Room { to, slots } => self.handle_room(to, slots, out),
            Input::Sent { connection, bytes } => self.handle_sent(connection, bytes, now, out),
            Input::StreamLost {
                connection,
                deliveries,
            } => self.stream_lost(connection, &deliveries, now, out),
            Input::Stop => self.handle_stop(now, out),
            Input::Store(event) => self.handle_store(event, now, out),
        }
        self.settle(now, out);
    }

    /// Like [`Self::handle_input`] with [`Input::Sent`], which follows every send, but without the cost of the dispatch.
    pub fn sent(&mut self, connection: ConnectionKey, bytes: u32, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        self.handle_sent(connection, bytes, now, out);
        self.settle(now, out);
    }

    fn handle_room(&mut self, to: ShardId, slots: usize, out: &mut Outputs) {
        self.rings.set_room(to, slots, out);
        self.resume_ring_waiters(to, out);
    }

    /// Resumes the publishers that were blocked on the ring to a shard, if it has free slots.
    fn resume_ring_waiters(&mut self, to: ShardId, out: &mut Outputs) {
        for connection in self.rings.take_waiting(to) {
            self.clients
                .resume(connection, crate::clients::Wait::Room, out);
        }
        self.unblock_internal();
    }

    /// Runs the work that was deferred to the end of the current call.
    fn settle(&mut self, now: Instant, out: &mut Outputs) {
        // Bitwise OR: one branch per packet instead of three.
        let waiting =
            self.refused.len() | self.ready_internal() | self.clients.backpressure.changes();
        if waiting != 0 || self.tracer.is_some() || self.clients.rules.is_dirty {
            self.settle_all(now, out);
        }
    }

    fn settle_all(&mut self, now: Instant, out: &mut Outputs) {
        if !self.refused.is_empty() {
            self.disconnect_refused(now, out);
        }
        if self.ready_internal() > 0 {
            self.run_internal(now, out);
            self.disconnect_refused(now, out);
        }
        while self.clients.rules.is_dirty {
            self.settle_events(now, out);
            self.disconnect_refused(now, out);
        }
        while let Some(key) = self.backpressure_handler().poll(now, out) {
            self.shed(key, Shedding::SlowConsumer, now, out);
        }
        // The outer call traces all of `out`.
        if self.tracer.is_some() && !self.is_nested_call {
            self.trace_handler().sent(now, out);
        }
    }

    /// Whether deliveries to this connection are in flight. False if its session runs on another node.
    #[must_use]
    pub fn awaits_acknowledgement(&mut self, connection: ConnectionKey) -> bool {
        let session = self.clients.session_of(connection);
        session.is_some_and(|(_, it)| !it.outbound.is_empty())
    }

    /// All counters since start.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        &self.clients.counters
    }

    /// Checks persistence, stored queues, groups and streams after a turn. It visits every session, so only tests and
    /// simulators call it.
    ///
    /// # Panics
    ///
    /// If an invariant is broken.
    pub fn check_invariants(&self) {
        let (clients, router) = (&self.clients, &self.router);
        clients.store.check_invariants();
        clients.check_invariants(|session| self.group_backlog.is_reading(session));
        self.group_backlog
            .check_invariants(&clients.sessions, &clients.connections, router);
        self.streams.check_invariants(&clients.sessions);
    }
}
