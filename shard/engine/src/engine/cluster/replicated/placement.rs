//! Decides where a CONNECT runs, and acquires its client ID.
//!
//! A clean session runs on the accepting node, which claims the ID from its partition's leader. Any other runs on that leader.

use core::ops::ControlFlow;

use shard_replication::{
    Claim, ClaimMessage, ClaimNumber, Endpoint, PartitionId, PartitionMap, Service,
};
use store_model::{Number, Operation};
use wire_message::{ClientId, Instant, PublisherId, ShardId};
use wire_mqtt::ReasonCode;

use super::Replicated;
use super::claimant::ClaimRequest;
use super::claims::Outgoing;
use super::limits::CLAIM_REPORTS_PER_TICK_MAX;
use super::readiness::Stage;
use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{CopyOutcome, Outputs};
use crate::key::{ConnectionKey, SessionKey};

impl Replicated {
    /// The partition of a copied session, if this shard can write it.
    pub(crate) fn admit_copy(&self, client: &str, hash: u64) -> Result<u16, CopyOutcome> {
        let partition = self.partition_of(client);
        if !self.serves(partition) {
            return Err(CopyOutcome::Elsewhere);
        }
        if self.claims.number_of(hash).is_some() {
            return Err(CopyOutcome::Kept);
        }
        Ok(partition.0)
    }

    /// Whether this shard leads a partition, and its sessions' filters have been in force since. A change of other leaders does not matter.
    pub(crate) fn serves(&self, partition: PartitionId) -> bool {
        self.store.is_loaded(partition)
            && (self.readiness.stage() == Stage::Routing || self.has_routed_to(partition))
            && !self.absence.is_isolated()
    }

    /// Whether a partition has the same leader as in the last epoch in which this shard was routing, and was not suspended then.
    pub(super) fn has_routed_to(&self, partition: PartitionId) -> bool {
        let leader = self
            .store
            .map()
            .and_then(|map| map.partition(partition)?.leader);
        let view = self.producer.view();
        leader.is_some_and(|it| it.epoch <= view.epoch) && !view.suspended.contains(&partition)
    }

    /// The shard that leads a partition of shard `here`, if it can be reached.
    pub(super) fn leader(&self, partition: PartitionId, here: ShardId) -> Option<Endpoint> {
        let member = self.store.map()?.partition(partition)?.leader?.member;
        let own = (member == self.settings.member).then(|| self.endpoint(here));
        own.or_else(|| self.channels.route(member, partition))
    }

    pub(super) const fn endpoint(&self, shard: ShardId) -> Endpoint {
        Endpoint {
            node: self.settings.member.node,
            shard,
        }
    }
}

impl Engine {
    /// Moves, proxies or parks a CONNECT that cannot run on this shard now.
    pub(in crate::engine::cluster) fn place_connect(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        is_clean: bool,
        out: &mut Outputs,
    ) -> Option<Step> {
        let (now, here) = (self.clients.now, self.info.shard);
        let (is_tunneled, is_authenticated) = (
            self.cluster.is_tunneled(key),
            self.clients.granted_at(key).is_some(),
        );
        let state = self.cluster.replication();
        let pending = self.clients.connections.get_mut(key)?.pending_mut();
        // After a redirect, the partition is that of the ID which the authenticator will assign.
        let expected = pending.partition;
        let partition = expected
            .filter(|_| !is_authenticated)
            .unwrap_or_else(|| state.partition_of(client.as_str()));
        let home = partition.shard(self.info.shards);
        if is_tunneled && (expected != Some(partition) || home != here) {
            return Some(self.redirect_tunneled(key, partition, now, out));
        }
        let is_hosted = expected.is_some() || !is_clean;
        pending.partition = is_hosted.then_some(partition);
        if home != here {
            return Some(self.hand_over_to_home(key, home, out));
        }
        if !is_hosted || state.serves(partition) {
            return None;
        }
        let leader = state
            .leader(partition, here)
            .filter(|it| *it != state.endpoint(here));
        if let Some(leader) = leader.filter(|_| !is_tunneled) {
            self.clients.name_connecting(key, client.clone());
            return Some(self.open_proxy(key, client, leader, partition));
        }
        if now
            >= *pending
                .until
                .get_or_insert(now + state.settings.session_wait)
        {
            let why = Some("The session's partition has no reachable leader");
            self.clients.name_connecting(key, client.clone());
            return Some(self.refuse_connect(key, ReasonCode::ServerUnavailable, why, now, out));
        }
        state.unplaced.push(key);
        self.clients.park(key, Wait::Claimed);
        Some(Step::Parked)
    }

    /// Retries the CONNECT packets that wait for their partition's leader.
    pub(super) fn resume_unplaced(&mut self, out: &mut Outputs) {
        for key in core::mem::take(&mut self.cluster.replication().unplaced) {
            self.clients.resume(key, Wait::Claimed, out);
        }
    }

    /// Places the clients again if the map has another number of partitions than was assumed. That happens only with
    /// the first version that this node gets of a map, so it hosts no sessions, and all that it has are clean.
    pub(super) fn adopt_partition_count(&mut self, now: Instant, out: &mut Outputs) {
        let state = self.cluster.replication();
        let count = state.store.map().map(PartitionMap::partition_count);
        let Some(count) = count.filter(|it| *it != state.settings.partitions) else {
            return;
        };
        let sessions = self.clients.sessions.iter().map(|(_, it)| it);
        let misplaced: Vec<_> = sessions
            .filter(|it| {
                PartitionId::of(it.client.as_str(), count).shard(self.info.shards)
                    != self.info.shard
            })
            .filter_map(|it| it.connection)
            .collect();
        for key in misplaced {
            self.disconnect(key, ReasonCode::UseAnotherServer, now, out);
        }
        let state = self.cluster.replication();
        state.settings.partitions = count;
        for request in state.claimant.requests() {
            state.claimant.remove(request.claim.client);
            state.unplaced.push(request.connection);
        }
        for key in state.unplaced.clone() {
            // The partition of a proxied CONNECT comes from the accepting node's map.
            if !self.cluster.is_tunneled(key)
                && let Some(connection) = self.clients.connections.get_mut(key)
            {
                connection.pending_mut().partition = None;
            }
        }
        self.action_buffers().update_rule_runner();
    }

    /// Takes the client ID for an authenticated CONNECT. Returns the outcome if that cannot proceed.
    pub(in crate::engine::cluster) fn acquire_client_id(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        out: &mut Outputs,
    ) -> Option<Step> {
        let Some(partition) = self.clients.pending(key).and_then(|it| it.partition) else {
            return (!self.claim_client_id(key, client, out)).then_some(Step::Parked);
        };
        if partition != self.cluster.replication().partition_of(client.as_str()) {
            let (why, now) = (
                Some("The authenticator assigns varying client IDs"),
                self.clients.now,
            );
            self.clients.name_connecting(key, client.clone());
            return Some(self.refuse_connect(key, ReasonCode::ServerUnavailable, why, now, out));
        }
        self.revoke_claim(client, out);
        None
    }

    /// Completes [`Self::acquire_client_id`] for the session of an accepted CONNECT.
    pub(in crate::engine::cluster) fn bind_client_id(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        client: &ClientId,
    ) {
        match self.clients.pending(key).and_then(|it| it.partition) {
            None => {
                self.cluster
                    .replication()
                    .attach_claim(session, client, &mut self.clients);
            }
            Some(partition) if self.clients.sessions.stored(session).is_none() => {
                // A write without effect. CONNACK waits for its commit, so a deposed leader cannot deny that there is a session.
                let session = Number(0).in_partition(partition.0);
                self.clients.store.push(Operation::DropWill { session });
            }
            Some(_) => {}
        }
    }

    /// Returns true once the claim is granted or has timed out, and otherwise parks the CONNECT.
    fn claim_client_id(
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
        self.send_to_leader(client, claim, ClaimMessage::Request(client.clone()), out);
        false
    }

    pub(in crate::engine::cluster) fn release_client_id(
        &mut self,
        client: &ClientId,
        number: ClaimNumber,
        out: &mut Outputs,
    ) {
        let claim = Claim {
            client: self.clients.hash_of(client.as_str()),
            number,
        };
        self.send_to_leader(client, claim, ClaimMessage::Release, out);
    }

    /// Evicts a clean connection whose client connects to the leader.
    pub(super) fn revoke_claim(&mut self, client: &ClientId, out: &mut Outputs) {
        let hash = self.clients.hash_of(client.as_str());
        if let Some((holder, claim)) = self.cluster.replication().claims.revoke(hash) {
            self.send_claim_message(Outgoing::new(holder, claim, ClaimMessage::Evicted), out);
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
                self.send_to_leader(&client, claim, ClaimMessage::Request(client.clone()), out);
            }
        }
    }

    /// Continues to report the claims of this shard's sessions.
    pub(super) fn report_claims(&mut self, out: &mut Outputs) {
        for _ in 0..CLAIM_REPORTS_PER_TICK_MAX {
            match self.cluster.replication().next_claim_report(&self.clients) {
                ControlFlow::Break(()) => return,
                ControlFlow::Continue(None) => {}
                ControlFlow::Continue(Some(report)) => self.send_claim_message(report, out),
            }
        }
    }

    /// After an absence, evicts the clients whose wills were copied late, because a client announces itself only when it connects.
    pub(super) fn evict_late_copies(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..CLAIM_REPORTS_PER_TICK_MAX {
            let state = self.cluster.replication();
            if !state.has_recovered(now) {
                return;
            }
            let Some(claim) = state.late_copies.pop() else {
                return;
            };
            let here = state.endpoint(self.info.shard);
            self.handle_claim_answer(here, claim, &ClaimMessage::Evicted, out);
        }
    }

    fn send_to_leader(
        &mut self,
        client: &ClientId,
        claim: Claim,
        message: ClaimMessage,
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        if let Some(leader) = state.leader(state.partition_of(client.as_str()), self.info.shard) {
            self.send_claim_message(Outgoing::new(leader, claim, message), out);
        }
    }

    fn send_claim_message(&mut self, outgoing: Outgoing, out: &mut Outputs) {
        let Outgoing { to, claim, message } = outgoing;
        let state = self.cluster.replication();
        if to == state.endpoint(self.info.shard) {
            self.handle_claim_message(to, claim, &message, out);
        } else {
            state
                .channels
                .send(to, Service::Claim, |frame| message.encode(claim, frame));
        }
    }

    pub(super) fn handle_claim_message(
        &mut self,
        from: Endpoint,
        claim: Claim,
        message: &ClaimMessage,
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        let (client, is_request) = match message {
            ClaimMessage::Request(client) => (client, true),
            ClaimMessage::Report(client) => (client, false),
            ClaimMessage::Release => return state.claims.release(from, claim),
            ClaimMessage::Granted
            | ClaimMessage::GrantedAfterEviction
            | ClaimMessage::Hosted
            | ClaimMessage::Evicted
            | ClaimMessage::Superseded => {
                return self.handle_claim_answer(from, claim, message, out);
            }
        };
        // A will that this leader has yet to route must precede the client's next connection, which repeats its request.
        let has_will = self.internal.wills.contains(PublisherId(claim.client | 1));
        if is_request && has_will && from != state.endpoint(self.info.shard) {
            return;
        }
        let messages = state.decide_claim(from, claim, client, is_request, &self.clients);
        for outgoing in messages.into_iter().flatten() {
            self.send_claim_message(outgoing, out);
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
                session.filter(|key| self.clients.cluster.claim_number(*key) == Some(claim.number));
            if let Some(key) = session.filter(|_| *answer == ClaimMessage::Superseded) {
                self.clients.discard_will(key);
            }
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
            if *answer != ClaimMessage::Hosted {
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
