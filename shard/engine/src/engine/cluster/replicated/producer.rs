//! Keeps messages for stored sessions until their destinations confirm the commit, to retransmit them to new leaders.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{DeliveryTag, Picked, Purpose, Target};
use shard_replication::{Stamp, Version};
use wire_message::{Message, Seed, ShardId, ShardSet};

use super::assignment::add_header;
use super::limits::UNCONFIRMED_BYTES_MAX;
use super::picks::Picks;
use super::view::View;
use crate::engine::publish::Scope;
use crate::interface::GroupPick;
use crate::persistence::{Persistence, Watermarks};
use crate::routing::PinnedRoute;

/// The pseudo shard whose watermark counts the confirmed messages. Acknowledgements wait for it.
pub(super) const CONFIRMED: ShardId = ShardId(u8::MAX);

/// Marks the producer ID of a shard. Any other is that of an outbox.
const OF_SHARD: u64 = 1 << 63;

/// Marks the producer ID under which an outbox sends assignments to its own partition.
const OF_ASSIGNMENTS: u64 = 1 << 62;

/// The producer ID of an outbox. It changes with the partition's history, because sequence numbers can repeat after data loss.
pub(super) fn outbox_id(partition: u16, history: Version) -> u64 {
    history.0 << 16 | u64::from(partition)
}

/// The unconfirmed messages of a shard, in order.
#[derive(Debug, Default)]
pub(super) struct Producer {
    shard: ShardId,
    /// The producer ID of the messages that come from no outbox.
    id: u64,
    view: View,
    /// The first epoch of this node's current generation in which it has sent.
    since: u64,
    messages: VecDeque<Unconfirmed>,
    bytes: usize,
    /// How many of the messages have been sent to the leaders of `view`.
    sent: usize,
    confirmed: u64,
    /// The positions of confirmed messages, each with the position of its unconfirmed assignments.
    assigning: VecDeque<(u64, u64)>,
    /// This turn's answers to offers. A local one precedes [`Self::push`].
    answers: Vec<Picked>,
    /// Counts transmissions.
    sequence: u64,
    /// The last number that was used with `id`.
    last_number: u64,
    /// The last transmission that each node has confirmed.
    reached: BTreeMap<ShardId, u64>,
    /// Whether a publish has been turned away.
    has_blocked: bool,
    /// Whether the route of the next retransmission is being queried.
    is_resolving: bool,
    /// The answer to that query.
    route: Option<PinnedRoute>,
}

#[derive(Debug)]
struct Unconfirmed {
    message: Arc<Message>,
    /// Whether non-shared subscriptions get it too.
    is_plain: bool,
    scope: Scope,
    /// The picks at destinations whose fencing tokens (stamps) have not changed since.
    picks: Picks,
    /// Its first transmission.
    tag: DeliveryTag,
    /// It has been sent to the leaders up to this epoch.
    epoch: u64,
    /// Watermarks of local shards, and transmissions to other nodes.
    waits: Watermarks,
}

impl Producer {
    pub(super) fn new(node: NodeId, shard: ShardId) -> Self {
        Self {
            shard,
            id: Seed(shard.0.into()).hash(&node.0) | OF_SHARD,
            ..Self::default()
        }
    }

    pub(super) const fn view(&self) -> &View {
        &self.view
    }

    /// Stops waiting for deposed leaders, and schedules the retransmission to their successors.
    pub(super) fn set_view(&mut self, view: View) {
        // Others may have discarded their confirmations to a failed node, and local watermarks pass abandoned entries.
        let has_rejoined = view.own_stamp() != self.view.own_stamp();
        for one in &mut self.messages {
            let waits = core::mem::take(&mut one.waits);
            one.picks.retain(|id| {
                let stamp = view.stamp(id);
                !has_rejoined && stamp.is_some() && stamp == self.view.stamp(id)
            });
            if has_rejoined {
                one.epoch = 0;
                continue;
            }
            for (id, mark) in waits.marks() {
                let first = view.destination(id).and_then(|it| it.first_leader_epoch);
                if view.stamp(id) == self.view.stamp(id) {
                    one.waits.add(id, mark);
                } else if first.is_some_and(|it| it <= one.epoch) {
                    // The node has kept partitions, for which its confirmation no longer counts either.
                    one.epoch = 0;
                }
            }
        }
        if has_rejoined {
            self.since = view.epoch;
        }
        (self.view, self.sent) = (view, 0);
    }

    /// Whether a new message may be sent. It must not overtake a retransmission.
    pub(super) fn admit(&mut self, is_routing: bool) -> bool {
        let is_open = is_routing && self.is_open();
        self.has_blocked |= !is_open;
        is_open
    }

    /// Returns true once when the publishes that were turned away may try again.
    pub(super) fn take_reopened(&mut self) -> bool {
        self.is_open() && core::mem::take(&mut self.has_blocked)
    }

    fn is_open(&self) -> bool {
        self.sent == self.messages.len() && self.has_room()
    }

    pub(super) const fn has_room(&self) -> bool {
        self.bytes < UNCONFIRMED_BYTES_MAX
    }

    /// The number of messages that wait for a transmission.
    pub(super) fn unsent(&self) -> usize {
        self.messages.len() - self.sent
    }

    /// The tag of a transmission to the leader epochs from `first_epoch` on. Zero includes the clean sessions.
    pub(super) const fn tag(
        &mut self,
        first_epoch: u64,
        (producer, number): (u64, u64),
        has_picks: bool,
    ) -> DeliveryTag {
        self.sequence += 1;
        let target = if number > 0 && has_picks {
            Target::Offer {
                position: self.confirmed + self.sent as u64,
                node: None,
                shard: self.shard.0,
            }
        } else {
            Target::Subscribers
        };
        DeliveryTag {
            first_epoch,
            last_epoch: self.view.epoch,
            sequence: self.sequence,
            producer,
            number,
            target,
        }
    }

    /// This shard's producer ID and next number. The epoch keeps the numbers growing across restarts.
    pub(super) fn take_number(&mut self) -> (u64, u64) {
        self.last_number = (self.last_number + 1).max(self.view.epoch << 40);
        (self.id, self.last_number)
    }

    /// Keeps a message that has been sent, and returns what its acknowledgement waits for.
    pub(super) fn push(
        &mut self,
        message: Arc<Message>,
        (is_plain, picks, scope): (bool, &[(ShardId, GroupPick)], Scope),
        tag: DeliveryTag,
        waits: &Watermarks,
    ) -> Watermarks {
        self.append(message, (is_plain, scope), tag);
        self.mark_sent(picks, waits);
        self.watermark()
    }

    /// Queues a message for a partition. Without a producer ID and number, it gets this shard's when it is first sent.
    pub(super) fn enqueue(
        &mut self,
        message: Arc<Message>,
        target: Target,
        identity: Option<(u64, u64)>,
    ) {
        let (producer, number) = identity.unwrap_or_default();
        let tag = DeliveryTag {
            producer,
            number,
            target,
            ..DeliveryTag::default()
        };
        self.append(message, (false, Scope::All), tag);
    }

    fn append(
        &mut self,
        message: Arc<Message>,
        (is_plain, scope): (bool, Scope),
        tag: DeliveryTag,
    ) {
        self.bytes += message.cost_bytes();
        self.messages.push_back(Unconfirmed {
            message,
            is_plain,
            scope,
            picks: Picks::default(),
            tag,
            epoch: 0,
            waits: Watermarks::NONE,
        });
    }

    /// The tag of the next transmission, if its message is addressed to a partition.
    pub(super) fn addressed_tag(&mut self) -> Option<DeliveryTag> {
        let mut first = self.messages.get(self.sent)?.tag;
        let Target::Partition(..) = first.target else {
            return None;
        };
        if first.number == 0 {
            (first.producer, first.number) = self.take_number();
            self.messages[self.sent].tag = first;
        }
        Some(DeliveryTag {
            target: first.target,
            ..self.tag(0, (first.producer, first.number), false)
        })
    }

    pub(super) fn handle_picked(&mut self, answer: Picked) {
        self.answers.push(answer);
    }

    /// The watermark that is reached when all messages so far are confirmed.
    pub(super) fn watermark(&self) -> Watermarks {
        Watermarks::on(CONFIRMED, self.confirmed + self.messages.len() as u64)
    }

    /// The next message to retransmit, unless it waits for its route.
    pub(super) fn next_retransmission(&self) -> Option<(Arc<Message>, Scope)> {
        let one = self
            .messages
            .get(self.sent)
            .filter(|_| !self.is_resolving)?;
        Some((Arc::clone(&one.message), one.scope))
    }

    /// Sets the route of the next retransmission. `None` pauses retransmission until the route is known.
    pub(super) fn set_route(&mut self, route: Option<PinnedRoute>) {
        self.is_resolving = route.is_none();
        self.route = route;
    }

    pub(super) fn take_route(&mut self) -> Option<PinnedRoute> {
        self.route.take()
    }

    /// Removes from `picks` the groups that still have one. Returns the new leaders, for plain subscriptions, and the tag.
    pub(super) fn plan_retransmission(
        &mut self,
        picks: &mut Vec<(ShardId, GroupPick)>,
    ) -> (ShardSet, DeliveryTag) {
        let one = &self.messages[self.sent];
        picks.retain(|(_, new)| !one.picks.contains(new.hash));
        let new = self
            .view
            .destinations
            .iter()
            .filter(|it| one.is_plain && it.last_leader_epoch > one.epoch);
        (
            new.map(|it| it.id).collect(),
            self.tag(
                one.epoch + 1,
                (one.tag.producer, one.tag.number),
                !picks.is_empty(),
            ),
        )
    }

    pub(super) fn mark_sent(&mut self, picks: &[(ShardId, GroupPick)], waits: &Watermarks) {
        let one = &mut self.messages[self.sent];
        let is_offer = one.tag.number > 0;
        one.picks
            .add(picks, |to| is_offer && self.view.destination(to).is_some());
        one.waits.join(waits);
        one.epoch = self.view.epoch;
        self.sent += 1;
    }

    /// Handles a node's confirmation. A deposed or restarted leader confirms without storing, and has another stamp.
    pub(super) fn handle_confirmation(&mut self, node: ShardId, stamp: Stamp, tag: DeliveryTag) {
        if self.view.stamp(node) == Some(stamp) && tag.last_epoch >= self.since {
            let reached = self.reached.entry(node).or_default();
            *reached = tag.sequence.max(*reached);
        }
    }

    /// Drops the confirmed messages, and returns the watermark of [`CONFIRMED`]. `stamp` is this node's.
    pub(super) fn advance(&mut self, stamp: Stamp, store: &Persistence, shards: usize) -> u64 {
        for answer in self.answers.drain(..) {
            let index = answer
                .position
                .checked_sub(self.confirmed)
                .and_then(|it| usize::try_from(it).ok());
            if let Some(one) = index.and_then(|it| self.messages.get_mut(it))
                && one.tag.number == answer.number
            {
                one.picks.record(answer);
            }
        }
        let is_leading = self.view.own_stamp() == Some(stamp);
        while is_leading
            && self.sent > 0
            && let Some(one) = self.pop_confirmed(store, shards)
        {
            self.bytes -= one.message.cost_bytes();
            self.sent -= 1;
            self.confirmed += 1;
            self.assigning
                .pop_front_if(|(_, last)| *last < self.confirmed);
            self.enqueue_assignments(&one);
        }
        self.assigning
            .front()
            .map_or(self.confirmed, |(first, _)| *first)
    }

    fn pop_confirmed(&mut self, store: &Persistence, shards: usize) -> Option<Unconfirmed> {
        let is_met = |(id, mark): (ShardId, u64)| {
            if id.index() < shards {
                store.unmet(&Watermarks::on(id, mark)).is_none()
            } else {
                self.reached.get(&id).is_some_and(|it| *it >= mark)
            }
        };
        self.messages
            .pop_front_if(|it| it.picks.are_answered() && it.waits.marks().all(is_met))
    }

    /// Sends a message that has just been confirmed on to the replicated members that were picked for it. Only now are all its groups known.
    ///
    /// Those of an outbox record go to its own partition first, which keeps the first picks that any leader has made.
    fn enqueue_assignments(&mut self, one: &Unconfirmed) {
        let assignments = one.picks.assignments();
        let Some(first) = assignments.first() else {
            return;
        };
        let DeliveryTag {
            producer, number, ..
        } = one.tag;
        let (partition, identity) = if producer & OF_SHARD == 0 {
            (
                (producer & 0xffff) as u16,
                Some((producer | OF_ASSIGNMENTS, number)),
            )
        } else {
            (first.member.map_or(0, |it| it.partition), None)
        };
        self.assigning.push_back((
            self.confirmed - 1,
            self.confirmed + self.messages.len() as u64,
        ));
        let target = Target::Partition(partition, Purpose::Group);
        self.enqueue(add_header(&assignments, &one.message), target, identity);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.messages.is_empty() && self.answers.is_empty() && !self.has_blocked
    }
}
