//! Log outputs, formats and filters.

mod console;
mod file;
mod files;
mod levels;
mod throttle;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use broker_config::LogConfig;
use broker_config::value::LogFormat;
use broker_control::LogLevels;
use broker_telemetry::LogTap;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, Registry, fmt, reload};

pub(crate) use console::Console;
use file::{LogFile, LogFileGuard};
use files::Files;
pub(crate) use files::check_regular;
use levels::Levels;
pub(crate) use levels::level_filter;
use throttle::Throttle;

/// A log output.
type LogLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// The outputs of the global subscriber, once it is installed.
static OUTPUTS: Mutex<Option<Outputs>> = Mutex::new(None);

struct Outputs {
    config: LogConfig,
    layers: reload::Handle<Vec<LogLayer>, Registry>,
    file: Option<LogFileGuard>,
    /// The number of records that are missing from log files.
    unwritten: Arc<AtomicU64>,
}

/// Flushes the log file on drop.
#[derive(Debug)]
pub(crate) struct FlushGuard;

impl Drop for FlushGuard {
    fn drop(&mut self) {
        *lock_outputs() = None;
    }
}

/// Installs the global subscriber, with `tap` as an extra output. Returns the handle for changing
/// levels, and a guard that flushes on drop.
///
/// # Errors
///
/// If the log file cannot be opened.
pub(crate) fn start(
    config: &LogConfig,
    data_dir: &Path,
    tap: Option<LogTap>,
) -> anyhow::Result<(LogLevels, FlushGuard)> {
    let levels = Levels::of(config.level);
    let (filter, handle) = reload::Layer::new(levels.targets());
    let unwritten = Arc::new(AtomicU64::new(0));
    let (outputs, file) = open_outputs(config, data_dir, &unwritten)?;
    let (outputs, layers) = reload::Layer::new(outputs);
    *lock_outputs() = Some(Outputs {
        config: config.clone(),
        layers,
        file,
        unwritten: Arc::clone(&unwritten),
    });
    let throttle = Throttle::default();
    let throttled = throttle.clone();
    let mut layers = vec![outputs.with_filter(throttle).boxed()];
    layers.extend(tap.map(Layer::boxed));
    tracing_subscriber::registry()
        .with(layers)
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
        change: Arc::new(move |requested| {
            let requested: Levels = requested.parse()?;
            handle
                .reload(requested.targets())
                .map_err(|error| error.to_string())?;
            let mut held = levels.lock().unwrap_or_else(PoisonError::into_inner);
            *held = requested;
            tracing::info!(code = "log_level_changed", level = %*held, "Log level changed");
            Ok(())
        }),
        dropped_records: Arc::new(move || throttled.dropped() + unwritten.load(Ordering::Relaxed)),
    };
    Ok((log_levels, FlushGuard))
}

/// Replaces the outputs and their format if `config` changes them. Blocks until the former file is flushed.
///
/// # Errors
///
/// If the log file cannot be opened. The former outputs then stay.
pub(crate) fn set_outputs(config: &LogConfig, data_dir: &Path) -> anyhow::Result<()> {
    let mut outputs = lock_outputs();
    let Some(outputs) = outputs.as_mut() else {
        return Ok(());
    };
    outputs.config.level = config.level;
    if outputs.config != *config {
        let (layers, file) = open_outputs(config, data_dir, &outputs.unwritten)?;
        outputs.layers.reload(layers)?;
        outputs.config.clone_from(config);
        drop(core::mem::replace(&mut outputs.file, file));
    }
    Ok(())
}

/// The settings of the current outputs.
pub(crate) fn config() -> Option<LogConfig> {
    lock_outputs().as_ref().map(|it| it.config.clone())
}

fn lock_outputs() -> MutexGuard<'static, Option<Outputs>> {
    OUTPUTS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn open_outputs(
    config: &LogConfig,
    data_dir: &Path,
    unwritten: &Arc<AtomicU64>,
) -> anyhow::Result<(Vec<LogLayer>, Option<LogFileGuard>)> {
    let mut outputs = Vec::new();
    if config.console.enable {
        let color = io::stderr().is_terminal();
        outputs.push(format_layer(config.format, color, Console::detect()));
    }
    if !config.file.enable {
        return Ok((outputs, None));
    }
    let files = Files::open(&config.file, data_dir).context("`log.file`")?;
    let (file, guard) = LogFile::start(files, Arc::clone(unwritten)).context("`log.file`")?;
    outputs.push(format_layer(config.format, false, file));
    Ok((outputs, Some(guard)))
}

/// Checks that the configured log file is writable.
///
/// # Errors
///
/// If it is not.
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
/// If the new path or one of its rotations is not a Skein log.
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

/// Creates a layer that formats records and writes them to `writer`.
fn format_layer<W>(format: LogFormat, color: bool, writer: W) -> LogLayer
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    match format {
        LogFormat::Json => fmt::layer()
            .json()
            .flatten_event(true)
            // A library's span that began under another format has no JSON fields.
            .with_current_span(false)
            .with_span_list(false)
            .with_writer(writer)
            .boxed(),
        LogFormat::Text => fmt::layer()
            .with_target(false)
            .with_ansi(color)
            .with_writer(writer)
            .boxed(),
    }
}
