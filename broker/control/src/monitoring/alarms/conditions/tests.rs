//! Each condition turns at its limit.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use broker_backends::BackendFigures;
use shard_runtime::{GroupLatency, StoreFigures, StoreSpace};

use super::*;
use crate::access::AuthStats;
use crate::process::ProcessMetrics;
use crate::shards::{LoopMetrics, Node, ShardMetrics};

const LIMITS: AlarmLimits = AlarmLimits {
    cpu: 90,
    memory: 85,
    open_files: 80,
    store_latency: Duration::from_secs(1),
    certificate_expiry: Duration::from_hours(24),
};

/// How everything is.
struct Now {
    snapshot: Snapshot,
    machine: MachineMetrics,
}

impl Deref for Now {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

impl DerefMut for Now {
    fn deref_mut(&mut self) -> &mut Snapshot {
        &mut self.snapshot
    }
}

/// All is well.
fn well() -> Now {
    let machine = MachineMetrics {
        cpu_busy: 0,
        cpu_total: 100,
        memory_bytes: 1000,
        available_bytes: 1000,
        process_bytes_max: 100,
    };
    Now {
        snapshot: snapshot(),
        machine,
    }
}

fn snapshot() -> Snapshot {
    Snapshot {
        node: Node {
            name: "n".to_owned(),
            version: "0",
            kernel: String::new(),
            kernel_tls: false,
            io: shard_runtime::IoBackend::IoUring,
            started: SystemTime::UNIX_EPOCH,
            listeners: Vec::new(),
            open_files_max: 100,
        },
        now: SystemTime::UNIX_EPOCH + Duration::from_hours(1000),
        most: shard_engine::Gauges::default(),
        shards: vec![Some(ShardMetrics::default())],
        late: BTreeMap::new(),
        loops: Vec::new(),
        auth_stats: AuthStats::default(),
        backends: vec![(
            "http".into(),
            BackendFigures {
                is_up: true,
                ..BackendFigures::default()
            },
        )],
        process: ProcessMetrics::default(),
        store: Some(StoreFigures {
            space: Some(StoreSpace {
                free_bytes: 10 << 30,
                reserve_bytes: 1 << 30,
                ..StoreSpace::default()
            }),
            ..StoreFigures::default()
        }),
        ready: true,
    }
}

/// What is not good after a change.
fn found(change: impl FnOnce(&mut Now)) -> Vec<(String, State)> {
    let before = snapshot();
    let mut now = well();
    change(&mut now);
    let observation = Observation {
        before: Some(&before),
        now: &now,
        cluster: None,
    };
    let end = SystemTime::UNIX_EPOCH + Duration::from_hours(2000);
    let machines = (MachineMetrics::default(), now.machine);
    let all = conditions(&observation, machines, &[("ssl:a".into(), end)], &LIMITS).into_iter();
    let unwell = all.filter(|condition| condition.state != State::Good);
    unwell.map(|it| (it.name.into(), it.state)).collect()
}

fn store(now: &mut Snapshot) -> &mut StoreFigures {
    now.store.as_mut().expect("there is one")
}

fn counters(now: &mut Snapshot) -> &mut Counters {
    let shard = now.shards[0].as_mut().expect("there is one");
    &mut shard.counters
}

/// 100 groups that took so long.
fn took(latency: Duration) -> GroupLatency {
    GroupLatency {
        up_to: vec![(latency, 100)],
        count: 100,
        sum: latency,
        ..GroupLatency::default()
    }
}

#[test]
fn nothing_is_the_matter_when_all_is_well() {
    assert_eq!(found(|_| {}), []);
    // Nor if there is nothing to compare with, no store and no figure of the kernel.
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
fn each_condition_turns_at_its_limit() {
    use State::{Bad, Between};
    type Change = fn(&mut Now);
    let cases: [(&str, State, Change); 20] = [
        ("high_cpu_usage", Bad, |now| now.machine.cpu_busy = 90),
        ("high_cpu_usage", Between, |now| now.machine.cpu_busy = 89),
        ("high_system_memory_usage", Bad, |now| {
            now.machine.available_bytes = 150;
        }),
        ("high_system_memory_usage", Between, |now| {
            now.machine.available_bytes = 240;
        }),
        ("high_process_memory_usage", Bad, |now| {
            now.process.resident_bytes = 85;
        }),
        ("too_many_open_files", Bad, |now| {
            now.process.open_files = 80;
        }),
        ("too_many_open_files", Between, |now| {
            now.process.open_files = 71;
        }),
        ("store_full", Bad, |now| store(now).state = StoreState::Full),
        ("store_failed", Bad, |now| {
            store(now).state = StoreState::Failed;
        }),
        ("store_slow", Bad, |now| {
            store(now).latency = took(Duration::from_secs(1));
        }),
        ("store_slow", Between, |now| {
            store(now).latency = took(Duration::from_millis(600));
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
            let shard = now.shards[0].as_mut().expect("there is one");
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
        assert_eq!(found(change), [(name.to_owned(), state)]);
    }
}

#[test]
fn a_silent_shard_is_told_and_hides_what_only_it_knows() {
    let found = found(|now| now.shards.push(None));
    let hidden = [
        "shard_overloaded",
        "clients_congested",
        "messages_dropped",
        "memory_limit",
        "ring_full",
        "queue_full",
        "waiting_full",
    ];
    let hidden = hidden.map(|name| (name.to_owned(), State::Between));
    let silent = ("shard_silent".to_owned(), State::Bad);
    let expected: Vec<_> = [silent].into_iter().chain(hidden).collect();
    assert_eq!(found, expected);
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
