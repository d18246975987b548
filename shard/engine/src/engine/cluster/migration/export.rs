//! The source side of a migration: another node fetches a session of this one, part by part.
//!
//! No state is kept between the parts: they are read from the disk on request. The session goes on
//! receiving messages until the target confirms that it has all.

mod finish;
mod qos2;
mod records;

use cluster_link::PeerSet;
use cluster_link::link::{Fetch, Found, Letter, Part, Piece};
use store_model::{Answer, EntryKey, Number, Read, Record};
use wire_message::Instant;

use self::records::record_of;
use super::Stage;
use super::metadata::MigrationMetadata;
use crate::engine::Engine;
use crate::engine::cluster::barrier::AfterBarrier;
use crate::interface::{Address, Outputs};
use crate::key::{ExportKey, SessionKey};
use crate::persistence::Reader;

/// A part of a session that is being read for another node.
#[derive(Debug)]
pub(crate) struct Export {
    to: Address,
    client: u64,
    fetch: Fetch,
    asked_at: Instant,
    /// Whether a node does not know that the session leaves.
    is_owed: bool,
    /// What it had got when its rest began to be read. What it gets later need not be in that.
    had: Option<Vec<u64>>,
}

impl Export {
    fn is_same(&self, other: &Self) -> bool {
        (self.to, &self.fetch) == (other.to, &other.fetch)
    }
}

impl Engine {
    /// A node wants a part of a session.
    pub(crate) fn handle_fetch(
        &mut self,
        from: Address,
        fetch: Fetch,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = self.clients.hash_of(&fetch.client);
        let key = self.clients.find(&fetch.client);
        if fetch.part == Part::Done {
            if let Some(key) = key.filter(|key| self.clients.cluster.epoch(*key) < fetch.epoch) {
                self.let_go(from, key, client, now, out);
            }
            return;
        }
        let export = Export {
            to: from,
            client,
            fetch,
            asked_at: now,
            is_owed: false,
            had: None,
        };
        let refused = self.refuses(&export);
        if refused == Some(Found::Busy) {
            self.hurry_merge(client, now);
        } else if refused.is_some() {
            // Who asks gives its copy up, which may be the only member of a group.
            self.rejoin_temporarily(client, now, out);
        }
        let found = match (refused, key) {
            (Some(refused), _) => Some(refused),
            (None, None) => Some(Found::Nothing),
            (None, Some(key)) => self.give(key, &export, now, out),
        };
        match found {
            Some(found) => self.send_piece(export, found, now, out),
            None => self.read_for(export, now, out),
        }
    }

    /// Why a node gets nothing of a session now, if there is a reason.
    fn refuses(&self, export: &Export) -> Option<Found> {
        let (client, fetch) = (export.client, &export.fetch);
        let members = self.cluster.members.set()?;
        if let Some(one) = self.cluster.migrations.active.get(&client)
            && !fetch.is_late
        {
            // Two coordinators may have given the same one.
            let asker = export.to.node.and_then(|peer| members.node(peer));
            let (own, other) = (Some(members.own), asker);
            return Some(if (one.last_epoch(), own) > (fetch.epoch, other) {
                Found::Superseded
            } else {
                Found::Busy
            });
        }
        if let Some(one) = self.cluster.migrations.active.get(&client)
            && matches!(one.stage, Stage::Arriving(_))
        {
            // Who has the later session gets this one when it is here.
            let epoch = one.last_epoch();
            return Some(if epoch < fetch.epoch {
                Found::Busy
            } else {
                Found::Later(epoch)
            });
        }
        let key = self.clients.find(&fetch.client);
        let epoch = key.map(|key| self.clients.cluster.epoch(key));
        let later = epoch
            .filter(|epoch| *epoch >= fetch.epoch)
            .map(Found::Later);
        // If nodes take over from each other in a circle, the one with the latest session says so, and does.
        if fetch.is_late && later.is_some() {
            return later;
        }
        if let Some(merge) = self.cluster.migrations.merges.get(&client) {
            let asker = export.to.node.and_then(|peer| members.node(peer));
            if asker != Some(merge.from()) {
                return Some(Found::Busy);
            }
        }
        later
    }

    /// What can be said of a session at once; `None` if it must be read first.
    fn give(
        &mut self,
        key: SessionKey,
        export: &Export,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Found> {
        if export.fetch.part == Part::Receipts {
            // From here on the other node may keep what it has, whether this one hears of it or not.
            self.leave_packet_id_range(key);
        }
        let is_stored = self.clients.sessions.get(key)?.is_stored();
        match export.fetch.part {
            Part::Head { is_clean } => {
                Some(self.export_head(key, export.client, is_clean, now, out))
            }
            Part::Flights if !is_stored => Some(found(self.released_in_memory(key), None)),
            Part::Receipts if !is_stored => Some(self.export_qos2(key, &[], now)),
            Part::Queue { .. } if !is_stored => Some(found(Vec::new(), None)),
            Part::Done
            | Part::Flights
            | Part::Queue { .. }
            | Part::Receipts
            | Part::Tail { .. } => None,
        }
    }

    /// The client of a session is elsewhere: if it is still here, it has to go, \[v5 3.1.4-3\], \[v311 3.1.4-2\].
    fn export_head(
        &mut self,
        key: SessionKey,
        client: u64,
        is_clean: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> Found {
        self.replace_loading(key, now, out);
        let Some(session) = self.clients.sessions.get(key) else {
            return Found::Nothing;
        };
        let id = session.client.clone();
        let wills = self.internal.wills.queued();
        let is_left = self.take_over(id.as_str(), is_clean, now, out).is_some();
        if self.internal.wills.queued() > wills {
            // The other node retries shortly, so the will precedes what the new connection sends.
            return Found::Busy;
        }
        if !is_left {
            return Found::Nothing;
        }
        if self.has_open_exchanges(key) {
            return Found::Busy;
        }
        self.rejoin_temporarily(client, now, out);
        let next = self.clients.store.journal_mut().take_number();
        let Some(session) = self.session_as_stored(key, now) else {
            return Found::Nothing;
        };
        found(session.to_records(self.info.clock), Some((0, next.0)))
    }

    /// Has a part read from the disk.
    fn read_for(&mut self, export: Export, now: Instant, out: &mut Outputs) {
        let Some(key) = self.clients.find(&export.fetch.client) else {
            return;
        };
        let session = self.clients.stored(key).unwrap_or_default();
        let part = export.fetch.part;
        let client = export.client;
        if !self.cluster.members.is_joined() {
            return;
        }
        let exports = &self.cluster.migrations.exports;
        let is_waiting = exports.iter().any(|(_, it)| it.is_same(&export));
        if export.fetch.is_late && is_waiting {
            // It is still being waited for: what came for the session while this node was away is on its way.
            return self.send_piece(export, Found::Busy, now, out);
        }
        let export = self.cluster.migrations.exports.insert(export);
        if let Part::Tail { after: Some(_), .. } = part {
            self.note_had(export);
        }
        let place = |(priority, number): (u8, u64)| EntryKey {
            session,
            priority,
            number: Number(number),
        };
        let read = match part {
            Part::Flights => Read::Flights { session },
            Part::Receipts => Read::Receipts { origin: session },
            Part::Queue { after }
            | Part::Tail {
                after: after @ Some(_),
                ..
            } => Read::Queue {
                session,
                after: after.map(place),
            },
            Part::Tail { after: None, .. } => {
                // Other nodes know that the client is elsewhere. What they sent before is still to come, and is taken.
                self.leave_groups(key, client, now, out);
                let is_owed = self.owe_absent(now);
                self.mark_owed(export, is_owed);
                self.barrier(AfterBarrier::Export(export), now, out);
                return;
            }
            Part::Done | Part::Head { .. } => return,
        };
        self.clients.ask_for(Reader::Export(export), read);
    }

    /// All that other nodes had for a session is here, but for those that have `missed` the barrier: the rest of it can be read.
    pub(crate) fn export_tail(
        &mut self,
        export: ExportKey,
        missed: PeerSet,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(Export {
            fetch, asked_at, ..
        }) = self.cluster.migrations.exports.get(export)
        else {
            return;
        };
        let Part::Tail { from, .. } = fetch.part else {
            return;
        };
        let (key, asked_at) = (self.clients.find(&fetch.client), *asked_at);
        let is_owed = self.owe(missed, asked_at);
        self.mark_owed(export, is_owed);
        self.note_had(export);
        if let Some(session) = key.and_then(|key| self.clients.stored(key)) {
            let priorities = &self.clients.settings.mqtt.queue.priorities;
            // Whatever has another priority may stand before what was there.
            let after = priorities.are_uniform().then(|| EntryKey {
                session,
                priority: priorities.ordinary(),
                number: Number(from.saturating_sub(1)),
            });
            let read = Read::Queue { session, after };
            self.clients.ask_for(Reader::Export(export), read);
            return;
        }
        let Some(export) = self.cluster.migrations.exports.remove(export) else {
            return;
        };
        let records = key.map(|key| self.queue_in_memory(key));
        let found = records.map_or(Found::Nothing, |records| found(records, None));
        self.send_piece(export, found, now, out);
    }

    fn export(&mut self, key: ExportKey) -> Option<&mut Export> {
        self.cluster.migrations.exports.get_mut(key)
    }

    fn mark_owed(&mut self, export: ExportKey, is_owed: bool) {
        if let Some(export) = self.export(export) {
            export.is_owed |= is_owed;
        }
    }

    fn note_had(&mut self, export: ExportKey) {
        let client = self.export(export).map(|export| export.client);
        let had = client.and_then(|client| self.dedup_to_export(client));
        if let Some(export) = self.export(export) {
            export.had = had;
        }
    }

    /// A part has been read.
    pub(crate) fn export_read(
        &mut self,
        export: ExportKey,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(export) = self.cluster.migrations.exports.remove(export) else {
            return;
        };
        let first = if let Part::Tail { from, .. } = export.fetch.part {
            from
        } else {
            0
        };
        let clock = self.info.clock;
        let found = match answer {
            Answer::Flights(flights) => {
                let records = flights.iter().map(|one| record_of(one.key, one.flight));
                found(records.collect(), None)
            }
            Answer::Queue(chunk) => {
                let entries = chunk.entries.iter();
                let entries = entries.filter(|entry| entry.number.0 >= first);
                let records = entries.map(|entry| entry.to_record(clock)).collect();
                let after = chunk.after.map(|after| (after.priority, after.number.0));
                found(records, after)
            }
            Answer::Receipts(receipts) => {
                let key = self.clients.find(&export.fetch.client);
                key.map_or(Found::Nothing, |key| self.export_qos2(key, &receipts, now))
            }
            // The disk could not be read now.
            Answer::Delayed(_)
            | Answer::Measured { .. }
            | Answer::Log(_)
            | Answer::LogState(_)
            | Answer::Snapshot(_)
            | Answer::Sequences(_)
            | Answer::Oldest(_)
            | Answer::Retained(_)
            | Answer::Sessions(_)
            | Answer::Unreadable => Found::Busy,
        };
        self.send_piece(export, found, now, out);
    }

    fn send_piece(&mut self, export: Export, mut found: Found, now: Instant, out: &mut Outputs) {
        if let Part::Tail { after: from, .. } = export.fetch.part
            && let Found::Records { records, after } = &mut found
        {
            if from.is_none() {
                records.push(
                    MigrationMetadata::Until(self.info.clock.at(export.asked_at)).to_record(),
                );
                let key = self.clients.find(&export.fetch.client);
                let owed =
                    key.and_then(|key| self.relay_metadata(key, export.asked_at, export.is_owed));
                records.extend(owed.as_ref().map(MigrationMetadata::to_record));
            }
            if after.is_none() {
                self.mark_tail_exported(export.client);
                records.extend(
                    export
                        .had
                        .map(|had| MigrationMetadata::Dedup(had).to_record()),
                );
            }
        }
        let piece = Piece {
            client: export.client,
            epoch: export.fetch.epoch,
            is_late: export.fetch.is_late,
            part: export.fetch.part,
            found,
        };
        self.send_rpc(export.to, Letter::Piece(piece), now, out);
    }
}

const fn found(records: Vec<Record>, after: Option<(u8, u64)>) -> Found {
    Found::Records { records, after }
}
