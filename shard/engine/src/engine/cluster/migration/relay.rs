//! Relaying for migrated sessions until routes converge: a node that does not know of a migration goes on sending
//! the session's messages here, or has them in its spool.
//!
//! This node then has a *relay obligation* for that node. It keeps the session's filters, and forwards what comes from there
//! to the *relay targets*: the sessions that left while the obligation lasted. Each knows by its residency whether it is one
//! (`relay/deliver.rs`).
//!
//! The answer to a barrier names the nodes that may not know the responder's interest. An obligation ends when its node has
//! answered a barrier at which nobody named it, so that it knows; and one more, so that all has come which it sent before.

mod deliver;
mod forward;
mod records;

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::link::{Letter, Part, Unaware};
use cluster_link::{NodeId, Peer, PeerSet};
use shard_topics::SubscriptionId;
use store_model::{Number, Stay, Stays};
use wire_message::Instant;

use super::metadata::MigrationMetadata;
use crate::engine::Engine;
use crate::engine::cluster::barrier::{AfterBarrier, is_peer_active};
use crate::interface::{Address, Interested, Outputs};
use crate::key::SessionKey;
use crate::limits::{FILTERS_LEFT_MAX, FILTERS_WITHDRAWN_MAX};

pub(crate) use self::records::RecoveredObligation;

/// How often a node that is back is asked.
const AGAIN: Duration = Duration::from_millis(200);

/// For how long it counts that nodes were named as unaware: the question for the rest of a session follows at once.
const NAMED: Duration = Duration::from_secs(1);

/// The nodes whose messages a shard relays to sessions that have left it.
#[derive(Debug, Default)]
pub(crate) struct RelayObligations {
    nodes: BTreeMap<Peer, RelayObligation>,
    /// What these sessions wanted.
    filters: Vec<Interested>,
    /// Nodes that do not know what those want who fetch sessions, and when that was said last of each.
    named: BTreeMap<Peer, Instant>,
    asked_at: Instant,
}

#[derive(Debug)]
struct RelayObligation {
    /// When the first session left and the last one, in milliseconds since 1970.
    left: (u64, u64),
    /// Where that is written down.
    record: Number,
    doubt: RelayProgress,
}

/// Whether a node may still send something for the sessions that have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RelayProgress {
    /// It did not know during the barrier that is up.
    Fresh,
    /// It did not know before.
    Old,
    /// It knows, but something may be on its way.
    Over,
}

impl RelayObligations {
    /// Whether there is something to do, while these nodes are `up` and those have `missed` the last barrier.
    pub(crate) fn is_busy(&self, up: PeerSet, missed: PeerSet) -> bool {
        self.nodes.is_empty() && !self.filters.is_empty()
            || self.doubted(missed).iter().any(|peer| up.contains(peer))
    }

    /// To how many nodes there are any.
    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Nodes that are asked when they are back.
    fn doubted(&self, missed: PeerSet) -> PeerSet {
        missed.union(self.nodes.keys().copied().collect())
    }
}

impl Engine {
    /// Before the rest of a session is asked for, says who may still send its messages to where it was.
    pub(super) fn begin_part(&mut self, to: Address, part: Part, now: Instant, out: &mut Outputs) {
        if matches!(part, Part::Tail { after: None, .. }) {
            self.send_unaware(to, now, out);
        }
    }

    /// Says which nodes may not know what the sessions of this shard want, if there are any.
    pub(crate) fn send_unaware(&mut self, to: Address, now: Instant, out: &mut Outputs) {
        let unaware = self.unaware_nodes().iter();
        let nodes = unaware.filter_map(|peer| self.cluster.members.node(peer));
        let nodes: Vec<[u8; 16]> = nodes.map(|node| node.0).collect();
        if !nodes.is_empty() {
            self.send_rpc(to, Letter::Unaware(Unaware { nodes }), now, out);
        }
    }

    /// The other end of [`Self::send_unaware`].
    pub(crate) fn handle_unaware(&mut self, unaware: &Unaware, now: Instant) {
        let nodes = unaware.nodes.iter().map(|node| NodeId(*node));
        for peer in nodes.filter_map(|node| self.cluster.members.peer(node)) {
            self.cluster.migrations.relays.named.insert(peer, now);
            if let Some(relay) = self.cluster.migrations.relays.nodes.get_mut(&peer) {
                relay.doubt = RelayProgress::Fresh;
            }
        }
    }

    /// The rest of a session is asked for. Relay obligations begin before the barrier: what other shards take after they have answered it, they
    /// pass on. Whether anybody is owed.
    pub(super) fn owe_absent(&mut self, now: Instant) -> bool {
        let named = self.cluster.migrations.relays.named.iter();
        let named = named.filter(|(_, at)| now.since(**at) < NAMED);
        let named: PeerSet = named.map(|(peer, _)| *peer).collect();
        self.owe(named.union(self.absent_nodes()), now)
    }

    /// A session has left `at` a time, and these nodes do not know. Whether there are any.
    pub(super) fn owe(&mut self, unaware: PeerSet, at: Instant) -> bool {
        let (wall, known) = (self.info.clock.at(at).0, self.cluster.members.known());
        let mut is_owed = false;
        for peer in unaware.iter().filter(|peer| known.contains(*peer)) {
            self.add_relay(peer, (wall, wall));
            is_owed = true;
        }
        is_owed
    }

    /// Sessions have left within some time, and a node does not know.
    fn add_relay(&mut self, peer: Peer, (from, until): (u64, u64)) {
        let Some(node) = self.cluster.members.node(peer) else {
            return;
        };
        let relays = &mut self.cluster.migrations.relays;
        let before = relays.nodes.get(&peer).map(|relay| relay.left);
        let relay = relays.nodes.entry(peer).or_insert_with(|| RelayObligation {
            left: (from, until),
            record: self.clients.store.journal_mut().take_number(),
            doubt: RelayProgress::Fresh,
        });
        relay.left = (relay.left.0.min(from), relay.left.1.max(until));
        relay.doubt = RelayProgress::Fresh;
        if before != Some(relay.left) {
            let (shard, epochs) = (self.info.shard, &self.info.epochs);
            epochs.set_left(shard, peer, Some(relay.left));
            self.clients.write_relay(relay.record, node, relay.left);
        }
    }

    /// What goes with the rest of a session that was asked for `at` a time, if messages may follow it: the stays for which they
    /// may, and the one here last.
    pub(super) fn relay_metadata(
        &self,
        key: SessionKey,
        at: Instant,
        is_owed: bool,
    ) -> Option<MigrationMetadata> {
        let here = Stay {
            node: self.clients.cluster.residencies().own,
            until: self.info.clock.at(at),
            is_whole: !is_owed,
            ..Stay::default()
        };
        if here.is_whole && !self.clients.cluster.dedup().is_leaver(key) {
            return None;
        }
        let former = self.clients.cluster.residencies().former(key).iter();
        let former = former.filter(|stay| !stay.is_whole).cloned();
        Some(MigrationMetadata::Owed(Stays {
            former: former.chain([here]).collect(),
            ..Stays::default()
        }))
    }

    /// A session lives on another node. As long as there are relay obligations, this one goes on wanting what that did.
    pub(super) fn keep_filters(&mut self, key: SessionKey, out: &mut Outputs) {
        let relays = Some(&self.cluster.migrations.relays).filter(|it| it.count() > 0);
        let room = relays.map_or(0, |it| FILTERS_LEFT_MAX.saturating_sub(it.filters.len()));
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let (mark, ids) = (session.mark, session.subscriptions.as_slice().iter());
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        let plain: Vec<_> = ids.filter(|id| id.group().is_none()).take(room).collect();
        for id in plain {
            let filter = self.take_subscription(key, id, mark, out);
            self.forget_subscription(key, id);
            self.cluster.migrations.relays.filters.extend(filter);
        }
    }

    /// A barrier is over, which these nodes have `answered`.
    pub(crate) fn settle_relays(&mut self, answered: PeerSet) {
        let mut settled = PeerSet::EMPTY;
        for (peer, relay) in &mut self.cluster.migrations.relays.nodes {
            match relay.doubt {
                _ if !answered.contains(*peer) => relay.doubt = RelayProgress::Old,
                RelayProgress::Fresh => relay.doubt = RelayProgress::Old,
                RelayProgress::Old => relay.doubt = RelayProgress::Over,
                RelayProgress::Over => settled.insert(*peer),
            }
        }
        settled.iter().for_each(|peer| self.end_relay(peer));
    }

    /// Nothing is passed on any more that comes from a node.
    pub(crate) fn end_relay(&mut self, peer: Peer) {
        if let Some(relay) = self.cluster.migrations.relays.nodes.remove(&peer) {
            self.info.epochs.set_left(self.info.shard, peer, None);
            self.clients.remove_relay(relay.record);
            self.tick_soon(self.clients.now);
        }
    }

    /// Asks nodes that are back; when there are no relay obligations, withdraws the next filters.
    pub(crate) fn tick_relays(&mut self, now: Instant, out: &mut Outputs) {
        let absent = self.absent_nodes();
        let (relays, barriers) = (&mut self.cluster.migrations.relays, &self.cluster.barriers);
        let mut over = Vec::new();
        if relays.nodes.is_empty() {
            let kept = relays.filters.len().saturating_sub(FILTERS_WITHDRAWN_MAX);
            over = relays.filters.split_off(kept);
            if kept == 0 {
                relays.filters = Vec::new();
            }
        }
        // A barrier that waits for a silent node keeps those of clients waiting.
        let mut back = relays.doubted(barriers.missed()).without(absent).iter();
        let is_back = back.any(|peer| is_peer_active(&self.info.epochs, peer, now));
        if is_back && barriers.is_idle() && now.since(relays.asked_at) >= AGAIN {
            relays.asked_at = now;
            self.barrier(AfterBarrier::Measured, now, out);
        }
        for filter in over {
            self.withdraw(&filter, out);
        }
    }
}
