//! What a topic has from now on: written by clients here, taken over from other nodes, found at a start, expired.

use core::time::Duration;
use std::sync::Arc;

use cluster_link::link;
use store_model::{Operation, Stamp, StoredRetained, UnixMillis};
use wire_message::{Expiry, Instant, Message, MessageRef, PublisherId, Qos, TopicName, TopicRef};

use super::{Replica, slice_of};
use crate::engine::Engine;
use crate::engine::subscribe::Excess;
use crate::limits::TIMERS_PER_TURN_MAX;

/// How long it is remembered that a topic has no message any more. A node that was away for longer brings back what was
/// removed meanwhile.
const REMOVAL_LIFE: Duration = Duration::from_hours(24);

/// When a message that exceeded a limit of this node is looked at again.
const REFUSAL_LIFE: Duration = Duration::from_mins(10);

impl Engine {
    /// Writes down, in the name of a client or an operator here, what a topic of this shard has from now on, and has
    /// other nodes told. Without a payload it has nothing.
    pub(crate) fn write_replica(&mut self, message: &Arc<Message>, now: Instant) {
        let wall = self.info.clock.at(now);
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let stamp = replicas.next_stamp(wall, message);
        let place = replicas.place_of(message.topic());
        replicas.news.insert(place);
        let message = if message.payload().is_empty() {
            removal(message.topic(), REMOVAL_LIFE, now)
        } else {
            Arc::clone(message)
        };
        self.keep_replica(place, message, stamp, now);
        self.tick_soon(now);
    }

    /// Whether something is known of a topic: that it has no message any more, or a message that is not here.
    pub(crate) fn knows_of(&self, topic: &TopicName) -> bool {
        let replicas = self.cluster.replicas.as_deref();
        replicas.is_some_and(|replicas| {
            let place = replicas.place_of(topic.as_ref());
            replicas.known.contains_key(&place)
        })
    }

    /// A retained message has expired; it does on all nodes, and none of them may bring back an older one.
    pub(crate) fn expire_replica(&mut self, message: &Message, now: Instant) {
        let Some(replicas) = self.cluster.replicas.as_deref() else {
            return;
        };
        let (topic, place) = (message.topic(), replicas.place_of(message.topic()));
        let known = replicas.known.get(&place);
        let known = known.filter(|known| known.message.topic() == topic);
        match known.map(|known| known.stamp) {
            Some(stamp) => self.keep_replica(place, removal(topic, REMOVAL_LIFE, now), stamp, now),
            None => self.drop_stored_replica(topic),
        }
    }

    /// Takes what another node knows of a topic, if it is later than what is known here.
    pub(super) fn take_replica(&mut self, told: &link::Replica, now: Instant) {
        let clock = self.info.clock;
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let Ok(topic) = TopicRef::new(&told.topic) else {
            return;
        };
        let (time, mark) = (told.time, told.mark);
        let (place, stamp) = (replicas.place_of(topic), Stamp { time, mark });
        if !replicas.own.has(slice_of(place)) || !replicas.is_later(place, stamp) {
            return;
        }
        let life = told.life_ms.map(Duration::from_millis);
        if told.payload.is_empty() && life == Some(Duration::ZERO) {
            // It is about to be forgotten there, and would come back from here.
            return;
        }
        replicas.news.remove(&place);
        self.clients.counters.messages_retained_nodes += 1;
        if told.payload.is_empty() || life == Some(Duration::ZERO) {
            self.retained.messages.clear(topic);
            // A message that has expired just now is remembered as long as any.
            let life = life.filter(|life| !life.is_zero());
            let life = life.map_or(REMOVAL_LIFE, |life| life.min(REMOVAL_LIFE));
            self.keep_replica(place, removal(topic, life, now), stamp, now);
            return;
        }
        let message = MessageRef {
            topic,
            payload: &told.payload,
            properties: &told.properties,
            qos: Qos::from_bits(told.qos).unwrap_or(Qos::AtMostOnce),
            retain: true,
            expiry: life.map_or(Expiry::NEVER, |life| Expiry::at(now + life)),
            received_at: clock.instant(UnixMillis(time >> 16)),
            publisher: PublisherId(told.publisher),
        };
        let message = Arc::new(message.to_message());
        match self.hold_retained(&message) {
            Ok(()) => self.keep_replica(place, message, stamp, now),
            Err(excess) => self.refuse_replica(place, &message, (stamp, excess), now),
        }
    }

    /// Takes back what an earlier run knew of a topic.
    pub(crate) fn restore_replica(&mut self, stored: StoredRetained, now: Instant) {
        let StoredRetained { message, stamp } = stored;
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        replicas.restored_until = replicas.restored_until.max(message.received_at());
        let place = replicas.place_of(message.topic());
        let is_removal = message.payload().is_empty();
        if message.expiry().is_past(now) {
            if is_removal {
                self.drop_stored_replica(message.topic());
            } else {
                let removal = removal(message.topic(), REMOVAL_LIFE, now);
                self.keep_replica(place, removal, stamp, now);
            }
            return;
        }
        if !is_removal && self.retained.messages.set(Arc::clone(&message)).is_err() {
            self.refuse_replica(place, &message, (stamp, Excess::Full), now);
            return;
        }
        let replica = Replica {
            stamp,
            message,
            is_refused: false,
        };
        replicas.put(place, replica);
    }

    /// Retained messages received after this time were written while this node was down, or since.
    /// `None` without a cluster.
    pub(crate) fn replicas_restored_until(&self) -> Option<Instant> {
        Some(self.cluster.replicas.as_deref()?.restored_until)
    }

    /// Forgets topics that have had no message for long, within a budget; how many.
    pub(crate) fn sweep_removals(&mut self, now: Instant) -> usize {
        (0..TIMERS_PER_TURN_MAX)
            .take_while(|_| self.forget_removal(now))
            .count()
    }

    /// Remembers what a topic has, here and on the disk.
    fn keep_replica(&mut self, place: u64, message: Arc<Message>, stamp: Stamp, now: Instant) {
        if self.clients.store.journal().is_on() {
            let message = Arc::clone(&message);
            let operation = Operation::PutReplica { message, stamp };
            self.clients.store.push(operation);
        }
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let replica = Replica {
            stamp,
            message,
            is_refused: false,
        };
        replicas.put(place, replica);
        if replicas.ends.len() > replicas.removals_max() {
            replicas.repairs.rest_from_removals(now);
            self.forget_removal(now);
        }
    }

    /// A message of another node exceeds a limit of this one, where its topic has none then.
    fn refuse_replica(
        &mut self,
        place: u64,
        message: &Message,
        (stamp, excess): (Stamp, Excess),
        now: Instant,
    ) {
        self.count_excess(excess);
        let topic = message.topic();
        self.retained.messages.clear(topic);
        self.drop_stored_replica(topic);
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        if excess == Excess::Full {
            replicas.repairs.rest_from_messages(now);
        }
        let replica = Replica {
            stamp,
            message: removal(topic, REFUSAL_LIFE, now),
            is_refused: true,
        };
        replicas.put(place, replica);
        if replicas.ends.len() > replicas.removals_max() {
            self.forget_removal(now);
        }
    }

    /// Forgets a topic without a message whose time is over, or one of too many; false if there is none.
    fn forget_removal(&mut self, now: Instant) -> bool {
        let replicas = self.cluster.replicas.as_deref_mut();
        let Some(forgotten) = replicas.and_then(|replicas| replicas.forget_removal(now)) else {
            return false;
        };
        if !forgotten.is_refused {
            self.drop_stored_replica(forgotten.message.topic());
        }
        true
    }

    fn drop_stored_replica(&mut self, topic: TopicRef<'_>) {
        if self.clients.store.journal().is_on() {
            let topic = topic.to_owned();
            self.clients.store.push(Operation::DropRetained(topic));
        }
    }
}

/// That a topic has no message, until it is forgotten.
fn removal(topic: TopicRef<'_>, life: Duration, now: Instant) -> Arc<Message> {
    let message = MessageRef {
        topic,
        payload: &[],
        properties: &[],
        qos: Qos::AtMostOnce,
        retain: true,
        expiry: Expiry::at(now + life),
        received_at: now,
        publisher: PublisherId::BROKER,
    };
    Arc::new(message.to_message())
}
