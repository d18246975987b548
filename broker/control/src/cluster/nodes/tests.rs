//! Tests of the member table and the admission of peers, without shards.

use core::time::Duration;

use cluster_link::link::Removed;
use cluster_link::membership::{ClusterKey, Keyring, Profile};
use store_model::UnixMillis;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::cluster::level::LevelGate;
use crate::cluster::tls::Tls;

/// The number of local shards.
pub(in crate::cluster) const SHARDS: usize = 2;

const OTHER: NodeId = NodeId([2; 16]);

const NOW: UnixMillis = UnixMillis(1000);

fn latest() -> Release {
    Release {
        version: "1.2.3".into(),
        level: FeatureLevel::LATEST,
    }
}

/// An empty member table, and the receiver of its commands to the shards.
pub(in crate::cluster) fn nodes() -> (Arc<Nodes>, UnboundedReceiver<(ShardId, ClusterCommand)>) {
    let (commands, sent) = mpsc::unbounded_channel();
    let own = LocalNode {
        cluster: "c".into(),
        name: "n".into(),
        node: NodeId([1; 16]),
        run: 1,
        address: "127.0.0.1:1".parse().unwrap_or_else(|_| unreachable!()),
        keys: Keyring {
            sending: ClusterKey::new(&[7; 32]),
            accepted: None,
        },
        level: LevelGate::new(latest()),
        tls: Tls::default(),
        replication: shard_runtime::ReplicatedMode {
            partitions: Some(8),
            replicas: 3,
            failover_timeout: Duration::from_secs(3),
            session_wait: Duration::from_secs(5),
            will_grace_s: 30,
            log_bytes_max: 1 << 20,
        },
    };
    let metrics = (0..SHARDS).map(|_| Arc::default()).collect();
    let nodes = Nodes::new(
        own,
        100,
        SHARDS,
        commands,
        mpsc::unbounded_channel().0,
        metrics,
    );
    (Arc::new(nodes), sent)
}

/// A partition map whose only node is the local one.
pub(in crate::cluster) fn map_of(nodes: &Nodes) -> Arc<PartitionMap> {
    let founder = shard_replication::Registration {
        member: shard_replication::Member {
            node: nodes.own.node,
            incarnation: shard_replication::Incarnation(1),
        },
        rack: String::new(),
        weight: 1,
        lost_data: false,
        min_version: shard_replication::Version(0),
        shards: None,
    };
    Arc::new(PartitionMap::new(8, 3, [founder]).expect("the sizes are valid"))
}

/// Another node, as gossip reports it.
pub(in crate::cluster) fn other(run: u64, weight: u16) -> Member {
    let address = "127.0.0.1:1".parse().unwrap_or_else(|_| unreachable!());
    let mut profile = Profile::new("other", address);
    profile.weight = weight;
    latest().announce(&mut profile);
    Member {
        node: OTHER,
        run,
        profile: Arc::new(profile),
    }
}

/// Whether this incarnation of the other node may connect.
fn admits(nodes: &Nodes, run: u64) -> bool {
    nodes.admits(&LinkIdentity {
        levels: nodes.own.level.levels(),
        node: OTHER,
        run,
        shard: 0,
        shards: 1,
    })
}

#[tokio::test]
async fn a_forgotten_node_may_connect_once_gossip_reports_it() {
    let (nodes, _orders) = nodes();
    assert!(admits(&nodes, 5), "an unknown node is admitted");
    nodes.up(&other(5, 100));
    nodes.down(OTHER);
    assert!(admits(&nodes, 5), "it may be back before gossip knows");
    nodes.table().nodes[0].state = MemberState::Gone;
    assert!(!admits(&nodes, 5));
    nodes.up(&other(5, 100));
    assert!(admits(&nodes, 5));
}

#[tokio::test]
async fn an_older_incarnation_may_not_connect() {
    let (nodes, _orders) = nodes();
    nodes.up(&other(5, 100));
    assert!(!admits(&nodes, 4) && admits(&nodes, 5));
    assert!(admits(&nodes, 6), "it has started again");
}

#[tokio::test]
async fn a_detached_node_marks_its_peers_down_and_stops_dialling() {
    let (nodes, mut commands) = nodes();
    nodes.up(&other(5, 100));
    nodes.detach();
    let known = nodes.view().members.remove(0);
    assert_eq!((known.state, known.address), (MemberState::Down, None));
    let mut down = 0;
    while let Ok((_, command)) = commands.try_recv() {
        down += usize::from(matches!(command, ClusterCommand::Down(_)));
    }
    assert_eq!(down, SHARDS);
    nodes.add_missing([other(5, 100)].into_iter());
    assert_eq!(nodes.view().members[0].state, MemberState::Down);
    assert!(!admits(&nodes, 6), "no peer is admitted");
    assert!(!nodes.connect(ShardId(0), ClusterCommand::Compare));
    assert!(
        commands.try_recv().is_err(),
        "a pending connection is dropped"
    );
    assert_eq!(nodes.remove("other", NOW), Err(DepartureError::Left));
}

/// The number of `Forget` commands since the last call.
fn forgotten(commands: &mut UnboundedReceiver<(ShardId, ClusterCommand)>) -> usize {
    let commands = core::iter::from_fn(|| commands.try_recv().ok());
    let forget = commands.filter(|(_, command)| matches!(command, ClusterCommand::Forget(_)));
    forget.count()
}

#[tokio::test]
async fn a_node_that_is_removed_is_forgotten_once_it_leads_nothing_and_joins_as_a_new_one() {
    let (nodes, mut commands) = nodes();
    nodes.up(&other(5, 100));
    for (name, error) in [
        ("other", DepartureError::Up),
        ("n", DepartureError::Own),
        ("nobody", DepartureError::Unknown),
    ] {
        assert_eq!(nodes.remove(name, NOW), Err(error));
    }
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut commands), 0);
    assert_eq!(nodes.remove(&OTHER.to_string(), NOW), Ok(()));
    assert_eq!(forgotten(&mut commands), 0, "without a map it may lead");
    nodes.set_map(map_of(&nodes));
    assert_eq!(forgotten(&mut commands), SHARDS);
    assert!(nodes.view().members.is_empty());
    assert_eq!(nodes.remove("other", NOW), Err(DepartureError::Unknown));
    nodes.up(&other(6, 100));
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut commands), 0, "the removal is cancelled");
    assert_eq!(nodes.view().members[0].state, MemberState::Down);
}

#[tokio::test]
async fn a_node_that_is_removed_elsewhere_is_forgotten_when_it_is_down_here_too() {
    let (nodes, mut commands) = nodes();
    nodes.set_map(map_of(&nodes));
    let removed = |run, at| Removed {
        node: OTHER.0,
        run,
        at,
    };
    let replicated = || -> Vec<Removed> {
        let removals = nodes.removals().borrow().clone();
        removals.into_iter().filter_map(Removal::message).collect()
    };
    nodes.up(&other(5, 100));
    nodes.record_removal(removed(5, 1));
    assert_eq!(nodes.view().members[0].state, MemberState::Up);
    assert_eq!(replicated(), [removed(5, 1)], "others may not know yet");
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut commands), SHARDS);
    // The node was only unreachable, and a peer repeats the stale removal.
    nodes.up(&other(5, 100));
    nodes.record_removal(removed(5, 1));
    assert!(replicated().is_empty());
    nodes.down(OTHER);
    assert_eq!(forgotten(&mut commands), 0);
    nodes.record_removal(removed(4, 2));
    assert_eq!(
        forgotten(&mut commands),
        0,
        "the removal is for an older incarnation"
    );
    nodes.record_removal(removed(5, 3));
    assert_eq!(forgotten(&mut commands), SHARDS);
}

#[tokio::test]
async fn a_full_table_reuses_the_number_of_a_forgotten_node() {
    let (nodes, mut commands) = nodes();
    let member = |number: u8| Member {
        node: NodeId([number; 16]),
        ..other(5, 100)
    };
    for number in (2..).take(PEERS_MAX - 1) {
        nodes.up(&member(number));
    }
    let new = member(200);
    nodes.up(&new);
    assert!(
        !nodes.table().numbers.contains_key(&new.node),
        "the table is full"
    );
    nodes.table().nodes[7].state = MemberState::Gone;
    while commands.try_recv().is_ok() {}
    // The new node keeps connecting, but gossip raises no second event for it.
    let identity = LinkIdentity {
        levels: nodes.own.level.levels(),
        node: new.node,
        run: new.run,
        shard: 0,
        shards: 1,
    };
    assert!(nodes.incarnation(&identity).is_none());
    nodes.add_missing([member(2), new.clone()].into_iter());
    let known = nodes.view().members.remove(7);
    assert_eq!(known.state, MemberState::Up);
    assert_eq!(known.address, Some(new.profile.address));
    let numbers = nodes.table().numbers.clone();
    assert_eq!(numbers.get(&new.node), Some(&Peer(7)));
    assert!(!numbers.contains_key(&member(9).node));
    let first = commands.try_recv();
    assert!(
        matches!(first, Ok((_, ClusterCommand::Members(_)))),
        "the member set is sent first: {first:?}"
    );
}

#[tokio::test]
async fn a_node_is_replaced_by_a_live_one_of_its_name_unless_that_is_the_default() {
    let default = broker_config::load(None, []).expect("the defaults are valid");
    for (name, is_replaced) in [("other", true), (&*default.config.node.name, false)] {
        let (nodes, _orders) = nodes();
        let mut profile = Profile::new(name, nodes.own.address);
        latest().announce(&mut profile);
        let member = |node| Member {
            node,
            run: 1,
            profile: Arc::new(profile.clone()),
        };
        let replaced = || -> Vec<bool> {
            let members = nodes.view().members;
            members.iter().map(|member| member.is_replaced).collect()
        };
        nodes.up(&member(OTHER));
        nodes.down(OTHER);
        assert_eq!(replaced(), [false]);
        nodes.up(&member(NodeId([3; 16])));
        assert_eq!(replaced(), [is_replaced, false]);
    }
}

#[tokio::test]
async fn a_node_before_the_previous_release_is_disconnected_until_it_is_upgraded() {
    let (nodes, mut sent) = nodes();
    let gate = &nodes.own.level;
    let counts = || (nodes.view().count(MemberState::Up), gate.refused().len());
    let identity = LinkIdentity {
        node: OTHER,
        ..nodes.identity(ShardId(0))
    };
    // A handshake states no version.
    gate.check(&identity).unwrap();
    let peer = nodes.incarnation(&identity).unwrap().peer;
    while sent.try_recv().is_ok() {}

    let mut old = other(1, 100);
    Arc::make_mut(&mut old.profile).tags = ["version=0.6.0".into(), "level=3".into()].into();
    nodes.up(&old);
    assert_eq!(counts(), (0, 1));
    assert!(matches!(sent.try_recv(), Ok((_, ClusterCommand::Down(it))) if it == peer));
    let reason = gate.until_refused(OTHER).await;
    assert!(reason.starts_with("it runs Skein 0.6.0, and this node runs Skein 1.2.3"));
    assert_eq!(gate.check(&identity).unwrap_err().to_string(), reason);
    assert!(nodes.view().text().contains(&reason));

    nodes.up(&other(2, 100));
    assert_eq!(counts(), (1, 0));
    gate.check(&identity).unwrap();
    nodes.down(OTHER);
    assert_eq!(nodes.supported_level(OTHER), None);
}

#[tokio::test]
async fn a_node_is_down_once_the_feature_level_has_passed_it() {
    let (nodes, _sent) = nodes();
    let (gate, member) = (&nodes.own.level, other(1, 100));
    nodes.up(&member);
    gate.resume(FeatureLevel(FeatureLevel::LATEST.0 + 1))
        .unwrap_err();
    nodes.review(core::iter::once(member));
    assert_eq!(nodes.view().count(MemberState::Up), 0);
    assert_eq!(
        gate.refused()[0].max_feature_level,
        Some(FeatureLevel::LATEST.0)
    );
}

#[test]
fn a_stored_level_below_the_oldest_is_not_stated() {
    let gate = LevelGate::new(latest());
    gate.resume(FeatureLevel::FIRST).unwrap();
    assert_eq!(gate.levels().active, FeatureLevel::OLDEST);
}

#[tokio::test]
async fn a_node_that_is_live_in_the_map_is_not_forgotten() {
    use shard_replication::Command;

    let (nodes, mut commands) = nodes();
    let mut map = Arc::unwrap_or_clone(map_of(&nodes));
    let mut peer = map.live_nodes().next().unwrap().clone();
    peer.member.node = OTHER;
    map.apply(Command::Register(peer.clone())).unwrap();
    nodes.up(&other(1, 100));
    nodes.down(OTHER);
    assert_eq!(nodes.remove("other", NOW), Ok(()));
    nodes.set_map(Arc::new(map.clone()));
    assert_eq!(forgotten(&mut commands), 0);
    map.apply(Command::MarkFailed(peer.member)).unwrap();
    nodes.set_map(Arc::new(map));
    assert_eq!(forgotten(&mut commands), SHARDS);
}
