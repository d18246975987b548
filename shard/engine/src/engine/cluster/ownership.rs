//! Ownership of client ids: claimed when a client connects, granted by the id's coordinator, released when its session ends.
//!
//! The coordinator is a node chosen by rendezvous hashing. The claim is kept by the shard that would be the client's home there.

mod reports;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::Peer;
use cluster_link::arbiter::{Claims, Epoch, Holding, OWN};
use cluster_link::link::{Claim, Letter, Release, Report, Verdict};
use store_model::Stays;
use wire_message::{ClientId, Instant};

use super::members::Members;
use super::migration::Migration;
use crate::clients::{Claimed, Wait};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::{ConnectionKey, SessionKey};

/// Pages of claims scanned per tick for those whose coordinator has changed.
const SWEEP_PAGES: usize = 256;

/// The claims that a shard coordinates, and the reporting of its own sessions to other coordinators.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    claims: Claims,
    /// Whether claims may be left that have another coordinator now.
    is_sweeping: bool,
    /// The digest of the member set that each shard had when it had reported all its sessions.
    reported: BTreeMap<Address, u64>,
    /// Index of the next session to report.
    unreported: Option<u32>,
    /// Clients whose sessions were created while a node that may hold an older one was unreachable.
    tentative: BTreeSet<u64>,
}

impl Ownership {
    pub(super) const fn claims(&self) -> &Claims {
        &self.claims
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.unreported.is_some() || self.is_sweeping
    }

    /// Drops some of the claims that have another coordinator now.
    pub(super) fn sweep(&mut self, members: &Members) {
        if let Some(members) = members.set().filter(|_| self.is_sweeping) {
            let is_mine = |client| members.coordinator(client) == members.own;
            self.is_sweeping = !self.claims.sweep(SWEEP_PAGES, is_mine);
        }
    }

    /// Clears a client's tentative mark. Returns whether it was set.
    pub(super) fn forget_tentative(&mut self, client: u64) -> bool {
        self.tentative.remove(&client)
    }
}

impl Engine {
    /// Claims a connecting client's ID. Returns true once the claim is granted and any existing
    /// session is on this shard; otherwise parks the CONNECT.
    pub(crate) fn holds_claim(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        is_clean: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let hash = self.clients.hash_of(client.as_str());
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return false;
        };
        if connection.pending_mut().claimed.is_some() {
            return true;
        }
        let Some(members) = self.cluster.members.set() else {
            let has_to_wait = self.cluster.members.wait_for_join(key);
            if has_to_wait {
                self.park(key, Wait::Claimed);
            }
            return !has_to_wait;
        };
        let (voters, own) = (members.digest, members.own.0);
        let is_own = members.coordinator(hash) == members.own;
        if let Some(one) = self.migration_of(hash) {
            // A migration is in progress, and this connection takes it over.
            let (earlier, above) = one.renew(key);
            self.park(key, Wait::Claimed);
            if let Some(earlier) = earlier.filter(|earlier| *earlier != key)
                && self.clients.connections.contains(earlier)
            {
                self.close(earlier, now, out);
            }
            self.send_claim(new_claim(hash, above), now, out);
            return false;
        }
        let is_own = is_own && !self.is_warming_up(now);
        let verdict = is_own.then(|| self.grant_claim(OWN, &new_claim(hash, 0), now));
        let is_here = self.clients.find(client.as_str()).is_some();
        let is_own_alone = |verdict: &Verdict| {
            let mut holders = verdict.holders.iter();
            verdict.holders.is_empty() || is_here && holders.all(|node| *node == own)
        };
        if let Some(verdict) = &verdict
            && is_own_alone(verdict)
        {
            let claimed = Claimed::sure(verdict.epoch, voters);
            self.grant_at_once(key, client, (claimed, is_here), now);
            return true;
        }
        self.park(key, Wait::Claimed);
        let one = Migration::new(client.clone(), Some(key), is_clean, now);
        self.put_migration(hash, one);
        match verdict {
            Some(verdict) => self.handle_verdict(&verdict, now, out),
            None => self.drive_migration(hash, now, out),
        }
        self.tick_soon(now);
        false
    }

    /// Grants a claim immediately. If the session is here, other claimants wait until this client
    /// is connected.
    fn grant_at_once(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        (claimed, is_here): (Claimed, bool),
        now: Instant,
    ) {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().claimed = Some(claimed);
        }
        if is_here {
            let one = Migration::admitted(client.clone(), key, claimed, now);
            self.put_migration(self.clients.hash_of(client.as_str()), one);
            self.tick_soon(now);
        }
    }

    /// Whether a client that connects may have a session on a node that is out of reach.
    pub(super) fn may_have_older(&self, connection: ConnectionKey) -> bool {
        let connection = self.clients.connections.get(connection);
        let claimed = connection.and_then(|it| it.pending.as_ref()?.claimed);
        self.cluster.members.misses_nodes() || claimed.is_some_and(|claimed| claimed.is_unsure)
    }

    /// Attaches a granted claim to the client's session. `may_be_older` is set if the client would
    /// resume an earlier session, should one be found.
    pub(crate) fn take_claim(
        &mut self,
        connection: ConnectionKey,
        (key, may_be_older): (SessionKey, bool),
        now: Instant,
        out: &mut Outputs,
    ) {
        let pending = self.clients.pending(connection);
        let claimed = pending.and_then(|pending| pending.claimed);
        let session = self.clients.sessions.get(key);
        let Some(session) = session.filter(|_| self.cluster.members.is_joined()) else {
            return;
        };
        let claimed = claimed.unwrap_or(Claimed::sure(self.info.clock.at(now).0, 0));
        self.clients.cluster.set_epoch(key, claimed.epoch);
        let client = self.clients.hash_of(session.client.as_str());
        self.take_migration(client);
        let is_unsure = claimed.is_unsure || self.cluster.members.misses_nodes();
        if may_be_older && is_unsure {
            self.cluster.ownership.tentative.insert(client);
            self.clients.cluster.dedup_mut().begin(key, true);
            // Start the residency now: this session has not received earlier messages on behalf of
            // the older one.
            let (since, former) = (self.info.clock.at(now), Vec::new());
            self.clients
                .cluster
                .residencies_mut()
                .put(key, Stays { since, former });
        }
        self.rejoin_groups(client, now, out);
        self.finish_placement(client, claimed, now, out);
    }

    /// Finishes placing a session on this shard: updates its coordinator and merges older sessions.
    pub(super) fn finish_placement(
        &mut self,
        client: u64,
        claimed: Claimed,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let older = self.cluster.migrations.take_older(client);
        if claimed.voters != members.digest {
            // The coordinator may have changed, and the full report may be over already.
            self.report_claim(client, claimed.epoch, now, out);
        }
        for node in older {
            self.merge(client, node, now, out);
        }
    }

    /// Whether a session is an unused stand-in for an older one that may be unreachable.
    ///
    /// The client may never have learned that its session is new, so such a session ends with its
    /// connection or when the older one is found.
    pub(crate) fn is_tentative(&self, key: SessionKey) -> bool {
        let tentative = &self.cluster.ownership.tentative;
        if tentative.is_empty() {
            return false;
        }
        let Some(session) = self.clients.sessions.get(key) else {
            return false;
        };
        let client = self.clients.hash_of(session.client.as_str());
        tentative.contains(&client)
            && session.subscriptions.as_slice().is_empty()
            && session.will().is_none()
            && session.inbound.ids().next().is_none()
            && session.outbound.is_empty()
            && session.is_drained()
    }

    /// Releases the claim of a session that has ended.
    pub(crate) fn release_claim(
        &mut self,
        client: &ClientId,
        epoch: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.cluster.is_replicated() {
            return self.release_client_id(client, epoch, out);
        }
        let client = self.clients.hash_of(client.as_str());
        self.cluster.migrations.forget_halted(client);
        // Annulling a tentative claim makes any older session valid again.
        let was_tentative = self.cluster.ownership.forget_tentative(client);
        let mark = if was_tentative { Release::IN_VAIN } else { 0 };
        let epoch = epoch | mark;
        if let Some(to) = self.cluster.members.coordinator_of(client) {
            self.send_rpc(to, Letter::Release(Release { client, epoch }), now, out);
        }
    }

    /// Sends a claim to the coordinator of its client id, if that can be reached.
    pub(super) fn send_claim(&mut self, claim: Claim, now: Instant, out: &mut Outputs) {
        if let Some(to) = self.cluster.members.coordinator_of(claim.client) {
            self.send_rpc(to, Letter::Claim(claim), now, out);
        }
    }

    /// Reports one session to the coordinator of its client id, if that can be reached.
    pub(super) fn report_claim(
        &mut self,
        client: u64,
        epoch: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(to) = self.cluster.members.coordinator_of(client) {
            let (held, voters) = (vec![(client, epoch)], None);
            self.send_rpc(to, Letter::Report(Report { held, voters }), now, out);
        }
    }

    /// Handles the release of a claim that this shard coordinates.
    pub(super) fn handle_release(&mut self, from: Address, release: &Release) {
        let holder = from.node.unwrap_or(OWN);
        if !self.cluster.members.is_joined() {
            return;
        }
        let claims = &mut self.cluster.ownership.claims;
        let epoch = Epoch(release.epoch & !Release::IN_VAIN);
        let ended = Holding { holder, epoch };
        if release.epoch & Release::IN_VAIN == 0 {
            claims.release(release.client, ended);
        } else {
            claims.annul(release.client, ended);
        }
    }

    /// Answers a claim. While this node is starting, the claim is ignored and the sender retries.
    pub(super) fn handle_claim(
        &mut self,
        from: Address,
        claim: &Claim,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.is_warming_up(now) {
            return;
        }
        let verdict = if claim.confirms == 0 {
            self.grant_claim(from.node.unwrap_or(OWN), claim, now)
        } else {
            self.confirm_claim(claim)
        };
        self.send_rpc(from, Letter::Verdict(verdict), now, out);
    }

    /// Whether a claim is still the last one, as far as this node knows.
    fn confirm_claim(&self, claim: &Claim) -> Verdict {
        let last = self.cluster.ownership.claims.holding(claim.client);
        let is_last = last.is_none_or(|last| last.epoch.0 <= claim.confirms);
        Verdict {
            client: claim.client,
            epoch: if is_last { claim.confirms } else { 0 },
            holders: Vec::new(),
        }
    }

    /// Gives a client id to `claimant`.
    pub(super) fn grant_claim(&mut self, claimant: Peer, claim: &Claim, now: Instant) -> Verdict {
        let wall = self.info.clock.at(now).0;
        let wall = wall.max(claim.above.saturating_add(1));
        let client = claim.client;
        let Some(members) = self.cluster.members.set() else {
            return Verdict {
                client,
                epoch: wall,
                holders: Vec::new(),
            };
        };
        let verdict = self.cluster.ownership.claims.claim(client, claimant, wall);
        let before = verdict.before.map(|before| before.holder);
        let mut unheard = verdict.unheard;
        if members.coordinator(client) != members.own {
            // The claimant has a different member set. This node gets no reports for the ID, so the
            // session may be anywhere.
            unheard = members.up;
            unheard.insert(OWN);
        }
        unheard.remove(claimant);
        if let Some(before) = before {
            unheard.remove(before);
        }
        let holders = before.into_iter().chain(unheard.iter());
        let holders = holders.filter_map(|holder| members.node(holder));
        Verdict {
            client,
            epoch: verdict.epoch.0,
            holders: holders.map(|node| node.0).collect(),
        }
    }
}

/// A new claim to a client id, whose epoch is to exceed `above`.
pub(super) const fn new_claim(client: u64, above: u64) -> Claim {
    Claim {
        client,
        above,
        confirms: 0,
    }
}
