//! The header of a table: where it is, its delimiter, and which columns it names.

use csv::StringRecord;

use super::{Column, reader};
use crate::acl::RuleError;

/// Maximum number of non-blank lines searched for the header.
const LINES_MAX: usize = 20;

/// Maximum number of columns. Wider tables are rejected.
const COLUMNS_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Header {
    /// Where it starts in the text.
    pub(super) offset: usize,
    pub(super) line: usize,
    pub(super) text: String,
    pub(super) delimiter: u8,
    /// `None`: the column is ignored.
    pub(super) columns: Vec<Option<Column>>,
    /// Whether there are spaces around the names. Then those around values are padding, too.
    pub(super) is_padded: bool,
    names: StringRecord,
}

/// The first line that names the most columns, with any delimiter.
pub(super) fn find(text: &str, known: &[Column]) -> Option<Header> {
    let starts = text.split_inclusive('\n').scan(0, |next, line| {
        let offset = core::mem::replace(next, *next + line.len());
        Some((offset, line.trim_end_matches(['\r', '\n'])))
    });
    let lines = (1..).zip(starts);
    let lines = lines.filter(|(_, (_, text))| !text.trim().is_empty() && !text.starts_with('#'));
    let (mut best, mut most) = (None, 0);
    for (line, (offset, text)) in lines.take(LINES_MAX) {
        for delimiter in b",;\t".iter().copied() {
            if !text.contains(char::from(delimiter)) {
                continue;
            }
            let names = reader(text, delimiter).into_records().next();
            let names = names.and_then(Result::ok).unwrap_or_default();
            let width = names.iter().rev().skip_while(|it| it.trim().is_empty());
            let cells = names.iter().take(width.count());
            let columns: Vec<_> = cells.map(|name| column(name, known)).collect();
            let count = columns.iter().flatten().count();
            if count > most {
                most = count;
                best = Some(Header {
                    offset,
                    line,
                    text: text.trim_end().to_owned(),
                    delimiter,
                    columns,
                    is_padded: names.iter().any(|name| name.trim() != name),
                    names,
                });
            }
        }
    }
    best
}

impl Header {
    /// The header, with warnings about what is ignored.
    pub(super) fn read(
        text: &str,
        known: &[Column],
        required: &[&str],
    ) -> Result<(Self, Vec<RuleError>), RuleError> {
        let header = find(text, known).ok_or_else(|| {
            let names: Vec<_> = known.iter().map(|column| column.name).collect();
            let names = names.join(", ");
            let message = format!("no header row found; the columns are {names}");
            RuleError { line: 1, message }
        })?;
        let line = header.line;
        let at = |message| RuleError { line, message };
        if header.columns.len() > COLUMNS_MAX {
            return Err(at(format!("there are more than {COLUMNS_MAX} columns")));
        }
        let count = |name: &str| {
            let columns = header.columns.iter().flatten();
            columns.filter(|column| column.name == name).count()
        };
        if let Some(Column { name, .. }) = known.iter().find(|it| count(it.name) > 1) {
            return Err(at(format!("the column `{name}` occurs twice")));
        }
        let mut warnings = header.skipped_rows(text);
        for name in header.unknown_columns() {
            let mut absent = known.iter().filter(|it| count(it.name) == 0);
            // Ignoring a misspelled condition would widen every rule.
            if let Some(meant) = absent.find(|it| resembles(name, it.name)) {
                let meant = meant.name;
                return Err(at(format!(
                    "unknown column `{name}`, did you mean `{meant}`?"
                )));
            }
            warnings.push(at(format!("the unknown column `{name}` is ignored")));
        }
        if let Some(name) = required.iter().find(|name| count(name) == 0) {
            return Err(at(format!("there is no column `{name}`")));
        }
        Ok((header, warnings))
    }

    pub(super) fn unknown_columns(&self) -> impl Iterator<Item = &str> {
        let columns = self.names.iter().map(str::trim).zip(&self.columns);
        columns.filter_map(|(name, column)| column.is_none().then_some(name))
    }

    /// Lines above the header that are as wide as a row, and so may be data instead of a title.
    fn skipped_rows(&self, text: &str) -> Vec<RuleError> {
        let rows = wire_text::lines(&text[..self.offset]).filter(|(_, text)| {
            let cells = text.split(char::from(self.delimiter));
            let filled = cells.clone().filter(|cell| !cell.is_empty());
            cells.count() >= self.columns.len() && filled.count() > 1
        });
        let warning = |(line, _)| RuleError {
            line,
            message: "this row is above the header and is ignored".to_owned(),
        };
        rows.map(warning).collect()
    }
}

fn column(name: &str, known: &[Column]) -> Option<Column> {
    let name = normalize(name);
    let is_named = |column: &&Column| {
        let mut names = column.aliases.iter().chain([&column.name]);
        names.any(|known| normalize(known) == name)
    };
    known.iter().find(is_named).copied()
}

/// `User ID`, `user-id` and `userId` are the same name.
fn normalize(name: &str) -> String {
    name.replace([' ', '\t', '_', '-'], "").to_lowercase()
}

/// Whether `name` abbreviates or misspells `known`.
fn resembles(name: &str, known: &str) -> bool {
    let (name, known) = (normalize(name), normalize(known));
    let edits = if known.len() < 8 { 1 } else { 2 };
    name.len() > 1 && known.starts_with(&name)
        || known.len() > 2
            && name.len() <= known.len() + edits
            && strsim::osa_distance(&name, &known) <= edits
}
