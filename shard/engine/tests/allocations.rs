//! Allocations per message in the steady state.

#[path = "../benches/harness/bench.rs"]
mod bench;

use allocation_counter::measure;
use bench::{Bench, BenchSettings, Kind, Topics};
use wire_message::Qos;
use wire_mqtt::Version;

#[test]
fn a_qos_0_publish_within_one_shard_allocates_nothing() {
    let changes: [fn(&mut BenchSettings); 16] = [
        |_| {},
        |it| it.version = Version::V311,
        |it| it.batch = 20,
        |it| it.publishers = 50,
        |it| it.subscribers = 100,
        |it| it.topics = Topics::New,
        |it| it.kind = Kind::Alias,
        |it| it.kind = Kind::Expiry,
        |it| it.kind = Kind::General,
        |it| it.kind = Kind::Property,
        |it| it.has_cached_acl = true,
        |it| it.rules = 1,
        |it| it.rules = 10,
        |it| it.other_rules = 1_000,
        |it| it.hooked = Some("site/plant7/#"),
        |it| it.hooked = Some("site/area1/#"),
    ];
    for change in changes {
        let mut settings = BenchSettings::new(Version::V5, 1);
        change(&mut settings);
        let mut bench = Bench::new(settings);
        bench.run(settings.warm_up());
        let before = bench.delivered();
        let counted = measure(|| bench.run(10_000));
        let deliveries = 10_000 * settings.subscribers as u64;
        assert_eq!(bench.delivered() - before, deliveries, "{settings:?}");
        // The route cache admits a topic that never repeats now and then.
        let most = if settings.topics == Topics::New {
            10
        } else {
            0
        };
        assert!(counted.count_total <= most, "{settings:?}: {counted:?}");
    }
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
