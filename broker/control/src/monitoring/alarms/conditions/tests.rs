//! Tests of the threshold of each alarm condition.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use broker_backends::BackendMetrics;
use shard_runtime::{GroupLatency, StoreMetrics, StoreSpace};

use super::*;
use crate::access::AuthStats;
use crate::process::ProcessMetrics;
use crate::shards::{LoopMetrics, Node, ShardMetrics};

const LIMITS: AlarmLimits = AlarmLimits {
    failure_rate: 5,
    cpu: 90,
    memory: 85,
    open_files: 80,
    store_latency: Duration::from_secs(1),
    certificate_expiry: Duration::from_hours(24),
    too_few_racks: true,
};

/// The metrics of the broker and its machine.
struct Sampled {
    snapshot: Snapshot,
    machine: MachineMetrics,
}

impl Deref for Sampled {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

impl DerefMut for Sampled {
    fn deref_mut(&mut self) -> &mut Snapshot {
        &mut self.snapshot
    }
}

/// Metrics with which every condition is good.
fn healthy() -> Sampled {
    let machine = MachineMetrics {
        cpu_busy: 0,
        cpu_total: 100,
        memory_bytes: 1000,
        available_bytes: 1000,
        process_bytes_max: 100,
    };
    Sampled {
        snapshot: snapshot(),
        machine,
    }
}

fn snapshot() -> Snapshot {
    Snapshot {
        unconfirmed: None,
        usage: Vec::new(),
        queued_for_bridges: 0,
        not_ready: None,
        critical_alarms: Vec::new(),
        node: Node {
            name: "n".to_owned(),
            version: "0",
            kernel: String::new(),
            kernel_tls: false,
            io: shard_runtime::IoBackend::IoUring,
            started: SystemTime::UNIX_EPOCH,
            listeners: Vec::new(),
            open_files_max: 100,
            connections_max: 67,
        },
        now: SystemTime::UNIX_EPOCH + Duration::from_hours(1000),
        peaks: shard_engine::Gauges::default(),
        shards: vec![Some(ShardMetrics::default())],
        late: BTreeMap::new(),
        loops: Vec::new(),
        discards: shard_engine::Discards::default(),
        auth_stats: AuthStats::default(),
        backends: vec![(
            "http".into(),
            BackendMetrics {
                is_up: true,
                ..BackendMetrics::default()
            },
        )],
        process: ProcessMetrics::default(),
        store: Some(StoreMetrics {
            space: Some(StoreSpace {
                free_bytes: 10 << 30,
                reserve_bytes: 1 << 30,
                ..StoreSpace::default()
            }),
            ..StoreMetrics::default()
        }),
        ready: true,
    }
}

/// The conditions that are not good after `change` is applied to healthy metrics.
fn evaluate(change: impl FnOnce(&mut Sampled)) -> Vec<(String, State)> {
    let before = snapshot();
    let mut now = healthy();
    change(&mut now);
    let observation = Observation {
        before: Some(&before),
        now: &now,
        cluster: None,
    };
    let end = SystemTime::UNIX_EPOCH + Duration::from_hours(2000);
    let machines = (MachineMetrics::default(), now.machine);
    let expiry = Expiry {
        listener: "ssl:a".into(),
        is_crl: false,
        validity: SystemTime::UNIX_EPOCH..end,
    };
    let all = conditions(&observation, machines, &[expiry], &LIMITS).into_iter();
    let unhealthy = all.filter(|condition| condition.state != State::Good);
    unhealthy.map(|it| (it.name.into(), it.state)).collect()
}

#[test]
fn a_disk_below_the_reserve_is_described_by_the_reserve() {
    let message = |free_mb: u64| {
        let mut now = snapshot();
        store(&mut now)
            .space
            .as_mut()
            .expect("it is known")
            .free_bytes = free_mb << 20;
        let observation = Observation {
            before: None,
            now: &now,
            cluster: None,
        };
        let mut all = super::store(&observation, &LIMITS).into_iter();
        let found = all.find(|it| &*it.name == "store_nearly_full");
        found.expect("the space is known").message
    };
    let below = message(704);
    assert!(
        below.contains("704 MB free, but `store.reserve_bytes` is 1024 MB"),
        "{below}"
    );
    let above = message(1524);
    assert!(above.contains("uses 0 B of 500.0 MiB (0%)"), "{above}");
}

fn store(now: &mut Snapshot) -> &mut StoreMetrics {
    now.store.as_mut().expect("it exists")
}

fn counters(now: &mut Snapshot) -> &mut Counters {
    let shard = now.shards[0].as_mut().expect("it exists");
    &mut shard.counters
}

/// A histogram of 100 group commits with this latency.
fn took(latency: Duration) -> GroupLatency {
    GroupLatency {
        up_to: vec![(latency, 100)],
        count: 100,
        sum: latency,
        ..GroupLatency::default()
    }
}

#[test]
fn a_healthy_broker_has_no_bad_condition() {
    assert_eq!(evaluate(|_| {}), []);
    // Nor without a previous snapshot, a store or machine metrics.
    let mut now = snapshot();
    now.store = None;
    let observation = Observation {
        before: None,
        now: &now,
        cluster: None,
    };
    let all = conditions(&observation, Default::default(), &[], &LIMITS);
    assert!(
        all.iter().all(|condition| condition.state != State::Bad),
        "{all:?}"
    );
}

#[test]
fn each_condition_changes_at_its_threshold() {
    use State::{Bad, Neutral};
    type Change = fn(&mut Sampled);
    let cases: [(&str, State, Change); 21] = [
        ("high_cpu_usage", Bad, |now| now.machine.cpu_busy = 90),
        ("high_cpu_usage", Neutral, |now| now.machine.cpu_busy = 89),
        ("high_system_memory_usage", Bad, |now| {
            now.machine.available_bytes = 150;
        }),
        ("high_system_memory_usage", Neutral, |now| {
            now.machine.available_bytes = 240;
        }),
        ("high_process_memory_usage", Bad, |now| {
            now.process.resident_bytes = 85;
        }),
        ("too_many_open_files", Bad, |now| {
            now.process.open_files = 80;
        }),
        ("too_many_open_files", Neutral, |now| {
            now.process.open_files = 71;
        }),
        ("store_full", Bad, |now| store(now).state = StoreState::Full),
        ("store_failed", Bad, |now| {
            store(now).state = StoreState::Failed;
        }),
        ("store_slow", Bad, |now| {
            store(now).latency = took(Duration::from_secs(1));
        }),
        ("store_slow", Neutral, |now| {
            store(now).latency = took(Duration::from_millis(600));
        }),
        ("store_damaged/records", Bad, |now| {
            store(now).space.as_mut().expect("it is known").quarantined = 1;
        }),
        ("store_nearly_full", Bad, |now| {
            store(now).space.as_mut().expect("it is known").free_bytes = (2 << 30) - 1;
        }),
        ("shard_overloaded", Bad, |now| {
            now.loops.push(LoopMetrics {
                is_overloaded: true,
                ..LoopMetrics::default()
            });
        }),
        ("shard_overloaded", Bad, |now| {
            counters(now).client_overload_refused = 1;
        }),
        ("clients_congested", Bad, |now| {
            let shard = now.shards[0].as_mut().expect("it exists");
            shard.gauges.congested_connections = 1;
        }),
        ("ring_full", Bad, |now| counters(now).ring_full = 1),
        ("queue_full", Bad, |now| {
            counters(now).delivery_dropped_queue_full = 1;
        }),
        ("waiting_full", Bad, |now| {
            counters(now).delivery_dropped_waiting_full = 1;
        }),
        ("backend_down/http", Bad, |now| {
            now.backends[0].1.is_up = false;
        }),
        ("certificate_expires/ssl:a", Bad, |now| {
            now.now = SystemTime::UNIX_EPOCH + Duration::from_hours(1977);
        }),
    ];
    for (name, state, change) in cases {
        assert_eq!(evaluate(change), [(name.to_owned(), state)]);
    }
}

#[test]
fn an_unresponsive_shard_is_reported_and_makes_shard_conditions_neutral() {
    let found = evaluate(|now| now.shards.push(None));
    let hidden = [
        "shard_overloaded",
        "clients_congested",
        "messages_dropped",
        "memory_limit",
        "subscriptions_revoked",
        "ring_full",
        "queue_full",
        "waiting_full",
    ];
    let hidden = hidden.map(|name| (name.to_owned(), State::Neutral));
    let silent = ("shard_silent".to_owned(), State::Bad);
    let expected: Vec<_> = [silent].into_iter().chain(hidden).collect();
    assert_eq!(found, expected);
}

#[test]
fn a_discard_raises_the_alarm_unless_it_was_requested() {
    use shard_engine::Discard::{DeadLetterLimit, Purged, QueueLimit};
    let alarm = [("messages_dropped".to_owned(), State::Bad)];
    assert_eq!(
        evaluate(|now| counters(now).discards.record(QueueLimit, 1, "jobs")),
        alarm
    );
    assert_eq!(
        evaluate(|now| now.discards.record(DeadLetterLimit, 1, "http:a")),
        alarm
    );
    assert_eq!(evaluate(|now| now.discards.record(Purged, 1, "http:a")), []);
}

#[test]
fn a_disk_that_writes_nothing_is_slow() {
    let mut before = snapshot();
    before.shards = vec![Some(ShardMetrics {
        counters: Counters {
            store_batches: 7,
            ..Counters::default()
        },
        ..ShardMetrics::default()
    })];
    for (written_before, written, is_stuck) in [(6, 6, true), (6, 7, false), (7, 7, false)] {
        let mut now = before.clone();
        store(&mut before).batches = written_before;
        store(&mut now).batches = written;
        assert_eq!(super::is_stuck(&before, &now), is_stuck, "{written}");
    }
}

#[test]
fn too_few_racks_can_be_turned_off() {
    let view = PartitionsView {
        version: 1,
        count: 256,
        shards: 3,
        recommended_count: None,
        replicas: 3,
        leaderless: 0,
        suspended: 0,
        unavailable: 0,
        too_few_racks: Some(1),
        under_replicated: 0,
        in_sync_min: 3,
        catching_up: 0,
        balanced: true,
        importing: Vec::new(),
        nodes: Vec::new(),
    };
    for (too_few_racks, state) in [(true, State::Bad), (false, State::Good)] {
        let [.., racks] = replication(
            &view,
            &AlarmLimits {
                too_few_racks,
                ..LIMITS
            },
        );
        assert_eq!((&*racks.name, racks.state), ("too_few_racks", state));
    }
}
