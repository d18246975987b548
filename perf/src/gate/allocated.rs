//! Heap bytes per item, as counted by the benchmark itself.
//!
//! Requested sizes are counted, so the result is deterministic and excludes allocator overhead.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::interrupt::Interrupt;
use crate::watched;

/// How long the program may take.
const TIME_MAX: Duration = Duration::from_mins(1);

/// Bytes per item. The count `things` is passed as the last argument.
///
/// # Errors
///
/// If the program fails or holds nothing.
pub(crate) fn measure(
    program: &Path,
    arguments: &[&str],
    things: u32,
    interrupt: &Interrupt,
) -> Result<f64> {
    let mut command = Command::new(program);
    command.args(arguments).arg(things.to_string());
    let printed = watched::run(&mut command, TIME_MAX, interrupt)?;
    each(&printed, things).with_context(|| format!("{} said {printed:?}", program.display()))
}

fn each(printed: &str, things: u32) -> Result<f64> {
    let word = printed.split_whitespace().next().context("no number")?;
    let bytes: u32 = word.parse().context("no number of bytes")?;
    ensure!(bytes > 0, "what takes no memory is not held");
    Ok(f64::from(bytes) / f64::from(things))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_for_each_and_nothing_is_no_saving() {
        assert!((each("1500 bytes", 10).unwrap() - 150.0).abs() < 1e-9);
        assert!(each("0 bytes", 10).is_err());
        assert!(each("-12 bytes", 10).is_err());
        assert!(each("", 10).is_err());
    }
}
