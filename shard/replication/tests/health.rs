//! Nodes that send heartbeats, but make no progress or have a wrong clock.

use core::time::Duration;

use cluster_link::NodeId;
use shard_replication::{
    Command, Controller, Exclusion, Health, PartitionMap, Registration, Stalls,
};
use wire_message::Instant;

use crate::controller::heartbeat;
use crate::nodes::{TIMEOUT, id, member, new_map, registration};

/// The heartbeat interval: a fifth of the failover timeout.
const TICK_MS: u32 = 100;

const HOUR_MS: u64 = 3_600_000;

/// A controller whose commands are committed at once.
struct Cluster {
    map: PartitionMap,
    controller: Controller,
    running: Vec<u8>,
    /// The nodes that a sick one cannot reach.
    unreachable: Vec<u8>,
    now_ms: u64,
}

impl Cluster {
    fn new(nodes: u8) -> Self {
        Self {
            map: new_map(6, nodes),
            controller: Controller::new(TIMEOUT, Instant::ZERO),
            running: (1..=nodes).collect(),
            unreachable: Vec::new(),
            now_ms: 0,
        }
    }

    /// Runs for `millis`, and returns all that were excluded meanwhile. `fault` gets the health of each `sick` node, and the time so far.
    fn run(
        &mut self,
        millis: u32,
        sick: &[u8],
        fault: impl Fn(&mut Health, u32),
    ) -> Vec<(NodeId, Exclusion)> {
        let mut excluded = Vec::new();
        for tick in 1..=millis / TICK_MS {
            self.now_ms += u64::from(TICK_MS);
            let now = Instant::from_millis(self.now_ms);
            for number in &self.running {
                let mut report = heartbeat(*number, &[]);
                report.health = Health {
                    stalls: Stalls::default(),
                    map_version: Some(self.map.version()),
                    wall_ms: 100 * HOUR_MS + self.now_ms,
                    ..Health::default()
                };
                if sick.contains(number) {
                    fault(&mut report.health, tick * TICK_MS);
                    report.unreachable = self.unreachable.iter().copied().map(id).collect();
                }
                self.controller.handle_heartbeat(report, now);
            }
            let mut commands = Vec::new();
            self.controller.reconcile(&self.map, now, &mut commands);
            for command in commands {
                assert_eq!(self.map.apply(command), Ok(()));
            }
            for (node, reason) in self.controller.exclusions() {
                assert_eq!(self.map.last_appointment(*node), None, "it leads nothing");
                if !excluded.contains(&(*node, *reason)) {
                    excluded.push((*node, *reason));
                }
            }
        }
        excluded
    }

    /// The milliseconds without a fault until a node is live again.
    fn readmission_ms(&mut self, number: u8) -> Option<u32> {
        (1..1_000).map(|tick| tick * TICK_MS).find(|_| {
            self.run(TICK_MS, &[], hang);
            self.map.is_live(member(number))
        })
    }
}

const fn hang(health: &mut Health, millis: u32) {
    health.stalls.store_ms = millis;
}

const fn run_ahead(health: &mut Health, _: u32) {
    health.wall_ms += 3 * HOUR_MS;
}

#[test]
fn a_hung_store_fails_over_after_one_timeout_and_does_not_flap() {
    assert_eq!(Cluster::new(3).run(400, &[1], hang), []);
    for millis in [500, 60_000] {
        let mut cluster = Cluster::new(3);
        let before = cluster.map.version();
        assert_eq!(
            cluster.run(millis, &[1], hang),
            [(id(1), Exclusion::StoreStalled)]
        );
        assert_eq!(cluster.map.version().0, before.0 + 1);
        assert!(cluster.map.partitions().all(|(_, it)| it.leader.is_some()));
    }
}

#[test]
fn each_relapse_doubles_the_exclusion_up_to_a_limit() {
    let mut cluster = Cluster::new(3);
    for timeouts in [1, 2, 4, 8, 16, 32, 64, 128, 128] {
        cluster.run(500, &[1], hang);
        assert_eq!(cluster.readmission_ms(1), Some(500 * timeouts));
    }
    cluster.run(64_000, &[], hang);
    cluster.run(500, &[1], hang);
    assert_eq!(cluster.readmission_ms(1), Some(500));
}

#[test]
fn a_flapping_path_gets_the_backoff_and_a_plainly_broken_one_does_not() {
    for (is_flapping, expected) in [
        (true, [TICK_MS, 1_000, 2_000, 4_000]),
        (false, [TICK_MS; 4]),
    ] {
        let mut cluster = Cluster::new(3);
        cluster.unreachable = vec![2, 3];
        for millis in expected {
            let excluded = cluster.run(3_000, &[1], |it, _| it.is_flapping = is_flapping);
            assert_eq!(excluded, [(id(1), Exclusion::CutOff)]);
            assert_eq!(cluster.readmission_ms(1), Some(millis));
            cluster.run(1_000, &[], hang);
        }
    }
}

#[test]
fn the_end_of_a_broken_link_with_more_lossy_paths_is_excluded() {
    for (lossy, peer) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::new(3);
        cluster.unreachable = vec![peer];
        let excluded = cluster.run(3_000, &[lossy], |it, _| it.lossy_paths = 2);
        assert_eq!(excluded, [(id(lossy), Exclusion::CutOff)]);
    }
}

#[test]
fn a_node_that_flapped_returns_when_the_partitions_need_it() {
    let mut cluster = Cluster::new(3);
    cluster.unreachable = vec![2, 3];
    for _ in 0..4 {
        cluster.run(5_000, &[], hang);
        cluster.run(500, &[1], |it, _| it.is_flapping = true);
    }
    cluster.running.pop();
    assert_eq!(cluster.readmission_ms(1), Some(500));
}

#[test]
fn a_leader_that_commits_nothing_for_three_timeouts_is_replaced() {
    let stall = |health: &mut Health, millis| health.stalls.commit_ms = millis;
    assert_eq!(Cluster::new(3).run(1_400, &[2], stall), []);
    assert_eq!(
        Cluster::new(3).run(1_500, &[2], stall),
        [(id(2), Exclusion::CommitsStalled)]
    );
}

#[test]
fn a_node_that_applies_no_newer_map_is_excluded() {
    let mut cluster = Cluster::new(3);
    let version = cluster.map.version();
    let stall = |health: &mut Health, _| health.map_version = Some(version);
    assert_eq!(cluster.run(5_000, &[1], stall), []);
    cluster.running.push(4);
    assert_eq!(cluster.run(1_000, &[1], stall), []);
    assert_eq!(
        cluster.run(500, &[1], stall),
        [(id(1), Exclusion::MapStalled)]
    );
}

#[test]
fn nothing_fails_over_when_half_of_the_nodes_are_slow() {
    for (nodes, slow) in [(3, &[1, 2, 3][..]), (3, &[1, 2]), (4, &[1, 2]), (2, &[1])] {
        assert_eq!(Cluster::new(nodes).run(10_000, slow, hang), []);
    }
}

#[test]
fn the_last_node_to_recover_from_a_shared_stall_is_not_excluded() {
    let mut cluster = Cluster::new(3);
    cluster.run(2_000, &[1, 2, 3], hang);
    assert_eq!(
        cluster.run(400, &[1], |it, millis| hang(it, 2_000 + millis)),
        []
    );
}

#[test]
fn a_slow_node_returns_when_the_partitions_need_it() {
    let mut cluster = Cluster::new(3);
    cluster.run(1_000, &[1], hang);
    cluster.running.pop();
    cluster.run(1_000, &[1], |it, millis| hang(it, 1_000 + millis));
    assert!(cluster.map.failed_nodes().eq([id(3)]));
}

#[test]
fn a_wrong_clock_leads_nothing_until_it_is_set() {
    let lag: fn(&mut Health, u32) = |it, _| it.wall_ms -= 61_000;
    for fault in [lag, run_ahead] {
        let mut cluster = Cluster::new(3);
        assert_eq!(
            cluster.run(100, &[1], fault),
            [(id(1), Exclusion::WrongClock)]
        );
        // Not even when only one other clock is left.
        cluster.running.pop();
        cluster.run(5_000, &[1], fault);
        assert!(cluster.map.failed_nodes().eq([id(1), id(3)]));
        assert_eq!(cluster.readmission_ms(1), Some(TICK_MS));
    }
}

#[test]
fn a_clock_is_wrong_only_against_a_majority() {
    assert_eq!(
        Cluster::new(3).run(1_000, &[1], |it, _| it.wall_ms += 60_000),
        []
    );
    for (nodes, ahead) in [(2, &[1][..]), (3, &[1, 2, 3]), (4, &[1, 2])] {
        assert_eq!(Cluster::new(nodes).run(1_000, ahead, run_ahead), []);
    }
}

#[test]
fn nodes_without_data_displace_none_with_data() {
    let (mut map, mut controller) = (new_map(6, 3), Controller::new(TIMEOUT, Instant::ZERO));
    for number in 1..=3 {
        controller.handle_heartbeat(heartbeat(number, &[]), Instant::ZERO);
    }
    for number in 4..=7 {
        let mut report = heartbeat(number, &[2, 3]);
        report.registration = Registration {
            weight: 0,
            ..registration(number)
        };
        map.apply(Command::Register(report.registration.clone()))
            .unwrap();
        controller.handle_heartbeat(report, Instant::ZERO);
    }
    let mut commands = Vec::new();
    controller.reconcile(&map, Instant::ZERO, &mut commands);
    assert_eq!(commands, [4, 5, 6, 7].map(member).map(Command::MarkFailed));
    assert_eq!(controller.exclusions()[&id(4)], Exclusion::CutOff);
}

/// A cluster with the default failover timeout.
fn default_cluster(nodes: u8) -> Cluster {
    Cluster {
        controller: Controller::new(Duration::from_secs(3), Instant::ZERO),
        ..Cluster::new(nodes)
    }
}

/// Each sync takes a second, and is sampled every 200 ms.
const fn crawl(health: &mut Health, millis: u32) {
    health.stalls.store_ms = millis % 1_000 / 200 * 200;
}

#[test]
fn a_store_that_is_slow_for_five_timeouts_is_excluded() {
    let mut cluster = default_cluster(3);
    assert_eq!(cluster.run(15_000, &[1], crawl), []);
    assert_eq!(
        cluster.run(400, &[1], crawl),
        [(id(1), Exclusion::StoreStalled)]
    );
    assert_eq!(cluster.readmission_ms(1), Some(3_000));
    assert_eq!(cluster.run(60_000, &[1], crawl), [], "it leads nothing yet");
}

#[test]
fn equally_slow_stores_are_not_excluded_even_if_most_nodes_are_idle() {
    for (nodes, slow) in [
        (2, &[1][..]),
        (3, &[1, 2]),
        (3, &[1, 2, 3]),
        (9, &[1, 2, 3]),
    ] {
        assert_eq!(default_cluster(nodes).run(60_000, slow, crawl), []);
    }
}

#[test]
fn the_stores_of_busy_machines_are_not_excluded() {
    let (mut bursts, mut shared) = (default_cluster(3), default_cluster(3));
    for _ in 0..10 {
        assert_eq!(bursts.run(12_000, &[1], crawl), []);
        assert_eq!(bursts.run(2_000, &[], crawl), []);
        assert_eq!(shared.run(12_000, &[1], crawl), []);
        assert_eq!(shared.run(200, &[2], crawl), []);
    }
}
