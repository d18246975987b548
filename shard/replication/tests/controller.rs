//! Which nodes the controller marks as failed.

use shard_replication::{Command, Controller, Heartbeat, PartitionMap};
use wire_message::Instant;

use crate::nodes::{TIMEOUT, id, member, new_map, registration, restarted};

pub(crate) fn heartbeat(number: u8, unreachable: &[u8]) -> Heartbeat {
    Heartbeat {
        registration: registration(number),
        store_failed: false,
        stopping: false,
        health: None,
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
