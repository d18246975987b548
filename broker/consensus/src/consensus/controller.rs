//! Drives the controller of the partition map.
//!
//! Every voter receives the heartbeats, so a new leader knows at once which nodes have failed. Only the leader proposes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::{FeatureLevel, NodeId};
use shard_replication::{Balancer, Command, Controller, Exclusion, PartitionMap, Registration};
use tokio::task::JoinSet;
use tokio::time::{Instant as TokioInstant, timeout};
use wire_message::Instant;

use super::{ATTEMPT_TIME, Consensus, LEADER_TIME, Running, Shared};
use crate::map::MapChange;
use crate::network::{Request, call};
use crate::raft::Change;
use crate::{CommittedMap, Host, MapId, MapSettings, Report};

impl Consensus {
    /// Sends the heartbeat to all voters, and the proposals to the leader, without waiting. Either may be lost.
    ///
    /// Only the leader acts on heartbeats, and only its own decide a failover of the controller. So other nodes leave out
    /// most unchanged ones to the other voters.
    pub fn report(&self, mut report: Report) {
        let Shared { settings, sent, .. } = &*self.0;
        let mut proposals = core::mem::take(&mut report.proposals);
        let overview = self.overview();
        let is_for_all = settings
            .map
            .is_none_or(|it| sent.claim_broadcast(&report, it.failover_timeout))
            || overview
                .leader
                .as_ref()
                .is_none_or(|it| *it == settings.node);
        for voter in overview.voters {
            let is_leader = overview.leader.as_ref() == Some(&voter);
            if !is_for_all && !is_leader {
                continue;
            }
            let mut copy = report.clone();
            if is_leader {
                copy.proposals = core::mem::take(&mut proposals);
            }
            if voter == settings.node {
                self.0
                    .exclusions
                    .handle_reply(voter, self.receive_report(copy));
            } else {
                let (shared, request) = (Arc::clone(&self.0), Request::Report(Box::new(copy)));
                tokio::spawn(async move {
                    if let Ok(reason) = call(&*shared.host, &voter, &request, ATTEMPT_TIME).await {
                        shared.exclusions.handle_reply(voter, reason);
                    }
                });
            }
        }
    }

    /// Why the controller has marked this running node as failed, if it has.
    #[must_use]
    pub fn exclusion(&self) -> Option<Exclusion> {
        self.0.exclusions.own()
    }

    /// Waits until a reply says that this node is excluded. For one task at a time.
    pub async fn until_excluded(&self) {
        self.0.exclusions.excluded.notified().await;
    }

    pub(super) fn receive_report(&self, report: Report) -> Option<Exclusion> {
        let node = report.heartbeat.registration.member.node;
        self.0.reports.push(report);
        self.0.exclusions.decided(node)
    }
}

/// Runs the controller and the balancer until the task is aborted, if sessions are replicated.
pub(super) async fn run(consensus: Consensus) {
    let shared = &*consensus.0;
    let Some(settings) = shared.settings.map else {
        return;
    };
    let (start, mut previous) = (TokioInstant::now(), Instant::ZERO);
    let clock = |at: TokioInstant| Instant::ZERO + (at - start);
    let failover_timeout = settings.failover_timeout;
    let mut controller = Controller::new(failover_timeout, previous);
    let mut balancer = Balancer::new(failover_timeout);
    let (mut founders, mut previous_map) = (Founders::default(), None);
    let (mut commit, mut importers) = (Commit::default(), BTreeSet::new());
    loop {
        let reports = shared.reports.next_round(failover_timeout).await;
        let now = clock(TokioInstant::now());
        let reports = reports.into_iter().map(|(at, it)| (clock(at), it));
        let voter = consensus
            .running()
            .filter(|it| it.roster().voters.contains(&it.id));
        let current = voter.as_ref().and_then(|it| it.state().partitions.clone());
        let map_id = current.as_ref().map(|it| it.id);
        // The heartbeats for another map would register nodes that do not follow this one.
        // Heartbeats that this node missed while it was not a voter, or was suspended, must not
        // count as failures. No node sends any for a map below the oldest level.
        let upgrade = current
            .as_ref()
            .and_then(|it| MapChange::raise(&it.map, FeatureLevel::OLDEST));
        let was_suspended = now.since(previous) > failover_timeout / 2;
        if map_id != previous_map || upgrade.is_some() || was_suspended {
            controller = Controller::new(failover_timeout, now);
        }
        if map_id != previous_map {
            balancer = Balancer::new(failover_timeout);
        }
        (previous, previous_map) = (now, map_id);
        let led = current
            .as_ref()
            .filter(|_| voter.as_ref().is_some_and(|it| it.is_leader()));
        let mut decided = controller.exclusions().clone();
        decided.retain(|id, _| led.is_some_and(|it| it.map.live_node(*id).is_none()));
        shared.exclusions.set_decided(decided);
        let Some(running) = voter else {
            continue;
        };
        let change = if upgrade.is_some() {
            // A majority is enough: a node that does not support the level is refused until it is upgraded.
            upgrade
        } else if let Some(CommittedMap { id, map, .. }) = current {
            let known = (id, map.as_ref());
            let proposals = handle_reports(&mut controller, &mut importers, reports, known);
            let mut commands = Vec::new();
            controller.reconcile(&map, now, &mut commands);
            if commands.is_empty() && running.is_leader() {
                balancer.release(&map, controller.release_rates(), now, &mut commands);
            }
            if commands.is_empty() {
                balancer.balance(&map, now, &mut commands);
            }
            commands.extend(proposals);
            if !running.is_leader() {
                continue;
            }
            MapChange::batch(&map, commands, &importers)
                .or_else(|| raise_level(&map, &running, shared))
        } else {
            founders.update(reports, failover_timeout, now);
            founders.create(&running, settings, &*shared.host)
        };
        if let Some(change) = change.filter(|_| running.is_leader()) {
            // What is lost here is proposed again in a later round.
            commit.start(running, change, failover_timeout / 3).await;
        }
    }
}

/// Gives the controller the heartbeats for the map `id`, notes which nodes have sessions to import, and returns the commands
/// that came with them.
fn handle_reports(
    controller: &mut Controller,
    importers: &mut BTreeSet<NodeId>,
    reports: impl IntoIterator<Item = (Instant, Report)>,
    (id, map): (MapId, &PartitionMap),
) -> Vec<Command> {
    let mut proposals = Vec::new();
    for (arrived, mut report) in reports {
        if report.follows.is_none_or(|follows| follows == id) {
            let node = report.heartbeat.registration.member.node;
            if report.importing.contains(&node.to_string()) {
                importers.insert(node);
                // Its import does not cover a loss that it has yet to learn of.
                if report.heartbeat.health.map_version < Some(map.last_loss()) {
                    report.proposals.retain(|it| *it != Command::Imported(node));
                }
            } else {
                importers.remove(&node);
            }
            controller.handle_heartbeat(report.heartbeat, arrived);
            proposals.extend(report.proposals);
        }
    }
    proposals
}

/// Raises the feature level once all nodes are live and support a higher one.
fn raise_level(map: &PartitionMap, running: &Running, shared: &Shared) -> Option<MapChange> {
    let host = &*shared.host;
    let supported = host.supported_level(&shared.settings.node);
    if map.level() >= supported || map.failed_nodes().next().is_some() {
        return None;
    }
    MapChange::raise(map, level_of_all_nodes(map.registrations(), running, host))
}

/// The highest level that is supported by every registered node, every member of the group, and every peer.
fn level_of_all_nodes<'a>(
    registered: impl Iterator<Item = &'a Registration>,
    running: &Running,
    host: &dyn Host,
) -> FeatureLevel {
    let registered = registered.map(|it| it.member.node.to_string());
    let members = running.roster().members.into_values().map(|it| it.node);
    // A node that has left rejoins at its next start, and does not know what its cluster supports then.
    let Some(peers) = host.peers() else {
        return FeatureLevel::OLDEST;
    };
    let peers = peers.into_iter().map(|it| it.node);
    let nodes = registered.chain(members).chain(peers);
    nodes
        .map(|node| host.supported_level(&node))
        .min()
        .unwrap_or(FeatureLevel::OLDEST)
}

/// The one change of the map that is being committed. In a slow group, it outlasts its round.
#[derive(Default)]
struct Commit(JoinSet<()>);

impl Commit {
    /// Commits `change`, and waits for that for up to `time`. Drops it if an earlier one is under way.
    async fn start(&mut self, running: Arc<Running>, change: MapChange, time: Duration) {
        self.0.try_join_next();
        if self.0.is_empty() {
            let commit = Box::pin(async move {
                // Otherwise an isolated leader would fill its log with the failures of all others.
                if running.confirm_leadership().await.is_ok() {
                    _ = running.raft.client_write(Change::Map(change)).await;
                }
            });
            self.0
                .spawn(async { _ = timeout(LEADER_TIME, commit).await });
        }
        _ = timeout(time, self.0.join_next()).await;
    }
}

/// The latest report of each node, while the group has no map.
#[derive(Default)]
struct Founders(BTreeMap<NodeId, (Instant, Report)>);

impl Founders {
    fn update(
        &mut self,
        reports: impl Iterator<Item = (Instant, Report)>,
        lifetime: Duration,
        now: Instant,
    ) {
        for (arrived, report) in reports {
            let node = report.heartbeat.registration.member.node;
            self.0.insert(node, (arrived, report));
        }
        self.0.retain(|_, (at, _)| now.since(*at) < lifetime);
    }

    /// The first map, once all nodes that are up have reported.
    fn create(
        &self,
        running: &Running,
        settings: MapSettings,
        host: &dyn Host,
    ) -> Option<MapChange> {
        let roster = running.roster();
        let peers = host.peers().unwrap_or_default().into_iter();
        let reports = self.0.values().map(|(_, report)| report);
        let has_joined = |node: &String| {
            roster.members.values().any(|it| it.node == *node)
                && NodeId::parse(node).is_some_and(|id| self.0.contains_key(&id))
        };
        // Any other node that is up may belong to a group with a map.
        if !peers.filter(|it| it.is_up).all(|it| has_joined(&it.node))
            || !running.is_membership_committed()
            || !reports.clone().any(|report| report.may_create)
        {
            return None;
        }
        let founders = reports.clone().map(|report| &report.heartbeat.registration);
        let level = level_of_all_nodes(founders.clone(), running, host);
        let partitions = settings
            .partitions
            .unwrap_or_else(|| PartitionMap::automatic_count(founders.clone()));
        let mut map = PartitionMap::new(partitions, settings.replicas, founders.cloned()).ok()?;
        map.await_imports(
            reports
                .flat_map(|it| &it.importing)
                .filter_map(|it| NodeId::parse(it)),
        );
        map.start_at(level);
        Some(MapChange::Create(CommittedMap {
            id: MapId {
                created_ms: host.now_ms(),
                random: host.random(),
            },
            map: Arc::new(map),
            parent: None,
        }))
    }
}

#[cfg(test)]
mod tests {
    use shard_replication::{Health, Heartbeat, Incarnation, Member, Version};

    use super::*;

    #[test]
    fn an_import_counts_only_for_the_losses_that_its_node_knows_of() {
        let node = NodeId([1; 16]);
        let registration = |run| Registration {
            member: Member {
                node,
                incarnation: Incarnation(run),
            },
            rack: String::new(),
            weight: 1,
            lost_data: true,
            min_version: Version(0),
            shards: None,
        };
        let mut map = PartitionMap::new(1, 1, [registration(1)]).unwrap();
        let before = map.version();
        map.apply(Command::Register(registration(2))).unwrap();
        let pending = vec![node.to_string()];
        for (version, importing, counts) in [
            (before, pending.clone(), false),
            (before, Vec::new(), true),
            (map.version(), pending, true),
        ] {
            let report = Report {
                follows: None,
                may_create: false,
                importing,
                heartbeat: Heartbeat {
                    registration: registration(2),
                    store_failed: false,
                    unreachable: BTreeSet::new(),
                    stopping: false,
                    release_rate: 0,
                    health: Health {
                        map_version: Some(version),
                        ..Health::default()
                    },
                },
                proposals: vec![Command::Imported(node)],
            };
            let (current, now) = ((MapId::UNKNOWN, &map), Instant::ZERO);
            let (mut controller, mut importers) =
                (Controller::new(LEADER_TIME, now), BTreeSet::new());
            let proposals =
                handle_reports(&mut controller, &mut importers, [(now, report)], current);
            assert_eq!(!proposals.is_empty(), counts);
        }
    }
}
