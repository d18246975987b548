//! `perf beside`: the effect of background work on the latency of connected clients.
//!
//! The same traffic runs alone and with each background load: API requests, password hashing in
//! another process, password logins, external authentication and TLS handshakes. Runs are
//! interleaved, and tail latency is compared within each round.

mod answerer;
mod company;
mod operator;

use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Args;
use loadgen_report::Verdict;
use loadgen_report::units::{Unit, float};
use shard_uring::raise_open_files;
use tempfile::TempDir;

use crate::build::{BROKER, GENERATOR, Programs};
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::machine::Machine;
use crate::statistics::{median_of, ratio};

use company::{BACKGROUNDS, Background, Setup};

/// Measures what it costs those who are connected that the broker has other things to do
///
/// Builds what it measures. 20 pairs of clients exchange 2,000 messages a second, alone and beside others.
#[derive(Clone, Debug, Args)]
pub(crate) struct BesideOptions {
    /// How often everything is measured
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(2..=3600))]
    seconds: u32,
    /// Only with these beside the messages, and with nothing
    #[arg(long, value_name = "COMPANY", value_delimiter = ',')]
    only: Vec<Background>,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
struct Sample {
    p50_ns: f64,
    p99_ns: f64,
    /// Rate and failure count of the background operations.
    done_per_s: f64,
    failed: u64,
}

/// Measures, and prints a table.
///
/// # Errors
///
/// If something cannot be built or measured.
pub(crate) fn run(options: &BesideOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER, GENERATOR], &interrupt)?;
    let generator = Generator::at(programs.path(GENERATOR)?.to_owned())?;
    let is_wanted = |background: &Background| {
        let mut wanted = options.only.iter();
        *background == Background::Nobody
            || options.only.is_empty()
            || wanted.any(|it| it == background || it.base() == *background)
    };
    let backgrounds = BACKGROUNDS.into_iter().filter(is_wanted);
    let mut rows: Vec<_> = backgrounds
        .map(|background| (background, Vec::new()))
        .collect();
    for round in 1..=options.rounds {
        for (background, row) in &mut rows {
            let background = *background;
            eprint!(
                "round {round} of {}, {}: ",
                options.rounds,
                background.title()
            );
            let setup = Setup::open(programs.path(BROKER)?, &generator, &interrupt)?;
            let felt = measure(setup, background, options.seconds)?;
            eprintln!("p99 {}", Unit::Nanoseconds.format(felt.p99_ns));
            row.push(felt);
        }
    }
    print!("{}", render(&rows));
    Ok(ExitCode::SUCCESS)
}

/// Measures the traffic while the background load runs throughout.
fn measure(setup: Setup<'_>, background: Background, seconds: u32) -> Result<Sample> {
    let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let address = setup.broker.address;
    let beside = setup.start_background(background, seconds)?;
    let load = format!("p2p --pairs 20 -q 1 -s 256 -r 2000 -V 4 --warm-up 1s -d {seconds}s");
    let load = load.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let mut run_target = RunTarget {
        brokers: &mut [setup.broker],
        addresses: &[address],
        seconds,
        json: &folder.path().join("report.json"),
    };
    let report = setup
        .generator
        .run(&load, &mut run_target, setup.interrupt)?;
    if report.verdict == Verdict::Violated {
        bail!("promises were broken: {:?}", report.checks.violations);
    }
    let measured = report.measured().next().context("nothing was measured")?;
    let felt = measured
        .primary_latency()
        .context("nothing was delivered")?;
    let done = beside.end()?;
    Ok(Sample {
        p50_ns: float(felt.p50_ns),
        p99_ns: float(felt.p99_ns),
        done_per_s: done.per_s,
        failed: done.failed,
    })
}

/// One row per background load, with medians over the rounds.
fn render(rows: &[(Background, Vec<Sample>)]) -> String {
    let mut text = String::from(
        "| beside | that was, a second | failed | p50 | p99 | p99 to quiet | goal | |\n\
         | --- | ---: | ---: | ---: | ---: | ---: | --- | --- |\n",
    );
    let p99 = |row: &[Sample]| row.iter().map(|it| Some(it.p99_ns)).collect::<Vec<_>>();
    for (background, row) in rows {
        let of = |figure: fn(&Sample) -> f64| median_of(row, figure);
        let to = |base: Background| {
            let base = rows.iter().find(|(background, _)| *background == base);
            base.and_then(|(_, base)| ratio(&p99(row), &p99(base)))
                .unwrap_or(f64::NAN)
        };
        let times = to(Background::Nobody);
        let failed = row.iter().map(|it| it.failed).sum::<u64>();
        let (goal, is_reached) =
            background.goal(to(background.base()), of(|it| it.done_per_s), failed);
        // Writing to a String cannot fail.
        _ = writeln!(
            text,
            "| {} | {} | {failed} | {} | {} | {times:.2}x | {goal} | {} |",
            background.title(),
            Unit::Count.format(of(|it| it.done_per_s)),
            Unit::Nanoseconds.format(of(|it| it.p50_ns)),
            Unit::Nanoseconds.format(of(|it| it.p99_ns)),
            match is_reached {
                None => "",
                Some(true) => "reached",
                Some(false) => "missed",
            },
        );
    }
    text + "\n" + &Machine::footer()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn felt(p99_ns: f64, done_per_s: f64, failed: u64) -> Sample {
        Sample {
            p50_ns: 1e3,
            p99_ns,
            done_per_s,
            failed,
        }
    }

    #[test]
    fn goals_are_judged_by_ratios_within_rounds() {
        let quiet = vec![felt(1e6, 0.0, 0), felt(9e6, 0.0, 0), felt(1e6, 0.0, 0)];
        let watched = vec![felt(1.05e6, 2.0, 0), felt(9e6, 2.0, 0), felt(3e6, 2.0, 0)];
        let guests = vec![felt(2e6, 55.0, 0), felt(9e6, 55.0, 0), felt(2e6, 55.0, 0)];
        let passwords = vec![
            felt(2.3e6, 40.0, 0),
            felt(13e6, 40.0, 0),
            felt(2.3e6, 40.0, 0),
        ];
        let asked = vec![
            felt(5e6, 6000.0, 0),
            felt(5e6, 6000.0, 1),
            felt(5e6, 6000.0, 0),
        ];
        let shaken = vec![
            felt(1.9e6, 2000.0, 0),
            felt(9e6, 2000.0, 0),
            felt(3e6, 2000.0, 0),
        ];
        let rows = [
            quiet,
            watched,
            guests.clone(),
            guests.clone(),
            passwords,
            asked,
            guests,
            shaken,
        ];
        let rows = BACKGROUNDS.into_iter().zip(rows).collect::<Vec<_>>();
        let text = render(&rows);
        let verdicts = text.lines().skip(2).map(|line| line.rsplit('|').nth(1));
        let verdicts = verdicts.flatten().map(str::trim).collect::<Vec<_>>();
        assert_eq!(
            verdicts,
            ["", "reached", "", "", "reached", "missed", "", "reached"],
            "{text}"
        );
    }
}
