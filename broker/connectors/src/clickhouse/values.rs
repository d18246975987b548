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

    /// Outside of quotes, a string that is valid JSON is inserted as that value, as in a JSON template.
    pub(super) fn render(&self, output: &Output<'_>) -> Result<String, String> {
        let (mut sql, mut fields) = (String::new(), self.fields.iter());
        let mut next = || match fields.next() {
            Some(field) => Datum::of(field, output)?.into_text(),
            None => Ok(None),
        };
        for part in &self.parts {
            let (Part::Code(text) | Part::String(text)) = part;
            if text == "'\0'" {
                sql.push_str(&literal(&Value::from(next()?)));
                continue;
            }
            let mut pieces = text.split(HOLE);
            sql.push_str(pieces.next().unwrap_or_default());
            for piece in pieces {
                let value = next()?.unwrap_or_else(|| "null".to_owned());
                if matches!(part, Part::String(_)) {
                    sql.push_str(&escape(&value));
                } else {
                    let constant = match serde_json::from_str::<Value>(&value) {
                        // Its own digits, which may be more than a float has.
                        Ok(Value::Number(_)) => value,
                        Ok(json) => literal(&json),
                        Err(_) => literal(&Value::String(value)),
                    };
                    // The spaces keep `1-${n}` from becoming a comment.
                    sql.extend([" ", constant.as_str(), " "]);
                }
                sql.push_str(piece);
            }
        }
        Ok(sql)
    }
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
