//! Splits a credentials file into records, whichever program saved it.
//!
//! A record is one line. No value may contain a line break, so a missing quote is an error on its
//! own line and cannot swallow the following rows.

use serde_json::{Map, Value};

use super::{CredentialsError, require};

/// The accepted names of each column, in lower case and without punctuation.
const COLUMNS: [&[&str]; 5] = [
    &["clientid"],
    &["userid", "username", "user"],
    &["password", "token", "secret"],
    &["cert", "certfile", "certificate"],
    &["key", "keyfile"],
];

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

/// What a spreadsheet would evaluate. Exports protect such a value with a leading apostrophe.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

const NO_HEADER: &str = "expected a header such as `user_id,password`; the other columns are \
                         `client_id`, `cert` and `key`";

/// The values of one line, in the order of [`COLUMNS`]; `None` if there is no such column.
pub(super) struct Record {
    pub(super) line: usize,
    pub(super) values: [Option<String>; 5],
}

pub(super) fn read(content: &[u8]) -> Result<Vec<Record>, CredentialsError> {
    let text = wire_text::decode(content).map_err(|error| CredentialsError::Line {
        line: error.line(),
        rule: "the text is not Unicode, or has a NUL byte: save the file as UTF-8",
    })?;
    let lines = (1..).zip(text.lines());
    let lines = lines.filter(|(_, text)| !text.trim().is_empty());
    let lines = lines.collect::<Vec<_>>();
    if lines.first().is_some_and(|(_, text)| text.starts_with('{')) {
        return lines.into_iter().map(json_record).collect();
    }
    table(&lines)
}

fn json_record((line, text): (usize, &str)) -> Result<Record, CredentialsError> {
    let invalid = |rule| CredentialsError::Line { line, rule };
    let object = serde_json::from_str::<Map<String, Value>>(text);
    let object = object.map_err(|_| invalid("expected one JSON object per line"))?;
    let (names, cells): (Vec<_>, Vec<_>) = object.into_iter().unzip();
    let positions = positions(&names, line)?;
    let mut values = [const { None }; 5];
    for (value, at) in values.iter_mut().zip(positions) {
        if let Some(at) = at {
            let text = cells[at].as_str();
            let text = text.ok_or_else(|| invalid("a value is not a JSON string"))?;
            *value = Some(text.to_owned());
        }
    }
    Ok(Record { line, values })
}

/// Reads the rows below the header. Lines above it, such as a title or `sep=;`, are skipped.
fn table(lines: &[(usize, &str)]) -> Result<Vec<Record>, CredentialsError> {
    let mut headers = lines.iter().enumerate();
    let header = headers.find_map(|(at, (_, text))| Some((at, header(text)?)));
    let Some((at, (delimiter, names))) = header else {
        let (line, rule) = (lines.first().map_or(1, |first| first.0), NO_HEADER);
        return Err(CredentialsError::Line { line, rule });
    };
    let positions = positions(&names, lines[at].0)?;
    let last = names.iter().rposition(|name| !name.is_empty());
    let width = last.map_or(0, |last| last + 1);
    let mut records = Vec::new();
    for &(line, text) in &lines[at + 1..] {
        let cells = split(text, delimiter).map_err(|rule| CredentialsError::Line { line, rule })?;
        // Appending the output of a second command repeats the header.
        if cells == names || cells.iter().all(String::is_empty) {
            continue;
        }
        let rule =
            "more values than the header has columns: quote values that contain the delimiter";
        require(cells.iter().skip(width).all(String::is_empty), line, rule)?;
        let value = |at: usize| {
            cells
                .get(at)
                .map_or("", |it| unescape_formula(it))
                .to_owned()
        };
        let values = positions.map(|at| at.map(value));
        records.push(Record { line, values });
    }
    Ok(records)
}

/// The delimiter and the column names, if `text` is a header.
fn header(text: &str) -> Option<(char, Vec<String>)> {
    let candidates = DELIMITERS.into_iter().rev().filter_map(|delimiter| {
        let names = split(text, delimiter).ok()?;
        let known = names.iter().filter_map(|name| column(name)).count();
        // A row of a file without a header may have a password such as `secret`.
        let identifies = |name: &String| matches!(column(name), Some(0 | 1 | 3));
        let is_header = names.iter().any(identifies) || known == names.len();
        is_header.then_some((known, delimiter, names))
    });
    let (_, delimiter, names) = candidates.max_by_key(|(known, ..)| *known)?;
    Some((delimiter, names))
}

/// Where each of [`COLUMNS`] is among `names`. Other columns are ignored.
fn positions(names: &[String], line: usize) -> Result<[Option<usize>; 5], CredentialsError> {
    let mut positions = [None; 5];
    for (at, name) in names.iter().enumerate() {
        if let Some(column) = column(name) {
            let is_first = positions[column].replace(at).is_none();
            require(is_first, line, "two columns have the same meaning")?;
        }
    }
    require(positions.iter().any(Option::is_some), line, NO_HEADER)?;
    let [_, _, password, ..] = positions;
    let has_hashes = names.iter().any(|name| normalize(name) == "passwordhash");
    let rule = "the file has password hashes, but clients need the passwords";
    require(password.is_some() || !has_hashes, line, rule)?;
    Ok(positions)
}

fn column(name: &str) -> Option<usize> {
    let name = normalize(name);
    let mut columns = COLUMNS.iter();
    columns.position(|names| names.contains(&name.as_str()))
}

fn normalize(name: &str) -> String {
    name.to_lowercase().replace(['_', '-', ' ', '\u{a0}'], "")
}

/// Splits a line as in RFC 4180. Spaces around a value count only inside quotes.
fn split(text: &str, delimiter: char) -> Result<Vec<String>, &'static str> {
    let (mut cells, mut rest) = (Vec::new(), Some(text));
    while let Some(text) = rest {
        let (quoted, text) = match text.trim_start_matches(' ').strip_prefix('"') {
            Some(text) => unquote(text).map(|(value, text)| (Some(value), text))?,
            None => (None, text),
        };
        let next = text.split_once(delimiter);
        let plain = next.map_or(text, |(plain, _)| plain).trim();
        if quoted.is_some() && !plain.is_empty() {
            return Err("text follows a closing quote: write a quote inside a value twice");
        }
        cells.push(quoted.unwrap_or_else(|| plain.to_owned()));
        rest = next.map(|(_, rest)| rest);
    }
    Ok(cells)
}

/// The value up to its closing quote, and the text after that.
fn unquote(mut text: &str) -> Result<(String, &str), &'static str> {
    let mut value = String::new();
    loop {
        let (part, rest) = text.split_once('"').ok_or("a quote is not closed")?;
        value += part;
        let Some(more) = rest.strip_prefix('"') else {
            return Ok((value, rest));
        };
        value.push('"');
        text = more;
    }
}

fn unescape_formula(value: &str) -> &str {
    let is_formula = |rest: &&str| {
        let start = rest.trim_start_matches(['\'', ' ']);
        start.starts_with(FORMULA_STARTS)
    };
    value.strip_prefix('\'').filter(is_formula).unwrap_or(value)
}
