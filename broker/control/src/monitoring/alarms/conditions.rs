//! Alarm conditions, evaluated from two successive snapshots.
//!
//! A condition is bad, good or neutral. Neutral means within the hysteresis or unknown, and leaves the alarm as it is.

mod losses;

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::SystemTime;

use shard_engine::Counters;
use store_model::StoreState;

use super::Expiry;
use crate::cluster::{ClusterView, MemberState, PartitionsView};
use crate::monitoring::history::difference::store_latency;
use crate::process::MachineMetrics;
use crate::shards::{ResourceUsage, Snapshot};

/// The alarm thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmLimits {
    /// CPU usage of the machine, in percent. This alarm and the next two clear ten points below their thresholds.
    pub cpu: u64,
    /// Memory usage, in percent of the machine's memory or of the process's limit.
    pub memory: u64,
    /// Open files, in percent of the process's limit.
    pub open_files: u64,
    /// The share of failures of an operation, in percent. The alarm clears at half of it.
    pub failure_rate: u64,
    /// The 99th percentile of group commit latency. The alarm clears at half of it.
    pub store_latency: Duration,
    /// The remaining validity of a certificate.
    pub certificate_expiry: Duration,
    /// Whether copies that share a rack raise an alarm.
    pub too_few_racks: bool,
}

/// Percentage points below its threshold at which a usage is good again.
const HYSTERESIS: u64 = 10;

/// How long a load condition must stay bad, so that short spikes raise no alarm.
const ACTIVATION_DELAY: Duration = Duration::from_secs(30);

/// Free disk space below this is low, even if the store has no reserve.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// The state of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Bad,
    Neutral,
    Good,
}

impl State {
    fn of(is_bad: bool) -> Self {
        if is_bad { Self::Bad } else { Self::Good }
    }
}

/// The result of evaluating one condition.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) name: Box<str>,
    pub(super) state: State,
    /// How long it must stay bad before the alarm is activated.
    pub(super) delay: Duration,
    /// The alarm's message.
    pub(super) message: String,
    /// The measured values.
    pub(super) details: BTreeMap<Box<str>, u64>,
}

impl Condition {
    fn new(name: impl Into<Box<str>>, state: State, message: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            state,
            delay: Duration::ZERO,
            message: message.into(),
            details: BTreeMap::new(),
        }
    }

    fn with(mut self, detail: &str, value: u64) -> Self {
        self.details.insert(detail.into(), value);
        self
    }

    /// Activates the alarm only after [`ACTIVATION_DELAY`].
    fn sustained(mut self) -> Self {
        self.delay = ACTIVATION_DELAY;
        self
    }
}

/// The input from which conditions are evaluated.
#[derive(Clone, Copy)]
pub(crate) struct Observation<'a> {
    /// The last snapshot to which all shards responded.
    pub(crate) before: Option<&'a Snapshot>,
    pub(crate) now: &'a Snapshot,
    pub(crate) cluster: Option<&'a ClusterView>,
}

/// Evaluates every condition. One that is unknown is neutral, and one that is absent counts as good.
///
/// `machines` holds the previous and current machine metrics, and `certificates` the listeners' certificates and CRLs.
pub(super) fn conditions(
    observation: &Observation<'_>,
    machines: (MachineMetrics, MachineMetrics),
    certificates: &[Expiry],
    limits: &AlarmLimits,
) -> Vec<Condition> {
    let mut all = machine(observation.now, machines, limits);
    all.extend(store(observation, limits));
    all.extend(shards(observation));
    all.extend(dependencies(observation, limits));
    all.extend(expiring(certificates, observation.now.now, limits));
    all
}

/// Returns the state of a usage against `limit`, and the usage, both in percent.
fn usage(part: u64, whole: u64, limit: u64) -> (State, u64) {
    if whole == 0 {
        return (State::Neutral, 0);
    }
    let percent = part.saturating_mul(100) / whole;
    let state = if percent >= limit {
        State::Bad
    } else if percent <= limit.saturating_sub(HYSTERESIS) {
        State::Good
    } else {
        State::Neutral
    };
    (state, percent)
}

fn machine(
    now: &Snapshot,
    (before, machine): (MachineMetrics, MachineMetrics),
    limits: &AlarmLimits,
) -> Vec<Condition> {
    let usages = [
        (
            "high_cpu_usage",
            machine.cpu_busy.saturating_sub(before.cpu_busy),
            machine.cpu_total.saturating_sub(before.cpu_total),
            limits.cpu,
            "of the host's CPU time is in use",
        ),
        (
            "high_system_memory_usage",
            machine.memory_bytes.saturating_sub(machine.available_bytes),
            machine.memory_bytes,
            limits.memory,
            "of the host's memory is in use",
        ),
        (
            "high_process_memory_usage",
            now.process.resident_bytes,
            machine.process_bytes_max,
            limits.memory,
            "of the broker's memory limit is in use",
        ),
        (
            "too_many_open_files",
            now.process.open_files,
            now.node.open_files_max,
            limits.open_files,
            "of the broker's open file limit is in use; each TCP connection counts as one file",
        ),
    ];
    let condition = |(name, part, whole, limit, what)| {
        let (state, percent) = usage(part, whole, limit);
        let condition = Condition::new(name, state, format!("{percent}% {what}"));
        condition.with("usage", percent).with("limit", limit)
    };
    let mut conditions: Vec<_> = usages.map(condition).into();
    conditions[0].delay = ACTIVATION_DELAY;
    conditions
}

fn store(observation: &Observation<'_>, limits: &AlarmLimits) -> Vec<Condition> {
    let Some(store) = &observation.now.store else {
        return Vec::new();
    };
    let is = |state| State::of(store.state == state);
    let full = "the store has reached `store.max_bytes` or `store.reserve_bytes`: consume, purge or delete messages, or enlarge the limit or the disk";
    let failed = "the disk has failed: messages that must be stored are not acknowledged, and the broker exits. Check the log";
    let took = store_latency(observation.before, observation.now);
    let is_stuck = observation
        .before
        .is_some_and(|before| is_stuck(before, observation.now));
    let slow = if is_stuck || took >= limits.store_latency {
        State::Bad
    } else if took <= limits.store_latency / 2 {
        State::Good
    } else {
        State::Neutral
    };
    let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    let why = if is_stuck {
        "the store has pending writes, but has completed none since the last check".to_owned()
    } else {
        format!("a group commit takes up to {took_ms} ms")
    };
    let mut slow = Condition::new("store_slow", slow, why).with("latency_ms", took_ms);
    if is_stuck {
        // While the history is polled, the previous sample is only a second old.
        slow.delay = limits.store_latency;
    }
    let mut conditions = vec![
        Condition::new("store_full", is(StoreState::Full), full),
        Condition::new("store_failed", is(StoreState::Failed), failed),
        slow,
    ];
    if let Some(space) = &store.space {
        let threshold = space.reserve_bytes.saturating_mul(2).max(FREE_BYTES_MIN);
        let exceeds = |percent| {
            store.budget_bytes > 0 && space.tables_bytes > store.budget_bytes / 100 * percent
        };
        let state = if space.free_bytes < threshold || exceeds(85) {
            State::Bad
        } else if space.free_bytes > threshold + threshold / 4 && !exceeds(80) {
            State::Good
        } else {
            State::Neutral
        };
        let (free, reserve) = (space.free_bytes >> 20, space.reserve_bytes >> 20);
        let message = match ResourceUsage::of_disk(store) {
            Some(usage) if space.free_bytes > space.reserve_bytes => format!(
                "the disk has {free} MB free, and the store uses {usage}; at that limit, publishes are refused"
            ),
            _ => format!(
                "the disk has {free} MB free, but `store.reserve_bytes` is {reserve} MB; publishes that must be stored are refused"
            ),
        };
        let condition = Condition::new("store_nearly_full", state, message);
        conditions.push(condition.with("free_bytes", space.free_bytes));
        let count = space.quarantined;
        let message = format!(
            "damaged records are in quarantine: {count}. With the broker stopped, `skein data check` lists them, and `skein data repair` makes a store without them"
        );
        let condition = Condition::new("store_damaged/records", State::of(count > 0), message);
        conditions.push(condition.with("incidents", count));
    }
    conditions
}

/// Whether writes were pending at the previous snapshot, and none has completed since.
fn is_stuck(before: &Snapshot, now: &Snapshot) -> bool {
    let written = |snapshot: &Snapshot| snapshot.store.as_ref().map_or(0, |store| store.batches);
    written(before) == written(now) && before.counters().store_batches > written(now)
}

fn shards(observation: &Observation<'_>) -> Vec<Condition> {
    let silent = observation
        .now
        .shards
        .iter()
        .filter(|shard| shard.is_none())
        .count();
    let message = format!(
        "{silent} of {} shards did not respond within a second",
        observation.now.shards.len()
    );
    let mut conditions = vec![Condition::new(
        "shard_silent",
        State::of(silent > 0),
        message,
    )];
    conditions.push(overload(observation));
    conditions.push(congestion(observation.now));
    conditions.extend(losses::conditions(observation));
    let (old, new) = (
        observation.before.map(Snapshot::counters),
        observation.now.counters(),
    );
    let is_known = observation.now.is_complete();
    let mut grows = |name: &str, counter: fn(&Counters) -> u64, what: &str| {
        let increase = counter(&new).saturating_sub(old.as_ref().map_or(0, counter));
        let state = if is_known {
            State::of(increase > 0)
        } else {
            State::Neutral
        };
        let condition = Condition::new(
            name,
            state,
            format!("{increase} times since the last check, {what}"),
        );
        conditions.push(condition.with("times", increase).sustained());
    };
    grows(
        "ring_full",
        |it| it.ring_full,
        "a publish waited for another shard, which is too busy",
    );
    grows(
        "queue_full",
        |it| it.delivery_dropped_queue_full,
        "a message was dropped because its subscriber's queue was full (`mqtt.max_mqueue_bytes`, `mqtt.max_mqueue_len`)",
    );
    grows(
        "waiting_full",
        |it| it.delivery_dropped_waiting_full,
        "a message was dropped because the session queues on disk are full (`store.max_waiting_bytes`)",
    );
    conditions
}

/// One condition for all persistently slow clients.
fn congestion(now: &Snapshot) -> Condition {
    let slow = now.gauges().congested_connections;
    let message = format!(
        "{slow} clients have been reading too slowly for longer than `alarms.client_congestion`"
    );
    let state = if slow == 0 && !now.is_complete() {
        State::Neutral
    } else {
        State::of(slow > 0)
    };
    Condition::new("clients_congested", state, message).with("clients", slow)
}

/// Whether shards refuse clients, or did since the previous snapshot. It needs no delay, because the shards apply their own.
fn overload(observation: &Observation<'_>) -> Condition {
    let overloaded = observation.now.loops.iter().filter(|it| it.is_overloaded);
    let (shards, count) = (overloaded.count(), observation.now.loops.len());
    let refused = |snapshot: &Snapshot| snapshot.counters().client_overload_refused;
    let before = observation.before.map_or(0, refused);
    let refused = refused(observation.now).saturating_sub(before);
    let message =
        format!("{shards} of {count} shards are overloaded, and {refused} clients were refused");
    let state = if shards == 0 && refused == 0 && !observation.now.is_complete() {
        // The unresponsive shard may be the overloaded one.
        State::Neutral
    } else {
        State::of(shards > 0 || refused > 0)
    };
    Condition::new("shard_overloaded", state, message).with("refused", refused)
}

/// One condition for each backend and each other node, and those of the partitions.
fn dependencies(observation: &Observation<'_>, limits: &AlarmLimits) -> Vec<Condition> {
    let backends = observation.now.backends.iter().map(|(name, metrics)| {
        let message = format!("{name} is not responding: clients that depend on it can't connect");
        let name = format!("backend_down/{name}");
        Condition::new(name, State::of(!metrics.is_up), message)
    });
    let members = observation
        .cluster
        .iter()
        .flat_map(|cluster| &cluster.members);
    let nodes = members.filter(|member| !member.is_replaced).map(|member| {
        let message = format!("the node {} is unreachable", member.name);
        let name = format!("node_down/{}", member.name);
        Condition::new(name, State::of(member.state == MemberState::Down), message)
    });
    let partitions = observation.cluster.and_then(|it| it.partitions.as_ref());
    let copies = partitions
        .into_iter()
        .flat_map(|it| replication(it, limits));
    backends.chain(nodes).chain(copies).collect()
}

fn replication(view: &PartitionsView, limits: &AlarmLimits) -> [Condition; 3] {
    let PartitionsView {
        count,
        replicas,
        in_sync_min,
        under_replicated,
        unavailable,
        ..
    } = *view;
    let racks = view.too_few_racks.unwrap_or(replicas);
    [
        Condition::new("partitions_under_replicated", State::of(under_replicated > 0), format!("{under_replicated} of {count} partitions are under-replicated; each has at least {in_sync_min} of {replicas} copies in sync"))
        .with("partitions", under_replicated as u64).with("in_sync", in_sync_min as u64).with("replicas", replicas as u64),
        Condition::new("partitions_unavailable", State::of(unavailable > 0), format!("{unavailable} of {count} partitions are out of service; their sessions, and messages for them, are refused"))
        .with("partitions", unavailable as u64).with("count", count as u64),
        Condition::new("too_few_racks", State::of(limits.too_few_racks && view.too_few_racks.is_some()), format!("copies of a partition share a rack: the nodes are in {racks}, and should be in {replicas} (`node.rack`)"))
        .with("racks", racks as u64).with("replicas", replicas as u64),
    ].map(Condition::sustained)
}

fn expiring(certificates: &[Expiry], now: SystemTime, limits: &AlarmLimits) -> Vec<Condition> {
    let is_near = |it: &&Expiry| it.is_near(now, limits.certificate_expiry);
    let mut near: Vec<_> = certificates.iter().filter(is_near).collect();
    near.sort_by_key(|it| (&it.listener, it.is_crl, it.validity.end));
    near.dedup_by_key(|it| (&it.listener, it.is_crl));
    let condition = |expiry: &Expiry| {
        let (listener, hours) = (&expiry.listener, expiry.left(now).as_secs() / 3600);
        let (code, what, effect) = if expiry.is_crl {
            (
                "crl_expires",
                "a CRL",
                "the certificates of its CA will then be refused",
            )
        } else {
            (
                "certificate_expires",
                "the certificate",
                "clients will then reject it",
            )
        };
        let message = format!("{what} of {listener} expires in {hours} hours; {effect}");
        Condition::new(format!("{code}/{listener}"), State::Bad, message).with("hours_left", hours)
    };
    near.into_iter().map(condition).collect()
}

#[cfg(test)]
mod tests;
