//! Replicating the controller's decisions.

use serde_json::{Value, json};
use shard_replication::{Command, MapError, Move, MoveStep, PartitionId, PartitionMap};

use crate::nodes::{id, member, new_map, registration, restarted};

fn encode(next: &PartitionMap, base: &PartitionMap) -> Value {
    serde_json::to_value(next.delta_since(base)).expect("it is plain data")
}

fn apply(base: &PartitionMap, delta: Value) -> Result<PartitionMap, MapError> {
    base.with_delta(serde_json::from_value(delta).expect("it has all fields"))
}

/// A map at the latest level, and the delta of a failover.
fn failover() -> (PartitionMap, Value) {
    let base = new_map(1, 3);
    let mut next = base.clone();
    next.apply(Command::MarkFailed(member(1)))
        .expect("it is live");
    let delta = encode(&next, &base);
    (base, delta)
}

#[test]
fn deltas_reproduce_every_kind_of_change_once() {
    let partition = PartitionId(0);
    let planned = |revision, step, node| {
        Command::Move(Move {
            partition,
            revision,
            step,
            node,
        })
    };
    let commands: [&dyn Fn(u64) -> Command; 9] = [
        &|_| Command::Imported(id(1)),
        &|_| Command::Register(registration(4)),
        &|revision| planned(revision, MoveStep::Lead, id(2)),
        &|revision| planned(revision, MoveStep::AddReplica, id(4)),
        &|revision| planned(revision, MoveStep::DropReplica, id(4)),
        &|_| Command::Remove(id(4)),
        &|_| Command::MarkFailed(member(1)),
        &|_| Command::Register(restarted(2, true)),
        &|_| Command::Abandon(id(3)),
    ];
    let mut map = new_map(8, 3);
    map.await_imports([id(1)]);
    for command in commands {
        let base = map.clone();
        map.apply(command(base.partition(partition).unwrap().revision))
            .unwrap();
        let delta = encode(&map, &base);
        assert_eq!(apply(&base, delta.clone()).as_ref(), Ok(&map));
        assert_eq!(apply(&map, delta), Err(MapError::Stale));
    }
}

#[test]
fn a_follower_takes_a_decision_that_its_own_rules_would_not_make() {
    let (base, mut delta) = failover();
    let leader = |delta: &Value| {
        let map = apply(&base, delta.clone()).unwrap();
        map.partition(PartitionId(0))
            .unwrap()
            .leader
            .unwrap()
            .member
    };
    assert_eq!(leader(&delta), member(2));
    delta["partitions"][0]["leader"][0] = json!(2);
    assert_eq!(leader(&delta), member(3));
}

#[test]
fn a_malformed_delta_is_refused() {
    for (field, value, error) in [
        ("/level", 1, MapError::InvalidDelta),
        ("/version", 1, MapError::InvalidDelta),
        ("/partitions/0/isr/0", 3, MapError::InvalidDelta),
        (
            "/partitions/0/id",
            1,
            MapError::UnknownPartition(PartitionId(1)),
        ),
    ] {
        let (base, mut delta) = failover();
        *delta.pointer_mut(field).unwrap() = json!(value);
        assert_eq!(apply(&base, delta), Err(error), "{field}");
    }
}

#[test]
fn a_delta_that_leaves_a_partition_inconsistent_is_refused() {
    for field in ["/nodes", "/partitions/0/replicas", "/partitions/0/isr"] {
        let (base, mut delta) = failover();
        *delta.pointer_mut(field).unwrap() = json!([]);
        let error = MapError::InvalidPartition(PartitionId(0));
        assert_eq!(apply(&base, delta), Err(error), "{field}");
    }
}
