//! Finds the nodes that send heartbeats but make no progress, or have a wrong clock.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use serde::{Deserialize, Serialize};
use wire_message::Instant;

use super::Exclusion;
use super::backoff::Backoff;
use super::store_pace::StorePace;
use crate::limits::CLOCK_SKEW_MAX_MS;
use crate::map::{Member, PartitionMap, Version};

/// The kinds of stall, each with its limit in failover timeouts. A commit may wait one timeout for a lagging follower.
const STALLS: [(Exclusion, u32); 3] = [
    (Exclusion::StoreStalled, 1),
    (Exclusion::MapStalled, 2),
    (Exclusion::CommitsStalled, 3),
];

/// How long pending work has made no progress, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Stalls {
    /// Syncs or reads of the local store.
    pub store_ms: u32,
    /// The commits of any partition that the node leads.
    pub commit_ms: u32,
}

impl Stalls {
    /// The longer stall of each kind.
    #[must_use]
    pub fn longest(self, other: Self) -> Self {
        Self {
            store_ms: self.store_ms.max(other.store_ms),
            commit_ms: self.commit_ms.max(other.commit_ms),
        }
    }
}

/// What a node measures about itself.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct Health {
    /// The longest of all its shards.
    pub stalls: Stalls,
    /// The version of the map that it follows.
    pub map_version: Option<Version>,
    /// Its Unix time.
    pub wall_ms: u64,
    /// Whether its path to any node is [flapping](super::FlapDetector).
    pub is_flapping: bool,
    /// The number of nodes to which it has recently lost a connection.
    pub lossy_paths: usize,
}

/// The recent health of all nodes.
#[derive(Debug)]
pub(super) struct HealthMonitor {
    failover_timeout: Duration,
    nodes: BTreeMap<NodeId, History>,
}

#[derive(Debug)]
struct History {
    member: Member,
    latest: Health,
    /// Its Unix time at the start of the controller's clock.
    clock_ms: u64,
    /// Since when it has had the same outdated map.
    behind_since: Option<Instant>,
    /// For each kind of stall, when it last reached half of the limit.
    slow_at: [Option<Instant>; STALLS.len()],
    pace: StorePace,
    stalled: Backoff,
    flapped: Backoff,
}

impl HealthMonitor {
    pub(super) const fn new(failover_timeout: Duration) -> Self {
        Self {
            failover_timeout,
            nodes: BTreeMap::new(),
        }
    }

    pub(super) fn record(&mut self, member: Member, health: Health, now: Instant) {
        let known = self.nodes.remove(&member.node);
        let mut history = known
            .filter(|it| it.member == member)
            .unwrap_or_else(|| History {
                member,
                latest: health,
                clock_ms: 0,
                behind_since: None,
                slow_at: [None; STALLS.len()],
                pace: StorePace::new(self.failover_timeout, now),
                stalled: Backoff::default(),
                flapped: Backoff::default(),
            });
        if history.latest.map_version != health.map_version {
            history.behind_since = None;
        }
        history.latest = health;
        let stall = Duration::from_millis(health.stalls.store_ms.into());
        history.pace.record(stall, now);
        history.clock_ms = health.wall_ms.saturating_sub(now.as_millis());
        self.nodes.insert(member.node, history);
    }

    /// The nodes to exclude among the `working` ones. `holders` are all nodes with replicas.
    pub(super) fn judge(
        &mut self,
        map: &PartitionMap,
        working: &BTreeSet<Member>,
        holders: &BTreeSet<NodeId>,
        now: Instant,
    ) -> BTreeMap<NodeId, Exclusion> {
        self.nodes.retain(|_, it| working.contains(&it.member));
        for history in self.nodes.values_mut() {
            let version = history.latest.map_version;
            // A new node gets no map before it is registered.
            let is_behind = version.map_or(map.is_live(history.member), |it| {
                it.as_epoch() < map.epoch()
            });
            history.behind_since = is_behind.then_some(history.behind_since.unwrap_or(now));
        }
        let peers = working.iter().map(|it| it.node);
        let mut peers: BTreeSet<_> = peers.filter(|it| holders.contains(it)).collect();
        for kind in 0..STALLS.len() {
            self.find_stalls(kind, map, &peers, now);
        }
        self.find_slow_stores(map, &peers, now);
        let mut excluded = BTreeMap::new();
        for (id, history) in &self.nodes {
            if holders.len() > 2 && self.has_wrong_clock(history, map, &peers) {
                excluded.insert(*id, Exclusion::WrongClock);
            }
        }
        peers.retain(|id| !excluded.contains_key(id));
        for (id, history) in &self.nodes {
            if let Some(reason) = history.stalled.ongoing(now)
                && map.can_continue_without(*id, &peers)
            {
                peers.remove(id);
                excluded.insert(*id, reason);
            }
        }
        excluded
    }

    /// Notes that a node is excluded for a broken link.
    pub(super) fn record_cut_off(&mut self, node: NodeId, now: Instant) {
        if let Some(history) = self.nodes.get_mut(&node).filter(|it| it.latest.is_flapping) {
            history
                .flapped
                .extend(Exclusion::CutOff, self.failover_timeout, now);
        }
    }

    /// The nodes that wait out a relapse of a flapping path. The first time, the detector's own delay is enough.
    pub(super) fn flapping(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        let relapsed = self.nodes.iter().filter(|(_, it)| it.flapped.is_relapse());
        relapsed.filter_map(move |(id, it)| it.flapped.ongoing(now).map(|_| *id))
    }

    /// Excludes the nodes with one kind of stall, if most `peers` are clearly faster and can take over.
    fn find_stalls(
        &mut self,
        kind: usize,
        map: &PartitionMap,
        peers: &BTreeSet<NodeId>,
        now: Instant,
    ) {
        let ((reason, timeouts), timeout) = (STALLS[kind], self.failover_timeout);
        let (limit, mut fast) = (timeout * timeouts, peers.clone());
        for (id, history) in &mut self.nodes {
            if history.stalls(now)[kind] >= limit / 2 {
                history.slow_at[kind] = Some(now);
            }
            if history.slow_at[kind].is_some_and(|at| now.since(at) < limit) {
                fast.remove(id);
            }
        }
        for (id, history) in &mut self.nodes {
            if history.stalls(now)[kind] < limit {
                continue;
            }
            if history.stalled.ongoing(now).is_some()
                || 2 * fast.len() > peers.len() && map.can_continue_without(*id, &fast)
            {
                history.stalled.extend(reason, timeout, now);
            }
        }
    }

    /// Excludes the leaders with a persistently slow store, if most `peers` are fast. Those must include an in-sync
    /// replica of each of its partitions, because an idle store looks fast too.
    fn find_slow_stores(&mut self, map: &PartitionMap, peers: &BTreeSet<NodeId>, now: Instant) {
        let mut fast = peers.clone();
        fast.retain(|id| self.nodes.get(id).is_some_and(|it| it.pace.is_fast(now)));
        for (id, history) in &mut self.nodes {
            // A node that leads nothing may be catching up, and then writes more than the others.
            if history.pace.is_slow()
                && 2 * fast.len() > peers.len()
                && map.last_appointment(*id).is_some()
                && map.can_continue_without(*id, &fast)
            {
                history
                    .stalled
                    .extend(Exclusion::StoreStalled, self.failover_timeout, now);
            }
        }
    }

    /// Whether most `peers` have another time. Live nodes break a tie, so a second failure readmits no wrong clock.
    fn has_wrong_clock(
        &self,
        node: &History,
        map: &PartitionMap,
        peers: &BTreeSet<NodeId>,
    ) -> bool {
        let votes = |agrees: bool| {
            let all = peers.iter().filter_map(|id| self.nodes.get(id));
            let side = all
                .filter(|it| (it.clock_ms.abs_diff(node.clock_ms) <= CLOCK_SKEW_MAX_MS) == agrees);
            (
                side.clone().count(),
                side.filter(|it| map.is_live(it.member)).count(),
            )
        };
        // Without a majority for any one time, the cluster would exclude all its nodes.
        let others = peers.iter().filter_map(|id| self.nodes.get(id));
        let mut clocks: Vec<_> = others.map(|it| it.clock_ms).collect();
        clocks.sort_unstable();
        let mut halves = clocks.windows(clocks.len().div_ceil(2).max(1));
        votes(false) > votes(true) && halves.any(|it| it[it.len() - 1] - it[0] <= CLOCK_SKEW_MAX_MS)
    }
}

impl History {
    /// In the order of [`STALLS`].
    fn stalls(&self, now: Instant) -> [Duration; STALLS.len()] {
        [
            Duration::from_millis(self.latest.stalls.store_ms.into()),
            self.behind_since.map_or(Duration::ZERO, |at| now.since(at)),
            Duration::from_millis(self.latest.stalls.commit_ms.into()),
        ]
    }
}
