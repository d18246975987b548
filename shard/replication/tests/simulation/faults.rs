//! Injects and ends faults. They overlap freely, except that one disk is lost at a time.

use core::time::Duration;

use shard_replication::Controller;

use super::node::{Node, NodeFaults};
use super::world::World;
use crate::nodes::{TIMEOUT, registration};

pub(super) fn inject(world: &mut World) {
    let end = world.now + Duration::from_millis(world.random.below(2000));
    let [index, other] = [(); 2].map(|()| world.random.index(world.nodes.len()));
    let [from, to] = [index, other].map(|it| world.nodes[it].registration.member.node);
    if world.random.one_in(2) {
        world.nodes.iter_mut().for_each(Node::start);
    }
    match world.random.below(12) {
        0 => crash(world, index),
        1 => {
            crash(world, index);
            world.nodes[index].start();
        }
        2 if world.random.one_in(3) => (0..world.nodes.len()).for_each(|it| crash(world, it)),
        2 => world.controller = Controller::new(TIMEOUT, world.now),
        3 => world.nodes[index].faults.pause = end,
        4 | 5 => world.nodes[index].faults.stalled_disk = end,
        6 => world.nodes[index].faults.stale_map = end,
        // Cut off from consensus only: a leader is deposed without learning of it.
        7 | 8 => {
            world.nodes[index].faults.stale_map = end;
            world.nodes[index].faults.lost_heartbeats = end;
        }
        9 | 10 if from != to => _ = world.cuts.insert((from, to), (world.now, end)),
        _ => lose_disk(world, index),
    }
}

pub(super) fn heal(world: &mut World) {
    world.is_lossy = false;
    world.cuts.clear();
    for node in &mut world.nodes {
        node.faults = NodeFaults::default();
        node.start();
    }
}

fn crash(world: &mut World, index: usize) {
    let node = &mut world.nodes[index];
    node.crash(&mut world.random);
    let id = node.registration.member.node;
    node.registration.lost_data = world.unreported_loss.is_some_and(|it| it.node == id);
}

/// Replaces the node with an empty one, or rolls its store back as a repair or a restore would.
fn lose_disk(world: &mut World, index: usize) {
    let has_two_copies = world.map().partitions().all(|(_, partition)| {
        partition.isr.len() >= 2
            && partition
                .replicas
                .iter()
                .all(|id| world.position(*id).is_some())
    });
    if !has_two_copies || world.unreported_loss.is_some() {
        return;
    }
    crash(world, index);
    let highest = world
        .nodes
        .iter()
        .map(|it| it.registration.member.node.0[0])
        .fold(0, u8::max);
    let node = &mut world.nodes[index];
    for (oracle, disk) in world.oracles.iter_mut().zip(&mut node.disks) {
        oracle.destroyed.push(disk.synced.clone());
        let kept = world.random.index(disk.synced.log.len() + 1);
        disk.synced.log.truncate(kept);
        disk.synced.applied = disk.synced.applied.min(kept as u64);
        disk.lose_power();
    }
    if world.random.one_in(2) {
        *node = Node::new(registration(highest + 1));
    } else {
        node.registration.lost_data = true;
        world.unreported_loss = Some(node.registration.member);
    }
    node.start();
}
