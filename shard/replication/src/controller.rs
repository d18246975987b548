//! The failure detector that runs on the leader of the consensus group.

use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use wire_message::Instant;

use crate::map::{Command, PartitionMap, Registration, encoding};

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
}

impl Controller {
    /// Starts a controller, which gives every node one timeout to report.
    #[must_use]
    pub const fn new(failover_timeout: Duration, now: Instant) -> Self {
        Self {
            failover_timeout,
            started: now,
            heartbeats: BTreeMap::new(),
        }
    }

    /// Records a heartbeat, unless a later incarnation has reported, or this one has reported that
    /// it is stopping.
    pub fn handle_heartbeat(&mut self, heartbeat: Heartbeat, now: Instant) {
        let member = heartbeat.registration.member;
        let known = self.heartbeats.get(&member.node);
        let order = |it: &Heartbeat| (it.registration.member.incarnation, it.stopping);
        if known.is_none_or(|(_, it)| order(it) <= order(&heartbeat)) {
            self.heartbeats.insert(member.node, (now, heartbeat));
        }
    }

    /// Adds the commands that bring `map` in line with the heartbeats. To be called once per heartbeat interval.
    pub fn reconcile(&mut self, map: &PartitionMap, now: Instant, out: &mut Vec<Command>) {
        self.heartbeats
            .retain(|_, (received, _)| now.since(*received) < self.failover_timeout);
        let healthy = self.healthy(map);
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

    /// Nodes with a working store that all reach each other. Of the two ends of a broken link, the one with fewer broken
    /// links stays, or else the one that is live already, so that the choice does not flap.
    fn healthy(&self, map: &PartitionMap) -> Vec<&Heartbeat> {
        let reported = self.heartbeats.values().map(|(_, heartbeat)| heartbeat);
        let working = reported.filter(|heartbeat| !heartbeat.store_failed && !heartbeat.stopping);
        let mut candidates: Vec<_> = working.clone().collect();
        candidates.sort_by_cached_key(|candidate| {
            let broken = working.clone().filter(|it| it.is_cut_off_from(candidate));
            (broken.count(), !map.is_live(candidate.registration.member))
        });
        let mut healthy: Vec<&Heartbeat> = Vec::new();
        for candidate in candidates {
            if !healthy.iter().any(|it| it.is_cut_off_from(candidate)) {
                healthy.push(candidate);
            }
        }
        healthy
    }
}
