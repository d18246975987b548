//! Overflow of a stored session's queue.
//!
//! The oldest entries of an offline session are only on disk. So a new message is written first,
//! and the queue is trimmed once the store has identified them.

use shard_session::limits::{OVERSHOOT_BYTES_MAX, WINDOW_BYTES_MAX};
use shard_session::{DropReason, Overflow, QueueLimits};
use store_model::{EntryKey, EntryPlace, Number, Operation, Read};
use wire_message::{Message, Qos};

use crate::clients::Clients;
use crate::clients::session::Session;
use crate::interface::{Cause, SampledDrop};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::persistence::{Qos0, ReadKind};

/// Whether a queue takes a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// It fits.
    Free,
    /// It is accepted although it exceeds the limits.
    Exceeded,
    /// It is dropped, and counted.
    Dropped,
    /// It is dropped and counted, and the client must be disconnected.
    Refused,
}

impl Session {
    /// Number and bytes of the messages that wait, in memory and on the disk.
    pub(crate) fn queued(&self) -> (u64, u64) {
        let disk = self.disk.as_ref();
        let (entries, bytes) = disk.map_or((0, 0), |disk| (disk.entries(), disk.bytes));
        (
            self.queue.len() as u64 + entries,
            self.queue.bytes() + bytes,
        )
    }

    /// Whether `count` more messages of `cost` bytes in total fit within the limits.
    pub(crate) fn fits(&self, (count, cost): (u64, u64), limits: &QueueLimits) -> bool {
        let (length, bytes) = self.queued();
        length + count <= limits.messages_max.into() && bytes + cost <= limits.bytes_max
    }

    /// Whether a message fits once the adaptive window has taken its share, which is still being read from the disk.
    fn fits_with_window(&self, cost: u64, limits: &QueueLimits) -> bool {
        let ((length, bytes), reserve) = (self.queued(), self.outbound.reserve() as u64);
        self.connection.is_some()
            && self.queue.is_empty()
            && length < u64::from(limits.messages_max) + reserve
            && (bytes + cost).saturating_sub(limits.bytes_max)
                <= (reserve * cost).min(WINDOW_BYTES_MAX as u64)
    }

    /// Whether the front of the queue is in memory, or on its way there.
    pub(super) fn is_front_loaded(&self) -> bool {
        let disk = self.disk.as_ref();
        self.connection.is_some() || disk.is_some_and(|disk| disk.is_loaded || disk.is_reading_page)
    }

    /// Whether the shard's disk quota applies. A connected client is exempt up to its in-memory queue limit.
    pub(crate) fn is_subject_to_quota(&self, limits: &QueueLimits) -> bool {
        let on_disk = self.disk.as_ref().map_or(0, |disk| disk.bytes);
        self.is_stored() && (self.connection.is_none() || on_disk > limits.memory_bytes_max)
    }
}

impl Clients {
    /// Applies the limits to a disk-only message that needs `waiting_bytes`.
    pub(super) fn make_room(
        &mut self,
        key: SessionKey,
        priority: u8,
        message: &Message,
        (qos, waiting_bytes): (Qos, u64),
    ) -> Room {
        if self.store.quota().needs_ranking(waiting_bytes) {
            self.rank_queues();
        }
        let Some(session) = self.sessions.get_mut(key) else {
            return Room::Dropped;
        };
        let limits = &self.settings.zone(session.zone).queue;
        let is_acknowledged = qos != Qos::AtMostOnce;
        if !is_acknowledged && !limits.store_qos0 {
            self.counters
                .count_drop(DropReason::Qos0, qos, session.client.as_str());
            let (client, topic) = (session.publisher, message.topic().as_str());
            self.sample_drop(SampledDrop::Qos0Offline, client, topic.as_bytes());
            self.raise_delivery_dropped(key, &message.as_ref(), DropReason::Qos0);
            return Room::Dropped;
        }
        let overflow = limits.overflow;
        let overshoots = is_acknowledged && overflow == Overflow::RefusePublisher;
        let cost = message.cost_bytes() as u64;
        let mut queue = session.queue_length(self.store.quota());
        queue.bytes += cost;
        // QoS 0 publishers are never parked for the store, so drop instead.
        let refusal = if !is_acknowledged && self.store.journal().holds_publishers() {
            Some(Discard::DiskBudget)
        } else if session.is_subject_to_quota(limits) {
            self.store.quota_mut().admit(queue, waiting_bytes).err()
        } else {
            None
        };
        // Such a session refuses publishers only once its queue has grown.
        let is_kept = || {
            self.store.quota().excess(queue.tenant) < OVERSHOOT_BYTES_MAX
                || !self.backpressure.is_blocking(key)
        };
        if let Some(reason) = refusal
            && !(overshoots && is_kept())
        {
            self.counters.delivery_dropped += 1;
            self.counters.delivery_dropped_waiting_full += 1;
            self.store.quota().count_dropped(queue.tenant, reason);
            self.counters
                .discard(reason, is_acknowledged.into(), session.client.as_str());
            self.note(key, Cause::WaitingFull, Some(message.topic().as_str()));
            self.raise_delivery_dropped(key, &message.as_ref(), DropReason::Full);
            self.refresh_ranking();
            return Room::Dropped;
        }
        let fits = session.fits((1, cost), limits) || session.fits_with_window(cost, limits);
        let excess = (session.queued().1 + cost).saturating_sub(limits.bytes_max);
        let evicts = overflow.evicts() && cost <= limits.bytes_max && limits.messages_max > 0;
        let never_loaded = session.never_loaded;
        let disk = session.disk_mut();
        if never_loaded && !disk.is_measured && !disk.is_measuring {
            disk.is_measuring = true;
            self.read_session(key, ReadKind::Measure, |session| Read::Measure { session });
        }
        if fits {
            return Room::Free;
        }
        if overshoots && excess <= OVERSHOOT_BYTES_MAX
            || evicts && self.evict_for(key, (priority, qos), cost)
        {
            return Room::Exceeded;
        }
        self.count_drop(key, DropReason::Full, qos);
        self.note(key, Cause::QueueFull, Some(message.topic().as_str()));
        self.raise_delivery_dropped(key, &message.as_ref(), DropReason::Full);
        if overflow == Overflow::Refuse {
            Room::Refused
        } else {
            Room::Dropped
        }
    }

    /// Evicts in-memory entries to fit a new message; false if the new one is to be dropped instead.
    fn evict_for(&mut self, key: SessionKey, (priority, qos): (u8, Qos), cost: u64) -> bool {
        let Some(session) = self.sessions.get_mut(key) else {
            return false;
        };
        let is_acknowledged = qos != Qos::AtMostOnce;
        if !session.is_front_loaded() {
            return is_acknowledged || session.disk_mut().trimming_mut().qos0 != Qos0::Absent;
        }
        let limits = &self.settings.zone(session.zone).queue;
        let mut victims = Vec::new();
        let mut evicted = |victim| victims.push(victim);
        while !session.fits((1, cost), limits)
            && session.queue.evict((priority, qos), limits, &mut evicted)
        {}
        // If memory is empty, the oldest entries are in the next page, and the next message evicts
        // them.
        let is_accepted =
            session.fits((1, cost), limits) || is_acknowledged && session.queue.is_empty();
        let (number, is_connected) = (session.number, session.connection.is_some());
        for victim in victims {
            self.count_drop(key, DropReason::Full, victim.qos());
            let topic = victim.message().topic().as_str();
            self.note(key, Cause::QueueFull, Some(topic));
            self.raise_delivery_dropped(key, &(**victim.message()).as_ref(), DropReason::Full);
            self.queued -= 1;
            self.write_removal(number, &victim, None);
        }
        if is_connected {
            self.prefetch_page(key);
        }
        is_accepted
    }

    /// Evicts an offline session's oldest entries until its queue fits its own limits, and has made room for
    /// shorter ones. Reads more candidates as needed.
    pub(super) fn trim(&mut self, key: SessionKey) {
        loop {
            let must_yield = self.must_yield(key);
            let Some(session) = self.sessions.get_mut(key) else {
                return;
            };
            let limits = &self.settings.zone(session.zone).queue;
            let fits = !limits.overflow.evicts() || session.fits((0, 0), limits);
            if session.is_front_loaded() || fits && !must_yield {
                return;
            }
            let tenant = self.store.quota().tenant_of(&session.client);
            let disk = session.disk_mut();
            // Two concurrent reads could return the same entry. Removing it twice would free a
            // message that other sessions still refer to.
            if disk.is_reading_oldest || disk.is_measuring {
                return;
            }
            let Some((place, bytes, qos)) = disk.trimming_mut().next() else {
                disk.is_reading_oldest = true;
                let (only_qos0, after) = disk.trimming_mut().next_read();
                let first = |session| EntryKey {
                    session,
                    priority: u8::MAX,
                    number: Number(0),
                };
                return self.read_session(key, ReadKind::Oldest { only_qos0 }, |session| {
                    Read::Oldest {
                        after: after.unwrap_or_else(|| first(session)),
                        priority: u8::MAX,
                        only_qos0,
                    }
                });
            };
            disk.bytes = disk.bytes.saturating_sub(bytes);
            disk.remove_entries(1, self.store.account(tenant));
            self.queued = self.queued.saturating_sub(1);
            self.store.push(Operation::Remove(place));
            if fits {
                let acknowledged = u64::from(qos != Qos::AtMostOnce);
                self.counters.delivery_dropped += 1;
                self.counters.delivery_dropped_waiting_full += 1;
                self.counters
                    .discard(Discard::DiskBudget, acknowledged, session.client.as_str());
                self.note(key, Cause::WaitingFull, None);
                continue;
            }
            self.count_drop(key, DropReason::Full, qos);
            self.note(key, Cause::QueueFull, None);
        }
    }

    /// Handles the store's reply with eviction candidates.
    pub(crate) fn handle_eviction_candidates(
        &mut self,
        key: SessionKey,
        only_qos0: bool,
        oldest: Vec<(EntryPlace, u64)>,
    ) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_front_loaded = session.is_front_loaded();
        let Some(disk) = session.disk.as_mut() else {
            return;
        };
        disk.is_reading_oldest = false;
        // If they are in memory by now, they are dropped there.
        if !is_front_loaded && disk.trimming_mut().answered(only_qos0, oldest) {
            self.trim(key);
        }
        if self.store.quota().has_debt() {
            self.pay_debt();
        }
    }
}
