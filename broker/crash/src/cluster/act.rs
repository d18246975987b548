//! One phase of a cluster round: load on all nodes, one fault and an audit.

use std::fmt::Write as _;
use std::time::Duration;

use super::Cluster;
use super::cast::{WILL_STAGE, cast};
use super::trouble::{Fault, Kind};
use crate::audit::{ViolationKind, audit, delays, has_seen_all, missing, tell};
use crate::chance::Rng;
use crate::history::Event;
use crate::log::Log;
use crate::look::RetainedProbe;
use crate::part::{Departure, Mode, Progress, Role};
use crate::stage::{ClientSet, QUIET};

/// Interval between two messages of a publisher.
const INTERVAL: Duration = Duration::from_millis(20);

/// Maximum backlog that a stalled publisher catches up on.
const BEHIND_MAX: u64 = 20;

/// Time allowed for clients to connect and subscribe.
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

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
    pub(super) stage: ClientSet,
    probes: usize,
    /// Time from the drain until retained messages converged.
    converged_after: Duration,
}

impl<'a> Phase<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, number: usize, kind: Kind, seed: u64) -> Self {
        let (mut rng, mut log) = (Rng::new(seed), Log::new(seed));
        let is_balanced = cluster.nodes.iter().all(super::Node::is_balanced);
        if !is_balanced {
            log.note(Event::Failover);
        }
        let (name, nodes) = (format!("act{number}"), cluster.nodes.len());
        let fault = Fault::choose(kind, nodes, &mut rng);
        log.history.are_groups_exact = true;
        let clients = cast(&name, nodes, is_balanced, &mut rng, &mut log);
        let stage = ClientSet {
            log,
            clients,
            rng: rng.fork(),
            addresses: cluster.nodes.iter().map(super::Node::address).collect(),
            mode: Mode::Load,
            life: 0,
        };
        Self {
            cluster,
            name,
            fault,
            stage,
            probes: 0,
            converged_after: Duration::ZERO,
        }
    }

    /// Runs the phase and returns its summary.
    ///
    /// # Errors
    ///
    /// The violations, or the step that failed.
    pub(super) fn play(&mut self) -> Result<String, String> {
        self.settle()?;
        self.load(Duration::from_millis(500))?;
        self.inject(self.fault)?;
        if self.fault.kind == Kind::Wipe {
            self.recover()?;
            let (node, other) = (self.fault.other, self.fault.node);
            self.inject(Fault {
                node,
                other,
                ..self.fault
            })?;
        }
        for (device, role) in &mut self.stage.clients {
            if matches!(role, Role::WillClient(_)) {
                device.close(&mut self.stage.log);
            }
        }
        self.recover()?;
        self.drain()?;
        self.look()?;
        self.judge()
    }

    /// Drives the clients until `condition` holds or `limit` passes. Returns whether it held.
    fn run_until(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&mut ClientSet) -> bool,
    ) -> Result<bool, String> {
        let (nodes, mut ended) = (&mut self.cluster.nodes, None);
        let held = self.stage.until(limit, |stage| {
            ended = nodes.iter_mut().position(super::Node::has_ended);
            ended.is_some() || condition(stage)
        });
        ended.map_or(Ok(held), |node| Err(format!("node {node} ended by itself")))
    }

    /// Waits until all clients have their permanent subscriptions, and then their wills.
    fn settle(&mut self) -> Result<(), String> {
        for life in [0, WILL_STAGE] {
            self.stage.life = life;
            let settled = self.run_until(SETUP_TIMEOUT, |stage| {
                stage.clients.iter().all(|(device, role)| match role {
                    Role::Subscriber(subscriber) => subscriber.settled,
                    Role::Publisher(_) => device.is_connected(),
                    Role::WillClient(client) => {
                        life != WILL_STAGE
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
        self.stage.record_due_wills();
        Ok(())
    }

    /// Publishes at a fixed rate for `time`.
    fn load(&mut self, time: Duration) -> Result<(), String> {
        self.stage.mode = Mode::Load;
        let mut next = self.stage.log.now();
        let fed = self.run_until(time, |stage| {
            while next < stage.log.now() {
                next += INTERVAL;
                for (_, role) in &mut stage.clients {
                    if let Role::Publisher(publisher) = role {
                        publisher.left = (publisher.left + 1).min(BEHIND_MAX);
                    }
                }
            }
            false
        });
        fed.map(|_| ())
    }

    /// Publishes a burst, so that the kill hits in-flight messages.
    fn burst(&mut self) -> Result<(), String> {
        self.stage.mode = Mode::Load;
        for (_, role) in &mut self.stage.clients {
            if let Role::Publisher(publisher) = role {
                publisher.left = BEHIND_MAX;
            }
        }
        let time = Duration::from_micros(self.stage.rng.within(500, 3_000));
        self.run_until(time, |_| false).map(|_| ())
    }

    /// Injects a fault under load, heals it, and completes all publishes.
    fn inject(&mut self, fault: Fault) -> Result<(), String> {
        self.burst()?;
        self.stage.log.note(Event::Failover);
        fault.begin(&mut self.cluster.nodes, &self.cluster.network)?;
        let redirects = matches!(fault.kind, Kind::Scatter | Kind::Wipe);
        if redirects {
            self.stage.addresses[fault.node] = self.cluster.nodes[fault.other].address();
        }
        self.load(fault.lasts)?;
        if redirects {
            // The other two nodes must serve all publishers.
            self.finish()?;
        }
        let deadline = self.stage.log.now() + SETUP_TIMEOUT;
        while !self.cluster.nodes[fault.node].has_left() {
            if self.stage.log.now() > deadline {
                return Err("a node goes on after a signal".to_owned());
            }
            self.load(5 * INTERVAL)?;
        }
        let cluster = &mut *self.cluster;
        fault.end(&mut cluster.nodes, &cluster.network, &mut cluster.other)?;
        self.stage.addresses[fault.node] = cluster.nodes[fault.node].address();
        self.load(Duration::from_secs(1))?;
        self.finish()
    }

    /// Waits for in-flight publishes to complete.
    fn finish(&mut self) -> Result<(), String> {
        self.stage.mode = Mode::Finish;
        if self.run_until(RECOVER_TIMEOUT, |stage| stage.unfinished() == 0)? {
            return Ok(());
        }
        let left = self.stage.unfinished();
        Err(format!("{left} messages are never acknowledged"))
    }

    /// Waits until all replicas are in sync again.
    fn recover(&mut self) -> Result<(), String> {
        let end = self.stage.log.now() + RECOVER_TIMEOUT;
        while !self.cluster.is_replicated() {
            if self.stage.log.now() > end {
                return Err("the replicas do not catch up".to_owned());
            }
            self.run_until(Duration::from_millis(200), |_| false)?;
        }
        Ok(())
    }

    /// Connects all subscribers and drains their queues.
    fn drain(&mut self) -> Result<(), String> {
        self.stage.mode = Mode::Drain;
        let drained = self.run_until(DRAIN_TIMEOUT, |stage| {
            let quiet = stage.log.quiet();
            quiet > LOST_AFTER || quiet > QUIET && missing(&stage.log.history).is_empty()
        });
        drained?
            .then_some(())
            .ok_or_else(|| "connections keep ending, or messages keep arriving".to_owned())
    }

    /// Probes the retained messages on each node until they converge.
    fn look(&mut self) -> Result<(), String> {
        let begin = self.stage.log.now();
        let end = begin + CONVERGE_TIMEOUT;
        loop {
            self.converged_after = self.stage.log.now().saturating_sub(begin);
            self.probes += 1;
            let filter = format!("{}/r/#", self.name);
            let look = RetainedProbe::begin(self.probes, &filter, &mut self.stage);
            if !self.run_until(SETUP_TIMEOUT, |stage| look.is_over(stage))? {
                return Err("a new client can't connect or subscribe".to_owned());
            }
            let (history, mut clients) = (
                &self.stage.log.history,
                look.clients(&self.stage).into_iter(),
            );
            if clients.all(|client| has_seen_all(history, client)) || self.stage.log.now() > end {
                look.end(&mut self.stage);
                return Ok(());
            }
            look.leave(&mut self.stage);
        }
    }

    /// Audits the history and checks the latency bounds.
    fn judge(&self) -> Result<String, String> {
        let history = &self.stage.log.history;
        let mut violations = audit(history);
        if self.fault.leaves_a_minority() {
            // The publisher sends the message again on its next connection.
            let refusal = ViolationKind::Rule("disconnected: QuotaExceeded".to_owned());
            violations.retain(|violation| violation.wrong != refusal);
        }
        let delays = delays(
            history,
            |node| self.fault.is_unaffected(node),
            |from, to| self.fault.is_unaffected(from) && self.fault.is_unaffected(to),
        );
        let events = history.events.iter();
        let count = |of: fn(&Event) -> bool| events.clone().filter(|(_, event)| of(event)).count();
        let summary = format!(
            "connected within {:.1} s, {} messages acknowledged within {:.1} s, {} delivered within \
             {:.1} s; retained alike after {:.0} s; {:.0} s",
            delays.connected.as_secs_f64(),
            count(|event| matches!(event, Event::Taken(_))),
            delays.acknowledged.as_secs_f64(),
            count(|event| matches!(event, Event::Delivered(..))),
            delays.delivered.as_secs_f64(),
            self.converged_after.as_secs_f64(),
            self.stage.log.now().as_secs_f64()
        );
        let mut wrong = String::new();
        if !violations.is_empty() {
            wrong += &tell(history, &violations);
        }
        if delays
            .acknowledged
            .max(delays.connected)
            .max(delays.delivered)
            > STALL_MAX
        {
            // Writing to a String cannot fail.
            let _ = writeln!(wrong, "clients of other nodes were held: {summary}");
            if let Some((client, message)) = delays.slowest {
                wrong += &history.life(Some(message), Some(client));
            }
        }
        if wrong.is_empty() {
            Ok(summary)
        } else {
            Err(wrong)
        }
    }

    /// The fault of this phase.
    pub(super) const fn fault(&self) -> Fault {
        self.fault
    }
}
