//! `perf replication --aged`: live traffic on a store that has many sessions and a backlog, beside a fresh one.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use loadgen_report::Report;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use super::rabbitmq::RabbitMq;
use super::{cluster, sessions, written};
use crate::bench::{Bench, print_table, skein};
use crate::client::Client;
use crate::fleet::threads::{SHARDS, Threads};
use crate::load::Load;
use crate::process::Running;

/// The consumers of each kind, each with its own publisher.
const PROMPT: u32 = 90;
const SLOW: u32 = 10;

/// The two runs, which have their own consumers.
const PACED: &str = "paced";
const SATURATED: &str = "saturated";

/// The size of a queued message. The store does not compress, so its content does not matter.
const BACKLOG_PAYLOAD_BYTES: u32 = 2048;

/// Brokers before 0.6.0 lack it.
const SKIPPED: &str = "mqtt_store_skipped_total";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Aged store")]
pub(super) struct AgedOptions {
    /// Instead, compare an aged store with a fresh one, on one node and on three
    #[arg(long, conflicts_with_all = ["rounds", "seconds", "sessions", "many_sessions"])]
    pub(super) aged: bool,
    /// The stores to measure. Without a value, only the broker of --rabbitmq is measured
    #[arg(long, requires = "aged", value_delimiter = ',', num_args = 0.., default_value = "one-fresh,one-aged,three-fresh,three-aged")]
    aged_stores: Vec<Store>,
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

/// The nodes of Skein, and the age of their stores.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Store {
    OneFresh,
    OneAged,
    ThreeFresh,
    ThreeAged,
}

/// The results of one store.
struct Column {
    title: &'static str,
    /// `None` if the broker cannot sustain the rate.
    paced: Option<Sample>,
    saturated: Sample,
}

/// The results of one run. Times and bytes are per message, summed over the nodes.
#[derive(Default)]
struct Sample {
    messages_per_s: f64,
    messages_per_cpu_s: f64,
    puback_p99_ns: f64,
    /// The generator does not time the deliveries to slow consumers.
    delivery_p99_ns: f64,
    threads: Threads,
    wal_bytes: Option<f64>,
    table_bytes: Option<f64>,
    /// The share of messages that were never written.
    skipped: Option<f64>,
}

pub(super) fn run(bench: &Bench, options: &AgedOptions, rabbitmq: Option<&Path>) -> Result<()> {
    ensure!(
        !options.aged_stores.is_empty() || rabbitmq.is_some(),
        "nothing to measure: give --aged-stores a value, or add --rabbitmq"
    );
    let own = options.aged_stores.iter();
    let own = own.map(|store| measure_skein(bench, options, *store));
    let theirs = rabbitmq
        .iter()
        .map(|it| measure_rabbitmq(bench, options, it));
    // The measurements are slow, so keep the completed columns if one fails.
    let mut columns = Vec::new();
    let result = own
        .chain(theirs)
        .try_for_each(|column| column.map(|it| columns.push(it)));
    print_table(&table(&columns));
    if rabbitmq.is_some() {
        println!(
            "RabbitMQ has quorum queues and a fresh store, which favours it over an aged one."
        );
    }
    result
}

fn measure_skein(bench: &Bench, options: &AgedOptions, store: Store) -> Result<Column> {
    let (title, is_cluster, is_aged) = match store {
        Store::OneFresh => ("One node, fresh", false, false),
        Store::OneAged => ("One node, aged", false, true),
        Store::ThreeFresh => ("Three nodes, fresh", true, false),
        Store::ThreeAged => ("Three nodes, aged", true, true),
    };
    eprintln!("{title}");
    let measure = |nodes: &mut [Running]| {
        if is_aged {
            age(bench, options, nodes)?;
        }
        Ok(Column {
            title,
            paced: Some(sample(bench, &paced(options), nodes)?),
            saturated: sample(bench, &saturated(options), nodes)?,
        })
    };
    if is_cluster {
        measure(&mut cluster(bench)?.running)
    } else {
        measure(&mut [bench.start(&skein("node.shards = 1\n")?)?])
    }
}

fn measure_rabbitmq(bench: &Bench, options: &AgedOptions, prefix: &Path) -> Result<Column> {
    let title = "Three RabbitMQ nodes, fresh";
    eprintln!("{title}");
    let mut cluster = RabbitMq::form(prefix, &bench.interrupt)?;
    let nodes = &mut cluster.running;
    let mut measure = |run, load| {
        // One at a time, because each creates a Raft group. Its leader is on the client's node.
        let names = (0..PROMPT).flat_map(|index| consumers(run, index));
        for (name, node) in names.zip(nodes.iter().cycle()) {
            bench.interrupt.check()?;
            Client::create_offline_session(node.address, &name, &name)?;
        }
        sample(bench, &load, nodes)
    };
    // This comes first, because an open loop above the capacity would not drain.
    let saturated = measure(SATURATED, saturated(options))?;
    let is_sustained = saturated.messages_per_s > f64::from(options.aged_rate);
    if !is_sustained {
        eprintln!("RabbitMQ does not sustain --aged-rate, so only its closed loop is measured");
    }
    let paced = is_sustained.then(|| measure(PACED, paced(options)));
    Ok(Column {
        title,
        paced: paced.transpose()?,
        saturated,
    })
}

/// The client IDs, which are also the topics, of a run's consumers with this index.
fn consumers(run: &str, index: u32) -> impl Iterator<Item = String> {
    let kinds = [("prompt", PROMPT), ("slow", SLOW)].into_iter();
    let kinds = kinds.filter(move |kind| index < kind.1);
    kinds.map(move |(kind, _)| format!("{run}-{kind}-{index}"))
}

/// Stores the offline sessions and their backlog. The consumers' sessions lie among them, as in a fleet that has grown.
fn age(bench: &Bench, options: &AgedOptions, nodes: &[Running]) -> Result<()> {
    let (count, interrupt, began) = (options.aged_sessions, &bench.interrupt, Instant::now());
    let both = |index| consumers(PACED, index).chain(consumers(SATURATED, index));
    let others: Vec<_> = (0..PROMPT).flat_map(both).collect();
    sessions::create(nodes, count, &others, sessions::CONCURRENCY, interrupt)?;
    eprintln!("{count} sessions after {:.0?}", began.elapsed());
    let messages = options.aged_megabytes * ((1 << 20) / BACKLOG_PAYLOAD_BYTES);
    let payload = [0; BACKLOG_PAYLOAD_BYTES as usize];
    sessions::queue(nodes, count, messages, &payload, interrupt)?;
    // The backlog's own compactions must not count towards the live messages.
    written::await_compactions(nodes, interrupt)?;
    let tables = Unit::Bytes.format(nodes[0].metric("skein_store_tables_bytes")?);
    eprintln!(
        "{messages} queued messages after {:.0?}; a node has {tables} of tables",
        began.elapsed()
    );
    Ok(())
}

/// Fails if a message is refused or lost.
fn sample(bench: &Bench, load: &Load, nodes: &mut [Running]) -> Result<Sample> {
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let is_skein = Threads::read(&pids).pools().contains(SHARDS);
    let counters = |nodes: &[Running]| -> Result<[Option<f64>; 3]> {
        if !is_skein {
            return Ok([None; 3]);
        }
        let (wal, tables) = (written::wal_bytes(nodes)?, written::table_bytes(nodes)?);
        Ok([Some(wal), Some(tables), written::total(nodes, SKIPPED).ok()])
    };
    let (before, threads) = (counters(nodes)?, Threads::read(&pids));
    let report = load.run(bench, nodes)?;
    let count = acknowledged(&report)?;
    let threads = Threads::read(&pids).minus(&threads).per(count);
    let after = counters(nodes)?;
    let [wal_bytes, table_bytes, skipped] =
        [0, 1, 2].map(|at| Some((after[at]? - before[at]?) / count));
    let stage = report.measured().next().context("no measured stage")?;
    let messages = float(stage.messages.acknowledged);
    let puback = stage.latency.acknowledged.as_ref().context("no PUBACK")?;
    Ok(Sample {
        messages_per_s: messages / stage.seconds,
        messages_per_cpu_s: messages / stage.broker.as_ref().context("no CPU time")?.cpu_s,
        puback_p99_ns: float(puback.p99_ns),
        delivery_p99_ns: float(stage.primary_latency().context("no delivery")?.p99_ns),
        threads,
        wal_bytes,
        table_bytes,
        skipped,
    })
}

fn paced(options: &AgedOptions) -> Load {
    let rate = options.aged_rate / (PROMPT + SLOW) * PROMPT;
    traffic(PACED, &format!("rate = {rate}"), options)
}

/// Only the slow consumers build a backlog, at the rate of the paced run, so the disk does not fill.
fn saturated(options: &AgedOptions) -> Load {
    traffic(SATURATED, "window = 32", options)
}

/// QoS 1 messages of 256 bytes for persistent consumers. `pace` is a TOML key and value for the publishers of the prompt
/// ones. A slow one takes half of what it is sent, so the drain stage lasts until its timeout.
fn traffic(run: &str, pace: &str, options: &AgedOptions) -> Load {
    let (each, seconds) = (options.aged_rate / (PROMPT + SLOW), options.aged_seconds);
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
    let prompt = pairs("prompt", PROMPT, "", pace);
    let slow = pairs("slow", SLOW, &reading, &slow_pace);
    let text = format!(
        r#"
name = "{run}"
run.version = 4
stage = [
  {{ name = "subscribe", until = "sent", at_most = "1m", do = [{{ verb = "connect", groups = ["prompt", "slow"], window = 8 }}] }},
  {{ name = "connect", until = "sent", at_most = "1m", do = [{{ verb = "connect", groups = ["to-prompt", "to-slow"], window = 8 }}] }},
  {{ name = "warm-up", until = "1s", do = [{{ verb = "publish", groups = ["to-prompt", "to-slow"] }}] }},
  {{ name = "measure", until = "{seconds}s", measured = true }},
  {{ name = "stop", until = "sent", at_most = "1m", do = [{{ verb = "stop", groups = ["to-prompt", "to-slow"] }}] }},
  {{ name = "drain", until = "settled", at_most = "5s" }},
  {{ name = "disconnect", until = "sent", at_most = "10s", do = [{{ verb = "disconnect", groups = ["prompt", "slow", "to-prompt", "to-slow"] }}] }},
]
{prompt}{slow}"#
    );
    Load {
        scenario: Some(text),
        ..Load::new("run", seconds)
    }
}

/// The messages of all stages. Fails if one was refused.
fn acknowledged(report: &Report) -> Result<f64> {
    let refused: u64 = report.stages.iter().map(|it| it.messages.refused).sum();
    ensure!(refused == 0, "the broker refused {refused} messages");
    let stages = report.stages.iter();
    Ok(float(stages.map(|it| it.messages.acknowledged).sum()))
}

fn table(columns: &[Column]) -> Table {
    let mut table = Table::new("Figure").columns(columns.iter().map(|it| it.title));
    let mut row = |label: &str, unit: Unit, figure: &dyn Fn(&Sample) -> Option<f64>| {
        let cell = |it: &Column| unit.format_option(figure(&it.saturated));
        table.row(format!("{label}, closed loop"), columns.iter().map(cell));
    };
    row("Messages per second", Unit::Count, &|it| {
        Some(it.messages_per_s)
    });
    row("Messages per broker CPU-second", Unit::Count, &|it| {
        Some(it.messages_per_cpu_s)
    });
    row("Never written", Unit::Share, &|it| it.skipped);
    row("Table bytes per message", Unit::Count, &|it| it.table_bytes);

    let mut row = |label: &str, unit: Unit, figure: &dyn Fn(&Sample) -> Option<f64>| {
        let cell = |it: &Column| unit.format_option(it.paced.as_ref().and_then(figure));
        table.row(label, columns.iter().map(cell));
    };
    row("Messages per second, paced", Unit::Count, &|it| {
        Some(it.messages_per_s)
    });
    row("PUBACK p99", Unit::Nanoseconds, &|it| {
        Some(it.puback_p99_ns)
    });
    row("Delivery p99, prompt consumers", Unit::Nanoseconds, &|it| {
        Some(it.delivery_p99_ns)
    });
    row("Never written", Unit::Share, &|it| it.skipped);
    row("WAL bytes per message", Unit::Count, &|it| it.wal_bytes);
    row("Table bytes per message", Unit::Count, &|it| it.table_bytes);
    row("CPU time per message", Unit::Microseconds, &|it| {
        Some(it.threads.total())
    });
    let time = |sample: &Sample, pool: &str| {
        let is_skein = sample.threads.pools().contains(SHARDS);
        is_skein.then(|| sample.threads.pool(pool).total)
    };
    let samples = || columns.iter().filter_map(|it| it.paced.as_ref());
    let pools: BTreeSet<_> = samples().flat_map(|it| it.threads.pools()).collect();
    for pool in pools {
        if samples().any(|it| time(it, pool) >= Some(0.01)) {
            let label = format!("CPU time per message, {pool}");
            row(&label, Unit::Microseconds, &|it| time(it, pool));
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_store_has_a_column_and_each_busy_thread_of_skein_a_row() {
        let own = Sample {
            threads: Threads::of(&[
                (1, "shard-0", 9.0),
                (1, "rocksdb:low", 20.0),
                (1, "idle", 0.0),
            ]),
            table_bytes: Some(6800.0),
            ..Sample::default()
        };
        let other = Sample {
            threads: Threads::of(&[(1, "erts_sched_1", 300.0)]),
            ..Sample::default()
        };
        let column = |paced| Column {
            title: "store",
            paced,
            saturated: Sample::default(),
        };
        let text = table(&[Some(own), Some(other), None].map(column)).markdown();
        for row in [
            "| Table bytes per message | 6,800 | - | - |",
            "| Never written | - | - | - |",
            "| CPU time per message | 29.0 µs | 300 µs | - |",
            "rocksdb:low | 20.0 µs | - | - |",
        ] {
            assert!(text.contains(row), "{row} is not in\n{text}");
        }
        assert!(!text.contains("idle") && !text.contains("erts"), "{text}");
    }
}
