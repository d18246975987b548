//! Changes to replicas: local writes, writes of other nodes, recovery and expiry.

use core::time::Duration;
use std::sync::Arc;

use cluster_link::link;
use store_model::{LwwTimestamp, Operation, StoredRetained, UnixMillis};
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef};

use super::{Replicator, TopicReplica, slice_of};
use crate::retained::{Excess, hold_retained};

/// When a message that exceeded a limit of this node is looked at again.
const REFUSAL_LIFE: Duration = Duration::from_mins(10);

impl Replicator<'_> {
    /// Stores a local write and queues it for the next push. An empty payload removes the message.
    pub(crate) fn write(&mut self, message: &Arc<Message>) {
        let stamp = self.replicas.next_stamp(self.clock.at(self.now), message);
        let position = self.replicas.position_of(message.topic());
        self.replicas.unpushed.insert(position);
        let message = if message.payload().is_empty() {
            tombstone(message.topic(), Expiry::NEVER, self.now)
        } else {
            Arc::clone(message)
        };
        self.store(position, message, stamp);
    }

    /// Replaces an expired message with a tombstone, so that no node restores an older one. Each
    /// node expires its own copy.
    pub(crate) fn expire(&mut self, message: &Message) {
        let (topic, position) = (message.topic(), self.replicas.position_of(message.topic()));
        let known = self.replicas.entries.get(&position);
        let known = known.filter(|known| known.message.topic() == topic);
        match known.map(|known| expired(known.stamp)) {
            Some(stamp) => self.store(position, tombstone(topic, Expiry::NEVER, self.now), stamp),
            None => self.drop_stored(topic),
        }
    }

    /// Applies a remote replica if it is newer than the local one.
    pub(crate) fn apply(&mut self, remote: &link::RetainedReplica) {
        let Ok(topic) = TopicRef::new(&remote.topic) else {
            return;
        };
        let (time, mark) = (remote.time, remote.mark);
        let (position, stamp) = (
            self.replicas.position_of(topic),
            LwwTimestamp { time, mark },
        );
        if !self.replicas.own.has(slice_of(position)) || !self.replicas.is_later(position, stamp) {
            return;
        }
        let life = remote.life_ms.map(Duration::from_millis);
        self.replicas.unpushed.remove(&position);
        self.counters.messages_retained_nodes += 1;
        if remote.payload.is_empty() || life == Some(Duration::ZERO) {
            self.retained.clear(topic);
            let is_removal = remote.payload.is_empty();
            let stamp = if is_removal { stamp } else { expired(stamp) };
            self.store(position, tombstone(topic, Expiry::NEVER, self.now), stamp);
            if !self.replicas.entries.contains_key(&position) {
                // The other node remembers more removals than this one can.
                self.replicas.anti_entropy.pause_tombstones(self.now);
            }
            return;
        }
        let message = MessageRef {
            topic,
            payload: &remote.payload,
            properties: &remote.properties,
            qos: Qos::from_bits(remote.qos).unwrap_or(Qos::AtMostOnce),
            retain: true,
            expiry: life.map_or(Expiry::NEVER, |life| Expiry::at(self.now + life)),
            received_at: self.clock.instant(UnixMillis(time >> 16)),
            publisher: PublisherId(remote.publisher),
            provenance: Provenance::new(&remote.provenance),
        };
        let message = Arc::new(message.to_message());
        match hold_retained(self.retained, self.settings, &message) {
            Ok(()) => self.store(position, message, stamp),
            Err(excess) => self.refuse(position, &message, stamp, excess),
        }
    }

    /// Restores a replica from the store.
    pub(crate) fn restore(&mut self, stored: StoredRetained) {
        let StoredRetained { message, stamp } = stored;
        self.replicas.restored_until = self.replicas.restored_until.max(message.received_at());
        let position = self.replicas.position_of(message.topic());
        let is_tombstone = message.payload().is_empty();
        if !is_tombstone && message.expiry().is_past(self.now) {
            let tombstone = tombstone(message.topic(), Expiry::NEVER, self.now);
            return self.store(position, tombstone, expired(stamp));
        }
        if !is_tombstone && self.retained.set(Arc::clone(&message)).is_err() {
            self.refuse(position, &message, stamp, Excess::Full);
            return;
        }
        self.replicas
            .put(position, TopicReplica::new(stamp, message));
    }

    /// Drops up to `budget` expired refusals or surplus tombstones, and returns their number.
    pub(crate) fn sweep_tombstones(&mut self, budget: usize) -> usize {
        (0..budget).take_while(|_| self.drop_tombstone()).count()
    }

    /// Stores a replica in memory and on disk.
    fn store(&mut self, position: u64, message: Arc<Message>, stamp: LwwTimestamp) {
        if self.journal.is_on() {
            let message = Arc::clone(&message);
            let operation = Operation::PutReplica { message, stamp };
            self.journal.push(operation);
        }
        self.replicas
            .put(position, TopicReplica::new(stamp, message));
        if self.replicas.tombstones.len() > self.replicas.tombstones_max() {
            self.drop_tombstone();
        }
    }

    /// Rejects a remote message that exceeds a local limit, leaving its topic without a message.
    fn refuse(&mut self, position: u64, message: &Message, stamp: LwwTimestamp, excess: Excess) {
        excess.count(self.counters);
        let topic = message.topic();
        self.retained.clear(topic);
        self.drop_stored(topic);
        if excess == Excess::Full {
            self.replicas.anti_entropy.pause_messages(self.now);
        }
        let expiry = Expiry::at(self.now + REFUSAL_LIFE);
        let replica = TopicReplica {
            is_refused: true,
            ..TopicReplica::new(stamp, tombstone(topic, expiry, self.now))
        };
        self.replicas.put(position, replica);
        if self.replicas.tombstones.len() > self.replicas.tombstones_max() {
            self.drop_tombstone();
        }
    }

    /// Drops an expired refusal, or drops or pins a surplus tombstone; false if there is none.
    fn drop_tombstone(&mut self) -> bool {
        let Some(position) = self.replicas.surplus_tombstone(self.now) else {
            return false;
        };
        if let Some(forgotten) = self.replicas.forget(position).filter(|it| !it.is_refused) {
            self.drop_stored(forgotten.message.topic());
        }
        true
    }

    fn drop_stored(&mut self, topic: TopicRef<'_>) {
        if self.journal.is_on() {
            let topic = topic.to_owned();
            self.journal.push(Operation::DropRetained(topic));
        }
    }
}

/// The timestamp of an expired message's tombstone. It is just below the message's, so that a node whose clock was ahead
/// gets the message back from the others.
const fn expired(stamp: LwwTimestamp) -> LwwTimestamp {
    LwwTimestamp {
        time: stamp.time,
        mark: stamp.mark.saturating_sub(1),
    }
}

fn tombstone(topic: TopicRef<'_>, expiry: Expiry, now: Instant) -> Arc<Message> {
    let message = MessageRef {
        topic,
        payload: &[],
        properties: &[],
        qos: Qos::AtMostOnce,
        retain: true,
        expiry,
        received_at: now,
        publisher: PublisherId::BROKER,
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}
