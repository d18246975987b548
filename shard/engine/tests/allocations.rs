//! Allocations per message in the steady state.

#[path = "../benches/publish_cost/bench.rs"]
mod bench;

use allocation_counter::measure;
use bench::{Bench, BenchSettings};
use wire_message::Qos;
use wire_mqtt::Version;

#[test]
fn a_qos_0_publish_to_one_subscriber_of_the_same_shard_allocates_nothing() {
    for version in [Version::V311, Version::V5] {
        let mut bench = Bench::new(BenchSettings::new(version, 1));
        bench.run(1_000);
        let before = bench.delivered();
        let counted = measure(|| bench.run(10_000));
        assert_eq!(bench.delivered() - before, 10_000);
        assert_eq!(counted.count_total, 0, "{version:?}: {counted:?}");
    }
}

#[test]
fn rules_without_output_allocate_nothing() {
    let mut bench = Bench::new(BenchSettings {
        rules: 10,
        ..BenchSettings::new(Version::V5, 1)
    });
    bench.run(100);
    let counted = measure(|| bench.run(1_000));
    assert_eq!(
        (bench.delivered(), counted.count_total),
        (1_100, 0),
        "{counted:?}"
    );
}

#[test]
fn a_publish_to_another_shard_allocates_the_message_and_nothing_else() {
    let mut bench = Bench::new(BenchSettings::new(Version::V5, 2));
    bench.run(1_000);
    let counted = measure(|| bench.run(10_000));
    assert!(counted.count_total <= 2 * 10_000, "{counted:?}");
}

#[test]
fn a_batch_for_another_shard_allocates_once() {
    let mut bench = Bench::new(BenchSettings {
        batch: 50,
        ..BenchSettings::new(Version::V5, 2)
    });
    bench.run(1_000);
    let before = bench.delivered();
    let counted = measure(|| bench.run(10_000));
    assert_eq!(bench.delivered() - before, 10_000);
    assert!(counted.count_total <= 2 * 10_000 / 50, "{counted:?}");
}

/// The in-flight copy takes two allocations.
#[test]
fn an_inflight_message_is_copied_once() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut bench = Bench::new(BenchSettings {
            qos,
            batch: 50,
            ..BenchSettings::new(Version::V311, 1)
        });
        bench.run(1_000);
        let before = bench.delivered();
        let counted = measure(|| bench.run(10_000));
        assert_eq!(bench.delivered() - before, 10_000);
        // Each batch also allocates the in-flight windows again.
        let most = 2 * 10_000 + 25 * 10_000 / 50;
        assert!(counted.count_total <= most, "{qos:?}: {counted:?}");
    }
}

#[test]
fn a_batch_for_another_node_is_delivered_without_allocations_per_message() {
    let mut bench = Bench::new(BenchSettings {
        batch: 50,
        is_cluster: true,
        ..BenchSettings::new(Version::V5, 2)
    });
    bench.run(1_000);
    let before = bench.delivered();
    let counted = measure(|| bench.run(10_000));
    assert_eq!(bench.delivered() - before, 10_000);
    assert!(counted.count_total <= 3 * 10_000 / 50, "{counted:?}");
}
