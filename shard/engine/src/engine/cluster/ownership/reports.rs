//! After a membership change, all shards report their sessions to the coordinators.

use std::collections::BTreeMap;

use cluster_link::PeerSet;
use cluster_link::arbiter::{Epoch, Holding, OWN};
use cluster_link::link::{Letter, Older, Report};
use wire_message::Instant;

use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::limits::REPORTS_PER_TICK_MAX;

impl Engine {
    /// Repeats the session report if the membership changed recently.
    pub(crate) fn repeat_session_report(&mut self, now: Instant) {
        if self.cluster.members.is_unstable(now) {
            self.restart_session_report(now);
        }
    }

    /// Restarts the report of all sessions, because coordinators have changed or may have lost
    /// state.
    pub(crate) fn restart_session_report(&mut self, now: Instant) {
        if self.cluster.is_replicated() {
            return self.tick_soon(now);
        }
        if self.cluster.members.is_joined() {
            let unheard = self.unreported_nodes();
            let ownership = &mut self.cluster.ownership;
            ownership.claims.change(unheard);
            (ownership.is_sweeping, ownership.unreported) = (true, Some(0));
            self.tick_soon(now);
        }
    }

    /// Reports the next batch of sessions to their coordinators.
    pub(crate) fn continue_session_report(&mut self, now: Instant, out: &mut Outputs) {
        let Some(mut index) = self.cluster.ownership.unreported else {
            return;
        };
        let mut reports = BTreeMap::<Address, Vec<(u64, u64)>>::new();
        if index == 0 {
            self.report_migrations(&mut reports, now, out);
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
            // During a migration, the coordinator has the newer claim already.
            if self.migration_of(client).is_none()
                && let Some(coordinator) = self.cluster.members.coordinator_of(client)
            {
                reports
                    .entry(coordinator)
                    .or_default()
                    .push((client, epoch));
            }
        }
        for (to, held) in reports {
            let voters = None;
            self.send_rpc(to, Letter::Report(Report { held, voters }), now, out);
        }
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        self.cluster.ownership.unreported = (!is_last).then_some(index);
        if is_last {
            let voters = Some(members.digest);
            let held = Vec::new();
            let rpc = Letter::Report(Report { held, voters });
            for to in self.cluster.members.others() {
                if to.node.is_some() {
                    self.send_rpc(to, rpc.clone(), now, out);
                }
            }
            self.send_rpc(self.own_address(), rpc, now, out);
        }
    }

    /// Reports the claims of incoming migrations. Unanswered claims are resent: the coordinator may
    /// lack them, and will treat this report as complete.
    fn report_migrations(
        &mut self,
        reports: &mut BTreeMap<Address, Vec<(u64, u64)>>,
        now: Instant,
        out: &mut Outputs,
    ) {
        for (client, claimed) in self.cluster.migrations.claims() {
            let Some(claimed) = claimed else {
                // The local session's epoch applies until the new claim is granted.
                if let Some(key) = self.clients.find_hashed(client) {
                    self.report_claim(client, self.clients.cluster.epoch(key).max(1), now, out);
                }
                self.drive_migration(client, now, out);
                continue;
            };
            if let Some(coordinator) = self.cluster.members.coordinator_of(client) {
                reports
                    .entry(coordinator)
                    .or_default()
                    .push((client, claimed));
            }
        }
    }

    /// Records a shard's session report, and triggers a merge for each duplicate session.
    pub(crate) fn handle_report(
        &mut self,
        from: Address,
        report: &Report,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let ownership = &mut self.cluster.ownership;
        let holder = from.node.unwrap_or(OWN);
        let mut twice = Vec::new();
        for (client, epoch) in &report.held {
            let epoch = Epoch(*epoch);
            let older = ownership.claims.report(*client, Holding { holder, epoch });
            let older = older.and_then(|older| members.node(older.holder));
            let present = ownership.claims.holding(*client);
            let present = present.and_then(|present| members.node(present.holder));
            if let (Some(older), Some(present)) = (older, present) {
                twice.push((*client, older, present));
            }
        }
        if let Some(voters) = report.voters {
            ownership.reported.insert(from, voters);
        }
        for (client, older, present) in twice {
            let node = older.0;
            if let Some(to) = self.cluster.members.home_on(present, client) {
                self.send_rpc(to, Letter::Older(Older { client, node }), now, out);
            }
        }
        if report.voters.is_some() {
            if !self.unreported_nodes().contains(holder) {
                self.cluster.ownership.claims.heard(holder);
            }
            self.note_settled(now);
        }
    }

    /// Records the convergence time once all nodes' interest and session reports have arrived.
    pub(crate) fn note_settled(&mut self, now: Instant) {
        let members = &self.cluster.members;
        let mut asked = self.cluster.asked.iter();
        if !members.is_settled()
            && !asked.any(|(peer, _)| members.up().contains(*peer))
            && members.is_fully_linked()
            && self.unreported_nodes().is_empty()
            && let Some(since) = self.cluster.members.settle()
        {
            self.clients.latencies.settled.count(now.since(since), 1);
        }
    }

    /// Nodes whose session report is incomplete since the last membership change.
    fn unreported_nodes(&self) -> PeerSet {
        let mut unheard = PeerSet::EMPTY;
        let Some(members) = self.cluster.members.set() else {
            return unheard;
        };
        let reported = &self.cluster.ownership.reported;
        let is_heard = |address: Address| reported.get(&address) == Some(&members.digest);
        if !is_heard(self.own_address()) {
            unheard.insert(OWN);
        }
        for peer in members.up.iter() {
            let mut shards = self.cluster.members.shards_of(peer);
            if shards.len() == 0 || !shards.all(is_heard) {
                unheard.insert(peer);
            }
        }
        unheard
    }
}
