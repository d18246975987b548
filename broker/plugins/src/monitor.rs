//! The background tasks: the logs, failures and rates of extensions, and alarm events for plugins.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use broker_control::{Alarm, BrokerHandle};
use shard_plugins::{LogLevel, LogLine};
use shard_rules::{Environment, Event, EventKind, HookContext, Scratch};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::executor::{lock, now_ms};
use crate::plugins::Node;
use crate::{Extensions, Installed, ServerStatus};

const INTERVAL: Duration = Duration::from_millis(250);

/// How long an alarm outlasts the last failed call.
const ALARM_TIME: Duration = Duration::from_mins(1);

/// Polls the extensions for logs and failures. Sleeps while none runs.
pub(crate) async fn watch(broker: BrokerHandle, mut extensions: watch::Receiver<Arc<Extensions>>) {
    let mut raised = BTreeMap::<String, String>::new();
    loop {
        let current = Arc::clone(&extensions.borrow_and_update());
        let of_plugins = current
            .plugins
            .iter()
            .filter_map(|plugin| poll_plugin(plugin));
        let of_servers = current.enabled_servers().filter_map(|server| {
            server.sample();
            let (name, ServerStatus::Disconnected(reason)) =
                (&server.settings.name, server.status())
            else {
                return None;
            };
            let message = format!("The ExHook server `{name}` is not connected: {reason}");
            Some((format!("exhook:{name}"), message))
        });
        let unfiltered = current.enabled_servers().filter_map(|server| {
            let (name, at) = (&server.settings.name, (*lock(&server.bypassed_at))?);
            (at.elapsed() < ALARM_TIME).then(|| {
                let message = format!("Messages pass unfiltered, because calls of the ExHook server `{name}` fail, and it has `failed_action = ignore`");
                (format!("exhook_unfiltered:{name}"), message)
            })
        });
        let alarms: BTreeMap<_, _> = of_plugins.chain(of_servers).chain(unfiltered).collect();
        for name in raised.keys().filter(|name| !alarms.contains_key(*name)) {
            broker.set_alarm(name, None);
        }
        for (name, message) in &alarms {
            broker.set_alarm(name, Some(message.clone()));
        }
        raised = alarms;
        let is_idle = current.running().count() + current.enabled_servers().count() == 0;
        drop(current);
        if !is_idle {
            sleep(INTERVAL).await;
        } else if extensions.changed().await.is_err() {
            return;
        }
    }
}

/// Forwards a plugin's log lines. Returns its alarm if it has failed recently.
fn poll_plugin(installed: &Installed) -> Option<(String, String)> {
    let (running, plugin) = (installed.running.as_ref()?, installed.entry.name.as_str());
    for LogLine { level, text } in running.take_log() {
        let text = text.replace(char::is_control, " ");
        match level {
            LogLevel::Debug => debug!(
                code = "plugin_debug",
                plugin, text, "A plugin has logged a detail"
            ),
            LogLevel::Info => info!(
                code = "plugin_info",
                plugin, text, "A plugin has logged a line"
            ),
            LogLevel::Warning => warn!(
                code = "plugin_warning",
                plugin, text, "A plugin has logged a warning"
            ),
        }
    }
    let mut failure = lock(&installed.failure);
    if let Some(reason) = running.take_failure() {
        *failure = Some((Instant::now(), reason.replace(char::is_control, " ")));
    }
    let (_, reason) = failure
        .as_ref()
        .filter(|(at, _)| at.elapsed() < ALARM_TIME)?;
    let message = format!("A call of the plugin `{plugin}` has failed: {reason}");
    Some((format!("plugin:{plugin}"), message))
}

/// Sends alarm events to the plugins that subscribe to them. No shard raises these events.
pub(crate) async fn forward_alarms(
    node: Weak<Node>,
    mut alarms: broadcast::Receiver<Alarm>,
    extensions: watch::Receiver<Arc<Extensions>>,
) {
    loop {
        let (alarm, node) = match (alarms.recv().await, node.upgrade()) {
            (Ok(alarm), Some(node)) => (alarm, node),
            (Err(RecvError::Lagged(_)), _) => continue,
            (Err(RecvError::Closed), _) | (_, None) => return,
        };
        let extensions = Arc::clone(&extensions.borrow());
        let name = node.name.clone();
        let task = tokio::task::spawn_blocking(move || dispatch_alarm(&alarm, &name, &extensions));
        if let Ok(cx) = task.await {
            node.publish(cx.publications).await;
        }
    }
}

fn dispatch_alarm(alarm: &Alarm, node: &str, extensions: &Extensions) -> HookContext {
    let details = serde_json::to_string(&alarm.details).unwrap_or_default();
    let columns = shard_rules::Alarm {
        name: &alarm.name,
        severity: alarm.severity().name(),
        message: &alarm.message,
        details: &details,
        activated_at_us: alarm.since.cast_signed() * 1000,
    };
    let (event, kind) = if alarm.until.is_none() {
        (Event::AlarmActivated(&columns), EventKind::AlarmActivated)
    } else {
        (
            Event::AlarmDeactivated(&columns),
            EventKind::AlarmDeactivated,
        )
    };
    let mut cx = HookContext {
        thread: usize::MAX,
        now_ms: now_ms(),
        ..HookContext::default()
    };
    let environment = Environment {
        node,
        now_ns: cx.now_ms * 1_000_000,
        ..Environment::default()
    };
    for hook in extensions.plugin_hooks() {
        if hook.interest().events.contains(kind) {
            hook.event(
                &mut cx,
                &mut Scratch::new([1; 32]).begin(&event, &environment),
            );
        }
    }
    cx
}
