//! The inbound QoS 2 state of an exported session, by which the target recognises what the client repeats.

use std::collections::BTreeSet;

use cluster_link::link::Found;
use store_model::{
    Home, Number, Receipt, ReceiptKey, Record, Stay, Stays, StoredReceipt, is_fully_stored,
};
use wire_message::Instant;
use wire_mqtt::PacketId;

use super::found;
use crate::clients::end_doubt;
use crate::engine::Engine;
use crate::engine::cluster::migration::metadata::MigrationMetadata;
use crate::engine::storage::by_exchange;
use crate::key::SessionKey;

impl Engine {
    /// The packet ids whose PUBREL is awaited, and where the session has been. `stored` are its receipts on the disk.
    pub(super) fn export_qos2(
        &mut self,
        key: SessionKey,
        stored: &[StoredReceipt],
        now: Instant,
    ) -> Found {
        let Some(session) = self.clients.sessions.get(key) else {
            return Found::Nothing;
        };
        let mut awaited: BTreeSet<PacketId> = session.inbound.ids().collect();
        let (by_id, closed) = by_exchange(stored);
        let closed = closed.max(self.clients.cluster.closed(key));
        let mut partial = Vec::new();
        for (id, receipts) in by_id {
            if is_fully_stored(&receipts) {
                awaited.extend(session.unread.then_some(id));
            } else if !awaited.contains(&id) {
                partial.extend(receipts);
            }
        }
        if !self.leave_receipts(&partial, now) {
            return Found::Busy;
        }
        let receipt = Receipt::only(self.info.clock.at(now));
        let records = awaited.into_iter().map(|id| record_of(id, receipt));
        let stays =
            MigrationMetadata::Stays(self.residency_to_export(key, closed, now)).to_record();
        found(records.chain([stays]).collect(), None)
    }

    /// Where a session has been, with this node last. `closed`: the highest dedup key of its exchanges that are over here.
    fn residency_to_export(&self, key: SessionKey, closed: Option<Number>, now: Instant) -> Stays {
        let book = self.clients.cluster.residencies();
        let mut former = book.former_to_give(key, self.info.clock.at(now));
        // As if it were read now.
        if closed.is_some() && self.clients.sessions.get(key).is_some_and(|it| it.unread) {
            end_doubt(&mut former);
        }
        let session = self.clients.stored(key);
        former.push(Stay {
            node: book.own,
            session: session.unwrap_or_default(),
            since: book.since(key),
            until: self.info.clock.at(now),
            epoch: self.clients.cluster.epoch(key),
            closed: closed.or(session),
            ..Stay::default()
        });
        Stays {
            former,
            ..Stays::default()
        }
    }
}

/// Encodes the dedup record of an inbound QoS 2 message that awaits PUBREL.
fn record_of(id: PacketId, receipt: Receipt) -> Record {
    let (mut key, mut value) = Record::default();
    let place = ReceiptKey {
        origin: Number(0),
        packet_id: Some(id),
        part: Home::ALL,
    };
    place.write_to(&mut key);
    receipt.write(&key, &mut value);
    (key, value)
}
