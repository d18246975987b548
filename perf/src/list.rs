//! `perf brokers`: lists the adapters and which brokers are installed.

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::Result;

use crate::adapter::{Folder, find};

/// Prints a line for each broker.
///
/// # Errors
///
/// If an adapter is wrong.
pub(crate) fn run() -> Result<ExitCode> {
    let folder = Folder::default();
    let names = folder.names()?;
    let width = names.iter().map(String::len).max().unwrap_or(0);
    let mut list = String::new();
    for name in names {
        let adapter = folder.load(&name)?;
        let state = match find(&adapter)? {
            Some(found) => {
                let program = found.program.display();
                format!("{} {} at {program}", adapter.title, found.version)
            }
            None => format!("not installed; {}", adapter.find.install),
        };
        let line = format!("{name:width$} {state}\n");
        list.push_str(&line);
    }
    // A closed pipe is not an error.
    _ = io::stdout().write_all(list.as_bytes());
    Ok(ExitCode::SUCCESS)
}
