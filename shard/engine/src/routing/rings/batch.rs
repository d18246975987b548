//! Collecting one client's consecutive simple publishes into one ring entry per shard.

use wire_message::{Qos, ShardId, ShardSet};

use super::{Ring, Rings};
use crate::access::DecisionReason;
use crate::interface::{BatchOrigin, Output, Outputs, PublishBatch, QOS_BITS, RingMessage};
use crate::limits::PACKETS_BYTES_MAX;

/// The batch of one client's consecutive publishes that is being collected.
#[derive(Debug, Default)]
pub(super) struct OpenBatch {
    /// Whose packets are being collected.
    sender: Option<BatchOrigin>,
    /// The shards that something is collected for.
    targets: ShardSet,
    /// Where those on this topic go, and nowhere else; `None`: that is not known.
    to: Option<ShardId>,
    /// The first byte of each.
    first: u8,
    topic: Vec<u8>,
    /// On what the client's right to each rests.
    basis: DecisionReason,
}

impl Rings {
    /// Puts a simple publish with others that go to the same shards, to each of which
    /// [`Self::has_room`] has promised a slot; their number. [`Self::send_packets`] must follow before
    /// anything else is pushed.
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
            let link = &mut self.peers[to.index()];
            let bytes = link.packets.len() + packet.len();
            if bytes > PACKETS_BYTES_MAX && !link.packets.is_empty() {
                link.send_packets(to, sender, out);
            }
            if link.packets.is_empty() {
                self.take_slot(to);
                self.run.targets.insert(to);
            }
            let link = &mut self.peers[to.index()];
            link.packets.push(packet);
            link.firsts |= packet.first().copied().unwrap_or(0);
        }
        count
    }

    /// The same for all of `shards` but `here`. If there is one, what follows on the topic of the `run` goes there too, with
    /// a right that rests on the same.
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

    /// What was just collected went to `to` only, and so does what follows on the same topic until [`Self::send_packets`].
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

    /// Who publishes what begins so, and where it goes, if there is a run that it may belong to.
    pub(crate) fn run(&self, input: &[u8]) -> Option<(BatchOrigin, ShardId)> {
        let to = self.run.to?;
        let sender = self
            .run
            .sender
            .filter(|_| input.first() == Some(&self.run.first))?;
        Some((sender, to))
    }

    /// On what the client's right to each of the run rests.
    #[inline]
    pub(crate) const fn basis(&self) -> DecisionReason {
        self.run.basis
    }

    /// How many bytes of packets on the topic belong to the run and go in the same entry.
    #[inline]
    pub(crate) fn room_in_run(&self, to: ShardId, topic: &[u8]) -> usize {
        let packets = &self.peers[to.index()].packets;
        if packets.is_empty() || self.run.topic != topic {
            return 0;
        }
        PACKETS_BYTES_MAX.saturating_sub(packets.len())
    }

    /// Puts packets to the others of the run, in which there is [room](Self::room_in_run) for them.
    #[inline]
    pub(crate) fn prolong(&mut self, to: ShardId, packets: &[u8]) {
        let link = &mut self.peers[to.index()];
        link.packets.push(packets);
        // The entry may be another than that of the first.
        link.firsts |= self.run.first;
    }

    /// What was just collected for these shards may have no subscriber.
    pub(crate) fn mark_guess(&mut self, shards: &ShardSet) {
        for to in shards.iter() {
            self.peers[to.index()].has_guess = true;
        }
    }

    /// Somebody waits for the publishes that were collected for a shard or node; the number of the entry in which they go.
    pub(crate) fn await_collected(&mut self, to: ShardId) -> u64 {
        let link = &mut self.peers[to.index()];
        link.is_awaited = true;
        link.pushed + 1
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
        let bits = (core::mem::take(&mut self.firsts) & QOS_BITS) >> 1;
        let packets = Box::new(PublishBatch {
            publisher: sender.publisher,
            received_at: sender.now,
            is_far: sender.is_far,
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
