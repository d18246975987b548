//! The file that an `import` command reads, and messages that name it.

use core::fmt::Display;
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use wire_text::Encoding;

use crate::broker::CliError;

/// The decoded text of a file to import.
pub(crate) struct ImportFile<'a> {
    path: &'a Path,
    pub(crate) text: String,
}

impl<'a> ImportFile<'a> {
    /// Reads the file in the encoding that `--encoding` names.
    pub(crate) fn read(path: &'a Path, encoding: Option<Encoding>) -> Result<Self, CliError> {
        crate::emqx::refuse_archive(path)?;
        let name = path.display();
        let refused = |why| CliError::Refused(format!("{name}: {why}"));
        let bytes = broker_config::read_bytes(path).map_err(|error| {
            if error.kind() == ErrorKind::InvalidData {
                refused(error.to_string())
            } else {
                CliError::Failed(format!("read {name}: {error}"))
            }
        })?;
        let text = encoding.unwrap_or_default().decode(&bytes);
        let remedy = "or name its encoding, such as `--encoding gbk`";
        let text = text.map_err(|error| refused(format!("{error}, {remedy}")))?;
        Ok(Self { path, text })
    }

    /// Prefixes a message with the file's path.
    pub(crate) fn message(&self, why: impl Display) -> String {
        format!("{}: {why}", self.path.display())
    }

    pub(crate) fn refused(&self, why: impl Display) -> CliError {
        CliError::Refused(self.message(why))
    }

    /// Adds the name of the file to a refusal.
    pub(crate) fn add_path(&self, error: CliError) -> CliError {
        match error {
            CliError::Refused(why) => self.refused(why),
            other @ (CliError::Output(_) | CliError::Failed(_)) => other,
        }
    }

    /// Refuses a file that yields no entries although it has content. An empty JSON array says
    /// that there are none.
    pub(crate) fn check_count(&self, count: usize, entries: &str) -> Result<(), CliError> {
        let mut content = self.text.chars().filter(|it| !it.is_whitespace());
        if count > 0 || content.clone().eq("[]".chars()) || content.next().is_none() {
            return Ok(());
        }
        Err(self.refused(format!(
            "no {entries} found: there are only comments or a header"
        )))
    }

    pub(crate) fn warn(
        &self,
        warnings: impl IntoIterator<Item = impl Display>,
        errors: &mut dyn Write,
    ) -> io::Result<()> {
        let mut warnings = warnings.into_iter().map(|warning| self.message(warning));
        warnings.try_for_each(|warning| writeln!(errors, "skein: warning: {warning}"))
    }
}
