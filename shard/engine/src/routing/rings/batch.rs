//! Collecting one client's consecutive simple publishes into one ring entry per shard.

use wire_message::{Qos, ShardId, ShardSet};

use super::{Ring, Rings};
use crate::access::DecisionReason;
use crate::interface::{BatchOrigin, Output, Outputs, PublishBatch, QOS_BITS, RingMessage};
use crate::limits::PACKETS_BYTES_MAX;

/// The batch of one client's consecutive publishes that is being collected.
#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    /// The origin of the open batch.
    sender: Option<BatchOrigin>,
    /// The shards with an open batch.
    targets: ShardSet,
    /// The only destination of `topic`, if known.
    to: Option<ShardId>,
    /// The first byte that all packets of the run share.
    first: u8,
    topic: Vec<u8>,
    /// Why the publishes of the run are authorized.
    basis: DecisionReason,
}

impl Rings {
    /// Adds a simple publish to the batch of each shard, and returns the number of shards.
    /// [`Self::has_room`] must hold for each. Call [`Self::send_packets`] before any other push.
    #[inline]
    pub(crate) fn collect(
        &mut self,
        shards: impl Iterator<Item = ShardId>,
        sender: BatchOrigin,
        packet: &[u8],
        out: &mut Outputs,
    ) -> u64 {
        self.run.sender = Some(sender);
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
                self.run.targets.insert(to);
            }
            let ring = &mut self.peers[to.index()];
            ring.packets.push(packet);
            ring.first_bytes |= packet.first().copied().unwrap_or(0);
        }
        count
    }

    /// Like [`Self::collect`] for all `shards` except `here`. With a single destination, starts a
    /// run: following packets on that topic reuse the route and the ACL decision.
    #[inline(never)]
    pub(crate) fn collect_all(
        &mut self,
        (shards, here): (&ShardSet, ShardId),
        sender: BatchOrigin,
        packet: &[u8],
        run: Option<(&[u8], DecisionReason)>,
        out: &mut Outputs,
    ) -> u64 {
        let others = shards.iter().filter(|to| *to != here);
        let count = self.collect(others, sender, packet, out);
        if let Some((topic, basis)) = run
            && let Some(to) = shards.only()
        {
            self.begin_run(to, packet, topic, basis);
        }
        count
    }

    /// Starts a run: packets on `topic` go only to `to` until [`Self::send_packets`].
    fn begin_run(&mut self, to: ShardId, packet: &[u8], topic: &[u8], basis: DecisionReason) {
        let Some(first) = packet.first() else { return };
        (self.run.to, self.run.first, self.run.basis) = (Some(to), *first, basis);
        self.run.topic.clear();
        self.run.topic.extend_from_slice(topic);
    }

    /// Whether there is a run that the next packet may belong to.
    #[inline]
    pub(crate) const fn has_run(&self) -> bool {
        self.run.to.is_some()
    }

    /// The origin and destination of the run, if the first byte of `input` matches it.
    pub(crate) fn run(&self, input: &[u8]) -> Option<(BatchOrigin, ShardId)> {
        let to = self.run.to?;
        let sender = self
            .run
            .sender
            .filter(|_| input.first() == Some(&self.run.first))?;
        Some((sender, to))
    }

    /// Why the publishes of the run are authorized.
    #[inline]
    pub(crate) const fn basis(&self) -> DecisionReason {
        self.run.basis
    }

    /// The bytes left in the run's entry, or 0 if `topic` is not the run's topic.
    #[inline]
    pub(crate) fn room_in_run(&self, to: ShardId, topic: &[u8]) -> usize {
        let packets = &self.peers[to.index()].packets;
        if packets.is_empty() || self.run.topic != topic {
            return 0;
        }
        PACKETS_BYTES_MAX.saturating_sub(packets.len())
    }

    /// Appends packets to the run, which must have [room](Self::room_in_run) for them.
    #[inline]
    pub(crate) fn prolong(&mut self, to: ShardId, packets: &[u8]) {
        let ring = &mut self.peers[to.index()];
        ring.packets.push(packets);
        // The run may have begun in an earlier entry.
        ring.first_bytes |= self.run.first;
    }

    /// Marks the open batches of these shards as possibly having no subscriber.
    pub(crate) fn mark_guess(&mut self, shards: &ShardSet) {
        for to in shards.iter() {
            self.peers[to.index()].has_guess = true;
        }
    }

    /// Marks the open batch for a shard or node as awaited. Returns its entry's sequence number.
    pub(crate) fn await_collected(&mut self, to: ShardId) -> u64 {
        let ring = &mut self.peers[to.index()];
        ring.is_awaited = true;
        ring.pushed + 1
    }

    /// Pushes the simple publishes that were collected.
    #[inline]
    pub(crate) fn send_packets(&mut self, out: &mut Outputs) {
        if self.run.sender.is_some() {
            self.send_all(out);
        }
    }

    #[inline(never)]
    fn send_all(&mut self, out: &mut Outputs) {
        let Some(sender) = self.run.sender.take() else {
            return;
        };
        self.run.to = None;
        for to in core::mem::take(&mut self.run.targets).iter() {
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
            has_guess: core::mem::take(&mut self.has_guess),
            buffer: self.packets.take(),
        });
        self.pushed += 1;
        let entry = RingMessage::Packets(packets);
        out.actions.push(Output::Push { to, entry });
    }
}
