//! The path of a run: rounds of faults, a calm end, a node that leaves.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::Evacuation;
use wire_message::Qos;
use wire_mqtt::ReasonCode;

use super::node::Node;
use super::person::Person;
use super::plan::{Fault, Habit};
use super::world::World;
use crate::violation::{Checked, Violation, ensure};

/// What is published to, and subscribed to.
const TOPICS: usize = 4;

/// How long it may take until all is as it should be when nothing is wrong any more.
const CALM_MAX: Duration = Duration::from_secs(100);

impl World {
    pub(super) fn run(&mut self) -> Checked {
        for place in 0..self.plan.nodes {
            self.start(place);
        }
        self.wait("all nodes see each other", Self::is_whole)?;
        for number in 0..self.plan.persons {
            let filter = match number % (TOPICS + 2) {
                wild if wild >= TOPICS => "t/+".to_owned(),
                exact => format!("t/{exact}"),
            };
            self.persons.push(Person::new(format!("p{number}"), filter));
        }
        self.add_members();
        self.wait("all clients are served", Self::is_served)?;
        // What they want gets around.
        self.go_on(Duration::from_secs(1), false);
        for (fault, lasts) in self.plan.faults.clone() {
            self.go_on(Duration::from_secs(4), true);
            self.burst();
            let one_more_ends =
                matches!(fault, Fault::Cut { .. } | Fault::Power) && self.rng.chance(400);
            self.strike(fault);
            self.go_on(lasts / 2, true);
            if one_more_ends {
                self.restart_another();
            }
            self.go_on(lasts / 2, true);
            self.mend();
            self.wait("all nodes see each other again", Self::is_whole)?;
            self.is_mended = true;
            for (_, end) in &mut self.blind {
                end.get_or_insert(self.now);
            }
            self.wait("all clients are served again", Self::is_served)?;
            self.forget_lost();
            // Older sessions are joined to the present ones.
            self.wait("each client has one session", Self::is_single)?;
            self.broken_at = None;
            self.ended.clear();
            for person in &mut self.persons {
                person.end_gap(self.now);
            }
        }
        self.wait("all that was taken has arrived", Self::has_all)?;
        if self.plan.is_left {
            self.leave()?;
        }
        self.wait("nothing waits for nodes that are there", Self::is_settled)?;
        self.probe()?;
        self.look_at_retained()?;
        self.count_all();
        self.check()
    }

    /// Time passes until something holds, or too much has.
    pub(super) fn wait(&mut self, what: &'static str, holds: fn(&Self) -> bool) -> Checked {
        let end = self.now + CALM_MAX;
        while !holds(self) {
            ensure(self.now < end, "liveness", || {
                format!("not in time: {what}\n{}", self.state())
            })?;
            for _ in 0..20 {
                self.tick();
                self.come_back();
            }
        }
        self.trace.line(self.now, format_args!("{what}"));
        Ok(())
    }

    /// Clients do what they like for a while.
    fn go_on(&mut self, time: Duration, publishes: bool) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
            if publishes {
                self.act();
            }
        }
    }

    /// All publish at once, so that a fault finds messages half way.
    fn burst(&mut self) {
        for _ in 0..self.rng.below(4) {
            self.tick();
            for number in 0..self.persons.len() {
                let topic = format!("t/{}", self.rng.below(TOPICS));
                self.publish(number, topic, Qos::ExactlyOnce, false);
                self.publish_shared(number, Qos::ExactlyOnce);
            }
        }
    }

    fn act(&mut self) {
        let number = self.rng.below(self.persons.len());
        let is_connected = self.persons[number].is_connected();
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
            48..55 if !is_connected => self.come_back(),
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

    /// A client goes to any node; if it races, to another one as well, at the same time.
    fn change_node(&mut self, number: usize, races: bool) {
        if let Some((place, line)) = self.persons[number].lose()
            && let Some(node) = &mut self.nodes[place]
        {
            node.machine.lose(line, self.now);
        }
        let alive = self.alive();
        let is_loyal = self.plan.habit != Habit::Roaming && !self.is_mended;
        match self.persons[number].home.filter(|_| is_loyal) {
            Some(home) if self.plan.habit == Habit::Patient && self.ended.contains(&home) => return,
            Some(home) if alive.contains(&home) => {
                let call = (home, self.next_line());
                let line = format_args!("client {number} returns to {call:?}");
                self.trace.line(self.now, line);
                let first = self.persons[number].connect(call, self.now);
                return self.dial_in(call, &first);
            }
            Some(home) if self.disks.contains_key(&home) => return,
            Some(_) | None => {}
        }
        let call = (self.rng.pick(&alive), self.next_line());
        let ghost = races.then(|| (self.rng.pick(&alive), self.next_line()));
        self.trace.line(
            self.now,
            format_args!("client {number} goes to {call:?} and {ghost:?}"),
        );
        if !self.is_mended {
            self.is_elsewhere(number);
        }
        if let Some(ghost) = ghost {
            let first = self.persons[number].haunt(ghost, self.now);
            self.dial_in(ghost, &first);
        }
        let first = self.persons[number].connect(call, self.now);
        self.dial_in(call, &first);
    }

    /// Clients without a connection get one, and are in one place only.
    fn come_back(&mut self) {
        for number in 0..self.persons.len() {
            for (place, line) in core::mem::take(&mut self.persons[number].ghosts) {
                if let Some(node) = &mut self.nodes[place] {
                    node.machine.lose(line, self.now);
                }
            }
            if self.persons[number].call.is_none() && self.rng.chance(100) {
                self.change_node(number, false);
            }
        }
    }

    /// A client changes its node while not all nodes see each other.
    fn is_elsewhere(&mut self, number: usize) {
        let person = &mut self.persons[number];
        person.has_roamed = true;
        let is_member = person.filter.starts_with("$share/");
        let may_miss =
            self.fault == Some(Fault::Loss) || self.fault == Some(Fault::Pair) && is_member;
        if let Some(broken_at) = self.broken_at.filter(|_| may_miss) {
            person.begin_gap(broken_at);
        }
    }

    /// A client is connected.
    pub(super) fn connected(&mut self, number: usize, is_present: bool) {
        self.trace.line(
            self.now,
            format_args!("client {number} is connected, session present: {is_present}"),
        );
        if !is_present {
            self.persons[number].is_subscribed = false;
            if let Some(broken_at) = self.broken_at {
                self.is_elsewhere(number);
                self.persons[number].begin_anew(broken_at, self.now);
            }
        }
    }

    fn strike(&mut self, fault: Fault) {
        self.trace.line(self.now, format_args!("{fault:?}"));
        (self.broken_at, self.is_mended) = (Some(self.now), false);
        let alive = self.alive();
        let some = 1 + self.rng.below(alive.len() - 1) * usize::from(self.rng.chance(600));
        self.fault = Some(fault);
        for number in 0..self.persons.len() {
            // It is on its way to another node.
            let person = &self.persons[number];
            if !person.is_connected() || person.is_awaited_elsewhere(self.now) {
                self.is_elsewhere(number);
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

    /// While some nodes are without power or cut off, one more loses its power, and has it again at once: what those want that are
    /// away it does not know.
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

    /// Nothing is wrong any more.
    fn mend(&mut self) {
        self.network.heal();
        for place in self.disks.keys().copied().collect::<Vec<_>>() {
            self.start(place);
        }
        self.trace.line(self.now, format_args!("all is mended"));
    }

    /// A node gives its clients away, and goes for good.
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
        node.weigh(0, now);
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
        // The others hear of it.
        for _ in 0..100 {
            self.tick();
        }
        self.cut_power(place);
        self.disks.remove(&place);
        self.remove(place);
        self.wait("the others go on", Self::is_whole)
    }

    /// Everybody publishes, and gets each message once and in order.
    fn probe(&mut self) -> Checked {
        // What is left of older sessions is joined to the present ones, and may cost a client its connection.
        let end = self.now + Duration::from_secs(10);
        while self.now < end {
            self.tick();
            self.come_back();
        }
        self.wait("all clients are served in the end", Self::is_served)?;
        self.wait("each client has one session in the end", Self::is_single)?;
        self.probed_from = Some(self.messages.len());
        let tapped = self.tapped();
        for round in 0..20 {
            for number in 0..self.persons.len() {
                let topic = format!("t/{}", round % TOPICS);
                self.publish(number, topic, Qos::AtLeastOnce, false);
                self.publish_shared(number, Qos::AtLeastOnce);
            }
            self.go_on(Duration::from_millis(50), false);
        }
        self.go_on(Duration::from_secs(2), false);
        self.check_probes()?;
        self.check_tapped(tapped)?;
        self.check_shares()
    }

    /// Somebody who comes to any node gets the same retained messages.
    fn look_at_retained(&mut self) -> Checked {
        let first = self.persons.len();
        for place in self.alive() {
            let number = self.persons.len();
            let reader = Person::new(format!("reader{number}"), "r/#".to_owned());
            self.persons.push(reader);
            let call = (place, self.next_line());
            let first = self.persons[number].connect(call, self.now);
            self.dial_in(call, &first);
        }
        self.go_on(Duration::from_secs(3), false);
        let readers = self.persons.split_off(first);
        self.check_retained(&readers)
    }
}
