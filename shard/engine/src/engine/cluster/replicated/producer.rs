//! Keeps messages for stored sessions until their destinations confirm the commit, to retransmit them to new leaders.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{
    DeliveryTag, Epoch, EpochRange, MessageIdentity, Picked, ProducerId, ProducerNumber, Purpose,
    QueuePosition, Target, Transmission,
};
use shard_replication::Stamp;
use wire_message::{Message, ShardId, ShardSet};

use super::limits::UNCONFIRMED_BYTES_MAX;
use super::picks::Picks;
use super::view::View;
use crate::engine::publish::{Scope, add_header};
use crate::interface::GroupPick;
use crate::key::ConnectionKey;
use crate::persistence::{CONFIRMED, CONFIRMED_RANGE, MessageRange, Persistence, Watermarks};
use crate::routing::PinnedRoute;

/// How far a shard's messages are confirmed.
#[derive(Debug)]
pub(super) struct Progress {
    /// All messages before this one are confirmed.
    pub(super) confirmed: QueuePosition,
    /// All before this one are confirmed or held.
    pub(super) passed: QueuePosition,
    /// Those that have just been held for the next view.
    pub(super) held: Vec<QueuePosition>,
}

/// The subscriptions that get a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Audience {
    /// Whether non-shared subscriptions get it too.
    pub(super) is_plain: bool,
    pub(super) scope: Scope,
}

/// The unconfirmed messages of a shard, in order.
#[derive(Debug, Default)]
pub(super) struct Producer {
    shard: ShardId,
    /// The producer ID of the messages that come from no outbox.
    id: ProducerId,
    view: View,
    failover: Failover,
    /// The first epoch of this node's current generation in which it has sent.
    since: Option<Epoch>,
    /// Messages before `messages` that wait for the next view.
    held: VecDeque<Unconfirmed>,
    messages: VecDeque<Unconfirmed>,
    bytes: usize,
    /// How many of the messages have been sent to the leaders of `view`.
    sent: usize,
    /// The position that the next message gets.
    end: QueuePosition,
    assigning: VecDeque<Assigning>,
    /// This turn's answers to offers. A local one precedes [`Self::push`].
    answers: Vec<Picked>,
    last_transmission: Option<Transmission>,
    /// The last number that was used with `id`.
    last_number: Option<ProducerNumber>,
    /// The last transmission that each node has confirmed.
    reached: BTreeMap<ShardId, Transmission>,
    /// Whether a publish has been turned away for lack of room, or behind a retransmission.
    has_blocked: bool,
    /// Whether one has been turned away until the next view.
    has_deferred: bool,
    /// Whether the route of the next retransmission is being queried.
    is_resolving: bool,
    /// The answer to that query.
    route: Option<PinnedRoute>,
}

/// What has happened since the producer's view.
#[derive(Debug, Default)]
struct Failover {
    /// The destinations that have failed or lost a partition. They confirm nothing any more.
    deposed: ShardSet,
    /// Whether a later map shows that this node has been live throughout.
    has_stayed_live: bool,
    /// Whether a held message is an assignment or may lead to one.
    holds_assignments: bool,
}

/// A confirmed message whose assignments are not confirmed yet.
#[derive(Debug)]
struct Assigning {
    message: QueuePosition,
    assignments: QueuePosition,
}

#[derive(Debug)]
struct Unconfirmed {
    position: QueuePosition,
    message: Arc<Message>,
    audience: Audience,
    /// The connection whose acknowledgement waits for it, if a client has published it with strict durability.
    publisher: Option<ConnectionKey>,
    /// The picks at destinations whose fencing tokens (stamps) have not changed since.
    picks: Picks,
    /// The target of its first transmission.
    target: Target,
    identity: Option<MessageIdentity>,
    /// It has been sent to the leaders up to this epoch. `None` if it is due to all.
    sent_through: Option<Epoch>,
    /// Whether a partition that is suspended in this view must get it.
    needs_suspended: bool,
    /// Watermarks of local shards, and transmissions to other nodes.
    waits: Watermarks,
}

impl Unconfirmed {
    /// Whether it must be confirmed in order with others of its kind: it is an offer or an assignment.
    const fn is_for_group(&self) -> bool {
        self.identity.is_some() && !self.picks.is_empty()
            || matches!(self.target, Target::Partition(_, Purpose::Group))
    }

    /// Whether a retransmission can turn it into an offer.
    const fn can_be_offered(&self) -> bool {
        self.identity.is_some() && !matches!(self.target, Target::Partition(..))
    }
}

impl Producer {
    pub(super) fn new(node: NodeId, shard: ShardId) -> Self {
        Self {
            shard,
            id: ProducerId::of_shard(node, shard),
            ..Self::default()
        }
    }

    pub(super) const fn view(&self) -> &View {
        &self.view
    }

    pub(super) const fn set_deposed(&mut self, deposed: ShardSet, has_stayed_live: bool) {
        (self.failover.deposed, self.failover.has_stayed_live) = (deposed, has_stayed_live);
    }

    /// Whether this node, whose token is `stamp`, has been live since the view. Otherwise its routes may lack subscriptions.
    pub(super) fn is_live(&self, stamp: Stamp) -> bool {
        self.failover.has_stayed_live || self.view.own_stamp() == Some(stamp)
    }

    /// Whether a message for these destinations may concern a session whose leader is being replaced.
    pub(super) fn is_affected(&self, storing: &ShardSet) -> bool {
        storing.iter().any(|id| self.failover.deposed.contains(id))
    }

    /// Stops waiting for deposed leaders, and schedules the retransmission to their successors.
    pub(super) fn set_view(&mut self, view: View) {
        debug_assert!(view.epoch > self.view.epoch, "epochs only grow");
        self.held.append(&mut self.messages);
        self.messages = core::mem::take(&mut self.held);
        self.failover = Failover::default();
        self.has_blocked |= core::mem::take(&mut self.has_deferred);
        // Others may have discarded their confirmations to a failed node, and local watermarks pass abandoned entries.
        let has_rejoined = view.own_stamp() != self.view.own_stamp();
        for one in &mut self.messages {
            let waits = core::mem::take(&mut one.waits);
            one.picks.retain(|id| {
                let stamp = view.stamp(id);
                !has_rejoined && stamp.is_some() && stamp == self.view.stamp(id)
            });
            if has_rejoined {
                one.sent_through = None;
                continue;
            }
            for (id, mark) in waits.marks() {
                let first = view.destination(id).and_then(|it| it.first_leader_epoch);
                if view.stamp(id) == self.view.stamp(id) {
                    one.waits.add(id, mark);
                } else if first.is_some() && first <= one.sent_through {
                    // The node has kept partitions, for which its confirmation no longer counts either.
                    one.sent_through = None;
                }
            }
        }
        if has_rejoined {
            self.since = Some(view.epoch);
        }
        (self.view, self.sent) = (view, 0);
    }

    /// Whether a new message may be sent. It must not overtake a retransmission.
    pub(super) fn admit(&mut self, is_routing: bool) -> bool {
        let is_open = is_routing && self.is_open();
        self.has_blocked |= is_routing && !is_open;
        self.has_deferred |= !is_routing;
        is_open
    }

    /// Returns true once when the publishes that were turned away may try again.
    pub(super) fn take_reopened(&mut self, is_routing: bool) -> bool {
        self.has_blocked |= is_routing && core::mem::take(&mut self.has_deferred);
        self.is_open() && core::mem::take(&mut self.has_blocked)
    }

    fn is_open(&self) -> bool {
        self.sent == self.messages.len() && self.has_room()
    }

    pub(super) const fn has_room(&self) -> bool {
        self.bytes < UNCONFIRMED_BYTES_MAX
    }

    pub(super) const fn is_half_empty(&self) -> bool {
        self.bytes < UNCONFIRMED_BYTES_MAX / 2
    }

    /// Whether a message may be held for the next view. The rest of the room is for updates of wills, and for unaffected traffic.
    pub(super) const fn can_hold(&self) -> bool {
        self.bytes < UNCONFIRMED_BYTES_MAX / 4
    }

    /// The same for the dead letter of a QoS 0 message or an event. Those leave half of that room to publishers.
    pub(super) const fn can_hold_spare(&self) -> bool {
        self.bytes < UNCONFIRMED_BYTES_MAX / 8
    }

    /// Whether a further offer would be held behind another, and there is no room for that.
    pub(super) const fn blocks_offers(&self) -> bool {
        self.failover.holds_assignments && !self.can_hold()
    }

    /// The number of messages that wait for a transmission.
    pub(super) fn unsent(&self) -> usize {
        self.messages.len() - self.sent
    }

    /// The tag of a transmission to all current leaders, and to the clean sessions.
    pub(super) fn first_tag(
        &mut self,
        identity: Option<MessageIdentity>,
        has_picks: bool,
    ) -> DeliveryTag {
        self.tag(EpochRange::through(self.view.epoch), identity, has_picks)
    }

    fn tag(
        &mut self,
        epochs: EpochRange,
        identity: Option<MessageIdentity>,
        has_picks: bool,
    ) -> DeliveryTag {
        self.last_transmission = Some(Transmission::after(self.last_transmission));
        let target = if identity.is_some() && has_picks {
            Target::Offer {
                position: self.position_at(self.sent),
                node: None,
                shard: self.shard.0,
            }
        } else {
            Target::Subscribers
        };
        DeliveryTag {
            epochs,
            transmission: self.last_transmission,
            identity,
            target,
        }
    }

    /// This shard's producer ID and next number.
    pub(super) fn take_identity(&mut self) -> MessageIdentity {
        let number = ProducerNumber::after(self.last_number, self.view.epoch);
        self.last_number = Some(number);
        MessageIdentity {
            producer: self.id,
            number,
        }
    }

    /// Keeps a message that has been sent, and returns what its acknowledgement waits for.
    pub(super) fn push(
        &mut self,
        message: Arc<Message>,
        audience: Audience,
        picks: &[(ShardId, GroupPick)],
        tag: DeliveryTag,
        waits: &Watermarks,
        needs_suspended: bool,
    ) -> Watermarks {
        debug_assert_eq!(self.unsent(), 0, "no message overtakes a retransmission");
        self.append(message, audience, tag.target, tag.identity);
        self.mark_sent(picks, waits, needs_suspended);
        self.last_watermark()
    }

    /// Names the connection whose acknowledgement waits for the last message.
    pub(super) fn set_publisher(&mut self, publisher: Option<ConnectionKey>) {
        if let Some(last) = self.messages.back_mut() {
            last.publisher = publisher;
        }
    }

    /// Drops the messages that clients wait for, and returns their connections. These must be closed before the next
    /// [`Self::advance`], for which the messages count as confirmed. [`Self::set_view`] must follow.
    pub(super) fn take_unacknowledged(&mut self) -> Vec<ConnectionKey> {
        let mut publishers = Vec::new();
        for queue in [&mut self.held, &mut self.messages] {
            queue.retain(|one| {
                self.bytes -= one.publisher.map_or(0, |_| one.message.cost_bytes());
                publishers.extend(one.publisher);
                one.publisher.is_none()
            });
        }
        publishers
    }

    /// Queues a message for a partition. Without a producer ID and number, it gets this shard's when it is first sent.
    pub(super) fn enqueue(
        &mut self,
        message: Arc<Message>,
        target: Target,
        identity: Option<MessageIdentity>,
    ) {
        let audience = Audience {
            is_plain: false,
            scope: Scope::All,
        };
        self.append(message, audience, target, identity);
    }

    fn append(
        &mut self,
        message: Arc<Message>,
        audience: Audience,
        target: Target,
        identity: Option<MessageIdentity>,
    ) {
        self.bytes += message.cost_bytes();
        let position = self.end;
        self.end = position.advanced_by(1);
        self.messages.push_back(Unconfirmed {
            position,
            message,
            audience,
            publisher: None,
            picks: Picks::default(),
            target,
            identity,
            sent_through: None,
            needs_suspended: false,
            waits: Watermarks::NONE,
        });
    }

    /// The tag of the next transmission, if its message is addressed to a partition.
    pub(super) fn addressed_tag(&mut self) -> Option<DeliveryTag> {
        let Target::Partition(id, purpose) = self.messages.get(self.sent)?.target else {
            return None;
        };
        // It may have been addressed under a map with more partitions.
        let exists = usize::from(id) < self.view.leaders.len();
        let target = Target::Partition(if exists { id } else { 0 }, purpose);
        if self.messages[self.sent].identity.is_none() {
            self.messages[self.sent].identity = Some(self.take_identity());
        }
        Some(DeliveryTag {
            target,
            ..self.first_tag(self.messages[self.sent].identity, false)
        })
    }

    pub(super) fn handle_picked(&mut self, answer: Picked) {
        self.answers.push(answer);
    }

    /// The watermark that is reached when all messages so far are confirmed.
    pub(super) fn watermark(&self) -> Watermarks {
        Watermarks::on(CONFIRMED, self.end.0)
    }

    /// The watermark that is reached when the last message is confirmed.
    pub(super) fn last_watermark(&self) -> Watermarks {
        Watermarks::on(CONFIRMED_RANGE, MessageRange::last_before(self.end).0)
    }

    /// The unconfirmed updates of wills from `cursor` on, which moves to the end.
    pub(super) fn will_updates_from(
        &self,
        cursor: &mut QueuePosition,
    ) -> impl Iterator<Item = &Arc<Message>> {
        let from = core::mem::replace(cursor, self.end);
        [&self.held, &self.messages]
            .into_iter()
            .flat_map(move |queue| queue.range(queue.partition_point(|it| it.position < from)..))
            .filter(|it| matches!(it.target, Target::Partition(_, Purpose::Will)))
            .map(|it| &it.message)
    }

    fn position_at(&self, index: usize) -> QueuePosition {
        self.messages.get(index).map_or(self.end, |it| it.position)
    }

    /// The next message to retransmit, unless it waits for its route.
    pub(super) fn next_retransmission(&self) -> Option<(Arc<Message>, Scope)> {
        let one = self
            .messages
            .get(self.sent)
            .filter(|_| !self.is_resolving)?;
        Some((Arc::clone(&one.message), one.audience.scope))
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
            .filter(|it| one.audience.is_plain && it.last_leader_epoch > one.sent_through);
        let epochs = EpochRange::after(one.sent_through, self.view.epoch);
        (
            new.map(|it| it.id).collect(),
            self.tag(epochs, one.identity, !picks.is_empty()),
        )
    }

    /// Records the transmission of the next message. If a suspended partition must get it too, it is held for the next view.
    pub(super) fn mark_sent(
        &mut self,
        picks: &[(ShardId, GroupPick)],
        waits: &Watermarks,
        needs_suspended: bool,
    ) {
        let one = &mut self.messages[self.sent];
        let is_offer = one.identity.is_some();
        one.picks
            .add(picks, |to| is_offer && self.view.destination(to).is_some());
        one.waits.join(waits);
        one.sent_through = Some(self.view.epoch);
        one.needs_suspended = needs_suspended;
        self.sent += 1;
    }

    /// Handles a node's confirmation. A deposed or restarted leader confirms without storing, and has another stamp.
    pub(super) fn handle_confirmation(&mut self, node: ShardId, stamp: Stamp, tag: DeliveryTag) {
        if self.view.stamp(node) == Some(stamp)
            && tag.epochs.last() >= self.since
            && let Some(transmission) = tag.transmission
        {
            let reached = self.reached.entry(node).or_insert(transmission);
            *reached = transmission.max(*reached);
        }
    }

    fn record_answers(&mut self) {
        for answer in self.answers.drain(..) {
            let is_held = self
                .held
                .back()
                .is_some_and(|it| answer.position <= it.position);
            let queue = if is_held {
                &mut self.held
            } else {
                &mut self.messages
            };
            let index = queue.binary_search_by_key(&answer.position, |it| it.position);
            if let Some(one) = index.ok().and_then(|it| queue.get_mut(it))
                && one.identity.map(|it| it.number) == ProducerNumber::from_bits(answer.number)
            {
                one.picks.record(answer);
            }
        }
    }

    /// Drops the confirmed messages, and holds those that need the next view. `stamp` is this node's.
    pub(super) fn advance(&mut self, stamp: Stamp, store: &Persistence, shards: usize) -> Progress {
        self.record_answers();
        let could_hold = self.can_hold();
        // The watermarks of a deposed leader pass abandoned entries.
        let store = (self.view.own_stamp() == Some(stamp)).then_some(store);
        let (is_live, mut held) = (self.is_live(stamp), Vec::new());
        while is_live && self.sent > 0 {
            let first = &self.messages[0];
            let is_confirmed = self.is_confirmed(first, store, shards);
            let may_hold =
                !self.held.is_empty() || !is_confirmed && !self.failover.deposed.is_empty();
            let is_held = first.needs_suspended || may_hold && self.must_hold(first);
            if !is_held && !is_confirmed {
                break;
            }
            let one = self.messages.pop_front().expect("it has been sent");
            self.sent -= 1;
            if is_held {
                let offer = self
                    .first_assigning(one.position)
                    .filter(|it| it.assignments == one.position);
                held.push(offer.map_or(one.position, |it| it.message));
                self.failover.holds_assignments |= one.is_for_group() || one.can_be_offered();
                self.held.push_back(one);
            } else {
                self.bytes -= one.message.cost_bytes();
                self.assigning
                    .pop_front_if(|it| it.assignments == one.position);
                self.enqueue_assignments(&one);
            }
        }
        self.has_blocked |= self.has_deferred && !could_hold && self.can_hold();
        let with_offers = |first: QueuePosition| {
            self.first_assigning(first)
                .map_or(first, |it| first.min(it.message))
        };
        let next = self.position_at(0);
        Progress {
            confirmed: with_offers(self.held.front().map_or(next, |it| it.position)),
            passed: with_offers(next),
            held,
        }
    }

    /// The first message whose assignments are at `position` or later.
    fn first_assigning(&self, position: QueuePosition) -> Option<&Assigning> {
        self.assigning.get(
            self.assigning
                .partition_point(|it| it.assignments < position),
        )
    }

    /// Whether a message needs the next view.
    fn must_hold(&self, one: &Unconfirmed) -> bool {
        one.waits
            .shards()
            .any(|id| self.failover.deposed.contains(id))
            || self.failover.holds_assignments && one.is_for_group()
    }

    /// Without a `store`, no local shard confirms anything.
    fn is_confirmed(&self, one: &Unconfirmed, store: Option<&Persistence>, shards: usize) -> bool {
        let is_met = |(id, mark): (ShardId, u64)| {
            if id.index() < shards {
                store.is_some_and(|it| it.unmet(&Watermarks::on(id, mark)).is_none())
            } else {
                self.reached
                    .get(&id)
                    .is_some_and(|it| Some(*it) >= Transmission::from_bits(mark))
            }
        };
        one.picks.are_answered() && one.waits.marks().all(is_met)
    }

    /// Sends a message that has just been confirmed on to the replicated members that were picked for it. Only now are all its groups known.
    ///
    /// Those of an outbox record go to its own partition first, which keeps the first picks that any leader has made.
    fn enqueue_assignments(&mut self, one: &Unconfirmed) {
        let assignments = one.picks.assignments();
        let Some(first) = assignments.first() else {
            return;
        };
        let (partition, identity) = if let Some(MessageIdentity { producer, number }) = one.identity
            && let Some(partition) = producer.outbox_partition()
        {
            let producer = producer.for_assignments();
            (partition, Some(MessageIdentity { producer, number }))
        } else {
            (first.member.map_or(0, |it| it.partition), None)
        };
        self.assigning.push_back(Assigning {
            message: one.position,
            assignments: self.end,
        });
        let target = Target::Partition(partition, Purpose::Group);
        self.enqueue(add_header(&assignments, &one.message), target, identity);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.messages.is_empty()
            && self.answers.is_empty()
            && !self.has_blocked
            && !self.has_deferred
    }
}

#[cfg(test)]
mod tests;
