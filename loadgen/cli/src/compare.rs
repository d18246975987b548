//! The command `report`.

use std::fs;
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use loadgen_report::{Benchmark, Report, Search, SearchPage};

use crate::command_line::ReportArguments;

/// Reads the reports of runs and of searches.
pub(crate) fn read(files: &[PathBuf]) -> anyhow::Result<Benchmark> {
    let (mut reports, mut searches) = (Vec::new(), Vec::new());
    for path in files {
        let context = || format!("read {}", path.display());
        let text = fs::read_to_string(path).with_context(context)?;
        match Search::from_json(&text).with_context(context)? {
            Some(search) => searches.push(search),
            None => reports.push(Report::from_json(&text).with_context(context)?),
        }
    }
    Ok(Benchmark { reports, searches })
}

/// Shows one report, or compares several.
pub(crate) fn report(of: &ReportArguments) -> anyhow::Result<()> {
    let Benchmark { reports, searches } = read(&of.files)?;
    ensure!(
        reports.is_empty() || searches.is_empty(),
        "a search cannot be compared with a single run"
    );
    ensure!(
        searches.iter().all(|it| it.unit == searches[0].unit),
        "a search for a message rate cannot be compared with one for a connect rate"
    );
    let (text, html) = match reports.as_slice() {
        [] => {
            let page = SearchPage::of(&searches);
            (page.text(), of.html.as_ref().map(|_| page.html()))
        }
        [report] => (
            loadgen_report::summary(report),
            of.html.as_ref().map(|_| loadgen_report::html(report)),
        ),
        reports => {
            let comparison = loadgen_report::Comparison::of(reports);
            (
                comparison.text(),
                of.html.as_ref().map(|_| comparison.html()),
            )
        }
    };
    if let (Some(path), Some(html)) = (&of.html, html) {
        fs::write(path, html).with_context(|| format!("write {}", path.display()))?;
    }
    io::stdout()
        .write_all(text.as_bytes())
        .context("write the report")
}
