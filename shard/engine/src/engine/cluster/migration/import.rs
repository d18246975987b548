//! The target side of a migration: a session arrives part by part, and is complete here before it is removed there.
//!
//! Its session record is written first, marked as arriving: recovery discards what has such a mark. When its queue
//! is here, the session subscribes; once all nodes know that, the messages that came in the meantime follow, and
//! the mark is removed. Then the client is connected, and the source deletes the session.

mod chunks;
mod residency;
mod subscribe;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{Fetch, Found, Letter, Part};
use store_model::{Flight, FlightStage, Number, Numbers, Operation, Queued, Record, StoredSession};
use wire_message::{Instant, Message};
use wire_mqtt::PacketId;

use self::residency::ImportedResidency;
use super::{BUSY, Migration, Stage};
use crate::engine::Engine;
use crate::engine::cluster::qos2::lane_of;
use crate::interface::Outputs;
use crate::persistence::{DurableWaiter, Watermarks};

/// A session that another node has.
#[derive(Debug)]
pub(super) struct RemoteSession {
    pub(super) node: NodeId,
    /// What waits there under lower numbers was there when it was found.
    pub(super) next: u64,
    pub(super) session: StoredSession,
}

/// A session that is being imported.
#[derive(Debug)]
pub(crate) struct Import {
    pub(super) from: NodeId,
    pub(super) wants: ImportNeeds,
    /// What waits there under lower numbers was there when it was found.
    next: u64,
    /// Its number is that of this node; 0: it is kept in memory only.
    session: StoredSession,
    /// Numbers below those of all that the session gets by itself, and how many are left.
    reserved: Option<(Numbers, u64)>,
    /// Packet ids in use by the numbers that their messages have there, with their place in the order of sending.
    flights: BTreeMap<u64, (u64, PacketId)>,
    /// The same for messages that are here, and for those that are released.
    in_flight: Vec<(u64, PacketId, FlightStage)>,
    /// QoS 2 messages of the client whose PUBREL is awaited.
    awaited: Vec<PacketId>,
    /// Where it has been.
    past: ImportedResidency,
    /// What waits, for a session in memory.
    kept: Vec<(Queued, Number, Arc<Message>)>,
    /// The session is among the others, and gets messages.
    is_entered: bool,
    /// The other node is out of reach, and keeps what it has.
    is_cut_off: bool,
    /// What must be on the disk before the other node may forget the session.
    pub(super) waits: Watermarks,
}

/// What an import waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ImportNeeds {
    /// The disk.
    Durable,
    /// So many answers: that the subscriptions are known.
    Known(usize),
    /// A part of the session.
    Piece(Part),
}

impl Engine {
    /// The session of a client that waits is on another node.
    pub(super) fn begin_import(
        &mut self,
        client: u64,
        mut one: Migration,
        head: RemoteSession,
        now: Instant,
        out: &mut Outputs,
    ) {
        let journal = self.clients.store.journal_mut();
        let number = if journal.is_on() {
            journal.take_number_in(Some(lane_of(head.session.number)))
        } else {
            Number(0)
        };
        let detached_at = head.session.detached_at;
        let detached_at = detached_at.filter(|_| one.connection.is_none());
        let session = StoredSession {
            number,
            epoch: one.epoch,
            is_arriving: true,
            detached_at: Some(detached_at.unwrap_or_else(|| journal.clock().at(now))),
            ..head.session
        };
        self.clients.write_arriving(&session);
        one.sources.clear();
        one.stage = Stage::Arriving(Box::new(Import {
            from: head.node,
            wants: ImportNeeds::Piece(Part::Flights),
            next: head.next,
            session,
            reserved: None,
            flights: BTreeMap::new(),
            in_flight: Vec::new(),
            awaited: Vec::new(),
            past: ImportedResidency::default(),
            kept: Vec::new(),
            is_entered: false,
            is_cut_off: false,
            waits: Watermarks::NONE,
        }));
        self.put_migration(client, one);
        self.drive_migration(client, now, out);
    }

    /// The part that was asked for last has come, or not.
    pub(super) fn take_part(&mut self, client: u64, found: Found, now: Instant, out: &mut Outputs) {
        match found {
            Found::Busy => {
                if let Some(one) = self.migration_of(client) {
                    one.again_at = now + BUSY;
                }
            }
            Found::Records { records, after } => {
                self.take_records(client, &records, after, now, out);
            }
            Found::Later(_) | Found::Nothing => {
                // It has ended there, or gone elsewhere.
                let epoch = self.discard_import(client, now, out);
                self.confirm_first(client, epoch, now, out);
            }
            Found::Superseded => {
                self.discard_import(client, now, out);
                self.give_way(client, now, out);
            }
        }
    }

    fn take_records(
        &mut self,
        client: u64,
        records: &[Record],
        after: Option<(u8, u64)>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(mut one) = self.take_migration(client) else {
            return;
        };
        let Stage::Arriving(import) = &mut one.stage else {
            return;
        };
        let ImportNeeds::Piece(part) = import.wants else {
            return;
        };
        self.import_metadata(import, records);
        let next = match part {
            Part::Flights => {
                import.take_flights(records);
                Some(Part::Receipts)
            }
            Part::Receipts => {
                self.take_receipts(import, records, now);
                Some(Part::Queue { after: None })
            }
            Part::Queue { .. } => {
                self.take_entries(import, records, true);
                after.map(|after| Part::Queue { after: Some(after) })
            }
            Part::Tail { from, .. } => {
                self.take_entries(import, records, false);
                let after = after.map(Some);
                after.map(|after| Part::Tail { from, after })
            }
            Part::Done | Part::Head { .. } => None,
        };
        let is_entered = import.is_entered;
        import.wants = next.map_or(ImportNeeds::Known(0), ImportNeeds::Piece);
        self.put_migration(client, one);
        match next {
            Some(_) => self.drive_migration(client, now, out),
            None if is_entered => self.complete(client, now, out),
            None => self.subscribe_import(client, now, out),
        }
    }

    /// All of the session is here. It is whole once it is on the disk.
    fn complete(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(mut one) = self.take_migration(client) else {
            return;
        };
        let Some(key) = self.clients.find(one.client.as_str()) else {
            // It has ended meanwhile.
            self.admit(client, one, out);
            return;
        };
        let Stage::Arriving(import) = &mut one.stage else {
            return;
        };
        import.wants = ImportNeeds::Durable;
        let cut = import.is_cut_off.then_some(Number(import.next));
        // A node that is away does not know where the session is now.
        let is_whole = !import.is_cut_off && !self.cluster.members.misses_nodes();
        let stays = import
            .past
            .in_the_end(self.info.clock.at(now), cut, is_whole);
        self.clients.cluster.residencies_mut().put(key, stays);
        let mut waits = Watermarks::NONE;
        if import.is_stored() {
            import.release_lost();
            let session = import.session.number;
            for (_, packet_id, stage) in core::mem::take(&mut import.in_flight) {
                let rank = self.clients.store.journal_mut().take_number();
                let flight = Flight { stage, rank };
                self.clients.store.push(Operation::PutFlight {
                    session,
                    packet_id,
                    flight,
                });
            }
            self.clients.reset_trimming(key);
            self.take_passed_on(key, now, out);
            self.clients.take_aside(key, now, out);
            self.clients.write_session(key);
            self.clients.store.journal_mut().request_sync();
            waits = self.clients.waits_written();
        } else {
            self.fill(key, import, now);
            self.take_passed_on(key, now, out);
            self.clients.take_aside(key, now, out);
        }
        let unmet = self.clients.store.unmet(&waits);
        import.waits = waits;
        self.put_migration(client, one);
        match unmet {
            Some(unmet) => {
                let waiter = DurableWaiter::Arrival(client);
                self.clients.store.register(unmet, waiter);
            }
            None => self.import_durable(client, now, out),
        }
    }

    /// What was written down for an import, or for what was merged, is on the disk.
    pub(crate) fn import_durable(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let one = self.cluster.migrations.active.get(&client);
        let is_whole = one.is_some_and(|one| match &one.stage {
            Stage::Arriving(import) => {
                let unmet = self.clients.store.unmet(&import.waits);
                import.wants == ImportNeeds::Durable && unmet.is_none()
            }
            Stage::Admitted
            | Stage::Asking(_)
            | Stage::Ceding(_)
            | Stage::Claiming
            | Stage::Confirming => false,
        });
        if !is_whole {
            self.merge_durable(client, now, out);
            return;
        }
        let Some(one) = self.take_migration(client) else {
            return;
        };
        self.clients.counters.session_moved_in += 1;
        if let Stage::Arriving(import) = &one.stage
            && !import.is_cut_off
            && let Some(to) = self.cluster.members.home_on(import.from, client)
        {
            let fetch = Fetch {
                client: one.client.as_str().into(),
                epoch: one.epoch,
                is_late: false,
                part: Part::Done,
            };
            self.send_rpc(to, Letter::Fetch(fetch), now, out);
            self.end_dedup(client, now, out);
        }
        self.admit(client, one, out);
    }

    /// The node that has the rest of the session is out of reach. A client gets a session that has begun to get
    /// messages; of another one it gets nothing, and begins anew. The rest follows when the node is back.
    pub(super) fn cut_import_short(
        &mut self,
        client: u64,
        mut one: Migration,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Stage::Arriving(import) = &mut one.stage else {
            return;
        };
        self.clients.counters.session_left_behind += u64::from(one.connection.is_some());
        one.heard_at = now;
        if import.wants == ImportNeeds::Durable {
            // It is the disk that keeps the client waiting, and what is there is not lost.
            self.admit(client, one, out);
        } else if import.is_entered {
            import.is_cut_off = true;
            self.put_migration(client, one);
            self.complete(client, now, out);
        } else {
            self.put_migration(client, one);
            self.discard_import(client, now, out);
            if let Some(one) = self.take_migration(client) {
                self.admit(client, one, out);
            }
        }
    }

    /// Throws away what has come of a session; the claim by which it was to be had.
    fn discard_import(&mut self, client: u64, now: Instant, out: &mut Outputs) -> u64 {
        let Some(one) = self.migration_of(client) else {
            return 0;
        };
        let (epoch, id) = (one.epoch, one.client.clone());
        let Stage::Arriving(import) = &one.stage else {
            return epoch;
        };
        let (session, is_entered) = (import.session.number, import.is_entered);
        one.stage = Stage::Claiming;
        if is_entered {
            if let Some(key) = self.clients.find(id.as_str()) {
                self.forget_session(key, now, out);
            }
        } else if session != Number(0) {
            let operation = Operation::DropSession { session };
            self.clients.store.push(operation);
        }
        epoch
    }
}
