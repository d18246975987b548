//! The bare loop, which writes and syncs fixed-size groups sequentially.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use tempfile::TempDir;

use super::stored::Stored;
use crate::interrupt::Interrupt;
use crate::watched;

/// Extra time for a slow disk, and for opening and closing the database.
const TIME_MARGIN: Duration = Duration::from_secs(30);

/// The disk's limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    /// Messages synced in a second.
    pub(super) per_s: f64,
    /// How long writing and syncing a group takes.
    pub(super) p50_ns: f64,
    pub(super) p99_ns: f64,
}

/// The loop's JSON output.
#[derive(Debug, Deserialize)]
struct LoopReport {
    messages: f64,
    seconds: f64,
    p50_us: f64,
    p99_us: f64,
}

/// Runs the loop with groups as large as the broker's were.
///
/// # Errors
///
/// If it fails, takes too long, or somebody interrupts.
pub(super) fn measure(
    program: &Path,
    like: &Stored,
    seconds: u32,
    interrupt: &Interrupt,
) -> Result<Bound> {
    let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let mut command = Command::new(program);
    command.arg("raw").arg(folder.path()).args([
        seconds.to_string(),
        format!("{:.0}", like.group.max(1.0)),
        format!("{:.0}", like.bytes),
    ]);
    let time = Duration::from_secs(seconds.into()) + TIME_MARGIN;
    let printed = watched::run(&mut command, time, interrupt)?;
    let printed: LoopReport = serde_json::from_str(&printed).context("read what the loop says")?;
    ensure!(
        printed.messages > 0.0 && printed.seconds > 0.0 && printed.p99_us > 0.0,
        "the loop has synced nothing"
    );
    Ok(Bound {
        per_s: printed.messages / printed.seconds,
        p50_ns: printed.p50_us * 1e3,
        p99_ns: printed.p99_us * 1e3,
    })
}
