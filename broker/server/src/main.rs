//! The `skein` binary: parses the command line, then runs the broker or a management command.
//!
//! `run.rs` covers the broker's lifecycle, and the other modules are its steps. All other commands
//! are in `broker/cli`. A startup error prints one message to standard error and exits with code 1,
//! or 2 if a restart is futile.
#![allow(
    clippy::disallowed_methods,
    reason = "the one place that reads the process's environment, clock and folders"
)]

mod access;
mod allocator;
mod api_keys;
mod cluster;
mod config_check;
mod cores;
mod damage;
mod data_dir;
mod end;
mod file_watch;
mod gateways;
mod listeners;
mod logging;
mod migration;
mod ocsp;
mod pki_http;
mod reload;
mod reset_secret;
mod restore;
mod revocation_lists;
mod run;
mod service;
mod shards_settings;
mod signals;
mod start_check;
mod startup_log;
mod telemetry;
mod transports;
mod warnings;

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::Context as _;
use broker_cli::{Cli, Command, Escaped, Outcome};
use broker_control::random_bytes;
use tracing::Level;

use crate::logging::Console;

fn main() {
    abort_on_panic();
    // The broker starts these commands itself, so help and completions do not list them.
    let result = if std::env::args_os().skip(1).eq(["jq-worker"]) {
        let served = broker_formats::run_jq_worker().map(|()| Outcome::Done);
        served.context("jq-worker is only for a running broker")
    } else if std::env::args_os().skip(1).eq(["schema-worker"]) {
        let served = broker_formats::run_schema_worker().map(|()| Outcome::Done);
        served.context("schema-worker is only for a running broker")
    } else {
        command(Cli::from_arguments().into_command())
    };
    let code = match result {
        Ok(outcome) => outcome.exit_code(),
        Err(error) => {
            let error = broker_config::scrubbed(&format!("{error:#}"));
            let stderr = Console::detect().writer(Level::ERROR);
            // There is nowhere to report a failure of stderr.
            let _ = writeln!(Escaped::new(stderr), "skein: {error}");
            run::failure(&error).exit_code()
        }
    };
    _ = io::stdout().flush();
    // Skip exit handlers: they free global state of RocksDB and OpenSSL, which other threads may still use.
    signal_hook::low_level::exit(code);
}

/// Makes a panic on any thread end the process in the test build too, as `panic = "abort"` does in the others.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let console = Console::detect();
        if console.is_journal() {
            // The standard report, with the thread and the backtrace, has no priority.
            _ = writeln!(console.writer(Level::ERROR), "skein: {panic}");
        }
        report(panic);
        std::process::abort();
    }));
}

fn command(command: Command) -> anyhow::Result<Outcome> {
    let mut stdout =
        Escaped::for_command(io::stdout().lock(), &command, io::stdout().is_terminal());
    let (out, errors) = (&mut stdout, &mut Escaped::new(io::stderr()));
    let written = match command {
        Command::Run(arguments) => {
            drop(stdout);
            broker_formats::pin_worker_executable();
            broker_formats::limit_worker_memory(broker_control::memory_left);
            return run::run(&arguments);
        }
        Command::Acl(command) => {
            broker_cli::rules(&command, environment(), &mut io::stdin(), out, errors)
        }
        Command::Bans(command) => broker_cli::bans(&command, environment(), out, errors),
        Command::Bridges(command) => broker_cli::bridges(&command, environment(), out, errors),
        Command::Clients(command) => broker_cli::clients(&command, environment(), out, errors),
        Command::Cluster(command) => {
            broker_cli::cluster(&command, random_bytes()?, environment(), out, errors)
        }
        Command::Config(command) => {
            let check = config_check::problems;
            broker_cli::config(&command, environment(), check, out, errors)
        }
        Command::Cutover(command) => broker_cli::cutover(&command, environment(), out, errors),
        Command::Data(command) => broker_cli::data(&command, environment(), out, errors),
        Command::Delayed(command) => broker_cli::delayed(&command, environment(), out, errors),
        Command::Demo(arguments) => broker_cli::demo(&arguments, environment(), out, errors),
        Command::Describe(command) => broker_cli::describe(&command, out, errors),
        Command::Devices(command) => broker_cli::devices(&command, environment(), out, errors),
        Command::Gateways(command) => broker_cli::gateways(&command, environment(), out, errors),
        Command::Keys(command) => broker_cli::keys(&command, random_bytes()?, out, errors),
        Command::Listeners(arguments) => {
            broker_cli::listeners(&arguments, environment(), out, errors)
        }
        Command::Operate(command) => broker_cli::operate(&command, environment(), out, errors),
        Command::Plugins(command) => broker_cli::plugins(&command, environment(), out, errors),
        Command::Publish(message) => {
            broker_cli::publish(&message, environment(), &mut io::stdin(), out, errors)
        }
        Command::Queues(command) => broker_cli::queues(&command, environment(), out, errors),
        Command::Streams(command) => broker_cli::streams(&command, environment(), out, errors),
        Command::Request(message) => {
            broker_cli::request(&message, environment(), &mut io::stdin(), out, errors)
        }
        Command::Retained(command) => broker_cli::retained(&command, environment(), out, errors),
        Command::RuleEngine(command) => {
            broker_cli::rule_engine(&command, environment(), out, errors)
        }
        Command::Schemas(command) => broker_cli::schemas(&command, environment(), out, errors),
        Command::Subscribe(filter) => broker_cli::subscribe(&filter, environment(), out, errors),
        Command::Subscriptions(command) => {
            broker_cli::subscriptions(&command, environment(), out, errors)
        }
        Command::Tenants(command) => broker_cli::tenants(&command, environment(), out, errors),
        Command::Users(command) => broker_cli::users(
            &command,
            random_bytes()?,
            environment(),
            &mut io::stdin().lock(),
            out,
            errors,
        ),
        Command::Watch(arguments) => broker_cli::watch(&arguments, environment(), out, errors),
    };
    match written.and_then(|outcome| out.flush().map(|()| outcome)) {
        // The reader, such as `head`, closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(Outcome::Done),
        other => Ok(other?),
    }
}

/// The environment variables that are valid Unicode.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}
