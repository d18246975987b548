//! One shard: its engine, its sockets, its rings, and the turn that moves bytes between them.

mod channels;
mod cluster;
mod feed;
mod gateway;
mod layers;
mod linger;
mod listen;
mod load;
mod multi_stream;
mod pending_connections;
mod perform;
mod quic;
mod read;
mod receive;
mod revocation;
mod stage;
mod stop;
mod store;
mod streams;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AdminQuery, ConnectionKey, ControlInput, Engine, Input, LinkProgress, Output, Outputs,
};
use shard_uring::{Driver, Event, SocketKey};
use store_model::WallClock;
use tracing::error;
use wire_message::{Instant, ShardId};

use crate::by_connection::ByConnection;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::connections::Connections;
use crate::cpu_placement::CpuPlacement;
use crate::gateway::Gateways;
use crate::handshakes::HandshakeWorker;
use crate::limits::{
    CONTROL_PER_TURN_MAX, EXPIRED_PER_TURN_MAX, HEARTBEAT, LARGE_READ_BYTES, TURNS_PER_YIELD,
};
use crate::lingering::{LingerSet, LingeringSockets};
use crate::listener_commands::CommandReceiver;
use crate::mailbox::ShardMailbox;
use crate::peers::Peers;
use crate::quic::{QuicClient, QuicListeners};
use crate::ready_connections::ReadyConnections;
use crate::stop::Shutdown;
use crate::store::StorePort;
use crate::transport::{Scratch, Transports};

pub(crate) use listen::Listening;
use pending_connections::PendingConnections;
use revocation::RevocationPass;
use stop::Stopping;

/// Everything that a shard's thread owns.
pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) engine: Engine,
    pub(crate) driver: Driver,
    pub(crate) rings: Peers,
    pub(crate) mailbox: ShardMailbox,
    /// The port to the store, if persistence is enabled.
    pub(crate) port: Option<StorePort>,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) clock: Clock,
    pub(crate) listening: Listening,
    pub(crate) commands: CommandReceiver,
    pub(crate) quic: QuicListeners,
    pub(crate) handshakes: HandshakeWorker,
    /// The cluster links, if clustering is enabled.
    pub(crate) cluster: Option<Box<Cluster>>,
    /// The grace period for shutdown.
    pub(crate) grace: Duration,
    /// Present if the thread may move to another CPU.
    pub(crate) cpu_placement: Option<CpuPlacement>,
    pub(crate) state: State,
}

/// The event loop's tables, queues and buffers, all empty at startup.
pub(crate) struct State {
    connections: Connections,
    transports: Transports,
    /// The state of QUIC connections.
    clients: ByConnection<QuicClient>,
    /// Datagram peers, and the timers of all translators.
    gateways: Gateways,
    /// QUIC clients that the engine has closed and that are flushing their output.
    lingering_clients: LingerSet<Box<QuicClient>>,
    /// Reusable buffer for the outputs of QUIC endpoints.
    quic_outputs: Vec<shard_quic::Output>,
    /// Connections that wait for an expensive TLS handshake step, oldest first.
    hellos: VecDeque<ConnectionKey>,
    /// Connections with staged output, without duplicates.
    staged: Vec<ConnectionKey>,
    /// QUIC clients with a stalled stream and their retry times, without duplicates.
    stalled: VecDeque<(Instant, ConnectionKey)>,
    /// Pool of buffers for staged output.
    spare: Vec<Vec<u8>>,
    scratch: Scratch,
    lingering: LingeringSockets,
    out: Outputs,
    /// Reusable buffer for the engine outputs being performed.
    performing: Vec<Output>,
    /// Sockets on which those outputs have queued large payloads.
    large_sends: Vec<SocketKey>,
    events: Vec<Event>,
    pending_connections: PendingConnections,
    ready: ReadyConnections<ConnectionKey>,
    /// Reusable buffer for the ready connections of one turn.
    serving: Vec<ConnectionKey>,
    /// When the first turn of the current round began.
    round_began: Instant,
    /// All reads go here; most use only its first [`READ_BYTES`](crate::limits::READ_BYTES).
    buffer: Box<[u8]>,
    now: Instant,
    /// The wall clock last reported to the engine, and the time of the next check.
    wall: (Option<WallClock>, Instant),
    /// When the previous turn ended, if the shard then slept.
    slept_at: Option<Instant>,
    /// Work remains, so the shard must not sleep: for example, a per-turn limit was reached or an outgoing ring was
    /// full.
    unfinished: bool,
    /// A socket was flushed in mid-turn, and the result has not been reported to the engine.
    has_sent_early: bool,
    /// When to resume accepting after running out of file descriptors.
    accept_again: Option<Instant>,
    accept_fails: bool,
    revocation: Option<Box<RevocationPass>>,
    stopping: Option<Stopping>,
}

impl State {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            connections: Connections::default(),
            transports: Transports::default(),
            clients: ByConnection::default(),
            gateways: Gateways::default(),
            lingering_clients: LingerSet::new(),
            quic_outputs: Vec::new(),
            hellos: VecDeque::new(),
            staged: Vec::new(),
            stalled: VecDeque::new(),
            spare: Vec::new(),
            scratch: Scratch::default(),
            lingering: LingeringSockets::new(),
            out: Outputs::default(),
            performing: Vec::new(),
            large_sends: Vec::new(),
            events: Vec::new(),
            pending_connections: PendingConnections::default(),
            ready: ReadyConnections::new(),
            serving: Vec::new(),
            round_began: now,
            buffer: vec![0; LARGE_READ_BYTES].into_boxed_slice(),
            now,
            wall: (None, now),
            slept_at: None,
            unfinished: false,
            has_sent_early: false,
            accept_again: None,
            accept_fails: false,
            revocation: None,
            stopping: None,
        }
    }
}

impl Shard {
    /// Runs the event loop until shutdown, yielding to the executor every [`TURNS_PER_YIELD`] turns.
    pub(crate) async fn run(mut self) {
        loop {
            self.turn();
            if self.is_stopping() && self.should_exit() {
                // Flush the output produced late in the last turn.
                self.end_turn();
                self.flush_channels();
                self.send_datagrams();
                self.send_gateway_datagrams();
                self.mailbox.flush();
                self.wake_peers();
                _ = self.driver.submit();
                return;
            }
            if self.mailbox.turns().turns().is_multiple_of(TURNS_PER_YIELD) {
                futures_lite::future::yield_now().await;
            }
            if let Err(error) = self.wait().and_then(|()| self.driver.collect_deferred()) {
                error!(code = "ring_broken", shard = self.id.0, %error, "A shard's io_uring has failed");
                self.shutdown.abort();
                return;
            }
        }
    }

    /// Runs one turn: handles all input, then flushes the output.
    ///
    /// After a sleep the CPU's caches are cold. A step that often has nothing to do is therefore guarded here.
    fn turn(&mut self) {
        self.begin_turn();
        self.check_wall_clock();
        self.poll_driver();
        if !self.quic.is_empty() {
            self.receive_quic_datagrams();
        }
        if !self.listening.datagrams.is_empty() {
            self.receive_gateway_datagrams();
        }
        self.poll_store();
        if !self.state.ready.is_empty() {
            self.serve_ready();
        }
        self.state.pending_connections.admit();
        self.poll_rings();
        if self.cluster.is_some() {
            self.serve_nodes();
        }
        if !self.state.ready.is_in_round() && !self.state.pending_connections.is_empty() {
            self.serve_pending();
        }
        if !self.commands.is_empty() {
            self.poll_listener_commands();
        }
        if !self.mailbox.is_empty() {
            self.poll_control();
        }
        self.run_timers();
        if self.is_stopping() {
            self.poll_shutdown();
        }
        self.report_room();
        self.end_turn();
        self.flush_turn();
    }

    /// Sends the turn's output, and then advances handshakes, so that they do not delay connected clients.
    fn flush_turn(&mut self) {
        if self.cluster.is_some() {
            self.flush_nodes();
        }
        if self.state.gateways.next_timeout().is_some() {
            self.run_gateway_timers();
        }
        if !self.state.staged.is_empty() {
            self.seal_staged();
        }
        if !self.quic.is_empty() {
            self.send_datagrams();
        }
        self.send_gateway_datagrams();
        // Wake peers first, so that they work while the kernel processes the sends.
        let has_woken = self.wake_peers();
        self.driver.flush_paced();
        self.poll_sends();
        if (self.wake_peers() || has_woken) && self.has_queued_handshakes() {
            self.driver.submit_wakes();
        }
        if !self.handshakes.is_empty() || !self.state.hellos.is_empty() {
            self.advance_handshakes();
        }
        if !self.quic.is_empty() {
            self.start_quic_handshakes();
        }
        self.mailbox.turns().set_sockets(self.driver.sockets());
        self.mailbox.flush();
    }

    /// Submits the turn's I/O, and sleeps if no work remains.
    fn wait(&mut self) -> std::io::Result<()> {
        let state = &self.state;
        let is_done = state.ready.is_empty()
            && state.pending_connections.is_empty()
            && state.staged.is_empty();
        if !is_done || state.unfinished {
            return self.driver.submit();
        }
        let result = if !self.rings.announce_sleep() || self.has_pending_input() {
            self.driver.submit()
        } else if self.engine.waits_for_idle() {
            self.commit_if_idle()
        } else {
            let now = self.clock.now();
            let timeout = self.sleep_time(now);
            self.mailbox.turns().count_sleep();
            self.state.slept_at = Some(now);
            self.driver.submit_and_wait(Some(timeout))
        };
        self.rings.end_sleep();
        result
    }

    /// Whether a thread that is not a shard has queued input since the turn polled for it.
    fn has_pending_input(&mut self) -> bool {
        !self.mailbox.is_empty()
            || !self.commands.is_empty()
            || self
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.has_commands())
            || !self.handshakes.is_empty()
            || self.can_flush_channels()
            || !self.port.as_mut().is_none_or(StorePort::is_empty)
            || self.should_begin_shutdown()
    }

    fn sleep_time(&self, now: Instant) -> Duration {
        let mut next = now + HEARTBEAT;
        let mut wake_at = |due: Option<Instant>| next = next.min(due.unwrap_or(next));
        wake_at(self.engine.next_timeout());
        wake_at(self.shutdown_deadline());
        wake_at(self.state.gateways.next_timeout());
        if self.has_socket_timers() {
            wake_at(self.next_socket_timeout());
        }
        next.since(now)
    }

    fn poll_control(&mut self) {
        for _ in 0..CONTROL_PER_TURN_MAX {
            let Some(input) = self.mailbox.receive() else {
                return;
            };
            let is_query = matches!(
                *input,
                ControlInput::Query { .. } | ControlInput::DeleteRetained(..)
            );
            if let ControlInput::Query {
                id: request_id,
                query: AdminQuery::Gateway { clients, command },
            } = &*input
            {
                return self.query_translators(*request_id, clients, command.as_ref());
            }
            if let ControlInput::Authenticated { connection, .. } = *input {
                // Its CONNECT resumes within the time budget for new connections.
                self.queue_pending(connection, false);
            }
            self.handle_input(Input::Control(input));
            // One admin query per turn, so that clients are served between pages.
            if is_query {
                return;
            }
        }
    }

    fn run_timers(&mut self) {
        let now = self.state.now;
        if self.engine.next_timeout().is_some_and(|due| due <= now) {
            let links = &mut |connection| {
                let socket = self.state.connections.get_mut(connection)?.socket;
                let (has_unacknowledged, idle) = self.driver.tcp_progress(socket)?;
                Some(LinkProgress {
                    has_unacknowledged,
                    idle,
                })
            };
            self.engine
                .handle_timeout_with(links, now, &mut self.state.out);
            self.perform();
        }
        if self.has_socket_timers() {
            self.run_socket_timers();
        }
    }

    /// False if [`Self::next_socket_timeout`] is certainly `None`.
    fn has_socket_timers(&self) -> bool {
        !self.quic.is_empty()
            || self.state.lingering.next_deadline().is_some()
            || self.state.accept_again.is_some()
            || self.state.revocation.is_some()
    }

    /// The next timer of a closing socket, a listener, a revocation pass or QUIC.
    fn next_socket_timeout(&self) -> Option<Instant> {
        let deadlines = [
            self.state.lingering.next_deadline(),
            self.state.accept_again,
            self.state.revocation.as_ref().map(|pass| pass.due),
            self.state.lingering_clients.next_deadline(),
            self.state.stalled.front().map(|(due, _)| *due),
        ];
        let quic = self.quic.iter();
        let quic = quic.filter_map(|listener| listener.endpoint.next_timeout());
        deadlines.into_iter().flatten().chain(quic).min()
    }

    fn run_socket_timers(&mut self) {
        let now = self.state.now;
        for _ in 0..EXPIRED_PER_TURN_MAX {
            let Some(lingering) = self.state.lingering.expired(now) else {
                break;
            };
            self.driver.close(lingering.socket);
        }
        for _ in 0..EXPIRED_PER_TURN_MAX {
            let Some(client) = self.state.lingering_clients.expired(now) else {
                break;
            };
            self.close_client(&client);
        }
        self.run_quic_timers();
        self.poll_stalled_streams();
        if let Some(pass) = self.state.revocation.take_if(|pass| pass.due <= now) {
            self.continue_revocation_pass(pass);
        }
        if self.state.accept_again.take_if(|due| *due <= now).is_some() {
            self.driver.rearm_listeners();
        }
    }

    /// Tells the engine how many slots have become free in the rings to other shards.
    fn report_room(&mut self) {
        for index in self.rings.active() {
            let rings = &mut self.rings[index];
            if let Some(slots) = rings.room() {
                let to = rings.peer;
                self.handle_input(Input::Room { to, slots });
            }
        }
    }

    /// Wakes each sleeping shard that has new work in its rings, with the next submission. Returns whether there was any.
    fn wake_peers(&mut self) -> bool {
        let mut any = false;
        for index in self.rings.active() {
            let rings = &mut self.rings[index];
            if rings.must_wake() {
                self.driver.wake_peer(rings.peer_id);
                any = true;
            }
        }
        any
    }

    /// Whether TLS or QUIC handshakes wait to be answered.
    fn has_queued_handshakes(&self) -> bool {
        !self.state.hellos.is_empty() || self.quic.iter().any(|it| it.endpoint.has_incoming())
    }

    /// Passes an input to the engine and performs the outputs.
    fn handle_input(&mut self, input: Input) {
        self.engine
            .handle_input(input, self.state.now, &mut self.state.out);
        self.perform();
    }

    /// Schedules the connection to be served.
    fn queue(&mut self, connection: ConnectionKey) {
        if let Some(io) = self.state.connections.get_mut(connection)
            && !io.queued
        {
            io.queued = true;
            let is_urgent = || self.engine.awaits_acknowledgement(connection);
            self.state.ready.push(connection, is_urgent);
        }
    }
}
