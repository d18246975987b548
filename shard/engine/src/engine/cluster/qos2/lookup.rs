//! Dedup lookups: a client repeats a QoS 2 message that a node may have partly delivered before it failed, so all shards are asked who has it.
//!
//! The publish waits for the answers, then skips the sessions and groups for which there is evidence of delivery, on
//! whatever node they are by now. A lookup that begins while answers are awaited joins the next round, as with barriers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_link::PeerSet;
use cluster_link::link::{Letter, Search, Sought, Witness, Witnesses};
use wire_message::Instant;

use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::cluster::barrier::BarrierContext;
use crate::interface::{Address, Outputs};
use crate::key::ConnectionKey;
use crate::limits::{NODE_WAIT_MAX, SOUGHT_MAX, WITNESSES_MAX};
use crate::persistence::{DurableWaiter, Watermarks};

/// The dedup lookups that this shard makes, and those that it answers.
#[derive(Debug, Default)]
pub(crate) struct DedupLookups {
    number: u64,
    since: Instant,
    /// Who has not answered.
    missing: BTreeSet<Address>,
    /// Whose publish each dedup key of this round is sought for.
    current: Vec<ConnectionKey>,
    /// A few for each connection that waits.
    next: VecDeque<(ConnectionKey, Sought)>,
    /// Nodes that were waited for in vain, and are not again until they answer: those of earlier versions never do.
    silent: PeerSet,
    /// The last question of each other shard, until it is answered.
    asked: BTreeMap<Address, DedupQuery>,
}

#[derive(Debug)]
struct DedupQuery {
    search: Search,
    since: Instant,
    /// The answer, and what must be durable before anybody relies on it.
    found: Option<(Vec<(u32, Witness)>, Watermarks)>,
}

impl DedupLookups {
    pub(crate) fn is_busy(&self) -> bool {
        !self.current.is_empty() || !self.next.is_empty() || !self.asked.is_empty()
    }
}

impl Engine {
    /// Holds the front packet of a connection until its note has all witnesses of these dedup keys.
    pub(crate) fn search(
        &mut self,
        key: ConnectionKey,
        sought: Vec<Sought>,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.park(key, Wait::Witnesses);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().witnesses = Some(Vec::new());
        }
        let dedup_lookups = &mut self.cluster.dedup_lookups;
        dedup_lookups
            .next
            .extend(sought.into_iter().map(|it| (key, it)));
        self.begin_dedup_lookup(now, out);
    }

    fn begin_dedup_lookup(&mut self, now: Instant, out: &mut Outputs) {
        let dedup_lookups = &self.cluster.dedup_lookups;
        if !dedup_lookups.current.is_empty() || dedup_lookups.next.is_empty() {
            return;
        }
        let mut all =
            BarrierContext::new(&self.cluster.members, &self.info.epochs, now).participants();
        all.insert(self.own_address());
        let wall = self.info.clock.at(now).0;
        let dedup_lookups = &mut self.cluster.dedup_lookups;
        let mut sought = Vec::new();
        // Those of one connection stay together.
        while let Some((key, one)) = dedup_lookups.next.pop_front_if(|(key, _)| {
            sought.len() < SOUGHT_MAX || dedup_lookups.current.last() == Some(key)
        }) {
            dedup_lookups.current.push(key);
            sought.push(one);
        }
        // Of wall time, so that no late answer to an earlier run fits.
        dedup_lookups.number = (dedup_lookups.number + 1).max(wall << 10);
        dedup_lookups.since = now;
        let is_silent =
            |one: &Address| one.node.is_some_and(|it| dedup_lookups.silent.contains(it));
        dedup_lookups.missing = all.iter().copied().filter(|it| !is_silent(it)).collect();
        let number = dedup_lookups.number;
        self.tick_soon(now);
        for to in all {
            let sought = sought.clone();
            self.send_rpc(to, Letter::Search(Search { number, sought }), now, out);
        }
    }

    /// A shard has answered.
    pub(crate) fn handle_evidence(
        &mut self,
        from: Address,
        answer: Witnesses,
        now: Instant,
        out: &mut Outputs,
    ) {
        let dedup_lookups = &mut self.cluster.dedup_lookups;
        if let Some(peer) = from.node {
            dedup_lookups.silent.remove(peer);
        }
        if answer.number != dedup_lookups.number {
            return;
        }
        dedup_lookups.missing.remove(&from);
        for (place, witness) in answer.found {
            let key = dedup_lookups.current.get(place as usize);
            let connection = key.and_then(|key| self.clients.connections.get_mut(*key));
            let known = connection.and_then(|it| it.pending.as_mut()?.witnesses.as_mut());
            if let Some(known) = known.filter(|known| known.len() < WITNESSES_MAX) {
                known.push(witness);
            }
        }
        self.end_dedup_lookup(now, out);
    }

    /// Has the publishes go on, if all have answered.
    fn end_dedup_lookup(&mut self, now: Instant, out: &mut Outputs) {
        if !self.cluster.dedup_lookups.missing.is_empty() {
            return;
        }
        for key in core::mem::take(&mut self.cluster.dedup_lookups.current) {
            self.resume(key, Wait::Witnesses, out);
        }
        if !self.cluster.dedup_lookups.next.is_empty() {
            self.tick_soon(now);
        }
    }

    /// A shard wants to know what has come over the links of this one.
    pub(crate) fn handle_dedup_lookup(
        &mut self,
        from: Address,
        search: Search,
        now: Instant,
        out: &mut Outputs,
    ) {
        let question = DedupQuery {
            search,
            since: now,
            found: None,
        };
        self.cluster.dedup_lookups.asked.insert(from, question);
        self.answer_dedup_lookup(from, now, out);
    }

    /// Answers those who can be by now.
    pub(crate) fn answer_dedup_lookups(&mut self, now: Instant, out: &mut Outputs) {
        let all: Vec<Address> = self.cluster.dedup_lookups.asked.keys().copied().collect();
        for from in all {
            self.answer_dedup_lookup(from, now, out);
        }
    }

    fn answer_dedup_lookup(&mut self, to: Address, now: Instant, out: &mut Outputs) {
        let Some(mut question) = self.cluster.dedup_lookups.asked.remove(&to) else {
            return;
        };
        if question.found.is_none() {
            question.found = self.find_evidence(&question.search.sought);
            let waits = question.found.as_ref().map(|(_, waits)| waits);
            if let Some(unmet) = waits.and_then(|waits| self.clients.store.unmet(waits)) {
                self.clients
                    .store
                    .register(unmet, DurableWaiter::DedupLookups);
            }
        }
        let awaiting = &self.clients.store;
        let is_durable = |(_, waits): &mut (_, Watermarks)| awaiting.unmet(waits).is_none();
        if let Some((found, _)) = question.found.take_if(is_durable) {
            let number = question.search.number;
            self.send_rpc(to, Letter::Witnesses(Witnesses { number, found }), now, out);
        } else if now.since(question.since) < NODE_WAIT_MAX {
            self.cluster.dedup_lookups.asked.insert(to, question);
            self.tick_soon(now);
        }
    }

    /// Answers what had to wait, waits no longer for nodes that are down or silent, and begins the next round.
    pub(crate) fn tick_dedup_lookups(&mut self, now: Instant, out: &mut Outputs) {
        self.answer_dedup_lookups(now, out);
        if !self.cluster.dedup_lookups.current.is_empty() {
            let there =
                BarrierContext::new(&self.cluster.members, &self.info.epochs, now).participants();
            let dedup_lookups = &mut self.cluster.dedup_lookups;
            let missing = &mut dedup_lookups.missing;
            missing.retain(|one| one.node.is_none() || there.contains(one));
            if now.since(dedup_lookups.since) >= NODE_WAIT_MAX {
                for peer in core::mem::take(missing).iter().filter_map(|one| one.node) {
                    dedup_lookups.silent.insert(peer);
                }
            }
            self.end_dedup_lookup(now, out);
        }
        self.begin_dedup_lookup(now, out);
    }
}
