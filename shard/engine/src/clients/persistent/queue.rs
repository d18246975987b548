//! The queue of a stored session. Entries are on disk, and also in memory unless a disk-only entry
//! precedes them.

use std::sync::Arc;

use shard_rules::EventKind;
use shard_session::{Delivery, DropReason, Pushed};
use store_model::{EntryKey, Number};
use wire_message::Qos;

use super::overflow::Room;
use crate::clients::Clients;
use crate::clients::deliver::Delivered;
use crate::clients::session::Session;
use crate::interface::MemoryPressure;
use crate::key::SessionKey;
use crate::limits::SHORT_QUEUE_BYTES_MAX;
use crate::persistence::{ENTRY_BYTES, StoredState, part_bytes};
use crate::routing::{DeliveryOptions, Envelope};

impl Clients {
    /// Enqueues a message, subject to the queue's limits and overflow policy.
    pub(crate) fn enqueue_stored(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
    ) -> Delivered {
        let session = self.sessions.get(key);
        let is_online = session.is_some_and(|s| s.connection.is_some() && !s.is_paged());
        if options.qos == Qos::AtMostOnce && is_online {
            // QoS 0 messages for a slow connected client are not persisted.
            return self.enqueue_in_memory(key, options.delivery(envelope)).0;
        }
        let record = self.next_record(envelope.message().topic);
        let delivery = options.delivery(envelope).with_record(record);
        let Some(session) = self.sessions.get_mut(key) else {
            return Delivered::Done;
        };
        let number = session.number;
        let entry = EntryKey {
            session: number,
            priority: record.priority,
            number: Number(record.number),
        };
        let limits = &self.settings.zone(session.zone).queue;
        let is_long = session.queue.bytes() > self.memory.bound(limits.spill_bytes);
        if is_long && !session.is_paged() && record.priority == limits.priorities.lowest() {
            session.disk_mut().spill(entry);
        }
        if session.is_disk_only(entry) {
            return self.enqueue_on_disk(key, entry, delivery, options, envelope);
        }
        let (delivered, kept) = self.enqueue_in_memory(key, delivery);
        if kept {
            let message = Arc::clone(envelope.owned());
            self.write_entry(number, record, options, None, &message);
        }
        delivered
    }

    /// Enqueues a delivery in memory, and also returns whether it was accepted. Evicted entries are
    /// removed from the disk too.
    pub(crate) fn enqueue_in_memory(
        &mut self,
        key: SessionKey,
        delivery: Delivery,
    ) -> (Delivered, bool) {
        let own = delivery.record();
        let Some(session) = self.sessions.get_mut(key) else {
            return (Delivered::Done, false);
        };
        let before = session.queue.len() as u64;
        let (online, number) = (session.connection.is_some(), session.number);
        let mut removed = Vec::new();
        let raises_events = self.rules.wants(EventKind::DeliveryDropped);
        let (counters, diagnostics, now) =
            (&mut self.counters, self.diagnostics.recent_mut(), self.now);
        let limits = &self.settings.zone(session.zone).queue;
        if self.memory.pressure() >= MemoryPressure::High
            && delivery.qos() == Qos::AtMostOnce
            && session.queue.bytes() > SHORT_QUEUE_BYTES_MAX
        {
            counters.count_drop(DropReason::Full, Qos::AtMostOnce, session.client.as_str());
            diagnostics.note_drop(&session.client, DropReason::Full, delivery.message(), now);
            self.raise_delivery_dropped(key, &(**delivery.message()).as_ref(), DropReason::Full);
            return (Delivered::Done, false);
        }
        let pushed = session
            .queue
            .push(delivery, online, limits, |dropped, reason| {
                counters.count_drop(reason, dropped.qos(), session.client.as_str());
                diagnostics.note_drop(&session.client, reason, dropped.message(), now);
                let is_stored = dropped.record().is_some() && dropped.record() != own;
                if is_stored || raises_events {
                    removed.push((dropped, reason, is_stored));
                }
            });
        self.queued = self.queued + session.queue.len() as u64 - before;
        for (dropped, reason, is_stored) in removed {
            self.raise_delivery_dropped(key, &(**dropped.message()).as_ref(), reason);
            if is_stored {
                self.write_removal(number, &dropped, None);
            }
        }
        self.note_growth(key);
        match pushed {
            Pushed::Refused => (Delivered::Refused, false),
            Pushed::Dropped => (Delivered::Done, false),
            Pushed::Queued => (Delivered::Done, true),
        }
    }

    fn enqueue_on_disk(
        &mut self,
        key: SessionKey,
        entry: EntryKey,
        delivery: Delivery,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
    ) -> Delivered {
        let message = Arc::clone(envelope.owned());
        let record = delivery.record().expect("a stored delivery has a record");
        let whole = part_bytes(&message, 1);
        let is_charged = record.is_shared && !self.writing.waiting.is_empty();
        let added = ENTRY_BYTES + if is_charged { 0 } else { whole };
        let fits = match self.make_room(key, entry.priority, &message, (options.qos, added)) {
            Room::Free => true,
            Room::Exceeded => false,
            Room::Dropped => return Delivered::Done,
            Room::Refused => return Delivered::Refused,
        };
        self.write_entry(entry.session, record, options, None, &message);
        let Some(session) = self.sessions.get_mut(key) else {
            return Delivered::Done;
        };
        let tenant = self.store.quota().tenant_of(&session.client);
        let disk = session.disk_mut();
        disk.added(entry, delivery);
        // A shared message is charged later, when the number of recipients is known.
        let own = ENTRY_BYTES + if record.is_shared { 0 } else { whole };
        disk.set_waiting(disk.waiting_bytes() + own, self.store.account(tenant));
        if record.is_shared {
            self.writing.waiting.push(key);
        }
        self.queued += 1;
        if !fits {
            self.trim(key);
        }
        if self.store.quota().has_debt() && !record.is_shared {
            self.pay_debt();
        }
        self.note_growth(key);
        Delivered::Done
    }

    /// Applies the measurement of a recovered queue: the count and bytes of queued and of in-flight
    /// entries.
    pub(crate) fn measured(
        &mut self,
        key: SessionKey,
        (entries, bytes, whole_bytes): (u64, u64, u64),
        (inflight, inflight_bytes): (u64, u64),
    ) {
        let all_bytes = ENTRY_BYTES * (entries + inflight) + bytes + inflight_bytes;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if !session.never_loaded || all_bytes == 0 && session.disk.is_none() {
            // The queue has since been loaded, or is empty.
            if let Some(disk) = session.disk.as_mut() {
                disk.is_measuring = false;
            }
            return;
        }
        let tenant = self.store.quota().tenant_of(&session.client);
        let disk = session.disk_mut();
        if disk.is_measured {
            // The background scan may have measured it too, and trimming may be in progress.
            // Finding an entry twice would remove it twice, and free a message that other sessions
            // still refer to.
            return;
        }
        disk.is_measuring = false;
        disk.is_measured = true;
        let (has_grown, more) = (disk.entries() > 0, entries.saturating_sub(disk.entries()));
        disk.add_entries(more);
        disk.set_inflight(inflight);
        disk.more |= all_bytes > 0;
        disk.bytes = disk.bytes.max(bytes);
        if whole_bytes > bytes {
            disk.set_recovered_average(whole_bytes / entries.max(1));
        }
        disk.set_waiting(
            all_bytes.max(disk.waiting_bytes()),
            self.store.account(tenant),
        );
        self.queued += more;
        // Messages that arrived before the measurement were accepted unchecked. Trim only if there
        // were any, so that lowering a limit does not by itself drop messages.
        if has_grown {
            self.trim(key);
        }
        self.note_growth(key);
    }
}

impl Session {
    /// Whether an entry must be disk-only, because earlier entries or the whole queue are.
    fn is_disk_only(&self, entry: EntryKey) -> bool {
        let is_offline = self.connection.is_none();
        let Some(disk) = self.disk.as_ref() else {
            return is_offline;
        };
        // A loaded session counts as connected: entries before the cursor are not read again.
        if is_offline && !disk.is_loaded {
            return true;
        }
        let is_passed = |after: EntryKey| order(entry) < order(after);
        disk.is_reading_page || disk.more && !disk.after().is_some_and(is_passed)
    }

    /// Whether part of the queue is only on disk.
    fn is_paged(&self) -> bool {
        self.disk
            .as_ref()
            .is_some_and(|disk| disk.more || disk.is_reading_page)
    }

    /// The on-disk state, created on demand.
    pub(crate) fn disk_mut(&mut self) -> &mut StoredState {
        self.disk.get_or_insert_default()
    }
}

/// The sort order of entry keys in the store.
pub(crate) fn order(key: EntryKey) -> (u8, u64) {
    (u8::MAX - key.priority, key.number.0)
}
