//! A session's progress through the retained messages of its new subscriptions.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shard_topics::{RetainedCursor, Subscription, SubscriptionId};
use wire_message::{Instant, Message, Qos, ShardSet, TopicFilter, TopicName, TopicRef};

use crate::limits::SUPERSEDED_MAX;

/// The retained replays of one session, in the order of its subscriptions. As many as it has subscriptions at the most.
#[derive(Debug, Default)]
pub(crate) struct RetainedReplays {
    pub(crate) queue: VecDeque<RetainedReplay>,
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
    pub(crate) fn owe(&self, id: SubscriptionId) -> bool {
        let mut replays = self.queue.iter().filter(|replay| replay.id == id);
        replays.any(|replay| is_owed(&replay.subscription) && !replay.is_over())
    }

    /// A newer message on `topic` is being delivered.
    pub(crate) fn supersede(&mut self, topic: TopicRef<'_>) {
        for replay in &mut self.queue {
            if !replay.filter.as_ref().matches(topic) {
                continue;
            }
            replay.chunk.retain(|message| message.topic() != topic);
            if replay.asked || replay.is_ahead && replay.superseded.len() < SUPERSEDED_MAX {
                replay.superseded.insert(topic.to_owned());
            }
        }
    }

    /// The subscription is written down anew: what its replay would note about its end is out of date.
    pub(crate) fn replace(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        let replays = self.queue.iter_mut().filter(|replay| replay.id == id);
        replays.for_each(|replay| replay.is_noted = false);
    }

    /// The subscription has ended.
    pub(crate) fn remove(&mut self, id: SubscriptionId) {
        if !self.may_have(id) {
            return;
        }
        // The answer to a question under way is for the first replay: it must stay until then.
        self.queue.retain_mut(|replay| {
            if replay.id == id {
                replay.chunk.clear();
                replay.owners = ShardSet::EMPTY;
                // Its record is gone, or another one's.
                replay.is_noted = false;
            }
            replay.id != id || replay.asked
        });
    }
}

/// The retained messages for one subscription.
#[derive(Debug)]
pub(crate) struct RetainedReplay {
    pub(crate) id: SubscriptionId,
    pub(crate) filter: TopicFilter,
    pub(crate) subscription: Subscription,
    /// Owners that have not been asked for all they have.
    pub(crate) owners: ShardSet,
    pub(crate) cursor: Option<RetainedCursor>,
    pub(crate) chunk: VecDeque<Arc<Message>>,
    pub(crate) asked: bool,
    /// The owner was not ready: when it is asked again, and how long that pause is.
    pub(crate) pause: Option<(Instant, Duration)>,
    /// Topics delivered live while a chunk was under way that may hold older values.
    pub(crate) superseded: BTreeSet<TopicName>,
    /// Whether owners hear of what is retained a moment after it was delivered live, as that of other nodes.
    pub(crate) is_ahead: bool,
    /// It is written down that there is more to send.
    pub(crate) is_noted: bool,
}

impl RetainedReplay {
    pub(crate) fn is_over(&self) -> bool {
        self.chunk.is_empty() && self.owners.is_empty() && !self.asked
    }
}

/// How long a replay waits at first and at most before it asks an owner again that was not ready.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(4);
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(256);

/// Feeds that are searched one by one.
const UNINDEXED_MAX: usize = 16;

/// Whether the retained messages for a subscription are part of its session's state: those that are
/// sent at quality of service 1 or 2 are messages \"pending transmission to the Client\", MQTT 5.0
/// section 4.1.
pub(crate) fn is_owed(subscription: &Subscription) -> bool {
    subscription.qos != Qos::AtMostOnce
}
