//! Keeps the brokers' logs of a failed measurement.

use std::fs;

use anyhow::{Context, Result};

use crate::bench::temp_dir;
use crate::process::Running;

/// Runs `measure`. Its error names a directory with a copy of each node's log.
pub(super) fn keeping_logs<T>(
    nodes: &mut [Running],
    measure: impl FnOnce(&mut [Running]) -> Result<T>,
) -> Result<T> {
    measure(nodes).with_context(|| {
        copy(nodes).unwrap_or_else(|error| format!("the brokers' logs are lost ({error:#})"))
    })
}

fn copy(nodes: &[Running]) -> Result<String> {
    let folder = temp_dir()?.keep();
    for (number, node) in nodes.iter().enumerate() {
        fs::copy(node.log_path(), folder.join(format!("node-{number}.log")))?;
    }
    Ok(format!("the brokers' logs are in {}", folder.display()))
}
