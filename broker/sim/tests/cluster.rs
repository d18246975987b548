//! Clusters from seeds: `SIM_SEED=7 cargo nextest run -p broker-sim cluster::` replays one of
//! them, `SIM_SEEDS=500..600` runs others.

#![allow(
    clippy::panic,
    clippy::print_stdout,
    reason = "a test reports and fails"
)]

use broker_sim::{ClusterDefect, ClusterStats, run_cluster};

use crate::seeds::{ALL, default_seeds, selected, tail};

/// Number of parallel tests that share the seeds.
const PARTS: u64 = 4;

/// Lines of the trace of a failed seed.
const LINES_SHOWN: usize = 150;

/// Runs a share of the seeds and checks their coverage.
fn part(part: u64) {
    let mut sum = ClusterStats::default();
    let mut failed = Vec::new();
    for seed in selected()
        .unwrap_or_else(default_seeds)
        .filter(|seed| seed % PARTS == part)
    {
        match run_cluster(seed, None) {
            Ok(stats) => {
                sum.taken += stats.taken;
                sum.moved += stats.moved;
                sum.merged += stats.merged;
                sum.kept += stats.kept;
                sum.sent_away += stats.sent_away;
            }
            Err(failure) => {
                let (violation, trace) = *failure;
                if failed.is_empty() {
                    println!("{}", tail(&trace, LINES_SHOWN));
                }
                failed.push(format!("SIM_SEED={seed}: {violation}"));
            }
        }
    }
    println!("{sum:?}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    if selected().unwrap_or_else(default_seeds) == ALL {
        let counts = [sum.taken, sum.moved, sum.merged, sum.kept, sum.sent_away];
        assert!(counts.iter().all(|count| *count > 0), "not met: {sum:?}");
    }
}

macro_rules! parts {
    ($($name:ident = $part:literal,)+) => {
        $(#[test] fn $name() { part($part); })+
    };
}

parts! {
    clusters_keep_their_promises_in_part_0 = 0,
    clusters_keep_their_promises_in_part_1 = 1,
    clusters_keep_their_promises_in_part_2 = 2,
    clusters_keep_their_promises_in_part_3 = 3,
}

/// Runs seeds with a defect until a property fails, which must be one of `properties`.
fn catch(defect: ClusterDefect, properties: &[&str]) {
    let failed = (0..20).find_map(|seed| run_cluster(seed, Some(defect)).err());
    let (violation, trace) = *failed.unwrap_or_else(|| panic!("{defect:?} was not seen"));
    let is_expected = properties.contains(&violation.property);
    assert!(is_expected, "{}\n{violation}", tail(&trace, LINES_SHOWN));
}

#[test]
fn frames_that_are_lost_are_seen() {
    catch(
        ClusterDefect::FramesLost,
        &["liveness", "acknowledged", "once"],
    );
}

#[test]
fn a_disk_that_is_lost_is_seen() {
    catch(
        ClusterDefect::DiskLost,
        &["liveness", "acknowledged", "retained"],
    );
}

#[test]
fn a_seed_repeats_exactly() {
    let run = |seed| run_cluster(seed, None).map_err(|failure| failure.0);
    assert_eq!(run(1), run(1));
}
