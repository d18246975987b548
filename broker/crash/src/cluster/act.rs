//! An act: clients on all nodes, something that goes wrong meanwhile, and the audit of what was promised.

use std::fmt::Write as _;
use std::time::Duration;

use super::Cluster;
use super::cast::cast;
use super::trouble::{Kind, Trouble};
use crate::audit::{Violation, Wrong, audit, delays, has_seen_all, missing, tell};
use crate::chance::Chance;
use crate::history::{Event, History};
use crate::log::Log;
use crate::look::Look;
use crate::part::{Mode, Part};
use crate::stage::{QUIET, Stage};

/// Between two messages of a publisher.
const PACE: Duration = Duration::from_millis(20);

/// Messages that a publisher makes up for when it was held.
const BEHIND_MAX: u64 = 20;

/// What clients may need to connect and subscribe.
const SETTLE_WITHIN: Duration = Duration::from_secs(30);

/// Until other nodes know of a subscription that has its SUBACK, if that does not wait for them.
const KNOWN_AFTER: Duration = Duration::from_millis(500);

/// What publishers may need to finish what they began, and nodes to find each other.
const RECOVER_WITHIN: Duration = Duration::from_mins(1);

/// As long as something comes, an act goes on; but not for ever.
const DRAIN_WITHIN: Duration = Duration::from_mins(2);

/// What is missing and does not come for so long is lost.
const LOST_AFTER: Duration = Duration::from_secs(12);

/// Until all nodes retain the same, without the comparison that they make every 30 s.
const ALIKE_WITHIN: Duration = Duration::from_secs(8);

/// How long CONNACK and acknowledgements may be held by what happens to other nodes. The gossip takes a node for dead after 6 s; the
/// rest is for a loaded machine.
pub(super) const HELD_MAX: Duration = Duration::from_secs(9);

/// How long messages may take that have nothing in their way.
const DELIVERED_WITHIN: Duration = Duration::from_secs(2);

/// A port on which no node listens.
const NOBODY: u16 = 1;

pub(super) struct Act<'a> {
    cluster: &'a mut Cluster,
    /// Begins names and topics.
    name: String,
    trouble: Trouble,
    pub(super) stage: Stage,
    looks: usize,
    /// How long it took after the drain until all nodes retained the same.
    alike_after: Duration,
}

impl<'a> Act<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, number: usize, kind: Kind, seed: u64) -> Self {
        let (mut chance, mut log) = (Chance::new(seed), Log::new(seed));
        log.history.known_after = if cluster.waits {
            Duration::ZERO
        } else {
            KNOWN_AFTER
        };
        let (name, nodes) = (format!("act{number}"), cluster.nodes.len());
        let trouble = Trouble::choose(kind, nodes, &mut chance);
        log.history.has_given_up = trouble.is_noticed();
        log.history.are_groups_exact = kind != Kind::Restart && !cluster.is_mixed;
        let clients = cast(&name, nodes, kind != Kind::Wipe, &mut chance, &mut log);
        let stage = Stage {
            log,
            clients,
            chance: chance.fork(),
            addresses: cluster.nodes.iter().map(super::Node::address).collect(),
            mode: Mode::Load,
            life: 0,
        };
        Self {
            cluster,
            name,
            trouble,
            stage,
            looks: 0,
            alike_after: Duration::ZERO,
        }
    }

    /// Plays it.
    ///
    /// # Errors
    ///
    /// What was wrong.
    pub(super) fn play(&mut self) -> Result<String, String> {
        self.settle()?;
        self.load(Duration::from_millis(500))?;
        if self.trouble.kind == Kind::Wipe {
            // What waits on a disk that is lost is lost.
            self.finish()?;
            self.drain()?;
            self.stage.mode = Mode::Load;
        }
        if matches!(self.trouble.kind, Kind::Kill | Kind::Scatter) {
            self.burst()?;
        }
        self.begin()?;
        self.load(self.trouble.lasts)?;
        self.end()?;
        if self.trouble.kind == Kind::Scatter {
            self.recover()?;
            self.send_clients_to(self.trouble.other);
        }
        self.load(Duration::from_secs(1))?;
        self.finish()?;
        self.recover()?;
        self.drain()?;
        self.send_clients_to(self.trouble.node);
        self.look()?;
        self.judge()
    }

    /// Lets clients go on until `condition` holds, at most for `limit`; whether it held.
    fn go_on(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&mut Stage) -> bool,
    ) -> Result<bool, String> {
        let (nodes, mut ended) = (&mut self.cluster.nodes, None);
        let held = self.stage.until(limit, |stage| {
            ended = nodes.iter_mut().position(super::Node::has_ended);
            ended.is_some() || condition(stage)
        });
        ended.map_or(Ok(held), |node| Err(format!("node {node} ended by itself")))
    }

    /// Everybody connects, and subscribes for good.
    fn settle(&mut self) -> Result<(), String> {
        let settled = self.go_on(SETTLE_WITHIN, |stage| {
            stage.clients.iter().all(|(device, part)| match part {
                Part::Subscriber(subscriber) => subscriber.settled,
                Part::Publisher(_) | Part::WillBearer(_) => device.is_connected(),
            })
        })?;
        if !settled {
            return Err("clients can't connect and subscribe".to_owned());
        }
        if !self.cluster.waits {
            self.go_on(KNOWN_AFTER, |_| false)?;
        }
        Ok(())
    }

    /// Publishers publish at their pace.
    fn load(&mut self, time: Duration) -> Result<(), String> {
        let mut next = self.stage.log.now();
        let fed = self.go_on(time, |stage| {
            while next < stage.log.now() {
                next += PACE;
                for (_, part) in &mut stage.clients {
                    if let Part::Publisher(publisher) = part {
                        publisher.left = (publisher.left + 1).min(BEHIND_MAX);
                    }
                }
            }
            false
        });
        fed.map(|_| ())
    }

    /// Publishers publish all that they may, so that an end finds messages half way.
    fn burst(&mut self) -> Result<(), String> {
        for (_, part) in &mut self.stage.clients {
            if let Part::Publisher(publisher) = part {
                publisher.left = BEHIND_MAX;
            }
        }
        let time = Duration::from_micros(self.stage.chance.within(500, 3_000));
        self.go_on(time, |_| false).map(|_| ())
    }

    fn begin(&mut self) -> Result<(), String> {
        let node = self.trouble.node;
        match self.trouble.kind {
            Kind::Kill | Kind::Restart => self.stage.log.note(Event::NodeEnded(node)),
            Kind::Scatter => {
                self.stage.log.note(Event::NodeEnded(node));
                self.stage.addresses[node].set_port(NOBODY);
            }
            Kind::Wipe => {
                self.stage.log.note(Event::NodeEnded(node));
                self.stage.log.note(Event::NodeWiped(node));
            }
            Kind::Cut | Kind::CutOneWay | Kind::Freeze | Kind::Isolate => {}
        }
        let Cluster { nodes, network, .. } = &mut *self.cluster;
        self.trouble.begin(nodes, network)
    }

    fn end(&mut self) -> Result<(), String> {
        let deadline = self.stage.log.now() + SETTLE_WITHIN;
        while !self.cluster.nodes[self.trouble.node].has_left() {
            if self.stage.log.now() > deadline {
                return Err("a node goes on after a signal".to_owned());
            }
            self.load(5 * PACE)?;
        }
        let Cluster {
            nodes,
            network,
            other,
            ..
        } = &mut *self.cluster;
        self.trouble.end(nodes, network, other)?;
        if self.trouble.kind == Kind::Restart {
            // It has taken messages until it ended.
            let node = self.trouble.node;
            self.stage.log.note(Event::NodeEnded(node));
        }
        Ok(())
    }

    /// Clients of the node in trouble connect to this one from here on.
    fn send_clients_to(&mut self, node: usize) {
        self.stage.addresses[self.trouble.node] = self.cluster.nodes[node].address();
    }

    /// Publishers finish what they began.
    fn finish(&mut self) -> Result<(), String> {
        self.stage.mode = Mode::Finish;
        if self.go_on(RECOVER_WITHIN, |stage| stage.unfinished() == 0)? {
            return Ok(());
        }
        let left = self.stage.unfinished();
        Err(format!("{left} messages are never acknowledged"))
    }

    /// Nodes find each other.
    fn recover(&mut self) -> Result<(), String> {
        let end = self.stage.log.now() + RECOVER_WITHIN;
        while !self.cluster.is_whole() {
            if self.stage.log.now() > end {
                return Err("nodes do not find each other".to_owned());
            }
            self.go_on(Duration::from_millis(200), |_| false)?;
        }
        Ok(())
    }

    /// Everybody comes and takes what there is.
    fn drain(&mut self) -> Result<(), String> {
        self.stage.mode = Mode::Drain;
        let drained = self.go_on(DRAIN_WITHIN, |stage| {
            let quiet = stage.log.quiet();
            quiet > LOST_AFTER || quiet > QUIET && missing(&stage.log.history).is_empty()
        });
        drained.map(|_| ())
    }

    /// New clients look at what is retained on each node, again until all nodes retain the same.
    fn look(&mut self) -> Result<(), String> {
        let begin = self.stage.log.now();
        let end = begin + ALIKE_WITHIN;
        loop {
            self.alike_after = self.stage.log.now().saturating_sub(begin);
            self.looks += 1;
            let filter = format!("{}/r/#", self.name);
            let look = Look::begin(self.looks, &filter, &mut self.stage);
            if !self.go_on(SETTLE_WITHIN, |stage| look.is_over(stage))? {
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

    /// What was promised is kept, and nobody was held for long.
    fn judge(&self) -> Result<String, String> {
        let history = &self.stage.log.history;
        let mut violations = audit(history);
        violations.retain(|violation| is_promised(history, violation));
        let delays = delays(
            history,
            |node| self.trouble.spares(node),
            |from, to| self.trouble.lets_through(from, to),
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
            self.alike_after.as_secs_f64(),
            self.stage.log.now().as_secs_f64()
        );
        let mut wrong = String::new();
        if !violations.is_empty() {
            wrong += &tell(history, &violations);
        }
        if delays.acknowledged.max(delays.connected) > HELD_MAX
            || delays.delivered > DELIVERED_WITHIN
        {
            // A String takes everything.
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

    /// What goes wrong in it.
    pub(super) const fn trouble(&self) -> Trouble {
        self.trouble
    }
}

/// Whether nodes that can't reach each other promise it, too: a session that began meanwhile, and in which its client has
/// subscribed to nothing, ends with its connection, so that an older one counts again.
fn is_promised(history: &History, violation: &Violation) -> bool {
    let of = violation.client;
    let subscribes = |event: &Event| matches!(event, Event::Subscribed(client, _) if *client == of);
    let mut events = history.events.iter();
    violation.wrong != Wrong::SessionLost || events.any(|(_, event)| subscribes(event))
}
