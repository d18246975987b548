//! Tenants, an ACL that changes, and commands, on one node and on a cluster.
//!
//! `SIM_SEED=7 cargo test -p broker-sim tenancy::properties -- --no-capture` prints the traces of one seed.

#![allow(clippy::print_stdout, reason = "a test reports")]

use broker_sim::{TenancyDefect, TenancyRun, TenancyStats, run_replicated_tenants, run_tenants};

use crate::seeds::{default_seeds, selected};

type Run = fn(u64, Option<TenancyDefect>, bool) -> TenancyRun;

/// The number of seeds that have all variants, and from which they must reach every counted situation.
const COVERING_SEEDS: u64 = 12;

/// Seeds within which a defect must be caught.
const DEFECT_SEEDS: u64 = 40;

/// By default this runs one in `divisor` of the seeds.
fn check(run: Run, divisor: u64) {
    let seeds = selected().unwrap_or_else(|| 0..(default_seeds().end / divisor).max(2));
    let count = seeds.end - seeds.start;
    let (mut failed, mut sum) = (Vec::new(), TenancyStats::default());
    for seed in seeds {
        let run = run(seed, None, count == 1);
        println!("{}seed {seed} shows {:?}", run.trace, run.known_faults());
        failed.extend(run.violation.map(|it| format!("SIM_SEED={seed}: {it}")));
        sum += run.stats;
    }
    println!("{sum:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    for (name, met) in sum
        .iter()
        .filter(|_| selected().is_none() && count >= COVERING_SEEDS)
    {
        assert!(met > 0, "no run met `{name}`");
    }
}

#[test]
fn properties_hold_on_one_node_in_part_0() {
    check(run_tenants, 2);
}

#[test]
fn properties_hold_on_a_cluster_in_part_0() {
    check(run_replicated_tenants, 6);
}

#[test]
fn a_seed_repeats_exactly() {
    for run in [run_tenants, run_replicated_tenants] {
        let [first, second] = [1, 1].map(|seed| run(seed, None, true));
        for (one, other) in first.trace.lines().zip(second.trace.lines()) {
            assert_eq!(one, other);
        }
        assert_eq!(
            (first.violation, first.stats),
            (second.violation, second.stats)
        );
    }
}

/// Runs seeds of both kinds until one violates `property` with `text`. In others, the defect may violate another clause first.
fn catch(defect: TenancyDefect, property: &str, text: &str) {
    for run in [run_tenants, run_replicated_tenants] {
        let is_caught = (0..DEFECT_SEEDS).any(|seed| {
            let violation = run(seed, Some(defect), false).violation;
            violation.is_some_and(|it| {
                println!("{defect:?} in seed {seed}: {it}");
                it.property == property && it.text.contains(text)
            })
        });
        assert!(is_caught, "{property} misses {defect:?}");
    }
}

macro_rules! defects {
    ($($name:ident: $defect:ident by $property:literal $text:literal,)+) => {
        $(#[test] fn $name() {
            catch(TenancyDefect::$defect, $property, $text);
        })+

        #[test]
        fn every_defect_has_a_test() {
            assert_eq!([$(TenancyDefect::$defect),+], TenancyDefect::ALL);
        }
    };
}

defects! {
    a_lost_command_is_detected: CommandLost by "commands" "nothing may drop it",
    a_denial_that_stays_is_detected: DenialKept by "access" "which was allowed",
    an_accepted_publish_without_the_right_is_detected: PublishDenialIgnored by "access" "was accepted",
    a_false_receipt_is_detected: ReceiptForged by "commands" "has not acknowledged",
    a_lost_receipt_is_detected: ReceiptsLost by "commands" "its device has it",
    a_delivery_without_the_right_is_detected: SubscribeDenialIgnored by "access" "that is denied",
    a_message_of_another_tenant_is_detected: TenantTruncated by "tenants" "of another tenant",
}
