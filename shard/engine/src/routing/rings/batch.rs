//! Collecting one client's consecutive undecoded (simple) publishes into one ring entry per shard.

use wire_message::{Qos, ShardId, ShardSet};

use super::{Ring, Rings};
use crate::interface::{
    BatchOrigin, GroupPick, Output, Outputs, PublishBatch, QOS_BITS, Recipients, RingMessage,
};
use crate::limits::PACKETS_BYTES_MAX;
use crate::persistence::Watermarks;
use crate::routing::index;

/// The batch of one client's consecutive publishes that is being collected.
#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    /// The origin of the open batch.
    sender: Option<BatchOrigin>,
    /// The shards with an open batch.
    targets: ShardSet,
}

impl Rings {
    /// Adds a simple publish to the batch of each shard, and returns the number of shards.
    /// [`Self::has_room`] must hold for each. Call [`Self::send_packets`] before any other push.
    pub(crate) fn collect(
        &mut self,
        shards: impl Iterator<Item = ShardId>,
        sender: BatchOrigin,
        packet: &[u8],
        out: &mut Outputs,
    ) -> u64 {
        self.batch.sender = Some(sender);
        let mut count = 0;
        for to in shards {
            count += 1;
            let ring = &mut self.peers[to.index()];
            let bytes = ring.packets.len() + packet.len();
            if bytes > PACKETS_BYTES_MAX && !ring.packets.is_empty() {
                ring.send_packets(to, sender, out);
            }
            if ring.packets.is_empty() {
                self.take_slot(to);
                self.batch.targets.insert(to);
            }
            let ring = &mut self.peers[to.index()];
            ring.packets.push(packet);
            ring.first_bytes |= packet.first().copied().unwrap_or(0);
        }
        count
    }

    /// Marks the open batches of these shards as possibly having no subscriber.
    pub(crate) fn mark_speculative(&mut self, shards: &ShardSet) {
        for to in shards.iter() {
            self.peers[to.index()].is_speculative = true;
        }
    }

    /// Adds a packet to the open batch of one shard, for the given recipients. Returns the entry's sequence number.
    ///
    /// The batch must hold nothing but packets of the same run.
    pub(crate) fn collect_for(
        &mut self,
        to: ShardId,
        (origin, packet): (BatchOrigin, &[u8]),
        (plain, stored, is_urgent): (bool, bool, bool),
        picks: impl Iterator<Item = GroupPick>,
        out: &mut Outputs,
    ) -> u64 {
        self.collect(core::iter::once(to), origin, packet, out);
        let ring = &mut self.peers[to.index()];
        let recipients = ring.recipients.get_or_insert_with(Recipients::boxed);
        recipients.plain = plain;
        recipients.stored |= stored;
        for pick in picks {
            recipients.picks.push(pick);
            recipients
                .offsets
                .push(index(ring.packets.len() - packet.len()));
        }
        ring.is_awaited |= stored && is_urgent;
        ring.pushed + 1
    }

    /// Adds to `waits` the open batches of those `targets` for which `expect` holds, given the batch's entry number.
    pub(crate) fn await_collected(
        &mut self,
        targets: &ShardSet,
        mut expect: impl FnMut((ShardId, u64)) -> bool,
        waits: &mut Watermarks,
    ) {
        for to in targets.iter() {
            let ring = &mut self.peers[to.index()];
            if expect((to, ring.pushed + 1)) {
                ring.is_awaited = true;
                waits.add(to, ring.pushed + 1);
            }
        }
    }

    /// Pushes the simple publishes that were collected.
    pub(crate) fn send_packets(&mut self, out: &mut Outputs) {
        if self.batch.sender.is_some() {
            self.send_all(out);
        }
    }

    fn send_all(&mut self, out: &mut Outputs) {
        let Some(sender) = self.batch.sender.take() else {
            return;
        };
        for to in core::mem::take(&mut self.batch.targets).iter() {
            self.peers[to.index()].send_packets(to, sender, out);
        }
    }
}

impl Ring {
    fn send_packets(&mut self, to: ShardId, sender: BatchOrigin, out: &mut Outputs) {
        let bits = (core::mem::take(&mut self.first_bytes) & QOS_BITS) >> 1;
        let packets = Box::new(PublishBatch {
            publisher: sender.publisher,
            received_at: sender.now,
            is_remote: sender.is_remote,
            version: sender.version,
            qos_max: Qos::from_bits(bits).unwrap_or(Qos::ExactlyOnce),
            is_awaited: core::mem::take(&mut self.is_awaited),
            is_speculative: core::mem::take(&mut self.is_speculative),
            buffer: self.packets.take(),
            recipients: self.recipients.take(),
        });
        self.pushed += 1;
        let entry = RingMessage::Packets(packets);
        out.actions.push(Output::Push { to, entry });
    }
}
