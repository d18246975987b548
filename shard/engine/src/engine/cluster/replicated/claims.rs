//! Keeping the client IDs of clean sessions unique, as claimant and as leader. No claim ever deletes a stored session.

use core::ops::ControlFlow;

use shard_replication::{Claim, ClaimMessage, Endpoint};
use store_model::Sequence;
use wire_message::ClientId;

use super::Replicated;
use crate::clients::Clients;
use crate::key::SessionKey;

/// A claim message with its destination.
pub(super) struct Outgoing {
    pub(super) to: Endpoint,
    pub(super) claim: Claim,
    pub(super) message: ClaimMessage,
}

impl Outgoing {
    pub(super) const fn new(to: Endpoint, claim: Claim, message: ClaimMessage) -> Self {
        Self { to, claim, message }
    }
}

impl Replicated {
    /// Transfers the claim of an accepted CONNECT to its session.
    pub(super) fn attach_claim(
        &mut self,
        session: SessionKey,
        client: &ClientId,
        clients: &mut Clients,
    ) {
        let claimant = &mut self.claimant;
        let request = claimant.remove(clients.hash_of(client.as_str()));
        let request = request.expect("a clean CONNECT has claimed its ID");
        clients
            .cluster
            .set_claim_number(session, request.claim.number);
        claimant.admit(session.index(), &request);
    }

    /// Advances the report of this shard's claims by one session, which may have none. Breaks at the end, or at a full channel.
    pub(super) fn next_claim_report(
        &mut self,
        clients: &Clients,
    ) -> ControlFlow<(), Option<Outgoing>> {
        let next = self.claimant.unreported().take();
        let next = next.and_then(|it| clients.sessions.key_from(it));
        let Some((key, session)) = next.and_then(|key| clients.sessions.at(key.index())) else {
            return ControlFlow::Break(());
        };
        let leader = self.leader(self.partition_of(session.client.as_str()), clients.here);
        let is_full = leader
            .is_some_and(|to| to.node != self.settings.member.node && !self.channels.has_room(to));
        *self.claimant.unreported() = Some(key.index() + u32::from(!is_full));
        if is_full {
            return ControlFlow::Break(());
        }
        let number = clients.cluster.claim_number(key);
        ControlFlow::Continue(leader.zip(number).map(|(leader, number)| {
            let client = clients.hash_of(session.client.as_str());
            let report = ClaimMessage::Report(session.client.clone());
            Outgoing::new(leader, Claim { client, number }, report)
        }))
    }

    /// Decides a requested or reported claim as the partition's leader. Returns the eviction and the answer to send, in that order.
    pub(super) fn decide_claim(
        &mut self,
        from: Endpoint,
        claim: Claim,
        client: &ClientId,
        is_request: bool,
        clients: &Clients,
    ) -> [Option<Outgoing>; 2] {
        let partition = self.partition_of(client.as_str());
        if !self.store.is_loaded(partition) {
            return [None, None];
        }
        let committed = Sequence(clients.store.journal().durable_through());
        if !is_request && let Some(eviction) = self.will_copies.eviction_of(claim, committed) {
            return [None, Some(Outgoing::new(from, claim, eviction))];
        }
        if self
            .will_copies
            .has_missed(partition, claim, is_request, clients.now)
        {
            return [
                None,
                Some(Outgoing::new(from, claim, ClaimMessage::Evicted)),
            ];
        }
        let session = clients.find(client.as_str());
        // A report finds a conflict only after both connections have been open, as when a node was cut off.
        let is_late = !is_request;
        let is_ending = is_request && clients.store.ending(client) > 0;
        if is_ending || session.is_some_and(|key| clients.cluster.claim_number(key).is_none()) {
            let is_online =
                session.is_some_and(|key| clients.sessions.connection_of(key).is_some());
            let answer = if is_late && is_online {
                ClaimMessage::Superseded
            } else {
                ClaimMessage::Hosted
            };
            return [None, Some(Outgoing::new(from, claim, answer))];
        }
        let loser = if is_request {
            self.claims.grant(from, claim)
        } else {
            let loser = self.claims.report(from, claim);
            self.will_copies.update_outdated(claim.client, &self.claims);
            loser
        };
        let answer = if loser.is_some_and(|(holder, _)| holder != from) {
            ClaimMessage::GrantedAfterEviction
        } else {
            ClaimMessage::Granted
        };
        let eviction = if is_late {
            ClaimMessage::Superseded
        } else {
            ClaimMessage::Evicted
        };
        [
            loser.map(|(holder, lost)| Outgoing::new(holder, lost, eviction)),
            is_request.then_some(Outgoing::new(from, claim, answer)),
        ]
    }
}
