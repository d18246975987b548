//! The command `history`.

use std::fs;
use std::io::{self, ErrorKind, Write as _};

use anyhow::Context as _;
use loadgen_report::History;

use crate::command_line::HistoryArguments;
use crate::{compare, output};

/// Adds a benchmark to a history, and writes its page.
pub(crate) fn history(of: &HistoryArguments) -> anyhow::Result<()> {
    let benchmark = compare::read(&of.files)?;
    let context = || format!("read the history {}", of.json.display());
    let mut history = match fs::read_to_string(&of.json) {
        Err(error) if error.kind() == ErrorKind::NotFound => History::default(),
        text => History::from_json(&text.with_context(context)?).with_context(context)?,
    };
    history.record(&of.commit, &benchmark);
    let page = history.page(&benchmark, &of.note);
    output::write_file(&of.html, &page.html())?;
    output::write_file(&of.json, &history.to_json())?;
    io::stdout()
        .write_all(page.text().as_bytes())
        .context("write the summary")
}
