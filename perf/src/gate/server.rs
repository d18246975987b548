//! The broker under test: one shard, otherwise default settings except for [`Placement`].

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use procfs_core::FromRead;
use procfs_core::process::Stat;
use shard_uring::available_cores;

use crate::bench::skein;
use crate::interrupt::{Interrupt, POLL_INTERVAL};
use crate::process::{Running, signal};

/// One shard, so that figures do not depend on the number of cores.
const CONFIG: &str = "node.shards = 1\n";

/// Time allowed for all threads to stop.
const PAUSE_TIME: Duration = Duration::from_secs(5);

/// Time without writes after which startup work counts as complete.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// Timeout for startup work; the store preallocates large logs in the background.
const READY_TIME: Duration = Duration::from_mins(1);

/// The broker samples its metrics history at multiples of this in Unix time, with about 150 system
/// calls.
const SAMPLE_EVERY: Duration = Duration::from_secs(10);

/// The usual upper bound on a traced run.
const TRACED_TIME: Duration = Duration::from_secs(8);

/// How the shard of a traced broker gets its CPU.
#[derive(Clone, Copy, Debug)]
pub(super) enum Placement {
    /// The default, whose checks make up to 120 system calls per second.
    Automatic,
    /// Sets `node.cpus`, which disables the checks, so that a slow CPU or disk adds few calls.
    Explicit,
}

impl Placement {
    fn config(self) -> Result<String> {
        match self {
            Self::Automatic => Ok(CONFIG.to_owned()),
            Self::Explicit => {
                let cpu = available_cores().pop().context("no CPU is available")?;
                Ok(format!("{CONFIG}node.cpus = \"{cpu}\"\n"))
            }
        }
    }
}

/// Starts the broker for a memory measurement.
pub(super) fn start(program: &Path, interrupt: &Interrupt) -> Result<Running> {
    Running::broker(&skein(CONFIG)?.without_purge_delay(), program, interrupt)
}

/// Starts the broker under strace, timed to avoid a metrics sample, and waits for its startup work.
pub(super) fn start_traced(
    program: &Path,
    placement: Placement,
    interrupt: &Interrupt,
) -> Result<Running> {
    let left = until_sample(SystemTime::now());
    if left < TRACED_TIME {
        thread::sleep(left + POLL_INTERVAL);
        interrupt.check()?;
    }
    let mut adapter = skein(&placement.config()?)?;
    let strace = ["strace", "-f", "-c", "-o", "{data}/../strace"].map(str::to_owned);
    adapter.start.command.splice(0..0, strace);
    let broker = Running::broker(&adapter, program, interrupt)
        .context("count with strace (Debian package strace)")?;
    broker.await_quiet(QUIET_TIME, READY_TIME)?;
    Ok(broker)
}

/// Stops a traced broker and returns strace's summary.
pub(super) fn finish_trace(mut broker: Running, interrupt: &Interrupt) -> Result<String> {
    signal(broker.pid()?, Signal::SIGTERM)?;
    let exited = || Ok(broker.has_exited().then_some(()));
    interrupt.wait_for("the broker to exit", Duration::from_secs(15), exited)?;
    fs::read_to_string(broker.log_path().with_file_name("strace")).context("read strace's summary")
}

/// Runs `action` while all threads of the broker are stopped.
pub(super) fn while_paused(broker: &Running, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let (pid, deadline) = (broker.pid()?, Instant::now() + PAUSE_TIME);
    signal(pid, Signal::SIGSTOP)?;
    while !all_stopped(Path::new(&format!("/proc/{pid}/task")))? {
        ensure!(Instant::now() < deadline, "the broker did not stop");
        thread::yield_now();
    }
    action()?;
    signal(pid, Signal::SIGCONT)
}

/// Time until the broker's next metrics sample.
fn until_sample(now: SystemTime) -> Duration {
    let time = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let period = SAMPLE_EVERY.as_millis();
    let left = period - time.as_millis() % period;
    Duration::from_millis(u64::try_from(left).unwrap_or_default())
}

/// Whether every thread in a `/proc` task directory is stopped by a signal or a tracer.
fn all_stopped(tasks: &Path) -> Result<bool> {
    for task in fs::read_dir(tasks).context("list the broker's threads")? {
        let stat = Stat::from_file(task?.path().join("stat"));
        if !stat.is_ok_and(|stat| matches!(stat.state, 'T' | 't')) {
            return Ok(false);
        }
    }
    Ok(true)
}
