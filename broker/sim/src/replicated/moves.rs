//! Random moves and suspensions of partitions, and the check that the balancer has finished.

use cluster_link::NodeId;
use shard_replication::{Command, Move, MoveStep, PartitionId, PartitionMap};

use super::context::{Context, PARTITIONS, REPLICAS};
use crate::violation::{Checked, ensure};

/// Any move that the map accepts. Half are in one partition, so that they overlap and undo each other.
pub(super) fn random_move(map: &PartitionMap, context: &mut Context) -> Option<Command> {
    let count = context.rng.pick(&[1, PARTITIONS]);
    let partition = PartitionId(u16::try_from(context.rng.below(count.into())).ok()?);
    let (revision, mut valid) = (map.partition(partition)?.revision, Vec::new());
    for node in cores(map) {
        for step in [MoveStep::AddReplica, MoveStep::DropReplica, MoveStep::Lead] {
            let planned = Move {
                partition,
                revision,
                step,
                node,
            };
            if map.clone().apply(Command::Move(planned)).is_ok() {
                valid.push(planned);
            }
        }
    }
    (!valid.is_empty()).then(|| Command::Move(context.rng.pick(&valid)))
}

/// Suspends about a third of the partitions, and resumes the others. The map does that whether or not they can commit.
pub(super) fn random_suspension(context: &mut Context) -> Command {
    let chosen = (0..PARTITIONS).filter(|_| context.rng.chance(333));
    Command::Suspend(chosen.map(PartitionId).collect())
}

/// The live core nodes.
fn cores(map: &PartitionMap) -> impl Iterator<Item = NodeId> {
    let weighted = map.live_nodes().filter(|it| it.weight > 0);
    weighted.map(|it| it.member.node)
}

/// The replica counts of core nodes differ by at most one, and no leader leads two partitions more than one of its followers.
pub(super) fn check_balanced(map: &PartitionMap) -> Checked {
    let held = |node: NodeId| {
        map.partitions()
            .filter(|(_, it)| it.replicas.contains(&node))
            .count()
    };
    let led = |node: NodeId| {
        let leaders = map.partitions().filter_map(|(_, it)| it.leader);
        leaders.filter(|it| it.member.node == node).count()
    };
    let fewest = cores(map).map(held).min().unwrap_or(0);
    map.partitions().try_for_each(|(id, partition)| {
        let most = partition
            .leader
            .map_or(usize::MAX, |it| led(it.member.node));
        let is_even = partition
            .replicas
            .iter()
            .all(|it| held(*it) <= fewest + 1 && most <= led(*it) + 1);
        ensure(
            is_even && partition.replicas.len() == REPLICAS,
            "balanced",
            || format!("p{} does not move", id.0),
        )
    })
}
