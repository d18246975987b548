//! Keeps messages for stored sessions until their destinations confirm the commit, to retransmit them to new leaders.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::link::DeliveryTag;
use shard_replication::Stamp;
use wire_message::{Message, ShardId, ShardSet};

use super::limits::UNCONFIRMED_BYTES_MAX;
use super::view::View;
use crate::engine::publish::Scope;
use crate::interface::GroupPick;
use crate::key::InboundLinkKey;
use crate::persistence::{Persistence, Watermarks};
use crate::routing::PinnedRoute;

/// The pseudo shard whose watermark counts the confirmed messages. Acknowledgements wait for it.
pub(super) const CONFIRMED: ShardId = ShardId(u8::MAX);

/// The unconfirmed messages of a shard, in order.
#[derive(Debug, Default)]
pub(super) struct Producer {
    view: View,
    /// The first epoch of this node's current generation in which it has sent.
    since: u64,
    messages: VecDeque<Unconfirmed>,
    bytes: usize,
    /// How many of the messages have been sent to the leaders of `view`.
    sent: usize,
    confirmed: u64,
    /// Counts transmissions.
    sequence: u64,
    /// The number of the last QoS 2 message that came from no outbox.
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
    /// Otherwise it is only for shared subscriptions.
    is_plain: bool,
    scope: Scope,
    /// The picks at destinations whose stamps have not changed since.
    picks: Vec<(ShardId, GroupPick)>,
    /// Its first transmission.
    tag: DeliveryTag,
    /// It has been sent to the leaders up to this epoch.
    epoch: u64,
    /// Watermarks of local shards, and transmissions to other nodes.
    waits: Watermarks,
}

impl Producer {
    pub(super) const fn view(&self) -> &View {
        &self.view
    }

    /// Stops waiting for deposed leaders, and schedules the retransmission to their successors.
    pub(super) fn set_view(&mut self, view: View) {
        // Others may have discarded their confirmations to a failed node, and local watermarks pass abandoned entries.
        let has_rejoined = view.own_stamp() != self.view.own_stamp();
        for one in &mut self.messages {
            let waits = core::mem::take(&mut one.waits);
            one.picks.retain(|(id, _)| {
                let stamp = view.stamp(*id);
                !has_rejoined && stamp.is_some() && stamp == self.view.stamp(*id)
            });
            if has_rejoined {
                one.epoch = 0;
                continue;
            }
            for (id, mark) in waits.marks() {
                let first = view.destination(id).and_then(|it| it.first_appointed);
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
        self.sent == self.messages.len() && self.bytes < UNCONFIRMED_BYTES_MAX
    }

    /// The tag of a transmission to the leader epochs from `first_epoch` on. Zero includes the clean sessions.
    pub(super) const fn tag(
        &mut self,
        first_epoch: u64,
        (producer, number): (u64, u64),
    ) -> DeliveryTag {
        self.sequence += 1;
        DeliveryTag {
            first_epoch,
            last_epoch: self.view.epoch,
            sequence: self.sequence,
            producer,
            number,
        }
    }

    /// Numbers a QoS 2 message. The epoch keeps the numbers growing across restarts.
    pub(super) fn take_number(&mut self) -> u64 {
        self.last_number = (self.last_number + 1).max(self.view.epoch << 40);
        self.last_number
    }

    /// Keeps a message that has been sent, and returns what its acknowledgement waits for.
    pub(super) fn push(
        &mut self,
        message: Arc<Message>,
        (is_plain, picks, scope): (bool, &[(ShardId, GroupPick)], Scope),
        tag: DeliveryTag,
        waits: Watermarks,
    ) -> Watermarks {
        self.bytes += message.cost_bytes();
        self.sent += 1;
        self.messages.push_back(Unconfirmed {
            message,
            is_plain,
            scope,
            picks: picks.to_vec(),
            tag,
            epoch: self.view.epoch,
            waits,
        });
        self.watermark()
    }

    /// Is reached when all messages so far are confirmed.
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

    /// Sets its route, or with `None` makes it wait for that.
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
        picks.retain(|(_, new)| one.picks.iter().all(|(_, old)| old.hash != new.hash));
        let new = self
            .view
            .destinations
            .iter()
            .filter(|it| one.is_plain && it.appointed > one.epoch);
        (
            new.map(|it| it.id).collect(),
            self.tag(one.epoch + 1, (one.tag.producer, one.tag.number)),
        )
    }

    pub(super) fn mark_retransmitted(
        &mut self,
        picks: &[(ShardId, GroupPick)],
        waits: &Watermarks,
    ) {
        let one = &mut self.messages[self.sent];
        one.picks.extend_from_slice(picks);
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
        let is_met = |(id, mark): (ShardId, u64)| {
            if id.index() < shards {
                store.unmet(&Watermarks::on(id, mark)).is_none()
            } else {
                self.reached.get(&id).is_some_and(|it| *it >= mark)
            }
        };
        let is_leading = self.view.own_stamp() == Some(stamp);
        while is_leading
            && self.sent > 0
            && let Some(one) = self
                .messages
                .pop_front_if(|it| it.waits.marks().all(is_met))
        {
            self.bytes -= one.message.cost_bytes();
            self.sent -= 1;
            self.confirmed += 1;
        }
        self.confirmed
    }
}

/// Transmissions from other nodes that wait for their commit here. Bounded by what the producers keep.
///
/// They are confirmed apart from the link's frames, so that a stalled commit does not hold up messages for clean sessions.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    by_link: BTreeMap<InboundLinkKey, VecDeque<(DeliveryTag, Watermarks)>>,
}

impl Confirmations {
    pub(super) fn push(&mut self, link: InboundLinkKey, tag: DeliveryTag, waits: Watermarks) {
        let queue = self.by_link.entry(link).or_default();
        queue.pop_back_if(|(_, last)| *last == waits);
        queue.push_back((tag, waits));
    }

    /// Takes the last committed transmission of each link.
    pub(super) fn take_committed(
        &mut self,
        store: &Persistence,
    ) -> Vec<(InboundLinkKey, DeliveryTag)> {
        let committed = self.by_link.iter_mut().filter_map(|(link, queue)| {
            let done = core::iter::from_fn(|| {
                queue.pop_front_if(|(_, waits)| store.unmet(waits).is_none())
            });
            Some((*link, done.last()?.0))
        });
        committed.collect()
    }
}
