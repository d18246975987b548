//! After nodes came or went, all tell the arbiters which sessions they have.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::PeerSet;
use cluster_link::arbiter::{Epoch, Holding, OWN};
use cluster_link::link::{Letter, Older, Report};
use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::limits::REPORTS_PER_TICK_MAX;

/// For how long after nodes came or went all sessions are reported again when nodes compare what they know. A client may
/// have claimed its id in several places meanwhile, and what one report shows follows from the one before.
pub(crate) const UNSETTLED: Duration = Duration::from_mins(3);

impl Engine {
    /// Tells all arbiters of all sessions once more, if nodes came or went lately.
    pub(crate) fn report_again(&mut self, now: Instant) {
        let registry = self.cluster.registry.as_deref();
        if registry.is_some_and(|registry| now.since(registry.changed_at) < UNSETTLED) {
            self.report_anew(now);
        }
    }

    /// Tells all arbiters of all sessions, because there are others, or because one may have forgotten.
    pub(crate) fn report_anew(&mut self, now: Instant) {
        let unheard = self.unheard();
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            registry.claims.change(unheard);
            registry.is_swept = false;
            registry.unreported = Some(0);
            self.tick_soon(now);
        }
    }

    /// Tells arbiters of the next sessions.
    pub(crate) fn report_more(&mut self, now: Instant, out: &mut Outputs) {
        let registry = self.cluster.registry.as_deref();
        let Some(mut index) = registry.and_then(|registry| registry.unreported) else {
            return;
        };
        let mut letters = BTreeMap::<Address, Vec<(u64, u64)>>::new();
        if index == 0 {
            self.report_migrations(&mut letters, now, out);
        }
        let mut is_last = false;
        for _ in 0..REPORTS_PER_TICK_MAX {
            let Some(key) = self.clients.sessions.key_from(index) else {
                is_last = true;
                break;
            };
            index = key.index() + 1;
            let Some(session) = self.clients.sessions.get(key) else {
                continue;
            };
            let client = self.clients.hash_of(session.client.as_str());
            let epoch = match self.clients.cluster.epoch(key) {
                // It connected before this shard knew that there is a cluster.
                0 if session.connection.is_some() => self.info.clock.at(now).0,
                epoch => epoch.max(1),
            };
            self.clients.cluster.set_epoch(key, epoch);
            // Of a client that waits to be connected the arbiter knows the claim, which is later.
            if self.move_of(client).is_none()
                && let Some(arbiter) = self.arbiter_of(client)
            {
                letters.entry(arbiter).or_default().push((client, epoch));
            }
        }
        for (to, held) in letters {
            let voters = None;
            self.send_letter(to, Letter::Report(Report { held, voters }), now, out);
        }
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        registry.unreported = (!is_last).then_some(index);
        if is_last {
            let voters = Some(registry.members.voters);
            let held = Vec::new();
            let letter = Letter::Report(Report { held, voters });
            for to in self.others() {
                if to.node.is_some() {
                    self.send_letter(to, letter.clone(), now, out);
                }
            }
            self.send_letter(self.own_address(), letter, now, out);
        }
    }

    /// Claims are told, too, for their sessions are on the way. Those without an answer the arbiter may have forgotten, or
    /// never got, and it takes this node for heard after this: they are made again.
    fn report_migrations(
        &mut self,
        letters: &mut BTreeMap<Address, Vec<(u64, u64)>>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let registry = self.cluster.registry.as_deref();
        let migrations = registry
            .into_iter()
            .flat_map(|registry| &registry.migrations);
        let migrations = migrations.map(|(client, one)| (*client, one.last_answered()));
        for (client, claimed) in migrations.collect::<Vec<_>>() {
            let Some(claimed) = claimed else {
                // Until the new claim is heard, the one of the session that it has here counts.
                if let Some(key) = self.clients.find_hashed(client)
                    && let Some(to) = self.arbiter_of(client)
                {
                    let held = vec![(client, self.clients.cluster.epoch(key).max(1))];
                    let voters = None;
                    self.send_letter(to, Letter::Report(Report { held, voters }), now, out);
                }
                self.ask(client, now, out);
                continue;
            };
            if let Some(arbiter) = self.arbiter_of(client) {
                letters.entry(arbiter).or_default().push((client, claimed));
            }
        }
    }

    /// A shard has told which sessions it has.
    pub(crate) fn reported(
        &mut self,
        from: Address,
        report: &Report,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        let holder = from.node.unwrap_or(OWN);
        let mut twice = Vec::new();
        for (client, epoch) in &report.held {
            let epoch = Epoch(*epoch);
            let older = registry.claims.report(*client, Holding { holder, epoch });
            let older = older.and_then(|older| registry.members.node(older.holder));
            let present = registry.claims.holding(*client);
            let present = present.and_then(|present| registry.members.node(present.holder));
            if let (Some(older), Some(present)) = (older, present) {
                twice.push((*client, older, present));
            }
        }
        if let Some(voters) = report.voters {
            registry.reported.insert(from, voters);
        }
        for (client, older, present) in twice {
            let node = older.0;
            if let Some(to) = self.home_on(present, client) {
                self.send_letter(to, Letter::Older(Older { client, node }), now, out);
            }
        }
        if report.voters.is_some() {
            let unheard = self.unheard();
            if let Some(registry) = self.cluster.registry.as_deref_mut()
                && !unheard.contains(holder)
            {
                registry.claims.heard(holder);
            }
            self.note_settled(now);
        }
    }

    /// Counts how long it took until this shard knew of all nodes what it has to, if it does since now.
    pub(crate) fn note_settled(&mut self, now: Instant) {
        let registry = self.cluster.registry.as_deref();
        let unsettled = registry.and_then(|it| Some((it.unsettled_since?, it.members.up)));
        let Some((since, up)) = unsettled else {
            return;
        };
        let mut asked = self.cluster.asked.iter();
        let knows_all = !asked.any(|(peer, _)| up.contains(*peer));
        if knows_all && self.has_met_all() && self.unheard().is_empty() {
            self.clients.latencies.settled.count(now.since(since), 1);
            if let Some(registry) = self.cluster.registry.as_deref_mut() {
                registry.unsettled_since = None;
            }
        }
    }

    /// Nodes that have not reported all their sessions to this shard since nodes came or went last.
    fn unheard(&self) -> PeerSet {
        let mut unheard = PeerSet::EMPTY;
        let Some(registry) = self.cluster.registry.as_deref() else {
            return unheard;
        };
        let voters = registry.members.voters;
        let is_heard = |address: Address| registry.reported.get(&address) == Some(&voters);
        if !is_heard(self.own_address()) {
            unheard.insert(OWN);
        }
        for peer in registry.members.up.iter() {
            let node = self.cluster.nodes.get(&peer);
            let shards = node.map_or(0, |node| node.partner.shards);
            let mut shards = (0..=u8::MAX).map(ShardId).take(shards.into());
            let node = Some(peer);
            if shards.len() == 0 || !shards.all(|shard| is_heard(Address { node, shard })) {
                unheard.insert(peer);
            }
        }
        unheard
    }
}
