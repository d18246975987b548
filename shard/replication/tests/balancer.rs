//! Planned moves, and the convergence of the balancer.

use cluster_link::FeatureLevel;
use shard_replication::{
    Balancer, Command, MapError, Move, MoveStep, PartitionId, PartitionMap, Registration,
};
use wire_message::Instant;

use crate::nodes::{TIMEOUT, id, member, new_map, registration, restarted};

fn apply(map: &mut PartitionMap, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        assert_eq!(map.apply(command), Ok(()));
    }
}

fn catch_up(map: &mut PartitionMap) {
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
    assert!(!map.has_moves(|_| true));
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
    assert!(!map.has_moves(|_| true));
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
    assert!(!map.has_moves(|_| true));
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

/// Its leaders go to their followers at once, which can leave a surplus that only they can even out.
#[test]
fn a_drain_of_one_node_in_five_moves_few_leaders_twice() {
    let mut map = new_map(60, 5);
    leader_changes(&mut map);
    apply(
        &mut map,
        [Command::Register(Registration {
            weight: 0,
            ..registration(1)
        })],
    );
    let changes = leader_changes(&mut map);
    let repeated: usize = changes.iter().map(|it| it.saturating_sub(1)).sum();
    assert!(repeated <= 2, "{changes:?}");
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
    map.raise_level(FeatureLevel::SELF_HEALING);
    apply(&mut map, [1, 2].map(member).map(Command::MarkFailed));
    assert!(map.partitions().any(|(_, it)| it.replicas.len() == 4));
    apply(&mut map, [1, 2].map(registration).map(Command::Register));
    assert_eq!(leader_changes(&mut map).iter().max(), Some(&1));
    assert!(map.partitions().all(|(_, it)| it.replicas.len() == 3));
}
