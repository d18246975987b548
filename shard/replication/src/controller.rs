//! The failure detector that runs on the leader of the consensus group.

mod backoff;
mod flapping;
mod health;
mod store_pace;
mod suspension;

use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use wire_message::Instant;

use self::health::HealthMonitor;
use self::suspension::SuspensionTimer;
use crate::map::{Command, PartitionMap, Registration, encoding};

pub use self::flapping::FlapDetector;
pub use self::health::{Health, Stalls};

/// What every node sends the controller, several times per failover timeout.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Heartbeat {
    /// The sender.
    pub registration: Registration,
    /// Its store takes no more writes.
    pub store_failed: bool,
    /// The nodes that it has not reached for the failover timeout.
    #[serde(with = "encoding::node_ids")]
    pub unreachable: BTreeSet<NodeId>,
    /// It is shutting down or leaving the cluster.
    pub stopping: bool,
    /// The rate, in moves per second, at which the balancer may move leaders and replicas off this
    /// node without waiting for its periodic round. Zero disables that.
    pub release_rate: u16,
    /// What it measures about itself.
    pub health: Health,
}

/// Why the controller keeps a running node out of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Exclusion {
    /// Its store takes no writes.
    StoreFailed,
    /// Its store does not complete its syncs or reads, or is persistently slow.
    StoreStalled,
    /// It does not apply new versions of the map.
    MapStalled,
    /// A partition that it leads does not commit.
    CommitsStalled,
    /// Its clock differs from those of most nodes.
    WrongClock,
    /// It cannot reach a live node.
    CutOff,
}

impl Heartbeat {
    const fn node(&self) -> NodeId {
        self.registration.member.node
    }

    fn is_cut_off_from(&self, other: &Self) -> bool {
        self.unreachable.contains(&other.node()) || other.unreachable.contains(&self.node())
    }
}

/// Turns heartbeats into commands. A wrong decision costs availability, never data.
#[derive(Debug)]
pub struct Controller {
    failover_timeout: Duration,
    started: Instant,
    /// The latest of each node, for one failover timeout.
    heartbeats: BTreeMap<NodeId, (Instant, Heartbeat)>,
    monitor: HealthMonitor,
    suspension: SuspensionTimer,
    exclusions: BTreeMap<NodeId, Exclusion>,
    /// The round since which the live nodes report a broken link among them.
    broken_at: Option<Instant>,
}

impl Controller {
    /// Starts a controller, which gives every node one timeout to report.
    #[must_use]
    pub const fn new(failover_timeout: Duration, now: Instant) -> Self {
        Self {
            failover_timeout,
            started: now,
            heartbeats: BTreeMap::new(),
            monitor: HealthMonitor::new(failover_timeout),
            suspension: SuspensionTimer::IDLE,
            exclusions: BTreeMap::new(),
            broken_at: None,
        }
    }

    /// Records a heartbeat, unless a later incarnation has reported, or this one has reported that
    /// it is stopping.
    pub fn handle_heartbeat(&mut self, heartbeat: Heartbeat, now: Instant) {
        let member = heartbeat.registration.member;
        let known = self.heartbeats.get(&member.node);
        let order = |it: &Heartbeat| (it.registration.member.incarnation, it.stopping);
        if known.is_none_or(|(_, it)| order(it) <= order(&heartbeat)) {
            self.monitor.record(member, heartbeat.health, now);
            self.heartbeats.insert(member.node, (now, heartbeat));
        }
    }

    /// Adds the commands that bring `map` in line with the heartbeats. To be called once per heartbeat interval.
    pub fn reconcile(&mut self, map: &PartitionMap, now: Instant, out: &mut Vec<Command>) {
        self.heartbeats
            .retain(|_, (received, _)| now.since(*received) < self.failover_timeout);
        self.exclude(map, now);
        let healthy: Vec<_> = self.remaining().collect();
        let has_waited = now.since(self.started) >= self.failover_timeout;
        for member in map.live_nodes().map(|node| node.member) {
            let can_judge = has_waited || self.heartbeats.contains_key(&member.node);
            // An earlier incarnation cannot register, so its heartbeats must not keep a dead leader in place.
            let mut reported = healthy.iter().map(|it| it.registration.member);
            let is_healthy =
                reported.any(|it| it.node == member.node && it.incarnation >= member.incarnation);
            if can_judge && !is_healthy {
                out.push(Command::MarkFailed(member));
            }
        }
        for heartbeat in healthy {
            if map.live_node(heartbeat.node()) != Some(&heartbeat.registration) {
                out.push(Command::Register(heartbeat.registration.clone()));
            }
        }
        out.extend(self.suspension.poll(map, self.failover_timeout, now));
    }

    /// The nodes with a [`Heartbeat::release_rate`].
    #[must_use]
    pub fn release_rates(&self) -> BTreeMap<NodeId, u16> {
        let rates = self
            .heartbeats
            .iter()
            .map(|(id, (_, it))| (*id, it.release_rate));
        rates.filter(|(_, rate)| *rate > 0).collect()
    }

    /// The nodes that the last [`Self::reconcile`] has excluded.
    #[must_use]
    pub const fn exclusions(&self) -> &BTreeMap<NodeId, Exclusion> {
        &self.exclusions
    }

    /// The nodes that are neither stopping nor excluded.
    fn remaining(&self) -> impl Iterator<Item = &Heartbeat> {
        let reported = self.heartbeats.values().map(|(_, heartbeat)| heartbeat);
        reported.filter(|it| !it.stopping && !self.exclusions.contains_key(&it.node()))
    }

    fn exclude(&mut self, map: &PartitionMap, now: Instant) {
        let failed = self
            .heartbeats
            .iter()
            .filter(|(_, (_, it))| it.store_failed);
        self.exclusions = failed
            .map(|(id, _)| (*id, Exclusion::StoreFailed))
            .collect();
        let holders = map.replica_holders();
        let working = self.remaining().map(|it| it.registration.member).collect();
        self.exclusions
            .extend(self.monitor.judge(map, &working, &holders, now));
        let mut cut_off = self.cut_off(map, &holders, now);
        let is_live = |id: &NodeId| map.is_live(self.heartbeats[id].1.registration.member);
        let is_broken = cut_off.iter().any(is_live);
        self.broken_at = is_broken.then(|| self.broken_at.unwrap_or(now));
        if let Some(broken_at) = self.broken_at {
            // A node's links are reported one by one, and the first does not show which end is at fault. The other end
            // must also have reported after that wait, or it may have crashed.
            let since = broken_at + self.failover_timeout / 3;
            cut_off.retain(|id| {
                !is_live(id)
                    || self.other_ends(*id).count() > 1
                    || self
                        .other_ends(*id)
                        .any(|it| self.heartbeats[&it].0 >= since)
            });
        }
        for node in cut_off {
            self.exclusions.insert(node, Exclusion::CutOff);
            self.monitor.record_cut_off(node, now);
        }
        // A path that loses large packets looks sound while its node is excluded.
        for node in self.monitor.flapping(now) {
            let remaining = self.remaining().map(Heartbeat::node);
            let peers = remaining.filter(|it| holders.contains(it)).collect();
            if map.live_node(node).is_none() && map.can_continue_without(node, &peers) {
                self.exclusions.entry(node).or_insert(Exclusion::CutOff);
            }
        }
    }

    /// The nodes with which a node has a broken link.
    fn other_ends(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let own = &self.heartbeats[&node].1;
        let others = self.remaining().filter(|it| it.is_cut_off_from(own));
        others.map(Heartbeat::node)
    }

    /// One end of each broken link. The end with replicas stays, or else the one with fewer broken links to nodes like
    /// itself, or else the one that is live already, so that the choice does not flap, or else the one that still
    /// reports, because a crash breaks links too, or else the one with fewer lossy paths, because a node's paths can
    /// begin to flap a whole timeout apart.
    fn cut_off(&self, map: &PartitionMap, holders: &BTreeSet<NodeId>, now: Instant) -> Vec<NodeId> {
        let is_empty = |it: &Heartbeat| !holders.contains(&it.node());
        let mut candidates: Vec<_> = self.remaining().collect();
        candidates.sort_by_cached_key(|candidate| {
            let alike = self
                .remaining()
                .filter(|it| is_empty(it) == is_empty(candidate));
            let broken = alike.filter(|it| it.is_cut_off_from(candidate));
            let silence = now.since(self.heartbeats[&candidate.node()].0);
            (
                is_empty(candidate),
                broken.count(),
                !map.is_live(candidate.registration.member),
                silence >= self.failover_timeout / 4,
                candidate.health.lossy_paths,
            )
        });
        let (mut connected, mut cut_off) = (Vec::<&Heartbeat>::new(), Vec::new());
        for candidate in candidates {
            if connected.iter().any(|it| it.is_cut_off_from(candidate)) {
                cut_off.push(candidate.node());
            } else {
                connected.push(candidate);
            }
        }
        cut_off
    }
}
