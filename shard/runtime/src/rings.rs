//! The rings between shards: for entries, replies and QUIC messages, in each direction.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use shard_engine::limits::{RING_ENTRIES, RING_ENTRIES_MIN};
use shard_engine::{Handover, RingMessage, RingReply};
use shard_uring::PeerId;
use wire_message::ShardId;

use crate::growing_ring::{Consumer, Producer, growing_ring};
use crate::limits::FEW_SHARDS;
use crate::peers::{doorbell_bit, peer_index};
use crate::quic::{QuicRingMessage, QuicRings};
use crate::reply_sender::{self, Reply, ReplySender};
use crate::sleep_flag::SleepFlag;
use crate::transport::Transport;

/// An item in an entry ring.
#[derive(Debug)]
pub(crate) enum RingItem {
    /// A connection that moves to its home shard.
    Handover(Box<Transfer>),
    /// A message from one engine to another.
    Entry(RingMessage),
}

/// A connection in transit between two shards.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) handover: Handover,
    pub(crate) socket: OwnedFd,
    /// The connection's transport layers, if any.
    pub(crate) transport: Option<Box<Transport>>,
    pub(crate) unread: Vec<u8>,
}

/// The capacity of each ring of entries. The number of rings grows with the square of the shards, and each carries less.
const fn ring_entries(shards: usize) -> usize {
    if shards <= FEW_SHARDS {
        RING_ENTRIES
    } else {
        RING_ENTRIES_MIN
    }
}

/// One shard's ends of all rings between it and another shard.
pub(crate) struct PeerRings {
    pub(crate) peer: ShardId,
    pub(crate) peer_id: PeerId,
    peer_sleeping: Arc<SleepFlag>,
    /// This shard's bit in the peer's doorbell.
    doorbell_bit: u64,
    entries_out: Producer<RingItem>,
    reply_sender: ReplySender,
    pub(crate) entries_in: Consumer<RingItem>,
    pub(crate) replies_in: Consumer<Reply>,
    pub(crate) quic_rings: QuicRings,
    /// Half the entry ring's capacity. At this fill level the producer starts polling for free slots, and the consumer
    /// must wake it.
    half: usize,
    /// Free slots of `entries_out`, as the engine counts them.
    reported_slots: usize,
    /// Since the peer's sleep flag was last checked, an item was pushed or many slots were freed.
    needs_wake: bool,
}

impl PeerRings {
    pub(crate) fn push(&mut self, item: RingItem) {
        assert!(
            self.entries_out.push(item).is_ok(),
            "the engine tracks each ring's free slots"
        );
        self.reported_slots = self.reported_slots.saturating_sub(1);
        self.needs_wake = true;
    }

    /// Accounts for a slot that the engine reserved and that stays unused.
    pub(crate) fn discard_slot(&mut self) {
        self.reported_slots = self.reported_slots.saturating_sub(1);
    }

    /// Sends on the QUIC ring. Returns `false` if the message was a datagram and was dropped.
    pub(crate) fn push_quic(&mut self, message: QuicRingMessage) -> bool {
        self.needs_wake = true;
        self.quic_rings.push(message)
    }

    pub(crate) fn reply(&mut self, reply: RingReply) {
        self.reply_sender.reply(reply);
        self.needs_wake = true;
    }

    /// Sends the peer a durability watermark, as soon as the reply ring has room.
    pub(crate) fn durable(&mut self, through: u64) {
        self.needs_wake |= self.reply_sender.durable(through);
    }

    /// Retries messages that found their ring full. Returns whether any remain.
    pub(crate) fn flush_pending(&mut self) -> bool {
        if !self.reply_sender.has_pending() && !self.quic_rings.has_overflow() {
            return false;
        }
        self.needs_wake |= self.reply_sender.flush_pending();
        self.needs_wake |= self.quic_rings.has_overflow();
        let has_overflow = self.quic_rings.flush_overflow();
        self.reply_sender.has_pending() || has_overflow
    }

    /// The number of entries ready to be read.
    pub(crate) fn available(&mut self) -> usize {
        let available = self.entries_in.slots();
        // The peer may be asleep waiting for free slots, but only if it left the ring at least half full. This shard is
        // the only consumer, so a threshold of a quarter cannot miss that case.
        self.needs_wake |= available >= self.half / 2;
        available
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries_in.is_empty()
            && self.replies_in.is_empty()
            && self.quic_rings.consumer.is_empty()
    }

    /// Whether there is input, a wakeup to send, or room to report.
    pub(crate) fn has_work(&self) -> bool {
        !self.is_empty()
            || self.needs_wake
            || self.lacks_room() && self.entries_out.slots() > self.reported_slots
    }

    /// Whether the engine's count of free slots is low.
    pub(crate) const fn lacks_room(&self) -> bool {
        self.reported_slots <= self.half
    }

    /// Returns the number of free slots if the engine's count is low and out of date.
    pub(crate) fn room(&mut self) -> Option<usize> {
        if !self.lacks_room() {
            return None;
        }
        let slots = self.entries_out.slots();
        let more = slots > self.reported_slots;
        self.reported_slots = slots;
        more.then_some(slots)
    }

    /// Rings the peer's doorbell if it has new work, and returns whether it must also be woken.
    pub(crate) fn must_wake(&mut self) -> bool {
        if !core::mem::take(&mut self.needs_wake) {
            return false;
        }
        self.peer_sleeping.ring_doorbell(self.doorbell_bit);
        self.peer_sleeping.take()
    }
}

/// The ends that become [`PeerRings`] once the peer is registered with the driver.
pub(crate) struct RingEnds {
    peer: ShardId,
    entries_out: Producer<RingItem>,
    reply_sender: ReplySender,
    entries_in: Consumer<RingItem>,
    replies_in: Consumer<Reply>,
    quic_rings: QuicRings,
}

impl RingEnds {
    pub(crate) fn peer(&self) -> ShardId {
        self.peer
    }

    pub(crate) fn connect(
        self,
        own: ShardId,
        peer_id: PeerId,
        peer_sleeping: Arc<SleepFlag>,
    ) -> PeerRings {
        PeerRings {
            peer: self.peer,
            peer_id,
            peer_sleeping,
            doorbell_bit: doorbell_bit(peer_index(self.peer, own)),
            half: self.entries_out.capacity() / 2,
            entries_out: self.entries_out,
            reply_sender: self.reply_sender,
            entries_in: self.entries_in,
            replies_in: self.replies_in,
            quic_rings: self.quic_rings,
            // The first turn reports the full capacity to the engine.
            reported_slots: 0,
            needs_wake: false,
        }
    }
}

/// Creates rings between all pairs of shards. Returns each shard's ends, sorted by peer.
pub(crate) fn mesh(shards: &[ShardId]) -> Vec<Vec<RingEnds>> {
    let mut ends: Vec<Vec<RingEnds>> = shards.iter().map(|_| Vec::new()).collect();
    for (low, lower) in shards.iter().enumerate() {
        for (high, higher) in shards.iter().enumerate().skip(low + 1) {
            let (entries_up, entries_from_low) = growing_ring(ring_entries(shards.len()));
            let (entries_down, entries_from_high) = growing_ring(ring_entries(shards.len()));
            let (replies_up, replies_from_low) = reply_sender::ring();
            let (replies_down, replies_from_high) = reply_sender::ring();
            let (quic_low, quic_high) = QuicRings::pair();
            ends[low].push(RingEnds {
                peer: *higher,
                entries_out: entries_up,
                reply_sender: replies_up,
                entries_in: entries_from_high,
                replies_in: replies_from_high,
                quic_rings: quic_low,
            });
            ends[high].push(RingEnds {
                peer: *lower,
                entries_out: entries_down,
                reply_sender: replies_down,
                entries_in: entries_from_low,
                replies_in: replies_from_low,
                quic_rings: quic_high,
            });
        }
    }
    for end in &mut ends {
        end.sort_by_key(RingEnds::peer);
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The design page quotes these.
    #[test]
    fn the_rings_of_64_shards_begin_with_12_mib() {
        let bytes = crate::limits::RING_START_ITEMS * (size_of::<RingItem>() + size_of::<Reply>());
        assert_eq!(bytes, 3 << 10);
        assert!(64 * 63 * bytes <= 12 << 20);
    }

    #[test]
    fn every_shard_has_rings_to_every_other() {
        let shards: Vec<_> = (0..5).map(ShardId).collect();
        for (own, ends) in mesh(&shards).iter().enumerate() {
            let peers: Vec<_> = ends.iter().map(|end| end.peer().index()).collect();
            let others: Vec<_> = (0..5).filter(|peer| *peer != own).collect();
            assert_eq!(peers, others);
        }
    }
}
