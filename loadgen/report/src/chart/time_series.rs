//! Time series charts: latency, throughput, connections and broker resource usage.

use super::Stroke::{self, Dashed, Solid, Wide};
use super::{Axis, Band, Chart, Line, points};
use crate::interval::Interval;
use crate::report::Report;
use crate::stage::Stage;
use crate::units::{Unit, float, rate};

/// Name, colour, stroke and the value in an interval.
type Series = (&'static str, usize, Stroke, fn(&Interval) -> Option<f64>);

const LATENCY: &[Series] = &[
    ("generator lag p99", 5, Dashed, |it| {
        it.lag_p99_ns.map(float)
    }),
    ("max", 3, Dashed, |it| it.max_ns.map(float)),
    ("p99.9", 1, Solid, |it| it.p999_ns.map(float)),
    ("p99", 2, Solid, |it| it.p99_ns.map(float)),
    ("p50", 0, Solid, |it| it.p50_ns.map(float)),
];
const THROUGHPUT: &[Series] = &[
    ("scheduled", 5, Dashed, |it| Some(float(it.scheduled))),
    ("sent", 0, Wide, |it| Some(float(it.sent))),
    ("delivered", 1, Solid, |it| Some(float(it.delivered))),
];
const CONNECTIONS: &[Series] = &[("connected", 0, Solid, |it| Some(float(it.connected)))];
const CONNECTS: &[Series] = &[("accepted", 0, Solid, |it| Some(float(it.connects)))];
const CPU: &[Series] = &[("broker", 0, Solid, |it| it.broker_cpu_s)];
const MEMORY: &[Series] = &[("broker", 3, Solid, |it| it.broker_resident_bytes.map(float))];

/// The charts for which the report has values.
pub(crate) fn charts(report: &Report) -> Vec<Chart> {
    let has_connects = report.measured().any(|it| it.connections.connected > 0);
    let connects = if has_connects { CONNECTS } else { &[] };
    let definitions = [
        ("latency", "Latency", Unit::Nanoseconds, LATENCY),
        ("throughput", "Throughput", Unit::PerSecond, THROUGHPUT),
        ("connections", "Connections", Unit::Count, CONNECTIONS),
        ("connects", "New connections", Unit::PerSecond, connects),
        ("cpu", "Broker CPU", Unit::Share, CPU),
        ("memory", "Broker memory", Unit::Bytes, MEMORY),
    ];
    let intervals: Vec<_> = report.stages.iter().flat_map(|it| &it.intervals).collect();
    let column = |it: &&Interval| (it.at_s, it.at_s + it.seconds);
    let band = |stage: &Stage| Band {
        name: stage.name.clone(),
        from: stage.start_s,
        to: stage.start_s + stage.seconds,
        is_shaded: !stage.measured && report.measured().next().is_some(),
    };
    let mut charts = Vec::new();
    for (id, label, unit, series) in definitions {
        let lines = series.iter().map(|series| line(series, unit, &intervals));
        let lines: Vec<_> = lines.filter(|line| peak(line) > 0.0).collect();
        // Rates start near zero, so only the peaks of their lines decide the scale.
        let y = if unit == Unit::Nanoseconds {
            Axis::fitting(label, unit, points(&lines).map(|point| point.1))
        } else {
            Axis::fitting(label, unit, lines.iter().map(peak))
        };
        charts.push(Chart {
            id: id.to_owned(),
            title: format!("{label} over time"),
            x: Axis::linear("time since the start of the run", Unit::Seconds),
            y,
            lines,
            columns: intervals.iter().map(column).collect(),
            bands: report.stages.iter().map(band).collect(),
        });
    }
    charts.retain(|chart| !chart.lines.is_empty());
    charts
}

/// Plots gauges at the end of each interval, and rates and latencies as a step across it.
fn line(&(name, colour, stroke, value): &Series, unit: Unit, intervals: &[&Interval]) -> Line {
    let mut points = Vec::new();
    for interval in intervals {
        let mut value = value(interval).unwrap_or(f64::NAN);
        if matches!(unit, Unit::PerSecond | Unit::Share) {
            value *= rate(1, interval.seconds);
        }
        if !matches!(unit, Unit::Count | Unit::Bytes) {
            points.push((interval.at_s, value));
        }
        points.push((interval.at_s + interval.seconds, value));
    }
    Line {
        name: name.to_owned(),
        colour,
        stroke,
        points,
    }
}

fn peak(line: &Line) -> f64 {
    line.points.iter().map(|point| point.1).fold(0.0, f64::max)
}
