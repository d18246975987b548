//! Handling the results of store reads, and preparing a persistent session for CONNACK: loading it, or promoting it from memory.

use core::time::Duration;
use std::collections::BTreeSet;

use store_model::{
    Answer, EntryKey, FlightStage, Number, QueueChunk, RequestId, SessionKind, StoredEntry,
};
use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::clients::Wait;
use crate::engine::Engine;
use crate::interface::{AdminReply, ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{Inflight, InflightKind, Loading, ReadKind, Reader, split};

/// The minimum distance, in both directions, by which packet IDs jump after a restart. Clients may
/// still acknowledge IDs that were never stored.
const IDS_AHEAD_MIN: u16 = 16_384;

/// Retry delay after a failed read.
pub(super) const READ_RETRY_DELAY: Duration = Duration::from_secs(1);

impl Engine {
    /// Starts loading a session for a parked CONNECT. If a load is in progress, this connection
    /// takes it over and the earlier one is closed.
    pub(crate) fn load(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(earlier) = self.clients.begin_load(key, connection) {
            self.close(earlier, now, out);
        }
    }

    /// Handles a failed read: refuses a waiting CONNECT, or retries later.
    fn handle_read_failure(
        &mut self,
        key: SessionKey,
        kind: ReadKind,
        now: Instant,
        out: &mut Outputs,
    ) {
        let session = self.clients.sessions.get_mut(key);
        let disk = session.and_then(|it| it.disk.as_mut());
        let (disk, generation) = match (disk, kind) {
            (_, ReadKind::Measure) => return self.clients.fail_measuring(key, now),
            (None, _) => return,
            (Some(disk), ReadKind::Oldest { .. }) => return disk.fail_oldest_read(),
            (
                Some(disk),
                ReadKind::Flights(generation)
                | ReadKind::InflightEntries(generation)
                | ReadKind::Page(generation)
                | ReadKind::Receipts(generation),
            ) => (disk, generation),
        };
        if generation != disk.generation {
            return;
        }
        disk.generation = disk.generation.wrapping_add(1);
        let (after, loading) = (disk.after(), disk.take_loading());
        if loading.is_some() || after.is_none() {
            disk.cancel_page_read();
        }
        if let Some(loading) = loading {
            let reason = ReasonCode::ServerUnavailable;
            if self.clients.connections.contains(loading.connection) {
                self.refuse_connect(loading.connection, reason, None, now, out);
            }
            return;
        }
        if after.is_some() {
            // Entries that arrived during the read and sort before the cursor will not be read
            // again.
            self.add_page(key, &[], &mut BTreeSet::new(), after, None);
        }
        let again = now + READ_RETRY_DELAY;
        self.clients.arm_session(key, again);
    }

    /// Cancels the load of a session that has ended. The waiting CONNECT gets a new session.
    pub(crate) fn stop_loading(&mut self, key: SessionKey, out: &mut Outputs) {
        if let Some(connection) = self.clients.take_loading(key) {
            self.clients.resume(connection, Wait::Loaded, out);
        }
    }

    /// Cancels the load of a session discarded by a takeover, and closes the waiting connection.
    pub(crate) fn close_loading(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        if let Some(connection) = self.clients.take_loading(key)
            && self.clients.connections.contains(connection)
        {
            self.close(connection, now, out);
        }
    }

    /// Continues a load after one of its reads has completed.
    fn continue_load(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        if self.clients.advance_load(key) {
            self.finish_load(key, now, out);
        }
    }

    fn finish_load(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let random = self.rng.next();
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let never_loaded = core::mem::take(&mut session.never_loaded);
        let mut outbound = session.outbound.emptied();
        let disk = session.disk_mut();
        let Some(loading) = disk.take_loading() else {
            return;
        };
        let Loading {
            connection,
            flights,
            receipts,
            mut entries,
            after,
            read_ahead,
            ..
        } = *loading;
        if self.clients.connections.get(connection).is_none() {
            // The client has disconnected. The next connection loads the session again.
            disk.cancel_page_read();
            session.never_loaded = never_loaded;
            return;
        }
        disk.is_loaded = true;
        disk.needs_search |= never_loaded && !disk.is_measured && after.is_some();
        // Paging continues after the last entry read, in flight or not.
        let last_read = entries.last().map(|entry| entry.place().key());
        disk.reading_mut().read_ahead = read_ahead.iter().map(|entry| entry.number.0).collect();
        entries.extend(read_ahead);
        // Skip entries that have been redispatched.
        let mut flights = flights.unwrap_or_default();
        let has_moved = |number: Number| self.clients.sessions.has_moved(key, number.0);
        entries.retain(|entry| !has_moved(entry.number));
        flights.retain(|one| match one.flight.stage {
            FlightStage::Released => true,
            FlightStage::Sent { number, .. } => !has_moved(number),
        });
        let (in_flight, waiting) = split(flights, entries);
        let mut last = outbound.next_id();
        let mut seen = BTreeSet::new();
        let inflight_count = in_flight.len();
        for Inflight { id, entry, .. } in in_flight {
            last = id;
            let delivery = match entry {
                InflightKind::Entry(entry) => {
                    seen.insert(entry.number.0);
                    Some(
                        self.clients
                            .stored_delivery(key, &entry, true, self.router.index()),
                    )
                }
                InflightKind::Released => None,
            };
            outbound.restore(id, delivery, now);
        }
        if never_loaded {
            let base = if inflight_count == 0 {
                random_id(random)
            } else {
                last
            };
            outbound.continue_after(ahead(base, random));
        }
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.outbound = outbound;
        }
        self.clients.uncount_loaded_inflight(key, seen.len() as u64);
        self.add_page(key, &waiting, &mut seen, after, last_read);
        self.clients
            .restore_dedup_records(key, &receipts.unwrap_or_default());
        self.clients.resume(connection, Wait::Loaded, out);
    }

    /// Handles a page read from a queue.
    fn handle_page(
        &mut self,
        key: SessionKey,
        generation: u16,
        chunk: QueueChunk,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(disk) = self.clients.sessions.disk_of(key) else {
            return;
        };
        if disk.generation != generation {
            return;
        }
        let QueueChunk { entries, after, .. } = chunk;
        if let Some(loading) = disk.loading_mut() {
            loading.entries.extend(entries);
            loading.after = after;
            loading.awaits_page = false;
            self.continue_load(key, now, out);
            return;
        }
        let last = entries.last().map(|entry| entry.place().key());
        self.add_page(key, &entries, &mut BTreeSet::new(), after, last);
        self.pump(key, now, out);
    }

    /// Writes an in-memory session to the store. Returns true if CONNECT is parked until the
    /// filters' owners have marked it as persistent.
    pub(crate) fn promote_session(
        &mut self,
        connection: ConnectionKey,
        key: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        self.broadcast_handler().catch_up(key, out);
        let number = self.clients.store.journal_mut().take_number();
        let number = self.clients.session_number(connection, number);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return false;
        };
        session.number = number;
        // The whole queue is in memory already.
        session.disk_mut().is_loaded = true;
        // Mark it as incomplete, so that recovery drops a partial write. The client then gets no
        // session and subscribes again.
        self.clients.write_session_as(key, SessionKind::Partial);
        self.clients.write_will(key, now);
        self.clients.write_inflight(&self.router, key, number, now);
        self.clients.write_queued(&self.router, key, number);
        self.clients.write_inbound_qos2(key, number, now);
        let waits = self.store_subscriptions(connection, key, now, out);
        self.clients.write_session(key);
        waits
    }

    /// Dispatches the result of a store read. Its session may have ended meanwhile.
    pub(super) fn handle_read(
        &mut self,
        id: RequestId,
        mut answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (key, kind) = match self.clients.store.reads_mut().answered(id) {
            Some(Reader::Session(key, kind)) => (key, kind),
            Some(Reader::Admin(request)) => {
                let reply = AdminReply::Stored(Box::new(answer), self.info.clock);
                return out.control(ControlOutput::Reply { id: request, reply });
            }
            Some(Reader::Group(read)) => {
                let step = self.backlog_handler().handle_answer(read, answer);
                return self.perform_backlog_steps(step, now, out);
            }
            Some(Reader::Withdrawal(it)) => return self.continue_withdrawal(it, answer, now, out),
            Some(Reader::Stream(index, number, is_request)) => {
                return self
                    .with_streams(out, |it| it.handle_read(index, number, is_request, answer));
            }
            Some(Reader::Internal(key)) => {
                return self
                    .stored_publisher()
                    .handle_dedup_records(key, answer, now);
            }
            None => return,
        };
        if let Answer::Queue(chunk) = &mut answer {
            self.clients.store.reads_mut().share(chunk);
        }
        match (kind, answer) {
            (ReadKind::Flights(generation), Answer::Flights(flights)) => {
                self.update_load(key, generation, |it| it.flights = Some(flights), now, out);
            }
            (
                ReadKind::Measure,
                Answer::Measured {
                    entries,
                    bytes,
                    whole_bytes,
                    inflight,
                    inflight_bytes,
                    groups,
                    ..
                },
            ) => {
                let (waiting, inflight) =
                    ((entries, bytes, whole_bytes), (inflight, inflight_bytes));
                self.clients.measured(key, waiting, inflight);
                self.backlog_handler().hold_recovered(key, &groups);
            }
            (ReadKind::InflightEntries(generation), Answer::Queue(chunk)) => {
                self.update_load(key, generation, |it| it.add_inflight_chunk(chunk), now, out);
            }
            (ReadKind::Oldest { only_qos0 }, Answer::Oldest(oldest)) => {
                self.clients
                    .handle_eviction_candidates(key, only_qos0, oldest);
            }
            (ReadKind::Page(generation), Answer::Queue(chunk)) => {
                self.handle_page(key, generation, chunk, now, out);
            }
            (ReadKind::Receipts(generation), Answer::Receipts(receipts)) => {
                self.update_load(key, generation, |it| it.receipts = Some(receipts), now, out);
            }
            (kind, Answer::Unreadable) => self.handle_read_failure(key, kind, now, out),
            (kind, answer) => unreachable!("{answer:?} is no answer to {kind:?}"),
        }
    }

    pub(super) fn add_page(
        &mut self,
        key: SessionKey,
        entries: &[StoredEntry],
        seen: &mut BTreeSet<u64>,
        after: Option<EntryKey>,
        last: Option<EntryKey>,
    ) {
        if self
            .clients
            .merge_page(key, entries, seen, after, last, self.router.index())
        {
            self.purge_queue(key);
        }
    }

    /// Adds the result of a read to a load, unless the read is stale.
    fn update_load(
        &mut self,
        key: SessionKey,
        generation: u16,
        update: impl FnOnce(&mut Loading),
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(loading) = self.clients.loading(key, generation) {
            update(loading);
            self.continue_load(key, now, out);
        }
    }
}

fn random_id(random: u64) -> PacketId {
    let id = u16::try_from(random % u64::from(u16::MAX)).unwrap_or(0) + 1;
    PacketId::new(id).expect("the ID is not zero")
}

/// Picks the packet ID to continue from after a restart, given the last known `id`.
///
/// The distance is random, because an earlier start from the same state, on any node, may have used
/// the IDs at a fixed distance.
fn ahead(id: PacketId, random: u64) -> PacketId {
    let ids = u64::from(u16::MAX);
    let least = u64::from(IDS_AHEAD_MIN);
    let distance = least + random % (ids - 2 * least);
    let id = (u64::from(id.value()) - 1 + distance) % ids + 1;
    u16::try_from(id)
        .ok()
        .and_then(PacketId::new)
        .expect("between 1 and 65,535")
}
