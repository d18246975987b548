//! Heap bytes per item, as counted by the benchmark itself.
//!
//! Requested sizes are counted, so the result is deterministic and excludes allocator overhead.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::command;
use crate::interrupt::Interrupt;

/// How long the program may take. It is not optimised.
const TIME_MAX: Duration = Duration::from_mins(10);

/// Bytes per item. The count `items` is passed as the last argument.
pub(crate) fn measure(
    program: &Path,
    arguments: &[&str],
    items: u32,
    interrupt: &Interrupt,
) -> Result<f64> {
    let mut command = Command::new(program);
    command.args(arguments).arg(items.to_string());
    let output = command::run(&mut command, TIME_MAX, interrupt)?;
    per_item(&output, items).with_context(|| format!("{} printed {output:?}", program.display()))
}

fn per_item(output: &str, items: u32) -> Result<f64> {
    let word = output.split_whitespace().next().context("no number")?;
    let bytes: u32 = word.parse().context("no number of bytes")?;
    ensure!(bytes > 0, "the program allocated nothing");
    Ok(f64::from(bytes) / f64::from(items))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_per_item_and_must_be_positive() {
        assert!((per_item("1500 bytes", 10).unwrap() - 150.0).abs() < 1e-9);
        assert!(per_item("0 bytes", 10).is_err());
        assert!(per_item("-12 bytes", 10).is_err());
        assert!(per_item("", 10).is_err());
    }
}
