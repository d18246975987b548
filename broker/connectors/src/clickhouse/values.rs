//! A template for SQL's `VALUES`, in which a placeholder is part of a string or exactly one literal.

use serde_json::Value;
use shard_rules::{Output, Template};

use crate::skeleton::{Datum, HOLE};

/// What starts a comment, a quoted name or another kind of string. Escaping would not protect a value in them.
const OTHER_QUOTES: [&str; 7] = ["--", "/*", "//", "#", "$", "\"", "`"];

const ONLY_STRINGS: &str =
    "`VALUES` with expressions must have no comments, and no quotes other than `'`";

/// A compiled template.
#[derive(Debug)]
pub(super) struct Values {
    parts: Vec<Part>,
    fields: Vec<Template>,
}

/// Text with a [`HOLE`] for each placeholder.
#[derive(Debug)]
enum Part {
    Code(String),
    /// A string literal, with its quotes.
    String(String),
}

impl Values {
    /// `text` follows the keyword, and has a [`HOLE`] for each of `fields`.
    pub(super) fn new(text: &str, fields: Vec<Template>) -> Result<Self, String> {
        let mut rest = text.trim().trim_end_matches(';').trim_end();
        if !(rest.starts_with('(') && rest.ends_with(')')) {
            return Err("expected values in parentheses after `VALUES`".to_owned());
        }
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let (code, after) = rest.split_at(rest.find('\'').unwrap_or(rest.len()));
            if !code.is_ascii() || OTHER_QUOTES.iter().any(|it| code.contains(it)) {
                return Err(ONLY_STRINGS.to_owned());
            }
            let (string, after) = after.split_at(string_length(after)?);
            parts.push(Part::Code(code.to_owned()));
            parts.push(Part::String(string.to_owned()));
            rest = after;
        }
        Ok(Self { parts, fields })
    }

    pub(super) fn render(&self, output: &Output<'_>) -> Result<String, String> {
        let (mut sql, mut fields) = (String::new(), self.fields.iter());
        let mut next = || {
            fields
                .next()
                .map_or(Ok(Datum::Missing), |it| Datum::of(it, output))
        };
        for part in &self.parts {
            let (Part::Code(text) | Part::String(text)) = part;
            if text == "'\0'" {
                sql.push_str(&literal(&Value::from(next()?.into_text()?)));
                continue;
            }
            let mut pieces = text.split(HOLE);
            sql.push_str(pieces.next().unwrap_or_default());
            for piece in pieces {
                if matches!(part, Part::String(_)) {
                    let value = next()?.into_text()?;
                    sql.push_str(&escape(value.as_deref().unwrap_or("null")));
                } else {
                    // The spaces keep `1-${n}` from becoming a comment.
                    sql.extend([" ", unquoted(next()?)?.as_str(), " "]);
                }
                sql.push_str(piece);
            }
        }
        Ok(sql)
    }
}

/// The literal for a placeholder outside of quotes. Text stays text unless it spells a JSON number, as a payload may.
fn unquoted(datum: Datum) -> Result<String, String> {
    let is_text = matches!(datum, Datum::Bytes(_));
    let Some(text) = datum.into_text()? else {
        return Ok(literal(&Value::Null));
    };
    Ok(match serde_json::from_str::<Value>(&text) {
        // Its own digits, which may be more than a float has.
        Ok(Value::Number(_)) => text,
        Ok(json) if !is_text => literal(&json),
        _ => literal(&Value::String(text)),
    })
}

/// The length of the string literal at the start of `sql`, or 0 if `sql` is empty.
fn string_length(sql: &str) -> Result<usize, &'static str> {
    let mut bytes = sql.bytes().enumerate().skip(1).peekable();
    while let Some((at, byte)) = bytes.next() {
        if byte == b'\\' && bytes.next().is_some_and(|it| it.1 == 0) {
            return Err("a placeholder must not follow a backslash");
        }
        if byte == b'\'' && bytes.next_if(|it| it.1 == b'\'').is_none() {
            return Ok(at + 1);
        }
    }
    sql.is_empty().then_some(0).ok_or("a string has no end")
}

fn literal(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => format!("'{}'", escape(text)),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(literal).collect();
            format!("[{}]", items.join(","))
        }
        Value::Object(_) => literal(&Value::String(value.to_string())),
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('\'', r"\'")
}
