//! The simulator still finds each known fault of the broker.

#![allow(clippy::print_stdout, reason = "a test reports")]

use broker_sim::KnownFault;

/// Seeds within which a fault must be found.
const SEEDS: u64 = 200;

#[test]
fn every_known_fault_is_still_found() {
    let is_found = |fault: KnownFault| {
        let found = (0..SEEDS).find_map(|seed| Some((seed, fault.find(seed)?)));
        found
            .inspect(|(seed, violation)| println!("{fault:?} in seed {seed}: {violation}"))
            .is_some()
    };
    let missed: Vec<_> = KnownFault::ALL
        .iter()
        .filter(|it| !is_found(**it))
        .collect();
    assert!(
        missed.is_empty(),
        "{SEEDS} seeds do not show {missed:?}. If a fault is mended, delete its variant and enforce its clause"
    );
}
