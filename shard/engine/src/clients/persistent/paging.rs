//! Paging a persistent session's queue: evicted from memory on disconnect, read back as the client consumes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_session::{Delivery, DropReason, Queue, Record};
use shard_topics::{Index, SubscriptionId};
use store_model::{EntryKey, Read, StoredEntry};
use wire_message::Qos;

use crate::clients::{Clients, Sessions, order};
use crate::key::SessionKey;
use crate::limits::{PAGE_LOW, PAGE_LOW_BYTES};
use crate::persistence::{ENTRY_BYTES, Persistence, ReadKind, StoredState, part_bytes};

impl Clients {
    /// Evicts an offline stored session's messages from memory. They remain on disk.
    pub(crate) fn evict_queue(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if !session.is_stored() {
            return;
        }
        let emptied = session.outbound.emptied();
        let outbound = core::mem::replace(&mut session.outbound, emptied);
        let mut queue = core::mem::replace(&mut session.queue, Queue::new());
        let (length, limits) = (queue.len() as u64, &self.settings.zone(session.zone).queue);
        let mut waiting_bytes = 0;
        let lost = queue.take_all(limits, |delivery| {
            if delivery.record().is_some() {
                waiting_bytes += prorated_bytes(delivery);
            }
            delivery.record().is_none()
        });
        // In-flight messages count towards the disk quota, but not the queue limit: they have their
        // own bound.
        waiting_bytes += outbound.deliveries().map(prorated_bytes).sum::<u64>();
        let (kept, bytes) = (queue.len() as u64, queue.bytes());
        for delivery in &lost {
            let (recent, message) = (self.diagnostics.recent_mut(), delivery.message());
            recent.note_drop(&session.client, DropReason::Qos0, message, self.now);
            self.counters
                .count_drop(DropReason::Qos0, Qos::AtMostOnce, session.client.as_str());
        }
        self.queued = self.queued - length + kept;
        if kept == 0 && outbound.is_empty() && session.disk.is_none() {
            return;
        }
        let tenant = self.store.quota().tenant_of(&session.client);
        let disk = session.disk_mut();
        disk.needs_search |= outbound.deliveries().any(Delivery::is_group_qos2);
        disk.add_entries(kept);
        disk.set_inflight(outbound.deliveries().count() as u64);
        disk.bytes += bytes;
        disk.set_waiting(
            disk.waiting_bytes() + waiting_bytes,
            self.store.account(tenant),
        );
        disk.more |= kept > 0 || !outbound.is_empty() || disk.is_reading_page;
        disk.generation = disk.generation.wrapping_add(1);
        disk.stop_reading();
        disk.is_loaded = false;
        self.sessions
            .free_empty_stored_state(key, &mut self.store, &mut self.queued);
    }

    /// Evicts a session that was loaded for a CONNECT that did not complete.
    pub(crate) fn evict_loaded_queue(&mut self, key: SessionKey) {
        if self
            .sessions
            .disk_of(key)
            .is_some_and(|disk| disk.is_loaded)
        {
            self.evict_queue(key);
        }
    }

    /// Requests the next page when the in-memory queue runs low.
    pub(crate) fn prefetch_page(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(disk) = session.disk.as_mut() else {
            return;
        };
        let queue = &session.queue;
        if !disk.more
            || disk.is_reading_page
            || queue.len() > PAGE_LOW
            || queue.bytes() > PAGE_LOW_BYTES
        {
            return;
        }
        disk.is_reading_page = true;
        let (generation, after) = (disk.generation, disk.after());
        self.read_session(key, ReadKind::Page(generation), |session| Read::Queue {
            session,
            after,
        });
    }

    /// The delivery of an entry that was read.
    pub(crate) fn stored_delivery(
        &self,
        key: SessionKey,
        entry: &StoredEntry,
        has_flight: bool,
        index: &Index,
    ) -> Delivery {
        let queued = &entry.queued;
        let record = Record {
            number: entry.number.0,
            priority: queued.priority,
            is_shared: entry.is_shared,
            has_flight,
        };
        let mut delivery = Delivery::new(entry.message.clone(), queued.qos, queued.retain)
            .with_subscription_ids(&queued.subscription_ids)
            .with_record(record);
        if let Some(hash) = queued.group {
            match self.group_of(key, hash.get(), index) {
                Some(group) => return delivery.with_group(group),
                None => delivery.leave_group(hash.get()),
            }
        }
        delivery
    }

    /// The shared subscription of a session with this hash, if it is still subscribed.
    fn group_of(&self, key: SessionKey, hash: u64, index: &Index) -> Option<u32> {
        let session = self.sessions.get(key)?;
        let group = index.group_by_hash(hash)?;
        let id = SubscriptionId::from(group).to_bits();
        session.subscriptions.contains(id).then(|| group.to_bits())
    }

    /// Adds a page to the in-memory queue, plus the entries in its range that were written after the read was issued.
    /// `after` is the cursor for the next page, and `seen` holds the numbers of the entries already read.
    ///
    /// Returns whether the queue must be checked for messages that the client's ACL or mount point
    /// does not allow.
    pub(crate) fn merge_page(
        &mut self,
        key: SessionKey,
        entries: &[StoredEntry],
        seen: &mut BTreeSet<u64>,
        after: Option<EntryKey>,
        last: Option<EntryKey>,
        index: &Index,
    ) -> bool {
        let reading = self.sessions.disk_of(key).map(StoredState::reading_mut);
        let read_ahead = reading.map(|reading| core::mem::take(&mut reading.read_ahead));
        let mut read_ahead = read_ahead.unwrap_or_default();
        let mut deliveries = Vec::new();
        for entry in entries {
            seen.insert(entry.number.0);
            let is_sent = read_ahead.remove(&entry.number.0);
            if !is_sent && !self.sessions.has_moved(key, entry.number.0) {
                deliveries.push(self.stored_delivery(key, entry, false, index));
            }
        }
        let limits = self.mqtt_of(key).queue.clone();
        let Some(session) = self.sessions.get_mut(key) else {
            return false;
        };
        let queue = &mut session.queue;
        let Some(disk) = session.disk.as_mut() else {
            return false;
        };
        let before = queue.len() as u64 + disk.entries();
        disk.is_reading_page = false;
        disk.more = after.is_some();
        let reading = disk.reading_mut();
        reading.removed.clear();
        reading.read_ahead = read_ahead;
        reading.after = after.or(last).or(reading.after);
        let cursor = after.map(order);
        for (entry, delivery) in core::mem::take(&mut reading.late) {
            let passed = cursor.is_none_or(|cursor| order(entry) <= cursor);
            if passed && !seen.contains(&entry.number.0) {
                let places = reading.after.into_iter().chain([entry]);
                reading.after = places.max_by_key(|place| order(*place));
                deliveries.push(delivery);
            }
        }
        let tenant = self.store.quota().tenant_of(&session.client);
        disk.remove_entries(deliveries.len() as u64, self.store.account(tenant));
        if !disk.more {
            disk.remove_entries(u64::MAX, self.store.account(tenant));
            disk.bytes = 0;
            disk.set_recovered_average(0);
        }
        for delivery in deliveries {
            let bytes = delivery.message().cost_bytes() as u64;
            disk.bytes = disk.bytes.saturating_sub(bytes);
            let priority = delivery.record().map_or(0, |record| record.priority);
            queue.put_back(delivery, priority, &limits);
        }
        let now = queue.len() as u64 + disk.entries();
        self.queued = (self.queued + now).saturating_sub(before);
        if session.connection.is_none() {
            return false;
        }
        self.sessions
            .free_empty_stored_state(key, &mut self.store, &mut self.queued);
        self.has_topic_restrictions(key)
    }
}

/// The disk bytes charged to a delivery. A shared body is divided among its holders.
fn prorated_bytes(delivery: &Delivery) -> u64 {
    let is_shared = delivery.record().is_some_and(|record| record.is_shared);
    let holders = if is_shared {
        Arc::strong_count(delivery.message())
    } else {
        1
    };
    ENTRY_BYTES + part_bytes(delivery.message(), holders)
}

/// `queued` is the number of messages in all queues of the shard.
impl Sessions {
    /// Frees a session's on-disk queue state if it is empty.
    pub(crate) fn free_empty_stored_state(
        &mut self,
        key: SessionKey,
        store: &mut Persistence,
        queued: &mut u64,
    ) {
        if let Some(session) = self.get_mut(key)
            && session.disk.as_ref().is_some_and(|disk| disk.is_empty())
        {
            let disk = session.disk.take();
            let entries = disk.as_ref().map_or(0, |disk| disk.entries());
            *queued -= entries.min(*queued);
            let waiting = disk.map_or(0, |disk| disk.waiting_bytes());
            let tenant = store.quota().tenant_of(&session.client);
            store.account(tenant).change(waiting, 0);
        }
    }

    /// Subtracts an entry that was only on disk from its session's queue.
    pub(crate) fn uncount_entry(
        &mut self,
        key: SessionKey,
        entry: &StoredEntry,
        is_sent: bool,
        store: &mut Persistence,
        queued: &mut u64,
    ) {
        let Some(session) = self.get_mut(key) else {
            return;
        };
        let tenant = store.quota().tenant_of(&session.client);
        let Some(disk) = session.disk.as_mut() else {
            return;
        };
        if is_sent {
            let bytes = ENTRY_BYTES + part_bytes(&entry.message, 1);
            disk.remove_inflight(bytes, store.account(tenant));
        } else {
            *queued = queued.saturating_sub(disk.entries().min(1));
            disk.remove_entries(1, store.account(tenant));
            disk.bytes = disk.bytes.saturating_sub(entry.message.cost_bytes() as u64);
            disk.reset_trimming();
        }
    }
}
