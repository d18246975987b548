//! Clustering. To a publisher, each other node is one more shard.
//!
//! Routes address a node by a virtual shard ID above the local ones ([`node_shard`]), so a publish reaches
//! another machine as it reaches another core: one ring message for each node however many sessions
//! match there, with the same backpressure and acknowledgement. What comes from a node is delivered to
//! local sessions only: the node has sent it to all others itself.
//!
//! | Module | Subject |
//! | --- | --- |
//! | `interface` | **all that the rest of the engine calls**; start here |
//! | `members`, `liveness`, `rpc` | membership, failed nodes, RPCs between shards |
//! | `link` | frames to and from a node |
//! | `interest` | which filters each node subscribes to |
//! | `barrier` | cluster-wide flush barriers |
//! | `retained` | replication of retained messages |
//! | `shared` | shared subscriptions across nodes |
//! | `evacuation` | moving connections off a node |
//! | `replicated` | replicated sessions |
//! | `ticker` | when incremental work continues |

mod barrier;
mod evacuation;
mod interest;
mod interface;
mod link;
mod liveness;
mod members;
mod replicated;
mod retained;
mod rpc;
mod shared;
mod ticker;

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::{Peer, PeerSet};
use shard_topics::node_shard;
use wire_message::{Instant, Message, ShardId, TopicFilter};

use self::barrier::Barriers;
use self::evacuation::Evacuator;
use self::interest::InterestScans;
use self::link::{InboundLinks, Receipts};
use self::liveness::Liveness;
use self::members::Members;
use self::replicated::Replicated;
use self::retained::{Replicas, Replicator};
use self::rpc::RpcSender;
use self::ticker::{TICK, Ticker};
use super::Engine;
use crate::clients::TimerId;
use crate::interface::{NotRetained, Outputs, Retaining};
use crate::settings::ShardInfo;

pub(crate) use self::interface::{RetainedEvent, SessionEvent, ShardEvent, TransportEvent};
pub use self::link::{Origin, OutboundLink, Placed};
pub use self::members::{MemberInfo, MemberSet};
#[cfg(any(test, feature = "fuzzing"))]
pub use self::replicated::fuzz;

/// The cluster state of a shard.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Members,
    liveness: Liveness,
    /// Remote shards that were asked for their interest, and have not answered.
    interest_requests: BTreeSet<(Peer, ShardId)>,
    scans: InterestScans,
    barriers: Barriers,
    ticker: Ticker,
    inbound_links: InboundLinks,
    receipts: Receipts,
    /// Present while this node is being evacuated.
    evacuation: Option<Box<Evacuator>>,
    /// Nodes that this shard cannot reach. They exert no backpressure.
    away: PeerSet,
    /// `None` on a standalone broker.
    replicas: Option<Box<Replicas>>,
    /// `None` on a standalone broker.
    replicated: Option<Box<Replicated>>,
}

impl Cluster {
    pub(crate) fn new(info: &ShardInfo) -> Self {
        Self {
            members: Members::new(info),
            liveness: Liveness::default(),
            interest_requests: BTreeSet::new(),
            scans: InterestScans::default(),
            barriers: Barriers::default(),
            ticker: Ticker::new(),
            inbound_links: InboundLinks::new(info),
            receipts: Receipts::default(),
            evacuation: None,
            away: PeerSet::EMPTY,
            replicas: Replicas::new(info),
            replicated: None,
        }
    }
}

impl Engine {
    /// The virtual shard ID that addresses a node.
    #[must_use]
    pub fn node_shard(&self, peer: Peer) -> ShardId {
        node_shard(peer, self.info.shards)
    }

    /// Sets up the ring and durability tracking for a node that may join.
    pub fn expect_node(&mut self, peer: Peer) {
        let node = self.node_shard(peer);
        self.rings.add_node(node);
        self.clients.store.waiters_mut().add_node(node);
    }

    /// Holds back clients until [`Self::set_members`] is called, because their publishes would not
    /// reach the other nodes.
    pub fn await_members(&mut self) {
        self.cluster.members.begin_joining();
    }

    /// Applies a membership change. The first call joins this shard to the cluster.
    pub fn set_members(&mut self, members: Arc<MemberSet>, now: Instant, out: &mut Outputs) {
        if !self.cluster.members.up().without(members.up).is_empty() {
            // The failed node's last retained writes may have reached only some peers.
            for peer in members.up.iter() {
                self.compare_replicas(Some(peer));
            }
        }
        if !self.cluster.members.is_joined() {
            self.clients.timers.schedule(now + TICK, TimerId::Cluster);
        }
        self.cluster.members.update(members, now);
        self.note_absent_nodes(now);
        self.update_liveness(now, out);
    }

    /// Records the convergence time once the interest of all live nodes has arrived.
    fn record_convergence(&mut self, now: Instant) {
        let members = &self.cluster.members;
        let mut interest_requests = self.cluster.interest_requests.iter();
        if !members.is_settled()
            && !interest_requests.any(|(peer, _)| members.up().contains(*peer))
            && members.is_fully_linked()
            && let Some(since) = self.cluster.members.settle()
        {
            self.clients
                .latencies
                .interest_sync
                .count(now.since(since), 1);
        }
    }

    /// Advances incremental work and retries unanswered requests. [`Self::has_tick_work`] must know all such work.
    fn tick_cluster(&mut self, now: Instant, out: &mut Outputs) {
        self.cluster.inbound_links.release_lazy_acks();
        self.tick_replication(now, out);
        self.replicate(now, |it| it.tick(out));
        self.tick_barriers(now, out);
        self.tick_evacuation(now, out);
        let is_warming_up = self.cluster.is_warming_up(now);
        if !is_warming_up && self.cluster.members.resume() {
            self.unblock_internal();
        }
        self.record_convergence(now);
        self.cluster.ticker.record_tick(now);
    }

    /// Whether the next tick has work even without further input. Otherwise an idle shard ticks only for retries.
    fn has_tick_work(&self, now: Instant) -> bool {
        let cluster = &self.cluster;
        cluster
            .replicated
            .as_deref()
            .is_some_and(Replicated::has_tick_work)
            || cluster
                .replicas
                .as_deref()
                .is_some_and(Replicas::has_tick_work)
            || !cluster.barriers.is_idle()
            || cluster.barriers.has_next()
            || cluster.evacuation.is_some()
            || self.cluster.is_warming_up(now)
    }

    fn arm_tick(&mut self, now: Instant) {
        let has_work = self.has_tick_work(now);
        if let Some(at) = self.cluster.ticker.end_turn(has_work, now) {
            self.clients.timers.schedule(at, TimerId::Cluster);
        }
    }

    /// Sets how far the system clock is ahead of the one from [`Self::set_clock`], for the timestamps of retained messages.
    pub fn set_clock_error(&mut self, error_ms: i64) {
        if let Some(replicas) = &mut self.cluster.replicas {
            replicas.set_clock_error(error_ms);
        }
    }

    /// Tells the retained messages which nodes miss their removals. The map also knows those from before a restart.
    fn note_absent_nodes(&mut self, now: Instant) {
        if let Some(replicas) = &mut self.cluster.replicas {
            let failed = self
                .cluster
                .replicated
                .iter()
                .flat_map(|it| it.failed_nodes());
            let absent: BTreeSet<_> = self.cluster.members.absent().chain(failed).collect();
            replicas.set_absent(&absent, self.info.clock.at(now), now);
        }
    }

    /// Runs one step of retained message replication. Without a cluster it returns the default.
    fn replicate<T: Default>(
        &mut self,
        now: Instant,
        step: impl FnOnce(&mut Replicator<'_>) -> T,
    ) -> T {
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return T::default();
        };
        step(&mut Replicator {
            replicas,
            members: &self.cluster.members,
            away: self.cluster.away,
            sender: RpcSender::new(&self.cluster.members, &mut self.rings),
            retained: self.retained.messages_mut(),
            settings: &self.clients.settings.retained,
            journal: self.clients.store.journal_mut(),
            counters: &mut self.clients.counters,
            clock: self.info.clock,
            now,
        })
    }

    /// A client may have reconnected to another node while this one was down. Its old will must not
    /// replace what it has retained since.
    fn check_recovered_will(
        &mut self,
        will: &Message,
        retaining: Retaining,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), NotRetained> {
        let Some(restored_until) = self
            .cluster
            .replicas
            .as_deref()
            .map(Replicas::restored_until)
        else {
            return Ok(());
        };
        if let Ok(filter) = TopicFilter::try_from(will.topic().as_str())
            && !self.has_retained_for(&filter, now, out)
        {
            return Err(NotRetained::Fetching);
        }
        let is_later = |last: &Message| {
            if retaining == Retaining::RetainedWill {
                last.payload() != will.payload()
            } else {
                last.received_at() > restored_until
            }
        };
        match self.retained.messages().get(will.topic(), now) {
            Some(last) if last.publisher() == will.publisher() && is_later(last) => {
                Err(NotRetained::Superseded)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Restarts anti-entropy with a node that has reconnected or restarted, since requests may be lost.
    fn restart_replica_repair(&mut self, with: Peer) {
        self.replicate(self.clients.now, |it| it.cancel_repair(with));
        self.compare_replicas(Some(with));
    }

    /// Schedules anti-entropy with one node, or with all.
    fn compare_replicas(&mut self, with: Option<Peer>) {
        self.replicate(self.clients.now, |it| it.schedule_repair(with));
    }
}
