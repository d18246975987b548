//! Messages that are addressed to a partition instead of a topic: delayed messages, buffer entries, and assignments to members of
//! shared subscriptions. Each is applied once, on the partition's leader, in its sender's order.

use std::sync::Arc;

use cluster_link::link::{
    DeliveryTag, MessageIdentity, Picked, Purpose, QueuePosition, Rpc, Target,
};
use shard_replication::PartitionId;
use store_model::{Append, DelayedKey, Due, Operation, StoredDelayed, UnixMillis};
use wire_message::{Instant, Message, Qos, ShardId};

use super::Replicated;
use super::buffers::encode_entry;
use crate::engine::Engine;
use crate::engine::cluster::Cluster;
use crate::engine::publish::OutboxRecord;
use crate::engine::publish::{Assignment, DelayError, split_header};
use crate::interface::{Address, GroupPick, Outputs};
use crate::key::{InboundLinkKey, SessionKey};
use crate::persistence::Watermarks;
use crate::routing::Envelope;
use crate::rules::partition_of_key;

/// A QoS 2 message for which its sender wants members of shared subscriptions named.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    pub(super) from: Address,
    pub(super) position: QueuePosition,
    pub(super) identity: Option<MessageIdentity>,
}

impl Cluster {
    /// Whether a message for a partition can be accepted now. If not, its source is resumed with those that wait for the store.
    pub(in crate::engine::cluster) fn admits_addressed(&mut self) -> bool {
        let state = self.replication();

        let is_routing = state.reaches_all() || state.is_sending() && state.producer.can_hold();
        state.producer.admit(is_routing)
    }

    /// The same for a message that can be refused, and so is parked while its partition's leader is replaced.
    fn admits_for(&mut self, partition: PartitionId) -> bool {
        let state = self.replication();
        if state.has_routed_to(partition) {
            self.admits_addressed()
        } else {
            state.producer.admit(false)
        }
    }
}

impl Engine {
    /// Sends a message to a partition as soon as that has a leader, and returns the watermark of its commit.
    pub(in crate::engine::cluster) fn send_to_partition(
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
        identity: Option<MessageIdentity>,
        now: Instant,
        out: &mut Outputs,
    ) -> Watermarks {
        let producer = &mut self.cluster.replication().producer;
        producer.enqueue(message, target, identity);
        let waits = producer.last_watermark();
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
        // Even if that leader is deposed: it may still commit a later number, which would make this one a duplicate.
        let leaders = &self.cluster.replication().producer.view().leaders;
        let leader = leaders
            .get(usize::from(partition_of(tag.target).0))
            .copied();
        let waits = leader.and_then(|leader| match leader {
            Some(to) => self.transmit_to(to, &mut Envelope::shared(message, now), tag, now, out),
            None => Some(Watermarks::NONE),
        });
        if let Some(waits) = &waits {
            let producer = &mut self.cluster.replication().producer;
            let suspended = &producer.view().suspended;
            let is_held = suspended.contains(&partition_of(tag.target));
            producer.mark_sent(&[], waits, is_held);
        }
        waits.is_some()
    }

    /// Passes another node's message to the shard of its partition. Returns false if the link is blocked.
    pub(in crate::engine::cluster) fn receive_addressed(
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
        self.cluster.confirm_after(link, tag, waits);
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
            Purpose::Buffer(order_key) => self
                .action_buffers()
                .receive_entry(partition, order_key, message),
            Purpose::Delay(due) => {
                self.accept_delayed(partition, UnixMillis(due), Arc::clone(message), now, out);
            }
            Purpose::Will => self.replicated_wills().apply(partition, message),
            Purpose::Group => self.apply_assignments(partition, message, now, out),
        }
    }

    /// Picks a member for each group, and tells the producer. Only an unreplicated member gets the message now.
    pub(super) fn answer_offer(
        &mut self,
        envelope: &mut Envelope<'_>,
        picks: &[GroupPick],
        offer: Offer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let is_expired = !picks.is_empty() && self.is_expired(envelope.message(), now);
        self.budget.charge(picks.len());
        for pick in picks {
            let mut answer = Picked {
                position: offer.position,
                number: offer.identity.map_or(0, |it| it.number.to_bits()),
                group: pick.hash,
                is_done: is_expired,
                member: None,
            };
            if !is_expired && let Some((id, member)) = self.pick_member(envelope.message(), *pick) {
                answer.member = self.clients.describe_member(&member);
                answer.is_done = answer.member.is_none()
                    && self.deliver_to_member(envelope, pick.hash, (id, member), now, out);
            }
            self.send_rpc(offer.from, Rpc::Picked(answer), now, out);
        }
    }

    /// Delivers to the assigned members of this partition. All other assignments go to its outbox.
    pub(super) fn apply_assignments(
        &mut self,
        partition: PartitionId,
        message: &Message,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some((assignments, message)) = split_header(message) else {
            return;
        };
        let mut envelope = Envelope::shared(&message, now);
        if self.is_expired(envelope.message(), now) {
            return;
        }
        for Assignment { group, member } in assignments {
            let state = self.cluster.replication();
            let member = member.filter(|it| state.has_partition(PartitionId(it.partition)));
            if member.is_some_and(|it| it.partition != partition.0) {
                self.outbox_writer()
                    .write_for_group(Some(partition.0), group, member, &message);
            } else if let Some(found) =
                member.and_then(|it| self.clients.find_member(self.router.index(), group, it))
            {
                self.deliver_to_member(&mut envelope, group, found, now, out);
            } else {
                self.clients.counters.delivery_redispatched += 1;
                self.outbox_writer()
                    .write_for_group(Some(partition.0), group, None, &message);
            }
        }
    }

    /// Forwards an outbox record to the partition of its member.
    pub(in crate::engine::cluster) fn send_assigned(
        &mut self,
        record: OutboxRecord,
        message: Arc<Message>,
        now: Instant,
        out: &mut Outputs,
    ) -> Watermarks {
        let identity = self.cluster.replication().identity_of(record.key.number);
        let target = Target::Partition(record.target.unwrap_or_default(), Purpose::Group);
        self.send_addressed(message, target, Some(identity), now, out)
    }

    /// Sends action buffer entries to their partitions, and returns the watermarks of their commits.
    pub(in crate::engine::cluster) fn send_entries(
        &mut self,
        appends: Vec<Append>,
        out: &mut Outputs,
    ) -> Watermarks {
        let (mut waits, now) = (Watermarks::NONE, self.clients.now);
        for append in appends {
            if let Some(level) = self
                .clients
                .rules
                .state
                .set
                .options
                .levels
                .get(&append.action)
            {
                level.refresh();
            }
            let partition = partition_of_key(
                append.order_key,
                self.cluster.replication().settings.partitions,
            );
            let (purpose, message) = (
                Purpose::Buffer(append.order_key),
                encode_entry(&append, now),
            );
            waits.join(&self.send_to_partition(partition, purpose, message, now, out));
        }
        self.action_buffers().update_rule_runner();
        waits
    }

    /// Stores a delayed message in the partition of its client. A rule's stays on this shard if possible.
    pub(in crate::engine::cluster) fn delay_replicated(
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
            state.delayed.is_full(partition, now)
        };
        if is_full {
            return Err(DelayError::Full);
        }
        if session.is_some_and(|it| it.number.partition().is_some()) {
            // Committed in the same log entry as its packet ID. The connection ends if the entry is abandoned.
            self.accept_delayed(partition, due, message, now, out);
            return Ok(self.clients.store.waits_written());
        }
        // A rule's acknowledged output cannot be refused any more. Its input waits for it, which bounds it.
        let (is_acknowledged, has_client) = (message.qos() != Qos::AtMostOnce, session.is_some());
        let is_exempt = if is_acknowledged {
            !has_client
        } else {
            self.cluster.has_room_for_addressed()
        };
        if !is_exempt && !self.cluster.admits_for(partition) {
            return Err(DelayError::Unavailable);
        }
        Ok(self.send_to_partition(partition, Purpose::Delay(due.0), message, now, out))
    }

    /// Stores a delayed message, and notifies the other shards if that reaches the limit.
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
        let (journal, due) = (self.clients.store.journal_mut(), Due::At(due));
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
}

fn partition_of(target: Target) -> PartitionId {
    let Target::Partition(id, _) = target else {
        unreachable!("the message is addressed to a partition");
    };
    PartitionId(id)
}

impl Replicated {
    pub(crate) fn has_room(&self) -> bool {
        if self.producer.view().suspended.is_empty() {
            self.producer.has_room()
        } else {
            self.producer.can_hold()
        }
    }

    pub(crate) fn destination_of(&self, partition: PartitionId) -> Option<ShardId> {
        let view = self.producer.view();
        let leader = (*view.leaders.get(usize::from(partition.0))?)?;
        (!view.suspended.contains(&partition)).then_some(leader)
    }
}
