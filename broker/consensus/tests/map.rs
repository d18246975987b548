//! The partition map in the group: creation, failover of the controller, and new members.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeSet;

use broker_consensus::{CommittedMap, MapId, MapSettings, Report};
use cluster_link::{FeatureLevel, NodeId};
use shard_replication::{
    Command, Exclusion, Health, Heartbeat, Incarnation, Member, Registration, Version,
};
use tokio::time::sleep;

use crate::{Cluster, add, number};

const A: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const B: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";
const C: &str = "cccccccccccccccccccccccccccccccc";
const D: &str = "dddddddddddddddddddddddddddddddd";
/// This node has 60 shards, and no configured number of partitions.
const LARGE: &str = "ffffffffffffffffffffffffffffffff";

/// The level after that of the previous release.
pub(crate) const NEXT: FeatureLevel = FeatureLevel(FeatureLevel::OLDEST.0 + 1);

/// Nodes that are named by a node ID replicate sessions.
pub(crate) fn settings(name: &str) -> Option<MapSettings> {
    NodeId::parse(name).map(|_| MapSettings {
        partitions: (name != LARGE).then_some(16),
        replicas: 3,
        failover_timeout: Duration::from_secs(3),
        recover_after: None,
    })
}

fn id(name: &str) -> NodeId {
    NodeId::parse(name).expect("it is a node ID")
}

fn report(name: &str, follows: Option<MapId>, proposals: Vec<Command>) -> Report {
    let registration = Registration {
        member: Member {
            node: id(name),
            incarnation: Incarnation(1),
        },
        rack: String::new(),
        weight: 1,
        lost_data: false,
        min_version: Version(0),
        shards: NonZeroU16::new(60).filter(|_| name == LARGE),
    };
    let heartbeat = Heartbeat {
        registration,
        store_failed: false,
        stopping: false,
        health: Health {
            map_version: Some(Version(u64::MAX)),
            ..Health::default()
        },
        release_rate: 0,
        unreachable: BTreeSet::new(),
    };
    Report {
        follows,
        may_create: true,
        importing: Vec::new(),
        heartbeat,
        proposals,
    }
}

impl Cluster {
    /// Sends the heartbeats of `names` for four seconds.
    async fn beat(&self, names: &[&str], follows: Option<MapId>) {
        for _ in 0..20 {
            for name in names {
                self.node(name).report(report(name, follows, Vec::new()));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    fn upgrade(&self, names: &[&str]) {
        self.net()
            .upgraded
            .extend(names.iter().map(|it| (*it).to_owned()));
    }

    fn file(&self, name: &str, file: &str) -> String {
        std::fs::read_to_string(self.1.path().join(name).join(file)).expect("the node has started")
    }

    fn map(&self, name: &str) -> Option<CommittedMap> {
        self.node(name).applied()?.state.partitions.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_map_is_created_when_all_nodes_have_reported() {
    let cluster = Cluster::of(&[A, B, C]).await;
    cluster.beat(&[A, B], None).await;
    assert_eq!(cluster.map(A), None);
    cluster.beat(&[A, B, C], None).await;
    let created = cluster.map(A).unwrap();
    assert_eq!(cluster.node(A).applied().unwrap().state.version, 0);
    assert_eq!(created.map.live_nodes().count(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_marks_the_old_one_as_failed_without_a_second_timeout() {
    let cluster = Cluster::of(&[A, B, C]).await;
    let mut names = vec![A, B, C];
    cluster.beat(&names, None).await;
    let leader = cluster.node(A).overview().leader.unwrap();
    cluster.stop(&leader).await;
    names.retain(|name| *name != leader);
    cluster.beat(&names, None).await;
    let map = cluster.map(names[0]).unwrap().map;
    assert_eq!(map.failed_nodes().collect::<Vec<_>>(), [id(&leader)]);
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_replies_are_all_slow_commits_and_fails_over() {
    for delay_ms in [400, 600] {
        let cluster = Cluster::of(&[A, B, C]).await;
        let mut names = vec![A, B, C];
        cluster.net().delay = Duration::from_millis(delay_ms);
        // The lease from the last quick reply ends.
        sleep(Duration::from_secs(2)).await;
        cluster.beat(&names, None).await;
        let leader = cluster.node(A).overview().leader.unwrap();
        let node = cluster.node(&leader);
        let (added, ()) = tokio::join!(add(&node, "x"), cluster.beat(&names, None));
        assert_eq!(added, Ok(1));
        assert_eq!(cluster.map(A).unwrap().map.live_nodes().count(), 3);
        cluster.stop(&leader).await;
        names.retain(|name| *name != leader);
        for _ in 0..15 {
            cluster.beat(&names, None).await;
            if cluster.map(names[0]).unwrap().map.live_nodes().count() < 3 {
                break;
            }
        }
        let map = cluster.map(names[0]).unwrap().map;
        assert_eq!(map.failed_nodes().collect::<Vec<_>>(), [id(&leader)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_that_times_out_keeps_its_connection() {
    let cluster = Cluster::of(&[A, B, C]).await;
    let first = number();
    cluster.net().delay = Duration::from_millis(900);
    sleep(Duration::from_secs(3)).await;
    let calls = first..number();
    assert!(cluster.net().unfinished.range(calls.clone()).count() > 0);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.net().unfinished.range(calls).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_store_the_map_learns_of_its_exclusion() {
    for full in [A, B, C] {
        let cluster = Cluster::of(&[A, B, C]).await;
        cluster.beat(&[A, B, C], None).await;
        // Every write fails, as on a full disk.
        let folder = cluster.1.path().join(full);
        std::fs::remove_dir_all(&folder).unwrap();
        std::fs::write(folder, "").unwrap();
        for _ in 0..100 {
            for name in [A, B, C] {
                let mut report = report(name, None, Vec::new());
                report.heartbeat.store_failed = name == full;
                cluster.node(name).report(report);
            }
            sleep(Duration::from_millis(200)).await;
        }
        assert!(cluster.map(full).unwrap().map.live_node(id(full)).is_some());
        assert_eq!(cluster.node(full).exclusion(), Some(Exclusion::StoreFailed));
    }
}

#[tokio::test(start_paused = true)]
async fn new_and_restarted_members_have_the_same_map() {
    let cluster = Cluster::of(&[A, B, C]).await;
    for names in [&[A, B, C][..], &[A, B], &[A, B, C]] {
        cluster.beat(names, None).await;
    }
    let expected = cluster.map(A).unwrap();
    assert_eq!(expected.map.version().0, 3);
    cluster
        .node(B)
        .report(report(B, None, vec![Command::Remove(id(C))]));
    cluster.start(D).await;
    cluster.beat(&[A, B, C], None).await;
    cluster.stop(B).await;
    cluster.start(B).await;
    for name in [A, B, C, D] {
        assert_eq!(cluster.map(name).as_ref(), Some(&expected), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_does_not_recover_beside_a_refused_one() {
    let cluster = Cluster::of(&[A, B]).await;
    cluster.beat(&[A, B], None).await;
    let before = cluster.map(A).unwrap().id;
    cluster.node(B).announce_stop().await;
    cluster.isolate(&[A]);
    cluster.net().refused.insert(B.to_owned());
    sleep(Duration::from_secs(40)).await;
    assert_eq!(cluster.map(A).unwrap().id, before);
    let refusal = Box::pin(cluster.node(A).recover()).await.unwrap_err();
    assert!(refusal.contains("too old"), "{refusal}");
    cluster.net().refused.clear();
    // The delay begins only now.
    sleep(Duration::from_secs(25)).await;
    assert_eq!(cluster.map(A).unwrap().id, before);
    sleep(Duration::from_secs(10)).await;
    assert_ne!(cluster.map(A).unwrap().id, before);
}

#[tokio::test(start_paused = true)]
async fn a_lossy_recovery_opens_the_partitions_only_after_the_imports() {
    let cluster = Cluster::of(&[A, B, C]).await;
    cluster.beat(&[A, B, C], None).await;
    cluster.isolate(&[A]);
    sleep(Duration::from_secs(10)).await;
    Box::pin(cluster.node(A).recover()).await.unwrap();
    let recovered = cluster.map(A).unwrap().id;
    let awaited = || cluster.map(A).unwrap().map.importing().collect::<Vec<_>>();
    cluster.beat(&[A], Some(recovered)).await;
    assert_eq!(awaited(), [id(A)]);
    let imported = report(A, Some(recovered), vec![Command::Imported(id(A))]);
    cluster.node(A).report(imported);
    cluster.beat(&[A], Some(recovered)).await;
    assert!(awaited().is_empty());
}

#[tokio::test(start_paused = true)]
async fn neither_of_two_nodes_recovers_after_a_split() {
    for has_restarted in [false, true] {
        let cluster = Cluster::of(&[A, B]).await;
        cluster.beat(&[A, B], None).await;
        let before = cluster.map(A).unwrap().id;
        if has_restarted {
            cluster.node(B).announce_stop().await;
            cluster.stop(B).await;
            cluster.start(B).await;
            sleep(Duration::from_secs(15)).await;
        }
        cluster.isolate(&[A]);
        sleep(Duration::from_mins(2)).await;
        assert_eq!([A, B].map(|it| cluster.map(it).unwrap().id), [before; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_behind_a_split_leaves_the_recovery_to_the_other() {
    let cluster = Cluster::of(&[A, B]).await;
    cluster.beat(&[A, B], None).await;
    let before = cluster.map(A).unwrap().id;
    cluster.node(A).announce_stop().await;
    cluster.stop(A).await;
    cluster.isolate(&[A]);
    cluster.start(A).await;
    sleep(Duration::from_mins(2)).await;
    let has_recovered = [A, B].map(|it| cluster.map(it).unwrap().id != before);
    assert_eq!(has_recovered, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn only_one_of_two_nodes_recovers_by_itself_after_a_shutdown() {
    for names in [&[A, B][..], &[A, B, C]] {
        let cluster = Cluster::of(names).await;
        cluster.beat(names, None).await;
        let before = cluster.map(A).unwrap();
        cluster.node(B).announce_stop().await;
        cluster.isolate(&[A]);
        sleep(Duration::from_secs(25)).await;
        assert_eq!(cluster.map(A).unwrap().id, before.id);
        sleep(Duration::from_secs(10)).await;
        let after = cluster.map(A).unwrap();
        assert!(after.map.partitions().all(|(_, it)| it.history.0 == 0));
        assert_eq!(after.map.importing().count(), 0);
        let parent = after.parent.map(|it| (it.id, it.is_handed_over()));
        assert_eq!(parent, (names.len() == 2).then_some((before.id, false)));
        cluster.isolate(&[]);
        cluster.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_not_in_sync_does_not_recover_after_a_shutdown() {
    let cluster = Cluster::of(&[A, B]).await;
    cluster.beat(&[A, B], None).await;
    for _ in 0..20 {
        let mut restarted = report(A, None, Vec::new());
        restarted.heartbeat.registration.member.incarnation = Incarnation(2);
        restarted.heartbeat.registration.lost_data = true;
        cluster.node(A).report(restarted);
        cluster.node(B).report(report(B, None, Vec::new()));
        sleep(Duration::from_millis(200)).await;
    }
    let before = cluster.map(A).unwrap();
    assert!(
        before
            .map
            .partitions()
            .any(|(_, it)| !it.isr.contains(&id(A)))
    );
    cluster.node(B).announce_stop().await;
    cluster.isolate(&[A]);
    sleep(Duration::from_mins(2)).await;
    assert_eq!(cluster.map(A).unwrap().id, before.id);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_a_map_takes_the_older_configuration_of_a_newcomer() {
    let cluster = Cluster::of(&[A, B]).await;
    cluster.beat(&[A, B], None).await;
    let before = cluster.map(A).unwrap().id;
    cluster.isolate(&[C]);
    cluster.start(C).await;
    add(&cluster.node(C), "older").await.unwrap();
    add(&cluster.node(A), "younger").await.unwrap();
    cluster.isolate(&[]);
    assert_eq!(cluster.settle().await, ["older"]);
    assert_eq!(cluster.map(C).unwrap().id, before);
    assert_eq!(cluster.node(C).applied().unwrap().state.version, 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_map_has_the_level_of_its_oldest_founder() {
    for (upgraded, level) in [(&[A][..], FeatureLevel::OLDEST), (&[A, B], NEXT)] {
        let cluster = Cluster::of(&[A, B]).await;
        cluster.upgrade(upgraded);
        cluster.beat(&[A, B], None).await;
        assert_eq!(cluster.map(B).unwrap().map.level(), level);
    }
}

#[tokio::test(start_paused = true)]
async fn the_partition_count_follows_the_shards() {
    let cluster = Cluster::of(&[LARGE]).await;
    cluster.beat(&[LARGE], None).await;
    assert_eq!(cluster.map(LARGE).unwrap().map.partition_count(), 2048);
}

#[tokio::test(start_paused = true)]
async fn the_level_rises_only_when_every_node_is_up_and_supports_it() {
    let cluster = Cluster::of(&[A, B, C]).await;
    let level_after = async |names: &[&str]| {
        cluster.beat(names, None).await;
        cluster.beat(names, None).await;
        cluster.map(A).unwrap().map.level()
    };
    cluster.upgrade(&[A, B]);
    assert_eq!(level_after(&[A, B, C]).await, FeatureLevel::OLDEST);
    cluster.stop(C).await;
    assert_eq!(
        level_after(&[A, B]).await,
        FeatureLevel::OLDEST,
        "a node is down"
    );
    cluster.start(D).await;
    cluster.upgrade(&[C]);
    cluster.start(C).await;
    assert_eq!(
        level_after(&[A, B, C]).await,
        FeatureLevel::OLDEST,
        "an old node is joining"
    );
    let head = |level: FeatureLevel| format!(r#"{{"format":{level},"#);
    for file in ["log.json", "state.json"].map(|it| cluster.file(A, it)) {
        assert!(file.starts_with(&head(FeatureLevel::OLDEST)), "{file}");
    }
    cluster.upgrade(&[D]);
    assert_eq!(level_after(&[A, B, C]).await, NEXT);
    assert!(cluster.file(A, "state.json").starts_with(&head(NEXT)));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_keeps_the_level_of_its_cluster() {
    let cluster = Cluster::of(&[A, B, C]).await;
    cluster.upgrade(&[A]);
    cluster.beat(&[A, B, C], None).await;
    cluster.isolate(&[A]);
    cluster.net().left.insert(A.to_owned());
    Box::pin(cluster.node(A).secede(false)).await.unwrap();
    cluster.beat(&[A], None).await;
    assert_eq!(cluster.node(A).overview().leader.as_deref(), Some(A));
    assert_eq!(cluster.map(A).unwrap().map.level(), FeatureLevel::OLDEST);
}

#[tokio::test(start_paused = true)]
async fn the_log_holds_decisions_instead_of_commands() {
    let cluster = Cluster::of(&[A, B, C]).await;
    cluster.beat(&[A, B, C], None).await;
    cluster.beat(&[A, B], None).await;
    let log = cluster.file(B, "log.json");
    assert!(
        log.contains("Delta") && !log.contains("MarkFailed"),
        "{log}"
    );
    let expected = cluster.map(A).unwrap();
    assert_eq!(expected.map.failed_nodes().collect::<Vec<_>>(), [id(C)]);
    cluster.start(D).await;
    cluster.beat(&[A, B], None).await;
    cluster.stop(B).await;
    cluster.start(B).await;
    for name in [A, B, C, D] {
        assert_eq!(cluster.map(name).as_ref(), Some(&expected), "{name}");
    }
}
