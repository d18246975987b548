//! Encodes operations as key-value writes.

mod log;
mod queue;
mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;

use wire_message::Message;
use wire_mqtt::PacketId;

pub use self::queue::Purged;
use crate::key::{
    BodyKey, DelayedKey, EntryKey, FlightKey, MetaKey, ProducerKey, QuarantineKey, ReceiptKey,
    RetainedKey, SessionKey, SessionPart,
};
use crate::limits::SWEEP_RELEASES;
use crate::operation::{Operation, Origin, PutSequence, PutSession, PutSubscription, PutWill};
use crate::pool::PoolWriter;
use crate::recent_entries::RecentEntries;
use crate::recent_refcounts::RecentRefcounts;
use crate::record::{Body, Flight, Receipt, Refcount, Will, write_number};
use crate::{
    Append, BufferKey, Due, Family, Home, LwwTimestamp, Number, Release, SharedAppend, WallClock,
};

/// A write batch of the database or the simulator.
///
/// All calls for one group commit form one atomic write, in which the last write to a key wins.
pub trait Sink {
    /// Adds `refcount` to the number at `key`, which is zero if it is not there.
    fn add(&mut self, family: Family, key: &[u8], refcount: Refcount);
    /// Removes `key`, if it is there.
    fn delete(&mut self, family: Family, key: &[u8]);
    /// Removes the keys from `start` up to, but excluding, `end`. Many of these slow down reads.
    fn delete_range(&mut self, family: Family, start: &[u8], end: &[u8]);
    /// Sets `key` to `value`.
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]);
    /// Removes a key that was put exactly once, and not deleted since. The two writes cancel out and leave no tombstone.
    fn single_delete(&mut self, family: Family, key: &[u8]) {
        self.delete(family, key);
    }
}

/// Encodes operations as blind writes, without reading the store.
///
/// Encoding changes the writer's state, so a group rejected by a full disk must be retried as is, not encoded again.
///
/// The reference counts of recent bodies are cached ([`crate::limits::RECENT_BODIES_MAX`]), so that such a body is
/// deleted with its last entry. Older bodies are counted in the database and deleted by a sweep.
#[derive(Debug)]
pub struct Writer {
    clock: WallClock,
    recent_entries: RecentEntries,
    recent_refcounts: RecentRefcounts,
    pub(crate) pool: PoolWriter,
    /// Exclusive upper bound of all numbers seen.
    next: Number,
    /// The stored value of `next`.
    next_written: Number,
    /// Decrements of uncached reference counts since the last sweep began.
    releases: u64,
    /// The applied indexes that the current group advances, by partition.
    applied: BTreeMap<u16, u64>,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Writer {
    /// A writer for a store whose numbers are below `next`, caching up to `recent_max` reference counts. A sweep is
    /// due immediately, because the previous run may have left unreferenced bodies.
    #[must_use]
    pub const fn new(clock: WallClock, next: Number, recent_max: usize) -> Self {
        Self {
            clock,
            recent_entries: RecentEntries::new(next),
            recent_refcounts: RecentRefcounts::new(recent_max),
            pool: PoolWriter::new(),
            next,
            next_written: next,
            releases: SWEEP_RELEASES,
            applied: BTreeMap::new(),
            key: Vec::new(),
            value: Vec::new(),
        }
    }

    /// Sets the clock for subsequent timestamps.
    pub const fn set_clock(&mut self, clock: WallClock) {
        self.clock = clock;
    }

    /// The position that an [`Operation::Append`] without one gets if it is written next.
    #[must_use]
    pub const fn next_position(&self) -> Number {
        self.next
    }

    /// Writes one operation.
    pub fn apply(&mut self, operation: &Operation, sink: &mut impl Sink) {
        match operation {
            Operation::Append(entry) => self.append_unconfirmed(entry, sink),
            Operation::AppendAt(position, append) => self.append(*position, append, sink),
            Operation::ApplyLog {
                partition,
                index,
                data,
            } => self.apply_log(*partition, *index, data, sink),
            Operation::BeginSnapshot { partition } => self.begin_snapshot(*partition, sink),
            Operation::ClearPartition { partition } => self.clear_partition(*partition, sink),
            Operation::Delay {
                number,
                due,
                message,
            } => self.put_delayed(*due, *number, message, sink),
            Operation::DropDelayed { due, number } => self.drop_delayed(*due, *number, sink),
            Operation::DropFlight { session, packet_id } => {
                self.set_flight_key(*session, *packet_id);
                sink.delete(Family::Flight, &self.key);
            }
            Operation::DropReceipt { origin, part } => {
                self.set_receipt_key(*origin, *part);
                sink.delete(Family::Receipts, &self.key);
            }
            Operation::DropRetained(topic) => {
                sink.delete(Family::Retained, topic.as_ref().as_str().as_bytes());
            }
            Operation::DropSession { session } => self.drop_session(*session, sink),
            Operation::DropSubscription { session, filter } => {
                self.delete_part(*session, SessionPart::Subscription(filter), sink);
            }
            Operation::DropWill { session } => self.delete_part(*session, SessionPart::Will, sink),
            Operation::Enqueue(enqueue) => self.enqueue(enqueue, sink),
            Operation::FinishSnapshot {
                partition,
                index,
                epoch,
            } => self.finish_snapshot(*partition, *index, *epoch, sink),
            Operation::PutFlight {
                session,
                packet_id,
                flight,
            } => self.put_flight(*session, *packet_id, flight, sink),
            Operation::PutReceipt {
                origin,
                part,
                receipt,
            } => self.put_receipt(*origin, *part, *receipt, sink),
            Operation::PutReplica { message, stamp } => self.put_replica(message, *stamp, sink),
            Operation::PutRetained(message) => {
                self.set_key(|key| RetainedKey(message.topic().as_str()).write_to(key));
                self.put_message(Family::Retained, message, sink);
            }
            Operation::PutSequence(put) => self.put_sequence(put, sink),
            Operation::PutSession(session) => self.put_session(session, sink),
            Operation::PutSubscription(put) => self.put_subscription(put, sink),
            Operation::PutWill(will) => self.put_will(will, sink),
            Operation::Release(release) => self.delete_buffer_entries(release, sink),
            Operation::Remove(place) => self.remove(*place, sink),
            Operation::Stream(stream, write) => self.write_stream(*stream, write, sink),
            Operation::TrimLog {
                partition,
                after,
                through,
                epoch,
            } => self.trim_log(*partition, *after, *through, *epoch, sink),
            Operation::WriteLog(write) => self.write_log(write, sink),
            Operation::WriteSnapshot(data, bodies) => self.write_snapshot(data, bodies, sink),
        }
    }

    /// Ends the writes of a group commit by storing the applied indexes, and the next free number
    /// so that none is reused.
    pub fn finish_group(&mut self, sink: &mut impl Sink) {
        self.write_applied(sink);
        if self.next == self.next_written {
            return;
        }
        self.next_written = self.next;
        self.set_key(|key| MetaKey::Next.write_to(key));
        write_number(&self.key, self.next.0, &mut self.value);
        sink.put(Family::Meta, &self.key, &self.value);
    }

    /// Moves a damaged record into quarantine, unmodified.
    pub fn quarantine(&mut self, family: Family, key: &[u8], value: &[u8], sink: &mut impl Sink) {
        self.set_key(|out| QuarantineKey { family, key }.write_to(out));
        sink.put(Family::Quarantine, &self.key, value);
        self.delete(family, key, sink);
    }

    /// Deletes a record of any family.
    fn delete(&mut self, family: Family, key: &[u8], sink: &mut impl Sink) {
        if entry_key(family, key).is_some_and(|key| self.recent_entries.take(key)) {
            sink.single_delete(family, key);
        } else {
            sink.delete(family, key);
        }
    }

    fn append_unconfirmed(&mut self, entry: &SharedAppend, sink: &mut impl Sink) {
        if entry.claim() {
            self.append(entry.position().unwrap_or(self.next), &entry.append, sink);
        }
    }

    fn append(&mut self, position: Number, append: &Append, sink: &mut impl Sink) {
        let action = &*append.action;
        let buffer_key = BufferKey { action, position };
        self.mark_used(position);
        self.set_key(|key| buffer_key.write_to(key));
        append.entry().write(&self.key, &mut self.value);
        sink.put(buffer_key.family(), &self.key, &self.value);
    }

    fn delete_buffer_entries(&mut self, release: &Release, sink: &mut impl Sink) {
        let action = &*release.action;
        for &position in &release.positions {
            let buffer_key = BufferKey { action, position };
            self.set_key(|key| buffer_key.write_to(key));
            sink.delete(buffer_key.family(), &self.key);
        }
    }

    fn put_delayed(
        &mut self,
        due: Due,
        number: Number,
        message: &Arc<Message>,
        sink: &mut impl Sink,
    ) {
        self.mark_used(number);
        let family = self.set_delayed_key(DelayedKey { due, number });
        self.put_message(family, message, sink);
    }

    fn drop_delayed(&mut self, due: Due, number: Number, sink: &mut impl Sink) {
        let family = self.set_delayed_key(DelayedKey { due, number });
        sink.delete(family, &self.key);
    }

    fn set_delayed_key(&mut self, key: DelayedKey) -> Family {
        if key.number.partition().is_some() {
            self.set_key(|out| key.write_outbox(out));
            Family::Outbox
        } else {
            self.set_key(|out| key.write_to(out));
            Family::Delayed
        }
    }

    fn put_sequence(&mut self, put: &PutSequence, sink: &mut impl Sink) {
        for &partition in &put.partitions {
            let key = ProducerKey {
                partition,
                producer: put.producer,
            };
            self.set_key(|out| key.write_to(out));
            write_number(&self.key, put.sequence, &mut self.value);
            sink.put(Family::Producers, &self.key, &self.value);
        }
    }

    fn put_flight(
        &mut self,
        session: Number,
        packet_id: PacketId,
        flight: &Flight,
        sink: &mut impl Sink,
    ) {
        self.mark_used(flight.rank);
        self.set_flight_key(session, packet_id);
        flight.write(&self.key, &mut self.value);
        sink.put(Family::Flight, &self.key, &self.value);
    }

    fn drop_session(&mut self, session: Number, sink: &mut impl Sink) {
        self.mark_used(session);
        // The purge deletes the rest key by key, because many range deletions would slow down reads.
        self.delete_part(session, SessionPart::Head, sink);
        self.set_key(|key| BodyKey(session).write_to(key));
        write_number(&self.key, session.0, &mut self.value);
        sink.put(Family::Dropped, &self.key, &self.value);
    }

    fn put_session(&mut self, put: &PutSession, sink: &mut impl Sink) {
        self.mark_used(put.session);
        self.set_session_key(put.session, SessionPart::Head);
        put.kind
            .write(put.client.as_str(), &self.key, &mut self.value);
        sink.put(Family::Sessions, &self.key, &self.value);
    }

    /// Writes a replicated retained message with its last-writer-wins timestamp.
    fn put_replica(&mut self, message: &Arc<Message>, stamp: LwwTimestamp, sink: &mut impl Sink) {
        self.set_key(|key| RetainedKey(message.topic().as_str()).write_to(key));
        let body = Body::of(&message.as_ref().as_ref(), self.clock);
        body.write_stamped(stamp, &self.key, &mut self.value);
        sink.put(Family::Retained, &self.key, &self.value);
    }

    fn put_subscription(&mut self, put: &PutSubscription, sink: &mut impl Sink) {
        self.set_session_key(put.session, SessionPart::Subscription(&put.filter));
        put.subscription.write(&self.key, &mut self.value);
        sink.put(Family::Sessions, &self.key, &self.value);
    }

    fn put_will(&mut self, put: &PutWill, sink: &mut impl Sink) {
        self.set_session_key(put.session, SessionPart::Will);
        let will = Will {
            body: Body::of(&put.message.as_ref().as_ref(), self.clock),
            expiry_s: put.expiry_s,
            delay_s: put.delay_s,
        };
        will.write(&self.key, &mut self.value);
        sink.put(Family::Sessions, &self.key, &self.value);
    }

    /// Writes the QoS 2 dedup record of the shard `part`.
    /// Its ticket is the cluster-wide dedup key of versions 0.1 and 0.2.
    fn put_receipt(&mut self, origin: Origin, part: Home, receipt: Receipt, sink: &mut impl Sink) {
        if let Some(ticket) = receipt.ticket.filter(|_| !origin.number.is_of_link()) {
            self.mark_used(ticket.number);
        }
        self.set_receipt_key(origin, part);
        receipt.write(&self.key, &mut self.value);
        sink.put(Family::Receipts, &self.key, &self.value);
    }

    /// Writes a message under the current key.
    fn put_message(&mut self, family: Family, message: &Arc<Message>, sink: &mut impl Sink) {
        Body::of(&message.as_ref().as_ref(), self.clock).write(&self.key, &mut self.value);
        sink.put(family, &self.key, &self.value);
    }

    fn delete_part(&mut self, session: Number, part: SessionPart<'_>, sink: &mut impl Sink) {
        self.set_session_key(session, part);
        sink.delete(Family::Sessions, &self.key);
    }

    fn set_flight_key(&mut self, session: Number, packet_id: PacketId) {
        self.set_key(|key| FlightKey { session, packet_id }.write_to(key));
    }

    fn set_receipt_key(&mut self, origin: Origin, part: Home) {
        let Origin { number, packet_id } = origin;
        let key = ReceiptKey {
            origin: number,
            packet_id,
            part,
        };
        self.set_key(|out| key.write_to(out));
    }

    fn set_session_key(&mut self, session: Number, part: SessionPart<'_>) {
        self.set_key(|key| SessionKey { session, part }.write_to(key));
    }

    fn set_key(&mut self, write_key: impl FnOnce(&mut Vec<u8>)) {
        self.key.clear();
        write_key(&mut self.key);
    }

    /// Raises the next free number above `number`, unless that belongs to a partition.
    fn mark_used(&mut self, number: Number) {
        if number >= self.next && number.partition().is_none() {
            self.next = Number(number.0.saturating_add(1));
        }
    }
}

/// The decoded key, if it is that of a queue entry.
fn entry_key(family: Family, key: &[u8]) -> Option<EntryKey> {
    (family == Family::Queue).then(|| EntryKey::decode(key).ok())?
}
