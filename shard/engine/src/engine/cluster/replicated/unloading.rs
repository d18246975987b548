//! Removes lost partitions from memory, over several turns.
//!
//! Their abandoned entries count as durable, so the engine takes no event of the store until their sessions are gone. Meanwhile
//! those sessions behave like the ones of a leader that has not heard of its deposition.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_replication::{ClaimTable, PartitionId, PartitionMap};
use store_model::Event;
use wire_message::Instant;

use super::limits::{UNLOAD_VISITS_PER_TURN_MAX, UNLOADS_PER_TURN_MAX};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::SessionKey;

/// The partitions that are being unloaded, and the inputs that wait for that.
#[derive(Debug, Default)]
pub(super) struct Unloading {
    lost: BTreeSet<PartitionId>,
    /// The index of the next session to visit.
    position: u32,
    /// Bounded by the reads that the store may have outstanding.
    answers: Vec<Event>,
    next_map: Option<Arc<PartitionMap>>,
}

impl Unloading {
    pub(super) fn defer_answer(&mut self, answer: Event) {
        self.answers.push(answer);
    }

    pub(super) fn defer_map(&mut self, map: Arc<PartitionMap>) {
        if self
            .next_map
            .as_ref()
            .is_none_or(|it| it.version() < map.version())
        {
            self.next_map = Some(map);
        }
    }
}

impl Engine {
    /// Whether lost partitions are still in memory. A later map takes effect only afterwards.
    #[must_use]
    pub fn is_unloading(&self) -> bool {
        self.cluster
            .replicated
            .as_ref()
            .is_some_and(|it| it.unloading.is_some())
    }

    pub(super) fn begin_unloading(
        &mut self,
        lost: BTreeSet<PartitionId>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        // All claims are reported again in the new epoch.
        state.claims = ClaimTable::default();
        state.unloading = Some(Unloading {
            lost,
            ..Unloading::default()
        });
        self.continue_unloading(now, out);
    }

    pub(super) fn continue_unloading(&mut self, now: Instant, out: &mut Outputs) {
        let Some(mut unloading) = self.cluster.replication().unloading.take() else {
            return;
        };
        let is_done = self.unload_sessions(&mut unloading, now, out)
            && self.withdraw_placeholders(&unloading.lost, out);
        let lost = &unloading.lost;
        self.withdraw_lost(lost, out);
        if !is_done {
            self.cluster.replication().unloading = Some(unloading);
            return;
        }
        // After the sessions, whose redispatches this cancels too.
        self.unload_delayed(lost);
        self.group_backlog.unload(lost);
        self.cluster.replication().will_copies.unload(lost);
        self.outbox_writer().unload_outbox(lost);
        self.cluster.replication().imports.abandon(lost, out);
        self.cluster.replication().buffer_terms.end(lost, out);
        self.with_streams(out, |it| it.unload_partitions(lost));
        self.clients.cluster.filter_mut().unload(lost);
        for answer in unloading.answers {
            self.handle_replica_store(answer, now, out);
        }
        if let Some(map) = unloading.next_map {
            self.set_partition_map(map, now, out);
        }
    }

    /// Unloads the next hosted sessions. Returns true after the last.
    fn unload_sessions(
        &mut self,
        unloading: &mut Unloading,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let (mut visits, mut unloads) = (0, 0);
        while visits < UNLOAD_VISITS_PER_TURN_MAX && unloads < UNLOADS_PER_TURN_MAX {
            let Some(key) = self.clients.sessions.key_from(unloading.position) else {
                return true;
            };
            unloading.position = key.index() + 1;
            visits += 1;
            let (state, session) = (self.cluster.replication(), self.clients.sessions.get(key));
            if session.is_some_and(|it| {
                unloading
                    .lost
                    .contains(&state.partition_of(it.client.as_str()))
            }) && self.clients.cluster.claim_number(key).is_none()
            {
                self.unload_session(key, now, out);
                unloads += 1;
            }
        }
        false
    }

    /// The replicas drop whatever this writes.
    fn unload_session(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        if self.clients.sessions.stored(key).is_some() {
            // The next leader publishes it.
            self.clients.discard_will(key);
        }
        self.disconnect_hosted(key, now, out);
        if self.clients.sessions.stored(key).is_some() {
            self.clients.counters.session_moved_out += 1;
            self.remove_session(key, out);
        } else if self.clients.sessions.contains(key) {
            self.end_session(key, now, out);
        }
    }

    /// Withdraws the next placeholders. Returns true after the last.
    fn withdraw_placeholders(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) -> bool {
        for _ in 0..UNLOADS_PER_TURN_MAX {
            let Some(interested) = self.cluster.replication().placeholders.pop(lost) else {
                return true;
            };
            self.interest_handler().withdraw(&interested, out);
        }
        false
    }
}
