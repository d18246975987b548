//! Simulates client pools, a broker and the network in virtual time.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use loadgen_plan::{Audience, Options, Plan, RunId, Until, Worker, scenario};
use loadgen_report::{Checks, Tally};
use loadgen_work::{
    Action, ClientNumber, ClientPool, Input, Lanes, Out, Progress, Totals, Uncertain,
};
use wire_message::Instant;

use crate::broker::Broker;
use crate::lanes::{merge_lanes, split_lanes};

/// Bytes that a client reads at once.
const READ_MAX: usize = 2048;

/// Step limit, to detect endless loops.
const STEPS_MAX: u64 = 5_000_000;

pub(crate) struct World {
    pub(crate) broker: Broker,
    pub(crate) pools: Vec<ClientPool>,
    pub(crate) now: Instant,
    plan: Arc<Plan>,
    audience: Arc<Audience>,
    /// Bytes on their way to the broker, and to clients.
    to_broker: VecDeque<(Instant, ClientNumber, Vec<u8>)>,
    to_clients: VecDeque<(Instant, ClientNumber, Vec<u8>)>,
    open: BTreeSet<ClientNumber>,
    paused: BTreeMap<ClientNumber, Vec<u8>>,
    /// The lanes of clients in multi-stream mode.
    lanes: BTreeMap<ClientNumber, Lanes>,
    /// One-way network delay.
    pub(crate) latency: Duration,
    /// Start and end of a broker stall.
    pub(crate) freeze: Option<(Instant, Instant)>,
    /// Size of the first fragment of each read.
    pub(crate) cut: usize,
    /// Totals of the run; `by_stage` attributes latencies by due time.
    pub(crate) tally: Tally,
    pub(crate) by_stage: BTreeMap<String, Tally>,
    pub(crate) stalls: u64,
    /// Duration of each stage.
    pub(crate) took: BTreeMap<String, Duration>,
    /// Each stage's deliveries.
    pub(crate) delivered: BTreeMap<String, u64>,
    /// Number of pings by arrival time.
    pub(crate) pings: BTreeMap<Instant, u64>,
    steps: u64,
}

/// Options for a short run.
pub(crate) fn options() -> Options {
    Options {
        warm_up: Duration::from_millis(200),
        duration: Duration::from_secs(1),
        ..Options::default()
    }
}

impl World {
    pub(crate) fn new(plan: Plan, workers: u16) -> Self {
        let run = RunId(0xabcd);
        let audience = Arc::new(Audience::new(&plan, run).expect("valid plan"));
        let plan = Arc::new(plan);
        let pool = |index| {
            let worker = Worker {
                index,
                count: workers,
            };
            ClientPool::new(Arc::clone(&plan), Arc::clone(&audience), worker, run)
        };
        Self {
            broker: Broker::new(),
            pools: (0..workers).map(pool).collect(),
            now: Instant::from_secs(1000),
            plan: Arc::clone(&plan),
            audience,
            to_broker: VecDeque::new(),
            to_clients: VecDeque::new(),
            open: BTreeSet::new(),
            paused: BTreeMap::new(),
            lanes: BTreeMap::new(),
            latency: Duration::from_micros(50),
            freeze: None,
            cut: usize::MAX,
            tally: Tally::default(),
            by_stage: BTreeMap::new(),
            stalls: 0,
            took: BTreeMap::new(),
            delivered: BTreeMap::new(),
            pings: BTreeMap::new(),
            steps: 0,
        }
    }

    /// A world with the `p2p` scenario.
    pub(crate) fn pairs(options: &Options, pairs: u32, workers: u16) -> Self {
        Self::new(scenario::p2p(options, pairs).expect("valid plan"), workers)
    }

    /// Runs all stages and returns the checks.
    pub(crate) fn run(&mut self) -> Checks {
        for at in 0..self.plan.stages.len() {
            self.run_stage(at);
        }
        self.checks()
    }

    pub(crate) fn checks(&self) -> Checks {
        let mut uncertain = Uncertain::default();
        for pool in &self.pools {
            uncertain.merge(&pool.uncertain());
        }
        let mut totals = Totals::default();
        for pool in &self.pools {
            totals.merge(&pool.totals(&uncertain, self.now));
        }
        totals.evaluate(&self.plan, &self.audience, &uncertain)
    }

    pub(crate) fn run_stage(&mut self, at: usize) {
        let begun = self.now;
        for worker in 0..self.pools.len() {
            self.input(worker, Input::Begin(at));
        }
        let stage = self.plan.stages[at].clone();
        let end = match stage.until {
            Until::Elapsed(time) => begun + time,
            Until::Sent { at_most } | Until::Settled { at_most } => begun + at_most,
        };
        while self.now < end {
            let progress = self.progress();
            let done = match stage.until {
                Until::Elapsed(_) => false,
                Until::Sent { .. } => progress.is_sent(),
                Until::Settled { .. } => progress.is_settled(),
            };
            if done {
                break;
            }
            self.step(end);
        }
        let before = self.tally.messages.delivered;
        for pool in &mut self.pools {
            let sample = pool.sample();
            let own = u16::try_from(at).expect("a plan has few stages");
            for (due, tally) in [(own, sample.tally)].into_iter().chain(sample.late) {
                self.tally.add(&tally);
                let name = self.plan.stages[usize::from(due)].name.clone();
                self.by_stage.entry(name).or_default().add(&tally);
            }
            self.stalls += sample.stalls;
        }
        self.took.insert(stage.name.clone(), self.now.since(begun));
        let delivered = self.tally.messages.delivered - before;
        self.delivered.insert(stage.name, delivered);
    }

    /// Advances the time without starting a stage.
    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step(end);
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        let mut sum = Progress::default();
        for pool in &self.pools {
            sum.add(pool.progress());
        }
        sum
    }

    /// Advances to the next event or to `end`, and processes it.
    fn step(&mut self, end: Instant) {
        self.steps += 1;
        assert!(self.steps < STEPS_MAX, "the run does not end");
        let thaw = self
            .freeze
            .filter(|(from, until)| (*from..*until).contains(&self.now));
        let to_broker = self.to_broker.front().map(|(at, ..)| match thaw {
            Some((_, until)) => (*at).max(until),
            None => *at,
        });
        let to_clients = self.to_clients.front().map(|(at, ..)| *at);
        let timeouts = self.pools.iter().filter_map(ClientPool::next_timeout).min();
        let freeze = self
            .freeze
            .map(|(from, _)| from)
            .filter(|from| *from > self.now);
        let next = [to_broker, to_clients, timeouts, freeze]
            .into_iter()
            .flatten()
            .min();
        self.now = next.unwrap_or(end).clamp(self.now, end);
        let frozen = self
            .freeze
            .is_some_and(|(from, until)| (from..until).contains(&self.now));
        while !frozen
            && self
                .to_broker
                .front()
                .is_some_and(|(at, ..)| *at <= self.now)
        {
            let (_, client, bytes) = self.to_broker.pop_front().expect("it was there");
            let before = self.broker.pings;
            self.broker.receive(client, &bytes);
            if self.broker.pings > before {
                *self.pings.entry(self.now).or_default() += 1;
            }
        }
        self.collect();
        while self
            .to_clients
            .front()
            .is_some_and(|(at, ..)| *at <= self.now)
        {
            let (_, client, mut bytes) = self.to_clients.pop_front().expect("it was there");
            if let Some(lanes) = self.lanes.get_mut(&client) {
                bytes = merge_lanes(lanes, &bytes);
            }
            self.deliver(client, &bytes);
        }
        for worker in 0..self.pools.len() {
            let mut out = Out::default();
            self.pools[worker].handle_timeout(self.now, &mut out);
            self.execute(&out);
        }
    }

    /// Delivers bytes in fragments, and buffers them while the client is paused.
    fn deliver(&mut self, client: ClientNumber, bytes: &[u8]) {
        let mut rest = bytes;
        let mut size = self.cut.min(READ_MAX);
        while !rest.is_empty() && self.open.contains(&client) {
            if let Some(waiting) = self.paused.get_mut(&client) {
                waiting.extend_from_slice(rest);
                return;
            }
            let (piece, tail) = rest.split_at(size.min(rest.len()));
            self.input(self.worker(client), Input::Bytes(client, piece));
            rest = tail;
            size = READ_MAX;
        }
    }

    /// Sends the broker's output, coalescing the packets for each client as TCP does.
    fn collect(&mut self) {
        let mut coalesced = BTreeMap::<ClientNumber, Vec<u8>>::new();
        for (client, bytes) in self.broker.out.drain(..) {
            coalesced.entry(client).or_default().extend(bytes);
        }
        let at = self.now + self.latency;
        for (client, bytes) in coalesced {
            self.to_clients.push_back((at, client, bytes));
        }
    }

    fn worker(&self, client: ClientNumber) -> usize {
        let (_, index) = self
            .plan
            .find_client(client.0)
            .expect("a client of the plan");
        let count = u16::try_from(self.pools.len()).expect("few pools");
        Worker { index: 0, count }.of(index).into()
    }

    pub(crate) fn input(&mut self, worker: usize, input: Input<'_>) {
        let mut out = Out::default();
        self.pools[worker].handle_input(input, self.now, &mut out);
        self.execute(&out);
    }

    fn execute(&mut self, out: &Out) {
        let mut bytes = out.bytes.as_slice();
        for action in &out.actions {
            match *action {
                Action::Connect { client, .. } => {
                    assert!(self.open.insert(client), "a client has one transport");
                    self.broker.open(client);
                    if let Some(lanes) = Lanes::new(&self.plan.target.transport) {
                        self.lanes.insert(client, lanes);
                    }
                    self.input(self.worker(client), Input::Connected(client));
                }
                Action::Send {
                    client,
                    bytes: count,
                } => {
                    let (now, rest) = bytes.split_at(count);
                    bytes = rest;
                    assert!(self.open.contains(&client), "the sender is connected");
                    if let Some(lanes) = self.lanes.get_mut(&client) {
                        for (delay, bytes) in split_lanes(lanes, now) {
                            let at = self.now + self.latency * delay;
                            let place = self.to_broker.partition_point(|(it, ..)| *it <= at);
                            self.to_broker.insert(place, (at, client, bytes));
                        }
                    } else {
                        let at = self.now + self.latency;
                        self.to_broker.push_back((at, client, now.to_vec()));
                    }
                    self.input(self.worker(client), Input::Writable { client, left: 0 });
                }
                Action::Close { client, abrupt } => self.close(client, abrupt),
                // Address changes are invisible above the transport.
                Action::Move(_) => {}
                Action::Pause(client) => {
                    assert_eq!(self.paused.insert(client, Vec::new()), None);
                }
                Action::Resume(client) => {
                    let waiting = self.paused.remove(&client).expect("it was paused");
                    self.deliver(client, &waiting);
                }
                Action::Credits { worker, credit } => {
                    self.input(worker.into(), Input::Credits(&[credit]));
                }
            }
        }
        assert!(bytes.is_empty(), "send actions cover all bytes");
    }

    fn close(&mut self, client: ClientNumber, abrupt: bool) {
        // A graceful close flushes the queued bytes.
        let to_broker = core::mem::take(&mut self.to_broker);
        for (at, owner, bytes) in to_broker {
            if owner != client {
                self.to_broker.push_back((at, owner, bytes));
            } else if !abrupt {
                self.broker.receive(client, &bytes);
            }
        }
        self.drop_transport(client);
    }

    /// Closes the transport on both sides.
    pub(crate) fn drop_transport(&mut self, client: ClientNumber) {
        if self.open.remove(&client) {
            self.broker.close(client);
            self.paused.remove(&client);
            self.to_clients.retain(|(_, owner, _)| *owner != client);
            self.broker.out.retain(|(owner, _)| *owner != client);
            self.input(self.worker(client), Input::Closed(client));
        }
    }
}
