//! The reports of a comparison.

use std::fmt::Write as _;

use loadgen_report::document::{self, Document, Style, Table};

use super::cells::{Cell, cell, format_ratio};
use super::comparison::{Comparison, Outcome, ScenarioDescription, TargetDescription};
use super::figure::Figure;
use super::verdicts::verdicts;
use crate::statistics::geometric_mean;

const INTERRUPTED: &str = "Interrupted: some rounds are missing.";

/// The summary and the goals.
pub(crate) fn terminal(comparison: &Comparison) -> Document {
    let mut document = Document::default();
    push_summary(&mut document, comparison);
    document.table(goals(comparison));
    document
}

/// The method and the summary.
pub(crate) fn short(comparison: &Comparison) -> Document {
    let mut document = Document::new("Broker comparison");
    document.heading("Method");
    document.code(comparison.command.join(" "));
    document.paragraph(format!(
        "Medians of {} interleaved round(s) of {} s, each with a fresh broker; ± is half the \
         range. Parentheses give the median of each round's ratio to the baseline ({}). A * marks \
         a figure with a spoiled run, for example because the load generator was saturated. Broker \
         and generator share the machine, so figures per CPU-second are the comparable ones.",
        comparison.rounds,
        comparison.seconds,
        comparison.baseline.as_deref().unwrap_or("none")
    ));
    let (machine, generator) = (comparison.machine.summary(), &comparison.generator_version);
    let revision = comparison.revision.as_deref().unwrap_or("unknown");
    document.paragraph(format!("{machine} Revision {revision}, {generator}."));
    document.list(comparison.targets.iter().flat_map(|target| {
        let notes = target
            .notes
            .iter()
            .chain(&target.untried)
            .chain(&target.absent);
        notes.map(|note| format!("{}: {note}", target.title))
    }));
    document.heading("Results");
    push_summary(&mut document, comparison);
    document
}

/// The short report, followed by all figures, warnings and configurations.
pub(crate) fn full(comparison: &Comparison) -> Document {
    let mut document = short(comparison);
    document.table(goals(comparison));
    for scenario in &comparison.scenarios {
        document.heading(&scenario.title);
        document.code(scenario.command.join(" "));
        for figure in &scenario.figures {
            document.table(details(comparison, scenario, *figure));
        }
        for TargetDescription { name, title, .. } in &comparison.targets {
            if let Outcome::Measured { warnings, .. } = comparison.outcome(&scenario.name, name) {
                let line = |(text, rounds)| format!("{title}*, in {rounds} round(s): {text}");
                document.list(warnings.iter().map(line));
            }
        }
    }
    document.heading("Machine");
    let properties = comparison.machine.lines().into_iter();
    document.list(properties.map(|(name, value)| format!("{name}: {value}")));
    for target in comparison.targets.iter().filter(|it| it.absent.is_none()) {
        document.heading(&target.title);
        document.list(&target.home);
        let variables = target.environment.iter();
        document.list(variables.map(|(name, value)| format!("{name}={value}")));
        document.code(target.command.join(" "));
        for (name, contents) in &target.files {
            document.paragraph(format!("{name}:"));
            document.code(contents.trim());
        }
    }
    document
}

/// Appends each scenario's primary figure and those with goals, and explains missing results.
fn push_summary(document: &mut Document, comparison: &Comparison) {
    if comparison.interrupted {
        document.paragraph(INTERRUPTED);
    }
    let targets = || comparison.targets.iter();
    let titles =
        targets().map(|it| format!("{} {}", it.title, it.version.as_deref().unwrap_or("")));
    let mut table = Table::new("Load|Figure").columns(titles).text_columns(&[1]);
    let mut notes = Vec::new();
    for scenario in &comparison.scenarios {
        for (index, &figure) in scenario.figures.iter().enumerate() {
            if index == 0 || scenario.goals.iter().any(|goal| goal.figure == figure) {
                let cells = targets().map(|it| cell(comparison, scenario, figure, &it.name));
                let mut row = vec![figure.title().to_owned()];
                row.extend(cells.map(|cell| summarize(&cell, figure)));
                table.row(&scenario.title, row);
            }
        }
        notes.extend(targets().filter_map(|target| note(comparison, scenario, target)));
    }
    if let Some(baseline) = &comparison.baseline {
        let mut row = vec![format!(
            "first figures against {baseline}; higher is better"
        )];
        row.extend(targets().map(|target| mean_ratio(comparison, &target.name)));
        table.row("Geometric mean", row);
    }
    document.table(table);
    document.list(notes);
}

/// The median, spread and ratio to the baseline, or the category of the reason for their absence.
fn summarize(cell: &Cell, figure: Figure) -> String {
    let number = match cell {
        Cell::Number(number) => number,
        Cell::Reason(reason) => return reason.split([':', ';']).take(1).collect(),
    };
    let mut text = number.text(figure) + if number.has_warnings { "*" } else { "" };
    if number.min < number.max {
        let percent = (number.max - number.min) / number.median * 50.0;
        _ = write!(text, " ±{percent:.0}%");
    }
    if number.to_baseline.is_some() {
        _ = write!(text, " ({})", format_ratio(number.to_baseline));
    }
    text
}

/// The geometric mean of the primary figures' ratios to the baseline. Ratios of costs are inverted.
fn mean_ratio(comparison: &Comparison, target: &str) -> String {
    let advantage = |scenario: &ScenarioDescription| {
        let figure = scenario.figures[0];
        let ratio = cell(comparison, scenario, figure, target)
            .number()?
            .to_baseline?;
        Some(ratio.powi(if figure.more_is_better() { 1 } else { -1 }))
    };
    let ratios: Vec<_> = comparison.scenarios.iter().filter_map(advantage).collect();
    match geometric_mean(&ratios) {
        None => "-".to_owned(),
        mean => format!("{} over {} load(s)", format_ratio(mean), ratios.len()),
    }
}

/// Why an installed target has no result, or fewer rounds than planned.
fn note(
    comparison: &Comparison,
    scenario: &ScenarioDescription,
    target: &TargetDescription,
) -> Option<String> {
    let outcome = comparison.outcome(&scenario.name, &target.name);
    let (rounds, planned) = (outcome.values(scenario.figures[0]).len(), comparison.rounds);
    let text = match outcome {
        Outcome::Measured { .. } if rounds < planned as usize => {
            format!("{rounds} of {planned} rounds")
        }
        Outcome::Absent { .. } | Outcome::Measured { .. } => return None,
        Outcome::Failed { reason } => format!("failed: {reason}"),
        Outcome::Unmeasured { reason } | Outcome::Unsupported { reason } => reason.clone(),
    };
    Some(format!("{}: {text} ({})", target.title, scenario.name))
}

fn goals(comparison: &Comparison) -> Table {
    let mut table = Table::new("Load|Figure|Goal|Result|Status").text_columns(&[1, 2, 3]);
    for it in verdicts(comparison) {
        table.row(&it.scenario, [it.figure, &it.goal, &it.found, it.word()]);
    }
    table
}

/// One figure of every measured target, with bars for the medians.
fn details(comparison: &Comparison, scenario: &ScenarioDescription, figure: Figure) -> Table {
    let mut table =
        Table::new(figure.title()).columns(["Median", "Range", "To relay", "To baseline"]);
    let number = |it: &TargetDescription| cell(comparison, scenario, figure, &it.name).number();
    let numbers = comparison.targets.iter().filter_map(number);
    let largest = numbers.map(|it| it.median).fold(0.0, f64::max);
    for (index, target) in comparison.targets.iter().enumerate() {
        let Some(it) = number(target) else { continue };
        let cells = [
            document::Cell::new(it.text(figure), Style::Bar(index, it.median / largest)),
            it.spread(figure).unwrap_or_default().into(),
            format_ratio(it.to_relay).into(),
            format_ratio(it.to_baseline).into(),
        ];
        table.row(&target.title, cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::super::samples::comparison;
    use super::*;

    #[track_caller]
    fn assert_contains(text: &str, parts: &[&str]) {
        for part in parts {
            assert!(text.contains(part), "{part} is missing in:\n{text}");
        }
    }

    #[test]
    fn the_summary_has_a_figure_or_a_reason_for_every_target() {
        let parts = [
            "| 4,000,000* ±50% (40.0x) | 2,000,000* ±50% (20.0x) | 100,000* ±50% | not installed |",
            "| not supported | 5* | failed | not installed |",
            "| 40.0x over 1 load(s) | 20.0x over 1 load(s) | - | - |",
            "| at least 15 times mosquitto | 20.0x | reached |",
            "\n\n- RELAY: no QoS 2 (slow)\n- MOSQUITTO: failed: it ended (slow)\n\n",
        ];
        assert_contains(&terminal(&comparison()).markdown(), &parts);
    }

    #[test]
    fn the_geometric_mean_inverts_costs() {
        let mut comparison = comparison();
        comparison.scenarios[1].figures = vec![Figure::LatencyP50];
        // Skein has 20 times the throughput in one load, and 5 times the latency in the other.
        comparison.results[6].outcome = Outcome::Measured {
            values: [(Figure::LatencyP50, vec![Some(19_000.0)])].into(),
            warnings: [].into(),
        };
        assert_eq!(mean_ratio(&comparison, "skein"), "2.00x over 2 load(s)");
    }

    #[test]
    fn the_full_report_has_bars_warnings_and_escaped_configurations() {
        let parts = [
            "4,000,000<i class=\"bar c0\" style=\"width:100px\">",
            "width:50px\"></i></td><td>1,000,000 to 3,000,000</td><td>0.50x</td><td>20.0x</td>",
            "SKEIN*, in 2 round(s): the generator was the limit",
            "loadgen p2p -q 0",
            "EMQX: not installed; get it",
            "it is &lt;fast&gt; &amp; free",
            "listen &lt;here&gt;",
            "abc-dirty",
        ];
        assert_contains(&full(&comparison()).html(), &parts);
    }

    #[test]
    fn an_interrupted_comparison_lists_the_missing_rounds() {
        let mut comparison = comparison();
        assert!(!short(&comparison).markdown().contains(INTERRUPTED));
        (comparison.interrupted, comparison.rounds) = (true, 4);
        let reason = "interrupted".to_owned();
        comparison.results[5].outcome = Outcome::Unmeasured { reason };
        let parts = [
            INTERRUPTED,
            "- RELAY: 3 of 4 rounds",
            "- SKEIN: interrupted",
            "| not supported | not measured | failed | not installed |",
        ];
        assert_contains(&short(&comparison).markdown(), &parts);
    }
}
