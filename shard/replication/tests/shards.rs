//! The balance over the shards of each node.

use std::collections::BTreeSet;

use cluster_link::FeatureLevel;
use shard_replication::{Balancer, Command, PartitionMap, Registration};
use wire_message::Instant;

use crate::balancer::{apply, catch_up, settle};
use crate::controller::{decide, heartbeat};
use crate::nodes::{TIMEOUT, member, new_map, with_shards};

fn nodes(shards: &[u16]) -> impl Iterator<Item = Registration> {
    (1..)
        .zip(shards)
        .map(|(number, count)| with_shards(number, *count))
}

fn founded(partitions: u16, shards: &[u16]) -> PartitionMap {
    let mut map = PartitionMap::new(partitions, 3, nodes(shards)).expect("the sizes are valid");
    map.start_at(FeatureLevel::LATEST);
    map
}

/// Every shard leads, and is within two leaders and two replicas of its node's mean.
fn assert_even(map: &PartitionMap) {
    for node in map.live_nodes() {
        let shards = node.shards.map_or(1, |it| it.get().into());
        let (mut led, mut held) = (vec![0; shards], vec![0; shards]);
        for (id, it) in map.partitions() {
            let shard = id.shard(shards).index();
            led[shard] += usize::from(it.leader.is_some_and(|it| it.member == node.member));
            held[shard] += usize::from(it.replicas.contains(&node.member.node));
        }
        for counts in [led, held] {
            let total: usize = counts.iter().sum();
            let is_even = |it: &usize| *it > 0 && (it * shards).abs_diff(total) <= 2 * shards;
            assert!(counts.iter().all(is_even), "{counts:?}");
        }
    }
}

const SIZES: [(u16, &[u16]); 6] = [
    (256, &[3; 3]),
    (256, &[1, 2, 3]),
    (256, &[2; 2]),
    (256, &[15; 5]),
    (256, &[2, 4, 8, 3, 6, 12]),
    (4096, &[60; 24]),
];

#[test]
fn a_new_map_uses_all_shards_and_needs_no_move() {
    for (partitions, shards) in SIZES {
        let map = founded(partitions, shards);
        assert_even(&map);
        assert!(!map.has_moves());
    }
}

#[test]
fn the_automatic_count_suits_the_founders_and_allows_for_growth() {
    let count = |shards: &[u16]| PartitionMap::automatic_count(&nodes(shards).collect::<Vec<_>>());
    // The tests of the balance and of failovers use these.
    assert_eq!([count(&[3; 3]), count(&[60; 24])], [256, 4096]);
    assert_eq!(
        [count(&[]), count(&[1]), count(&[128; 128])],
        [256, 256, 4096]
    );
    assert_eq!(
        [1, 2, 3, 5].map(|it| count(&vec![15; it])),
        [512, 512, 512, 1024]
    );
    let replicant = Registration {
        weight: 0,
        ..with_shards(2, 128)
    };
    assert_eq!(
        PartitionMap::automatic_count(&[with_shards(1, 15), replicant]),
        512
    );
}

#[test]
fn a_map_with_less_than_two_partitions_per_shard_recommends_more() {
    let recommended = |partitions, shards: &[u16]| {
        PartitionMap::new(partitions, 3, nodes(shards))
            .unwrap()
            .recommended_count()
    };
    assert_eq!(recommended(256, &[32; 4]), None);
    assert_eq!(recommended(256, &[43; 3]), Some(2048));
    assert_eq!(recommended(4096, &[128; 17]), None);
}

#[test]
fn a_grown_or_upgraded_cluster_comes_to_use_all_shards() {
    for (partitions, shards) in &SIZES[..5] {
        for founders in [1, shards.len().try_into().unwrap()] {
            let mut map = new_map(*partitions, founders);
            for node in nodes(shards) {
                map.apply(Command::Register(node)).unwrap();
            }
            settle(&mut map, 0, &format!("{shards:?}"));
            assert_even(&map);
        }
    }
}

#[test]
fn a_large_upgraded_cluster_comes_to_use_all_shards() {
    let mut map = new_map(4096, 24);
    for node in nodes(&[60; 24]) {
        map.apply(Command::Register(node)).unwrap();
    }
    let mut balancer = Balancer::new(TIMEOUT);
    for _ in 0..5 {
        let rates = map.live_nodes().map(|it| (it.member.node, u16::MAX));
        let mut commands = Vec::new();
        balancer.release(&map, rates.collect(), Instant::ZERO, &mut commands);
        apply(&mut map, commands);
        catch_up(&mut map);
    }
    assert!(!map.has_moves());
    assert_even(&map);
    assert!(successors(&map) >= 18);
}

/// The number of nodes that take over when node 1 fails.
fn successors(before: &PartitionMap) -> usize {
    let mut map = before.clone();
    map.apply(Command::MarkFailed(member(1)))
        .expect("it is live");
    let leaders = map.partitions().filter_map(|(_, it)| it.leader);
    let new = leaders.filter(|it| it.epoch == map.epoch());
    new.map(|it| it.member).collect::<BTreeSet<_>>().len()
}

#[test]
fn a_failover_spreads_over_the_survivors() {
    for (partitions, shards) in [
        (256, &[1; 6][..]),
        (256, &[3; 3]),
        (256, &[3; 9]),
        (4096, &[60; 24]),
    ] {
        let map = founded(partitions, shards);
        assert_eq!(successors(&map), shards.len() - 1);
    }
}

#[test]
fn up_to_three_nodes_of_one_shard_lead_in_rotation() {
    for count in 1..=3 {
        let map = founded(256, &vec![1; count.into()]);
        assert!(map.partitions().eq(new_map(256, count).partitions()));
    }
}

#[test]
fn an_upgraded_map_learns_of_shards_from_the_heartbeats() {
    let mut heard = [heartbeat(1, &[])];
    heard[0].registration = with_shards(1, 3);
    assert_eq!(
        decide(&new_map(8, 1), 0, &heard),
        [Command::Register(with_shards(1, 3))]
    );
}
