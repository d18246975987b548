//! A client repeats a QoS 2 message that a node may have begun to spread before it ended: all shards are asked who has it.
//!
//! The publish waits for the answers, and goes on with them: sessions and groups of which there is a witness are passed over,
//! on whatever node they are by now. Whoever comes while answers are awaited waits for the next round, as with fences.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_link::PeerSet;
use cluster_link::link::{Letter, Search, Sought, Witness, Witnesses};
use wire_message::Instant;

use super::Address;
use crate::engine::Engine;
use crate::hold::Wait;
use crate::key::ConnectionKey;
use crate::limits::{NODE_PATIENCE, SOUGHT_MAX, WITNESSES_MAX};
use crate::output::Outputs;
use crate::persist::{Waiter, Waits};

/// What this shard asks, and is asked.
#[derive(Debug, Default)]
pub(crate) struct Searches {
    number: u64,
    since: Instant,
    /// Who has not answered.
    missing: BTreeSet<Address>,
    /// Whose publish each ticket of this round is sought for.
    current: Vec<ConnectionKey>,
    /// A few for each connection that waits.
    next: VecDeque<(ConnectionKey, Sought)>,
    /// Nodes that were waited for in vain, and are not again until they answer: those of earlier versions never do.
    silent: PeerSet,
    /// The last question of each other shard, until it is answered.
    asked: BTreeMap<Address, Question>,
}

#[derive(Debug)]
struct Question {
    search: Search,
    since: Instant,
    /// The answer, and what must be durable before anybody relies on it.
    found: Option<(Vec<(u32, Witness)>, Waits)>,
}

impl Searches {
    pub(super) fn is_busy(&self) -> bool {
        !self.current.is_empty() || !self.next.is_empty() || !self.asked.is_empty()
    }
}

impl Engine {
    /// Holds the front packet of a connection until its note has all witnesses of these tickets.
    pub(crate) fn search(
        &mut self,
        key: ConnectionKey,
        sought: Vec<Sought>,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.hold(key, Wait::Witnesses);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.hold_mut().witnesses = Some(Vec::new());
        }
        let searches = &mut self.cluster.searches;
        searches.next.extend(sought.into_iter().map(|it| (key, it)));
        self.begin_search(now, out);
    }

    fn begin_search(&mut self, now: Instant, out: &mut Outputs) {
        let searches = &self.cluster.searches;
        if !searches.current.is_empty() || searches.next.is_empty() {
            return;
        }
        let mut all = self.asked_by_fences(now);
        all.insert(self.own_address());
        let wall = self.place.clock.at(now).0;
        let searches = &mut self.cluster.searches;
        let mut sought = Vec::new();
        // Those of one connection stay together.
        while let Some((key, one)) = searches.next.pop_front_if(|(key, _)| {
            sought.len() < SOUGHT_MAX || searches.current.last() == Some(key)
        }) {
            searches.current.push(key);
            sought.push(one);
        }
        // Of wall time, so that no late answer to an earlier run fits.
        searches.number = (searches.number + 1).max(wall << 10);
        searches.since = now;
        let is_silent = |one: &Address| one.node.is_some_and(|it| searches.silent.contains(it));
        searches.missing = all.iter().copied().filter(|it| !is_silent(it)).collect();
        let number = searches.number;
        self.tick_soon(now);
        for to in all {
            let sought = sought.clone();
            self.send_letter(to, Letter::Search(Search { number, sought }), now, out);
        }
    }

    /// A shard has answered.
    pub(super) fn take_witnesses(
        &mut self,
        from: Address,
        answer: Witnesses,
        now: Instant,
        out: &mut Outputs,
    ) {
        let searches = &mut self.cluster.searches;
        if let Some(peer) = from.node {
            searches.silent.remove(peer);
        }
        if answer.number != searches.number {
            return;
        }
        searches.missing.remove(&from);
        for (place, witness) in answer.found {
            let key = searches.current.get(place as usize);
            let connection = key.and_then(|key| self.clients.connections.get_mut(*key));
            let known = connection.and_then(|it| it.hold.as_mut()?.witnesses.as_mut());
            if let Some(known) = known.filter(|known| known.len() < WITNESSES_MAX) {
                known.push(witness);
            }
        }
        self.end_search(now, out);
    }

    /// Has the publishes go on, if all have answered.
    fn end_search(&mut self, now: Instant, out: &mut Outputs) {
        if !self.cluster.searches.missing.is_empty() {
            return;
        }
        for key in core::mem::take(&mut self.cluster.searches.current) {
            self.resume(key, Wait::Witnesses, out);
        }
        if !self.cluster.searches.next.is_empty() {
            self.tick_soon(now);
        }
    }

    /// A shard wants to know what has come over the links of this one.
    pub(super) fn searched(
        &mut self,
        from: Address,
        search: Search,
        now: Instant,
        out: &mut Outputs,
    ) {
        let question = Question {
            search,
            since: now,
            found: None,
        };
        self.cluster.searches.asked.insert(from, question);
        self.answer_search(from, now, out);
    }

    /// Answers those who can be by now.
    pub(crate) fn answer_searches(&mut self, now: Instant, out: &mut Outputs) {
        let all: Vec<Address> = self.cluster.searches.asked.keys().copied().collect();
        for from in all {
            self.answer_search(from, now, out);
        }
    }

    fn answer_search(&mut self, to: Address, now: Instant, out: &mut Outputs) {
        let Some(mut question) = self.cluster.searches.asked.remove(&to) else {
            return;
        };
        if question.found.is_none() {
            question.found = self.find_witnesses(&question.search.sought);
            let waits = question.found.as_ref().map(|(_, waits)| waits);
            if let Some(unmet) = waits.and_then(|waits| self.clients.awaiting.unmet(waits)) {
                self.clients.awaiting.register(unmet, Waiter::Searches);
            }
        }
        let awaiting = &self.clients.awaiting;
        let is_durable = |(_, waits): &mut (_, Waits)| awaiting.unmet(waits).is_none();
        if let Some((found, _)) = question.found.take_if(is_durable) {
            let number = question.search.number;
            self.send_letter(to, Letter::Witnesses(Witnesses { number, found }), now, out);
        } else if now.since(question.since) < NODE_PATIENCE {
            self.cluster.searches.asked.insert(to, question);
            self.tick_soon(now);
        }
    }

    /// Answers what had to wait, waits no longer for nodes that are down or silent, and begins the next round.
    pub(super) fn look_at_searches(&mut self, now: Instant, out: &mut Outputs) {
        self.answer_searches(now, out);
        if !self.cluster.searches.current.is_empty() {
            let there = self.asked_by_fences(now);
            let searches = &mut self.cluster.searches;
            let missing = &mut searches.missing;
            missing.retain(|one| one.node.is_none() || there.contains(one));
            if now.since(searches.since) >= NODE_PATIENCE {
                for peer in core::mem::take(missing).iter().filter_map(|one| one.node) {
                    searches.silent.insert(peer);
                }
            }
            self.end_search(now, out);
        }
        self.begin_search(now, out);
    }
}
