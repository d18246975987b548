//! The terminal summary of a finished run.

use crate::document::{Block, Document};
use crate::limits;
use crate::report::{Report, Verdict};
use crate::run::Group;
use crate::tables::{self, Detail};
use crate::units::Unit;

/// The report in about forty lines of plain text: problems first, then the measured stages.
#[must_use]
pub fn summary(report: &Report) -> String {
    let (mut document, run) = (Document::default(), &report.run);
    let (mut verdict, meaning) = (report.verdict.to_string(), report.meaning());
    if report.is_too_slow() {
        "TOO SLOW".clone_into(&mut verdict);
    } else if report.verdict != Verdict::Ok {
        verdict.make_ascii_uppercase();
    }
    document.heading(format!("{}: {verdict}, {meaning}", truncate(&run.name)));
    let violations = abridge(&report.checks.violations, limits::PROBLEMS);
    document.push(Block::Problems(Verdict::Violated, "VIOLATION", violations));
    let missed = abridge(&report.missed_bounds, limits::PROBLEMS);
    document.push(Block::Problems(Verdict::Violated, "BOUND", missed));
    let warnings = abridge(&report.warnings, limits::PROBLEMS);
    document.push(Block::Problems(Verdict::Spoiled, "WARNING", warnings));
    if !run.transport.is_empty() {
        document.paragraph(format!("over {}", truncate(&run.transport)));
    }
    document.paragraph(run.describe_parts());
    let groups: Vec<_> = run.groups.iter().map(Group::describe).collect();
    document.list(abridge(&groups, limits::GROUPS));

    let stages = report.result_stages();
    if stages.is_empty() {
        document.paragraph("no stage was finished");
    } else if stages.len() <= limits::DETAILED_STAGES {
        for stage in stages {
            let length = Unit::Seconds.format(stage.seconds);
            document.heading(format!("{}, {length}", truncate(&stage.name)));
            tables::push_stage(&mut document, stage, run, Detail::Summary);
        }
    } else {
        let rows = stages.iter().map(|stage| (truncate(&stage.name), *stage));
        document.table(tables::overview(rows.take(limits::STAGES)));
        document.list(omitted(stages.len(), limits::STAGES));
    }
    let mut totals = Document::default();
    totals.table(tables::checks(&report.checks));
    document.text() + &totals.text()
}

/// The first `limit` lines, each truncated, and a note if there are more.
fn abridge(lines: &[String], limit: usize) -> Vec<String> {
    let first = lines.iter().take(limit).map(|line| truncate(line));
    first.chain(omitted(lines.len(), limit)).collect()
}

fn omitted(count: usize, limit: usize) -> Option<String> {
    (count > limit).then(|| format!("and {} more, see the report", count - limit))
}

fn truncate(text: &str) -> String {
    match text.char_indices().nth(limits::LINE_CHARACTERS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
