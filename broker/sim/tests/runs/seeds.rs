//! Which seeds to run, and what is shown of a run that failed.

use std::ops::Range;

/// The seeds selected by `SIM_SEED` or `SIM_SEEDS`, if either is set.
#[expect(
    clippy::disallowed_methods,
    reason = "which seeds to run comes from outside"
)]
pub(crate) fn selected() -> Option<Range<u64>> {
    if let Ok(seed) = std::env::var("SIM_SEED") {
        let seed = seed.parse().expect("SIM_SEED is a number");
        return Some(seed..seed + 1);
    }
    let seeds = std::env::var("SIM_SEEDS").ok()?;
    let (from, to) = seeds
        .split_once("..")
        .expect("SIM_SEEDS is a range: 500..600");
    let number = |text: &str| text.parse().expect("SIM_SEEDS is a range of numbers");
    Some(number(from)..number(to))
}

/// Seeds of a full run.
pub(crate) const ALL: Range<u64> = 0..1_000;

/// The default seeds: all, or the first `SIM_SEED_COUNT`.
#[expect(
    clippy::disallowed_methods,
    reason = "which seeds to run comes from outside"
)]
pub(crate) fn default_seeds() -> Range<u64> {
    std::env::var("SIM_SEED_COUNT").map_or(ALL, |count| {
        0..count.parse().expect("SIM_SEED_COUNT is a number")
    })
}

/// The last lines of a trace.
pub(crate) fn tail(trace: &str, lines: usize) -> &str {
    let start = trace.rmatch_indices('\n').nth(lines);
    &trace[start.map_or(0, |(place, _)| place + 1)..]
}
