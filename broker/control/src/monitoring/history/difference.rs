//! Computing a history sample from two snapshots.

use core::time::Duration;

use broker_history::Sample;
use shard_engine::Counters;
use shard_runtime::GroupLatency;

use crate::shards::Snapshot;

/// The sample for the time since `before`, or since startup. All shards must have responded.
pub(crate) fn sample(before: Option<&Snapshot>, now: &Snapshot) -> Sample {
    let old = before.map_or_default(Snapshot::counters);
    let (new, gauges) = (now.counters(), now.gauges());
    let since = |counter: fn(&Counters) -> u64| counter(&new).saturating_sub(counter(&old));
    // Exclude the CPU time of startup from the first sample.
    let cpu = before.map_or(now.process.cpu, |before| before.process.cpu);
    let cpu = now.process.cpu.saturating_sub(cpu);
    Sample {
        received: since(|it| it.messages_received),
        sent: since(|it| it.messages_sent),
        dropped: since(|it| {
            it.messages_dropped
                .saturating_sub(it.messages_retained_unmatched)
        }),
        consumed_by_rules: since(|it| it.messages_consumed_by_rules),
        delivery_dropped: since(|it| it.delivery_dropped),
        received_bytes: since(|it| it.bytes_received),
        sent_bytes: since(|it| it.bytes_sent),
        connections: gauges.sessions,
        live_connections: gauges.live_connections,
        topics: gauges.topics,
        subscriptions: gauges.subscriptions,
        shared_subscriptions: gauges.subscriptions_shared,
        retained_msg_count: gauges.retained,
        queued_messages: now.queued_messages(),
        waiting_bytes: gauges.waiting_bytes,
        cpu_ms: u64::try_from(cpu.as_millis()).unwrap_or(u64::MAX),
        memory_used: now.process.resident_bytes,
        open_fds: now.process.open_files,
        store_latency_us: u64::try_from(store_latency(before, now).as_micros()).unwrap_or(u64::MAX),
    }
}

/// The 99th percentile of group commit latency between two snapshots; zero if there was no commit.
pub(crate) fn store_latency(before: Option<&Snapshot>, now: &Snapshot) -> Duration {
    let of = |snapshot: &Snapshot| Some(snapshot.store.as_ref()?.latency.clone());
    let old = before.and_then(of).unwrap_or_default();
    of(now).map_or(Duration::ZERO, |new| quantile(&old, &new))
}

/// The 99th percentile of the group commits between two cumulative histograms, as a bucket bound.
fn quantile(old: &GroupLatency, new: &GroupLatency) -> Duration {
    let groups = new.count.saturating_sub(old.count);
    if groups == 0 {
        return Duration::ZERO;
    }
    let within = |index: usize, count: u64| {
        count.saturating_sub(old.up_to.get(index).map_or(0, |(_, before)| *before))
    };
    let bounds = new.up_to.iter().enumerate();
    let mut enough =
        bounds.filter(|(index, (_, count))| within(*index, *count) * 100 >= groups * 99);
    let slowest = || new.up_to.last().map_or(Duration::ZERO, |(bound, _)| *bound);
    enough.next().map_or_else(slowest, |(_, (bound, _))| *bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latency(fast: u64, slow: u64, slower: u64) -> GroupLatency {
        let (fast_us, slow_us) = (Duration::from_micros(100), Duration::from_micros(250));
        GroupLatency {
            up_to: vec![(fast_us, fast), (slow_us, fast + slow)],
            count: fast + slow + slower,
            ..GroupLatency::default()
        }
    }

    #[test]
    fn the_quantile_is_the_99th_percentile() {
        let micros = |old: &GroupLatency, new: &GroupLatency| quantile(old, new).as_micros();
        let none = GroupLatency::default();
        assert_eq!(micros(&none, &latency(0, 0, 0)), 0);
        assert_eq!(micros(&none, &latency(99, 1, 0)), 100);
        assert_eq!(micros(&none, &latency(98, 2, 0)), 250);
        assert_eq!(micros(&none, &latency(0, 0, 5)), 250);
        // Earlier commits are excluded.
        assert_eq!(micros(&latency(1000, 0, 0), &latency(1000, 3, 0)), 250);
    }
}
