//! The task that samples the broker for the metric history and the alarms.

use std::sync::Arc;

use tokio::time::Instant;

use crate::admin::Shared;
use crate::cluster::Cluster;
use crate::monitoring::history::difference;
use crate::monitoring::{EVERY_WATCHED, Observation, Writer};
use crate::shards::Snapshot;

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>) {
    tokio::spawn(run(Arc::clone(shared)));
}

async fn run(shared: Arc<Shared>) {
    let mut before: Option<Snapshot> = None;
    let mut since = Instant::now();
    let mut writer = Writer::default();
    loop {
        shared.history.next().await;
        // A clock that is set may make two looks of one, and the rates of a moment mean nothing.
        if since.elapsed() < EVERY_WATCHED / 2 {
            continue;
        }
        let now = shared.snapshot().await;
        judge(&shared, before.as_ref(), &now).await;
        // Without one of them the sums would fall. The next look covers this time, too.
        if !now.is_whole() {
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

/// Tells everybody what is the matter, if that has changed.
async fn judge(shared: &Shared, before: Option<&Snapshot>, now: &Snapshot) {
    let cluster = shared.cluster.get().map(Cluster::view);
    let look = Observation {
        before,
        now,
        cluster: cluster.as_ref(),
    };
    for message in shared.alarms.judge(&look) {
        shared.dispatcher.publish(message.to_message()).await;
    }
}
