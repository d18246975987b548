//! The phases of a run: fault rounds, evacuation and final probes.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::Evacuation;
use wire_message::Qos;
use wire_mqtt::ReasonCode;

use super::node::Node;
use super::person::ClusterClient;
use super::plan::{Fault, ReconnectPolicy};
use super::world::World;
use crate::violation::{Checked, Violation, ensure};

/// Number of topics.
const TOPICS: usize = 4;

/// Time allowed for convergence after faults have ended.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(100);

impl World {
    pub(super) fn run(&mut self) -> Checked {
        for place in 0..self.plan.nodes {
            self.start(place);
        }
        self.wait("all nodes see each other", Self::is_whole)?;
        for number in 0..self.plan.clients {
            let filter = match number % (TOPICS + 2) {
                wild if wild >= TOPICS => "t/+".to_owned(),
                exact => format!("t/{exact}"),
            };
            self.clients
                .push(ClusterClient::new(format!("p{number}"), filter));
        }
        self.add_members();
        self.wait("all clients are served", Self::is_served)?;
        // Let the subscriptions propagate.
        self.advance(Duration::from_secs(1), false);
        for (fault, lasts) in self.plan.faults.clone() {
            self.advance(Duration::from_secs(4), true);
            self.burst();
            let one_more_ends =
                matches!(fault, Fault::Cut { .. } | Fault::Power) && self.rng.chance(400);
            self.inject_fault(fault);
            self.advance(lasts / 2, true);
            if one_more_ends {
                self.restart_another();
            }
            self.advance(lasts / 2, true);
            self.heal_all();
            self.wait("all nodes see each other again", Self::is_whole)?;
            self.is_healed = true;
            for (_, end) in &mut self.blind {
                end.get_or_insert(self.now);
            }
            self.wait("all clients are served again", Self::is_served)?;
            self.forget_lost();
            // Stale sessions are merged into the current ones.
            self.wait("each client has one session", Self::is_single)?;
            self.broken_at = None;
            self.ended.clear();
            for client in &mut self.clients {
                client.end_gap(self.now);
            }
        }
        self.wait("all that was taken has arrived", Self::has_all)?;
        if self.plan.has_evacuation {
            self.leave()?;
        }
        self.wait("nothing waits for nodes that are there", Self::is_settled)?;
        self.probe()?;
        self.probe_retained()?;
        self.count_all();
        self.check()
    }

    /// Runs until `holds`; a timeout violates liveness.
    pub(super) fn wait(&mut self, what: &'static str, holds: fn(&Self) -> bool) -> Checked {
        let end = self.now + CONVERGENCE_TIMEOUT;
        while !holds(self) {
            ensure(self.now < end, "liveness", || {
                format!("not in time: {what}\n{}", self.state())
            })?;
            for _ in 0..20 {
                self.tick();
                self.reconnect_clients();
            }
        }
        self.trace.line(self.now, format_args!("{what}"));
        Ok(())
    }

    /// Runs for `time`, with random client actions if `publishes`.
    fn advance(&mut self, time: Duration, publishes: bool) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
            if publishes {
                self.act();
            }
        }
    }

    /// Publishes from all clients, so that the fault hits in-flight messages.
    fn burst(&mut self) {
        for _ in 0..self.rng.below(4) {
            self.tick();
            for number in 0..self.clients.len() {
                let topic = format!("t/{}", self.rng.below(TOPICS));
                self.publish(number, topic, Qos::ExactlyOnce, false);
                self.publish_shared(number, Qos::ExactlyOnce);
            }
        }
    }

    fn act(&mut self) {
        let number = self.rng.below(self.clients.len());
        let is_connected = self.clients[number].is_connected();
        match self.rng.below(100) {
            0..40 if is_connected => {
                let topic = format!("t/{}", self.rng.below(TOPICS));
                let qos = self.rng.pick(&[Qos::AtLeastOnce, Qos::ExactlyOnce]);
                self.publish(number, topic, qos, false);
            }
            40..45 if is_connected => {
                let topic = format!("r/{}", self.rng.below(3));
                self.publish(number, topic, Qos::AtLeastOnce, true);
            }
            45..47 => self.change_node(number, false),
            47 => self.change_node(number, true),
            48..55 if !is_connected => self.reconnect_clients(),
            55..70 if is_connected => {
                let qos = self.rng.pick(&[Qos::AtLeastOnce, Qos::ExactlyOnce]);
                self.publish_shared(number, qos);
            }
            70..80 => {
                let topic = format!("t/{}", self.rng.below(TOPICS));
                self.publish(number, topic, Qos::AtMostOnce, false);
            }
            80..83 => self.publish_shared(number, Qos::AtMostOnce),
            _ => {}
        }
    }

    /// Reconnects a client. If `races`, it opens a second connection at the same time.
    fn change_node(&mut self, number: usize, races: bool) {
        if let Some((place, line)) = self.clients[number].lose()
            && let Some(node) = &mut self.nodes[place]
        {
            node.machine.lose(line, self.now);
        }
        let alive = self.alive();
        let is_sticky = self.plan.reconnect_policy != ReconnectPolicy::Roaming && !self.is_healed;
        match self.clients[number].home.filter(|_| is_sticky) {
            Some(home)
                if self.plan.reconnect_policy == ReconnectPolicy::WaitForHeal
                    && self.ended.contains(&home) =>
            {
                return;
            }
            Some(home) if alive.contains(&home) => {
                let call = (home, self.next_line());
                let line = format_args!("client {number} returns to {call:?}");
                self.trace.line(self.now, line);
                let first = self.clients[number].connect(call, self.now);
                return self.open_connection(call, &first);
            }
            Some(home) if self.disks.contains_key(&home) => return,
            Some(_) | None => {}
        }
        let call = (self.rng.pick(&alive), self.next_line());
        let duplicate = races.then(|| (self.rng.pick(&alive), self.next_line()));
        self.trace.line(
            self.now,
            format_args!("client {number} goes to {call:?} and {duplicate:?}"),
        );
        if !self.is_healed {
            self.mark_roamed(number);
        }
        if let Some(duplicate) = duplicate {
            let first = self.clients[number].connect_duplicate(duplicate, self.now);
            self.open_connection(duplicate, &first);
        }
        let first = self.clients[number].connect(call, self.now);
        self.open_connection(call, &first);
    }

    /// Closes duplicate connections and randomly reconnects offline clients.
    fn reconnect_clients(&mut self) {
        for number in 0..self.clients.len() {
            for (place, line) in core::mem::take(&mut self.clients[number].duplicates) {
                if let Some(node) = &mut self.nodes[place] {
                    node.machine.lose(line, self.now);
                }
            }
            if self.clients[number].call.is_none() && self.rng.chance(100) {
                self.change_node(number, false);
            }
        }
    }

    /// Records that a client migrated during a fault.
    fn mark_roamed(&mut self, number: usize) {
        let client = &mut self.clients[number];
        client.has_roamed = true;
        let is_member = client.filter.starts_with("$share/");
        let may_miss =
            self.fault == Some(Fault::Loss) || self.fault == Some(Fault::Pair) && is_member;
        if let Some(broken_at) = self.broken_at.filter(|_| may_miss) {
            client.begin_gap(broken_at);
        }
    }

    /// A client is connected.
    pub(super) fn connected(&mut self, number: usize, is_present: bool) {
        self.trace.line(
            self.now,
            format_args!("client {number} is connected, session present: {is_present}"),
        );
        if !is_present {
            self.clients[number].is_subscribed = false;
            if let Some(broken_at) = self.broken_at {
                self.mark_roamed(number);
                self.clients[number].record_new_session(broken_at, self.now);
            }
        }
    }

    fn inject_fault(&mut self, fault: Fault) {
        self.trace.line(self.now, format_args!("{fault:?}"));
        (self.broken_at, self.is_healed) = (Some(self.now), false);
        let alive = self.alive();
        let some = 1 + self.rng.below(alive.len() - 1) * usize::from(self.rng.chance(600));
        self.fault = Some(fault);
        for number in 0..self.clients.len() {
            // Its migration may be in progress.
            let client = &self.clients[number];
            if !client.is_connected() || client.is_awaited_elsewhere(self.now) {
                self.mark_roamed(number);
            }
        }
        if fault == Fault::Loss && alive.len() > 2 {
            let place = self.rng.pick(&alive);
            return self.lose_node(place);
        }
        let first = self.rng.below(alive.len());
        let chosen: Vec<usize> = alive
            .iter()
            .cycle()
            .skip(first)
            .take(some)
            .copied()
            .collect();
        let is_there = |place: usize| chosen.contains(&place);
        match fault {
            Fault::Cut { is_one_way } => {
                for from in alive.iter().filter(|place| is_there(**place)) {
                    for to in alive.iter().filter(|place| !is_there(**place)) {
                        self.network.cut(*from, *to);
                        if !is_one_way {
                            self.network.cut(*to, *from);
                        }
                    }
                }
            }
            Fault::Pair => {
                let (one, other) = (alive[first], alive[(first + 1) % alive.len()]);
                self.network.cut(one, other);
                self.network.cut(other, one);
            }
            Fault::Join => self.start(self.nodes.len()),
            Fault::Loss | Fault::Power => {
                for place in alive.iter().filter(|place| is_there(**place)) {
                    self.cut_power(*place);
                }
            }
        }
    }

    /// Restarts one more node during a fault, so that it lacks the interest of unreachable nodes.
    fn restart_another(&mut self) {
        let alive = self.alive();
        if !alive.is_empty() {
            let place = self.rng.pick(&alive);
            self.cut_power(place);
            self.start(place);
            self.were_two_away = true;
            self.blind.push((self.now, None));
        }
    }

    /// Heals the network and restarts crashed nodes.
    fn heal_all(&mut self) {
        self.network.heal();
        for place in self.disks.keys().copied().collect::<Vec<_>>() {
            self.start(place);
        }
        self.trace.line(self.now, format_args!("all is mended"));
    }

    /// Evacuates and removes a node.
    fn leave(&mut self) -> Checked {
        let alive = self.alive();
        let place = self.rng.pick(&alive);
        let now = self.now;
        self.trace
            .line(now, format_args!("node {place} is to leave"));
        let terms = Arc::new(Evacuation {
            rate: 1_000,
            reason: ReasonCode::UseAnotherServer,
            server_reference: None,
            is_whole: true,
        });
        let Some(node) = &mut self.nodes[place] else {
            return Ok(());
        };
        node.set_weight(0, now);
        node.each(now, |engine, now, _| {
            engine.evacuate(Arc::clone(&terms), now);
        });
        self.wait("a node is empty", |world| {
            let mut nodes = world.nodes.iter().flatten();
            nodes.any(Node::is_empty)
        })?;
        self.wait("all clients are served elsewhere", Self::is_served)?;
        let node = self.nodes[place].as_mut();
        let node = node.ok_or_else(|| Violation::new("contract", "a node is missing".into()))?;
        node.leave(self.now);
        // Let the leave propagate.
        for _ in 0..100 {
            self.tick();
        }
        self.cut_power(place);
        self.disks.remove(&place);
        self.remove(place);
        self.wait("the others go on", Self::is_whole)
    }

    /// Publishes from every client and checks exactly-once, ordered delivery.
    fn probe(&mut self) -> Checked {
        // Merging the remaining stale sessions may disconnect a client.
        let end = self.now + Duration::from_secs(10);
        while self.now < end {
            self.tick();
            self.reconnect_clients();
        }
        self.wait("all clients are served in the end", Self::is_served)?;
        self.wait("each client has one session in the end", Self::is_single)?;
        self.probed_from = Some(self.messages.len());
        let tapped = self.tapped();
        for round in 0..20 {
            for number in 0..self.clients.len() {
                let topic = format!("t/{}", round % TOPICS);
                self.publish(number, topic, Qos::AtLeastOnce, false);
                self.publish_shared(number, Qos::AtLeastOnce);
            }
            self.advance(Duration::from_millis(50), false);
        }
        self.advance(Duration::from_secs(2), false);
        self.check_probes()?;
        self.check_tapped(tapped)?;
        self.check_shares()
    }

    /// Checks that a new subscriber gets the same retained messages on every node.
    fn probe_retained(&mut self) -> Checked {
        let first = self.clients.len();
        for place in self.alive() {
            let number = self.clients.len();
            let reader = ClusterClient::new(format!("reader{number}"), "r/#".to_owned());
            self.clients.push(reader);
            let call = (place, self.next_line());
            let first = self.clients[number].connect(call, self.now);
            self.open_connection(call, &first);
        }
        self.advance(Duration::from_secs(3), false);
        let readers = self.clients.split_off(first);
        self.check_retained(&readers)
    }
}
