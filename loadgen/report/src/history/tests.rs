//! Tests of what a history records and shows.

use super::*;
use crate::units::Unit;
use crate::{Latency, RateUnit, histogram};

/// One round for each broker and latency in nanoseconds.
fn benchmark(rounds: &[(&str, u64)]) -> Benchmark {
    let reports = rounds.iter().map(|&(name, latency_ns)| {
        let mut values = histogram::empty();
        values.record_n(latency_ns, 100).unwrap();
        let mut stage = Stage {
            measured: true,
            ..Stage::default()
        };
        stage.latency.intended = Latency::from_histogram(&values);
        let run = Run {
            name: name.to_owned(),
            scenario: "p2p".to_owned(),
            ..Run::default()
        };
        Report {
            stages: vec![stage],
            ..Report::new(run)
        }
    });
    Benchmark {
        reports: reports.collect(),
        searches: Vec::new(),
    }
}

#[test]
fn the_page_shows_the_ratios_of_a_stored_history_and_of_the_latest_commit() {
    let mut history = History::from_json(include_str!("sample.json")).unwrap();
    let latest = benchmark(&[("A", 900), ("B", 100), ("A", 200), ("A", 300)]);
    history.record("<new>", &latest);
    let html = History::from_json(&history.to_json())
        .unwrap()
        .page(&latest, &[])
        .html();
    for text in [
        Unit::Ratio.format(3.0),
        Unit::Ratio.format(1.25),
        "&lt;new&gt;".to_owned(),
    ] {
        assert!(html.contains(&format!("<td>{text}</td>")), "{text}");
    }
    assert!(html.contains("id=\"percentiles-0\"") && html.contains("id=\"ratios-1\""));
    assert!(History::from_json(&history.to_json().replace("history/1", "history/2")).is_err());
}

#[test]
fn violated_rounds_and_lower_bounds_of_the_capacity_are_not_recorded() {
    let mut latest = benchmark(&[("A", 500), ("A", 1)]);
    latest.reports[1].verdict = Verdict::Violated;
    for (limit, expected) in [(Limit::Broker, Some(7.0)), (Limit::Generator, None)] {
        let search = Search::new(
            latest.reports[0].run.clone(),
            RateUnit::Messages,
            Vec::new(),
        );
        latest.searches = vec![Search {
            limit,
            capacity_per_s: Some(7.0),
            ..search
        }];
        let metrics = latest.metrics("p2p", "A");
        assert_eq!(
            (metrics.p50_ns, metrics.capacity_per_s),
            (Some(500.0), expected)
        );
    }
}

#[test]
fn a_history_keeps_each_of_the_latest_commits_once() {
    let (mut history, latest) = (History::default(), benchmark(&[("A", 1)]));
    for commit in (0..=limits::COMMITS).chain([2]) {
        history.record(&commit.to_string(), &latest);
    }
    let ids: Vec<_> = history.commits.iter().map(|it| it.id.as_str()).collect();
    assert_eq!(
        (ids.len(), &ids[..2], ids.last()),
        (limits::COMMITS, &["1", "3"][..], Some(&"2"))
    );
}
