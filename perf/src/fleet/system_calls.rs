//! Counts system calls with Linux's `perf stat`. Unlike strace, it does not stop the threads, which
//! would change how they batch.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::interrupt::Interrupt;
use crate::process::Group;

const CALLS: &str = "raw_syscalls:sys_enter";
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A running count.
pub(super) struct SystemCalls {
    child: Group,
    output: NamedTempFile,
}

impl SystemCalls {
    /// `None` if the tool is not installed.
    pub(super) fn start(pids: &[u32]) -> Option<Self> {
        let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
        let output = NamedTempFile::new().ok()?;
        // The `perf` in the search path may be this program.
        let mut command = Command::new("/usr/bin/perf");
        command
            .args(["stat", "-e", CALLS, "-p", &pids.join(",")])
            .env("LC_ALL", "C");
        command.stdin(Stdio::null()).stderr(output.reopen().ok()?);
        let child = Group::start(&mut command).ok()?;
        Some(Self { child, output })
    }

    /// Ends the count and returns calls per second; `None` without permission to use tracepoints.
    pub(super) fn finish(mut self, interrupt: &Interrupt) -> Option<f64> {
        self.child.request_exit();
        let poll = || Ok(self.child.status()?);
        interrupt.wait_for("perf stat", EXIT_TIMEOUT, poll).ok()?;
        rate(&fs::read_to_string(self.output.path()).ok()?)
    }
}

fn rate(output: &str) -> Option<f64> {
    let value = |event: &str| {
        let line = output.lines().find(|line| line.contains(event))?;
        line.split_whitespace().next()?.parse::<f64>().ok()
    };
    Some(value(CALLS)? / value("seconds time elapsed")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_count_is_not_zero() {
        let output = "    29      raw_syscalls:sys_enter\n\n  0.500 seconds time elapsed\n";
        assert_eq!(rate(output), Some(58.0));
        assert_eq!(rate(&output.replace("29", "<not counted>")), None);
    }
}
