//! Decides where a CONNECT runs: on the accepting node if the session is clean, and otherwise on its partition's leader.

use shard_replication::{Endpoint, PartitionId};
use store_model::{Number, Operation};
use wire_message::{ClientId, ShardId};
use wire_mqtt::ReasonCode;

use super::Replicated;
use super::readiness::Stage;
use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};

impl Replicated {
    /// Whether this shard leads a partition, and its sessions' filters are in force.
    pub(super) fn serves(&self, partition: PartitionId) -> bool {
        self.store.is_loaded(partition)
            && self.readiness.stage() == Stage::Routing
            && self.isolated_since.is_none()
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
    pub(crate) fn place_connect(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        is_clean: bool,
        out: &mut Outputs,
    ) -> Option<Step> {
        let (now, here) = (self.clients.now, self.info.shard);
        let (is_tunneled, is_authenticated) = (
            self.is_tunneled(key),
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
            return Some(self.send_home(key, home, out));
        }
        if !is_hosted || state.serves(partition) {
            return None;
        }
        let leader = state
            .leader(partition, here)
            .filter(|it| *it != state.endpoint(here));
        if let Some(leader) = leader.filter(|_| !is_tunneled) {
            return Some(self.open_proxy(key, client, leader, partition));
        }
        if now
            >= *pending
                .until
                .get_or_insert(now + state.settings.session_wait)
        {
            let why = Some("The session's partition has no reachable leader");
            return Some(self.refuse_connect(key, ReasonCode::ServerUnavailable, why, now, out));
        }
        state.unplaced.push(key);
        self.clients.park(key, Wait::Claimed);
        Some(Step::Parked)
    }

    pub(super) fn resume_unplaced(&mut self, out: &mut Outputs) {
        for key in core::mem::take(&mut self.cluster.replication().unplaced) {
            self.clients.resume(key, Wait::Claimed, out);
        }
    }

    /// Takes the client ID for an authenticated CONNECT. Returns the outcome if that cannot proceed.
    pub(crate) fn acquire_client_id(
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
            return Some(self.refuse_connect(key, ReasonCode::ServerUnavailable, why, now, out));
        }
        self.revoke_claim(client, out);
        None
    }

    /// Completes [`Self::acquire_client_id`] for the session of an accepted CONNECT.
    pub(crate) fn bind_client_id(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        client: &ClientId,
    ) {
        match self.clients.pending(key).and_then(|it| it.partition) {
            None => self.attach_claim(session, client),
            Some(partition) if self.clients.stored(session).is_none() => {
                // A write without effect. CONNACK waits for its commit, so a deposed leader cannot deny that there is a session.
                let session = Number(0).in_partition(partition.0);
                self.clients.store.push(Operation::DropWill { session });
            }
            Some(_) => {}
        }
    }

    /// Puts the number of a new stored session into the partition of its CONNECT, if it has one.
    pub(crate) fn session_number(&self, key: ConnectionKey, number: Number) -> Number {
        let partition = self.clients.pending(key).and_then(|it| it.partition);
        partition
            .filter(|_| number != Number(0))
            .map_or(number, |it| number.in_partition(it.0))
    }
}
