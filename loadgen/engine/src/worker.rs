//! The worker's event loop, which moves bytes between sockets and the client pool.

mod datagrams;
mod events;
mod layered;
mod mail;
mod perform;
mod serve;
mod wakeup_latency;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use loadgen_plan::{Plan, Until, Worker as WorkerId};
use loadgen_report::{Histogram, histogram};
use loadgen_work::{Action, ClientNumber, ClientPool, Credit, Input, Out};
use shard_uring::{Driver, Event, SocketKey};
use wire_message::Instant;

use crate::clock;
use crate::error_counts::ErrorCounts;
use crate::limits::{READ_BYTES, SLEEP_MAX};
use crate::mailbox::{Mailbox, MailboxSender};
use crate::message::{Command, Notice};
use crate::sockets::Sockets;
use crate::transport::Transport;
pub(crate) use datagrams::Datagrams;
use wakeup_latency::WakeupLatency;

/// Everything that a worker's thread owns.
pub(crate) struct Worker {
    pub(crate) id: WorkerId,
    pub(crate) plan: Arc<Plan>,
    pub(crate) pool: ClientPool,
    pub(crate) driver: Driver,
    pub(crate) mailbox: Mailbox,
    /// Workers of this process, and the number of the first of them.
    pub(crate) peers: Vec<MailboxSender>,
    pub(crate) first_peer: u16,
    pub(crate) notices: Sender<(u16, Notice)>,
    pub(crate) state: State,
}

/// Mutable state of the event loop.
pub(crate) struct State {
    sockets: Sockets,
    transport: Transport,
    /// `None` if MQTT goes through TCP.
    datagrams: Option<Box<Datagrams>>,
    out: Out,
    /// Scratch buffer for the actions being executed.
    performing: Vec<Action>,
    events: Vec<Event>,
    /// Clients to serve in the next turn, each once.
    ready: Vec<ClientNumber>,
    serving: Vec<ClientNumber>,
    /// Immediate connect failures, reported to the pool in the next turn.
    failed_connects: Vec<ClientNumber>,
    /// Closed connections, reported to the pool in the next turn.
    closed: Vec<ClientNumber>,
    /// Deadlines of graceful closes, in order.
    closing: VecDeque<(Instant, ClientNumber, SocketKey)>,
    /// Delivery confirmations for other workers' publishers, indexed by peer.
    credits: Vec<Vec<Credit>>,
    buffer: Box<[u8]>,
    now: Instant,
    /// Scheduled commands, in order. At most a stage start and a sample, because the coordinator
    /// waits for each sample.
    planned: VecDeque<(Instant, Command)>,
    /// The stage for which `Notice::Settled` has yet to be sent.
    unsettled: Option<u16>,
    /// Durations of the event loop iterations.
    turns: Histogram,
    /// The thread's CPU time at the last sample; `waited_ns` is its run queue wait.
    cpu_ns: u64,
    waited_ns: u64,
    errors: ErrorCounts,
    /// Transport connections established, regardless of the MQTT outcome.
    opened: u64,
    wakeup_latency: WakeupLatency,
    is_stopped: bool,
}

impl State {
    pub(crate) fn new(
        clients: u32,
        peers: usize,
        transport: Transport,
        datagrams: Option<Datagrams>,
    ) -> Self {
        Self {
            sockets: Sockets::new(clients),
            transport,
            datagrams: datagrams.map(Box::new),
            out: Out::default(),
            performing: Vec::new(),
            events: Vec::new(),
            ready: Vec::new(),
            serving: Vec::new(),
            failed_connects: Vec::new(),
            closed: Vec::new(),
            closing: VecDeque::new(),
            credits: vec![Vec::new(); peers],
            buffer: vec![0; READ_BYTES].into_boxed_slice(),
            now: Instant::ZERO,
            planned: VecDeque::new(),
            unsettled: None,
            turns: histogram::empty(),
            cpu_ns: 0,
            waited_ns: 0,
            errors: ErrorCounts::default(),
            opened: 0,
            wakeup_latency: WakeupLatency::default(),
            is_stopped: false,
        }
    }
}

impl Worker {
    /// Runs the event loop until stopped, yielding to glommio once per turn.
    pub(crate) async fn run(mut self) {
        self.notify_coordinator(Notice::Ready);
        while !self.state.is_stopped {
            self.turn();
            futures_lite::future::yield_now().await;
            if let Err(error) = self.wait() {
                self.notify_coordinator(Notice::Failed(format!("the I/O driver failed: {error}")));
                return;
            }
        }
    }

    /// One iteration of the event loop.
    fn turn(&mut self) {
        let began = clock::now();
        self.state.now = began;
        self.take_events();
        self.take_datagrams();
        self.take_mail();
        self.run_planned();
        self.run_timers();
        self.read_ready();
        self.run_pool();
        self.send_credits();
        self.send_datagrams();
        self.driver.flush();
        self.notify_settled();
        self.state.now = clock::now();
        let length = self.state.now.since(began).as_nanos();
        let length = u64::try_from(length).unwrap_or(u64::MAX);
        self.state.turns.saturating_record(length);
    }

    /// Hands the turn's work to the kernel, and sleeps if nothing is left to do.
    fn wait(&mut self) -> std::io::Result<()> {
        let state = &self.state;
        let has_events = state.datagrams.as_ref().is_some_and(|of| of.has_events());
        let is_idle =
            state.ready.is_empty() && state.failed_connects.is_empty() && state.closed.is_empty();
        if !is_idle || has_events {
            return self.driver.submit();
        }
        let sleep_time = self.sleep_time();
        let result = if !sleep_time.is_zero() && self.mailbox.prepare_sleep() {
            let end = self.state.now + sleep_time;
            let result = self.driver.submit_and_wait(Some(sleep_time));
            self.state.wakeup_latency.update(end, clock::now());
            result
        } else {
            self.driver.submit()
        };
        self.mailbox.end_sleep();
        result
    }

    /// Time until the next deadline, minus the estimated wakeup latency.
    fn sleep_time(&self) -> Duration {
        let datagrams = self.state.datagrams.as_ref();
        let dues = [
            self.pool.next_timeout(),
            self.state.planned.front().map(|(at, _)| *at),
            self.state.closing.front().map(|(deadline, ..)| *deadline),
            datagrams.and_then(|of| of.next_timeout()),
        ];
        let next = dues.into_iter().flatten().min();
        let rest = next.map_or(SLEEP_MAX, |due| due.since(self.state.now));
        rest.min(SLEEP_MAX)
            .saturating_sub(self.state.wakeup_latency.estimate())
    }

    /// Runs expired timers, starting with scheduled sends.
    fn run_timers(&mut self) {
        let now = self.state.now;
        if self.pool.next_timeout().is_some_and(|due| due <= now) {
            self.run_pool();
        }
        while let Some((_, client, socket)) = self
            .state
            .closing
            .pop_front_if(|(deadline, ..)| *deadline <= now)
        {
            if self.state.sockets.slot(client).socket == Some(socket) {
                self.finish(client);
            }
        }
    }

    /// Runs the pool's timers and the work it defers until the end of an input batch.
    fn run_pool(&mut self) {
        self.pool
            .handle_timeout(self.state.now, &mut self.state.out);
        self.perform();
    }

    /// Notifies the coordinator, once per stage, that no operation is pending.
    fn notify_settled(&mut self) {
        if let Some(stage) = self.state.unsettled
            && self.pool.progress().is_sent()
        {
            self.state.unsettled = None;
            self.notify_coordinator(Notice::Settled { stage });
        }
    }

    /// Passes an input to the pool and executes the resulting actions.
    fn dispatch(&mut self, input: Input<'_>) {
        self.pool
            .handle_input(input, self.state.now, &mut self.state.out);
        self.perform();
    }

    /// Adds a client to the ready queue.
    fn queue(&mut self, client: ClientNumber) {
        let slot = self.state.sockets.slot(client);
        if !slot.queued {
            slot.queued = true;
            self.state.ready.push(client);
        }
    }

    /// Whether the stage ends when all is done, not after a time.
    fn settles(&self, stage: u16) -> bool {
        let stage = self.plan.stages.get(usize::from(stage));
        stage.is_some_and(|stage| !matches!(stage.until, Until::Elapsed(_)))
    }

    fn notify_coordinator(&self, notice: Notice) {
        // If the coordinator is gone, the process is about to exit.
        _ = self.notices.send((self.id.index, notice));
    }
}
