//! The receiving end of a link, as the engine sees it: how it begins, and which frames it is done with.

mod progress;

use std::collections::VecDeque;

use cluster_link::Peer;
use cluster_link::link::{Hello, Ticket};
use shard_topics::Pending;
use wire_message::{Instant, ShardId};

use self::progress::Progress;
use super::Partner;
use super::frames::Cargo;
use super::tickets::Tickets;
use crate::engine::Engine;
use crate::entry::Entry;
use crate::output::Outputs;
use crate::persist::{Waiter, Waits};

/// The link from a shard of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InletKey {
    /// The node.
    pub peer: Peer,
    /// Its shard.
    pub shard: ShardId,
}

/// Frames of one link, in their order. Bounded by the link's window.
#[derive(Debug)]
pub(crate) struct Inlet {
    pub(super) partner: Partner,
    pub(super) arrivals: VecDeque<Arrival>,
    /// Frames whose messages are on their way, and what must be durable before they are done with.
    unsettled: VecDeque<(u64, Waits)>,
    /// All frames up to this one are done with.
    pub(super) settled: u64,
    pub(super) progress: Progress,
    /// The route of the first message, if it was asked for.
    pub(super) route: Option<Box<Pending>>,
    /// Somebody will call [`Engine::run_inlet`].
    pub(super) is_busy: bool,
    /// Messages of QoS 2 that may come again, from any run of the node.
    pub(super) tickets: Tickets,
    /// What all frames so far have waited for.
    waits: Waits,
}

#[derive(Debug)]
pub(super) struct Arrival {
    /// Its frame; 0: one of an earlier run, of which nobody waits to hear.
    pub(super) number: u64,
    pub(super) cargo: Cargo,
    pub(super) ticket: Option<Ticket>,
    pub(super) waits: Waits,
}

impl Inlet {
    /// Whether frames of an earlier run of the node have not been looked at yet.
    pub(super) fn has_earlier_arrivals(&self) -> bool {
        self.arrivals.front().is_some_and(|first| first.number == 0)
    }
}

impl Engine {
    /// A link begins, or begins anew in another run of its node, with `hello`. Messages that have come
    /// before go on their way.
    pub fn open_inlet(&mut self, partner: Partner, hello: &Hello, out: &mut Outputs) -> InletKey {
        let key = InletKey {
            peer: partner.peer,
            shard: ShardId(hello.shard),
        };
        let origin = self.origin_of_link(hello.node, key.shard);
        let inlet = self.cluster.inlets.entry(key).or_insert_with(|| Inlet {
            partner,
            arrivals: VecDeque::new(),
            unsettled: VecDeque::new(),
            settled: 0,
            progress: Progress::new(0),
            route: None,
            is_busy: false,
            tickets: Tickets::new(origin),
            waits: Waits::NONE,
        });
        inlet.partner = partner;
        inlet.tickets.go_on_as(origin, &mut self.clients.journal);
        inlet.settled = hello.first.saturating_sub(1);
        inlet.progress = Progress::new(inlet.settled);
        inlet.unsettled.clear();
        for arrival in &mut inlet.arrivals {
            arrival.number = 0;
        }
        self.meet(partner, out);
        // The node may have been asked before it had a link to answer on.
        self.reopen_inlet(key, out);
        key
    }

    /// A link goes on, on another connection. What its node was asked meanwhile, by any shard of this one, it could not answer.
    pub fn reopen_inlet(&mut self, key: InletKey, out: &mut Outputs) {
        if let Some(inlet) = self.cluster.inlets.get_mut(&key) {
            inlet.tickets.link_was_lost();
        }
        self.compare_replicas_anew(key.peer);
        let shards = (0..=u8::MAX).map(ShardId).take(self.place.shards);
        for shard in shards.filter(|shard| *shard != self.place.shard) {
            self.links.push(shard, Entry::NodeBack(key.peer), out);
        }
    }

    /// What the node of a link is to be told: all frames up to this one are done with. Their messages are delivered, and durable where
    /// that was promised. Frames that nobody waits for count some milliseconds later.
    #[must_use]
    pub fn settled_frames(&self, key: InletKey) -> u64 {
        let inlet = self.cluster.inlets.get(&key);
        inlet.map_or(0, |inlet| inlet.settled.min(inlet.progress.due))
    }

    /// Has nodes be told of the frames that nobody waits for.
    pub(super) fn release_progress(&mut self) {
        let inlets = self.cluster.inlets.values_mut();
        inlets.for_each(|inlet| inlet.progress.release());
    }

    /// Something that a link's frames waited for is durable.
    pub(crate) fn settle_frames(&mut self, key: InletKey) {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return;
        };
        while let Some((number, waits)) = inlet.unsettled.front() {
            if let Some(unmet) = self.clients.awaiting.unmet(waits) {
                self.clients.awaiting.register(unmet, Waiter::Inlet(key));
                return;
            }
            inlet.settled = *number;
            inlet.unsettled.pop_front();
        }
        self.note_done(key.peer, self.clients.now);
    }

    /// Has the other shards know that this one is done with all that has come from a node, if it is.
    pub(super) fn note_done(&self, peer: Peer, now: Instant) {
        let [first, last] = [0, u8::MAX].map(|shard| InletKey {
            peer,
            shard: ShardId(shard),
        });
        let mut inlets = self.cluster.inlets.range(first..=last);
        if inlets.all(|(_, inlet)| inlet.arrivals.is_empty() && inlet.unsettled.is_empty()) {
            self.place.epochs.set_heard(self.place.shard, peer, now);
        }
    }

    /// What a frame waits for whose messages have come before.
    pub(super) fn waits_of_inlet(&self, key: InletKey) -> Waits {
        let inlet = self.cluster.inlets.get(&key);
        inlet.map_or(Waits::NONE, |inlet| inlet.waits.clone())
    }

    /// A frame's messages are on their way.
    pub(super) fn note_sent(&mut self, key: InletKey, number: u64, waits: Waits) {
        if waits.shards().any(|shard| shard == self.place.shard) {
            self.clients.journal.hurry();
        }
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return;
        };
        inlet.waits.join(&waits);
        if number == 0 {
            return;
        }
        let is_first = inlet.unsettled.is_empty();
        if is_first && self.clients.awaiting.unmet(&waits).is_none() {
            inlet.settled = number;
            return;
        }
        inlet.unsettled.push_back((number, waits));
        if is_first {
            self.settle_frames(key);
        }
    }
}
