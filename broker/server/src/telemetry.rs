//! Who is told how the broker is without asking, as the configuration has it.

use anyhow::Context as _;
use broker_config::value::StatsdForm as Form;
use broker_config::{Config, StatsdConfig};
use broker_control::Control;
use broker_telemetry::{Collector, LogTap, LogTapGuard, Resource, Statsd, StatsdForm};
use wire_message::TopicFilter;

use crate::access::trust;
use crate::logging::level_filter;

/// The collector of the configuration.
fn collector(config: &Config) -> anyhow::Result<Collector> {
    let told = &config.opentelemetry;
    let is_secure = told.endpoint.starts_with("https:");
    let trust = trust("opentelemetry", is_secure, [&told.cacertfile, "", ""])?;
    let resource = Resource {
        node: config.node.name.clone(),
        version: env!("CARGO_PKG_VERSION"),
    };
    let headers = told.headers.0.clone();
    Ok(Collector::new(&told.endpoint, headers, &trust, &resource))
}

/// Whether a collector could be told what it is to be told.
///
/// # Errors
///
/// In one sentence which certificates can't be used.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    let told = &config.opentelemetry;
    if told.logs.enable || told.metrics.enable || !told.trace_topics.0.is_empty() {
        collector(config)?;
    }
    Ok(())
}

/// What gives log records to the collector, if it is to have them.
///
/// # Errors
///
/// In one sentence which certificates can't be used, or that there can't be another thread.
pub(crate) fn log_tap(config: &Config) -> anyhow::Result<Option<(LogTap, LogTapGuard)>> {
    let logs = &config.opentelemetry.logs;
    if !logs.enable {
        return Ok(None);
    }
    let tap = collector(config)?.tap(level_filter(logs.level));
    tap.map(Some).context("`opentelemetry.logs`")
}

/// Pushes metrics and spans from now on, in place of earlier exporters. `is_change`: the broker was running before.
///
/// # Errors
///
/// In one sentence which certificates can't be used.
pub(crate) fn start(config: &Config, control: &Control, is_change: bool) -> anyhow::Result<()> {
    let mut tasks = Vec::new();
    let metrics = &config.opentelemetry.metrics;
    if metrics.enable {
        tasks.push(collector(config)?.tell_figures(control.broker(), metrics.interval.0));
    }
    for text in &config.opentelemetry.trace_topics.0 {
        let topics =
            TopicFilter::try_from(text.as_str()).context("`opentelemetry.trace_topics`")?;
        tasks.push(collector(config)?.tell_spans(control.broker(), topics));
    }
    if config.statsd.enable {
        tasks.push(statsd(&config.statsd).start(control.broker(), is_change));
    }
    control.set_exporters(tasks);
    Ok(())
}

/// Restarts the exporters if their settings have changed.
///
/// # Errors
///
/// As [`start`].
pub(crate) fn follow(before: &Config, after: &Config, control: &Control) -> anyhow::Result<()> {
    if before.statsd == after.statsd && before.opentelemetry == after.opentelemetry {
        return Ok(());
    }
    start(after, control, true)
}

fn statsd(config: &StatsdConfig) -> Statsd {
    let tags = match config.form {
        Form::Datadog => Some(config.tags.0.clone()),
        Form::Plain => None,
    };
    Statsd {
        server: config.server.clone(),
        interval: config.interval.0,
        form: StatsdForm {
            prefix: config.prefix.clone(),
            tags,
        },
    }
}
