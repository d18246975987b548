//! Keeping the client IDs of clean sessions unique, as claimant and as leader. No claim ever deletes a stored session.

use shard_replication::{Claim, ClaimMessage, Endpoint, PartitionId, Service};
use wire_message::{ClientId, Instant};

use super::claimant::ClaimRequest;
use super::limits::CLAIM_REPORTS_PER_TICK_MAX;
use crate::clients::Wait;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};

impl Engine {
    /// Returns true once the claim is granted or has timed out, and otherwise parks the CONNECT.
    pub(super) fn claim_client_id(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        out: &mut Outputs,
    ) -> bool {
        let (now, hash) = (self.clients.now, self.clients.hash_of(client.as_str()));
        let state = self.cluster.replication();
        if state
            .claimant
            .request(hash)
            .is_some_and(|it| it.connection == key)
        {
            return true;
        }
        let claim = state.claimant.new_claim(hash, self.info.clock.at(now));
        let request = ClaimRequest {
            claim,
            client: client.clone(),
            connection: key,
            deadline: now + state.settings.session_wait,
            is_granted: false,
        };
        if let Some(earlier) = state.claimant.insert(request) {
            self.close_claimant(earlier.connection, out);
        }
        self.clients.park(key, Wait::Claimed);
        self.send_to_leader(client, (claim, ClaimMessage::Request(client.clone())), out);
        false
    }

    pub(super) fn attach_claim(&mut self, session: SessionKey, client: &ClientId) {
        let claimant = &mut self.cluster.replication().claimant;
        let request = claimant.remove(self.clients.hash_of(client.as_str()));
        let request = request.expect("a clean CONNECT has claimed its ID");
        self.clients
            .cluster
            .set_epoch(session, request.claim.number);
        if !request.is_granted {
            let next = claimant.unreported().get_or_insert(u32::MAX);
            *next = session.index().min(*next);
        }
    }

    pub(crate) fn release_client_id(&mut self, client: &ClientId, number: u64, out: &mut Outputs) {
        let claim = Claim {
            client: self.clients.hash_of(client.as_str()),
            number,
        };
        self.send_to_leader(client, (claim, ClaimMessage::Release), out);
    }

    /// Evicts a clean connection whose client connects to the leader.
    pub(super) fn revoke_claim(&mut self, client: &ClientId, out: &mut Outputs) {
        let hash = self.clients.hash_of(client.as_str());
        if let Some((holder, claim)) = self.cluster.replication().claims.revoke(hash) {
            self.send_claim_message(holder, (claim, ClaimMessage::Evicted), out);
        }
    }

    pub(super) fn resume_deferred_claims(&mut self, now: Instant, out: &mut Outputs) {
        while let Some(key) = self.cluster.replication().claimant.pop_due(now) {
            self.clients.resume(key, Wait::Claimed, out);
        }
    }

    pub(super) fn retry_claims(&mut self, now: Instant, out: &mut Outputs) {
        for request in self.cluster.replication().claimant.requests() {
            let ClaimRequest {
                claim,
                client,
                connection,
                ..
            } = request;
            if !self.clients.connections.contains(connection) {
                self.cluster.replication().claimant.remove(claim.client);
                self.release_client_id(&client, claim.number, out);
            } else if now >= request.deadline {
                self.clients.resume(connection, Wait::Claimed, out);
            } else if !request.is_granted {
                self.send_to_leader(&client, (claim, ClaimMessage::Request(client.clone())), out);
            }
        }
    }

    /// Continues to report the claims of this shard's sessions.
    pub(super) fn report_claims(&mut self, out: &mut Outputs) {
        for _ in 0..CLAIM_REPORTS_PER_TICK_MAX {
            let (state, sessions) = (self.cluster.replication(), &self.clients.sessions);
            let next = state
                .claimant
                .unreported()
                .take()
                .and_then(|it| sessions.key_from(it));
            let Some((key, session)) = next.and_then(|key| sessions.at(key.index())) else {
                return;
            };
            let leader = state.leader(state.partition_of(session.client.as_str()), self.info.shard);
            let is_full = leader.is_some_and(|to| {
                to.node != state.settings.member.node && !state.channels.has_room(to)
            });
            *state.claimant.unreported() = Some(key.index() + u32::from(!is_full));
            if is_full {
                return;
            }
            let number = self.clients.cluster.epoch(key);
            if let Some(leader) = leader.filter(|_| number != 0) {
                let client = self.clients.hash_of(session.client.as_str());
                let report = ClaimMessage::Report(session.client.clone());
                self.send_claim_message(leader, (Claim { client, number }, report), out);
            }
        }
    }

    fn send_to_leader(
        &mut self,
        client: &ClientId,
        message: (Claim, ClaimMessage),
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        if let Some(leader) = state.leader(state.partition_of(client.as_str()), self.info.shard) {
            self.send_claim_message(leader, message, out);
        }
    }

    fn send_claim_message(
        &mut self,
        to: Endpoint,
        (claim, message): (Claim, ClaimMessage),
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        if to == state.endpoint(self.info.shard) {
            self.handle_claim_message(to, (claim, message), out);
        } else {
            state
                .channels
                .send(to, Service::Claim, |frame| message.encode(claim, frame));
        }
    }

    pub(super) fn handle_claim_message(
        &mut self,
        from: Endpoint,
        (claim, message): (Claim, ClaimMessage),
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        let (client, is_request) = match &message {
            ClaimMessage::Request(client) => (client, true),
            ClaimMessage::Report(client) => (client, false),
            ClaimMessage::Release => return state.claims.release(from, claim),
            ClaimMessage::Granted
            | ClaimMessage::GrantedAfterEviction
            | ClaimMessage::Hosted
            | ClaimMessage::Evicted => {
                return self.handle_claim_answer(from, claim, &message, out);
            }
        };
        if !state.store.is_loaded(state.partition_of(client.as_str())) {
            return;
        }
        let session = self.clients.find(client.as_str());
        let is_ending = is_request && self.clients.store.ending(client) > 0;
        if is_ending || session.is_some_and(|key| self.clients.cluster.epoch(key) == 0) {
            return self.send_claim_message(from, (claim, ClaimMessage::Hosted), out);
        }
        let loser = if is_request {
            state.claims.grant(from, claim)
        } else {
            state.claims.report(from, claim)
        };
        if let Some((holder, lost)) = loser {
            self.send_claim_message(holder, (lost, ClaimMessage::Evicted), out);
        }
        if is_request {
            let answer = if loser.is_some_and(|(holder, _)| holder != from) {
                ClaimMessage::GrantedAfterEviction
            } else {
                ClaimMessage::Granted
            };
            self.send_claim_message(from, (claim, answer), out);
        }
    }

    fn handle_claim_answer(
        &mut self,
        from: Endpoint,
        claim: Claim,
        answer: &ClaimMessage,
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        let is_deferred = *answer == ClaimMessage::GrantedAfterEviction;
        let is_granted = is_deferred || *answer == ClaimMessage::Granted;
        let Some(request) = state
            .claimant
            .request(claim.client)
            .filter(|it| it.claim == claim)
        else {
            let session = self.clients.find_hashed(claim.client);
            let session =
                session.filter(|key| self.clients.cluster.epoch(*key) == claim.number.max(1));
            if !is_granted
                && let Some(session) = session.and_then(|key| self.clients.sessions.get(key))
            {
                self.take_over(session.client.clone().as_str(), true, self.clients.now, out);
            }
            return;
        };
        let key = request.connection;
        let partition = PartitionId::of(request.client.as_str(), state.settings.partitions);
        let leader = state
            .store
            .map()
            .and_then(|map| map.partition(partition)?.leader);
        if leader.is_none_or(|it| it.member.node != from.node) {
            // The request is repeated to the current leader.
            return;
        }
        request.is_granted = is_granted;
        if is_deferred {
            return state.claimant.defer(claim, self.clients.now);
        }
        if !is_granted {
            state.claimant.remove(claim.client);
            if *answer == ClaimMessage::Evicted {
                return self.close_claimant(key, out);
            }
            if let Some(connection) = self.clients.connections.get_mut(key) {
                connection.pending_mut().partition = Some(partition);
            }
        }
        self.clients.resume(key, Wait::Claimed, out);
    }

    fn close_claimant(&mut self, key: ConnectionKey, out: &mut Outputs) {
        if self.clients.connections.contains(key) {
            self.close(key, self.clients.now, out);
        }
    }
}
