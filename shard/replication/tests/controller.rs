//! Which nodes the controller marks as failed.

use std::collections::BTreeSet;

use shard_replication::{Command, Controller, Heartbeat, PartitionId, PartitionMap};
use wire_message::Instant;

use crate::nodes::{TIMEOUT, healthy, id, member, new_map, registration, restarted};

pub(crate) fn heartbeat(number: u8, unreachable: &[u8]) -> Heartbeat {
    Heartbeat {
        registration: registration(number),
        store_failed: false,
        stopping: false,
        health: healthy(),
        release_rate: 0,
        unreachable: unreachable.iter().copied().map(id).collect(),
    }
}

/// The commands of a controller that has run for `millis` and has just received `heartbeats`.
pub(crate) fn decide(map: &PartitionMap, millis: u64, heartbeats: &[Heartbeat]) -> Vec<Command> {
    let now = Instant::from_millis(millis);
    let mut controller = Controller::new(TIMEOUT, Instant::ZERO);
    for heartbeat in heartbeats {
        controller.handle_heartbeat(heartbeat.clone(), now);
    }
    let mut commands = Vec::new();
    controller.reconcile(map, now, &mut commands);
    commands
}

#[test]
fn a_new_controller_gives_a_silent_node_the_whole_timeout() {
    let (map, heard) = (new_map(1, 2), [heartbeat(1, &[2])]);
    assert_eq!(decide(&map, 499, &heard), []);
    assert_eq!(decide(&map, 500, &heard), [Command::MarkFailed(member(2))]);
}

#[test]
fn a_failed_store_and_a_restart_take_effect_at_once() {
    let mut heard = [heartbeat(1, &[]), heartbeat(2, &[]), heartbeat(2, &[])];
    heard[0].store_failed = true;
    heard[1].registration = restarted(2, false);
    let expected = [
        Command::MarkFailed(member(1)),
        Command::Register(restarted(2, false)),
    ];
    assert_eq!(decide(&new_map(1, 2), 0, &heard), expected);
}

#[test]
fn one_end_of_a_broken_link_is_failed_until_the_link_works() {
    let mut map = new_map(1, 3);
    let cut_from = |others| [heartbeat(1, others), heartbeat(2, &[]), heartbeat(3, &[])];
    assert_eq!(
        decide(&map, 0, &cut_from(&[2, 3])),
        [Command::MarkFailed(member(1))]
    );
    map.apply(Command::MarkFailed(member(1))).unwrap();
    assert_eq!(decide(&map, 0, &cut_from(&[2])), []);
    assert_eq!(
        decide(&map, 0, &cut_from(&[])),
        [Command::Register(registration(1))]
    );
}

#[test]
fn heartbeats_of_an_earlier_incarnation_keep_no_node_live() {
    let (mut map, current) = (new_map(1, 1), restarted(1, false));
    map.apply(Command::Register(current.clone())).unwrap();
    let commands = decide(&map, 500, &[heartbeat(1, &[])]);
    assert!(commands.contains(&Command::MarkFailed(current.member)));
}

#[test]
fn a_stopping_node_is_failed_at_once_despite_a_late_heartbeat() {
    let mut heard = [heartbeat(1, &[]), heartbeat(1, &[])];
    heard[0].stopping = true;
    assert_eq!(
        decide(&new_map(1, 3), 0, &heard),
        [Command::MarkFailed(member(1))]
    );
}

#[test]
fn a_single_broken_link_is_judged_once_others_could_have_been_reported() {
    let (map, mut controller) = (new_map(1, 3), Controller::new(TIMEOUT, Instant::ZERO));
    let mut report = |now, unreachable: &[u8]| {
        for one in [
            heartbeat(1, unreachable),
            heartbeat(2, &[]),
            heartbeat(3, &[]),
        ] {
            controller.handle_heartbeat(one, now);
        }
        let mut commands = Vec::new();
        controller.reconcile(&map, now, &mut commands);
        commands
    };
    let (soon, later) = (Instant::ZERO + TIMEOUT / 6, Instant::ZERO + TIMEOUT / 2);
    assert_eq!(report(Instant::ZERO, &[]), []);
    assert_eq!(report(soon, &[2]), []);
    assert_eq!(report(soon, &[2, 3]), [Command::MarkFailed(member(1))]);
    assert_eq!(report(later, &[2]), [Command::MarkFailed(member(2))]);
}

/// A path that has been lossy counts as broken at its next loss, long before a crashed node's heartbeat expires.
#[test]
fn a_link_that_a_crash_breaks_is_blamed_on_the_silent_end() {
    for (crashed, healthy) in [(1, 2), (2, 1)] {
        let (map, mut controller) = (new_map(1, 3), Controller::new(TIMEOUT, Instant::ZERO));
        let mut commands = Vec::new();
        for node in 1..=3 {
            controller.handle_heartbeat(heartbeat(node, &[]), Instant::ZERO);
        }
        controller.reconcile(&map, Instant::ZERO, &mut commands);
        // The controller's thread stalls, and then reads that node's last heartbeat with the report of the broken link.
        let resumed = Instant::ZERO + TIMEOUT * 2 / 5;
        controller.handle_heartbeat(heartbeat(crashed, &[]), resumed);
        for now in [0, 1, 2].map(|it| resumed + TIMEOUT / 5 * it) {
            controller.handle_heartbeat(heartbeat(healthy, &[crashed]), now);
            controller.handle_heartbeat(heartbeat(3, &[]), now);
            controller.reconcile(&map, now, &mut commands);
        }
        commands.dedup();
        assert_eq!(commands, [Command::MarkFailed(member(crashed))]);
    }
}

/// Applies the commands of a controller that hears from the first `live` nodes, and returns the suspended partitions.
fn suspended_at(
    controller: &mut Controller,
    map: &mut PartitionMap,
    live: u8,
    millis: u64,
) -> BTreeSet<PartitionId> {
    let (now, base, mut commands) = (Instant::from_millis(millis), map.clone(), Vec::new());
    for number in 1..=live {
        controller.handle_heartbeat(heartbeat(number, &[]), now);
    }
    controller.reconcile(map, now, &mut commands);
    for command in commands {
        map.apply(command).expect("it is current");
    }
    if *map != base {
        assert_eq!(base.with_delta(map.delta_since(&base)).as_ref(), Ok(&*map));
    }
    map.suspended()
}

#[test]
fn partitions_are_suspended_after_a_while_and_resumed_in_groups() {
    let (map, controller) = (
        &mut new_map(20, 5),
        &mut Controller::new(TIMEOUT, Instant::ZERO),
    );
    let on_both = map
        .partitions()
        .filter(|(_, it)| it.isr.contains(&id(4)) && it.isr.contains(&id(5)));
    let mut blocked: BTreeSet<_> = on_both.map(|(id, _)| id).collect();
    for millis in [500, 600, 700] {
        assert!(suspended_at(controller, map, 3, millis).is_empty());
    }
    assert_eq!(suspended_at(controller, map, 3, 800), blocked);

    let partition = blocked.pop_first().unwrap();
    let state = map.partition(partition).unwrap();
    let (revision, isr) = (
        state.revision,
        &state.replicas - &BTreeSet::from([id(4), id(5)]),
    );
    map.apply(Command::ChangeIsr {
        partition,
        revision,
        isr,
    })
    .unwrap();
    assert!(suspended_at(controller, map, 3, 900).contains(&partition));
    assert_eq!(suspended_at(controller, map, 3, 2400), blocked);
    assert_eq!(suspended_at(controller, map, 5, 2500), blocked);
    assert!(suspended_at(controller, map, 5, 2600).is_empty());
}

#[test]
fn a_partition_without_a_leader_delays_no_suspension() {
    let (map, controller) = (
        &mut new_map(20, 5),
        &mut Controller::new(TIMEOUT, Instant::ZERO),
    );
    let [.., suspended] = [500, 1000, 1500].map(|it| suspended_at(controller, map, 2, it));
    let leaderless = map.partitions().filter(|(_, it)| it.leader.is_none());
    let leaderless: BTreeSet<_> = leaderless.map(|(id, _)| id).collect();
    assert!(!suspended.is_empty() && !leaderless.is_empty());
    assert!(suspended.is_disjoint(&leaderless));
}

#[test]
fn nothing_is_suspended_if_no_partition_would_gain() {
    let (map, controller) = (
        &mut new_map(20, 2),
        &mut Controller::new(TIMEOUT, Instant::ZERO),
    );
    for millis in [500, 1000, 1500] {
        assert!(suspended_at(controller, map, 1, millis).is_empty());
    }
}
