//! Merging of an older session, left on a node that was unreachable when the client began a new one elsewhere.
//!
//! The current session gets its messages, late and behind its own; the older session is then deleted. If the
//! node stops answering, the rest comes when it is back.

mod stalled;

use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{Fetch, Found, Letter, Older, Part, Piece, Release};
use store_model::{Family, Record, Stored};
use wire_message::{Instant, Qos};

use self::stalled::AlreadyMerged;
use super::{AGAIN, BUSY};
use crate::clients::{CopySource, Delivered};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::SessionKey;
use crate::persistence::{DurableWaiter, Watermarks};
use crate::routing::{DeliveryOptions, Envelope};

/// An older session that is being merged into the one here.
#[derive(Debug)]
pub(crate) struct Merge {
    from: NodeId,
    /// The claim by which the session here was held when this began.
    epoch: u64,
    /// What is awaited; [`Part::Done`]: the disk.
    wants: Part,
    /// What waits there under lower numbers was there when it was found.
    next: u64,
    taken: AlreadyMerged,
    /// What must be on the disk before the other node may forget its session.
    waits: Watermarks,
    begun_at: Instant,
    heard_at: Instant,
    again_at: Instant,
    /// How many answers are awaited that the subscriptions here are known, and the claim that they name. Until then the
    /// other session gets what does not come here.
    unknown: (usize, u64),
}

impl Merge {
    const fn new(from: NodeId) -> Self {
        Self {
            from,
            epoch: 0,
            wants: Part::Head { is_clean: false },
            next: 0,
            taken: AlreadyMerged::NOTHING,
            waits: Watermarks::NONE,
            begun_at: Instant::ZERO,
            heard_at: Instant::ZERO,
            again_at: Instant::ZERO,
            unknown: (0, 0),
        }
    }

    /// The node whose session is joined to the one here.
    pub(crate) const fn from(&self) -> NodeId {
        self.from
    }
}

impl Engine {
    /// Another node has an older session of a client than this one.
    pub(crate) fn handle_older(
        &mut self,
        from: Address,
        older: &Older,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (client, node) = (older.client, NodeId(older.node));
        let is_here = self.clients.find_hashed(client).is_some();
        if !self.cluster.members.is_joined() {
            return;
        }
        if self.cluster.migrations.active.contains_key(&client) {
            // Its client is not connected yet.
            self.cluster.migrations.add_older(client, node);
        } else if is_here {
            self.merge(client, node, now, out);
        } else {
            // The client claimed its id here, and went before it had a session: whichever claim it was, it was in vain.
            let epoch = u64::MAX;
            self.send_rpc(from, Letter::Release(Release { client, epoch }), now, out);
        }
    }

    /// Begins to take over what waits for a client on `node`, or will when another node's is here. Goes on where it was if
    /// that has begun before.
    pub(crate) fn merge(&mut self, client: u64, node: NodeId, now: Instant, out: &mut Outputs) {
        let Some(key) = self.clients.find_hashed(client) else {
            return;
        };
        let epoch = self.clients.cluster.epoch(key);
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        if node == members.own {
            return;
        }
        if let Some(one) = self.cluster.migrations.merges.get(&client) {
            let older = self.cluster.migrations.older.entry(client).or_default();
            if one.from != node && !older.contains(&node) {
                older.push(node);
            }
            return;
        }
        self.clients.cluster.dedup_mut().begin_rest(key);
        let halted = self.cluster.migrations.take_halted(client, node);
        let one = Merge {
            epoch,
            begun_at: now,
            heard_at: now,
            again_at: now,
            ..halted.unwrap_or_else(|| Merge::new(node))
        };
        let waits = (one.wants == Part::Done).then(|| one.waits.clone());
        self.cluster.migrations.merges.insert(client, one);
        match waits {
            Some(waits) => self.end_when_durable(client, waits, now, out),
            None => self.ask_late(client, now, out),
        }
        self.tick_soon(now);
    }

    /// Asks for what a merge waits for, perhaps again.
    fn ask_late(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(key) = self.clients.find_hashed(client) else {
            self.end_merge(client, now, out);
            return;
        };
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let Some(one) = self.cluster.migrations.merges.get_mut(&client) else {
            return;
        };
        one.again_at = now + AGAIN;
        if one.unknown.0 > 0 {
            // It is not the other node that takes so long.
            one.heard_at = now;
            return;
        }
        let (from, part, epoch) = (one.from, one.wants, one.epoch);
        if part == Part::Done {
            return;
        }
        let fetch = Fetch {
            client: session.client.as_str().into(),
            epoch,
            is_late: true,
            part,
        };
        if let Some(to) = self.cluster.members.home_on(from, client) {
            self.begin_part(to, part, now, out);
            self.send_rpc(to, Letter::Fetch(fetch), now, out);
        }
    }

    pub(super) fn take_late_piece(
        &mut self,
        from: NodeId,
        piece: Piece,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = piece.client;
        let Some(one) = self.cluster.migrations.merges.get_mut(&client) else {
            return;
        };
        if one.from != from || one.epoch != piece.epoch || one.wants != piece.part {
            return;
        }
        one.heard_at = now;
        let (records, after) = match piece.found {
            Found::Records { records, after } => (records, after),
            Found::Busy => {
                one.again_at = now + BUSY;
                return;
            }
            Found::Later(epoch) if self.outdo(client, epoch, now, out) => return,
            Found::Later(_) | Found::Nothing | Found::Superseded => {
                self.end_merge(client, now, out);
                return;
            }
        };
        let first = match piece.part {
            Part::Head { .. } => {
                one.next = after.map_or(0, |(_, next)| next);
                one.wants = Part::Queue { after: None };
                if !self.give_way_to_older(client, now, out) {
                    self.recognise(client, &records, now, out);
                    self.ask_late(client, now, out);
                }
                return;
            }
            Part::Queue { .. } => {
                one.wants = match after {
                    Some(_) => Part::Queue { after },
                    None => Part::Tail {
                        from: one.next,
                        after: None,
                    },
                };
                one.next
            }
            Part::Tail { from, .. } => {
                one.wants = match after {
                    Some(_) => Part::Tail { from, after },
                    None => Part::Done,
                };
                u64::MAX
            }
            Part::Done | Part::Flights | Part::Receipts => return,
        };
        let (is_all, taken) = (one.wants == Part::Done, one.taken);
        if let Some(key) = self.clients.find_hashed(client) {
            if !taken.is_whole {
                self.inherit_residency(key, &records, now);
            }
            self.deliver_late(key, &records, (first, taken), now, out);
        }
        if !is_all {
            self.ask_late(client, now, out);
            return;
        }
        self.clients.store.journal_mut().request_sync();
        let waits = self.clients.waits_written();
        self.end_when_durable(client, waits, now, out);
    }

    /// Has a merge end when all that came is on the disk.
    fn end_when_durable(
        &mut self,
        client: u64,
        waits: Watermarks,
        now: Instant,
        out: &mut Outputs,
    ) {
        let unmet = self.clients.store.unmet(&waits);
        if let Some(one) = self.cluster.migrations.merges.get_mut(&client) {
            one.waits = waits;
        }
        match unmet {
            Some(unmet) => {
                let waiter = DurableWaiter::Arrival(client);
                self.clients.store.register(unmet, waiter);
            }
            None => self.merge_durable(client, now, out),
        }
    }

    /// Ends a session of which its client has made nothing, now that an older one is found: the client has that when it
    /// comes again.
    fn give_way_to_older(&mut self, client: u64, now: Instant, out: &mut Outputs) -> bool {
        let key = self.clients.find_hashed(client);
        let key = key.filter(|key| self.is_tentative(*key));
        let Some(session) = key.and_then(|key| self.clients.sessions.get(key)) else {
            return false;
        };
        let id = session.client.clone();
        if let Some(detached) = self.take_over(id.as_str(), false, now, out) {
            self.end_session(detached, now, out);
        }
        self.end_merge(client, now, out);
        true
    }

    /// Delivers what waited under numbers below `limit`, and is not `taken` already.
    fn deliver_late(
        &mut self,
        key: SessionKey,
        records: &[Record],
        (limit, taken): (u64, AlreadyMerged),
        now: Instant,
        out: &mut Outputs,
    ) {
        for (record_key, value) in records {
            let entry = Stored::decode(Family::Queue, record_key, value);
            let Ok(Stored::Entry(place, entry)) = entry else {
                continue;
            };
            let is_plain = entry.group.is_none();
            let is_new = !taken.has(place.number, is_plain);
            let Some(body) = entry.body.filter(|_| is_new && place.number.0 < limit) else {
                continue;
            };
            let message = Arc::new(body.message(self.info.clock).to_message());
            // Nobody knows whether the client has had one of QoS 0.
            if message.expiry().is_past(now) || message.qos() == Qos::AtMostOnce {
                continue;
            }
            let options = DeliveryOptions {
                qos: entry.qos,
                retain: entry.retain,
                ids: &entry.subscription_ids,
                group: None,
                group_hash: 0,
            };
            let mut envelope = Envelope::shared(&message, now);
            if is_plain && self.clients.has_had(key, &mut envelope, CopySource::Older) {
                continue;
            }
            let delivered = self.clients.deliver(key, &options, &mut envelope, now, out);
            if delivered == Delivered::Refused {
                self.refused.push(key);
            }
        }
    }

    /// All that waited on the other node is here, and on the disk.
    pub(super) fn merge_durable(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let one = self.cluster.migrations.merges.get(&client);
        let is_whole = |one: &&Merge| {
            let unmet = self.clients.store.unmet(&one.waits);
            one.wants == Part::Done && unmet.is_none()
        };
        let Some(one) = one.filter(is_whole) else {
            return;
        };
        let (from, epoch) = (one.from, one.epoch);
        let session = self.clients.find_hashed(client);
        let session = session.and_then(|key| self.clients.sessions.get(key));
        if let Some(session) = session {
            let fetch = Fetch {
                client: session.client.as_str().into(),
                epoch,
                is_late: true,
                part: Part::Done,
            };
            self.clients.counters.session_merged += 1;
            if let Some(to) = self.cluster.members.home_on(from, client) {
                self.send_rpc(to, Letter::Fetch(fetch), now, out);
            }
        }
        self.end_merge(client, now, out);
    }

    /// A merge is over; the next one begins.
    fn end_merge(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        if let Some(key) = self.clients.find_hashed(client) {
            self.take_passed_on(key, now, out);
        }
        if !self.cluster.members.is_joined() {
            return;
        }
        self.cluster.migrations.merges.remove(&client);
        for node in self.cluster.migrations.take_older(client) {
            self.merge(client, node, now, out);
        }
        self.end_dedup(client, now, out);
    }

    /// Asks again where no answer came, and gives up nodes that are gone: they will be heard of when they are back.
    pub(crate) fn tick_merges(&mut self, now: Instant, out: &mut Outputs) {
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let patience = members.patience;
        let merges = self.cluster.migrations.merges.iter();
        let due = merges.filter(|(_, one)| one.wants != Part::Done && now >= one.again_at);
        let due = due.map(|(client, one)| {
            let is_over = one.unknown.0 == 0 && one.heard_at + patience <= now;
            (*client, is_over)
        });
        let due: Vec<(u64, bool)> = due.collect();
        for (client, is_over) in due {
            if is_over {
                self.halt_merge(client);
                self.end_merge(client, now, out);
            } else {
                self.ask_late(client, now, out);
            }
        }
    }
}
