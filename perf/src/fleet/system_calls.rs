//! Counts system calls with Linux's `perf stat`. Unlike strace, it does not stop the threads, which
//! would change how they batch.

use std::process::Command;
use std::time::Duration;

use crate::command;
use crate::interrupt::Interrupt;

const CALLS: &str = "raw_syscalls:sys_enter";
const DURATION_MS: &str = "500";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Calls per second; `None` without the tool, or without permission to use tracepoints.
///
/// The tracepoint makes every call slower, so nothing else should be measured meanwhile.
pub(super) fn count(pids: &[u32], interrupt: &Interrupt) -> Option<f64> {
    let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
    // The `perf` in the search path may be this program.
    let mut stat = Command::new("/usr/bin/perf");
    stat.args(["stat", "-e", CALLS, "-p", &pids.join(",")]);
    stat.args(["--timeout", DURATION_MS]).env("LC_ALL", "C");
    let output = command::output(&mut stat, TIMEOUT, interrupt).ok()?;
    rate(&String::from_utf8_lossy(&output.stderr))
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
