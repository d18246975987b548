//! Placement, elections and the rejection of commands.

use std::collections::BTreeSet;

use shard_replication::{Command, MapError, Partition, PartitionId, PartitionMap, Registration};

use crate::nodes::{id, member, new_map, registration, restarted, stored_without_level};

fn first(map: &PartitionMap) -> &Partition {
    map.partition(PartitionId(0))
        .expect("a map has a partition")
}

fn led_by(map: &PartitionMap, number: u8) -> usize {
    let leaders = map.partitions().filter_map(|(_, it)| it.leader);
    leaders.filter(|it| it.member.node == id(number)).count()
}

fn change_isr(map: &PartitionMap, isr: &[u8]) -> Command {
    Command::ChangeIsr {
        partition: PartitionId(0),
        revision: first(map).revision,
        isr: isr.iter().copied().map(id).collect(),
    }
}

#[test]
fn impossible_sizes_are_refused() {
    let create = |partitions, factor, weight| {
        PartitionMap::new(
            partitions,
            factor,
            [Registration {
                weight,
                ..registration(1)
            }],
        )
    };
    assert_eq!(create(0, 3, 1), Err(MapError::PartitionCount(0)));
    assert_eq!(create(4097, 3, 1), Err(MapError::PartitionCount(4097)));
    assert_eq!(create(1, 0, 1), Err(MapError::NoReplicas));
    assert_eq!(create(1, 3, 0), Err(MapError::NoReplicas));
}

#[test]
fn client_ids_spread_evenly_by_a_fixed_hash() {
    let map = new_map(256, 3);
    // The CRC-32C of this text is the standard's check value, 0xe3069283.
    assert_eq!(map.partition_of("123456789"), PartitionId(127));
    let mut counts = [0; 256];
    for number in 0..102_400 {
        counts[usize::from(map.partition_of(&format!("device-{number}")).0)] += 1;
    }
    assert!(
        counts.iter().all(|it| (300..500).contains(it)),
        "{counts:?}"
    );
}

#[test]
fn replicas_go_to_different_racks_by_weight() {
    let nodes = [("a", 1), ("a", 3), ("b", 1), ("b", 1), ("c", 1), ("d", 0)];
    let founders = (1..)
        .zip(nodes)
        .map(|(number, (rack, weight))| Registration {
            rack: rack.into(),
            weight,
            ..registration(number)
        });
    let map = PartitionMap::new(256, 3, founders).unwrap();
    let held = |number| {
        map.partitions()
            .filter(|(_, it)| it.replicas.contains(&id(number)))
            .count()
    };
    assert_eq!([1, 2, 3, 4, 5, 6].map(held), [64, 192, 128, 128, 256, 0]);
}

#[test]
fn racks_are_too_few_if_named_and_shared_by_replicas() {
    for (racks, expected) in [
        ("a,b,c,c", None),
        (",,,", None),
        ("a,b", None),
        ("a,a,b,b", Some(2)),
        ("a,,", Some(2)),
    ] {
        let founders = (1..)
            .zip(racks.split(','))
            .map(|(number, rack)| Registration {
                rack: rack.into(),
                ..registration(number)
            });
        let map = PartitionMap::new(8, 3, founders).unwrap();
        assert_eq!(map.too_few_racks(), expected, "{racks}");
    }
}

#[test]
fn a_failover_spreads_the_failed_nodes_partitions_and_moves_no_other() {
    let before = new_map(240, 3);
    assert_eq!([1, 2, 3].map(|it| led_by(&before, it)), [80; 3]);
    let mut map = before.clone();
    map.apply(Command::MarkFailed(member(1))).unwrap();
    assert_eq!([1, 2, 3].map(|it| led_by(&map, it)), [0, 120, 120]);
    for ((_, old), (_, new)) in before.partitions().zip(map.partitions()) {
        assert_eq!(
            old.leader.unwrap().member == member(1),
            old.leader != new.leader
        );
    }
}

#[test]
fn a_partition_waits_for_an_in_sync_replica_with_its_data() {
    let mut map = new_map(1, 3);
    for number in 1..=3 {
        map.apply(Command::MarkFailed(member(number))).unwrap();
    }
    assert_eq!(first(&map).isr, BTreeSet::from([id(2), id(3)]));
    map.apply(Command::Register(registration(1))).unwrap();
    map.apply(Command::Register(restarted(2, true))).unwrap();
    assert_eq!(first(&map).leader, None);
    assert_eq!(
        map.apply(Command::Remove(id(3))),
        Err(MapError::LastCopy(PartitionId(0)))
    );
    map.apply(Command::Register(restarted(3, false))).unwrap();
    assert_eq!(led_by(&map, 3), 1);
}

#[test]
fn stale_and_invalid_commands_change_nothing() {
    let mut map = new_map(1, 4);
    let before_restart = change_isr(&map, &[1, 3]);
    map.apply(Command::Register(restarted(3, true))).unwrap();
    let expected = map.clone();
    for (command, error) in [
        (before_restart, MapError::Stale),
        (Command::Register(registration(3)), MapError::Stale),
        (Command::Register(restarted(3, true)), MapError::Stale),
        (Command::MarkFailed(member(3)), MapError::Stale),
        (Command::Remove(id(9)), MapError::Stale),
        (change_isr(&map, &[1]), MapError::InvalidIsr),
        (change_isr(&map, &[2, 3]), MapError::InvalidIsr),
        (change_isr(&map, &[1, 4]), MapError::InvalidIsr),
    ] {
        assert_eq!(map.apply(command), Err(error));
        assert_eq!(map, expected);
    }
}

#[test]
fn a_cluster_of_one_needs_two_copies_once_it_has_had_them() {
    let mut map = new_map(1, 1);
    map.apply(Command::Register(registration(2))).unwrap();
    assert_eq!((first(&map).replicas.len(), first(&map).min_isr), (2, 1));
    map.apply(change_isr(&map, &[1, 2])).unwrap();
    assert_eq!(map.apply(change_isr(&map, &[1])), Err(MapError::InvalidIsr));
}

#[test]
fn the_last_live_in_sync_replica_cannot_be_removed() {
    let mut map = new_map(1, 2);
    map.apply(Command::MarkFailed(member(1))).unwrap();
    assert_eq!(
        map.apply(Command::Remove(id(2))),
        Err(MapError::LastCopy(PartitionId(0)))
    );
    assert_eq!(map.apply(Command::Remove(id(1))), Ok(()));
}

#[test]
fn abandoning_the_whole_isr_promotes_the_replica_that_left_it_last() {
    let mut map = PartitionMap::new(1, 4, (1..=4).map(registration)).unwrap();
    for number in 1..=4 {
        map.apply(Command::MarkFailed(member(number))).unwrap();
    }
    for number in 1..=2 {
        map.apply(Command::Register(registration(number))).unwrap();
    }
    map.apply(Command::Abandon(id(3))).unwrap();
    assert_eq!((first(&map).leader, first(&map).history.0), (None, 0));
    map.apply(Command::Abandon(id(4))).unwrap();
    assert_eq!((led_by(&map, 2), first(&map).history), (1, map.version()));
    assert_eq!(first(&map).min_isr, 2);
}

#[test]
fn a_recovery_is_lossless_only_if_nothing_could_commit_without_the_survivor() {
    for (nodes, is_current, is_lossless) in [(2, true, true), (2, false, false), (3, true, false)] {
        let mut map = new_map(4, nodes);
        assert_eq!(
            map.recover(&BTreeSet::from([id(2)]), is_current),
            is_lossless
        );
        assert_eq!((led_by(&map, 2), map.is_unreplicated()), (4, true));
        assert_eq!(first(&map).history.0 == 0, is_lossless);
    }
}

#[test]
fn a_node_from_another_map_gets_a_later_generation() {
    let (mut map, mut newcomer) = (new_map(1, 2), registration(3));
    newcomer.min_version.0 = 500;
    map.apply(Command::Register(newcomer)).unwrap();
    assert_eq!(map.generation(id(3)).unwrap().0, 501);
    assert_eq!(
        map.apply(Command::Register(registration(3))),
        Err(MapError::Stale)
    );
}

#[test]
fn an_import_is_awaited_until_it_ends_or_its_node_is_removed() {
    let mut map = new_map(1, 1);
    map.await_imports([id(1), id(2)]);
    map.apply(Command::Imported(id(1))).unwrap();
    assert_eq!(map.importing().collect::<Vec<_>>(), [id(2)]);
    map.apply(Command::Abandon(id(2))).unwrap();
    assert_eq!(map.importing().next(), None);
}

#[test]
fn a_partition_below_its_minimum_gets_a_substitute_at_once_except_in_a_replay_of_level_1() {
    for (mut map, expected) in [
        (new_map(1, 5), [3, 4]),
        (stored_without_level(&new_map(1, 5)), [3, 3]),
    ] {
        let replicas = [1, 2].map(|number| {
            map.apply(Command::MarkFailed(member(number))).unwrap();
            first(&map).replicas.len()
        });
        assert_eq!(replicas, expected);
        assert_eq!(first(&map).isr, [id(2), id(3)].into());
        // Without a live copy, a further replica could not be filled, and the empty one must not lead.
        map.apply(Command::MarkFailed(member(3))).unwrap();
        assert_eq!(
            (first(&map).replicas.len(), first(&map).leader),
            (expected[1], None)
        );
    }
}

#[test]
fn a_leader_that_resigns_leaves_every_isr_and_is_not_elected_again() {
    let mut map = new_map(6, 3);
    // A mere failure would leave it in an ISR of two.
    map.apply(Command::MarkFailed(member(3))).unwrap();
    let resign = Command::Resign(PartitionId(0), first(&map).leader.unwrap());
    map.apply(resign.clone()).unwrap();
    assert_eq!(led_by(&map, 2), 6);
    map.apply(Command::Register(registration(1))).unwrap();
    assert_eq!(map.apply(resign), Err(MapError::Stale));
    map.apply(Command::MarkFailed(member(2))).unwrap();
    assert!(
        map.partitions()
            .all(|(_, it)| it.leader.is_none() && it.isr == [id(2)].into())
    );
}
