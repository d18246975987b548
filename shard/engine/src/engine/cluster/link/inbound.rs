//! The receiving end of a node link: how it is opened, and which of its frames are settled, that is, routed and durable.

mod ack;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::Hello;
use shard_topics::{PendingRoute, RouteVersions};
use wire_message::{Instant, ShardId};

use self::ack::Progress;
use super::codec::DecodedPayload;
use crate::clients::Clients;
use crate::interface::PeerIncarnation;
use crate::key::InboundLinkKey;
use crate::persistence::{DurableWaiter, Watermarks};
use crate::settings::ShardInfo;

/// The links on which this shard receives.
#[derive(Debug)]
pub(crate) struct InboundLinks {
    links: BTreeMap<InboundLinkKey, InboundLink>,
    shard: ShardId,
    versions: Arc<RouteVersions>,
}

/// The receiving end of a link: its frames in order. Bounded by the link's window.
#[derive(Debug)]
pub(crate) struct InboundLink {
    pub(super) incarnation: PeerIncarnation,
    pub(super) queue: VecDeque<ReceivedFrame>,
    /// Routed frames, with the watermarks that must be durable before they are settled.
    unsettled: VecDeque<(u64, Watermarks)>,
    /// All frames up to this number are settled.
    pub(crate) settled: u64,
    pub(super) progress: Progress,
    /// The route of the first message, if it was asked for.
    pub(super) route: Option<Box<PendingRoute>>,
    /// Whether a call to `Engine::run_inbound_link` is pending.
    pub(super) is_busy: bool,
}

#[derive(Debug)]
pub(super) struct ReceivedFrame {
    /// The frame number, or 0 for a frame of an earlier incarnation, which is not acknowledged.
    pub(super) number: u64,
    pub(super) decoded: DecodedPayload,
    pub(super) waits: Watermarks,
}

impl InboundLinks {
    pub(crate) fn new(info: &ShardInfo) -> Self {
        Self {
            links: BTreeMap::new(),
            shard: info.shard,
            versions: Arc::clone(&info.versions),
        }
    }

    /// Adds a link, or resets its frame numbers for a new incarnation of its node.
    pub(super) fn open(
        &mut self,
        key: InboundLinkKey,
        incarnation: PeerIncarnation,
        hello: &Hello,
    ) {
        let link = self.links.entry(key).or_insert_with(|| InboundLink {
            incarnation,
            queue: VecDeque::new(),
            unsettled: VecDeque::new(),
            settled: 0,
            progress: Progress::new(0),
            route: None,
            is_busy: false,
        });
        link.incarnation = incarnation;

        link.settled = hello.first.saturating_sub(1);
        link.progress = Progress::new(link.settled);
        link.unsettled.clear();
        for frame in &mut link.queue {
            frame.number = 0;
        }
    }

    pub(super) fn get_mut(&mut self, key: InboundLinkKey) -> Option<&mut InboundLink> {
        self.links.get_mut(&key)
    }

    /// The frame number to acknowledge on a link.
    pub(super) fn acknowledged(&self, key: InboundLinkKey) -> u64 {
        let link = self.links.get(&key);
        link.map_or(0, |link| link.settled.min(link.progress.due))
    }

    /// Releases the delayed acknowledgements of all links.
    pub(crate) fn release_lazy_acks(&mut self) {
        let inbound_links = self.links.values_mut();
        inbound_links.for_each(|link| link.progress.release());
    }

    /// Settles the frames of a link whose watermarks are durable.
    pub(crate) fn settle_frames(&mut self, key: InboundLinkKey, clients: &mut Clients) {
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        while let Some((number, waits)) = link.unsettled.front() {
            if let Some(unmet) = clients.store.unmet(waits) {
                clients
                    .store
                    .register(unmet, DurableWaiter::InboundLink(key));
                return;
            }
            link.settled = *number;
            link.unsettled.pop_front();
        }
        self.mark_peer_drained(key.peer, clients.now);
    }

    /// Signals to the other shards that all frames from a node are settled here, if they are.
    pub(super) fn mark_peer_drained(&self, peer: Peer, now: Instant) {
        let [first, last] = [0, u8::MAX].map(|shard| InboundLinkKey {
            peer,
            shard: ShardId(shard),
        });
        let mut inbound_links = self.links.range(first..=last);
        if inbound_links.all(|(_, link)| link.queue.is_empty() && link.unsettled.is_empty()) {
            self.versions.set_heard(self.shard, peer, now);
        }
    }

    /// Records that a frame is routed. It is settled once `waits` is durable.
    pub(super) fn mark_frame_routed(
        &mut self,
        key: InboundLinkKey,
        number: u64,
        waits: Watermarks,
        clients: &mut Clients,
    ) {
        if waits.shards().any(|shard| shard == self.shard) {
            clients.store.journal_mut().request_sync();
        }
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        if number == 0 {
            return;
        }
        let is_first = link.unsettled.is_empty();
        if is_first && clients.store.unmet(&waits).is_none() {
            link.settled = number;
            return;
        }
        link.unsettled.push_back((number, waits));
        if is_first {
            self.settle_frames(key, clients);
        }
    }
}
