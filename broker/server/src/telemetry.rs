//! Starts the configured `OpenTelemetry` and `StatsD` exporters, and the alarm webhooks.

use anyhow::Context as _;
use broker_config::value::StatsdFormat as Form;
use broker_config::{Config, StatsdConfig};
use broker_control::{Control, WebhookTargets};
use broker_telemetry::{Collector, LogTap, LogTapGuard, Resource, Statsd, StatsdFormat};
use wire_message::TopicFilter;

use crate::access::trust;
use crate::logging::level_filter;

/// Creates the OTLP client.
fn collector(config: &Config) -> anyhow::Result<Collector> {
    let otlp = &config.opentelemetry;
    let is_secure = otlp.endpoint.starts_with("https:");
    let trust = trust("opentelemetry", is_secure, [&otlp.cacertfile, "", ""])?;
    let resource = Resource {
        node: config.node.name.clone(),
        version: env!("CARGO_PKG_VERSION"),
    };
    let headers = otlp.headers.0.clone();
    Ok(Collector::new(&otlp.endpoint, headers, &trust, &resource))
}

/// Validates the webhooks, and reads the files with their secrets.
pub(crate) fn webhooks(config: &Config) -> anyhow::Result<WebhookTargets> {
    WebhookTargets::read(&config.alarms).map_err(anyhow::Error::msg)
}

/// Validates the webhooks, and the OTLP settings if an exporter is enabled.
///
/// # Errors
///
/// If a webhook or the CA bundle is unusable.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    webhooks(config)?;
    check_exporters(config)
}

/// Like [`check`], without the webhooks.
pub(crate) fn check_exporters(config: &Config) -> anyhow::Result<()> {
    let otlp = &config.opentelemetry;
    if otlp.logs.enable || otlp.metrics.enable || !otlp.trace_topics.0.is_empty() {
        collector(config)?;
    }
    Ok(())
}

/// Starts OTLP log export, if it is enabled.
///
/// # Errors
///
/// If the CA bundle is unusable, or the thread cannot be spawned.
pub(crate) fn log_tap(config: &Config) -> anyhow::Result<Option<(LogTap, LogTapGuard)>> {
    let logs = &config.opentelemetry.logs;
    if !logs.enable || broker_net::check_outbound().is_err() {
        return Ok(None);
    }
    let tap = collector(config)?.tap(level_filter(logs.level));
    tap.map(Some).context("`opentelemetry.logs`")
}

/// Pushes alarms, metrics and spans from now on, in place of earlier exporters. `is_change`: the broker was running before.
///
/// # Errors
///
/// If a webhook, the CA bundle or a topic filter is invalid.
pub(crate) fn start(config: &Config, control: &Control, is_change: bool) -> anyhow::Result<()> {
    if !is_change {
        control.broker().set_webhooks(webhooks(config)?);
    }
    if broker_net::check_outbound().is_err() {
        return Ok(());
    }
    let mut tasks = Vec::new();
    let metrics = &config.opentelemetry.metrics;
    if metrics.enable {
        tasks.push(collector(config)?.export_metrics(control.broker(), metrics.interval.0));
    }
    for text in &config.opentelemetry.trace_topics.0 {
        let topics =
            TopicFilter::try_from(text.as_str()).context("`opentelemetry.trace_topics`")?;
        tasks.push(collector(config)?.export_spans(control.broker(), topics));
    }
    if config.statsd.enable {
        tasks.push(statsd(&config.statsd).start(control.broker(), is_change));
    }
    control.set_exporters(tasks);
    Ok(())
}

/// A warning if the log exporter, which starts before the broker, misses a change of the collector.
pub(crate) fn unapplied(before: &Config, after: &Config) -> Option<String> {
    let [old, new] = [before, after].map(|it| &it.opentelemetry);
    let is_same = old.endpoint == new.endpoint
        && old.headers == new.headers
        && old.cacertfile == new.cacertfile;
    let warning = "logs go to the former collector, with its former headers, until the next start";
    (old.logs.enable && !is_same).then(|| format!("`opentelemetry`: {warning}"))
}

/// Restarts the exporters if their settings have changed.
///
/// # Errors
///
/// As [`start`].
pub(crate) fn apply(before: &Config, after: &Config, control: &Control) -> anyhow::Result<()> {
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
        form: StatsdFormat {
            prefix: config.prefix.clone(),
            tags,
        },
    }
}
