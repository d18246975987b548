//! Rounds against the binary that `SKEIN_BIN` names; `scripts/test crash` runs them.
#![allow(
    clippy::disallowed_methods,
    clippy::panic,
    clippy::print_stdout,
    reason = "tests read their environment and say how far they are"
)]

use std::path::PathBuf;

use broker_crash::{Durability, Ending, Outcome, Settings, play};

/// A number from the environment.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("the variable is a number"))
}

/// The first seed: `CRASH_SEED`, or a random one.
fn first_seed() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let any = u64::from(now.expect("the clock is right").subsec_nanos());
    number("CRASH_SEED").unwrap_or(any)
}

/// Runs the round of a seed.
fn round(ending: Ending, durability: Durability, seed: u64) -> Outcome {
    round_with(ending, durability, seed, false)
}

fn round_with(ending: Ending, durability: Durability, seed: u64, has_bridge: bool) -> Outcome {
    let binary = std::env::var_os("SKEIN_BIN").map(PathBuf::from);
    let settings = Settings {
        binary: binary.expect("SKEIN_BIN names the binary `skein`"),
        ending,
        durability,
        has_bridge,
    };
    println!("{ending:?}, {durability:?}, CRASH_SEED={seed}");
    let outcome = play(&settings, seed).unwrap_or_else(|error| panic!("{error}"));
    println!("  {}", outcome.summary);
    outcome
}

/// Runs `count` rounds.
fn rounds(ending: Ending, durability: Durability, count: u64) -> Vec<Outcome> {
    let first = first_seed();
    let seeds = first..first + count;
    seeds.map(|seed| round(ending, durability, seed)).collect()
}

/// Every round must be without a violation.
fn assert_kept(outcomes: &[Outcome]) {
    for outcome in outcomes {
        assert_eq!(
            outcome.violations, 0,
            "{}\n{}",
            outcome.summary, outcome.report
        );
    }
}

#[test]
fn nothing_acknowledged_is_lost_when_the_broker_is_killed() {
    let count = number("CRASH_ROUNDS").unwrap_or(5);
    assert_kept(&rounds(Ending::Kill, Durability::Strict, count));
}

#[test]
fn nothing_acknowledged_is_lost_when_the_power_fails() {
    keeps_through_power_losses(Durability::Strict);
}

#[test]
fn a_bridge_loses_nothing_through_outages_kills_and_power_failures() {
    let (first, count) = (first_seed(), number("CRASH_ROUNDS").unwrap_or(3));
    for ending in [Ending::Kill, Ending::PowerLoss] {
        let outcomes =
            (first..first + count).map(|seed| round_with(ending, Durability::Strict, seed, true));
        assert_kept(&outcomes.collect::<Vec<_>>());
    }
}

fn keeps_through_power_losses(durability: Durability) {
    let count = number("CRASH_ROUNDS").unwrap_or(3);
    let first = first_seed();
    let mut lost = 0;
    for (played, seed) in (first..first + count + 10).enumerate() {
        // A round in which everything was synced tests nothing, so continue until bytes are lost.
        if played as u64 >= count && lost > 0 {
            return;
        }
        let outcome = round(Ending::PowerLoss, durability, seed);
        lost += outcome.log_bytes_lost;
        assert_kept(&[outcome]);
    }
    assert!(lost > 0, "no power loss took anything from the log");
}

/// The page cache survives a process kill. Syncs are rare here because they would stall writes.
#[test]
fn what_was_written_is_there_without_a_sync_when_the_broker_is_killed() {
    let count = number("CRASH_ROUNDS").unwrap_or(3);
    assert_kept(&rounds(Ending::Kill, Durability::Late, count));
}

/// A power loss may lose only data whose sync was not yet due.
#[test]
fn what_was_acknowledged_before_the_last_sync_is_there_when_the_power_fails() {
    keeps_through_power_losses(Durability::Relaxed);
}

/// Control: a violation here is unrelated to crashes.
#[test]
fn nothing_is_lost_when_nobody_is_killed() {
    assert_kept(&rounds(Ending::Never, Durability::Strict, 1));
}

/// Control: without its data no broker can pass.
#[test]
fn the_audit_finds_what_is_lost_with_the_data_folder() {
    let violations = ["SessionLost", "RetainedLost"];
    assert_found(Ending::Wiped, Durability::Strict, &violations);
}

/// Control: what is acknowledged before it is synced is really gone.
#[test]
fn the_audit_finds_what_is_lost_with_unsynced_bytes() {
    assert_found(Ending::PowerLoss, Durability::Late, &["Lost"]);
}

/// Runs rounds until each violation has been reported. One round may miss some: the broker may exit
/// before anything is retained, or just after a sync.
fn assert_found(ending: Ending, durability: Durability, violations: &[&str]) {
    let mut missed = violations.to_vec();
    let first = first_seed();
    for seed in first..first + 20 {
        let report = round(ending, durability, seed).report;
        let names = report.lines().filter_map(|line| {
            let name = line.trim_start().split([':', ' ']).next();
            name.filter(|name| violations.contains(name))
        });
        for name in names {
            missed.retain(|other| *other != name);
        }
        if missed.is_empty() {
            return;
        }
    }
    panic!("no round had {missed:?}");
}
