//! A session's progress through the retained messages of its new subscriptions.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shard_topics::{RetainedCursor, Subscription, SubscriptionId};
use wire_message::{Instant, Message, Qos, ShardId, ShardSet, TopicFilter, TopicName, TopicRef};

use crate::interface::Unrouted;
use crate::limits::SUPERSEDED_MAX;

/// A session's retained replays in subscription order, at most one per subscription.
#[derive(Debug, Default)]
pub(crate) struct RetainedReplays {
    pub(crate) queue: VecDeque<RetainedReplay>,
    /// Whether the session reads streams, which wait for room in its window like replays.
    pub(crate) has_readers: bool,
    /// Every subscription that has had a replay in `queue`, so that a SUBSCRIBE with many filters does
    /// not search the queue for each. Empty until the queue exceeds [`UNINDEXED_MAX`].
    indexed: BTreeSet<SubscriptionId>,
}

impl RetainedReplays {
    pub(crate) fn push(&mut self, replay: RetainedReplay) {
        if !self.indexed.is_empty() {
            self.indexed.insert(replay.id);
        }
        self.queue.push_back(replay);
        if self.indexed.is_empty() && self.queue.len() > UNINDEXED_MAX {
            self.indexed = self.queue.iter().map(|replay| replay.id).collect();
        }
    }

    fn may_have(&self, id: SubscriptionId) -> bool {
        self.indexed.is_empty() || self.indexed.contains(&id)
    }

    /// Whether messages that are part of the session's state are still to be sent for a subscription.
    pub(crate) fn has_pending(&self, id: SubscriptionId) -> bool {
        let mut replays = self.queue.iter().filter(|replay| replay.id == id);
        replays.any(|replay| is_session_state(&replay.subscription) && !replay.is_finished())
    }

    /// Drops the replays' messages on `topic`, because a newer one is being delivered.
    pub(crate) fn supersede(&mut self, topic: TopicRef<'_>, is_connected: bool) {
        for replay in &mut self.queue {
            if !replay.filter.as_ref().matches(topic) {
                continue;
            }
            replay.chunk.retain(|message| message.topic() != topic);
            // An offline queue may drop the message, so a later chunk must still bring it.
            let is_remembered = is_connected || replay.is_ahead;
            if replay.is_fetching || is_remembered && replay.superseded.len() < SUPERSEDED_MAX {
                replay.superseded.insert(topic.to_owned());
            }
        }
    }

    /// Records that the subscription was rewritten, so that its replay must not update the record
    /// when it ends.
    pub(crate) fn replace(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        let replays = self.queue.iter_mut().filter(|replay| replay.id == id);
        replays.for_each(|replay| replay.is_marked_pending = false);
    }

    /// Cancels the replay of a subscription that has ended.
    pub(crate) fn remove(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        // An outstanding reply belongs to the first replay, which must stay until it arrives.
        self.queue.retain_mut(|replay| {
            if replay.id == id {
                replay.chunk.clear();
                replay.owners = ShardSet::EMPTY;
                // Its record is deleted or belongs to another subscription.
                replay.is_marked_pending = false;
            }
            replay.id != id || replay.awaits_answer()
        });
    }
}

/// The retained messages for one subscription.
#[derive(Debug)]
pub(crate) struct RetainedReplay {
    pub(crate) id: SubscriptionId,
    pub(crate) filter: TopicFilter,
    pub(crate) subscription: Subscription,
    /// The owner shards that are not yet exhausted.
    pub(crate) owners: ShardSet,
    pub(crate) cursor: Option<RetainedCursor>,
    pub(crate) chunk: VecDeque<Arc<Message>>,
    pub(crate) is_fetching: bool,
    /// The shards from which live messages may still come that are older than the chunk's.
    pub(crate) unpassed: ShardSet,
    /// How many of them are being asked.
    pub(crate) barriers: u16,
    /// The retry time and current backoff, if a shard was not ready, or a live message is awaited.
    pub(crate) backoff: Option<(Instant, Duration)>,
    /// The topics that have been delivered live since the replay began.
    pub(crate) superseded: BTreeSet<TopicName>,
    /// Whether live delivery can precede the owner's update, as for messages from other nodes.
    pub(crate) is_ahead: bool,
    pub(crate) started_at: Instant,
    /// Whether the stored subscription marks the replay as unfinished.
    pub(crate) is_marked_pending: bool,
}

impl RetainedReplay {
    pub(crate) fn is_finished(&self) -> bool {
        self.chunk.is_empty() && self.owners.is_empty() && !self.awaits_answer()
    }

    pub(crate) const fn awaits_answer(&self) -> bool {
        self.is_fetching || self.barriers > 0
    }

    /// Postpones the next request, for twice as long as the last time.
    pub(crate) fn back_off(&mut self, now: Instant) {
        let backoff = self
            .backoff
            .map_or(BACKOFF_MIN, |(_, it)| BACKOFF_MAX.min(2 * it));
        self.backoff = Some((now + backoff, backoff));
    }

    /// Handles a shard's answer to the barrier. It is asked again if it has still to route a predecessor of a message in the chunk.
    pub(crate) fn pass_barrier(&mut self, from: ShardId, unrouted: &Unrouted, now: Instant) {
        self.barriers -= 1;
        let is_early = |message: &Arc<Message>| {
            let since = unrouted.publishers.get(&message.publisher());
            since.is_some_and(|since| *since <= message.received_at())
        };
        if self.chunk.iter().any(is_early) {
            self.back_off(now);
        } else {
            self.unpassed.remove(from);
        }
    }

    /// Until when the chunk waits, if one of its messages has been published since the replay began. That is stored before it
    /// is routed, so its live copy is about to replace it.
    pub(crate) fn awaits_live_copy(&self, now: Instant) -> Option<Instant> {
        let times = self.chunk.iter().map(|it| it.received_at());
        let latest = times
            .filter(|at| self.started_at < *at && *at <= now)
            .max()?;
        (self.superseded.len() < SUPERSEDED_MAX).then_some(latest + LIVE_COPY_WAIT)
    }
}

/// The initial and maximum backoff for a shard that is not ready.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(4);
const BACKOFF_MAX: Duration = Duration::from_millis(256);

/// How long after its arrival a retained message can be expected live. If it does not come, the replay sends it.
const LIVE_COPY_WAIT: Duration = Duration::from_millis(100);

/// The number of replays up to which a linear search is used.
const UNINDEXED_MAX: usize = 16;

/// Whether the retained messages for a subscription are part of its session's state: those that are
/// sent at quality of service 1 or 2 are messages \"pending transmission to the Client\", MQTT 5.0
/// section 4.1.
pub(crate) fn is_session_state(subscription: &Subscription) -> bool {
    subscription.qos != Qos::AtMostOnce
}
