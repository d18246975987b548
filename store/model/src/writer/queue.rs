//! Writing and deleting queue entries and shared bodies.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::{Sink, Writer};
use crate::key::{BodyKey, EntryKey};
use crate::limits::SWEEP_RELEASES;
use crate::log::writes::WriteBuffer;
use crate::operation::{Enqueue, EntryPlace, Queued};
use crate::recent_refcounts::Released;
use crate::record::{Body, Entry, Refcount};
use crate::{Family, Number, PooledBody};

/// Whether a purge step finishes a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purged {
    /// No records remain.
    All,
    /// Records may remain.
    Some,
}

impl Writer {
    /// Deletes records of an ended session, and its tombstone with the last of them.
    pub fn purge<'a>(
        &mut self,
        session: Number,
        entries: impl IntoIterator<Item = EntryPlace>,
        others: impl IntoIterator<Item = (Family, &'a [u8])>,
        purged: Purged,
        sink: &mut impl Sink,
    ) {
        for place in entries {
            self.remove(place, sink);
        }
        for (family, key) in others {
            self.delete(family, key, sink);
        }
        if purged == Purged::All {
            self.set_key(|key| BodyKey(session).write_to(key));
            sink.delete(Family::Dropped, &self.key);
        }
    }

    /// Decrements of uncached reference counts since the last sweep began. An idle store sweeps if there are any.
    #[must_use]
    pub const fn unswept(&self) -> u64 {
        self.releases
    }

    /// Whether enough references were released to sweep the reference counts ([`Family::Holders`]) even in a busy store.
    #[must_use]
    pub const fn is_sweep_due(&self) -> bool {
        self.releases >= SWEEP_RELEASES
    }

    /// Resets the release counter at the start of a sweep.
    pub const fn begin_sweep(&mut self) {
        self.releases = 0;
    }

    /// Deletes the unreferenced bodies among `found`.
    pub fn sweep(
        &mut self,
        found: impl IntoIterator<Item = (Number, Refcount)>,
        sink: &mut impl Sink,
    ) {
        for (number, refcount) in found {
            if refcount.0 <= 0 {
                self.delete_body(number, sink);
            }
        }
    }

    pub(super) fn enqueue(&mut self, enqueue: &Enqueue, sink: &mut impl Sink) {
        self.mark_used(enqueue.number);
        let number = enqueue.number;
        if enqueue.entries.iter().any(is_local) {
            self.recent_entries.begin_message(number);
        }
        let message = enqueue.message.as_ref().as_ref();
        let body = Body::of(&message, self.clock);
        match &enqueue.entries[..] {
            [] => {}
            [one] => self.put_entry(number, one, (Some(body), 0), sink),
            several @ [first, ..] => {
                let shared = number.body_for(first.session);
                self.set_key(|key| BodyKey(shared).write_to(key));
                body.write(&self.key, &mut self.value);
                sink.put(Family::Bodies, &self.key, &self.value);
                let refcount = u32::try_from(several.len()).unwrap_or(u32::MAX);
                let value = Refcount(i64::from(refcount)).to_bytes();
                sink.put(Family::Holders, &self.key, &value);
                self.recent_refcounts.stored(shared, refcount);
                for (queued, share) in shares(enqueue) {
                    self.put_entry(number, queued, (None, share), sink);
                }
            }
        }
        if let Some((origin, part, receipt)) = enqueue.receipt {
            self.put_receipt(origin, part, receipt, sink);
        }
    }

    /// Encodes a message for replicated sessions into the entries of their partitions, with a link in place of each shared body.
    pub(crate) fn enqueue_pooled(
        &mut self,
        enqueue: &Enqueue,
        next: Number,
        entries: &mut BTreeMap<u16, WriteBuffer>,
    ) -> PooledBody {
        let (body, link) =
            PooledBody::split(&Body::of(&enqueue.message.as_ref().as_ref(), self.clock));
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for (queued, share) in shares(enqueue) {
            let partition = queued
                .session
                .partition()
                .expect("the sessions are replicated");
            by_partition
                .entry(partition)
                .or_default()
                .push((queued, share));
        }
        for (partition, holders) in by_partition {
            let entry = entries
                .entry(partition)
                .or_insert_with(|| WriteBuffer::new(next));
            self.set_key(|key| BodyKey(enqueue.number.in_partition(partition)).write_to(key));
            link.write(&self.key, &mut self.value);
            entry.put_link(&self.key, &self.value);
            let refcount = Refcount(holders.len().try_into().unwrap_or(i64::MAX));
            entry.put(Family::Holders, &self.key, &refcount.to_bytes());
            for (queued, share) in holders {
                self.put_entry(enqueue.number, queued, (None, share), entry);
            }
        }
        body
    }

    fn put_entry(
        &mut self,
        number: Number,
        queued: &Queued,
        (body, share_bytes): (Option<Body<'_>>, u32),
        sink: &mut impl Sink,
    ) {
        let key = EntryKey {
            session: queued.session,
            priority: queued.priority,
            number,
        };
        self.set_key(|out| key.write_to(out));
        let entry = Entry {
            qos: queued.qos,
            retain: queued.retain,
            packet_id: queued.packet_id,
            group: queued.group,
            subscription_ids: Cow::Borrowed(&queued.subscription_ids),
            share_bytes,
            body,
        };
        entry.write(&self.key, &mut self.value);
        sink.put(Family::Queue, &self.key, &self.value);
        if is_local(queued) {
            self.recent_entries.put(key);
        }
    }

    pub(super) fn remove(&mut self, place: EntryPlace, sink: &mut impl Sink) {
        let EntryPlace {
            session,
            priority,
            number,
            is_shared,
        } = place;
        let key = EntryKey {
            session,
            priority,
            number,
        };
        self.set_key(|out| key.write_to(out));
        if self.recent_entries.take(key) {
            sink.single_delete(Family::Queue, &self.key);
        } else {
            sink.delete(Family::Queue, &self.key);
        }
        if !is_shared {
            return;
        }
        let number = number.body_for(session);
        match self.recent_refcounts.released(number) {
            Released::Last => {
                self.delete_body(number, sink);
                return;
            }
            Released::Others => {}
            Released::Unknown => self.releases += 1,
        }
        self.set_key(|out| BodyKey(number).write_to(out));
        sink.add(Family::Holders, &self.key, Refcount(-1));
    }

    fn delete_body(&mut self, number: Number, sink: &mut impl Sink) {
        self.set_key(|key| BodyKey(number).write_to(key));
        sink.delete(Family::Bodies, &self.key);
        sink.delete(Family::Holders, &self.key);
    }
}

/// Whether the entry goes straight into the store, and not into a log entry.
const fn is_local(queued: &Queued) -> bool {
    queued.session.partition().is_none()
}

/// Each entry with its share of the body's size. Entries already in flight are short-lived, so only waiting ones are charged.
fn shares(enqueue: &Enqueue) -> impl Iterator<Item = (&Queued, u32)> {
    let waits = |queued: &&Queued| queued.packet_id.is_none();
    let waiting = enqueue.entries.iter().filter(waits).count().max(1);
    let share = enqueue
        .message
        .as_ref()
        .as_ref()
        .cost_bytes()
        .div_ceil(waiting);
    let share = u32::try_from(share).unwrap_or(u32::MAX);
    enqueue
        .entries
        .iter()
        .map(move |queued| (queued, if waits(&queued) { share } else { 0 }))
}
