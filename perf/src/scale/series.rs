//! Separates fixed cost from cost per message, with samples of one deployment at several rates.

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;

use crate::bench::Bench;
use crate::fleet::sample::{Sample, SystemCalls};
use crate::fleet::threads::{SHARDS, Threads};
use crate::load::Load;
use crate::process::Running;

/// The share of the offered rate below which the machine counts as saturated.
const SUSTAINED: f64 = 0.9;

/// CPU time as a linear function of the message rate.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Line {
    pub(super) fixed_us_per_s: f64,
    pub(super) message_us: f64,
}

/// At least two samples, by ascending rate.
pub(super) struct Series {
    pub(super) title: &'static str,
    /// The shards or schedulers of all nodes.
    pub(super) shards: u32,
    pub(super) samples: Vec<Sample>,
}

impl Line {
    /// The least-squares line through points of a rate and its microseconds per second.
    /// Neither term is negative.
    pub(super) fn fit(points: &[(f64, f64)]) -> Self {
        let mean = |term: &dyn Fn(&(f64, f64)) -> f64| {
            points.iter().map(term).sum::<f64>() / float(points.len() as u64)
        };
        let (rate, time) = (mean(&|it| it.0), mean(&|it| it.1));
        let slope = mean(&|it| (it.0 - rate) * (it.1 - time)) / mean(&|it| (it.0 - rate).powi(2));
        let average = time / rate;
        let message_us = slope.clamp(0.0, average);
        Self {
            fixed_us_per_s: (average - message_us) * rate,
            message_us,
        }
    }

    /// The share of a core at this rate.
    pub(super) fn utilization(self, messages_per_s: f64) -> f64 {
        (self.fixed_us_per_s + self.message_us * messages_per_s) / 1e6
    }
}

impl Series {
    /// Samples the ascending rates, up to the first that the machine does not sustain.
    pub(super) fn take(
        bench: &Bench,
        title: &'static str,
        (nodes, shards): (&mut [Running], u32),
        rates: &[u32],
        load: impl Fn(u32) -> Result<Load>,
    ) -> Result<Self> {
        let mut samples = Vec::new();
        for &rate in rates {
            let sample = sample(bench, &format!("{title} at {rate}/s"), load(rate)?, nodes)?;
            if sample.messages_per_s < SUSTAINED * f64::from(rate) {
                break;
            }
            samples.push(sample);
        }
        ensure!(
            samples.len() >= 2,
            "{title}: this machine sustains fewer than two of the rates; choose lower ones"
        );
        Ok(Self {
            title,
            shards: shards * u32::try_from(nodes.len())?,
            samples,
        })
    }

    /// The line of some threads' time, over the rate of the whole deployment.
    pub(super) fn line(&self, time: impl Fn(&Threads) -> f64) -> Line {
        let point = |it: &Sample| (it.messages_per_s, time(&it.threads) * it.messages_per_s);
        Line::fit(&self.samples.iter().map(point).collect::<Vec<_>>())
    }

    /// The line of one shard, over its share of the rate.
    pub(super) fn shard(&self) -> Line {
        let mut line = self.line(shard_time);
        line.fixed_us_per_s /= f64::from(self.shards);
        line
    }
}

/// Takes a sample, and prints it at once, so that a later failure does not lose it.
pub(super) fn sample(
    bench: &Bench,
    title: &str,
    load: Load,
    nodes: &mut [Running],
) -> Result<Sample> {
    nodes.iter().for_each(Running::settle);
    let sample = Sample::take(bench, load, nodes, SystemCalls::Skip).context(title.to_owned())?;
    let (rate, threads) = (sample.messages_per_s, &sample.threads);
    let pools = threads
        .pools()
        .into_iter()
        .map(|name| (name, threads.pool(name).total));
    let busy = pools.filter(|it| it.1 >= 0.01);
    let times: Vec<_> = busy
        .map(|(name, time)| format!("{name} {time:.2}"))
        .collect();
    eprintln!(
        "{title}: {rate:.0} messages per second; µs per message: {}",
        times.join(", ")
    );
    Ok(sample)
}

/// The time of the threads that multiply with the cores: Skein's shards, or all of EMQX.
pub(super) fn shard_time(threads: &Threads) -> f64 {
    if threads.pools().contains(SHARDS) {
        threads.pool(SHARDS).total
    } else {
        threads.total()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(line: Line) -> (f64, f64) {
        (line.fixed_us_per_s.round(), line.message_us.round())
    }

    #[test]
    fn the_fixed_cost_is_divided_among_the_shards() {
        let sample = |(messages_per_s, time)| Sample {
            threads: Threads::of(&[
                (1, "shard-0", time),
                (2, "shard-0", time),
                (1, "store", 9.0),
            ]),
            messages_per_s,
            ..Sample::default()
        };
        let series = Series {
            title: "",
            shards: 2,
            samples: [(1e3, 30.0), (2e3, 20.0), (4e3, 15.0)].map(sample).into(),
        };
        assert_eq!(terms(series.shard()), (20_000.0, 20.0));
    }

    #[test]
    fn noise_makes_no_cost_negative() {
        assert_eq!(terms(Line::fit(&[(1.0, 5.0), (3.0, 35.0)])), (0.0, 10.0));
        assert_eq!(terms(Line::fit(&[(1.0, 21.0), (3.0, 19.0)])), (20.0, 0.0));
    }
}
