//! Loading a persistent session before CONNACK: its in-flight state and the first page of its queue.

use std::collections::BTreeSet;

use store_model::{FlightStage, Number, QueueChunk, Read, StoredFlight, StoredReceipt};
use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use super::paging::key_of;
use crate::clients::{Clients, Wait};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{Inflight, InflightKind, Loading, ReadKind, split};

/// The minimum distance, in both directions, by which packet IDs jump after a restart. Clients may
/// still acknowledge IDs that were never stored.
const IDS_AHEAD_MIN: u16 = 16_384;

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
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let unread = session.unread;
        let disk = session.disk_mut();
        if let Some(loading) = disk.loading_mut() {
            let earlier = core::mem::replace(&mut loading.connection, connection);
            if earlier != connection && self.clients.connections.contains(earlier) {
                self.close(earlier, now, out);
            }
            return;
        }
        disk.turn = disk.turn.wrapping_add(1);
        disk.stop_reading();
        disk.asked = true;
        let turn = disk.turn;
        disk.reading_mut().loading = Some(Box::new(Loading {
            connection,
            flights: None,
            receipts: (!unread).then(Vec::new),
            entries: Vec::new(),
            after: None,
            awaits_page: true,
            behind: None,
            apart: Vec::new(),
        }));
        let clients = &mut self.clients;
        clients.ask(key, ReadKind::Flights(turn), |session| Read::Flights {
            session,
        });
        if unread {
            clients.ask(key, ReadKind::Receipts(turn), |origin| Read::Receipts {
                origin,
            });
        }
        clients.ask(key, ReadKind::Page(turn), |session| Read::Queue {
            session,
            after: None,
        });
    }

    pub(super) fn inflight_loaded(
        &mut self,
        key: SessionKey,
        turn: u16,
        flights: Vec<StoredFlight>,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(loading) = self.clients.loading(key, turn) {
            loading.flights = Some(flights);
            self.continue_load(key, now, out);
        }
    }

    pub(super) fn dedup_records_loaded(
        &mut self,
        key: SessionKey,
        turn: u16,
        receipts: Vec<StoredReceipt>,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(loading) = self.clients.loading(key, turn) {
            loading.receipts = Some(receipts);
            self.continue_load(key, now, out);
        }
    }

    pub(super) fn entries_loaded(
        &mut self,
        key: SessionKey,
        turn: u16,
        chunk: QueueChunk,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(loading) = self.clients.loading(key, turn) {
            loading.add_inflight_chunk(chunk);
            self.continue_load(key, now, out);
        }
    }

    /// Handles a failed read: refuses a waiting CONNECT, or retries later for a connected client.
    pub(super) fn handle_read_failure(
        &mut self,
        key: SessionKey,
        asked: ReadKind,
        now: Instant,
        out: &mut Outputs,
    ) {
        let session = self.clients.sessions.get_mut(key);
        let Some(disk) = session.and_then(|it| it.disk.as_mut()) else {
            return;
        };
        let turn = match asked {
            ReadKind::Flights(turn)
            | ReadKind::Apart(turn)
            | ReadKind::Page(turn)
            | ReadKind::Receipts(turn) => turn,
            ReadKind::Measure => {
                disk.is_measuring = false;
                return;
            }
            ReadKind::Oldest { .. } => {
                disk.is_reading_oldest = false;
                return;
            }
        };
        if turn != disk.turn {
            return;
        }
        disk.turn = disk.turn.wrapping_add(1);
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
            self.take_page(key, &[], &mut BTreeSet::new(), after, None);
        }
        let again = now + super::paging::READ_RETRY_DELAY;
        self.clients.arm_session(key, again);
    }

    /// Cancels the load of a session that has ended. The waiting CONNECT gets a new session.
    pub(crate) fn stop_loading(&mut self, key: SessionKey, out: &mut Outputs) {
        if let Some(connection) = self.take_loading(key) {
            self.clients.resume(connection, Wait::Loaded, out);
        }
    }

    /// Cancels the load of a session discarded by a takeover, and closes the waiting connection.
    pub(crate) fn replace_loading(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        if let Some(connection) = self.take_loading(key)
            && self.clients.connections.contains(connection)
        {
            self.close(connection, now, out);
        }
    }

    fn take_loading(&mut self, key: SessionKey) -> Option<ConnectionKey> {
        let disk = self.clients.disk_of(key)?;
        Some(disk.take_loading()?.connection)
    }

    /// Continues a load after one of its reads has completed.
    pub(super) fn continue_load(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let Some(disk) = self.clients.disk_of(key) else {
            return;
        };
        let (turn, Some(loading)) = (disk.turn, disk.loading_mut()) else {
            return;
        };
        let (Some(flights), Some(_)) = (&loading.flights, &loading.receipts) else {
            return;
        };
        if loading.awaits_page {
            return;
        }
        // With a single priority, in-flight entries are at the front of the queue.
        if let Some(after) = loading.after
            && loading.behind.is_none()
            && loading.ends_in_flight(flights)
        {
            loading.awaits_page = true;
            self.clients
                .ask(key, ReadKind::Page(turn), |session| Read::Queue {
                    session,
                    after: Some(after),
                });
            return;
        }
        if loading.behind.is_none() {
            loading.behind = Some(loading.unseen(flights));
        }
        // Read the remaining in-flight entries by key, since the queue may be long.
        if let Some(behind) = loading.behind.as_ref().filter(|behind| !behind.is_empty()) {
            let places = behind.clone();
            loading.awaits_page = true;
            self.clients
                .ask(key, ReadKind::Apart(turn), |_| Read::Entries { places });
            return;
        }
        self.finish_load(key, now, out);
    }

    fn finish_load(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let random = self.rng.next();
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let unread = core::mem::take(&mut session.unread);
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
            apart,
            ..
        } = *loading;
        if self.clients.connections.get(connection).is_none() {
            // The client has disconnected. The next connection loads the session again.
            disk.cancel_page_read();
            session.unread = unread;
            return;
        }
        disk.is_loaded = true;
        // Paging continues after the last entry read, in flight or not.
        let last_shown = entries.last().map(key_of);
        disk.reading_mut().apart = apart.iter().map(|entry| entry.number.0).collect();
        entries.extend(apart);
        // Skip entries that are being redispatched.
        let mut flights = flights.unwrap_or_default();
        let is_moving = |number: Number| self.clients.is_moving(key, number.0);
        entries.retain(|entry| !is_moving(entry.number));
        flights.retain(|one| match one.flight.stage {
            FlightStage::Released => true,
            FlightStage::Sent { number, .. } => !is_moving(number),
        });
        let (in_flight, waiting) = split(flights, entries);
        let mut last = outbound.next_id();
        let mut shown = BTreeSet::new();
        let flying = in_flight.len();
        for Inflight { id, entry, .. } in in_flight {
            last = id;
            let delivery = match entry {
                InflightKind::Entry(entry) => {
                    shown.insert(entry.number.0);
                    Some(self.stored_delivery(key, &entry, true))
                }
                InflightKind::Released => None,
            };
            outbound.restore(id, delivery, now);
        }
        if unread {
            let base = if flying == 0 { random_id(random) } else { last };
            outbound.continue_after(ahead(base, random));
        }
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.outbound = outbound;
        }
        self.clients
            .uncount_loaded_inflight(key, shown.len() as u64);
        self.take_page(key, &waiting, &mut shown, after, last_shown);
        self.restore_dedup_records(key, &receipts.unwrap_or_default());
        self.clients.resume(connection, Wait::Loaded, out);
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

impl Clients {
    fn loading(&mut self, key: SessionKey, turn: u16) -> Option<&mut Loading> {
        let disk = self.disk_of(key)?;
        if disk.turn == turn {
            disk.loading_mut()
        } else {
            None
        }
    }

    /// Removes loaded in-flight entries from the on-disk counts.
    fn uncount_loaded_inflight(&mut self, key: SessionKey, count: u64) {
        let quota = self.store.quota_mut();
        if let Some(disk) = self.sessions.get_mut(key).and_then(|s| s.disk.as_mut()) {
            disk.loaded_inflight(count, quota);
        }
    }
}
