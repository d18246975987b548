//! A child process that does not outlive its test.
#![expect(clippy::disallowed_methods, reason = "drives a real process")]

use std::fmt::Display;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The polling interval of all waits.
const INTERVAL: Duration = Duration::from_millis(2);

/// The time allowed for an exit, or for a wrapper to start its program, on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Lines of output that an error message includes.
const LOG_LINES_SHOWN: usize = 20;

/// A child process, killed on drop. A wait that fails reports the end of its log.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// The receiver of signals: the child, or the program that it wraps.
    pid: u32,
    log: PathBuf,
}

impl Process {
    /// Starts `command` without input, and appends its output to the file `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Self, String> {
        let failed = |error: io::Error| format!("open {}: {error}", log.display());
        let file = File::options().create(true).append(true).open(log);
        let file = file.map_err(failed)?;
        command.stdout(file.try_clone().map_err(failed)?);
        let child = command.stderr(file).stdin(Stdio::null()).spawn();
        let child = child.map_err(|error| format!("run {command:?}: {error}"))?;
        let (pid, log) = (child.id(), log.to_owned());
        Ok(Self { child, pid, log })
    }

    /// Waits until this wrapper, such as strace, has started `program`, which then gets all signals.
    pub fn follow(&mut self, program: &Path) -> Result<(), String> {
        let failed = |error| format!("find {}: {error}", program.display());
        let program = fs::canonicalize(program).map_err(failed)?;
        // strace first forks children to probe features, and every child is strace until its exec.
        let runs =
            |id: &u32| fs::read_link(format!("/proc/{id}/exe")).is_ok_and(|it| it == program);
        let list = format!("/proc/{0}/task/{0}/children", self.pid);
        self.pid = self.wait_until(TIMEOUT, || {
            let text = fs::read_to_string(&list).unwrap_or_default();
            let mut children = text.split_whitespace().filter_map(|id| id.parse().ok());
            children.find(runs).ok_or("the program has not started")
        })?;
        Ok(())
    }

    /// The process ID of the program.
    #[must_use]
    pub const fn id(&self) -> u32 {
        self.pid
    }

    /// The process ID of the child, which differs from [`Self::id`] after [`Self::follow`].
    #[must_use]
    pub fn child_id(&self) -> u32 {
        self.child.id()
    }

    /// Polls `probe` until it succeeds. Fails at the timeout, or as soon as the process exits.
    pub fn wait_until<T, E: Display>(
        &mut self,
        timeout: Duration,
        mut probe: impl FnMut() -> Result<T, E>,
    ) -> Result<T, String> {
        let started = Instant::now();
        loop {
            let error = match probe() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.ensure_alive()?;
            if started.elapsed() > timeout {
                let (seconds, log) = (timeout.as_secs(), self.log_tail());
                return Err(format!("not ready after {seconds} s ({error:#}):\n{log}"));
            }
            thread::sleep(INTERVAL);
        }
    }

    /// Whether it has exited.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Fails if it has exited.
    pub fn ensure_alive(&mut self) -> Result<(), String> {
        self.status()?.map_or(Ok(()), |it| Err(self.ended_with(it)))
    }

    /// Sends a signal. Fails if it has exited, because its ID may then belong to another process.
    pub fn signal(&mut self, signal: Signal) -> Result<(), String> {
        self.ensure_alive()?;
        let sent = kill(Pid::from_raw(self.pid.cast_signed()), signal);
        sent.map_err(|error| format!("send {signal}: {error}"))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> Result<(), String> {
        self.signal(Signal::SIGKILL)?;
        self.wait().map(drop)
    }

    /// Sends SIGTERM; [`Self::stopped`] waits for the exit.
    pub fn terminate(&mut self) -> Result<(), String> {
        self.signal(Signal::SIGTERM)
    }

    /// Waits for the exit, and fails unless it is successful.
    pub fn stopped(mut self) -> Result<(), String> {
        match self.wait()? {
            status if status.success() => Ok(()),
            status => Err(self.ended_with(status)),
        }
    }

    /// The last lines of its output, each indented.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<_> = text.lines().collect();
        let tail = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        format!("    {}", tail.join("\n    "))
    }

    fn wait(&mut self) -> Result<ExitStatus, String> {
        let started = Instant::now();
        while !self.has_ended() && started.elapsed() < TIMEOUT {
            thread::sleep(INTERVAL);
        }
        let status = self.status()?;
        status.ok_or_else(|| format!("the process keeps running:\n{}", self.log_tail()))
    }

    fn status(&mut self) -> Result<Option<ExitStatus>, String> {
        let status = self.child.try_wait();
        status.map_err(|error| format!("wait for the process: {error}"))
    }

    fn ended_with(&self, status: ExitStatus) -> String {
        format!("the process ended with {status}:\n{}", self.log_tail())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.has_ended() {
            // It may exit concurrently.
            _ = self.signal(Signal::SIGKILL);
            _ = self.child.kill();
            _ = self.child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(line: &str) -> Process {
        Process::spawn(Command::new("sh").args(["-c", line]), "/dev/null".as_ref()).unwrap()
    }

    #[test]
    fn an_exit_fails_waits_signals_and_a_clean_stop() {
        let mut process = shell("exit 3");
        let waited = process.wait_until(TIMEOUT, || Err("never ready"));
        for result in [waited, process.terminate(), process.stopped()] {
            assert!(result.unwrap_err().contains("exit status: 3"));
        }
    }

    #[test]
    fn a_process_that_is_never_ready_is_killed_on_drop() {
        let mut process = shell("exec sleep 3600");
        let waited = process.wait_until(Duration::ZERO, || Err::<(), _>("the cause"));
        assert!(waited.unwrap_err().contains("the cause"));
        let folder = format!("/proc/{}", process.id());
        drop(process);
        assert!(!fs::exists(folder).unwrap());
    }
}
