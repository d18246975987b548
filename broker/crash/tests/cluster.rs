//! Rounds of a cluster of the binary that `SKEIN_BIN` names; `scripts/test-cluster` runs them.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "tests read their environment and print their progress"
)]

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_crash::{ClusterSettings, run_cluster, run_operations, run_upgrade};

/// Rounds of operations that run at the same time: one for every two cores, and at most four.
fn rounds_at_once() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, 4))
}

/// A number from the environment.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("the variable is a number"))
}

fn first_seed() -> u64 {
    number("CLUSTER_SEED").unwrap_or(1)
}

#[test]
#[ignore = "needs the skein binary in SKEIN_BIN, and the namespaces of scripts/test-cluster"]
fn a_cluster_keeps_its_guarantees_under_faults() {
    let binary = |name| std::env::var_os(name).map(PathBuf::from);
    let own = binary("SKEIN_BIN").expect("SKEIN_BIN names the binary `skein`");
    let settings = ClusterSettings {
        other: binary("SKEIN_OTHER_BIN").unwrap_or_else(|| own.clone()),
        binary: own,
    };
    let first = first_seed();
    for seed in first..first + number("CLUSTER_ROUNDS").unwrap_or(1) {
        println!("seed {seed}");
        let result = run_cluster(&settings, seed, &mut |line| println!("{line}"));
        result.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

#[test]
#[ignore = "needs the previous release, which scripts/test-cluster --upgrade builds"]
fn a_rolling_upgrade_keeps_the_guarantees() {
    let binary = |name| std::env::var_os(name).map(PathBuf::from).expect(name);
    let settings = ClusterSettings {
        binary: binary("SKEIN_PREVIOUS_BIN"),
        other: binary("SKEIN_BIN"),
    };
    let seed = first_seed();
    let result = run_upgrade(&settings, seed, &mut |line| println!("{line}"));
    result.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
}

#[test]
#[ignore = "needs the skein binary in SKEIN_BIN"]
fn the_configuration_survives_ordinary_operations() {
    let binary = std::env::var_os("SKEIN_BIN").expect("SKEIN_BIN names the binary `skein`");
    let (first, rounds) = (first_seed(), number("CLUSTER_OPERATIONS").unwrap_or(2));
    let next = AtomicU64::new(first);
    let run = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let has_failed = |seed: &u64| {
            let result = run_operations(binary.as_ref(), *seed);
            let (Ok(report) | Err(report)) = &result;
            let verdict = if result.is_ok() { "passed" } else { "FAILED" };
            println!("operations of seed {seed} {verdict}: {report}");
            result.is_err()
        };
        let seeds = seeds.take_while(|seed| *seed < first + rounds);
        seeds.filter(has_failed).collect::<Vec<_>>()
    };
    let failed = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..rounds_at_once()).map(|_| scope.spawn(run)).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a round does not panic"))
            .collect::<Vec<_>>()
    });
    assert_eq!(failed.concat(), [0_u64; 0], "these seeds failed");
}
