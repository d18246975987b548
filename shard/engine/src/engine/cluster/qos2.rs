//! Deduplication of QoS 2 messages that come again, because this node or the sender has restarted.
//!
//! A link resends what was not acknowledged, a start what it finds in the spool, and a client what it has no PUBREC for.
//! So each such message has a dedup key ([`Ticket`]), which the receiving shard keeps for a while. Shards that store the
//! message write dedup records with that key, in the batch of its queue entries; after a start these say who has it.
//!
//! Dedup records of a client's message that only some sessions have stay on this node when its session leaves, as if the
//! message had come over a link from this very shard.

mod lookup;
mod packet_id_ranges;
mod window;

use cluster_link::NodeId;
use cluster_link::arbiter::OWN;
use cluster_link::link::{Sought, Ticket, Witness};
use store_model::{Answer, Number, Origin, Read, Receipt, StoredReceipt};
use wire_message::{Instant, Qos, Seed, ShardId};

use self::window::{DedupEntry, Reading};
use super::link::InboundLink;
use crate::clients::joined;
use crate::engine::Engine;
use crate::engine::publish::LocalScope;
use crate::interface::{DedupTag, Outputs, RingMessage};
use crate::key::InboundLinkKey;
use crate::persistence::{Reader, Watermarks};
use crate::routing::Envelope;

pub(crate) use self::lookup::DedupLookups;
pub(crate) use self::packet_id_ranges::{ahead_in, lane_of};
pub(crate) use self::window::DedupWindow;

/// What a dedup key says about its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// It has come in this very frame before.
    Again,
    /// It has not come, or only to some stored sessions before the start.
    New,
    /// It has come in another frame, to the sessions that were here then.
    Repeated,
    /// The disk is asked; the link goes on when that has answered.
    Unknown,
}

/// The dedup key of the publish that begins at byte `at` of a frame's packets.
pub(super) fn ticket_within(frame: Ticket, at: usize) -> Ticket {
    let digest = Seed(frame.digest).hash(&(at as u64).to_le_bytes());
    Ticket { digest, ..frame }
}

/// A dedup key as it is kept.
fn kept(ticket: Ticket) -> store_model::Ticket {
    store_model::Ticket::new(ticket.digest, Number(ticket.number))
}

impl Engine {
    /// The dedup key that an entry goes to another node with, in this `run` of the link; only QoS 2 has one.
    pub(super) fn dedup_key_of(&mut self, entry: &RingMessage, run: u64) -> Option<Ticket> {
        if entry.qos() != Qos::ExactlyOnce {
            return None;
        }
        if let RingMessage::Publish(publish) = entry
            && let Some(taking) = &publish.taking
            && let Some(own) = taking.receipt.ticket
        {
            return Some(Ticket {
                digest: own.digest.get(),
                number: own.number.0,
                since: taking.since.unwrap_or(own.number).0,
            });
        }
        // Nobody repeats it but the link.
        self.cluster.dedup_keys_given += 1;
        let number = self.cluster.dedup_keys_given;
        Some(Ticket {
            digest: Seed(run).hash(&number.to_le_bytes()),
            number,
            since: number,
        })
    }

    /// Notes the dedup key of a frame with packets; whether that has come before, since the start.
    pub(super) fn has_come(
        &mut self,
        key: InboundLinkKey,
        ticket: Ticket,
        frame: u64,
        now: Instant,
    ) -> bool {
        let Some(inbound_link) = self.cluster.inbound_links.get_mut(&key) else {
            return false;
        };
        let has_come = inbound_link.tickets.seen(ticket) == Seen::Again;
        let stub = DedupEntry::new(kept(ticket), frame, now);
        let came = (self.info.clock.at(now), 0);
        let journal = self.clients.store.journal_mut();
        inbound_link
            .tickets
            .keep(stub, came, &[], inbound_link.settled, journal);
        has_come
    }

    /// Whether the message of a dedup key has come before. Has shards that store it leave receipts, and pass over sessions that
    /// have it.
    pub(super) fn check_dedup_key(
        &mut self,
        key: InboundLinkKey,
        ticket: Ticket,
        envelope: &mut Envelope<'_>,
        now: Instant,
    ) -> Seen {
        let is_known = self.knows_dedup_keys(key);
        let Some(InboundLink { tickets, .. }) = self.cluster.inbound_links.get_mut(&key) else {
            return Seen::New;
        };
        if !is_known {
            tickets.reading = Reading::Awaited;
            return Seen::Unknown;
        }
        envelope.taking = Some(Box::new(DedupTag {
            origin: Origin {
                number: tickets.origin(),
                packet_id: Some(tickets.free_place()),
            },
            receipt: Receipt {
                ticket: Some(kept(ticket)),
                ..Receipt::only(self.clients.store.clock().at(now))
            },
            witnesses: tickets
                .witnesses(ticket, self.clients.cluster.residencies().own)
                .collect(),
            since: None,
            wants_ticket: false,
        }));
        tickets.seen(ticket)
    }

    /// The message of a dedup key, which came in a frame of a link, is on its way. Those store it whom `waits` names.
    pub(super) fn keep_dedup_key(
        &mut self,
        (key, frame): (InboundLinkKey, u64),
        ticket: Ticket,
        (envelope, near): (&Envelope<'_>, LocalScope<'_>),
        waits: &Watermarks,
        now: Instant,
    ) {
        let place = envelope.taking.as_ref().and_then(|it| it.origin.packet_id);
        let homes = self.homes_of(waits).into_iter();
        let receipts: Vec<_> = homes.filter_map(|home| Some((place?, home))).collect();
        if let Some(inbound_link) = self.cluster.inbound_links.get_mut(&key) {
            let stub = DedupEntry::new(kept(ticket), frame, now);
            let came = (self.info.clock.at(now), joined(near.groups.iter().copied()));
            let journal = self.clients.store.journal_mut();
            inbound_link
                .tickets
                .keep(stub, came, &receipts, inbound_link.settled, journal);
        }
    }

    /// What receipts stand under that have come from a shard of a node.
    pub(super) fn origin_of_link(&self, node: NodeId, shard: ShardId) -> Number {
        let name = [&node.0[..], &[shard.0]].concat();
        Number::of_link(self.info.seed.hash(&name))
    }

    /// Names the dedup keys that publishers have left on this shard.
    const fn own_link(&self) -> InboundLinkKey {
        InboundLinkKey {
            peer: OWN,
            shard: self.info.shard,
        }
    }

    fn tickets(&mut self, key: InboundLinkKey) -> Option<&mut DedupWindow> {
        if key != self.own_link() {
            let inbound_link = self.cluster.inbound_links.get_mut(&key);
            return inbound_link.map(|inbound_link| &mut inbound_link.tickets);
        }
        let own = self.cluster.members.set()?.own;
        let origin = self.origin_of_link(own, key.shard);
        let left = &mut self.cluster.departed_window;
        Some(left.get_or_insert_with(|| DedupWindow::new(origin)))
    }

    /// Whether it is known what has come over a link before the start. If not, the disk is asked.
    fn knows_dedup_keys(&mut self, key: InboundLinkKey) -> bool {
        let is_on = self.clients.store.journal().is_on();
        let Some(tickets) = self.tickets(key).filter(|_| is_on) else {
            return true;
        };
        let (reading, origin) = (tickets.reading, tickets.origin());
        if reading == Reading::NotBegun {
            tickets.reading = Reading::Asked;
            self.clients
                .ask_for(Reader::InboundLink(key), Read::Receipts { origin });
        }
        reading == Reading::Done
    }

    /// The store has told what has come over a link before the start. If it can't, twice is better than never.
    pub(crate) fn dedup_keys_read(
        &mut self,
        key: InboundLinkKey,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(tickets) = self.tickets(key) else {
            return;
        };
        let reading = core::mem::replace(&mut tickets.reading, Reading::Done);
        if let Answer::Receipts(receipts) = answer {
            tickets.restore(&receipts, now);
        }
        if reading == Reading::Awaited {
            self.internal.wake(key);
        }
        self.answer_dedup_lookups(now, out);
    }

    /// Keeps the receipts of messages that only some sessions have, for their publisher leaves; false: not yet, ask again.
    pub(super) fn leave_receipts(&mut self, receipts: &[StoredReceipt], now: Instant) -> bool {
        if receipts.is_empty() {
            return true;
        }
        let is_known = self.knows_dedup_keys(self.own_link());
        if let Some(left) = self.cluster.departed_window.as_mut().filter(|_| is_known) {
            left.adopt(receipts, now, self.clients.store.journal_mut());
        }
        is_known
    }

    /// Who has the messages that are sought, each with its place among them, and what must be durable for that to hold;
    /// `None`: it can't be said yet.
    fn find_evidence(&mut self, sought: &[Sought]) -> Option<(Vec<(u32, Witness)>, Watermarks)> {
        let inbound_links = self.cluster.inbound_links.iter();
        let mut is_known = !inbound_links
            .clone()
            .any(|(_, inbound_link)| inbound_link.has_stale_frames());
        let keys: Vec<InboundLinkKey> = inbound_links
            .map(|(key, _)| *key)
            .chain([self.own_link()])
            .collect();
        for key in &keys {
            is_known &= self.knows_dedup_keys(*key);
        }
        if !is_known {
            return None;
        }
        let (own, mut found, mut waits) = (
            self.clients.cluster.residencies().own,
            Vec::new(),
            Watermarks::NONE,
        );
        for key in keys {
            let before = found.len();
            let tickets = self.tickets(key)?;
            for (place, &Sought { digest, since }) in (0..).zip(sought) {
                let number = u64::MAX;
                let all = tickets.witnesses(
                    Ticket {
                        digest,
                        number,
                        since,
                    },
                    own,
                );
                found.extend(all.map(|witness| (place, witness)));
            }
            if found.len() > before {
                waits.join(&self.watermarks_of_inbound_link(key));
            }
        }
        Some((found, waits))
    }

    /// Forgets dedup keys whose messages are too old to come again.
    pub(super) fn expire_dedup_keys(&mut self, now: Instant) {
        let inbound_links = self.cluster.inbound_links.values_mut();
        let all = inbound_links.map(|inbound_link| &mut inbound_link.tickets);
        for tickets in all.chain(&mut self.cluster.departed_window) {
            tickets.forget_old(now, self.clients.store.journal_mut());
        }
    }
}
