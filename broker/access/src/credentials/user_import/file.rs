//! Files of users to import: `name:hash` lines, a table, or JSON.

use core::iter::Enumerate;
use core::str::Lines;

use serde_json::{Deserializer, Value};

use super::{ImportedUser, Secret};
use crate::acl::{RuleError, parse_bool};
use crate::credentials::users::User;
use crate::csv::{Cells, Column, Table, TableRow};

const COLUMNS: [Column; 5] = [
    Column::new("user_id", Cells::Text).or(&["username", "user"]),
    Column::new("password", Cells::Password),
    Column::new("password_hash", Cells::Text),
    Column::new("salt", Cells::Password),
    Column::new("is_superuser", Cells::Keyword).or(&["superuser"]),
];

/// A file of users to import, in one of these formats:
///
/// - lines as in a users file: `name:hash`, `name:hash:superuser`;
/// - a [`Table`] with `user_id`, `password_hash` or `password`, and optionally `salt` and `is_superuser`;
/// - JSON objects with these fields, in sequence or in an array.
///
/// Yields each user with the line on which it starts. Nothing follows an error, and no error shows
/// a secret.
#[derive(Debug)]
pub struct UserImport<'a> {
    format: Format<'a>,
    has_ended: bool,
}

#[derive(Debug)]
enum Format<'a> {
    Json(Json<'a>),
    Lines(Enumerate<Lines<'a>>),
    Table(Box<Table<'a>>),
}

/// JSON objects, parsed one at a time so that each has a line number.
#[derive(Debug)]
struct Json<'a> {
    rest: &'a str,
    line: usize,
    is_array: bool,
    is_first: bool,
}

type Found = Result<(usize, ImportedUser), RuleError>;

impl<'a> UserImport<'a> {
    /// Detects the format of decoded text.
    ///
    /// # Errors
    ///
    /// If it is a table with an unusable header.
    pub fn new(text: &'a str) -> Result<Self, RuleError> {
        let first = wire_text::lines(text).next();
        let has_lines = first.is_some_and(|(_, line)| User::parse(line).is_ok());
        let format = if text.trim_start().starts_with(['[', '{']) {
            let mut json = Json {
                rest: text,
                line: 1,
                is_array: false,
                is_first: true,
            };
            json.is_array = json.take('[');
            Format::Json(json)
        } else if !has_lines && Table::has_header(text, &COLUMNS) {
            let table = Table::open(text, &COLUMNS, &["user_id"])?;
            if !table.has("password") && !table.has("password_hash") {
                return Err(RuleError {
                    line: table.header_line(),
                    message: "there is no column `password_hash` or `password`".to_owned(),
                });
            }
            Format::Table(Box::new(table))
        } else {
            Format::Lines(text.lines().enumerate())
        };
        Ok(Self {
            format,
            has_ended: false,
        })
    }

    /// What was ignored or may be unintended in the part read so far.
    #[must_use]
    pub fn into_warnings(self) -> Vec<RuleError> {
        match self.format {
            Format::Json(_) | Format::Lines(_) => Vec::new(),
            Format::Table(table) => table.into_warnings(),
        }
    }
}

impl Iterator for UserImport<'_> {
    type Item = Found;

    fn next(&mut self) -> Option<Found> {
        if self.has_ended {
            return None;
        }
        let next = match &mut self.format {
            Format::Json(json) => json.next_user(),
            Format::Lines(lines) => lines.find_map(|(index, line)| {
                let (_, line) = wire_text::lines(line).next()?;
                Some(found(index + 1, parse_line(line)))
            }),
            Format::Table(table) => {
                let row = table.next();
                row.map(|row| row.and_then(|row| found(row.line, parse_row(&row))))
            }
        };
        self.has_ended = !matches!(next, Some(Ok(_)));
        next
    }
}

impl Json<'_> {
    fn next_user(&mut self) -> Option<Found> {
        if self.is_array {
            let line = self.line;
            if self.take(']') {
                let message = "unexpected text after the JSON array";
                return (!self.is_empty()).then(|| found(self.line, Err(message.to_owned())));
            }
            if !core::mem::take(&mut self.is_first) && !self.take(',') {
                let message = "expected `,` or `]` after a user";
                return Some(found(line, Err(message.to_owned())));
            }
        }
        if self.is_empty() && !self.is_array {
            return None;
        }
        let line = self.line;
        let mut objects = Deserializer::from_str(self.rest).into_iter::<Value>();
        let user = match objects.next() {
            Some(Ok(object)) => ImportedUser::from_record(&object),
            _ if self.rest.starts_with(']') => Err("JSON allows no comma before `]`".to_owned()),
            _ => Err("this user is invalid or incomplete JSON".to_owned()),
        };
        if user.is_ok() {
            self.advance(objects.byte_offset());
        }
        Some(found(line, user))
    }

    /// Skips white space; whether nothing else is left.
    fn is_empty(&mut self) -> bool {
        self.advance(self.rest.len() - self.rest.trim_start().len());
        self.rest.is_empty()
    }

    /// Consumes `symbol` if it comes next.
    fn take(&mut self, symbol: char) -> bool {
        let is_next = !self.is_empty() && self.rest.starts_with(symbol);
        self.advance(usize::from(is_next));
        is_next
    }

    fn advance(&mut self, bytes: usize) {
        let (read, rest) = self.rest.split_at(bytes);
        self.line += read.matches('\n').count();
        self.rest = rest;
    }
}

/// Attaches a line number to a user or an error.
fn found(line: usize, imported: Result<ImportedUser, String>) -> Found {
    let imported = imported.map_err(|message| RuleError { line, message })?;
    Ok((line, imported))
}

fn parse_line(line: &str) -> Result<ImportedUser, String> {
    if !line.contains(':') && line.contains([',', ';', '\t']) {
        let message = "a table needs a header row with `user_id` and `password` or `password_hash`";
        return Err(message.to_owned());
    }
    let (name, user) = User::parse(line).map_err(|problem| problem.to_string())?;
    let hash = Secret::Hash(user.password.to_text().into(), Box::default());
    ImportedUser::new(&name, hash, user.superuser)
}

fn parse_row(row: &TableRow) -> Result<ImportedUser, String> {
    let [name, hash, salt, password] =
        ["user_id", "password_hash", "salt", "password"].map(|column| row.value(column));
    // Spaces can be part of a `$plain$` password, but of no other hash.
    let hash = if hash.starts_with("$plain$") {
        hash
    } else {
        hash.trim()
    };
    let superuser = parse_bool(row.value("is_superuser"));
    let superuser = superuser.ok_or("`is_superuser` must be true or false")?;
    ImportedUser::new(name, Secret::from_fields(hash, salt, password)?, superuser)
}

#[cfg(test)]
mod tests;
