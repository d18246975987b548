//! `perf brokers` and `perf start`: list the brokers, and run one for manual use.

use std::io::{self, Write};
use std::thread;

use anyhow::{Context, Result, bail};
use clap::Args;
use loadgen_report::document::Table;

use crate::adapter::{self, find};
use crate::bench::Bench;
use crate::interrupt::POLL_INTERVAL;
use crate::process::Running;

/// Runs a broker as `compare` would, until Ctrl-C
#[derive(Clone, Debug, Args)]
pub(crate) struct StartOptions {
    /// Name of the broker, see `perf brokers`
    name: String,
}

pub(crate) fn list() -> Result<()> {
    let mut table = Table::default().text_columns(&[1]);
    for name in adapter::names()? {
        let adapter = adapter::load(&name)?;
        let state = match find(&adapter)? {
            Some(it) => format!(
                "{} {} at {}",
                adapter.title,
                it.version,
                it.program.display()
            ),
            None => format!("not installed; {}", adapter.find.install),
        };
        table.row(name, [state]);
    }
    // A closed pipe is not an error.
    _ = io::stdout().write_all(table.text().as_bytes());
    Ok(())
}

pub(crate) fn start(options: &StartOptions) -> Result<()> {
    let adapter = adapter::load(&options.name)?;
    let title = &adapter.title;
    let Some(found) = find(&adapter)? else {
        bail!("{title} is not installed; {}", adapter.find.install);
    };
    let interrupt = Bench::new(&[])?.interrupt;
    let mut running = Running::broker(&adapter, &found.program, &interrupt)
        .with_context(|| format!("start {title}"))?;
    // `println!` would abort on a closed pipe and leave the broker running.
    let (mut out, version, address) = (io::stdout(), found.version, running.address);
    writeln!(out, "{title} {version} serves MQTT at {address}")?;
    if running.mqtt5 != address {
        writeln!(out, "MQTT 5.0 at {}", running.mqtt5)?;
    }
    let (pids, log) = (running.pids(), running.log_path());
    writeln!(out, "command: {}\nprocesses: {pids:?}", running.command)?;
    writeln!(out, "output: {}\nstop it with Ctrl-C", log.display())?;
    while !interrupt.is_set() {
        running.ensure_alive()?;
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
