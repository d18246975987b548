//! The progress and the result of a step.

use core::fmt::Display;
use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::json;

use crate::broker::CliError;

/// Subjects that are printed for a problem, except in JSON. Full: further ones are only counted.
const EXAMPLES_MAX: usize = 10;

pub(super) struct Report<'a> {
    progress: &'a mut dyn Write,
    counts: BTreeMap<&'static str, usize>,
    /// The description of each kind of problem, and the topics, clients or rules that have it.
    problems: BTreeMap<String, Vec<String>>,
}

impl<'a> Report<'a> {
    pub(super) fn new(progress: &'a mut dyn Write) -> Self {
        Self {
            progress,
            counts: BTreeMap::new(),
            problems: BTreeMap::new(),
        }
    }

    pub(super) fn progress(&mut self, line: impl Display) -> Result<(), CliError> {
        writeln!(self.progress, "{line}")?;
        Ok(self.progress.flush()?)
    }

    pub(super) fn count(&mut self, name: &'static str, count: usize) {
        self.counts.insert(name, count);
    }

    pub(super) fn problem(&mut self, description: &str, subject: impl Display) {
        let subjects = self.problems.entry(description.to_owned()).or_default();
        subjects.push(subject.to_string());
    }

    pub(super) fn require_no_problem(&self, consequence: &str) -> Result<(), CliError> {
        match self.problems.values().map(Vec::len).sum::<usize>() {
            0 => Ok(()),
            count => Err(CliError::Refused(format!(
                "problems: {count}; {consequence}"
            ))),
        }
    }

    pub(super) fn write(
        self,
        message: Option<&str>,
        is_json: bool,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        if is_json {
            let all = json!({"counts": self.counts, "problems": self.problems, "message": message});
            return writeln!(out, "{all:#}");
        }
        for (name, count) in &self.counts {
            writeln!(out, "{name:<26}{count:>10}")?;
        }
        for (description, subjects) in &self.problems {
            writeln!(out, "{description}:")?;
            for subject in subjects.iter().take(EXAMPLES_MAX) {
                writeln!(out, "  {}", subject.replace('\n', "\\n"))?;
            }
            if subjects.len() > EXAMPLES_MAX {
                writeln!(
                    out,
                    "  and {} more, which `--json` lists",
                    subjects.len() - EXAMPLES_MAX
                )?;
            }
        }
        message.map_or(Ok(()), |message| writeln!(out, "{message}"))
    }
}
