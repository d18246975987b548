//! Planned moves, and the convergence of the balancer.

use std::collections::BTreeSet;

use cluster_link::FeatureLevel;
use scripts_golden::Random;
use shard_replication::{
    Balancer, Command, MapError, Member, Move, MoveStep, PartitionId, PartitionMap, Registration,
};
use wire_message::Instant;

use crate::nodes::{TIMEOUT, id, member, new_map, registration, restarted, with_shards};

pub(crate) fn apply(map: &mut PartitionMap, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        assert_eq!(map.apply(command), Ok(()));
    }
}

pub(crate) fn catch_up(map: &mut PartitionMap) {
    let behind = map.partitions().filter(|(_, it)| it.isr != it.replicas);
    let commands: Vec<_> = behind
        .map(|(partition, it)| Command::ChangeIsr {
            partition,
            revision: it.revision,
            isr: it.replicas.clone(),
        })
        .collect();
    apply(map, commands);
}

fn round(balancer: &mut Balancer, map: &PartitionMap, timeouts: u32) -> Vec<Command> {
    let mut commands = Vec::new();
    balancer.balance(map, Instant::ZERO + TIMEOUT * timeouts, &mut commands);
    commands
}

/// Registers nodes and balances, with a change of controller. Returns each node's replicas and leaders.
fn converge(
    mut map: PartitionMap,
    nodes: impl IntoIterator<Item = Registration>,
) -> Vec<(usize, usize)> {
    apply(&mut map, nodes.into_iter().map(Command::Register));
    let mut balancer = Balancer::new(TIMEOUT);
    for time in 0..50 {
        if time == 5 {
            balancer = Balancer::new(TIMEOUT);
        }
        catch_up(&mut map);
        let commands = round(&mut balancer, &map, time);
        assert!(time < 40 || commands.is_empty(), "{commands:?}");
        apply(&mut map, commands);
        assert!(map.partitions().all(|(_, it)| it.isr.len() >= it.min_isr));
    }
    let counts = map.live_nodes().map(|node| {
        let held = map
            .partitions()
            .filter(|(_, it)| it.replicas.contains(&node.member.node));
        let leaders = map.partitions().filter_map(|(_, it)| it.leader);
        (
            held.count(),
            leaders.filter(|it| it.member == node.member).count(),
        )
    });
    counts.collect()
}

fn move_first(map: &mut PartitionMap, step: MoveStep, number: u8) -> Result<(), MapError> {
    let (partition, state) = map.partitions().next().expect("a map has a partition");
    let command = Command::Move(Move {
        partition,
        revision: state.revision,
        step,
        node: id(number),
    });
    map.apply(command.clone())?;
    assert_eq!(map.apply(command), Err(MapError::Stale));
    Ok(())
}

#[test]
fn restarted_and_new_nodes_get_their_share() {
    assert_eq!(
        converge(new_map(60, 3), [restarted(1, false)]),
        [(60, 20); 3]
    );
    assert_eq!(converge(new_map(60, 3), [registration(4)]), [(45, 15); 4]);
    let single = PartitionMap::new(60, 1, [registration(1)]).expect("the sizes are valid");
    assert_eq!(converge(single, [registration(2)]), [(30, 30); 2]);
}

#[test]
fn shares_follow_weights_and_racks() {
    let weighted = |weight| Registration {
        weight,
        ..registration(1)
    };
    assert_eq!(
        converge(new_map(60, 3), [weighted(2)]),
        [(60, 30), (60, 15), (60, 15)]
    );
    assert_eq!(
        converge(new_map(60, 4), [weighted(0)]),
        [(0, 0), (60, 20), (60, 20), (60, 20)]
    );
    let apart = Registration {
        rack: "other".to_owned(),
        ..registration(4)
    };
    assert_eq!(
        converge(new_map(60, 3), [apart]),
        [(40, 15), (40, 15), (40, 15), (60, 15)]
    );
}

#[test]
fn rounds_are_paced_and_need_stable_nodes() {
    let (mut map, mut balancer) = (new_map(256, 3), Balancer::new(TIMEOUT));
    assert!((0..10).all(|time| round(&mut balancer, &map, time).is_empty()));
    apply(&mut map, [Command::Register(restarted(1, false))]);
    catch_up(&mut map);
    let sizes = [10, 12, 13, 13, 14].map(|time| round(&mut balancer, &map, time).len());
    assert_eq!(sizes, [0, 0, 8, 0, 8]);
    apply(&mut map, [Command::MarkFailed(member(3))]);
    assert!(!map.has_moves());
    assert!((15..25).all(|time| round(&mut balancer, &map, time).is_empty()));
}

#[test]
fn a_move_fences_the_old_leader_which_keeps_its_other_partitions() {
    let before = new_map(6, 3);
    let mut map = before.clone();
    assert_eq!(move_first(&mut map, MoveStep::Lead, 2), Ok(()));
    assert_eq!(map.epoch(), map.version().as_epoch());
    assert_eq!(map.generation(id(1)), Some(map.version()));
    assert_eq!(map.generation(id(2)), before.generation(id(2)));
    assert!(map.partitions().skip(1).eq(before.partitions().skip(1)));
}

#[test]
fn a_replica_is_dropped_once_replaced_and_returns_in_a_new_epoch() {
    let (mut map, invalid) = (new_map(1, 4), Err(MapError::InvalidMove));
    let epoch = map.epoch();
    assert_eq!(move_first(&mut map, MoveStep::AddReplica, 4), Ok(()));
    assert_eq!(move_first(&mut map, MoveStep::Lead, 4), invalid);
    assert_eq!(move_first(&mut map, MoveStep::DropReplica, 2), invalid);
    catch_up(&mut map);
    assert_eq!(move_first(&mut map, MoveStep::DropReplica, 1), invalid);
    assert_eq!(move_first(&mut map, MoveStep::DropReplica, 2), Ok(()));
    assert_eq!(map.epoch(), epoch);
    assert_eq!(move_first(&mut map, MoveStep::AddReplica, 2), Ok(()));
    let leader = map.partition(PartitionId(0)).and_then(|it| it.leader);
    assert_eq!(leader.map(|it| it.epoch), Some(map.version().as_epoch()));
}

/// Applies the moves that node 1 offers at `rate`, and returns their number.
fn release(balancer: &mut Balancer, map: &mut PartitionMap, rate: u16, millis: u64) -> usize {
    let (mut commands, now) = (Vec::new(), Instant::from_millis(millis));
    catch_up(map);
    balancer.release(map, [(id(1), rate)].into(), now, &mut commands);
    apply(map, commands.clone());
    commands.len()
}

#[test]
fn a_node_releases_its_surplus_at_its_own_rate() {
    let (mut map, mut balancer) = (new_map(60, 1), Balancer::new(TIMEOUT));
    apply(&mut map, [2, 3].map(registration).map(Command::Register));
    let moves = [(5, 0), (5, 999), (5, 1000), (u16::MAX, 2000)];
    let moves = moves.map(|(rate, millis)| release(&mut balancer, &mut map, rate, millis));
    assert_eq!(moves, [5, 0, 5, 30]);
    assert!(!map.has_moves());
}

#[test]
fn an_evacuated_node_keeps_only_copies_that_nobody_can_take_or_needs() {
    for (nodes, keeps_copies, min_isr) in [(2, false, 1), (3, true, 2), (4, false, 2)] {
        let (mut map, mut balancer) = (new_map(60, nodes), Balancer::new(TIMEOUT));
        let drained = Registration {
            weight: 0,
            ..registration(1)
        };
        apply(&mut map, [Command::Register(drained)]);
        assert!(map.dependent_partitions(id(1)) > 0);
        while release(&mut balancer, &mut map, u16::MAX, 0) > 0 {}
        assert_eq!(map.dependent_partitions(id(1)), 0);
        for (_, it) in map.partitions() {
            assert_eq!(
                (it.isr.contains(&id(1)), it.min_isr),
                (keeps_copies, min_isr)
            );
        }
    }
}

/// Balances to the end, and returns how often each partition got a new leader epoch.
fn leader_changes(map: &mut PartitionMap) -> Vec<usize> {
    let (mut balancer, mut changes) = (Balancer::new(TIMEOUT), vec![0; map.partitions().count()]);
    for time in 0..30 {
        catch_up(map);
        let before = map.clone();
        apply(map, round(&mut balancer, &before, time));
        for ((id, old), (_, new)) in before.partitions().zip(map.partitions()) {
            changes[usize::from(id.0)] += usize::from(old.leader != new.leader);
        }
    }
    assert!(!map.has_moves());
    changes
}

#[test]
fn one_change_moves_a_leader_at_most_once() {
    let drained = Registration {
        weight: 0,
        ..registration(1)
    };
    for (nodes, changed) in [
        (3, vec![restarted(1, false)]),
        (5, vec![restarted(1, false)]),
        (3, vec![registration(4)]),
        (4, vec![registration(5)]),
        (3, vec![registration(4), registration(5)]),
        (3, (4..=6).map(registration).collect()),
        (4, vec![drained]),
    ] {
        let (mut map, case) = (new_map(60, nodes), format!("{nodes} nodes, {changed:?}"));
        leader_changes(&mut map);
        apply(&mut map, changed.into_iter().map(Command::Register));
        assert_eq!(leader_changes(&mut map).iter().max(), Some(&1), "{case}");
    }
}

fn leaders(map: &PartitionMap) -> Vec<Option<Member>> {
    let all = map.partitions();
    all.map(|(_, it)| Some(it.leader?.member)).collect()
}

/// Balances to the end, while node 1 offers `rate`. Checks the pace, and that no leader moves twice.
pub(crate) fn settle(map: &mut PartitionMap, rate: u16, case: &str) {
    let (mut balancer, mut moved) = (Balancer::new(TIMEOUT), BTreeSet::new());
    for time in 0..200 {
        catch_up(map);
        let (mut commands, before) = (Vec::new(), moved.len());
        let now = Instant::ZERO + TIMEOUT * time;
        if rate > 0 {
            balancer.release(map, [(id(1), rate)].into(), now, &mut commands);
        }
        if commands.is_empty() {
            balancer.balance(map, now, &mut commands);
        }
        if !map.has_moves() {
            assert_eq!(commands, [], "{case}");
            return;
        }
        for command in &commands {
            if let Command::Move(it) = command
                && it.step == MoveStep::Lead
            {
                assert!(moved.insert(it.partition), "{case}: {it:?}");
            }
        }
        assert!(moved.len() - before <= rate.max(8).into(), "{case}");
        apply(map, commands);
    }
    unreachable!("{case}: the moves do not end");
}

/// A node is added, drained, restarted or removed, returns, or gets another weight or rack.
fn random_change(map: &mut PartitionMap, random: &mut Random, new: u8) {
    let nodes: Vec<_> = map.live_nodes().cloned().collect();
    let mut node = nodes[random.below(nodes.len())].clone();
    match random.below(7) {
        0 => node = with_shards(new, [1, 4][random.below(2)]),
        1 => node.weight = 0,
        2 => node.member.incarnation.0 += 1,
        3 => {
            // The last copy of a partition is refused.
            _ = map.apply(Command::Remove(node.member.node));
            return;
        }
        4 => apply(map, [Command::MarkFailed(node.member)]),
        5 => node.weight = node.weight % 3 + 1,
        _ => node.rack = random.below(3).to_string(),
    }
    if map.live_node(node.member.node) != Some(&node) {
        apply(map, [Command::Register(node)]);
    }
}

#[test]
fn no_change_moves_a_leader_twice_in_a_cluster_of_any_size() {
    for seed in 1..=60 {
        let mut random = Random::new(seed);
        let numbers = (1..=12).take(1 + random.below(12));
        let founders: Vec<_> = numbers
            .map(|it| with_shards(it, [1, 2, 3, 16][random.below(4)]))
            .collect();
        let partitions = [1, 8, 31, 60, 256][random.below(5)];
        let factor = [1, 2, 3, 3, 5][random.below(5)];
        let mut map = PartitionMap::new(partitions, factor, founders).unwrap();
        map.start_at(FeatureLevel::LATEST);
        assert!(!map.has_moves(), "seed {seed}");
        for new in 20..28 {
            random_change(&mut map, &mut random, new);
            let rate = [0, 3, u16::MAX][random.below(3)];
            settle(&mut map, rate, &format!("seed {seed}, change {new}"));
            assert!(map.partitions().all(|(_, it)| it.replicas.len() <= factor));
        }
    }
}

#[test]
fn a_drain_moves_each_leader_at_most_once_and_leaves_even_shares() {
    for nodes in 3..=7 {
        let mut map = new_map(60, nodes);
        leader_changes(&mut map);
        let drained = Registration {
            weight: 0,
            ..registration(1)
        };
        apply(&mut map, [Command::Register(drained)]);
        assert_eq!(leader_changes(&mut map).iter().max(), Some(&1), "{nodes}");
        for number in 2..=nodes {
            let led = leaders(&map)
                .into_iter()
                .filter(|it| *it == Some(member(number)));
            assert!(
                led.count().abs_diff(60 / usize::from(nodes - 1)) <= 1,
                "{nodes}"
            );
        }
    }
}

#[test]
fn a_node_reaches_its_share_while_the_others_release_nothing() {
    for changed in [restarted(3, false), registration(4)] {
        let (mut map, mut balancer) = (new_map(256, 3), Balancer::new(TIMEOUT));
        apply(&mut map, [Command::Register(changed)]);
        assert!(map.exceeds_share(id(1)));
        while release(&mut balancer, &mut map, u16::MAX, 0) > 0 {}
        assert!(!map.exceeds_share(id(1)));
        assert!(map.exceeds_share(id(2)));
    }
}

#[test]
fn a_fourth_node_moves_only_its_share_of_the_leaders() {
    let mut map = new_map(60, 3);
    apply(&mut map, [Command::Register(registration(4))]);
    assert_eq!(leader_changes(&mut map).iter().sum::<usize>(), 15);
}

#[test]
fn surplus_replicas_are_dropped_when_the_failed_nodes_return() {
    let mut map = new_map(60, 5);
    apply(&mut map, [1, 2].map(member).map(Command::MarkFailed));
    assert!(map.partitions().any(|(_, it)| it.replicas.len() == 4));
    apply(&mut map, [1, 2].map(registration).map(Command::Register));
    assert_eq!(leader_changes(&mut map).iter().max(), Some(&1));
    assert!(map.partitions().all(|(_, it)| it.replicas.len() == 3));
}
