//! The tables of a run, shared by the terminal summary and the HTML report.

use crate::document::{Cell, Document, Style, Table};
use crate::latency::Latency;
use crate::limits;
use crate::report::{Checks, Report};
use crate::run::Run;
use crate::stage::Stage;
use crate::units::{Unit, bytes, count, float, nanoseconds, rate};

/// How many rows and columns a table has.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Detail {
    Summary,
    Full,
}

/// Appends the tables of one stage.
pub(crate) fn push_stage(document: &mut Document, stage: &Stage, run: &Run, detail: Detail) {
    document.table(messages(stage, detail));
    document.table(latencies(stage, detail));
    let mut table = Table::default().text_columns(&[1]);
    connection_rows(&mut table, stage);
    resource_rows(&mut table, stage, run, detail);
    document.table(table);
}

fn messages(stage: &Stage, detail: Detail) -> Table {
    let mut table = Table::new("messages|scheduled|sent|acknowledged|refused|delivered");
    let it = &stage.messages;
    if it.is_empty() {
        return table;
    }
    let counts = [
        it.scheduled,
        it.sent,
        it.acknowledged,
        it.refused,
        it.delivered,
    ];
    table.row("total", counts.map(count));
    table.row("per second", counts.map(|total| stage.format_rate(total)));
    let sizes = [
        None,
        Some(it.sent_bytes),
        None,
        None,
        Some(it.delivered_bytes),
    ];
    let bandwidth = |size| Unit::BytesPerSecond.format(rate(size, stage.seconds));
    table.row("bytes", sizes.map(|it| it.map_or(String::new(), bandwidth)));
    if detail == Detail::Full {
        table.row(
            "total bytes",
            sizes.map(|it| it.map_or(String::new(), bytes)),
        );
        table.row("delayed by backpressure", [count(it.held)]);
    }
    table
}

fn latencies(stage: &Stage, detail: Detail) -> Table {
    let mut table = Table::new(match detail {
        Detail::Summary => "latency|p50|p90|p99|p99.9|p99.99|max|mean",
        Detail::Full => "latency|min|p50|p75|p90|p95|p99|p99.9|p99.99|max|mean|deviation|count",
    });
    for (name, it) in stage.latencies() {
        let mut values = match detail {
            Detail::Summary => vec![it.p50_ns, it.p90_ns],
            Detail::Full => vec![it.min_ns, it.p50_ns, it.p75_ns, it.p90_ns, it.p95_ns],
        };
        values.extend([it.p99_ns, it.p999_ns, it.p9999_ns, it.max_ns]);
        let mut cells: Vec<_> = values.into_iter().map(nanoseconds).collect();
        cells.push(Unit::Nanoseconds.format(it.mean_ns));
        if detail == Detail::Full {
            cells.extend([Unit::Nanoseconds.format(it.stddev_ns), count(it.count)]);
        }
        table.row(name, cells);
    }
    table
}

fn connection_rows(table: &mut Table, stage: &Stage) {
    let it = &stage.connections;
    let with_rate = |total, noun| format!("{} {noun} ({})", count(total), stage.format_rate(total));
    if it.attempted + it.connected + it.refused + it.failed + it.lost + it.closed > 0 {
        let (attempted, accepted) = (count(it.attempted), with_rate(it.connected, "accepted"));
        let [refused, failed, lost, closed] =
            [it.refused, it.failed, it.lost, it.closed].map(count);
        let text = format!(
            "{attempted} attempted, {accepted}, {refused} refused, {failed} failed, {lost} lost, \
             {closed} closed"
        );
        table.row("connections", [text]);
    }
    let handshakes = it.tls_full + it.tls_resumed;
    if handshakes > 0 {
        let share = Unit::Share.format(float(it.tls_resumed) / float(handshakes));
        let (total, resumed) = (with_rate(handshakes, "handshakes"), count(it.tls_resumed));
        table.row("TLS", [format!("{total}, {resumed} resumed ({share})")]);
    }
}

fn resource_rows(table: &mut Table, stage: &Stage, run: &Run, detail: Detail) {
    let share = |cpu_s: f64| Unit::Share.format(cpu_s / stage.seconds);
    let cost = |cpu_us: Option<f64>, item: &str| {
        let cost = cpu_us.map(|it| format!(", {} per {item}", Unit::Microseconds.format(it)));
        cost.unwrap_or_default()
    };
    if let Some(broker) = &stage.broker {
        let cpu = format!(
            "CPU {} ({} of a core){}, {} context switches ({} involuntary)",
            Unit::Seconds.format(broker.cpu_s),
            share(broker.cpu_s),
            cost(broker.cpu_us_per_message, "message"),
            count(broker.voluntary_switches + broker.involuntary_switches),
            count(broker.involuntary_switches)
        );
        table.row("broker", [cpu]);
        let memory = format!(
            "memory {} at the start, {} at the end, {} peak",
            bytes(broker.resident_bytes_start),
            bytes(broker.resident_bytes_end),
            bytes(broker.resident_bytes_max)
        );
        table.row("", [memory]);
        if detail == Detail::Full {
            table.row("", [format!("process IDs {:?}", broker.pids)]);
        }
    }
    let (it, threads) = (
        &stage.generator,
        f64::from(run.threads) * f64::from(run.processes),
    );
    let cpu = format!(
        "CPU {} ({} of {threads} thread(s)){}",
        Unit::Seconds.format(it.cpu_s),
        share(it.cpu_s / threads),
        cost(stage.generator_cpu_us_per_message(), "send or delivery")
    );
    table.row("generator", [cpu]);
    if detail == Detail::Full {
        let (running, waiting) = (share(it.busiest_cpu_s), share(it.busiest_waited_s));
        let text = format!("busiest thread: {running} running, {waiting} waiting for a CPU");
        table.row("", [text]);
    }
}

/// One row for each labelled stage.
pub(crate) fn overview<'a>(stages: impl Iterator<Item = (String, &'a Stage)>) -> Table {
    let mut table = Table::new("stage|length|connects|sent|delivered|p50|p99|p99.9|max|broker CPU");
    for (label, stage) in stages {
        let (messages, latency) = (&stage.messages, stage.primary_latency());
        let totals = [
            stage.connections.connected,
            messages.sent,
            messages.delivered,
        ];
        let times = |it: &Latency| [it.p50_ns, it.p99_ns, it.p999_ns, it.max_ns].map(Some);
        let mut cells = vec![Unit::Seconds.format(stage.seconds)];
        cells.extend(totals.map(|total| stage.format_rate(total)));
        cells.extend(latency.map_or([None; 4], times).map(time));
        cells.push(Unit::Share.format_option(stage.broker_utilization()));
        table.row(label, cells);
    }
    table
}

/// The delivery checks. Rare violations get a column only if they occurred.
pub(crate) fn checks(checks: &Checks) -> Table {
    if checks.expected + checks.delivered + checks.stray + checks.disconnected == 0 {
        return Table::default();
    }
    let plain = |name, total| (name, Cell::from(count(total)));
    let mut columns = vec![
        plain("expected", checks.expected),
        plain("delivered", checks.delivered),
    ];
    for (index, (name, total)) in checks.violation_counts().into_iter().enumerate() {
        if total > 0 {
            columns.push((name, Cell::new(count(total), Style::Error)));
        } else if index < Checks::COMMON_VIOLATIONS {
            columns.push(plain(name, total));
        }
        if name == "duplicates" {
            columns.push(plain("(allowed)", checks.duplicates_allowed));
        }
    }
    let mut table = Table::new("whole run").columns(columns.iter().map(|column| column.0));
    table.row("  messages", columns.into_iter().map(|column| column.1));
    table
}

/// The time series, up to [`limits::INTERVALS`] rows.
pub(crate) fn intervals(report: &Report) -> Table {
    let mut table = Table::new(
        "second|stage|connected|connects|scheduled|sent|acknowledged|delivered|\
         p50|p99|p99.9|max|lag p99|broker CPU|broker memory",
    );
    let stages = report.stages.iter();
    let rows = stages.flat_map(|stage| stage.intervals.iter().map(move |it| (stage, it)));
    for (stage, it) in rows.take(limits::INTERVALS) {
        let mut cells = vec![stage.name.clone(), count(it.connected), count(it.connects)];
        cells.extend([it.scheduled, it.sent, it.acknowledged, it.delivered].map(count));
        cells.extend([it.p50_ns, it.p99_ns, it.p999_ns, it.max_ns, it.lag_p99_ns].map(time));
        cells.push(Unit::Share.format_option(it.broker_cpu_s.map(|cpu_s| cpu_s / it.seconds)));
        cells.push(Unit::Bytes.format_option(it.broker_resident_bytes.map(float)));
        table.row(format!("{:.1}", it.at_s), cells);
    }
    table
}

fn time(value_ns: Option<u64>) -> String {
    Unit::Nanoseconds.format_option(value_ns.map(float))
}
