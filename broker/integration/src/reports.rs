//! The background tasks: what shards report about rules, alarm events, and rates.

use core::time::Duration;
use std::sync::Arc;

use broker_control::{Alarm, BrokerHandle};
use shard_engine::{BufferEvent, Discard, RuleReport};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::catalog::utc_offset_s;
use crate::integration::Shared;
use crate::worker::{Input, Stream, Worker};
use crate::{Integration, RuleError, now_ns};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn start(shared: &Arc<Shared>, broker: &BrokerHandle) {
    if let Some(mut reports) = broker.take_rule_reports() {
        // Its receiver never stops reading, so it does not grow.
        let (changes, events) = mpsc::unbounded_channel();
        tokio::spawn(crate::leadership::follow(Arc::clone(shared), events));
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            while let Some(report) = reports.recv().await {
                handle(&shared, report, &changes);
            }
        });
    }
    let (buffers, releasing) = (Arc::clone(&shared.buffers), broker.clone());
    tokio::spawn(async move { buffers.remove_released(&releasing).await });
    tokio::spawn(raise_alarm_events(
        Arc::clone(shared),
        broker.alarm_changes(),
    ));
    tokio::spawn(crate::audit::run_rules(Arc::clone(shared)));
    tokio::spawn(crate::dead_letters::enforce_bounds(Arc::clone(shared)));
    tokio::spawn(sample(Arc::clone(shared)));
}

fn handle(shared: &Shared, report: RuleReport, changes: &mpsc::UnboundedSender<BufferEvent>) {
    match report {
        RuleReport::Append(append) => shared.buffers.push(&append),
        RuleReport::BufferFull(buffer) => shared.discard(Discard::BufferFull, 1, &buffer),
        RuleReport::Buffers(event) => _ = changes.send(event),
        RuleReport::Console { rule, output } => {
            let output = String::from_utf8_lossy(&output);
            info!(code = "rule_output", rule = &*rule, %output, "Output of a rule's console action");
        }
        RuleReport::Error { rule, error, input } => {
            if let Some(rule) = shared.catalog().rules.get(&*rule) {
                let (at, input) = (
                    now_ns().cast_unsigned() / 1_000_000,
                    String::from_utf8_lossy(&input).into_owned(),
                );
                rule.state.add_error(RuleError { at, error, input });
            }
        }
        RuleReport::Notification(notification) => (notification.0)(),
        RuleReport::Replaced(set) => drop(tokio::task::spawn_blocking(move || drop(set))),
        RuleReport::Sample { rule, event } => shared.dry_runs.add_sample(&rule, event),
    }
}

async fn raise_alarm_events(shared: Arc<Shared>, mut changes: broadcast::Receiver<Alarm>) {
    loop {
        match changes.recv().await {
            // It fails only when the broker stops.
            Ok(alarm) => {
                _ = Worker::new(Stream::Alarms)
                    .run(&shared, [Input::Alarm(alarm)])
                    .await;
            }
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

/// Updates the rates of rules, and follows daylight saving time. Sleeps while there are no rules.
async fn sample(shared: Arc<Shared>) {
    let mut catalogs = shared.catalog.subscribe();
    let mut offset_s = utc_offset_s();
    while catalogs
        .wait_for(|catalog| !catalog.rules.is_empty())
        .await
        .is_ok()
    {
        let started = Instant::now();
        sleep(SAMPLE_INTERVAL).await;
        for rule in shared.catalog().rules.values() {
            rule.state.sample(started.elapsed());
        }
        if core::mem::replace(&mut offset_s, utc_offset_s()) != offset_s {
            shared.distribute().await;
        }
    }
}

/// Gives the shards new hooks whenever an ExHook server registers others than before.
pub(crate) async fn follow_registrations(integration: Integration) {
    loop {
        integration.plugins().follow_registration().await;
        integration.0.distribute().await;
    }
}
