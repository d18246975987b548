//! Fences: something is done when all others know what this shard has said, and all that they had sent is here.
//!
//! Letters keep their place among messages and what is told of interest. So once every other shard has answered one
//! that was sent now, both hold. Whoever comes while answers are awaited waits for the next round, in which all of
//! them share the letters.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{Fence, Letter};
use cluster_link::{Peer, PeerSet};
use shard_topics::Epochs;
use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::interface::{Address, Outputs, RequestId, RingReply};
use crate::key::ExportKey;

/// How long the answers of nodes are awaited that the gossip takes to be up, and that say nothing to any shard. Who still
/// sends what has waited for this node answers when that is done, and so do the other shards of this node.
const PATIENCE: Duration = Duration::from_secs(1);

/// What waits behind a fence.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AfterBarrier {
    /// The rest of a session that leaves.
    Export(ExportKey),
    /// A shard of this node, for a request.
    Known(ShardId, RequestId),
    /// Nothing: only how long it takes is wanted.
    Measured,
    /// That all has come to a client's session that may have come from an older one, too.
    Dedup(u64),
}

/// The fence that is up, and the next one.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    number: u64,
    since: Instant,
    /// When other nodes were asked first; `None`: there are none.
    begun_at: Option<Instant>,
    /// Who has not answered.
    missing: BTreeSet<Address>,
    /// Nodes that were asked, and are not given up.
    awaited: PeerSet,
    /// Nodes that have not answered the last one, or have been absent since: they may not know what this shard has said.
    pub(super) missed: PeerSet,
    current: Vec<AfterBarrier>,
    next: Vec<AfterBarrier>,
    /// Since when there is a next one.
    wanted_at: Instant,
}

impl Barriers {
    pub(crate) const fn is_idle(&self) -> bool {
        self.current.is_empty()
    }

    /// Whether somebody waits, for this one or the next.
    pub(crate) const fn is_busy(&self) -> bool {
        !self.current.is_empty() || !self.next.is_empty()
    }

    /// Waits only for those who will answer.
    fn give_up(&mut self, will_answer: impl Fn(&Address) -> bool) {
        let silent = self.missing.extract_if(.., |from| !will_answer(from));
        self.awaited = self
            .awaited
            .without(silent.filter_map(|it| it.node).collect());
    }
}

impl Engine {
    /// Does what is `behind` a fence that begins now, or with the next one.
    pub(crate) fn barrier(&mut self, behind: AfterBarrier, now: Instant, out: &mut Outputs) {
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            self.let_through(behind, PeerSet::EMPTY, now, out);
            return;
        };
        if registry.barriers.next.is_empty() {
            registry.barriers.wanted_at = now;
        }
        registry.barriers.next.push(behind);
        if registry.barriers.is_idle() {
            self.begin_barrier(now, out);
        }
    }

    /// All others that are up, and nodes that send something before the gossip has told of them: it may be what has waited
    /// for this one.
    pub(super) fn asked_by_barriers(&self, now: Instant) -> BTreeSet<Address> {
        let mut others: BTreeSet<Address> = self.others().into_iter().collect();
        let nodes = self.cluster.nodes.iter();
        for (peer, node) in nodes.filter(|(peer, _)| is_speaking(&self.info.epochs, **peer, now)) {
            let shards = (0..=u8::MAX).map(ShardId).take(node.partner.shards.into());
            let node = Some(*peer);
            others.extend(shards.map(|shard| Address { node, shard }));
        }
        others
    }

    fn begin_barrier(&mut self, now: Instant, out: &mut Outputs) {
        // What others are to know must be on its way.
        self.tell_nodes(out);
        let others = self.asked_by_barriers(now);
        let wall = self.info.clock.at(now).0;
        let has_met_all = self.has_met_all();
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        let barriers = &mut registry.barriers;
        if !has_met_all && now.since(barriers.wanted_at) < PATIENCE {
            // Who is about to be connected with may have something that waits for this node.
            self.tick_soon(now);
            return;
        }
        // Of wall time, so that no late answer to an earlier run fits.
        barriers.number = (barriers.number + 1).max(wall);
        self.cluster.fences_passed += 1;
        barriers.since = now;
        barriers.begun_at = others.iter().any(|it| it.node.is_some()).then_some(now);
        barriers.current = core::mem::take(&mut barriers.next);
        barriers.missing.clone_from(&others);
        barriers.awaited = others.iter().filter_map(|it| it.node).collect();
        let number = barriers.number;
        for to in others {
            self.send_letter(to, Letter::Fence(Fence { number }), now, out);
        }
        self.tick_soon(now);
        self.end_barrier(now, out);
    }

    /// Another shard has answered.
    pub(super) fn fenced(&mut self, from: Address, number: u64, now: Instant, out: &mut Outputs) {
        if let Some(registry) = self.cluster.registry.as_deref_mut()
            && registry.barriers.number == number
            && registry.barriers.missing.remove(&from)
        {
            self.end_barrier(now, out);
        }
    }

    /// Lets through what waits, if all others have answered.
    fn end_barrier(&mut self, now: Instant, out: &mut Outputs) {
        let known = self.known_nodes();
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        if !registry.barriers.missing.is_empty() {
            return;
        }
        let behind = core::mem::take(&mut registry.barriers.current);
        let answered = registry.barriers.awaited;
        let missed = known.without(answered);
        registry.barriers.missed = missed;
        let has_next = !registry.barriers.next.is_empty();
        if let Some(begun_at) = registry.barriers.begun_at.take() {
            self.clients.latencies.known.count(now.since(begun_at), 1);
            self.settle_relays(answered);
        }
        if has_next {
            self.begin_barrier(now, out);
        }
        for one in behind {
            self.let_through(one, missed, now, out);
        }
    }

    fn let_through(
        &mut self,
        behind: AfterBarrier,
        missed: PeerSet,
        now: Instant,
        out: &mut Outputs,
    ) {
        match behind {
            AfterBarrier::Export(key) => self.give_tail(key, missed, now, out),
            AfterBarrier::Known(shard, id) if shard == self.info.shard => {
                let request = self.rings.requests_mut().take(id);
                self.known(request, now, out);
            }
            AfterBarrier::Known(shard, id) => Self::answer(shard, RingReply::Known(id), out),
            AfterBarrier::Measured => {}
            AfterBarrier::Dedup(client) => self.forget_dedup(client),
        }
    }

    /// A node is away. Until it has answered a fence, neither need know what the other wants.
    pub(super) fn doubt_node(&mut self, peer: Peer) {
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            registry.barriers.missed.insert(peer);
        }
    }

    /// Nodes that are absent, or have not answered a fence since they were.
    pub(super) fn unaware_nodes(&self) -> PeerSet {
        let registry = self.cluster.registry.as_deref();
        let missed = registry.map_or(PeerSet::EMPTY, |registry| registry.barriers.missed);
        self.absent_nodes().union(missed)
    }

    /// Waits no longer for nodes that are down.
    pub(super) fn barrier_without_absent(&mut self, now: Instant, out: &mut Outputs) {
        let (others, known) = (self.asked_by_barriers(now), self.known_nodes());
        let Some(registry) = self.cluster.registry.as_deref_mut() else {
            return;
        };
        let barriers = &mut registry.barriers;
        barriers.missed = barriers.missed.union(known.without(registry.members.up));
        if !barriers.is_idle() {
            barriers.give_up(|one| others.contains(one));
            self.end_barrier(now, out);
        }
    }

    pub(super) fn tick_barriers(&mut self, now: Instant, out: &mut Outputs) {
        let Some(registry) = self.cluster.registry.as_deref() else {
            return;
        };
        if registry.barriers.is_idle() {
            if registry.barriers.is_busy() {
                self.begin_barrier(now, out);
            }
            return;
        }
        if now.since(registry.barriers.since) < PATIENCE {
            return;
        }
        // A node may have come back with fewer shards.
        let others = self.asked_by_barriers(now);
        let epochs = &self.info.epochs;
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            let barriers = &mut registry.barriers;
            let will_answer = |from: &Address| {
                let node = from.node;
                others.contains(from) && node.is_none_or(|peer| is_speaking(epochs, peer, now))
            };
            barriers.give_up(will_answer);
            barriers.since = now;
            let (number, missing) = (barriers.number, barriers.missing.clone());
            // The question is lost if there was no connection to the node then.
            for to in missing {
                self.send_letter(to, Letter::Fence(Fence { number }), now, out);
            }
            self.end_barrier(now, out);
        }
    }
}

/// Whether a node has sent something lately, or a shard is not done with what it has sent.
pub(super) fn is_speaking(epochs: &Epochs, peer: Peer, now: Instant) -> bool {
    now.since(epochs.heard_at(peer)) < PATIENCE
}
