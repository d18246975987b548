//! Shared subscriptions of replicated sessions: a message that needs another member waits in an outbox.
//!
//! A QoS 2 message is first *offered*: the picked shard names a member, and stores nothing. The message is then *assigned*: addressed to that member's partition.

use std::sync::Arc;

use cluster_link::link::{Picked, PickedMember, Purpose, Rpc, Target};
use shard_replication::{PartitionId, PartitionMap};
use shard_topics::{GroupId, GroupRoute, GroupShard, Member, Route};
use store_model::{Number, Operation};
use wire_message::{Instant, Message};

use super::Replicated;
use super::assignment::{Assignment, add_header, split_header};
use super::forwarding::{GROUP_DUE, OutboxRecord};
use crate::engine::Engine;
use crate::interface::{Address, GroupPick, Outputs};
use crate::key::SessionKey;
use crate::persistence::Watermarks;
use crate::routing::Envelope;

impl Replicated {
    /// A partition that this shard leads and has loaded.
    pub(super) fn own_partition(&self) -> Option<PartitionId> {
        self.oldest_partition(|id| self.store.is_loaded(id))
    }

    /// The eligible partition that this node has led for the longest time.
    fn oldest_partition(&self, is_eligible: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        let all = self
            .store
            .map()
            .into_iter()
            .flat_map(PartitionMap::partitions);
        let led = all.filter_map(|(id, partition)| {
            let leader = partition.leader?;
            (leader.member == self.settings.member && is_eligible(id)).then_some((leader.epoch, id))
        });
        led.min().map(|(_, id)| id)
    }
}

impl Engine {
    /// The members on nodes that are live in the producer's view, or `None` if that selects all or none.
    #[inline]
    pub(crate) fn live_members(&self, group: &GroupRoute) -> Option<GroupRoute> {
        let view = self.cluster.replicated.as_ref()?.producer.view();
        group.within(|id| view.destination(id).is_some())
    }

    /// Routes another node's picks that have no member left here to a shard with an outbox, or else to this one.
    pub(crate) fn add_missing_groups(&mut self, picked: &[u64], route: &mut Route) {
        for &hash in picked {
            if route.groups.iter().all(|it| it.hash != hash) {
                let partition = self.cluster.replication().oldest_partition(|_| true);
                let shard = partition.map_or(self.info.shard, |it| it.shard(self.info.shards));
                route.groups.extend([GroupRoute {
                    group: Box::default(),
                    filter: Box::default(),
                    hash,
                    shards: Box::new([GroupShard {
                        shard,
                        online: 1,
                        offline: 0,
                    }]),
                }]);
            }
        }
    }

    /// Picks a member for each group, and tells the producer. Only an unreplicated member gets the message now.
    pub(super) fn answer_offer(
        &mut self,
        envelope: &mut Envelope<'_>,
        picks: &[GroupPick],
        (from, position, number): (Address, u64, u64),
        now: Instant,
        out: &mut Outputs,
    ) {
        let is_expired = !picks.is_empty() && self.is_expired(envelope.message(), now);
        self.budget.charge(picks.len());
        for pick in picks {
            let mut answer = Picked {
                position,
                number,
                group: pick.hash,
                is_done: is_expired,
                member: None,
            };
            if !is_expired && let Some((id, member)) = self.pick_member(envelope.message(), *pick) {
                answer.member = self.describe_member(&member);
                answer.is_done = answer.member.is_none()
                    && self.deliver_to_member(envelope, pick.hash, (id, member), now, out);
            }
            self.send_rpc(from, Rpc::Picked(answer), now, out);
        }
    }

    /// Returns `None` for an unreplicated member.
    fn describe_member(&self, member: &Member) -> Option<PickedMember> {
        let (_, session) = self.clients.sessions.at(member.session.0)?;
        Some(PickedMember {
            partition: session.number.partition()?,
            session: member.session.0,
            is_online: member.online,
        })
    }

    pub(crate) fn handle_picked(&mut self, answer: Picked) {
        self.cluster.replication().producer.handle_picked(answer);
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
            if member.is_some_and(|it| it.partition != partition.0) {
                self.write_for_group(partition.0, group, member, &message);
            } else if let Some(found) = member.and_then(|it| self.find_member(group, it)) {
                self.deliver_to_member(&mut envelope, group, found, now, out);
            } else {
                self.clients.counters.delivery_redispatched += 1;
                self.write_for_group(partition.0, group, None, &message);
            }
        }
    }

    /// The picked member, unless it has left or disconnected. After a failover this may be another one of its partition.
    fn find_member(&self, group: u64, picked: PickedMember) -> Option<(GroupId, Member)> {
        let id = self.router.index().group_by_hash(group)?;
        let group = self.router.index().group(id);
        let member = group
            .members()
            .iter()
            .find(|it| it.session.0 == picked.session)?;
        let is_eligible = member.online || !picked.is_online && group.online() == 0;
        (is_eligible && self.describe_member(member)?.partition == picked.partition)
            .then_some((id, *member))
    }

    /// Forwards an outbox record to the partition of its member.
    pub(crate) fn send_assigned(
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

    pub(super) fn write_for_group(
        &mut self,
        partition: u16,
        group: u64,
        member: Option<PickedMember>,
        message: &Message,
    ) {
        let message = add_header(&[Assignment { group, member }], message);
        self.write_outbox(partition, GROUP_DUE, &message, None);
    }

    /// Redispatches a pick that has found no member, and returns whether it is in an outbox.
    ///
    /// If this shard leads nothing, the member was clean, or else the node's stamp has changed and the producer picks again.
    pub(crate) fn redispatch_replicated(&mut self, message: Arc<Message>, group: u64) -> bool {
        let Some(partition) = self.cluster.replication().own_partition() else {
            self.redispatch(message, group, Vec::new());
            return false;
        };
        self.clients.counters.delivery_redispatched += 1;
        self.write_for_group(partition.0, group, None, &message);
        true
    }

    /// Moves the queue entry that `removal` deletes to its partition's outbox. Returns false if it is not replicated.
    pub(crate) fn move_to_outbox(
        &mut self,
        message: &Arc<Message>,
        group: u64,
        removal: &[Operation],
    ) -> bool {
        let [Operation::Remove(place)] = removal else {
            return false;
        };
        let Some(partition) = place.session.partition() else {
            return false;
        };
        self.clients.store.journal_mut().begin_atomic();
        self.write_for_group(partition, group, None, message);
        self.write_after(Watermarks::NONE, removal.to_vec());
        self.clients.store.journal_mut().end_atomic();
        true
    }

    /// Moves the deliveries that are offered to other members to the outbox, before their session is deleted.
    pub(crate) fn offers_to_outbox(&mut self, session: SessionKey) {
        if let Some(partition) = self.clients.stored(session).and_then(Number::partition)
            && !self.groups_of(session).is_empty()
        {
            for (message, group) in self.internal.take_offers(session) {
                self.clients.counters.delivery_redispatched += 1;
                self.write_for_group(partition, group, None, &message);
            }
        }
    }
}
