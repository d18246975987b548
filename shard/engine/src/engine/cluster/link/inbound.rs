//! The receiving end of a node link: how it is opened, and which of its frames are settled.

mod ack;

use std::collections::VecDeque;

use cluster_link::Peer;
use cluster_link::link::Hello;
use shard_topics::Pending;
use wire_message::{Instant, ShardId};

use self::ack::Progress;
use super::codec::DecodedPayload;
use crate::engine::Engine;
use crate::interface::{Outputs, PeerIncarnation, RingMessage};
use crate::key::InboundLinkKey;
use crate::persistence::{DurableWaiter, Watermarks};

/// The receiving end of a link: its frames in order. Bounded by the link's window.
#[derive(Debug)]
pub(crate) struct InboundLink {
    pub(super) partner: PeerIncarnation,
    pub(super) arrivals: VecDeque<ReceivedFrame>,
    /// Routed frames, with the watermarks that must be durable before they are settled.
    unsettled: VecDeque<(u64, Watermarks)>,
    /// All frames up to this number are settled.
    pub(crate) settled: u64,
    pub(super) progress: Progress,
    /// The route of the first message, if it was asked for.
    pub(super) route: Option<Box<Pending>>,
    /// Whether a call to [`Engine::run_inbound_link`] is pending.
    pub(super) is_busy: bool,
}

#[derive(Debug)]
pub(super) struct ReceivedFrame {
    /// The frame number, or 0 for a frame of an earlier incarnation, which is not acknowledged.
    pub(super) number: u64,
    pub(super) decoded: DecodedPayload,
    pub(super) waits: Watermarks,
}

impl Engine {
    /// Opens a link, or resets it for a new incarnation of its node. Frames that are already queued
    /// are still delivered.
    pub fn open_inbound_link(
        &mut self,
        partner: PeerIncarnation,
        hello: &Hello,
        out: &mut Outputs,
    ) -> InboundLinkKey {
        let key = InboundLinkKey {
            peer: partner.peer,
            shard: ShardId(hello.shard),
        };
        let inbound_link = self
            .cluster
            .inbound_links
            .entry(key)
            .or_insert_with(|| InboundLink {
                partner,
                arrivals: VecDeque::new(),
                unsettled: VecDeque::new(),
                settled: 0,
                progress: Progress::new(0),
                route: None,
                is_busy: false,
            });
        inbound_link.partner = partner;

        inbound_link.settled = hello.first.saturating_sub(1);
        inbound_link.progress = Progress::new(inbound_link.settled);
        inbound_link.unsettled.clear();
        for arrival in &mut inbound_link.arrivals {
            arrival.number = 0;
        }
        self.register_node(partner, out);
        // The node may have been asked before it had a link to answer on.
        self.reopen_inbound_link(key, out);
        key
    }

    /// Continues a link on a new connection. Notifies all local shards, because the node could not
    /// answer their requests in the meantime.
    pub fn reopen_inbound_link(&mut self, key: InboundLinkKey, out: &mut Outputs) {
        self.restart_replica_repair(key.peer);
        let shards = (0..=u8::MAX).map(ShardId).take(self.info.shards);
        for shard in shards.filter(|shard| *shard != self.info.shard) {
            self.rings.push(shard, RingMessage::NodeBack(key.peer), out);
        }
    }

    /// The frame number to acknowledge: all messages up to it are delivered, and durable if
    /// required. Frames with a lazy acknowledgement are included a few milliseconds later.
    #[must_use]
    pub fn settled_frames(&self, key: InboundLinkKey) -> u64 {
        let inbound_link = self.cluster.inbound_links.get(&key);
        inbound_link.map_or(0, |inbound_link| {
            inbound_link.settled.min(inbound_link.progress.due)
        })
    }

    /// Releases the delayed acknowledgements of all links.
    pub(crate) fn release_lazy_acks(&mut self) {
        let inbound_links = self.cluster.inbound_links.values_mut();
        inbound_links.for_each(|inbound_link| inbound_link.progress.release());
    }

    /// Settles the frames of a link whose watermarks are durable.
    pub(crate) fn settle_frames(&mut self, key: InboundLinkKey) {
        let Some(inbound_link) = self.cluster.inbound_links.get_mut(&key) else {
            return;
        };
        while let Some((number, waits)) = inbound_link.unsettled.front() {
            if let Some(unmet) = self.clients.store.unmet(waits) {
                self.clients
                    .store
                    .register(unmet, DurableWaiter::InboundLink(key));
                return;
            }
            inbound_link.settled = *number;
            inbound_link.unsettled.pop_front();
        }
        self.mark_peer_drained(key.peer, self.clients.now);
    }

    /// Signals to the other shards that all frames from a node are settled here, if they are.
    pub(super) fn mark_peer_drained(&self, peer: Peer, now: Instant) {
        let [first, last] = [0, u8::MAX].map(|shard| InboundLinkKey {
            peer,
            shard: ShardId(shard),
        });
        let mut inbound_links = self.cluster.inbound_links.range(first..=last);
        if inbound_links.all(|(_, inbound_link)| {
            inbound_link.arrivals.is_empty() && inbound_link.unsettled.is_empty()
        }) {
            self.info.epochs.set_heard(self.info.shard, peer, now);
        }
    }

    /// Records that a frame is routed. It is settled once `waits` is durable.
    pub(super) fn mark_frame_routed(
        &mut self,
        key: InboundLinkKey,
        number: u64,
        waits: Watermarks,
    ) {
        if waits.shards().any(|shard| shard == self.info.shard) {
            self.clients.store.journal_mut().request_sync();
        }
        let Some(inbound_link) = self.cluster.inbound_links.get_mut(&key) else {
            return;
        };
        if number == 0 {
            return;
        }
        let is_first = inbound_link.unsettled.is_empty();
        if is_first && self.clients.store.unmet(&waits).is_none() {
            inbound_link.settled = number;
            return;
        }
        inbound_link.unsettled.push_back((number, waits));
        if is_first {
            self.settle_frames(key);
        }
    }
}
