//! Deduplication of QoS 2 publishes from stored sessions.
//!
//! Each shard that stores the message writes a dedup record (a receipt), which identifies a
//! retransmission after a crash.
//!
//! Other nodes write no record here. They get a dedup key (a ticket) with the message. A
//! retransmission carries a lower bound for the keys of its earlier attempts: the key of the
//! client's last completed exchange, since exchanges complete in order. A migrated session keeps
//! that bound for its previous nodes until its client publishes a new message.

use std::collections::BTreeMap;

use cluster_link::link::Sought;
use store_model::{
    Home, Number, Operation, Origin, Receipt, StoredReceipt, Ticket, is_fully_stored,
};
use wire_message::{Instant, MessageRef, Qos, ShardId, ShardSet};
use wire_mqtt::{PacketId, Publish};

use crate::clients::hash_of_parts;
use crate::engine::Engine;
use crate::interface::{DedupTag, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{InboundQos2, Watermarks};
use crate::routing::Envelope;

impl Engine {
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
        let (number, id) = (self.clients.stored(key)?, publish.packet_id?);
        let session = self.clients.sessions.get(key)?;
        let exchange = session.disk.as_ref();
        let exchange = exchange.and_then(|disk| disk.exchanges.get(&id));
        let taken_at = self.clients.store.clock().at(now);
        let closed = self.clients.cluster.closed(key);
        let stays = self.clients.cluster.residencies();
        let partial = exchange.iter().flat_map(|exchange| &exchange.partial);
        let has_moved = closed.is_none() && !stays.former(key).is_empty();
        let since = || stays.doubt_of(key, number, id).or(closed).unwrap_or(number);
        Some(Box::new(DedupTag {
            origin: Origin {
                number,
                packet_id: Some(id),
            },
            receipt: Receipt::only(taken_at),
            witnesses: partial.map(|one| stays.witness(one)).collect(),
            since: publish.dup.then(since),
            wants_ticket: has_moved || publish.dup && self.cluster.is_joined(),
        }))
    }

    /// Starts a cluster-wide lookup of earlier deliveries if needed, and returns true if the
    /// publish must wait. On the retry, adds the result to the tag.
    pub(crate) fn awaits_delivery_evidence(
        &mut self,
        (connection, session): (ConnectionKey, SessionKey),
        dedup_tag: &mut DedupTag,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        if !self.cluster.is_joined() {
            return false;
        }
        let Some(since) = dedup_tag.since else {
            // Clients retransmit before they send new messages, [v5 4.4.0-1], [v311 4.4.0-1].
            self.clients.cluster.residencies_mut().end_doubt(session);
            return false;
        };
        let pending = self.clients.connections.get(connection);
        if let Some(found) = pending.and_then(|it| it.pending.as_ref()?.witnesses.as_ref()) {
            dedup_tag.witnesses.extend(found);
            return false;
        }
        let origin = dedup_tag.origin;
        // Only an exchange from before the restart can be incomplete.
        if self.info.store.is_some_and(|first| since < first) {
            let residencies = self.clients.cluster.residencies_mut();
            residencies.begin_doubt(session, origin.number, since);
        }
        let former = self.clients.cluster.residencies().former(session).iter();
        let former = former.filter(|stay| {
            origin
                .packet_id
                .is_some_and(|id| !stay.released.contains(&id))
        });
        let all = former.filter_map(|stay| {
            let number = stay.session;
            Some(Sought {
                since: stay.closed?.0,
                digest: self.digest(stay.node, Origin { number, ..origin }, message),
            })
        });
        let all: Vec<Sought> = all.collect();
        let is_in_doubt = !all.is_empty();
        if is_in_doubt {
            self.search(connection, all, now, out);
        }
        is_in_doubt
    }

    /// A hash that is equal for all attempts to publish a message on `node`.
    fn digest(&self, node: u64, origin: Origin, message: &MessageRef<'_>) -> u64 {
        let id = origin.packet_id.map_or(0, PacketId::value);
        let parts = [
            &node.to_le_bytes()[..],
            &origin.number.0.to_le_bytes(),
            &id.to_le_bytes(),
            message.topic.as_str().as_bytes(),
            message.payload,
        ];
        hash_of_parts(self.info.seed, &parts)
    }

    /// Records in the dedup tag how many destinations store the message.
    ///
    /// Assigns a dedup key, and returns true, if another node stores it or may get its
    /// retransmission. This shard then joins `storing`, because its record holds the key.
    pub(crate) fn count_parts(
        &mut self,
        envelope: &mut Envelope<'_>,
        storing: &mut ShardSet,
    ) -> bool {
        let message = *envelope.message();
        let Some(dedup_tag) = envelope.taking.as_mut() else {
            return false;
        };
        let is_of_client =
            dedup_tag.origin.packet_id.is_some() && dedup_tag.receipt.ticket.is_none();
        let may_be_partial = is_of_client && storing.iter().nth(1).is_some();
        let gets_ticket = dedup_tag.wants_ticket
            || may_be_partial && self.cluster.is_joined()
            || storing.iter().any(|shard| self.is_node(shard));
        if gets_ticket {
            storing.insert(self.info.shard);
            let node = self.clients.cluster.residencies().own;
            let digest = self.digest(node, dedup_tag.origin, &message);
            let number = self.clients.store.journal_mut().take_number();
            dedup_tag.receipt.ticket = Some(Ticket::new(digest, number));
        }
        // Nodes are included, so the message is incomplete until a record confirms their copies.
        dedup_tag.receipt.parts = u16::try_from(storing.iter().count()).unwrap_or(u16::MAX);
        gets_ticket
    }

    /// Writes this shard's dedup record, with the `groups` served here.
    pub(crate) fn write_dedup_record(&mut self, dedup_tag: &DedupTag, groups: u64) {
        let here = self.home_of(self.info.shard);
        self.clients.store.push(Operation::PutReceipt {
            origin: dedup_tag.origin,
            part: here,
            receipt: Receipt {
                groups,
                ..dedup_tag.receipt
            },
        });
    }

    pub(super) fn home_of(&self, shard: ShardId) -> Home {
        Home::new(shard, self.info.shards).expect("the shard index is in range")
    }

    /// The local shards in `waits`. Other nodes write no dedup records here.
    pub(crate) fn homes_of(&self, waits: &Watermarks) -> Vec<Home> {
        let shards = waits.shards().filter(|shard| !self.is_node(*shard));
        shards.map(|shard| self.home_of(shard)).collect()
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
        let mut parts = self.homes_of(waits);
        let ticket = dedup_tag.receipt.ticket;
        if waits.shards().any(|shard| self.is_node(shard)) {
            // Other nodes expire dedup keys quickly, but the client may retransmit much later.
            let whole = Operation::PutReceipt {
                origin: dedup_tag.origin,
                part: Home::ALL,
                receipt: Receipt {
                    parts: 1,
                    ..dedup_tag.receipt
                },
            };
            self.write_after(waits.clone(), vec![whole]);
            parts.push(Home::ALL);
        }
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let exchange = session.disk_mut().exchanges.entry(id).or_default();
        exchange.waits = waits.clone();
        exchange.ticket = ticket.or(exchange.ticket);
        // Receipts of an earlier run are removed with those of this one.
        for part in parts {
            if !exchange.parts.contains(&part) {
                exchange.parts.push(part);
            }
        }
        exchange.partial = Vec::new();
    }

    /// What the PUBREC of a repeated message waits for.
    pub(crate) fn duplicate_watermarks(&self, key: SessionKey, id: PacketId) -> Watermarks {
        let mut waits = self.exchange_watermarks(key, id);
        if let Some(state) = &self.cluster.replicated
            && self.clients.stored(key).is_none()
        {
            waits.join(&state.unconfirmed());
        }
        waits
    }

    fn exchange_watermarks(&self, key: SessionKey, id: PacketId) -> Watermarks {
        let session = self.clients.sessions.get(key);
        let disk = session.and_then(|session| session.disk.as_ref());
        let exchange = disk.and_then(|disk| disk.exchanges.get(&id));
        exchange.map_or(Watermarks::NONE, |exchange| exchange.waits.clone())
    }

    /// Whether an exchange was taken over from an earlier run or another node, which may not have run the rules.
    pub(crate) fn is_recovered_exchange(&self, key: SessionKey, id: PacketId) -> bool {
        let session = self.clients.sessions.get(key);
        let disk = session.and_then(|session| session.disk.as_ref());
        let exchange = disk.and_then(|disk| disk.exchanges.get(&id));
        exchange.is_some_and(|exchange| exchange.waits.is_empty())
    }

    /// Whether the message is not durable yet, so that its PUBREC cannot have been sent.
    pub(crate) fn is_premature(&self, key: SessionKey, id: PacketId) -> bool {
        let waits = self.exchange_watermarks(key, id);
        self.clients.store.unmet(&waits).is_some()
    }

    /// Whether any of a client's QoS 2 messages is not durable yet.
    pub(crate) fn has_open_exchanges(&self, key: SessionKey) -> bool {
        let session = self.clients.sessions.get(key);
        let disk = session.and_then(|session| session.disk.as_ref());
        disk.is_some_and(|disk| {
            let mut exchanges = disk.exchanges.values();
            exchanges.any(|exchange| self.clients.store.unmet(&exchange.waits).is_some())
        })
    }

    /// Completes a QoS 2 exchange and removes its dedup records. Returns whether that causes a
    /// write.
    pub(crate) fn close_exchange(&mut self, key: SessionKey, id: PacketId) -> bool {
        let Some(number) = self.clients.stored(key) else {
            return false;
        };
        // No write is needed once a completed exchange is stored: recovery then expects no
        // retransmissions from previous nodes.
        let cluster = &mut self.clients.cluster;
        let is_news = cluster.residencies_mut().release(key, id) && cluster.closed(key).is_none();
        if is_news {
            self.clients.write_session(key);
        }
        let disk = self.clients.disk_of(key);
        let Some(exchange) = disk.and_then(|disk| disk.exchanges.remove(&id)) else {
            return is_news;
        };
        let origin = Origin {
            number,
            packet_id: Some(id),
        };
        let parts = exchange.parts.into_iter();
        let operations = parts.map(|part| Operation::DropReceipt { origin, part });
        let last = exchange
            .ticket
            .and_then(|it| self.close_dedup_key(key, number, it));
        self.write_after(exchange.waits, operations.chain(last).collect());
        self.clients.free_empty_stored_state(key);
        true
    }

    /// Records the dedup key of a completed exchange. If it is the latest, returns the write that
    /// stores it, without a packet ID.
    fn close_dedup_key(
        &mut self,
        key: SessionKey,
        number: Number,
        ticket: Ticket,
    ) -> Option<Operation> {
        if !self.clients.cluster.close(key, ticket.number) {
            return None;
        }
        let taken_at = self.clients.store.clock().at(self.clients.now);
        Some(Operation::PutReceipt {
            origin: Origin {
                number,
                packet_id: None,
            },
            part: Home::ALL,
            receipt: Receipt {
                ticket: Some(ticket),
                ..Receipt::only(taken_at)
            },
        })
    }

    /// Completes the exchanges whose PUBREL has timed out.
    pub(crate) fn close_expired_exchanges(&mut self, key: SessionKey) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let Some(disk) = session.disk.as_ref() else {
            return;
        };
        let exchanges = disk.exchanges.iter();
        let over = exchanges
            .filter(|(id, exchange)| exchange.partial.is_empty() && !session.inbound.awaits(**id));
        let over: Vec<PacketId> = over.map(|(id, _)| *id).collect();
        for id in over {
            self.close_exchange(key, id);
        }
    }

    /// Restores inbound QoS 2 state from dedup records. A partly stored message is completed by its
    /// retransmission.
    pub(super) fn restore_dedup_records(&mut self, key: SessionKey, receipts: &[StoredReceipt]) {
        let (by_id, closed) = by_exchange(receipts);
        if let Some(closed) = closed {
            self.clients.cluster.close(key, closed);
            // The packet IDs released since then were not stored.
            self.clients.cluster.residencies_mut().end_doubt(key);
        }
        let now = self.clients.now;
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        for (id, receipts) in by_id {
            let is_whole = is_fully_stored(&receipts);
            if is_whole {
                session.inbound.restore(id, now);
            }
            let tickets = receipts.iter().filter_map(|one| one.receipt.ticket);
            let exchange = InboundQos2 {
                ticket: tickets.max_by_key(|ticket| ticket.number),
                waits: Watermarks::NONE,
                parts: receipts.iter().map(|one| one.key.part).collect(),
                partial: if is_whole { Vec::new() } else { receipts },
            };
            session.disk_mut().exchanges.insert(id, exchange);
        }
    }
}

/// Groups dedup records by packet ID. Also returns the highest key of a completed exchange.
pub(crate) fn by_exchange(
    receipts: &[StoredReceipt],
) -> (BTreeMap<PacketId, Vec<StoredReceipt>>, Option<Number>) {
    let (mut by_id, mut closed) = (BTreeMap::<_, Vec<_>>::new(), None);
    for one in receipts {
        match one.key.packet_id {
            Some(id) => by_id.entry(id).or_default().push(*one),
            None => closed = closed.max(one.receipt.ticket.map(|ticket| ticket.number)),
        }
    }
    (by_id, closed)
}
