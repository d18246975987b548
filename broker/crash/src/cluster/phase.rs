//! One phase of a cluster round: load on all nodes, one fault and an audit.

use std::fmt::Write as _;
use std::time::Duration;

use wire_message::Qos;

use super::Cluster;
use super::clean_traffic::{CleanTraffic, DELIVERED_WITHIN};
use super::fault::{Fault, Kind};
use super::workload::{WILL_RUN, create_clients};
use crate::audit::{audit, format_violations, has_seen_all, latencies, missing};
use crate::client_set::{ClientSet, QUIET};
use crate::history::Event;
use crate::log::Log;
use crate::retained_probe::RetainedProbe;
use crate::rng::Rng;
use crate::role::{Departure, Mode, Progress, Role};
use crate::timing;

/// Interval between two messages of a publisher.
const INTERVAL: Duration = Duration::from_millis(20);

/// Maximum backlog that a stalled publisher catches up on.
const BACKLOG_MAX: u64 = 20;

/// Time allowed for clients to connect and subscribe.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed for in-flight publishes to complete, and for nodes to reconnect.
const RECOVER_TIMEOUT: Duration = Duration::from_mins(1);

/// Upper bound on the drain, which continues while messages arrive.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(2);

/// Idle time after which a missing message counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(12);

/// Time for retained messages to converge without anti-entropy, which runs every 30 s.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum delay of CONNACK, acknowledgements and deliveries from a fault on another node. A
/// failover takes 3 s; the rest allows for a loaded machine.
pub(super) const STALL_MAX: Duration = Duration::from_secs(9);

pub(super) struct Phase<'a> {
    cluster: &'a mut Cluster,
    /// The prefix of client ids and topics.
    name: String,
    fault: Fault,
    /// Whether the balancer had finished when the phase began.
    is_balanced: bool,
    pub(super) client_set: ClientSet,
    probes: usize,
    /// Time from the drain until retained messages converged.
    converged_after: Duration,
}

impl<'a> Phase<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, number: usize, kind: Kind, seed: u64) -> Self {
        let (mut rng, mut log) = (Rng::new(seed), Log::new(seed));
        let is_balanced = cluster.nodes.iter().all(super::Node::is_balanced);
        if !is_balanced {
            log.record(Event::Failover);
        }
        let (name, nodes) = (format!("act{number}"), cluster.nodes.len());
        let fault = Fault::choose(kind, nodes, &mut rng);
        log.history.is_shared_exactly_once = true;
        log.history.may_lose_majority = fault.leaves_a_minority();
        let clients = create_clients(&name, nodes, &mut rng, &mut log);
        let client_set = ClientSet {
            consumers: None,
            log,
            clients,
            rng: rng.fork(),
            addresses: cluster.nodes.iter().map(super::Node::address).collect(),
            mode: Mode::Load,
            run_number: 0,
        };
        Self {
            cluster,
            name,
            fault,
            is_balanced,
            client_set,
            probes: 0,
            converged_after: Duration::ZERO,
        }
    }

    /// Runs the phase and returns its summary.
    ///
    /// # Errors
    ///
    /// The violations, or the step that failed.
    pub(super) fn run(&mut self) -> Result<String, String> {
        // A move that meets a silent node pauses all QoS 1 and 2 until the failover. A wipe causes
        // moves before its second fault.
        let may_move = !self.is_balanced || self.fault.kind.loses_data();
        let bound = if may_move {
            STALL_MAX
        } else {
            DELIVERED_WITHIN
        };
        let qos0 = self.start_clean_traffic(&[Qos::AtMostOnce], DELIVERED_WITHIN);
        let qos1 = self.start_clean_traffic(&[Qos::AtLeastOnce, Qos::ExactlyOnce], bound);
        self.set_up()?;
        self.load(Duration::from_millis(500))?;
        self.inject(self.fault)?;
        if self.fault.kind.loses_data() {
            self.recover()?;
            let (node, other) = (self.fault.other, self.fault.node);
            self.inject(Fault {
                node,
                other,
                ..self.fault
            })?;
        }
        for (device, role) in &mut self.client_set.clients {
            if matches!(role, Role::WillClient(_)) {
                device.close(&mut self.client_set.log);
            }
        }
        self.recover()?;
        self.drain()?;
        self.probe_retained()?;
        let summary = self.audit_history()?;
        let (qos0, qos1) = (qos0.finish()?, qos1.finish()?);
        Ok(format!(
            "clean sessions: QoS 0 within {qos0:.1?}, others {qos1:.1?} of {bound:?}; {summary}"
        ))
    }

    /// Starts clean clients on the nodes that the fault does not affect.
    fn start_clean_traffic(&self, levels: &'static [Qos], bound: Duration) -> CleanTraffic {
        let nodes = (0..self.cluster.nodes.len()).filter(|it| self.fault.is_unaffected(*it));
        let addresses = nodes.map(|it| self.cluster.nodes[it].address()).collect();
        let topic = format!("{}/clean/{:?}", self.name, levels[0]);
        CleanTraffic::start(topic, addresses, levels, bound)
    }

    /// Drives the clients until `condition` holds or `limit` passes. Returns whether it held.
    fn run_until(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&mut ClientSet) -> bool,
    ) -> Result<bool, String> {
        let (nodes, mut ended) = (&mut self.cluster.nodes, None);
        let held = self.client_set.until(limit, |client_set| {
            ended = nodes.iter_mut().position(super::Node::has_ended);
            ended.is_some() || condition(client_set)
        });
        ended.map_or(Ok(held), |node| Err(format!("node {node} ended by itself")))
    }

    /// Waits until all clients have their permanent subscriptions, and then their wills.
    fn set_up(&mut self) -> Result<(), String> {
        for run_number in [0, WILL_RUN] {
            self.client_set.run_number = run_number;
            let settled = self.run_until(SETUP_TIMEOUT, |client_set| {
                client_set.clients.iter().all(|(device, role)| match role {
                    Role::Subscriber(subscriber) => subscriber.settled,
                    Role::Pod(_) | Role::Publisher(_) => device.is_connected(),
                    Role::WillClient(client) => {
                        run_number != WILL_RUN
                            || client.progress == Progress::Over
                            || client.departure == Departure::Killed && device.is_connected()
                    }
                })
            })?;
            if !settled {
                return Err("clients can't connect and subscribe".to_owned());
            }
        }
        // No client with a will disconnects normally from here on.
        self.client_set.record_due_wills();
        Ok(())
    }

    /// Publishes at a fixed rate for `time`.
    fn load(&mut self, time: Duration) -> Result<(), String> {
        self.client_set.mode = Mode::Load;
        let mut next = self.client_set.log.now();
        let result = self.run_until(time, |client_set| {
            while next < client_set.log.now() {
                next += INTERVAL;
                for (_, role) in &mut client_set.clients {
                    if let Role::Publisher(publisher) = role {
                        publisher.left = (publisher.left + 1).min(BACKLOG_MAX);
                    }
                }
            }
            false
        });
        result.map(|_| ())
    }

    /// Publishes a burst, so that the kill hits in-flight messages.
    fn burst(&mut self) -> Result<(), String> {
        self.client_set.mode = Mode::Load;
        for (_, role) in &mut self.client_set.clients {
            if let Role::Publisher(publisher) = role {
                publisher.left = BACKLOG_MAX;
            }
        }
        let time = Duration::from_micros(self.client_set.rng.within(500, 3_000));
        self.run_until(time, |_| false).map(|_| ())
    }

    /// Injects a fault under load, heals it, and completes all publishes.
    fn inject(&mut self, fault: Fault) -> Result<(), String> {
        if fault.kind == Kind::Damage {
            self.cluster.nodes[fault.node].flush()?;
        }
        self.burst()?;
        self.client_set.log.record(Event::Failover);
        fault.begin(&mut self.cluster.nodes, &self.cluster.network)?;
        let redirects = fault.kind == Kind::KillAndRedirect || fault.kind.loses_data();
        if redirects {
            self.client_set.addresses[fault.node] = self.cluster.nodes[fault.other].address();
        }
        self.load(fault.duration)?;
        if redirects {
            // The other two nodes must serve all publishers.
            self.finish()?;
        }
        let deadline = self.client_set.log.now() + SETUP_TIMEOUT;
        while !self.cluster.nodes[fault.node].has_previous_exited() {
            if self.client_set.log.now() > deadline {
                return Err("a node keeps running after a signal".to_owned());
            }
            self.load(5 * INTERVAL)?;
        }
        let cluster = &mut *self.cluster;
        fault.end(&mut cluster.nodes, &cluster.network, &mut cluster.other)?;
        self.client_set.addresses[fault.node] = cluster.nodes[fault.node].address();
        self.load(Duration::from_secs(1))?;
        let deadline = self.client_set.log.now() + SETUP_TIMEOUT;
        while self.cluster.nodes[fault.node].has_undetected_damage() {
            if self.client_set.log.now() > deadline {
                return Err("a node does not notice its damage".to_owned());
            }
            self.load(5 * INTERVAL)?;
        }
        self.finish()
    }

    /// Waits for in-flight publishes to complete.
    fn finish(&mut self) -> Result<(), String> {
        self.client_set.mode = Mode::Finish;
        if self.run_until(RECOVER_TIMEOUT, |client_set| client_set.inflight() == 0)? {
            return Ok(());
        }
        let left = self.client_set.inflight();
        Err(format!("{left} messages are never acknowledged"))
    }

    /// Waits until all replicas are in sync again.
    fn recover(&mut self) -> Result<(), String> {
        let end = self.client_set.log.now() + RECOVER_TIMEOUT;
        while !self.cluster.is_replicated() {
            if self.client_set.log.now() > end {
                return Err("the replicas do not catch up".to_owned());
            }
            self.run_until(Duration::from_millis(200), |_| false)?;
        }
        Ok(())
    }

    /// Connects all subscribers and drains their queues.
    fn drain(&mut self) -> Result<(), String> {
        self.client_set.mode = Mode::Drain;
        let drained = self.run_until(DRAIN_TIMEOUT, |client_set| {
            let quiet = client_set.log.idle_time();
            quiet > timing::timeout(LOST_AFTER)
                || quiet > QUIET && missing(&client_set.log.history).is_empty()
        });
        drained?
            .then_some(())
            .ok_or_else(|| "connections keep ending, or messages keep arriving".to_owned())
    }

    /// Probes the retained messages on each node until they converge.
    fn probe_retained(&mut self) -> Result<(), String> {
        let begin = self.client_set.log.now();
        let end = begin + timing::timeout(CONVERGE_TIMEOUT);
        loop {
            self.converged_after = self.client_set.log.now().saturating_sub(begin);
            self.probes += 1;
            let filter = format!("{}/r/#", self.name);
            let probe = RetainedProbe::begin(self.probes, &filter, &mut self.client_set);
            if !self.run_until(SETUP_TIMEOUT, |client_set| probe.is_over(client_set))? {
                return Err("a new client can't connect or subscribe".to_owned());
            }
            let (history, mut clients) = (
                &self.client_set.log.history,
                probe.clients(&self.client_set).into_iter(),
            );
            if clients.all(|client| has_seen_all(history, client))
                || self.client_set.log.now() > end
            {
                probe.end(&mut self.client_set);
                return Ok(());
            }
            probe.abandon(&mut self.client_set);
        }
    }

    /// Audits the history and checks the latency bounds.
    fn audit_history(&self) -> Result<String, String> {
        let history = &self.client_set.log.history;
        let violations = audit(history);
        let latencies = latencies(
            history,
            |node| self.fault.is_unaffected(node),
            |from, to| self.fault.is_unaffected(from) && self.fault.is_unaffected(to),
        );
        let events = history.events.iter();
        let count = |of: fn(&Event) -> bool| events.clone().filter(|(_, event)| of(event)).count();
        let summary = format!(
            "connected within {:.1} s, {} messages acknowledged within {:.1} s, {} delivered within \
             {:.1} s; retained converged after {:.0} s; {:.0} s",
            latencies.connected.as_secs_f64(),
            count(|event| matches!(event, Event::Acknowledged(_))),
            latencies.acknowledged.as_secs_f64(),
            count(|event| matches!(event, Event::Delivered(..))),
            latencies.delivered.as_secs_f64(),
            self.converged_after.as_secs_f64(),
            self.client_set.log.now().as_secs_f64()
        );
        let mut failures = String::new();
        if !violations.is_empty() {
            failures += &format_violations(history, &violations);
        }
        if latencies
            .acknowledged
            .max(latencies.connected)
            .max(latencies.delivered)
            > timing::timeout(STALL_MAX)
        {
            // Writing to a String cannot fail.
            let _ = writeln!(failures, "clients of other nodes were stalled: {summary}");
            if let Some((client, message)) = latencies.slowest {
                failures += &history.describe_message(Some(message), Some(client));
            }
        }
        if failures.is_empty() {
            Ok(summary)
        } else {
            Err(failures)
        }
    }

    /// Directs the fault at a given node, instead of a random one.
    pub(super) const fn aim_at(&mut self, node: usize) {
        self.fault.node = node;
        self.fault.other = (node + 1) % self.cluster.nodes.len();
    }

    /// The fault of this phase.
    pub(super) const fn fault(&self) -> Fault {
        self.fault
    }
}
