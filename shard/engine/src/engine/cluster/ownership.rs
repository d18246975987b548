//! The right to a client id: asked for when its client connects, given by its arbiter, given back when its session ends.

mod reports;

use cluster_link::Peer;
use cluster_link::arbiter::{Epoch, Holding, OWN};
use cluster_link::link::{Claim, Letter, Release, Report, Verdict};
use store_model::Stays;
use wire_message::{ClientId, Instant};

use super::migration::Migration;
use crate::clients::{Claimed, Wait};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::{ConnectionKey, SessionKey};

pub(crate) use self::reports::UNSETTLED;

impl Engine {
    /// Whether a client that connects has the right to its id, and its session is here if there is one anywhere. If
    /// not, the CONNECT waits.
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
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            if let Some(early) = &mut self.cluster.early {
                early.push(key);
                self.park(key, Wait::Claimed);
                return false;
            }
            return true;
        };
        if let Some(one) = registry.migrations.get_mut(&hash) {
            // The client is here by now.
            let earlier = one.connection.replace(key);
            one.renew();
            let above = one.above;
            self.park(key, Wait::Claimed);
            if let Some(earlier) = earlier.filter(|earlier| *earlier != key)
                && self.clients.connections.contains(earlier)
            {
                self.close(earlier, now, out);
            }
            if let Some(to) = self.arbiter_of(hash) {
                let claim = Claim {
                    client: hash,
                    above,
                    confirms: 0,
                };
                self.send_letter(to, Letter::Claim(claim), now, out);
            }
            return false;
        }
        let members = &registry.members;
        let (voters, own) = (members.voters, members.own.0);
        let is_own = members.arbiter(hash) == members.own;
        let is_own = is_own && !self.is_settling_in(now);
        let claim = Claim {
            client: hash,
            above: 0,
            confirms: 0,
        };
        let verdict = is_own.then(|| self.decide(OWN, &claim, now));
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
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            let one = Migration::new(client.clone(), Some(key), is_clean, now);
            registry.migrations.insert(hash, one);
        }
        match verdict {
            Some(verdict) => self.judged(&verdict, now, out),
            None => self.ask(hash, now, out),
        }
        self.tick_soon(now);
        false
    }

    /// A client need not wait for the right to its id. If it has a session here, others do for that until it is connected.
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
            self.put_move(self.clients.hash_of(client.as_str()), one);
            self.tick_soon(now);
        }
    }

    /// Whether a node is away that may come back, and may have sessions.
    pub(super) fn misses_nodes(&self) -> bool {
        let registry = self.cluster.registry.as_deref();
        registry.is_some_and(|registry| {
            let mut known = self.cluster.nodes.keys();
            let up = registry.members.up;
            !self.cluster.recalled.is_empty() || known.any(|peer| !up.contains(*peer))
        })
    }

    /// Whether a client that connects may have a session on a node that is out of reach.
    pub(super) fn may_have_older(&self, connection: ConnectionKey) -> bool {
        let connection = self.clients.connections.get(connection);
        let claimed = connection.and_then(|it| it.pending.as_ref()?.claimed);
        self.misses_nodes() || claimed.is_some_and(|claimed| claimed.is_unsure)
    }

    /// A client that has the right to its id has its session from here on. `may_be_older`: it would rather have one that
    /// it had before.
    pub(crate) fn take_claim(
        &mut self,
        connection: ConnectionKey,
        (key, may_be_older): (SessionKey, bool),
        now: Instant,
        out: &mut Outputs,
    ) {
        let pending = self.clients.pending(connection);
        let claimed = pending.and_then(|pending| pending.claimed);
        let (Some(registry), Some(session)) = (
            self.cluster.registry.as_deref_mut(),
            self.clients.sessions.get(key),
        ) else {
            return;
        };
        let claimed = claimed.unwrap_or(Claimed::sure(self.info.clock.at(now).0, 0));
        self.clients.cluster.set_epoch(key, claimed.epoch);
        let client = self.clients.hash_of(session.client.as_str());
        registry.migrations.remove(&client);
        let is_unsure = claimed.is_unsure || self.misses_nodes();
        if may_be_older
            && is_unsure
            && let Some(registry) = self.cluster.registry.as_deref_mut()
        {
            registry.tentative.insert(client);
            self.clients.cluster.dedup_mut().begin(key, true);
            // What has come here before, it has not got in the place of the older one.
            let (since, former) = (self.info.clock.at(now), Vec::new());
            self.clients
                .cluster
                .residencies_mut()
                .put(key, Stays { since, former });
        }
        self.rejoin_groups(client, now, out);
        self.settle_in(client, claimed, now, out);
    }

    /// A client's session is here, with or without him. Its arbiter knows, and what waits in older ones follows.
    pub(super) fn settle_in(
        &mut self,
        client: u64,
        claimed: Claimed,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        let older = registry.older.remove(&client);
        if claimed.voters != registry.members.voters
            && let Some(to) = self.arbiter_of(client)
        {
            // Another node decides by now, and may have been told of all others already.
            let report = Report {
                held: vec![(client, claimed.epoch)],
                voters: None,
            };
            self.send_letter(to, Letter::Report(report), now, out);
        }
        for node in older.into_iter().flatten() {
            self.merge(client, node, now, out);
        }
    }

    /// Whether a session began because an older one may be out of reach, and the client has made nothing of it. Perhaps
    /// it has never heard that it has a new one. So such a session ends with its connection, or when the older one is found.
    pub(crate) fn is_tentative(&self, key: SessionKey) -> bool {
        let registry = self.cluster.registry.as_deref();
        let registry = registry.filter(|registry| !registry.tentative.is_empty());
        let Some((registry, session)) = registry.zip(self.clients.sessions.get(key)) else {
            return false;
        };
        let client = self.clients.hash_of(session.client.as_str());
        registry.tentative.contains(&client)
            && session.subscriptions.as_slice().is_empty()
            && session.will().is_none()
            && session.inbound.ids().next().is_none()
            && session.outbound.is_empty()
            && session.is_drained()
    }

    /// A session has ended.
    pub(crate) fn release_claim(
        &mut self,
        client: &ClientId,
        epoch: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = self.clients.hash_of(client.as_str());
        let registry = self.cluster.registry.as_deref_mut();
        // Then there may be an older one, which counts again.
        let was_tentative = registry.is_some_and(|it| {
            it.halted.remove(&client);
            it.tentative.remove(&client)
        });
        let mark = if was_tentative { Release::IN_VAIN } else { 0 };
        let epoch = epoch | mark;
        if let Some(to) = self.arbiter_of(client) {
            self.send_letter(to, Letter::Release(Release { client, epoch }), now, out);
        }
    }

    /// A session of a client has ended whose arbiter this shard is.
    pub(super) fn released(&mut self, from: Address, release: &Release) {
        let holder = from.node.unwrap_or(OWN);
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        let epoch = Epoch(release.epoch & !Release::IN_VAIN);
        let ended = Holding { holder, epoch };
        if release.epoch & Release::IN_VAIN == 0 {
            registry.claims.release(release.client, ended);
        } else {
            registry.claims.annul(release.client, ended);
        }
    }

    /// Answers a claim, unless this node does not know enough yet: then it is asked again.
    pub(super) fn judge(&mut self, from: Address, claim: &Claim, now: Instant, out: &mut Outputs) {
        if self.is_settling_in(now) {
            return;
        }
        let verdict = if claim.confirms == 0 {
            self.decide(from.node.unwrap_or(OWN), claim, now)
        } else {
            self.confirm(claim)
        };
        self.send_letter(from, Letter::Verdict(verdict), now, out);
    }

    /// Whether a claim is still the last one, as far as this node knows.
    fn confirm(&self, claim: &Claim) -> Verdict {
        let registry = self.cluster.registry.as_deref();
        let last = registry.and_then(|registry| registry.claims.holding(claim.client));
        let is_last = last.is_none_or(|last| last.epoch.0 <= claim.confirms);
        Verdict {
            client: claim.client,
            epoch: if is_last { claim.confirms } else { 0 },
            holders: Vec::new(),
        }
    }

    /// Gives a client id to `claimant`.
    pub(super) fn decide(&mut self, claimant: Peer, claim: &Claim, now: Instant) -> Verdict {
        let wall = self.info.clock.at(now).0.max(claim.above.saturating_add(1));
        let client = claim.client;
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return Verdict {
                client,
                epoch: wall,
                holders: Vec::new(),
            };
        };
        let verdict = registry.claims.claim(client, claimant, wall);
        let before = verdict.before.map(|before| before.holder);
        let mut unheard = verdict.unheard;
        if registry.members.arbiter(client) != registry.members.own {
            // The claimant takes other nodes to be up. Nobody reports to this one, so the session may be anywhere.
            unheard = registry.members.up;
            unheard.insert(OWN);
        }
        unheard.remove(claimant);
        if let Some(before) = before {
            unheard.remove(before);
        }
        let holders = before.into_iter().chain(unheard.iter());
        let holders = holders.filter_map(|holder| registry.members.node(holder));
        Verdict {
            client,
            epoch: verdict.epoch.0,
            holders: holders.map(|node| node.0).collect(),
        }
    }
}
