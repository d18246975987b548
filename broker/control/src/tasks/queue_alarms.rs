//! The task that raises alarms for declared queues that are full or have dead letters.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use broker_consensus::next_tick;
use shard_engine::{StreamDefinition, StreamStats, dead_letter_owner};
use tokio::time::sleep_until;

use crate::admin::Shared;
use crate::sync::read_locked;

const INTERVAL: Duration = Duration::from_secs(2);

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>) {
    tokio::spawn(run(Arc::clone(shared)));
}

async fn run(shared: Arc<Shared>) {
    let mut former = BTreeSet::<String>::new();
    loop {
        sleep_until(next_tick(INTERVAL)).await;
        let all = Arc::clone(&read_locked(&shared.streams));
        let mut watched: Vec<_> = all
            .iter()
            .filter_map(StreamDefinition::dead_letters)
            .collect();
        watched.extend(all.iter().filter(|it| it.refuses_publishers()).cloned());
        let stats = shared.dispatcher.stream_stats(&watched).await;
        let mut names = BTreeSet::new();
        for (queue, stats) in watched.iter().zip(stats) {
            let (name, message) = alarm(queue, &stats.unwrap_or_default());
            // While the leader does not answer, the alarm stays as it is.
            if stats.is_some() {
                shared.alarms.set_external(&name, message);
            }
            names.insert(name);
        }
        for name in former.difference(&names) {
            shared.alarms.set_external(name, None);
        }
        former = names;
    }
}

/// The name of the alarm for a queue or a dead-letter queue, and its message if it is active.
fn alarm(queue: &StreamDefinition, stats: &StreamStats) -> (String, Option<String>) {
    if let Some(name) = dead_letter_owner(&queue.name) {
        let message = (stats.messages > 0).then(|| format!("The queue {name} has dead letters"));
        return (format!("mq_dead_letters:{name}"), message);
    }
    let (name, is_full) = (&queue.name, queue.is_at_limit(stats.messages, stats.bytes));
    let message = is_full.then(|| format!("The queue {name} is full and refuses publishers"));
    (format!("mq_full:{name}"), message)
}
