//! `perf replication --aged`: live traffic on a store that has many sessions and a backlog, beside a fresh one.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use loadgen_report::Report;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use super::{NODES, cluster, sessions};
use crate::bench::{Bench, print_table, skein};
use crate::client::Client;
use crate::fleet::threads::Threads;
use crate::load::Load;
use crate::metrics::Metrics;
use crate::process::Running;

/// The consumers of each kind, each with its own publisher.
const PROMPT: u32 = 90;
const SLOW: u32 = 10;

/// The two runs, which have their own consumers.
const PACED: &str = "paced";
const SATURATED: &str = "saturated";

/// The size of a queued message.
const BACKLOG_PAYLOAD_BYTES: u32 = 2048;

/// The threads that flush and compact.
const TABLE_WRITERS: [&str; 3] = ["rocksdb:high", "rocksdb:low", "store-reclaim"];

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Aged store")]
pub(super) struct AgedOptions {
    /// Instead, compare an aged store with a fresh one, on one node and on three
    #[arg(long, conflicts_with_all = ["rabbitmq", "rounds", "seconds", "sessions", "many_sessions"])]
    pub(super) aged: bool,
    /// Offline sessions
    #[arg(long, requires = "aged", default_value_t = 200_000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    aged_sessions: u32,
    /// Megabytes that are queued for them. They also fill the replication log
    #[arg(long, requires = "aged", default_value_t = 1024, value_parser = value_parser!(u32).range(0..=1_000_000))]
    aged_megabytes: u32,
    /// Messages per second of the run that measures latency, CPU time and bytes
    #[arg(long, requires = "aged", default_value_t = 8000, value_parser = value_parser!(u32).range(200..=10_000_000))]
    aged_rate: u32,
    /// Seconds of that run, and of the one that measures throughput
    #[arg(long, requires = "aged", default_value_t = 120, value_parser = value_parser!(u32).range(1..=3600))]
    aged_seconds: u32,
}

/// The results of one store. Times and bytes are per message, summed over the nodes.
struct Sample {
    messages_per_s: f64,
    puback_p99_ns: f64,
    threads: Threads,
    wal_bytes: f64,
    table_bytes: f64,
}

pub(super) fn run(bench: &Bench, options: &AgedOptions) -> Result<()> {
    let mut samples = Vec::new();
    // The measurements are slow, so keep the completed columns if one fails.
    let cases = [(1, false), (1, true), (NODES, false), (NODES, true)];
    let result = cases.into_iter().try_for_each(|(count, is_aged)| {
        let title = format!(
            "{}, {}",
            if count == 1 {
                "One node"
            } else {
                "Three nodes"
            },
            if is_aged { "aged" } else { "fresh" }
        );
        eprintln!("{title}");
        let sample = |nodes: &mut [Running]| {
            if is_aged {
                age(bench, options, nodes)?;
            }
            measure(bench, options, nodes)
        };
        let sample = if count == 1 {
            sample(&mut [bench.start(&skein("node.shards = 1\n")?)?])
        } else {
            sample(&mut cluster(bench)?.running)
        };
        samples.push((title, sample?));
        Ok(())
    });
    print_table(&table(&samples));
    result
}

/// Stores the offline sessions and their backlog. The consumers' sessions lie among them, as in a fleet that has grown.
fn age(bench: &Bench, options: &AgedOptions, nodes: &[Running]) -> Result<()> {
    let (count, interrupt) = (options.aged_sessions, &bench.interrupt);
    for index in 0..PROMPT {
        for (kind, _) in [("prompt", PROMPT), ("slow", SLOW)]
            .into_iter()
            .filter(|kind| index < kind.1)
        {
            for run in [PACED, SATURATED] {
                let name = format!("{run}-{kind}-{index}");
                Client::create_offline_session(nodes[0].address, &name, &name)?;
            }
        }
        let numbers = count * index / PROMPT..count * (index + 1) / PROMPT;
        sessions::create(nodes, numbers, sessions::CONCURRENCY, interrupt)?;
    }
    let messages = options.aged_megabytes * ((1 << 20) / BACKLOG_PAYLOAD_BYTES);
    let payload = [0; BACKLOG_PAYLOAD_BYTES as usize];
    sessions::queue(nodes, count, messages, &payload, interrupt)
}

fn measure(bench: &Bench, options: &AgedOptions, nodes: &mut [Running]) -> Result<Sample> {
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let rate = options.aged_rate / (PROMPT + SLOW) * PROMPT;
    let (threads, bytes) = (Threads::read(&pids), written_bytes(nodes, &pids)?);
    let paced = traffic(PACED, &format!("rate = {rate}"), options).run(bench, nodes)?;
    let count = acknowledged(&paced)?;
    let threads = Threads::read(&pids).minus(&threads).per(count);
    let after = written_bytes(nodes, &pids)?;
    let stage = paced.measured().next().context("no measured stage")?;
    let latency = stage.latency.acknowledged.as_ref().context("no PUBACK")?;
    let saturated = traffic(SATURATED, "window = 32", options).run(bench, nodes)?;
    acknowledged(&saturated)?;
    let stage = saturated.measured().next().context("no measured stage")?;
    Ok(Sample {
        messages_per_s: float(stage.messages.acknowledged) / stage.seconds,
        puback_p99_ns: float(latency.p99_ns),
        threads,
        wal_bytes: (after.0 - bytes.0) / count,
        table_bytes: (after.1 - bytes.1) / count,
    })
}

/// QoS 1 messages of 256 bytes for persistent consumers. `pace` is a TOML key and value for the publishers of the prompt
/// ones. A slow one takes half of what it is sent.
fn traffic(run: &str, pace: &str, options: &AgedOptions) -> Load {
    let each = options.aged_rate / (PROMPT + SLOW);
    let pairs = |kind: &str, clients: u32, reading: &str, pace: &str| {
        let name = format!("{run}-{kind}-${{i}}");
        format!(
            "[[group]]\nname = \"{kind}\"\nclients = {clients}\nclient_id = \"{name}\"\nclean_start = false\n{reading}\n\
             subscribe = [{{ filter = \"{name}\", qos = 1 }}]\n\
             [[group]]\nname = \"to-{kind}\"\nclients = {clients}\n\
             publish = {{ topic = \"{name}\", qos = 1, size = 256, {pace} }}\n"
        )
    };
    let (reading, slow_pace) = (
        format!("acks_per_s = {}", each / 2),
        format!("rate = {}", each * SLOW),
    );
    let scenario = format!(
        "version = 4\nwarm_up = \"1s\"\ndrain = \"30s\"\n{}{}",
        pairs("prompt", PROMPT, "", pace),
        pairs("slow", SLOW, &reading, &slow_pace)
    );
    Load::scenario(&scenario, options.aged_seconds)
}

/// The messages of all stages. Fails if one was refused.
fn acknowledged(report: &Report) -> Result<f64> {
    let refused: u64 = report.stages.iter().map(|it| it.messages.refused).sum();
    ensure!(refused == 0, "the broker refused {refused} messages");
    let stages = report.stages.iter();
    Ok(float(stages.map(|it| it.messages.acknowledged).sum()))
}

/// The bytes of WAL and of tables that the nodes have written.
fn written_bytes(nodes: &[Running], pids: &[u32]) -> Result<(f64, f64)> {
    let wal = |node: &Running| node.metric("skein_store_group_bytes_total");
    let (threads, mut tables) = (Threads::read(pids), 0.0);
    for pool in TABLE_WRITERS {
        let ids = threads.ids(pool);
        ensure!(!ids.is_empty(), "the broker has no thread named {pool}");
        for id in ids {
            let id = id.display();
            tables += Metrics::read(&format!("/proc/{id}/task/{id}/io"))?.value("wchar:")?;
        }
    }
    Ok((nodes.iter().map(wal).sum::<Result<_>>()?, tables))
}

fn table(samples: &[(String, Sample)]) -> Table {
    let mut table = Table::new("Figure").columns(samples.iter().map(|it| it.0.as_str()));
    let mut row = |label: &str, unit: Unit, figure: &dyn Fn(&Sample) -> f64| {
        table.row(label, samples.iter().map(|it| unit.format(figure(&it.1))));
    };
    row("Messages per second, closed loop", Unit::Count, &|it| {
        it.messages_per_s
    });
    row("PUBACK p99", Unit::Nanoseconds, &|it| it.puback_p99_ns);
    row("WAL bytes per message", Unit::Count, &|it| it.wal_bytes);
    row("Table bytes per message", Unit::Count, &|it| it.table_bytes);
    let pools: BTreeSet<_> = samples.iter().flat_map(|it| it.1.threads.pools()).collect();
    for pool in pools {
        let time = |sample: &Sample| sample.threads.pool(pool).total;
        if samples.iter().any(|it| time(&it.1) >= 0.01) {
            let label = format!("CPU time per message, {pool}");
            row(&label, Unit::Microseconds, &time);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_store_has_a_column_and_each_busy_thread_a_row() {
        let sample = |table_bytes, compaction| Sample {
            messages_per_s: 1.0,
            puback_p99_ns: 1.0,
            threads: Threads::of(&[(1, "rocksdb:low", compaction), (1, "idle", 0.0)]),
            wal_bytes: 1.0,
            table_bytes,
        };
        let samples = [
            ("fresh", sample(100.0, 0.0)),
            ("aged", sample(6800.0, 20.0)),
        ];
        let text = table(&samples.map(|(title, it)| (title.to_owned(), it))).markdown();
        assert!(
            text.contains("| Table bytes per message | 100 | 6,800 |"),
            "{text}"
        );
        assert!(
            text.contains("rocksdb:low") && !text.contains("idle"),
            "{text}"
        );
    }
}
