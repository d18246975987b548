//! The figures (measured values) by which runs are compared.

use crate::document::{Cell, Style, Table};
use crate::latency::Latency;
use crate::stage::Stage;
use crate::units::{Unit, float, rate};

/// A row for each figure that some run has, with its ratios to the first run.
pub(super) fn table(title: &str, names: &[String], stages: &[Option<&Stage>]) -> Table {
    let mut table = Table::default().columns([title]);
    for (run, name) in names.iter().enumerate() {
        table = table.columns([name]).columns((run > 0).then_some("ratio"));
    }
    let runs: Vec<_> = stages.iter().map(|stage| stage.map(figures)).collect();
    for (index, (label, unit, _)) in figures(&Stage::default()).into_iter().enumerate() {
        let values: Vec<_> = runs.iter().map(|run| run.as_ref()?[index].2).collect();
        let Some(largest) = values.iter().flatten().copied().reduce(f64::max) else {
            continue;
        };
        let mut cells = Vec::new();
        for (run, &value) in values.iter().enumerate() {
            let length = value.map(|it| it / largest).filter(|it| it.is_finite());
            let bar = Style::Bar(run, length.unwrap_or(0.0));
            cells.push(Cell::new(unit.format_option(value), bar));
            if run > 0 {
                let ratio = value.zip(values[0]).map(|(value, base)| value / base);
                cells.push(Unit::Ratio.format_option(ratio).into());
            }
        }
        table.row(label, cells);
    }
    table
}

/// Label, unit and value of every figure, in the same order for every stage.
fn figures(stage: &Stage) -> Vec<(String, Unit, Option<f64>)> {
    let mut figures = Vec::new();
    let mut push = |label: &str, unit, value| figures.push((label.to_owned(), unit, value));
    let (connections, messages) = (&stage.connections, &stage.messages);
    let accepted = (connections.attempted > 0).then(|| rate(connections.connected, stage.seconds));
    push("connections accepted", Unit::PerSecond, accepted);
    let per_second = |total| (!messages.is_empty()).then(|| rate(total, stage.seconds));
    push("scheduled", Unit::PerSecond, per_second(messages.scheduled));
    push("sent", Unit::PerSecond, per_second(messages.sent));
    push("delivered", Unit::PerSecond, per_second(messages.delivered));
    for (label, selection) in [
        ("to CONNACK", "p50 p99"),
        ("handshake", "p50 p99"),
        ("from intended", "p50 p90 p99 p99.9 p99.99 max"),
        ("from sent", "p50 p99 p99.9"),
        ("to acknowledged", "p50 p99"),
        ("generator lag", "p50 p99"),
    ] {
        let latency = stage.latencies().find(|it| it.0 == label);
        for name in selection.split(' ') {
            let value = latency.map(|(_, latency)| float(percentile(latency, name)));
            push(&format!("{label} {name}"), Unit::Nanoseconds, value);
        }
    }
    let broker = stage.broker.as_ref();
    let cost = broker.and_then(|it| it.cpu_us_per_message);
    push("broker CPU per message", Unit::Microseconds, cost);
    push("broker CPU usage", Unit::Share, stage.broker_utilization());
    let switches = broker.map(|it| it.voluntary_switches + it.involuntary_switches);
    let switches = switches.map(|total| rate(total, stage.seconds));
    push("broker context switches", Unit::PerSecond, switches);
    let memory = broker.map(|it| float(it.resident_bytes_max));
    push("broker peak memory", Unit::Bytes, memory);
    let cost = stage.generator_cpu_us_per_message();
    push("generator CPU per message", Unit::Microseconds, cost);
    figures
}

fn percentile(latency: &Latency, name: &str) -> u64 {
    match name {
        "p50" => latency.p50_ns,
        "p90" => latency.p90_ns,
        "p99" => latency.p99_ns,
        "p99.9" => latency.p999_ns,
        "p99.99" => latency.p9999_ns,
        _ => latency.max_ns,
    }
}
