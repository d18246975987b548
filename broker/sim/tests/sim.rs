//! A thousand seeds: `SIM_SEED=7 cargo test -p broker-sim` replays one
//! of them on one to four shards, `SIM_SEEDS=5000..6000` runs others.

#![allow(
    clippy::panic,
    clippy::print_stdout,
    reason = "a test reports and fails"
)]

use broker_sim::{Stats, run};

use crate::seeds::{ALL, default_seeds, selected, tail};

/// Lines of the trace of a failed seed among many.
const LINES_SHOWN: usize = 200;

/// Number of parallel tests that share the seeds.
const PARTS: u64 = 8;

fn run_all(seeds: impl Iterator<Item = (u64, usize)>) -> Stats {
    let mut sum = Stats::default();
    for (seed, shards) in seeds {
        match run(seed, shards, None) {
            Ok(stats) => sum += stats,
            Err(failure) => panic!("{}\n{failure}", shown(&failure.trace)),
        }
    }
    sum
}

/// The whole trace for a single seed, otherwise its tail.
fn shown(trace: &str) -> &str {
    if selected().is_some_and(|seeds| seeds.end - seeds.start == 1) {
        return trace;
    }
    tail(trace, LINES_SHOWN)
}

/// In this seed, a replay finds a retained value whose predecessor is still on its way to the subscriber.
#[test]
fn a_retained_value_does_not_overtake_an_older_live_one() {
    run_all([(115_503_479, 2)].into_iter());
}

/// In this seed, the first read of a queue fails after a crash, and its member has left the group.
#[test]
fn a_failed_measurement_is_repeated() {
    run_all([(646, 2)].into_iter());
}

/// Runs a share of the seeds and checks their coverage.
fn part(part: u64) {
    if let Some(seeds) = selected() {
        let of_part = seeds.filter(|seed| seed % PARTS == part);
        let sum = run_all(of_part.flat_map(|seed| [1, 2, 3, 4].map(|shards| (seed, shards))));
        println!("{sum:#?}");
        return;
    }
    let shards = |seed: u64| [1, 2, 2, 3, 4, 4][usize::try_from(seed / PARTS % 6).expect("small")];
    let of_part = default_seeds().filter(|seed| seed % PARTS == part);
    let sum = run_all(of_part.map(|seed| (seed, shards(seed))));
    println!("{sum:#?}");
    if default_seeds() != ALL {
        // A few seeds need not cover every rare event.
        return;
    }
    for (name, count) in sum.iter().filter(|(name, _)| *name != "defects_injected") {
        assert!(count > 0, "no run met `{name}`");
    }
}

macro_rules! parts {
    ($($name:ident = $part:literal,)+) => {
        $(#[test] fn $name() { part($part); })+
    };
}

parts! {
    every_property_holds_for_part_0 = 0,
    every_property_holds_for_part_1 = 1,
    every_property_holds_for_part_2 = 2,
    every_property_holds_for_part_3 = 3,
    every_property_holds_for_part_4 = 4,
    every_property_holds_for_part_5 = 5,
    every_property_holds_for_part_6 = 6,
    every_property_holds_for_part_7 = 7,
}

#[test]
fn a_seed_repeats_exactly() {
    for seed in 0..3 {
        let (one, other) = (run(seed, 2, None), run(seed, 2, None));
        let (one, other) = (
            one.map_err(|failure| failure.violation),
            other.map_err(|failure| failure.violation),
        );
        assert_eq!(one, other, "seed {seed}");
    }
}
