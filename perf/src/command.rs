//! Runs a program to completion with a timeout.

use std::fs::{self, File};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::bench::temp_dir;
use crate::interrupt::Interrupt;
use crate::process::Group;

/// Trailing bytes of standard error that are shown on failure.
const STDERR_SHOWN: usize = 2_000;

/// Runs `command`, accepting any exit status. It is killed on a timeout or an interrupt.
pub(crate) fn output(
    command: &mut Command,
    timeout: Duration,
    interrupt: &Interrupt,
) -> Result<Output> {
    let folder = temp_dir()?;
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| folder.path().join(name));
    let name = command.get_program().to_string_lossy().into_owned();
    command.stdin(Stdio::null()).stdout(File::create(&stdout)?);
    command.stderr(File::create(&stderr)?);
    let mut child = Group::start(command).with_context(|| format!("run {name}"))?;
    Ok(Output {
        status: interrupt.wait_for(&name, timeout, || Ok(child.status()?))?,
        stdout: fs::read(stdout)?,
        stderr: fs::read(stderr)?,
    })
}

/// Runs `command`, which must succeed, and returns its standard output.
pub(crate) fn run(
    command: &mut Command,
    timeout: Duration,
    interrupt: &Interrupt,
) -> Result<String> {
    let output = output(command, timeout, interrupt)?;
    if !output.status.success() {
        let start = output.stderr.len().saturating_sub(STDERR_SHOWN);
        let tail = String::from_utf8_lossy(&output.stderr[start..]);
        let name = command.get_program().to_string_lossy();
        bail!("{name} failed with {}: {}", output.status, tail.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(line: &str, time: Duration) -> Result<String> {
        let interrupt = Interrupt::default();
        run(Command::new("sh").args(["-c", line]), time, &interrupt)
    }

    #[test]
    fn output_is_returned_and_failures_include_stderr() {
        let time = Duration::from_secs(20);
        assert_eq!(shell("echo one", time).unwrap(), "one\n");
        let error = shell("echo two >&2; exit 3", time).unwrap_err();
        let text = format!("{error:#}");
        assert!(text.contains("exit status: 3: two"), "{text}");
    }

    #[test]
    fn a_hanging_program_times_out() {
        let error = shell("exec sleep 60", Duration::from_millis(50)).unwrap_err();
        assert!(format!("{error:#}").contains("timed out"), "{error:#}");
    }
}
