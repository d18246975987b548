//! Plays one mix of the production workload, and prints the number of its messages or connections.
//!
//! `mixes FOLDER MIX [allocation|work]`. The folder has the workload's files. The last argument injects a regression, to test
//! the gate.
#![expect(clippy::print_stdout, reason = "a program, not a library")]

mod brokers;
mod checks;
mod clients;
mod cluster;
mod control;
mod mix;
mod workload;

use std::hint::black_box;
use std::path::Path;

use anyhow::{Context, Result, bail};
use shard_testkit::call_engine;

use mix::Mix;

const USAGE: &str = "usage: mixes FOLDER MIX [allocation|work]";

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [folder, name, injected @ ..] = &arguments[..] else {
        bail!(USAGE);
    };
    let mix = Mix::named(name).with_context(|| format!("there is no mix `{name}`"))?;
    let outcome = clients::play(Path::new(folder), mix)?;
    outcome.check(mix)?;
    let operations = outcome.operations(mix);
    let waste: fn() = match injected.first().map(String::as_str) {
        None => || {},
        Some("allocation") => || call_engine(|| drop(black_box(Box::new(0_u64)))),
        Some("work") => || call_engine(|| (0..1_000_u64).for_each(|it| _ = black_box(it))),
        Some(_) => bail!(USAGE),
    };
    (0..operations).for_each(|_| waste());
    println!("{operations}");
    Ok(())
}
