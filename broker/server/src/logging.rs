//! The log: where it goes, how it looks, which records it takes.

mod file;
mod files;
mod levels;
mod moved;
mod throttle;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use broker_config::LogConfig;
use broker_config::value::LogFormat;
use broker_control::LogLevels;
use broker_telemetry::LogTap;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use file::{LogFile, LogFileGuard};
use files::Files;
pub(crate) use files::check_regular;
use levels::Levels;
pub(crate) use levels::level_filter;
use throttle::Throttle;

/// One of those who are given records.
type Taker = Box<dyn Layer<Registry> + Send + Sync>;

/// Starts the log, and gives what changes its level, and what is to be dropped last if there are files. Records that pass go to
/// `tap` as well.
///
/// # Errors
///
/// In one sentence why the file can't be written.
pub(crate) fn start(
    config: &LogConfig,
    data_dir: &Path,
    tap: Option<LogTap>,
) -> anyhow::Result<(LogLevels, Option<LogFileGuard>)> {
    let levels = Levels::of(config.level);
    let (filter, handle) = reload::Layer::new(levels.targets());
    let mut written = Vec::new();
    if config.console.enable {
        let color = io::stderr().is_terminal();
        written.push(taker(config.format, color, io::stderr));
    }
    let unwritten = Arc::new(AtomicU64::new(0));
    let mut guard = None;
    if config.file.enable {
        let files = Files::open(&config.file, data_dir).context("`log.file`")?;
        let started = LogFile::start(files, Arc::clone(&unwritten));
        let (file, last_records) = started.context("`log.file`")?;
        written.push(taker(config.format, false, file));
        guard = Some(last_records);
    }
    let throttle = Throttle::default();
    let left_out = throttle.clone();
    let mut takers = vec![written.with_filter(throttle).boxed()];
    takers.extend(tap.map(Layer::boxed));
    tracing_subscriber::registry()
        .with(takers)
        .with(filter)
        .init();
    let levels = Arc::new(Mutex::new(levels));
    let current = levels.clone();
    let log_levels = LogLevels {
        current: Arc::new(move || {
            current
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .to_string()
        }),
        change: Arc::new(move |wanted| {
            let wanted: Levels = wanted.parse()?;
            handle
                .reload(wanted.targets())
                .map_err(|error| error.to_string())?;
            let mut held = levels.lock().unwrap_or_else(PoisonError::into_inner);
            *held = wanted;
            tracing::info!(code = "log_level_changed", level = %*held, "Log level changed");
            Ok(())
        }),
        dropped_records: Arc::new(move || left_out.left_out() + unwritten.load(Ordering::Relaxed)),
    };
    Ok((log_levels, guard))
}

/// Whether the log could be written to files where the configuration wants them.
///
/// # Errors
///
/// In one sentence why not.
pub(crate) fn check(config: &LogConfig, data_dir: &Path) -> anyhow::Result<()> {
    if config.file.enable {
        Files::check(&config.file, data_dir).context("`log.file`")?;
    }
    Ok(())
}

/// Refuses a change at run time that would have the log overwrite other files.
///
/// # Errors
///
/// In one sentence which file is in the way.
pub(crate) fn check_change(
    before: &LogConfig,
    after: &LogConfig,
    data_dir: &Path,
) -> anyhow::Result<()> {
    let (before, after) = (&before.file, &after.file);
    if after.enable && !(before.enable && before.path == after.path) {
        Files::check_unused(after, data_dir).context("`log.file.path`")?;
    }
    Ok(())
}

/// Who writes records in their form.
fn taker<W>(format: LogFormat, color: bool, writer: W) -> Taker
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    match format {
        LogFormat::Json => fmt::layer()
            .json()
            .flatten_event(true)
            .with_writer(writer)
            .boxed(),
        LogFormat::Text => fmt::layer()
            .with_target(false)
            .with_ansi(color)
            .with_writer(writer)
            .boxed(),
    }
}
