//! The task that publishes `$SYS` topics.

use core::time::Duration;
use std::sync::Arc;

use tokio::time::{MissedTickBehavior, interval};

use crate::admin::{BrokerHandle, Shared};
use crate::monitoring::sys_topics::{self, SysMessage};
use crate::shards::Snapshot;
use crate::sync::locked;

/// Builds the messages for a snapshot: without and with `broker.emqx_compatibility`.
type Messages = [fn(&Snapshot) -> Vec<SysMessage>; 2];

/// Starts a task for each enabled kind of message, in place of earlier ones. Each publishes immediately, then at its interval.
pub(crate) fn start(shared: &Arc<Shared>, heartbeat: Option<Duration>, metrics: Option<Duration>) {
    let kinds: [(_, Messages); 2] = [
        (
            heartbeat,
            [sys_topics::heartbeat, sys_topics::emqx_heartbeat],
        ),
        (metrics, [sys_topics::metrics; 2]),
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

async fn publish(shared: Arc<Shared>, every: Duration, [own, emqx]: Messages) {
    let broker = BrokerHandle::new(Arc::clone(&shared));
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let snapshot = shared.snapshot().await;
        let messages = if broker.is_emqx_compatible() {
            emqx
        } else {
            own
        };
        for message in messages(&snapshot) {
            shared.dispatcher.publish(message.to_message()).await;
        }
    }
}
