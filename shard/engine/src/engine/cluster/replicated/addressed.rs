//! Messages that are addressed to a partition instead of a topic. Each is applied once, on the partition's leader, in its sender's order.

use std::sync::Arc;

use cluster_link::link::{DeliveryTag, Purpose, Target};
use shard_replication::PartitionId;
use store_model::UnixMillis;
use wire_message::{Instant, Message, ShardId};

use super::readiness::Stage;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::InboundLinkKey;
use crate::persistence::Watermarks;
use crate::routing::Envelope;

impl Engine {
    /// Whether an input may be accepted that sends to a partition. If not, it is resumed with those that wait for the store.
    pub(crate) fn admits_addressed(&mut self) -> bool {
        let state = self.cluster.replication();
        state
            .producer
            .admit(state.readiness.stage() == Stage::Routing)
    }

    /// Whether the unconfirmed messages are below their bound, for inputs that cannot wait.
    pub(crate) fn has_room_for_addressed(&self) -> bool {
        self.cluster
            .replicated
            .as_ref()
            .is_none_or(|it| it.producer.has_room())
    }

    /// Sends a message to a partition as soon as that has a leader, and returns the watermark of its commit.
    pub(crate) fn send_to_partition(
        &mut self,
        partition: PartitionId,
        purpose: Purpose,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) -> Watermarks {
        self.send_addressed(
            message,
            Target::Partition(partition.0, purpose),
            None,
            now,
            out,
        )
    }

    pub(super) fn send_addressed(
        &mut self,
        message: Arc<Message>,
        target: Target,
        identity: Option<(u64, u64)>,
        now: Instant,
        out: &mut Outputs,
    ) -> Watermarks {
        let producer = &mut self.cluster.replication().producer;
        producer.enqueue(message, target, identity);
        let waits = producer.watermark();
        if producer.unsent() == 1 {
            self.retransmit(now, out);
        }
        waits
    }

    /// Transmits the producer's next message. Returns false if it must wait.
    pub(super) fn transmit_addressed(
        &mut self,
        message: &Arc<Message>,
        tag: DeliveryTag,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let to = self.leader_shard(tag.target);
        let waits = to.and_then(|to| {
            self.transmit_to(to, &mut Envelope::shared(message, now), tag, now, out)
        });
        if let Some(waits) = &waits {
            self.cluster.replication().producer.mark_sent(&[], waits);
        }
        waits.is_some()
    }

    /// The local shard, or the node, that leads the target.
    fn leader_shard(&self, target: Target) -> Option<ShardId> {
        let (state, partition) = (self.cluster.replicated.as_ref()?, partition_of(target));
        let node = state.store.map()?.partition(partition)?.leader?.member.node;
        if node == state.settings.member.node {
            return Some(partition.shard(self.info.shards));
        }
        Some(self.node_shard(self.cluster.members.peer(node)?))
    }

    /// Passes another node's message to the shard of its partition. Returns false if the link is blocked.
    pub(crate) fn receive_addressed(
        &mut self,
        link: InboundLinkKey,
        envelope: &mut Envelope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let tag = envelope.tag.unwrap_or_default();
        let to = partition_of(tag.target).shard(self.info.shards);
        let Some(waits) = self.transmit_to(to, envelope, tag, now, out) else {
            self.internal.block(link);
            return false;
        };
        self.confirm_after(link, tag, waits);
        true
    }

    /// Applies a message to a loaded partition. What this writes there is atomic with the producer's number.
    pub(super) fn apply_addressed(
        &mut self,
        partition: PartitionId,
        purpose: Purpose,
        message: &Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) {
        match purpose {
            Purpose::Buffer(order_key) => self.receive_entry(partition, order_key, message),
            Purpose::Delay(due) => {
                self.accept_delayed(partition, UnixMillis(due), Arc::clone(message), now, out);
            }
            Purpose::Group => self.apply_assignments(partition, message, now, out),
        }
    }
}

fn partition_of(target: Target) -> PartitionId {
    let Target::Partition(id, _) = target else {
        unreachable!("the message is addressed to a partition");
    };
    PartitionId(id)
}
