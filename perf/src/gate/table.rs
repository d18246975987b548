//! The gate's output: one row per figure and a conclusion.

use std::fmt::Write as _;

use loadgen_report::document::Table;

use super::baseline::Baseline;
use super::figure::Kind;
use super::judge::{Judgement, Row};

/// The table, with one line per figure.
pub(crate) fn render(rows: &[Row]) -> String {
    let mut table =
        Table::new("|figure|now|baseline|change|at most|limit|unit").text_columns(&[1, 7]);
    for row in rows {
        table.row(status_label(row.judgement), cells(row));
    }
    table.text()
}

fn cells(row: &Row) -> [String; 7] {
    let allowed = row.baseline.as_ref();
    let change = row
        .change()
        .map(|change| format!("{:+.1} %", change * 100.0));
    let limit = allowed.and_then(|allowed| allowed.limit);
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    [
        row.name.clone(),
        or_none(row.value.map(number)),
        or_none(allowed.map(|allowed| number(allowed.value))),
        or_none(change),
        or_none(allowed.map(|allowed| number(allowed.upper_bound()))),
        or_none(limit.map(number)),
        row.problem.clone().unwrap_or_else(|| row.unit.clone()),
    ]
}

/// Summarizes the verdicts, any compiler mismatch and the next step.
pub(crate) fn conclusion(rows: &[Row], baseline: &Baseline, compiler: &str) -> String {
    let mut text = String::new();
    let names = |wanted: &[Judgement]| {
        let rows = rows.iter().filter(|row| wanted.contains(&row.judgement));
        rows.map(|row| row.name.as_str()).collect::<Vec<_>>()
    };
    // Instruction counts stay those of the release.
    let is_gain = |row: &&Row| row.judgement == Judgement::Better && row.kind != Kind::Instructions;
    let gains = rows.iter().filter(is_gain).map(|row| row.name.as_str());
    let worse = names(&[Judgement::Worse, Judgement::OverLimit]);
    for (names, message) in [
        (worse, "cost more than allowed"),
        (names(&[Judgement::New]), "have no baseline"),
        (names(&[Judgement::Failed]), "could not be measured"),
        (
            gains.collect(),
            "are better than the baseline; update it to keep the gain",
        ),
    ] {
        if !names.is_empty() {
            _ = writeln!(
                text,
                "{} of {} {message}: {}",
                names.len(),
                rows.len(),
                names.join(", ")
            );
        }
    }
    let release = baseline
        .release
        .as_deref()
        .unwrap_or("the previous release");
    let counts = || rows.iter().filter(|row| row.kind == Kind::Instructions);
    if let Some(taken_with) = &baseline.compiler
        && taken_with != compiler
        && counts().next().is_some()
    {
        _ = writeln!(
            text,
            "the instructions of {release} were counted with {taken_with}, but this is {compiler}\n\
             build the mixes of {release} with this compiler, run `perf gate --update --release {release} --mixes FILE`, \
             and commit the baseline alone; perf/README.md has the commands"
        );
    }
    if rows.iter().all(Row::passes) {
        _ = writeln!(text, "the gate passed: {} figures", rows.len());
    } else if counts().all(Row::passes) {
        text.push_str("the gate failed; to accept the change: perf gate --update\n");
    } else {
        _ = writeln!(
            text,
            "the gate failed; instructions are compared with {release}, and --update does not change that"
        );
    }
    text
}

const fn status_label(judgement: Judgement) -> &'static str {
    match judgement {
        Judgement::Better => "BETTER",
        Judgement::Failed => "FAILED",
        Judgement::New => "NEW",
        Judgement::OverLimit => "LIMIT",
        Judgement::Within => "ok",
        Judgement::Worse => "WORSE",
    }
}

/// As many decimals as a number of this size needs.
fn number(value: f64) -> String {
    if value >= 100.0 || value == 0.0 {
        format!("{value:.0}")
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.3}")
    }
}

#[cfg(test)]
mod tests {
    use super::super::baseline::Bounds;
    use super::super::figure::Figure;
    use super::super::judge::judge;
    use super::*;

    fn rows(values: &[f64]) -> Vec<Row> {
        let mut baseline = Baseline::default();
        let figures = values.iter().enumerate().map(|(number, value)| {
            let figure = Figure::new(&format!("f{number}"), Kind::Instructions, "message");
            (figure, *value)
        });
        let figures: Vec<_> = figures.collect();
        for (figure, _) in &figures {
            let allowed = Bounds {
                value: 1000.0,
                unit: figure.unit.clone(),
                tolerance: 0.05,
                slack: 0.0,
                limit: Some(2000.0),
            };
            baseline.figures.insert(figure.name.clone(), allowed);
        }
        let figures = figures.into_iter();
        figures
            .map(|(figure, value)| judge(figure, Ok(value), &baseline))
            .collect()
    }

    #[test]
    fn rows_show_value_baseline_and_bounds() {
        let text = render(&rows(&[1100.0, 2001.5]));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[1].split_whitespace().collect::<Vec<_>>().join(" "),
            "WORSE f0-instructions 1100 1000 +10.0 % 1050 2000 instructions per message"
        );
        assert!(lines[2].starts_with("LIMIT"));
        // Columns are aligned.
        let ends = |line: &str| line.find("instructions per message");
        assert_eq!(ends(lines[1]), ends(lines[2]));
    }

    #[test]
    fn the_conclusion_names_what_is_wrong_and_what_to_do() {
        let baseline = Baseline::default();
        let mut failing = rows(&[1000.0, 1100.0, 900.0]);
        let text = conclusion(&failing, &baseline, "rustc 1");
        assert!(
            text.contains("1 of 3 cost more than allowed: f1-instructions\n"),
            "{text}"
        );
        assert!(!text.contains("better than the baseline"), "{text}");
        assert!(text.contains("failed; instructions are compared"), "{text}");
        for row in &mut failing {
            row.kind = Kind::Bytes;
        }
        let text = conclusion(&failing, &baseline, "rustc 1");
        assert!(text.contains("better than the baseline"), "{text}");
        assert!(text.contains("failed; to accept the change"), "{text}");
        let text = conclusion(&rows(&[1000.0, 900.0]), &baseline, "rustc 1");
        assert!(text.ends_with("the gate passed: 2 figures\n"), "{text}");
    }

    #[test]
    fn a_figure_that_was_not_measured_says_why() {
        let figure = Figure::new("f", Kind::Bytes, "connection");
        let row = judge(
            figure,
            Err(anyhow::anyhow!("no io_uring")),
            &Baseline::default(),
        );
        let text = render(&[row]);
        let words: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(words.join(" "), "FAILED f-bytes - - - - - no io_uring");
    }

    #[test]
    fn another_compiler_is_named() {
        let mut baseline = Baseline::default();
        baseline.compiler = Some("rustc 1".to_owned());
        baseline.release = Some("1.0".to_owned());
        let text = conclusion(&rows(&[1000.0]), &baseline, "rustc 2");
        assert!(text.contains("of 1.0 were counted with rustc 1, but this is rustc 2\n"));
        assert!(text.contains("--update --release 1.0 --mixes FILE"));
        assert!(!conclusion(&rows(&[1000.0]), &baseline, "rustc 1").contains("counted with"));
    }

    #[test]
    fn small_numbers_keep_their_decimals() {
        let texts = [0.0, 0.123_4, 12.34, 871.4].map(number);
        assert_eq!(texts, ["0", "0.123", "12.3", "871"]);
    }
}
