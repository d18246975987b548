//! One shard: its engine, its sockets, its rings, and the turn that moves bytes between them.

mod cluster;
mod feed;
mod gateway;
mod lanes;
mod layers;
mod leave;
mod listen;
mod load;
mod newcomers;
mod perform;
mod quic;
mod read;
mod receive;
mod stage;
mod stop;
mod store;
mod streams;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{AdminQuery, ConnectionKey, ControlInput, Engine, Input, Output, Outputs};
use shard_uring::{Driver, Event, SocketKey};
use store_model::WallClock;
use tracing::error;
use wire_message::{Instant, ShardId};

use crate::by_connection::ByConnection;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::connections::Connections;
use crate::gateway::Gateways;
use crate::handshakes::Handshakes;
use crate::limits::{CONTROL_PER_TURN_MAX, HEARTBEAT, LARGE_READ_BYTES};
use crate::lingering::{InLeave, LingeringSockets};
use crate::links::Link;
use crate::mailbox::ShardMailbox;
use crate::orders::OrderInlet;
use crate::quic::{QuicClient, QuicListeners};
use crate::sleep_flag::SleepFlag;
use crate::stop::Ending;
use crate::store::PortEnd;
use crate::transport::{Scratch, Transports};
use crate::whereabouts::Whereabouts;

pub(crate) use listen::Listening;
use newcomers::Newcomers;
use stop::Leaving;

/// Everything that a shard's thread owns.
pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) engine: Engine,
    pub(crate) driver: Driver,
    pub(crate) links: Vec<Link>,
    pub(crate) mailbox: ShardMailbox,
    /// Its end of the store, if there is one.
    pub(crate) port: Option<PortEnd>,
    pub(crate) sleeping: Arc<SleepFlag>,
    pub(crate) ending: Arc<Ending>,
    pub(crate) clock: Clock,
    pub(crate) listening: Listening,
    pub(crate) orders: OrderInlet,
    pub(crate) quic: QuicListeners,
    /// Who answers clients that begin TLS.
    pub(crate) handshakes: Handshakes,
    /// The other nodes, if this process is one of a cluster.
    pub(crate) cluster: Option<Box<Cluster>>,
    /// Time for the clients' leave.
    pub(crate) grace: Duration,
    /// If it may run elsewhere than on its own processor.
    pub(crate) whereabouts: Option<Whereabouts>,
    pub(crate) state: State,
}

/// What a turn works with; empty at start.
pub(crate) struct State {
    connections: Connections,
    transports: Transports,
    /// Those connections that are QUIC's.
    clients: ByConnection<QuicClient>,
    /// Datagram peers, and the timers of all translators.
    gateways: Gateways,
    /// QUIC clients that are over for the engine.
    leaving_clients: InLeave<Box<QuicClient>>,
    /// What an endpoint tells, kept for its memory.
    told: Vec<shard_quic::Output>,
    /// Connections whose handshake waits for its signature, in the order in which they came.
    hellos: VecDeque<ConnectionKey>,
    /// Connections whose transport has something to seal, each once.
    staged: Vec<ConnectionKey>,
    /// QUIC clients with a stream that took nothing, each once, and when to look at them again.
    watched: VecDeque<(Instant, ConnectionKey)>,
    /// Buffers for what is to be sealed.
    spare: Vec<Vec<u8>>,
    scratch: Scratch,
    lingering: LingeringSockets,
    out: Outputs,
    /// The actions being performed, kept for its memory.
    performing: Vec<Output>,
    /// Sockets that those have given large payloads.
    large_sends: Vec<SocketKey>,
    events: Vec<Event>,
    /// New connections that wait for their turn.
    newcomers: Newcomers,
    /// Connections to serve in the next turn, each once.
    ready: Vec<ConnectionKey>,
    serving: Vec<ConnectionKey>,
    /// All reads go here; most use only its first [`READ_BYTES`](crate::limits::READ_BYTES).
    buffer: Box<[u8]>,
    now: Instant,
    /// What the engine was told of wall time, and when to look next.
    wall: (Option<WallClock>, Instant),
    /// When the last turn was over, if the shard slept after it.
    rested_from: Option<Instant>,
    /// A ring or the store had more than a turn's share, or there was no room in a ring for what is to
    /// be told.
    unfinished: bool,
    /// A socket was flushed before the end of the turn, and the engine has not heard what it took.
    has_sent_early: bool,
    /// When listeners that were out of descriptors try again.
    accept_again: Option<Instant>,
    accept_fails: bool,
    leaving: Option<Leaving>,
}

impl State {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            connections: Connections::default(),
            transports: Transports::default(),
            clients: ByConnection::default(),
            gateways: Gateways::default(),
            leaving_clients: InLeave::new(),
            told: Vec::new(),
            hellos: VecDeque::new(),
            staged: Vec::new(),
            watched: VecDeque::new(),
            spare: Vec::new(),
            scratch: Scratch::default(),
            lingering: LingeringSockets::new(),
            out: Outputs::default(),
            performing: Vec::new(),
            large_sends: Vec::new(),
            events: Vec::new(),
            newcomers: Newcomers::default(),
            ready: Vec::new(),
            serving: Vec::new(),
            buffer: vec![0; LARGE_READ_BYTES].into_boxed_slice(),
            now,
            wall: (None, now),
            rested_from: None,
            unfinished: false,
            has_sent_early: false,
            accept_again: None,
            accept_fails: false,
            leaving: None,
        }
    }
}

impl Shard {
    /// Turns until the process ends. Glommio's other tasks get their share once per turn.
    pub(crate) async fn run(mut self) {
        loop {
            self.turn();
            if self.left() {
                // What was said since then.
                self.end_turn();
                self.send_datagrams();
                self.send_gateway_datagrams();
                _ = self.driver.submit();
                return;
            }
            futures_lite::future::yield_now().await;
            if let Err(error) = self.wait() {
                error!(code = "ring_broken", shard = self.id.0, %error, "A shard's io_uring has failed");
                self.ending.break_off();
                return;
            }
        }
    }

    /// One turn: what arrived goes in, what follows goes out.
    fn turn(&mut self) {
        self.begin_turn();
        self.look_at_wall_clock();
        self.take_events();
        self.take_datagrams();
        if !self.listening.datagrams.is_empty() {
            self.take_gateway_datagrams();
        }
        self.take_store_events();
        self.serve_ready();
        self.take_entries();
        self.serve_nodes();
        self.take_orders();
        self.take_control();
        self.run_timers();
        if let Some(whereabouts) = &mut self.whereabouts {
            whereabouts.look(self.state.now);
        }
        self.take_leave();
        self.report_room();
        self.end_turn();
        self.flush_nodes();
        if self.state.gateways.next_timeout().is_some() {
            self.run_gateway_timers();
        }
        self.seal_staged();
        self.send_datagrams();
        self.send_gateway_datagrams();
        // Other threads can work on their part while this one is in the kernel.
        self.wake_peers();
        self.driver.flush();
        self.take_sent();
        self.wake_peers();
        // Last: those who are connected have by now what this turn had for them.
        self.answer_hellos();
        self.answer_quic_hellos();
        self.mailbox.publish();
    }

    /// Hands the turn's work to the kernel, and sleeps if nothing is left to do.
    fn wait(&mut self) -> std::io::Result<()> {
        let state = &self.state;
        let is_done =
            state.ready.is_empty() && state.newcomers.is_empty() && state.staged.is_empty();
        if !is_done || state.unfinished {
            return self.driver.submit();
        }
        self.sleeping.announce();
        let result = if self.is_stirred() {
            self.driver.submit()
        } else {
            let time_out = self.sleep_time();
            self.mailbox.turns().count_sleep();
            self.state.rested_from = Some(self.clock.now());
            self.driver.submit_and_wait(Some(time_out))
        };
        self.sleeping.clear();
        result
    }

    /// Whether another thread has put something in since the turn.
    fn is_stirred(&mut self) -> bool {
        !self.mailbox.is_empty()
            || !self.orders.is_empty()
            || self
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.has_orders())
            || !self.links.iter().all(Link::is_empty)
            || !self.handshakes.is_empty()
            || !self.port.as_mut().is_none_or(PortEnd::is_empty)
            || self.is_told_to_leave()
    }

    fn sleep_time(&self) -> Duration {
        let dues = [
            self.engine.next_timeout(),
            self.state.lingering.next_deadline(),
            self.state.accept_again,
            self.state.leaving_clients.next_deadline(),
            self.state.watched.front().map(|(due, _)| *due),
            self.leave_deadline(),
            self.hellos_due(),
            self.state.gateways.next_timeout(),
        ];
        let quic = self.quic.iter();
        let quic = quic.filter_map(|listener| listener.endpoint.next_timeout());
        let next = dues.into_iter().flatten().chain(quic).min();
        next.map_or(HEARTBEAT, |due| due.since(self.state.now).min(HEARTBEAT))
    }

    fn take_control(&mut self) {
        for _ in 0..CONTROL_PER_TURN_MAX {
            let Some(input) = self.mailbox.receive() else {
                return;
            };
            let is_inquiry = matches!(*input, ControlInput::Inquire { .. });
            if let ControlInput::Inquire {
                question,
                inquiry: AdminQuery::Gateway { clients, command },
            } = &*input
            {
                return self.inquire_translators(*question, clients, command.as_ref());
            }
            self.tell(Input::Control(input));
            // However many ask for lists, clients are served between one part and the next.
            if is_inquiry {
                return;
            }
        }
    }

    fn run_timers(&mut self) {
        let now = self.state.now;
        if self.engine.next_timeout().is_some_and(|due| due <= now) {
            self.engine.handle_timeout(now, &mut self.state.out);
            self.perform();
        }
        while let Some(lingering) = self.state.lingering.expired(now) {
            self.driver.close(lingering.socket);
        }
        while let Some(client) = self.state.leaving_clients.expired(now) {
            self.close_client(&client);
        }
        self.run_quic_timers();
        self.look_at_lanes();
        if self.state.accept_again.take_if(|due| *due <= now).is_some() {
            self.driver.rearm_listeners();
        }
    }

    fn report_room(&mut self) {
        for index in 0..self.links.len() {
            let link = &mut self.links[index];
            if let Some(slots) = link.room() {
                let to = link.peer;
                self.tell(Input::Room { to, slots });
            }
        }
    }

    /// Lets other shards know what this turn put into their rings: one wake each, if they sleep.
    fn wake_peers(&mut self) {
        for link in &mut self.links {
            if link.must_wake() {
                self.driver.wake_peer(link.peer_id);
            }
        }
    }

    /// Gives the engine an input and does what follows.
    fn tell(&mut self, input: Input) {
        self.engine
            .handle_input(input, self.state.now, &mut self.state.out);
        self.perform();
    }

    /// Has the connection served in the next turn.
    fn queue(&mut self, connection: ConnectionKey) {
        if let Some(io) = self.state.connections.get_mut(connection)
            && !io.queued
        {
            io.queued = true;
            self.state.ready.push(connection);
        }
    }
}
