//! The task that samples the broker for the metric history and the alarms.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::discard_log::DiscardLog;
use crate::admin::Shared;
use crate::cluster::{Cluster, Unready};
use crate::monitoring::history::difference;
use crate::monitoring::{
    FAST_INTERVAL, FailureRate, FailureRates, Observation, Writer, client_outcomes, find_example,
};
use crate::shards::Snapshot;
use crate::sync::locked;

const ROLLED_BACK: &str = "the data directory was older than what the cluster has committed, and the node catches up by itself; check whether the disk loses writes";

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>, discard_log: &Arc<Mutex<DiscardLog>>) -> AbortHandle {
    tokio::spawn(run(Arc::clone(shared), Arc::clone(discard_log))).abort_handle()
}

async fn run(shared: Arc<Shared>, discard_log: Arc<Mutex<DiscardLog>>) {
    let mut before: Option<Snapshot> = None;
    let mut since = Instant::now();
    let mut writer = Writer::default();
    let (mut rates, started) = (FailureRates::default(), Instant::now());
    loop {
        shared.history.next().await;
        // A clock adjustment can trigger two samples in quick succession, which would give meaningless rates.
        if since.elapsed() < FAST_INTERVAL / 2 {
            continue;
        }
        let now = shared.snapshot().await;
        locked(&discard_log).write(&now);
        let failing = failure_rates(&shared, &mut rates, &now, started.elapsed()).await;
        check_alarms(&shared, before.as_ref(), &now, failing).await;
        // The sums would be too low without every shard. The next sample covers this interval too.
        if !now.is_complete() {
            continue;
        }
        let covers = since.elapsed();
        since = Instant::now();
        let sample = difference::sample(before.as_ref(), &now);
        let changes = shared.history.record(now.now, covers, sample);
        writer.write(changes).await;
        before = Some(now);
    }
}

/// The operations that fail, each with an example.
async fn failure_rates(
    shared: &Shared,
    rates: &mut FailureRates,
    now: &Snapshot,
    at: Duration,
) -> Vec<FailureRate> {
    let mut all = client_outcomes(&now.counters());
    all.extend(
        locked(&shared.outcomes_sources)
            .iter()
            .flat_map(|source| source()),
    );
    let mut failing = rates.update(all, at);
    for rate in &mut failing {
        if rate.example.is_none() && now.is_complete() {
            rate.example =
                find_example(rate, &shared.dispatcher, shared.shard_ids().collect()).await;
        }
    }
    failing
}

/// Evaluates the alarms and publishes their changes.
async fn check_alarms(
    shared: &Shared,
    before: Option<&Snapshot>,
    now: &Snapshot,
    rates: Vec<FailureRate>,
) {
    let unconfirmed = now.unconfirmed.map(str::to_owned);
    shared.alarms.set_external("copy_unconfirmed", unconfirmed);
    let cluster = shared.cluster.get().map(Cluster::view);
    let node = shared.cluster.get();
    let unready = node
        .and_then(Cluster::unready)
        .filter(|it| *it != Unready::Starting);
    shared
        .alarms
        .set_not_ready(unready.map(|it| (it.name(), it.to_string())));
    let rolled_back = node
        .is_some_and(Cluster::was_rolled_back)
        .then(|| ROLLED_BACK.to_owned());
    shared.alarms.set_external("store_rolled_back", rolled_back);
    let observation = Observation {
        before,
        now,
        cluster: cluster.as_ref(),
    };
    for message in shared.alarms.evaluate(&observation, rates) {
        shared.dispatcher.publish(message.to_message()).await;
    }
}
