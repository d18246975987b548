//! The `loadgen` program: parses the command line, builds and executes a plan, and writes the
//! results.
//!
//! Start with `run.rs`; the options are in `command_line.rs`. Usage and system errors print a
//! message to standard error and exit with code 1. The other codes are in `exit_code.rs`.
#![allow(
    clippy::disallowed_methods,
    reason = "the one place that reads the process's environment, clock and files"
)]

mod built_in;
mod command_line;
mod compare;
mod exit_code;
mod history;
mod interval;
mod live_metrics;
mod log_folder;
mod output;
mod parts;
mod progress;
mod relay;
mod run;
mod scenario;
mod search;
mod signals;

use std::io::{self, Write as _};
use std::process::ExitCode;

use command_line::{Cli, Command};

fn main() -> ExitCode {
    let cli = match Cli::read(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            // There is nowhere to report a failure to print.
            let _ = error.print();
            // Clap would exit with 2, which is reserved for violations.
            return u8::from(error.use_stderr()).into();
        }
    };
    match command(cli.command) {
        Ok(code) => code,
        Err(error) => {
            // There is nowhere to report a failure to print.
            let _ = writeln!(io::stderr(), "loadgen: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn command(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::History(arguments) => history::history(&arguments)?,
        Command::List => built_in::list(&mut io::stdout().lock())?,
        Command::Link(arguments) => relay::link(&arguments)?,
        Command::Relay(arguments) => relay::relay(&arguments)?,
        Command::Report(arguments) => compare::report(&arguments)?,
        Command::Search(arguments) => return search::search(&arguments),
        Command::Worker => loadgen_engine::serve_parent()?,
        Command::Scenario(chosen) => return run::run(&chosen),
    }
    Ok(ExitCode::SUCCESS)
}
