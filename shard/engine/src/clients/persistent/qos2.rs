//! Deduplication of QoS 2 publishes from stored sessions.
//!
//! Each shard that stores the message writes a dedup record (a receipt), which identifies a retransmission after a crash.
//! In a cluster there is one record, which is committed with the outbox entry.

use std::collections::BTreeMap;

use store_model::{Operation, Origin, Receipt, StoredReceipt, is_fully_stored};
use wire_message::{Instant, Qos};
use wire_mqtt::{PacketId, Publish};

use crate::clients::Clients;
use crate::interface::DedupTag;
use crate::key::SessionKey;
use crate::persistence::{InboundQos2, Watermarks};

impl Clients {
    /// The dedup tag for a QoS 2 publish from a stored session.
    pub(crate) fn dedup_tag_for(
        &self,
        key: SessionKey,
        publish: &Publish<'_>,
        now: Instant,
    ) -> Option<Box<DedupTag>> {
        if publish.qos != Qos::ExactlyOnce {
            return None;
        }
        let (number, id) = (self.sessions.stored(key)?, publish.packet_id?);
        let session = self.sessions.get(key)?;
        let exchange = session.disk.as_ref();
        let exchange = exchange.and_then(|disk| disk.exchanges.get(&id));
        let taken_at = self.store.clock().at(now);
        let partial = exchange.iter().flat_map(|exchange| &exchange.partial);
        Some(Box::new(DedupTag {
            origin: Origin {
                number,
                packet_id: Some(id),
            },
            receipt: Receipt::only(taken_at),
            earlier_records: partial.copied().collect(),
        }))
    }

    /// Writes this shard's dedup record, with the `groups` served here.
    pub(crate) fn write_dedup_record(&mut self, dedup_tag: &DedupTag, groups: u64) {
        let here = self.store.home_of(self.here);
        self.store.push(Operation::PutReceipt {
            origin: dedup_tag.origin,
            part: here,
            receipt: Receipt {
                groups,
                ..dedup_tag.receipt
            },
        });
    }

    /// Records a routed QoS 2 publish of a stored session, if any destination stores it.
    pub(crate) fn note_exchange(
        &mut self,
        key: SessionKey,
        dedup_tag: &DedupTag,
        waits: &Watermarks,
    ) {
        let Some(id) = dedup_tag.origin.packet_id.filter(|_| !waits.is_empty()) else {
            return;
        };
        let parts = self.store.local_homes(waits);
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let exchange = session.disk_mut().exchanges.entry(id).or_default();
        exchange.waits = waits.clone();
        // Dedup records from before a restart are removed together with the new ones.
        for part in parts {
            if !exchange.parts.contains(&part) {
                exchange.parts.push(part);
            }
        }
        exchange.partial = Vec::new();
    }

    /// What must be durable before the PUBREC for `id` is sent.
    pub(crate) fn exchange_watermarks(&self, key: SessionKey, id: PacketId) -> Watermarks {
        let session = self.sessions.get(key);
        let disk = session.and_then(|session| session.disk.as_ref());
        let exchange = disk.and_then(|disk| disk.exchanges.get(&id));
        exchange.map_or(Watermarks::NONE, |exchange| exchange.waits.clone())
    }

    /// Whether an exchange was recovered after a restart or a failover, so that the rules may not have seen its message.
    pub(crate) fn is_recovered_exchange(&self, key: SessionKey, id: PacketId) -> bool {
        let session = self.sessions.get(key);
        let disk = session.and_then(|session| session.disk.as_ref());
        let exchange = disk.and_then(|disk| disk.exchanges.get(&id));
        exchange.is_some_and(|exchange| exchange.waits.is_empty())
    }

    /// When a retransmitted PUBLISH was first received, if it must be retained again. The topic's owner commits independently of
    /// the shards that write the dedup records, so a crash may have kept only those.
    /// Like a retransmission at QoS 1, this can undo a deletion that came after the crash.
    pub(crate) fn unretained_since(
        &self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Option<Instant> {
        let id = publish.packet_id.filter(|_| publish.retain)?;
        let exchange = self.sessions.get(key)?.disk.as_ref()?.exchanges.get(&id)?;
        Some(self.store.clock().instant(exchange.unretained_since?))
    }

    /// Records that such a PUBLISH is retained, so that another retransmission only waits for that write.
    pub(crate) fn note_retained_again(
        &mut self,
        key: SessionKey,
        id: PacketId,
        waits: &Watermarks,
    ) {
        if let Some(exchange) = self
            .sessions
            .disk_of(key)
            .and_then(|it| it.exchanges.get_mut(&id))
        {
            (exchange.unretained_since, exchange.waits) = (None, waits.clone());
        }
    }

    /// Whether the message is not durable yet, so that its PUBREC cannot have been sent.
    pub(crate) fn is_exchange_unsynced(&self, key: SessionKey, id: PacketId) -> bool {
        let waits = self.exchange_watermarks(key, id);
        self.store.unmet(&waits).is_some()
    }

    /// Completes a QoS 2 exchange and removes its dedup records. Returns whether that causes a
    /// write.
    pub(crate) fn close_exchange(&mut self, key: SessionKey, id: PacketId) -> bool {
        let Some(number) = self.sessions.stored(key) else {
            return false;
        };
        let disk = self.sessions.disk_of(key);
        let Some(exchange) = disk.and_then(|disk| disk.exchanges.remove(&id)) else {
            return false;
        };
        let origin = Origin {
            number,
            packet_id: Some(id),
        };
        let parts = exchange.parts.into_iter();
        let operations = parts.map(|part| Operation::DropReceipt { origin, part });
        self.store.write_after(exchange.waits, operations.collect());
        self.sessions
            .free_empty_stored_state(key, &mut self.store, &mut self.queued);
        true
    }

    /// Completes the exchanges whose PUBREL has timed out.
    pub(crate) fn close_expired_exchanges(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let Some(disk) = session.disk.as_ref() else {
            return;
        };
        let exchanges = disk.exchanges.iter();
        let expired = exchanges
            .filter(|(id, exchange)| exchange.partial.is_empty() && !session.inbound.awaits(**id));
        let expired: Vec<PacketId> = expired.map(|(id, _)| *id).collect();
        for id in expired {
            self.close_exchange(key, id);
        }
    }

    /// Restores inbound QoS 2 state from dedup records. A partly stored message is completed by its
    /// retransmission.
    pub(crate) fn restore_dedup_records(&mut self, key: SessionKey, receipts: &[StoredReceipt]) {
        let mut by_id = BTreeMap::<_, Vec<_>>::new();
        for one in receipts {
            if let Some(id) = one.key.packet_id {
                by_id.entry(id).or_default().push(*one);
            }
        }
        let now = self.now;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        // A cluster writes the dedup record only when the retained message is durable.
        let is_standalone = session.number.partition().is_none();
        for (id, receipts) in by_id {
            let is_whole = is_fully_stored(&receipts);
            if is_whole {
                session.inbound.restore(id, now);
            }
            let taken_at = receipts.iter().map(|one| one.receipt.taken_at).max();
            let exchange = InboundQos2 {
                waits: Watermarks::NONE,
                parts: receipts.iter().map(|one| one.key.part).collect(),
                unretained_since: taken_at.filter(|_| is_whole && is_standalone),
                partial: if is_whole { Vec::new() } else { receipts },
            };
            session.disk_mut().exchanges.insert(id, exchange);
        }
    }
}
