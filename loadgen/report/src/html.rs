//! The HTML report: verdict, warnings, key figures, charts and tables.

use crate::chart::{Chart, Stroke, percentiles, time_series};
use crate::document::{Block, Document};
use crate::limits;
use crate::report::{Report, Verdict};
use crate::run::Group;
use crate::stage::Stage;
use crate::tables::{self, Detail};
use crate::units::{Unit, bytes, nanoseconds};

/// Renders a self-contained page. An invalid histogram gets no curve, but appears in the tables.
#[must_use]
pub fn html(report: &Report) -> String {
    let (run, stages) = (&report.run, report.result_stages());
    let mut document = Document::new(&run.name);
    document.verdict = (!report.is_too_slow()).then_some(report.verdict);
    document.paragraph(report.meaning());
    document.code(run.shell_command());
    document.paragraph(&run.transport);
    document.paragraph(run.describe_parts());
    document.list(run.groups.iter().map(Group::describe));
    let (violations, warnings) = (report.checks.violations.clone(), report.warnings.clone());
    document.push(Block::Problems(Verdict::Violated, "Violations", violations));
    let missed = report.missed_bounds.clone();
    document.push(Block::Problems(Verdict::Violated, "Missed bounds", missed));
    document.push(Block::Problems(Verdict::Spoiled, "Warnings", warnings));

    let mut charts = Vec::new();
    for (index, stage) in stages.iter().take(limits::STAGES).enumerate() {
        if stages.len() > 1 {
            document.heading(&stage.name);
        }
        document.push(Block::Tiles(key_figures(stage)));
        charts.extend(latency_chart(stage, index));
    }
    charts.extend(time_series::charts(report));
    document.push(Block::Charts(charts));
    for stage in stages {
        let length = Unit::Seconds.format(stage.seconds);
        document.heading(format!("{}, {length}", stage.name));
        tables::push_stage(&mut document, stage, run, Detail::Full);
    }

    document.heading("Run");
    document.list(run.details());
    document.table(tables::checks(&report.checks));
    let all_stages = report.stages.iter().map(|it| (it.name.clone(), it));
    document.table(tables::overview(all_stages));
    let count: usize = report.stages.iter().map(|it| it.intervals.len()).sum();
    let shown = count.min(limits::INTERVALS);
    let summary = if shown < count {
        format!("The first {shown} of {count} intervals; the JSON report has all")
    } else {
        format!("All {count} intervals")
    };
    document.push(Block::Details(summary, tables::intervals(report)));
    document.html()
}

fn key_figures(stage: &Stage) -> Vec<(&'static str, String)> {
    let (mut tiles, messages) = (Vec::new(), &stage.messages);
    for (label, total) in [("delivered", messages.delivered), ("sent", messages.sent)] {
        tiles.extend((total > 0).then(|| (label, stage.format_rate(total))));
    }
    if tiles.is_empty() {
        let rate = stage.format_rate(stage.connections.connected);
        tiles.push(("connections accepted", rate));
    }
    if let Some(latency) = stage.primary_latency() {
        tiles.push(("latency p50", nanoseconds(latency.p50_ns)));
        tiles.push(("latency p99", nanoseconds(latency.p99_ns)));
        tiles.push(("latency p99.9", nanoseconds(latency.p999_ns)));
        tiles.push(("latency max", nanoseconds(latency.max_ns)));
    }
    if let Some(broker) = &stage.broker {
        let (cost, utilization) = (broker.cpu_us_per_message, stage.broker_utilization());
        tiles.extend(cost.map(|cost| ("broker CPU/msg", Unit::Microseconds.format(cost))));
        tiles.push(("broker CPU", Unit::Share.format_option(utilization)));
        tiles.push(("broker memory", bytes(broker.resident_bytes_max)));
    }
    tiles
}

fn latency_chart(stage: &Stage, number: usize) -> Option<Chart> {
    let latencies = stage.latencies().enumerate();
    let lines = latencies.filter_map(|(index, (name, latency))| match name {
        "generator loop" => None,
        "generator lag" => percentiles::line(name, 5, Stroke::Dashed, latency),
        "from sent" => percentiles::line(name, index, Stroke::Dashed, latency),
        _ => percentiles::line(name, index, Stroke::Solid, latency),
    });
    let title = format!("Latency by percentile, {}", stage.name);
    percentiles::chart(format!("percentiles-{number}"), &title, lines.collect())
}
