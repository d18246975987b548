//! Clusters that replicate their sessions. `SIM_SEEDS=500..600` selects seeds, and
//! `SIM_SEED=7 cargo test -p broker-sim replicated::sessions -- --no-capture` prints the trace of one.

#![allow(clippy::print_stdout, reason = "a test reports")]

use std::collections::BTreeMap;

use broker_sim::{
    run_last_copies, run_permanent_fault, run_replicated, run_slow_link, run_zone_loss,
};

use crate::seeds::{default_seeds, selected};

/// Number of parallel tests that share the seeds.
const PARTS: u64 = 4;

/// The number of seeds from which each part must reach every counted situation.
const COVERING_SEEDS: u64 = 200;

fn part(part: u64) {
    let seeds = selected().unwrap_or_else(default_seeds);
    let count = seeds.end - seeds.start;
    let mut totals = BTreeMap::<&str, u64>::new();
    let mut failed = Vec::new();
    for seed in seeds.filter(|seed| seed % PARTS == part) {
        let run = run_replicated(seed, count == 1);
        print!("{}", run.trace);
        if let Some(violation) = run.violation {
            failed.push(format!("SIM_SEED={seed}: {violation}").replace('\n', " "));
        }
        for (name, value) in [
            ("failovers", run.stats.failovers),
            ("moves", run.stats.moves),
            ("suspensions", run.stats.suspensions),
            ("cleared", run.stats.cleared),
            ("joins", run.stats.joins),
            ("replicants", run.stats.replicants),
            ("deadlines", run.stats.deadlines),
            ("failover deadlines", run.stats.failover_deadlines),
            ("withdrawn wills", run.stats.withdrawn_wills),
            ("dropped wills", run.stats.dropped_wills),
            ("deferred wills", run.stats.deferred_wills),
            ("clean wills", run.stats.clean_wills),
            ("roamed", run.stats.roamed),
            ("merged", run.stats.merged),
            ("disk losses", run.stats.disk_losses),
            ("damaged stores", run.stats.damaged_stores),
            ("kept stores", run.stats.kept_stores),
            ("lost records", run.stats.lost_records),
            ("skipped import items", run.stats.skipped_items),
            ("void publishes", run.stats.void_publishes),
            ("forgotten", run.stats.forgotten),
            ("proxied", run.stats.proxied),
            ("resumed", run.stats.resumed),
            ("expired", run.stats.expired),
            ("survived", run.stats.survived),
            ("obligations", run.stats.obligations),
            ("QoS 2 obligations", run.stats.qos2_obligations),
            ("QoS 2 repeats", run.stats.qos2_repeats),
            ("will obligations", run.stats.will_obligations),
            ("group obligations", run.stats.group_obligations),
            ("delayed obligations", run.stats.delayed_obligations),
            ("group QoS 2 deliveries", run.stats.group_qos2),
            ("redispatch obligations", run.stats.redispatch_obligations),
            ("retained", run.stats.retained),
            ("stream deliveries", run.stats.stream_deliveries),
            ("stream gaps", run.stats.stream_gaps),
            ("dead letters", run.stats.dead_letters),
            ("pooled", run.stats.pooled),
            ("snapshots", run.stats.snapshots),
            ("inherited outputs", run.stats.inherited_outputs),
            ("partial snapshots", run.stats.partial_snapshots),
            ("forward clock steps", run.stats.forward_steps),
            ("backward clock steps", run.stats.backward_steps),
            ("clock jumps", run.stats.clock_jumps),
        ] {
            *totals.entry(name).or_default() += value;
        }
    }
    println!("{totals:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    if count >= COVERING_SEEDS {
        assert!(
            totals.values().all(|total| *total > 0),
            "not met: {totals:?}"
        );
    }
}

macro_rules! parts {
    ($($name:ident = $part:literal,)+) => {
        $(#[test] fn $name() { part($part); })+
    };
}

parts! {
    sessions_survive_faults_in_part_0 = 0,
    sessions_survive_faults_in_part_1 = 1,
    sessions_survive_faults_in_part_2 = 2,
    sessions_survive_faults_in_part_3 = 3,
}

/// By default this runs a sixteenth of the seeds, and at least two.
#[test]
fn sessions_survive_the_loss_of_a_zone_in_part_0() {
    let seeds = selected().unwrap_or_else(|| 0..(default_seeds().end / 16).max(2));
    let count = seeds.end - seeds.start;
    let (mut failed, mut suspensions) = (Vec::new(), 0);
    for seed in seeds {
        let run = run_zone_loss(seed, count == 1);
        print!("{}", run.trace);
        failed.extend(run.violation.map(|it| format!("SIM_SEED={seed}: {it}")));
        suspensions += run.stats.leaderless_suspensions;
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(suspensions > 0 || count < COVERING_SEEDS / 16);
}

/// By default this runs an eighth of the seeds, and at least two.
#[test]
fn damaged_copies_complete_each_other_in_part_0() {
    let seeds = selected().unwrap_or_else(|| 0..(default_seeds().end / 8).max(2));
    let count = seeds.end - seeds.start;
    let (mut failed, mut skipped) = (Vec::new(), 0);
    for seed in seeds {
        let run = run_last_copies(seed, count == 1);
        print!("{}", run.trace);
        skipped += run.stats.skipped_items;
        if let Some(violation) = run.violation {
            failed.push(format!("SIM_SEED={seed}: {violation}"));
        } else if [
            run.stats.obligations,
            run.stats.lost_records,
            run.stats.imported_items,
        ]
        .contains(&0)
        {
            failed.push(format!("SIM_SEED={seed} does not reach the import"));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(skipped > 0 || count == 1);
}

/// By default this runs a sixteenth of the seeds, and at least two.
#[test]
fn a_slow_link_delays_only_its_own_traffic_in_part_0() {
    let seeds = selected().unwrap_or_else(|| 0..(default_seeds().end / 16).max(2));
    let with_trace = seeds.end - seeds.start == 1;
    let (mut failed, mut stats) = (Vec::new(), Vec::new());
    for seed in seeds {
        let run = run_slow_link(seed, with_trace);
        print!("{}", run.trace);
        failed.extend(run.violation.map(|it| format!("SIM_SEED={seed}: {it}")));
        stats.push(run.stats);
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(stats.iter().all(|it| it.bulk_deliveries > 0));
    if selected().is_none() {
        assert!(stats.iter().any(|it| it.full_send_buffers > 0));
        assert!(stats.iter().any(|it| it.bystander_deadlines > 0));
    }
}

/// In these seeds, a node that has set its copies aside is down when the last copy is declared lost.
#[test]
fn the_partitions_wait_for_a_failed_node_that_has_their_sessions() {
    for seed in [102, 105] {
        assert_eq!(run_last_copies(seed, false).violation, None, "{seed}");
    }
}

/// By default this runs an eighth of the seeds, and at least one for each fault.
fn permanent_part(part: u64) {
    let seeds = selected().unwrap_or_else(|| 0..(default_seeds().end / 8).max(9));
    let with_trace = seeds.end - seeds.start == 1;
    let (mut failed, mut stats) = (Vec::new(), Vec::new());
    for seed in seeds.filter(|seed| seed % 2 == part) {
        let run = run_permanent_fault(seed, with_trace);
        print!("{}", run.trace);
        failed.extend(run.violation.map(|it| format!("SIM_SEED={seed}: {it}")));
        stats.push(run.stats);
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    if selected().is_none() && default_seeds().end >= COVERING_SEEDS {
        assert!(stats.iter().any(|it| it.dropped_wills > 0));
        assert!(stats.iter().any(|it| it.deferred_wills > 0));
        assert!(stats.iter().any(|it| it.clean_wills > 0));
        assert!(stats.iter().any(|it| it.disconnects_in_moves > 0));
    }
}

#[test]
fn devices_progress_despite_a_permanent_fault_in_part_0() {
    permanent_part(0);
}

#[test]
fn devices_progress_despite_a_permanent_fault_in_part_1() {
    permanent_part(1);
}

/// In these seeds, the faulty node's paths begin to flap at different times, in the first one after its readmission.
#[test]
fn a_node_that_loses_large_packets_is_excluded_instead_of_its_peer() {
    for seed in [3077, 514_361_888, 514_361_951] {
        assert_eq!(run_permanent_fault(seed, false).violation, None, "{seed}");
    }
}

/// In this seed, a connection that loses large packets carries none for a while.
#[test]
fn a_pause_between_losses_does_not_restart_their_count() {
    assert_eq!(run_permanent_fault(98, false).violation, None);
}

/// In this seed, a device returns to its former leader through a node with an old map, while a lossy path holds back the proxy's report.
#[test]
fn a_connect_can_overtake_the_report_that_defers_a_will() {
    let run = run_permanent_fault(115_503_478, false);
    assert_eq!(run.violation, None);
    assert!(run.stats.overtaken_reports > 0);
}

/// In this seed, a device could return to its excluded leader through a node with an old map, while the proxy's report is merely late.
#[test]
fn a_proxy_gives_its_report_time_to_reach_a_deposed_leader() {
    assert_eq!(run_permanent_fault(78, false).violation, None);
}

/// In these seeds, a node is failed and readmitted without ever getting a map that says so.
#[test]
fn a_node_that_has_missed_its_failure_voids_its_publishes() {
    for seed in [91, 313] {
        assert_eq!(run_replicated(seed, false).violation, None, "{seed}");
    }
}

/// In these seeds, a cut ends after the others have gone on, and before the node has closed its channels.
#[test]
fn a_node_catches_up_after_a_cut_that_it_has_hardly_noticed() {
    for seed in [205, 341, 692] {
        assert_eq!(run_replicated(seed, false).violation, None, "{seed}");
    }
}

/// In this seed, a replication channel is slow while the links work.
#[test]
fn a_slow_channel_does_not_delay_clean_subscribers() {
    assert_eq!(run_replicated(677, false).violation, None);
}

/// In this seed, a restarted node accepts devices and is failed before it has ever routed. Their earlier wills are then published.
#[test]
fn a_node_that_fails_while_it_starts_makes_its_devices_announce_themselves_again() {
    assert_eq!(run_replicated(357, false).violation, None);
}

/// In this seed, a device is admitted without its leader's answer, and the will of its earlier connection is published afterwards.
#[test]
fn a_device_that_its_leader_has_missed_announces_itself_again() {
    assert_eq!(run_replicated(462, false).violation, None);
}

/// In this seed, one of two nodes is cut off just after a third has joined, and then the leader that has its wills.
#[test]
fn a_node_that_is_cut_off_with_an_old_map_leaves_its_wills_to_the_leaders() {
    assert_eq!(run_replicated(615, false).violation, None);
}

#[test]
fn a_seed_repeats_exactly() {
    let [first, second] = [1, 1].map(|seed| run_replicated(seed, true));
    for (one, other) in first.trace.lines().zip(second.trace.lines()) {
        assert_eq!(one, other);
    }
    assert_eq!(
        (first.violation, first.stats),
        (second.violation, second.stats)
    );
}
