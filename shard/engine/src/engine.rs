//! One shard: its tables and its entry points.

mod admin;
mod authorize;
mod cluster;
mod connect;
mod events;
mod fast_path;
mod publish;
mod receive;
mod replies;
mod ring;
mod shutdown;
mod storage;
mod subscribe;
mod timers;

use core::net::SocketAddr;
use std::sync::Arc;

use shard_topics::{
    Cursors, FilterId, Index, Interest, Retained, RetainedLimits, RouteCache, RouteCacheLimits,
};
use store_model::WallClock;
use wire_message::{Instant, ShardId};

use self::admin::Tracer;
use self::authorize::{ExternalRecheck, Recheck};
use self::cluster::Cluster;
use self::publish::{Delayed, GroupBacklog, InternalPublishes};
use self::shutdown::Stopping;
use self::subscribe::{SearchBudget, Subscribing, SystemRetained};
use crate::admission::{Overload, Refused};
use crate::clients::{Clients, Connection};
use crate::interface::{Handover, Input, MemoryPressure, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::ROUTE_BYTES_PER_TOPIC;
use crate::metrics::Counters;
use crate::persistence::{Deferred, RingProgress};
use crate::rng::Rng;
use crate::routing::{Requests, Rings};
use crate::settings::{ListenerId, Settings, ShardInfo};

pub use self::cluster::{Member, MemberSet, Origin, OutboundLink, Placed};
pub use self::connect::StreamInfo;
pub use self::storage::Restored;

/// One shard of the broker: sessions, routes and retained messages, without I/O.
///
/// The driver calls the entry points with the time, then takes what is in `out`, in order, and
/// clears it. Calls never block and do a bounded amount of work.
#[derive(Debug)]
pub struct Engine {
    place: ShardInfo,
    clients: Clients,
    index: Index,
    interest: Interest,
    routes: RouteCache,
    cursors: Cursors,
    retained: Retained,
    retained_system: SystemRetained,
    search_budget: SearchBudget,
    group_backlog: GroupBacklog,
    /// After a pause of the process, no connection times out before this.
    grace_until: Instant,
    rings: Rings,
    requests: Requests,
    subscribing: Subscribing,
    backlog: InternalPublishes,
    delayed: Delayed,
    random: Rng,
    /// What the other shards' entries had this one write.
    arrivals: Vec<RingProgress>,
    deferred: Deferred,
    /// What the other shards were told last: whether this one has as much to write as it may.
    told_behind: bool,
    /// Connections whose publish waits for the store to catch up.
    held_by_store: Vec<ConnectionKey>,
    stopping: Stopping,
    overload: Overload,
    /// How far new rules have been applied to sessions; `None`: to all.
    reviewed: Option<Recheck>,
    /// What those rules leave to others.
    external_recheck: ExternalRecheck,
    /// Empty without a cluster.
    cluster: Cluster,
    /// Whose packets are shown to operators, if anybody's are.
    tracer: Option<Box<Tracer>>,
    /// Subscriptions of all sessions, and the shared ones among them.
    subscriptions: u64,
    subscriptions_shared: u64,
    /// Those below `$SYS`.
    subscriptions_system: u32,
    /// Filters that match the topic at hand; kept for its memory.
    matches: Vec<FilterId>,
    /// Sessions whose clients are to be disconnected at the end of the call, because their queues
    /// are full; empty between calls.
    refused: Vec<SessionKey>,
}

impl Engine {
    /// A shard without connections.
    ///
    /// # Panics
    ///
    /// If `settings` has no listener or `place` names a shard that does not exist.
    #[must_use]
    pub fn new(settings: Arc<Settings>, place: ShardInfo, now: Instant) -> Self {
        assert!(!settings.listeners.is_empty(), "an engine has a listener");
        assert!(
            place.shard.index() < place.shards,
            "a shard is one of the shards"
        );
        let seed = place.seed;
        let routes = RouteCacheLimits {
            entries_max: settings.route_cache_topics,
            bytes_max: settings
                .route_cache_topics
                .saturating_mul(ROUTE_BYTES_PER_TOPIC),
        };
        let retained = RetainedLimits {
            messages_max: settings.retained.messages_max,
            bytes_max: settings.retained.bytes_max,
        };
        let mut engine = Self {
            index: Index::new(seed),
            interest: Interest::new(place.shard, seed, Arc::clone(&place.epochs)),
            routes: RouteCache::new(seed, routes),
            cursors: Cursors::new(seed),
            retained: Retained::new(retained),
            retained_system: SystemRetained::default(),
            search_budget: SearchBudget::default(),
            group_backlog: GroupBacklog::default(),
            grace_until: Instant::ZERO,
            rings: Rings::new(place.shards),
            requests: Requests::new(seed),
            subscribing: Subscribing::new(),
            backlog: InternalPublishes::new(),
            delayed: Delayed::new(),
            random: Rng::new(place.chance),
            arrivals: (0..place.shards).map(|_| RingProgress::default()).collect(),
            deferred: Deferred::new(),
            told_behind: false,
            held_by_store: Vec::new(),
            stopping: Stopping::No,
            overload: Overload::new(settings.overload),
            reviewed: None,
            external_recheck: ExternalRecheck::default(),
            cluster: Cluster::new(&place),
            tracer: None,
            subscriptions: 0,
            subscriptions_shared: 0,
            subscriptions_system: 0,
            matches: Vec::new(),
            refused: Vec::new(),
            clients: Clients::new(settings, &place, now),
            place,
        };
        engine.routes.set_tapped(engine.clients.rules.filters());
        engine.arm_retained_sweep(now);
        engine
    }

    /// The wall clock was set, or went on while the process's did not. What is due after a span of time is due as before;
    /// what others or the disk are told in wall time from here on, and what clients say in it, is by this one.
    pub const fn set_clock(&mut self, clock: WallClock) {
        self.place.clock = clock;
        self.clients.journal.set_clock(clock);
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
        if self.stopping != Stopping::No {
            return Err(Refused::Stopping);
        }
        let settings = self.clients.listeners.of(listener);
        let (connections_max, rate) = (settings.connections_max, settings.connect_rate);
        if let Err(refused) = settings.limiter.admit(connections_max, rate, now) {
            self.clients.counters.client_refused += 1;
            return Err(refused);
        }
        self.clients.counters.client_connect += 1;
        Ok(self.take_in(Connection::new(listener, peer, now), now))
    }

    /// Whether a listener takes another connection now, for transports that have work to do before
    /// [`Self::accepted`], which is what decides.
    #[must_use]
    pub fn has_room(&self, listener: ListenerId) -> bool {
        let settings = self.clients.listeners.of(listener);
        self.stopping == Stopping::No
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
        if let Some(transport_info) = &handover.transport_info {
            connection.hold_mut().transport_info = Some(Arc::clone(transport_info));
        }
        if handover.process.is_some() {
            connection.hold_mut().process = handover.process;
        }
        if let Some(certificate) = &handover.certificate {
            connection.hold_mut().certificate = Some(Arc::clone(certificate));
        }
        if let Some(granted) = &handover.granted {
            connection.hold_mut().authenticated = Some(Ok(granted.clone()));
        }
        self.take_in(connection, now)
    }

    fn take_in(&mut self, mut connection: Connection, now: Instant) -> ConnectionKey {
        connection.zone = self.clients.listeners.of(connection.listener).zone;
        let mqtt = self.clients.settings.zone(connection.zone);
        let due = connection.accepted_at + mqtt.connect_timeout;
        let key = self.clients.connections.insert(connection);
        self.clients.arm_connection(key, due.max(now));
        key
    }

    /// Applies what happened outside, appending to `out` what must follow.
    pub fn handle_input(&mut self, input: Input, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        match input {
            Input::Answer { from, answer } => self.handle_answer(from, answer, now, out),
            Input::Aside { connection, aside } => {
                self.deliveries_aside(connection, &aside, now, out);
            }
            Input::Closed { connection } => self.connection_lost(connection, now, out),
            Input::Control(input) => self.handle_control(*input, now, out),
            Input::Durable { from, through } => self.reached(from, through, now, out),
            Input::Entry { from, entry } => self.handle_entry(from, entry, now, out),
            Input::Moved { connection, peer } => self.moved(connection, peer, now, out),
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

    fn handle_room(&mut self, to: ShardId, slots: usize, out: &mut Outputs) {
        self.rings.set_room(to, slots, out);
        self.go_on_towards(to, out);
    }

    /// Lets those go on that waited for room towards a shard, if there is some.
    fn go_on_towards(&mut self, to: ShardId, out: &mut Outputs) {
        for connection in self.rings.take_waiting(to) {
            self.resume(connection, crate::clients::Wait::Room, out);
        }
        self.unblock_backlog();
    }

    /// Takes the publishes on that this call has made possible.
    #[inline]
    fn settle(&mut self, now: Instant, out: &mut Outputs) {
        // One question for each packet, not three.
        let waiting =
            self.refused.len() | self.ready_backlog() | self.clients.backpressure.changes();
        if waiting != 0 || self.tracer.is_some() || self.clients.rules.is_dirty {
            self.settle_all(now, out);
        }
    }

    #[inline(never)]
    fn settle_all(&mut self, now: Instant, out: &mut Outputs) {
        if !self.refused.is_empty() {
            self.disconnect_refused(now, out);
        }
        if self.ready_backlog() > 0 {
            self.run_backlog(now, out);
            self.disconnect_refused(now, out);
        }
        while self.clients.rules.is_dirty {
            self.settle_events(now, out);
            self.disconnect_refused(now, out);
        }
        self.settle_backpressure(now, out);
        if self.tracer.is_some() {
            self.trace_sent(now, out);
        }
    }

    /// All counters since start.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        &self.clients.counters
    }
}
