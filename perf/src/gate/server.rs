//! The broker under test: one shard, otherwise default settings.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::adapter::{Folder, Found};
use crate::interrupt::Interrupt;
use crate::process::Running;
use crate::rest::resident_bytes;

/// One shard, so that what a client costs does not depend on the number of cores here.
const CONFIG: &str = "\
node.data_dir = \"{data}\"
node.shards = 1
listeners.tcp.default.bind = \"127.0.0.1:{port}\"
api.bind = \"127.0.0.1:{port2}\"
api.metrics_without_key = \"127.0.0.1\"
log.level = warning
";

/// Time allowed for all threads to stop.
const PAUSE_TIME: Duration = Duration::from_secs(5);

/// Polling interval.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Time without writes after which startup work counts as complete.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// Timeout for startup work; the store preallocates large logs in the background.
const READY_TIME: Duration = Duration::from_mins(1);

/// The broker samples its metrics history at multiples of this in Unix time, with about 150 system
/// calls.
const SAMPLE_EVERY: Duration = Duration::from_secs(10);

/// The usual upper bound on a traced run.
const TRACED_TIME: Duration = Duration::from_secs(8);

/// Sets how many milliseconds the allocator keeps freed pages. At zero, resident memory excludes
/// old copies of grown tables, which an idle broker could keep indefinitely.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// The file of strace's summary.
const TRACE: &str = "strace";

/// A broker process, stopped on drop.
pub(crate) struct Server {
    running: Running,
    /// Holds what strace counts.
    folder: TempDir,
}

impl Server {
    /// Starts the broker for a memory measurement and waits until it accepts clients.
    ///
    /// # Errors
    ///
    /// If it does not start.
    pub(crate) fn start(program: &Path, interrupt: &Interrupt) -> Result<Self> {
        Self::start_with(&[], &[(PURGE_DELAY, "0")], program, interrupt)
    }

    /// Starts the broker under strace, timed to avoid a metrics sample. Waits for startup work to
    /// finish, since a longer run would otherwise count more of it.
    ///
    /// # Errors
    ///
    /// If it does not start, or goes on writing.
    pub(crate) fn start_traced(program: &Path, interrupt: &Interrupt) -> Result<Self> {
        let left = until_sample(SystemTime::now());
        if left < TRACED_TIME {
            thread::sleep(left + POLL_INTERVAL);
            interrupt.check()?;
        }
        let strace = ["strace", "-f", "-c", "-o", "{trace}"];
        let server = Self::start_with(&strace, &[], program, interrupt)
            .context("count with strace (Debian package strace)")?;
        server.wait_until_quiet(interrupt)?;
        Ok(server)
    }

    fn start_with(
        tool: &[&str],
        environment: &[(&str, &str)],
        program: &Path,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let mut adapter = Folder::default().load("skein")?;
        adapter.files = [("skein.conf".to_owned(), CONFIG.to_owned())].into();
        for (name, value) in environment {
            let entry = ((*name).to_owned(), (*value).to_owned());
            adapter.start.environment.extend([entry]);
        }
        let trace = folder.path().join(TRACE).display().to_string();
        let tool = tool.iter().map(|word| word.replace("{trace}", &trace));
        adapter.start.command.splice(0..0, tool);
        let found = Found::at(program);
        let running = Running::broker(&adapter, &found, interrupt).context("start the broker")?;
        Ok(Self { running, folder })
    }

    /// Returns when it has written nothing for [`QUIET_TIME`].
    fn wait_until_quiet(&self, interrupt: &Interrupt) -> Result<()> {
        let path = format!("/proc/{}/io", self.pid()?);
        let written = || {
            let text = fs::read_to_string(&path).context("read what the broker wrote")?;
            let line = text.lines().find_map(|line| line.strip_prefix("wchar: "));
            anyhow::Ok(line.map(str::to_owned))
        };
        let started = Instant::now();
        let (mut last, mut since) = (written()?, started);
        while since.elapsed() < QUIET_TIME {
            interrupt.check()?;
            if started.elapsed() > READY_TIME {
                bail!("the broker still writes after {} s", READY_TIME.as_secs());
            }
            thread::sleep(POLL_INTERVAL);
            let now = written()?;
            if now != last {
                (last, since) = (now, Instant::now());
            }
        }
        Ok(())
    }

    /// Where clients connect.
    pub(crate) fn address(&self) -> SocketAddr {
        self.running.address
    }

    /// The metrics address.
    pub(crate) fn metrics(&self) -> SocketAddr {
        self.running.others[0]
    }

    /// The broker's process, not that of strace.
    fn pid(&self) -> Result<u32> {
        let pids = self.running.pids();
        let log = || format!("the broker has ended:\n{}", self.running.log_tail());
        pids.last().copied().with_context(log)
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    ///
    /// If it has ended by itself.
    pub(crate) fn request_exit(&self) -> Result<()> {
        self.signal(Signal::SIGTERM)
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    ///
    /// # Errors
    ///
    /// If it has exited or does not stop.
    pub(crate) fn pause(&self) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        let tasks = format!("/proc/{}/task", self.pid()?);
        let deadline = Instant::now() + PAUSE_TIME;
        while !all_stopped(Path::new(&tasks))? {
            if Instant::now() > deadline {
                bail!("the broker does not stand still");
            }
            thread::yield_now();
        }
        Ok(())
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    ///
    /// If it has ended.
    pub(crate) fn resume(&self) -> Result<()> {
        self.signal(Signal::SIGCONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.pid()?)?);
        kill(pid, signal).with_context(|| format!("send {signal} to the broker"))
    }

    /// Whether the broker, and strace with it, has ended.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.running.ended().is_some()
    }

    /// Where strace writes its summary when the broker has ended.
    pub(crate) fn trace_path(&self) -> PathBuf {
        self.folder.path().join(TRACE)
    }

    /// Resident memory, bytes.
    ///
    /// # Errors
    ///
    /// If it has ended.
    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        resident_bytes(self.pid()?)
    }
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
        let status = fs::read_to_string(task?.path().join("stat")).unwrap_or_default();
        // The command name is in parentheses and may contain any character.
        let state = status.rsplit_once(") ").map(|(_, rest)| rest);
        if !state.is_some_and(|state| state.starts_with(['T', 't'])) {
            return Ok(false);
        }
    }
    Ok(true)
}
