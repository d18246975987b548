//! The task that publishes `$SYS` topics.

use core::time::Duration;
use std::sync::Arc;

use tokio::time::{MissedTickBehavior, interval};

use crate::admin::Shared;
use crate::monitoring::sys_topics::{self, SysMessage};
use crate::shards::Snapshot;
use crate::sync::locked;

/// Builds the messages for a snapshot.
type Messages = fn(&Snapshot) -> Vec<SysMessage>;

/// Starts a task for each enabled kind of message, in place of earlier ones. Each publishes immediately, then at its interval.
pub(crate) fn start(shared: &Arc<Shared>, heartbeat: Option<Duration>, metrics: Option<Duration>) {
    let kinds: [(_, Messages); 2] = [
        (heartbeat, sys_topics::heartbeat),
        (metrics, sys_topics::metrics),
    ];
    let mut tasks = locked(&shared.sys_publishers);
    for task in tasks.drain(..) {
        task.abort();
    }
    for (every, messages) in kinds {
        if let Some(every) = every {
            tasks.push(tokio::spawn(publish(shared.clone(), every, messages)).abort_handle());
        }
    }
}

async fn publish(shared: Arc<Shared>, every: Duration, messages: Messages) {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let snapshot = shared.snapshot().await;
        for message in messages(&snapshot) {
            shared.dispatcher.publish(message.to_message()).await;
        }
    }
}
