//! Reading the stored queue of an offline or ended member, to redispatch what waits there for one shared subscription.

use std::collections::{BTreeMap, VecDeque};

use store_model::{Answer, FlightStage, Number, QueueChunk, Read};
use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;

use super::{BacklogHandler, Holder, OFFER_INTERVAL, PageRequest, Taken};
use crate::clients::MovedEntry;
use crate::key::SessionKey;
use crate::persistence::Reader;

/// The maximum number of pages that are being read. Further requests are repeated after a pause.
const READS_MAX: usize = 16;

/// The outstanding reads, by an ID that is never reused.
#[derive(Debug, Default)]
pub(super) struct BacklogReads {
    pages: BTreeMap<u64, PageRead>,
    /// Ended sessions whose remaining messages are being counted.
    remainders: BTreeMap<u64, Number>,
    /// Ended sessions that could not be read, and when they are tried again.
    failed: VecDeque<(Instant, Number)>,
    last_id: u64,
}

impl BacklogReads {
    pub(super) fn cancel(&mut self, is_lost: impl Fn(Number) -> bool) {
        self.pages.retain(|_, read| !is_lost(read.session));
        self.remainders.retain(|_, session| !is_lost(*session));
        self.failed.retain(|(_, session)| !is_lost(*session));
    }

    pub(super) fn has_page(&self, session: Number) -> bool {
        self.pages.values().any(|it| it.session == session)
    }

    /// Whether the rest of an ended session is being counted, or will be.
    pub(super) fn counts(&self, session: Number) -> bool {
        let failed = self.failed.iter().map(|(_, it)| it);
        self.remainders
            .values()
            .chain(failed)
            .any(|it| *it == session)
    }

    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.failed.front().map(|(due, _)| *due)
    }
}

/// A page that is being read: first what is in flight, then the queue.
#[derive(Debug)]
struct PageRead {
    request: PageRequest,
    holder: Holder,
    session: Number,
    /// The session's read generation, which changes if its client comes back.
    generation: u16,
    in_flight: BTreeMap<Number, PacketId>,
}

/// The result of reading a page.
pub(super) struct StoredPage {
    pub(super) request: PageRequest,
    /// The group's messages, each with its entry. `None` if the read failed.
    pub(super) messages: Option<Vec<Taken>>,
}

impl BacklogHandler<'_> {
    /// Begins to read a page; false if the session is busy.
    pub(super) fn start_read(
        &mut self,
        request: PageRequest,
        holder: Holder,
        session: Number,
    ) -> bool {
        let reads = &mut self.group_backlog.reads;
        if reads.pages.len() >= READS_MAX || reads.has_page(session) {
            return false;
        }
        let mut generation = 0;
        if let Holder::Session(key) = holder
            && let Some(member) = self.sessions.get_mut(key)
        {
            let disk = member.disk_mut();
            if disk.is_reading_page || disk.is_loaded {
                return false;
            }
            // As for any page read: this suspends drops, and tracks entries redispatched meanwhile.
            disk.is_reading_page = true;
            generation = disk.generation;
        }
        let read = PageRead {
            request,
            holder,
            session,
            generation,
            in_flight: BTreeMap::new(),
        };
        reads.last_id += 1;
        reads.pages.insert(reads.last_id, read);
        self.store
            .queue_read(Reader::Group(reads.last_id), Read::Flights { session });
        true
    }

    /// Counts what is left in an ended session, which is then deleted.
    pub(super) fn measure_remainder(&mut self, session: Number) {
        let reads = &mut self.group_backlog.reads;
        reads.last_id += 1;
        reads.remainders.insert(reads.last_id, session);
        self.store
            .queue_read(Reader::Group(reads.last_id), Read::Measure { session });
    }

    /// Repeats the failed reads of ended sessions that are due.
    pub(crate) fn retry_measures(&mut self, now: Instant) {
        while let Some((_, session)) = self
            .group_backlog
            .reads
            .failed
            .pop_front_if(|(due, _)| *due <= now)
        {
            self.measure_remainder(session);
        }
    }

    /// Handles the store's reply. Returns a page once it is complete.
    pub(super) fn handle_read(&mut self, id: u64, answer: Answer) -> Option<StoredPage> {
        if let Some(session) = self.group_backlog.reads.remainders.remove(&id) {
            if let Answer::Measured {
                entries,
                inflight,
                qos0,
                groups,
                ..
            } = answer
            {
                self.delete_ended(session, (entries + inflight, qos0), &groups);
            } else {
                let due = self.now + OFFER_INTERVAL;
                self.group_backlog.reads.failed.push_back((due, session));
                self.arm_timer(due);
            }
            return None;
        }
        let mut read = self.group_backlog.reads.pages.remove(&id)?;
        let (request, session) = (read.request, read.session);
        let mut messages = Some(Vec::new());
        if let Holder::Session(key) = read.holder {
            let disk = self.sessions.disk_of(key);
            if !disk.is_some_and(|it| it.is_reading_page && it.generation == read.generation) {
                return Some(StoredPage { request, messages });
            }
        }
        let scan = self
            .group_backlog
            .holders
            .scan_mut(request.group, read.holder);
        match (scan, answer) {
            (Some(scan), Answer::Flights(flights)) => {
                let sent = flights.iter().filter_map(|one| match one.flight.stage {
                    FlightStage::Released => None,
                    FlightStage::Sent { number, .. } => Some((number, one.key.packet_id)),
                });
                read.in_flight = sent.collect();
                let after = scan.after;
                scan.has_changed &= after.is_some();
                self.group_backlog.reads.pages.insert(id, read);
                self.store
                    .queue_read(Reader::Group(id), Read::Queue { session, after });
                return None;
            }
            (Some(_), Answer::Queue(chunk)) => messages = Some(self.take_entries(&read, chunk)),
            (Some(_), _) => messages = None,
            (None, _) => {}
        }
        if let Holder::Session(key) = read.holder {
            self.finish_read(key);
        }
        Some(StoredPage { request, messages })
    }

    /// Takes the group's entries, except those that were sent with QoS 2, \[v5 4.8.2-4\], \[v5 4.8.2-5\].
    fn take_entries(&mut self, read: &PageRead, chunk: QueueChunk) -> Vec<Taken> {
        let group = read.request.group;
        let key = match read.holder {
            Holder::Ended(_) => None,
            Holder::Session(key) => Some(key),
        };
        let (mut messages, mut last) = (Vec::new(), None);
        for entry in chunk.entries {
            let (place, flight) = (entry.place(), read.in_flight.get(&entry.number));
            let is_sent = flight.is_some() || entry.queued.packet_id.is_some();
            last = Some(place.key());
            if entry.queued.group.is_none_or(|hash| hash.get() != group)
                || entry.is_shared
                || is_sent && entry.queued.qos == Qos::ExactlyOnce
                || key.is_some_and(|key| self.sessions.has_moved(key, entry.number.0))
            {
                continue;
            }
            if let Some(key) = key {
                self.sessions
                    .uncount_entry(key, &entry, is_sent, self.store, self.queued);
            }
            let flight = flight.copied();
            messages.push(Taken {
                message: entry.message,
                group,
                entry: Some(MovedEntry { place, flight }),
            });
        }
        if let Some(scan) = self.group_backlog.holders.scan_mut(group, read.holder) {
            // A scan ends with a read that takes nothing, so that the group is still known when this page moves.
            scan.after = chunk.after.or(last.filter(|_| !messages.is_empty()));
            if scan.after.is_none() && !scan.has_changed {
                self.release(group, read.holder);
            }
        }
        messages
    }

    fn finish_read(&mut self, key: SessionKey) {
        if let Some(disk) = self.sessions.disk_of(key) {
            disk.cancel_page_read();
        }
        self.sessions
            .free_empty_stored_state(key, self.store, self.queued);
        self.backpressure.recheck(key);
    }
}
