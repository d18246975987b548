//! Cluster-wide flush barriers: a continuation runs once all other shards have received what this one
//! has sent, and all that they had sent has arrived here.
//!
//! RPCs keep their order among messages and interest updates. So both hold once every other shard has
//! answered an RPC that was sent now. A continuation that is added while a barrier is open waits for
//! the next one, which all such continuations share. `after_barrier.rs` runs them.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{Fence, Letter};
use cluster_link::{Peer, PeerSet};
use shard_topics::Epochs;
use store_model::UnixMillis;
use wire_message::{Instant, ShardId};

use super::members::Members;
use super::rpc::Outbox;
use crate::interface::{Address, Outputs, RequestId};
use crate::key::ExportKey;

/// How long the answers of nodes are awaited that the gossip takes to be up, and that say nothing to any shard. Who still
/// sends what has waited for this node answers when that is done, and so do the other shards of this node.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A continuation: what is done when a barrier has completed.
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

/// The open barrier, and the continuations that wait for the next one.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// Barriers that this shard has begun or answered.
    passed: u64,
    number: u64,
    since: Instant,
    /// When other nodes were asked first; `None`: there are none.
    begun_at: Option<Instant>,
    /// Who has not answered.
    missing: BTreeSet<Address>,
    /// Nodes that were asked, and are not given up.
    awaited: PeerSet,
    /// Nodes that have not answered the last one, or have been absent since: they may not know what this shard has said.
    missed: PeerSet,
    current: Vec<AfterBarrier>,
    next: Vec<AfterBarrier>,
    /// Since when there is a next one.
    wanted_at: Instant,
}

/// A barrier that all have answered, or are not awaited any more.
pub(super) struct Completed {
    pub(super) continuations: Vec<AfterBarrier>,
    /// When other nodes were asked first; `None`: there were none.
    pub(super) begun_at: Option<Instant>,
    pub(super) answered: PeerSet,
    pub(super) missed: PeerSet,
    /// Whether continuations wait for another barrier.
    pub(super) has_next: bool,
}

impl Barriers {
    /// Whether no barrier is open.
    pub(super) const fn is_idle(&self) -> bool {
        self.current.is_empty()
    }

    /// Whether a continuation waits, for this barrier or the next.
    pub(super) const fn is_busy(&self) -> bool {
        !self.current.is_empty() || !self.next.is_empty()
    }

    pub(super) const fn passed(&self) -> u64 {
        self.passed
    }

    pub(super) const fn missed(&self) -> PeerSet {
        self.missed
    }

    /// A node is unreachable. Until it has answered a barrier, neither need know the other's interest.
    pub(super) fn mark_missed(&mut self, peer: Peer) {
        self.missed.insert(peer);
    }

    /// Counts a barrier of another shard that this one answers.
    pub(super) const fn count_answered(&mut self) {
        self.passed += 1;
    }

    /// Adds a continuation to the next barrier.
    pub(super) fn enqueue(&mut self, continuation: AfterBarrier, now: Instant) {
        if self.next.is_empty() {
            self.wanted_at = now;
        }
        self.next.push(continuation);
    }

    /// Opens the next barrier; false if it is put off.
    pub(super) fn begin(
        &mut self,
        context: BarrierContext<'_>,
        wall: UnixMillis,
        outbox: &mut Outbox<'_>,
        out: &mut Outputs,
    ) -> bool {
        let now = context.now;
        if !context.members.has_met_all() && now.since(self.wanted_at) < TIMEOUT {
            // Who is about to be connected with may have something that waits for this node.
            return false;
        }
        // Of wall time, so that no late answer to an earlier run fits.
        self.number = (self.number + 1).max(wall.0);
        self.passed += 1;
        self.current = core::mem::take(&mut self.next);
        self.missing = context.participants();
        self.awaited = self.missing.iter().filter_map(|it| it.node).collect();
        self.begun_at = (!self.awaited.is_empty()).then_some(now);
        self.send(now, outbox, out);
        true
    }

    /// Records an answer; whether it was awaited.
    pub(super) fn acknowledge(&mut self, from: Address, number: u64) -> bool {
        self.number == number && self.missing.remove(&from)
    }

    /// Stops waiting for nodes that are down; whether a barrier is open.
    pub(super) fn skip_absent(&mut self, context: BarrierContext<'_>) -> bool {
        let members = context.members;
        self.missed = self.missed.union(members.known().without(members.up()));
        if !self.is_idle() {
            let participants = context.participants();
            self.give_up(|one| participants.contains(one));
        }
        !self.is_idle()
    }

    /// Gives up silent nodes and asks the rest again, if the open barrier has timed out; whether it has.
    pub(super) fn retry(
        &mut self,
        context: BarrierContext<'_>,
        outbox: &mut Outbox<'_>,
        out: &mut Outputs,
    ) -> bool {
        let BarrierContext { epochs, now, .. } = context;
        if now.since(self.since) < TIMEOUT {
            return false;
        }
        // A node may have come back with fewer shards.
        let participants = context.participants();
        self.give_up(|from| {
            let node = from.node;
            participants.contains(from) && node.is_none_or(|peer| is_speaking(epochs, peer, now))
        });
        // The request is lost if there was no connection to the node then.
        self.send(now, outbox, out);
        true
    }

    /// Closes the open barrier if no answer is missing.
    pub(super) fn complete(&mut self, members: &Members) -> Option<Completed> {
        self.missing.is_empty().then(|| {
            self.missed = members.known().without(self.awaited);
            Completed {
                continuations: core::mem::take(&mut self.current),
                begun_at: self.begun_at.take(),
                answered: self.awaited,
                missed: self.missed,
                has_next: !self.next.is_empty(),
            }
        })
    }

    fn send(&mut self, now: Instant, outbox: &mut Outbox<'_>, out: &mut Outputs) {
        self.since = now;
        let number = self.number;
        for to in &self.missing {
            outbox.send(*to, Letter::Fence(Fence { number }), out);
        }
    }

    /// Waits only for those who will answer.
    fn give_up(&mut self, will_answer: impl Fn(&Address) -> bool) {
        let silent = self.missing.extract_if(.., |from| !will_answer(from));
        let silent = silent.filter_map(|it| it.node).collect();
        self.awaited = self.awaited.without(silent);
    }
}

/// What barriers read of their shard during one call.
#[derive(Clone, Copy)]
pub(super) struct BarrierContext<'a> {
    members: &'a Members,
    epochs: &'a Epochs,
    now: Instant,
}

impl<'a> BarrierContext<'a> {
    pub(super) const fn new(members: &'a Members, epochs: &'a Epochs, now: Instant) -> Self {
        Self {
            members,
            epochs,
            now,
        }
    }

    /// All other shards that are up, and those of nodes that send something before the gossip has told of them: it may be
    /// what has waited for this one.
    pub(super) fn participants(self) -> BTreeSet<Address> {
        let nodes = self.members.linked().iter();
        let speaking = nodes.filter(|peer| is_speaking(self.epochs, *peer, self.now));
        let speaking = speaking.flat_map(|peer| self.members.shards_of(peer));
        self.members.others().into_iter().chain(speaking).collect()
    }
}

/// Whether a node has sent something lately, or a shard is not done with what it has sent.
pub(super) fn is_speaking(epochs: &Epochs, peer: Peer, now: Instant) -> bool {
    now.since(epochs.heard_at(peer)) < TIMEOUT
}
