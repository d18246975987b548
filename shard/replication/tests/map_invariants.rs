//! The rules of the map on which the safety of the logs depends.

use shard_replication::{Command, MapError, PartitionId, PartitionMap};

use crate::nodes::{id, member, new_map, registration, restarted};

const PARTITION: PartitionId = PartitionId(0);

fn proposal(map: &PartitionMap, isr: &[u8]) -> Command {
    Command::ChangeIsr {
        partition: PARTITION,
        revision: map.partition(PARTITION).expect("it exists").revision,
        isr: isr.iter().copied().map(id).collect(),
    }
}

#[test]
fn any_change_of_a_replicas_node_voids_earlier_proposals() {
    let mut before = new_map(1, 3);
    before.apply(proposal(&before, &[1, 2])).unwrap();
    let late = proposal(&before, &[1, 2, 3]);
    let mut evacuated = registration(3);
    evacuated.weight = 0;
    for change in [
        Command::Register(restarted(3, true)),
        Command::Register(restarted(3, false)),
        Command::Register(evacuated),
        Command::MarkFailed(member(3)),
        Command::Remove(id(3)),
        Command::Abandon(id(3)),
    ] {
        let mut map = before.clone();
        map.apply(change.clone()).unwrap();
        assert_eq!(map.apply(late.clone()), Err(MapError::Stale), "{change:?}");
    }
    assert_eq!(before.apply(late), Ok(()));
}

#[test]
fn neither_a_leader_nor_a_failure_shrinks_the_isr_below_two() {
    let mut map = new_map(1, 3);
    assert_eq!(map.apply(proposal(&map, &[1])), Err(MapError::InvalidIsr));
    for number in [3, 2] {
        map.apply(Command::MarkFailed(member(number))).unwrap();
    }
    assert_eq!(map.partition(PARTITION).unwrap().isr, [id(1), id(2)].into());
}
