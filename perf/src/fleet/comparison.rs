//! Measures servers in interleaved rounds, and prints their figures with the spread over the rounds.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use loadgen_report::document::Table;
use loadgen_report::units::Unit;

use super::case::{Case, Server};
use super::sample::{Sample, SystemCalls};
use crate::bench::{Bench, print_table};
use crate::statistics::{median, median_of};

const TIMES: &str = "Load|Broker|Deliveries|CPU per delivery|CPU to the first|CPU to FlashMQ|\
                     CPU to the floor|p50|p50 to the first|p99|p99 to PUBACK";
const COUNTS: &str = "Per delivery|Broker|Wake-ups|Of shards|Preemptions|Syncs|Disk bytes|System calls|\
                      By thread, µs|Busiest thread to median shard";

/// The tables of the cases that are measured so far.
pub(crate) struct Comparison<'a> {
    bench: &'a Bench,
    rounds: u32,
    /// Applies to the first round.
    calls: SystemCalls,
    times: Table,
    counts: Table,
    failures: u32,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(bench: &'a Bench, rounds: u32, calls: SystemCalls) -> Self {
        Self {
            bench,
            rounds,
            calls,
            times: Table::new(TIMES).text_columns(&[0, 1]),
            counts: Table::new(COUNTS).text_columns(&[0, 1, 8]),
            failures: 0,
        }
    }

    /// Adds a row for each server that supports the case. Fails only after an interrupt.
    pub(crate) fn add(&mut self, case: &Case, servers: &[Server]) -> Result<()> {
        eprintln!("{case}");
        let servers: Vec<_> = servers.iter().filter(|it| it.supports(case)).collect();
        let mut first_round = servers.iter().map(|_| self.calls);
        let results = self.bench.interleave(self.rounds, &servers, |it| {
            let calls = first_round.next().unwrap_or(SystemCalls::Skip);
            Ok(it.measure(self.bench, case, calls))
        })?;
        let results: Vec<Result<Vec<_>>> = results.into_iter().map(Result::from_iter).collect();
        let flashmq = servers.iter().position(|it| it.is_flashmq());
        let floor = servers.iter().position(|it| matches!(it, Server::Relay));
        let rounds_of = |at: Option<usize>| at.and_then(|at| results[at].as_deref().ok());
        for (server, result) in servers.iter().zip(&results) {
            let mut name = server.title().to_owned();
            if let Err(error) = result {
                eprintln!("{case}: {name} failed: {error:#}");
                name.push_str(" (failed)");
                self.failures += 1;
            }
            let rounds = result.as_deref().unwrap_or_default();
            let baselines = [Some(0), flashmq, floor].map(|it| rounds_of(it).unwrap_or_default());
            let (label, name) = (case.to_string(), [name].into_iter());
            let cells = name.clone().chain(times(rounds, baselines));
            self.times.row(label.clone(), cells);
            self.counts.row(label, name.chain(counts(rounds)));
        }
        Ok(())
    }

    /// Prints the completed rows, even after an interrupt, which `outcome` reports.
    pub(crate) fn finish(self, outcome: Result<()>) -> Result<()> {
        let times = self.times.markdown();
        println!("{times}");
        if times.contains('*') {
            println!("* The generator lagged, so these latencies are too high.\n");
        }
        print_table(&self.counts);
        outcome?;
        ensure!(self.failures == 0, "some measurements failed");
        Ok(())
    }
}

/// Ratios to the first server, to `flashmq` and to the floor are taken within each round.
fn times(rounds: &[Sample], [first, flashmq, floor]: [&[Sample]; 3]) -> [String; 9] {
    let of = |unit: Unit, figure: fn(&Sample) -> f64| {
        spread(rounds.iter().map(figure), |it| unit.format(it))
    };
    let ratio = |baseline: &[Sample], figure: fn(&Sample) -> f64| {
        let ratios = rounds.iter().zip(baseline);
        spread(ratios.map(|it| figure(it.0) / figure(it.1)), decimal)
    };
    let cpu = |it: &Sample| it.threads.total();
    let is_spoiled = rounds.iter().any(|it| it.is_spoiled);
    let mark = if is_spoiled { "*" } else { "" };
    [
        Unit::PerSecond.format(median_of(rounds, |it| it.messages_per_s)),
        of(Unit::Microseconds, cpu),
        ratio(first, cpu),
        ratio(flashmq, cpu),
        ratio(floor, cpu),
        of(Unit::Nanoseconds, |it| it.p50_ns) + mark,
        ratio(first, |it| it.p50_ns),
        of(Unit::Nanoseconds, |it| it.p99_ns) + mark,
        of(Unit::Nanoseconds, |it| it.acknowledged_p99_ns),
    ]
}

fn counts(rounds: &[Sample]) -> [String; 8] {
    let of = |figure: fn(&Sample) -> f64| spread(rounds.iter().map(figure), decimal);
    let pools: BTreeSet<_> = rounds.iter().flat_map(|it| it.threads.pools()).collect();
    let by_pool = pools.into_iter().filter_map(|name| {
        let time = median_of(rounds, |it| it.threads.pool(name).total);
        (time >= 1.0).then(|| format!("{name} {time:.0}"))
    });
    [
        of(|it| it.switches.wake_ups),
        of(|it| it.switches.shard_wake_ups),
        of(|it| it.switches.preemptions),
        of(|it| it.syncs),
        spread(rounds.iter().map(|it| it.disk_bytes), |it| {
            Unit::Count.format(it.round())
        }),
        of(|it| it.system_calls),
        by_pool.collect::<Vec<_>>().join(", "),
        Unit::Ratio.format(median_of(rounds, |it| it.threads.imbalance())),
    ]
}

/// The median of the available values, followed by their range unless it is a single value.
fn spread(values: impl Iterator<Item = f64>, format: impl Fn(f64) -> String) -> String {
    let mut values: Vec<_> = values.filter(|it| it.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let Some(middle) = median(&values).map(&format) else {
        return "-".to_owned();
    };
    let [least, most] = [0, values.len() - 1].map(|at| format(values[at]));
    if least == most {
        return middle;
    }
    format!("{middle} ({least} to {most})")
}

fn decimal(value: f64) -> String {
    format!("{value:.2}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::threads::Threads;

    fn rounds(times_us: [f64; 3]) -> [Sample; 3] {
        times_us.map(|time| Sample {
            threads: Threads::of(&[(1, "broker", time)]),
            ..Sample::default()
        })
    }

    #[test]
    fn a_slow_round_widens_the_spread_of_a_time_but_not_of_a_ratio() {
        let (own, flashmq) = (rounds([20.0, 90.0, 30.0]), rounds([10.0, 45.0, 20.0]));
        let cells = times(&own, [&own, &flashmq, &[]]);
        assert_eq!(cells[1], "30.0 µs (20.0 µs to 90.0 µs)");
        assert_eq!(cells[2..5], ["1.00", "2.00 (1.50 to 2.00)", "-"]);
    }

    #[test]
    fn a_figure_that_only_one_round_has_is_shown_without_a_spread() {
        assert_eq!(spread([4.0, f64::NAN].into_iter(), decimal), "4.00");
    }
}
