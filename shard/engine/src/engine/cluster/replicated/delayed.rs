//! Delayed messages in a cluster: each is a record of a partition, and is scheduled on that partition's leader.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::link::{DelayedFull, Purpose, Rpc};
use shard_replication::PartitionId;
use store_model::{DelayedKey, Operation, StoredDelayed, UnixMillis};
use wire_message::{Instant, Message, Qos};

use super::forwarding::FIRST_DUE;
use crate::engine::Engine;
use crate::engine::publish::DelayError;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::persistence::Watermarks;

/// How long a partition counts as full after its leader has last said so.
const FULL_FOR: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct DelayedPartitions {
    /// The messages of partitions that are being loaded. A due one must not overtake the rest of the outbox.
    loading: BTreeMap<PartitionId, Vec<StoredDelayed>>,
    /// The partitions of other shards that are at their limit.
    full_until: BTreeMap<PartitionId, Instant>,
}

impl DelayedPartitions {
    pub(super) fn load(&mut self, partition: PartitionId, record: StoredDelayed) {
        self.loading.entry(partition).or_default().push(record);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.loading.is_empty()
    }
}

impl Engine {
    /// Stores a delayed message in the partition of its client. A rule's stays on this shard if possible.
    pub(crate) fn delay_replicated(
        &mut self,
        session: Option<SessionKey>,
        due: UnixMillis,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, DelayError> {
        let is_full_here = self.delayed_handler().is_full();
        let (state, session) = (
            self.cluster.replication(),
            session.and_then(|key| self.clients.sessions.get(key)),
        );
        let own = session
            .map(|it| state.partition_of(it.client.as_str()))
            .or_else(|| state.own_partition());
        let partition = own.unwrap_or_else(|| state.partition_of(message.topic().as_str()));
        let is_full = if state.store.is_loaded(partition) {
            is_full_here
        } else {
            state.delayed.full_until.get(&partition) > Some(&now)
        };
        if is_full {
            return Err(DelayError::Full);
        }
        if session.is_some_and(|it| it.number.partition().is_some()) {
            // In the entry of its packet ID. The connection ends if the entry is abandoned.
            self.accept_delayed(partition, due, message, now, out);
            return Ok(self.clients.waits_written());
        }
        // A rule's acknowledged output cannot be refused any more. Its input waits for it, which bounds it.
        let (is_acknowledged, has_client) = (message.qos() != Qos::AtMostOnce, session.is_some());
        let is_exempt = if is_acknowledged {
            !has_client
        } else {
            self.cluster.has_room_for_addressed()
        };
        if !is_exempt && !self.cluster.admits_addressed() {
            return Err(DelayError::Unavailable);
        }
        Ok(self.send_to_partition(partition, Purpose::Delay(due.0), message, now, out))
    }

    pub(super) fn accept_delayed(
        &mut self,
        partition: PartitionId,
        due: UnixMillis,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let was_full = self.delayed_handler().is_full();
        self.store_delayed(partition, due, message, now);
        if !was_full {
            self.announce_delayed_limit(now, out);
        }
    }

    /// Writes a delayed message to a loaded partition, and schedules it.
    pub(super) fn store_delayed(
        &mut self,
        partition: PartitionId,
        due: UnixMillis,
        message: Arc<Message>,
        now: Instant,
    ) {
        let (journal, due) = (self.clients.store.journal_mut(), due.max(FIRST_DUE));
        let number = journal.take_number().in_partition(partition.0);
        journal.push(Operation::Delay {
            number,
            due,
            message: Arc::clone(&message),
        });
        self.restore_delayed(
            StoredDelayed {
                key: DelayedKey { due, number },
                message,
            },
            now,
        );
    }

    pub(super) fn schedule_loaded_delayed(&mut self, now: Instant) {
        let state = self.cluster.replication();
        let loaded: Vec<_> = state
            .delayed
            .loading
            .keys()
            .copied()
            .filter(|id| state.store.is_loaded(*id))
            .collect();
        for partition in loaded {
            let mut records = self
                .cluster
                .replication()
                .delayed
                .loading
                .remove(&partition)
                .unwrap_or_default();
            records.sort_by_key(|it| it.key.due);
            for record in records {
                self.restore_delayed(record, now);
            }
        }
    }

    pub(super) fn unload_delayed(&mut self, lost: &BTreeSet<PartitionId>) {
        self.cluster
            .replication()
            .delayed
            .loading
            .retain(|id, _| !lost.contains(id));
        self.delayed.unload(|key| {
            key.number
                .partition()
                .is_some_and(|id| lost.contains(&PartitionId(id)))
        });
    }

    /// Tells all other shards if this one is at its limit.
    pub(super) fn announce_delayed_limit(&mut self, now: Instant, out: &mut Outputs) {
        if !self.delayed_handler().is_full() {
            return;
        }
        let state = self.cluster.replication();
        let led =
            (0..state.settings.partitions).filter(|id| state.store.is_loaded(PartitionId(*id)));
        let notice = DelayedFull {
            partitions: led.collect(),
        };
        for to in self.cluster.members.others() {
            self.send_rpc(to, Rpc::DelayedFull(notice.clone()), now, out);
        }
    }

    pub(crate) fn handle_delayed_full(&mut self, notice: &DelayedFull, now: Instant) {
        let full = notice
            .partitions
            .iter()
            .map(|id| (PartitionId(*id), now + FULL_FOR));
        self.cluster.replication().delayed.full_until.extend(full);
    }
}
