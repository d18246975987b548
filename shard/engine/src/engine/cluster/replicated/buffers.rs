//! Action buffers in a cluster: sending entries to the leaders of their partitions, and storing and removing them there.
//!
//! An entry travels as the payload `created 8 | action | 0 1 | rule | 0 1 | output`.

mod levels;
mod terms;

use std::sync::Arc;

use shard_replication::PartitionId;
use store_model::{Append, Number, Operation, Release, Sequence, UnixMillis};
use wire_message::{
    Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, ShardId, TopicRef,
};

use crate::clients::Tap;
use crate::engine::cluster::Cluster;
use crate::interface::Outputs;
use crate::metrics::{Counters, Discard};
use crate::persistence::Persistence;

pub(super) use self::levels::Levels;
pub(super) use self::terms::Terms;
/// The topic of a message that carries a buffer entry. It is never routed.
const TOPIC: &str = "$buffer";

/// Stores and removes the buffer entries of the partitions that this shard leads, and applies backpressure to rules.
pub(crate) struct ActionBuffers<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) store: &'a mut Persistence,
    pub(super) counters: &'a mut Counters,
    pub(super) rules: &'a mut Tap,
    pub(super) here: ShardId,
}

impl ActionBuffers<'_> {
    /// Stores an entry that was sent to a loaded partition.
    pub(super) fn receive_entry(
        &mut self,
        partition: PartitionId,
        order_key: u64,
        message: &Message,
    ) {
        match decode_entry(order_key, message.payload()) {
            Some(append) => self.store_entry(partition, append),
            None => self.discard_undecodable(),
        }
    }

    fn discard_undecodable(&mut self) {
        self.counters.messages_dropped += 1;
        self.counters.discard(Discard::Undecodable, 1, "");
    }

    /// Appends an entry to its buffer in a loaded partition.
    pub(super) fn store_entry(&mut self, partition: PartitionId, append: Append) {
        let journal = self.store.journal_mut();
        self.cluster
            .replication()
            .buffer_terms
            .append(partition, append, journal);
    }

    /// Removes processed entries, unless their leadership term has ended: the next may have counted them again.
    pub(crate) fn release_entries(&mut self, releases: Vec<(Number, Release)>) {
        for (term, release) in releases {
            let state = self.cluster.replicated.as_ref();
            if state.is_none_or(|it| it.buffer_terms.is_current(term)) {
                self.store.push(Operation::Release(Box::new(release)));
            }
        }
    }

    /// Reports newly committed entries to the control plane.
    pub(super) fn report_entries(&mut self, out: &mut Outputs) {
        let committed = Sequence(self.store.journal().durable_through());
        self.cluster
            .replication()
            .buffer_terms
            .report_committed(committed, out);
        self.update_rule_runner();
    }

    pub(super) fn update_rule_runner(&mut self) {
        let is_behind = !self.cluster.has_room_for_addressed();
        let state = self.cluster.replication();
        let is_growing = !state.producer.can_hold_spare() && !state.reaches_all();
        let runner = &mut self.rules.state.runner;
        runner.set_cluster_state(state.settings.partitions, is_behind, is_growing);
    }

    /// Exchanges the buffers' fill levels with the other nodes. Only shard 0 does this.
    pub(super) fn exchange_levels(&mut self) {
        let (state, rules) = (self.cluster.replication(), &self.rules.state.set);
        if self.here == ShardId(0)
            && let Some(map) = state.store.map()
        {
            state
                .buffer_levels
                .exchange(&rules.options.levels, map, &mut state.channels);
        }
    }
}

/// Wraps an entry in a message for its partition.
pub(super) fn encode_entry(append: &Append, now: Instant) -> Arc<Message> {
    let parts = [
        &append.created.0.to_be_bytes()[..],
        append.action.as_bytes(),
        &[0],
        append.rule.as_bytes(),
        &[0],
        &append.output,
    ];
    let message = MessageRef {
        topic: TopicRef::new(TOPIC).expect("the topic is valid"),
        payload: &parts.concat(),
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: now,
        publisher: PublisherId::BROKER,
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

pub(super) fn decode_entry(order_key: u64, payload: &[u8]) -> Option<Append> {
    let (created, rest) = payload.split_first_chunk()?;
    let mut parts = rest.splitn(3, |byte| *byte == 0);
    Some(Append {
        action: str::from_utf8(parts.next()?).ok()?.into(),
        order_key,
        created: UnixMillis(u64::from_be_bytes(*created)),
        rule: str::from_utf8(parts.next()?).ok()?.into(),
        output: parts.next()?.into(),
    })
}
