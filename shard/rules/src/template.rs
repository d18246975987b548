//! Text with `${...}` placeholders for the fields of an output.

use crate::buffer::Buffer;
use crate::error::Result;
use crate::json::write_text;
use crate::limits::{PATH_STEPS_MAX, SOURCE_BYTES_MAX};
use crate::path::Cursor;
use crate::{Diagnostic, EvalError, Output, Value};

/// A compiled template.
///
/// `${a.b[1]}` is a path in the output, which enters strings that hold JSON. A key with a dot, a
/// bracket or a space in it needs quotes. `${.}` is the whole output, and `${$}` is a dollar sign.
/// Strings are inserted unchanged, what is missing as `undefined`, and other values as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Path(Vec<Step>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Key(String),
    Index(i64),
}

impl Template {
    /// Compiles `source`.
    ///
    /// # Errors
    ///
    /// A placeholder is malformed, or the template exceeds a [limit](crate::limits).
    pub fn compile(source: &str) -> Result<Self, Diagnostic> {
        if source.len() > SOURCE_BYTES_MAX {
            let message = format!("the template is longer than {SOURCE_BYTES_MAX} bytes");
            return Err(Diagnostic::new(source, SOURCE_BYTES_MAX, message));
        }
        let text = |text: &str| (!text.is_empty()).then(|| Part::Text(text.to_owned()));
        let mut parts = Vec::new();
        let mut rest = source;
        while let Some((before, after)) = rest.split_once("${") {
            parts.extend(text(before));
            rest = after;
            let part = placeholder(&mut rest);
            let offset = source.len() - rest.len();
            parts.push(part.map_err(|message| Diagnostic::new(source, offset, message))?);
        }
        parts.extend(text(rest));
        Ok(Self { parts })
    }

    /// The text for `output`.
    ///
    /// # Errors
    ///
    /// The rest of the rule's budget does not suffice, or a value exceeds a limit.
    pub fn render<'a>(&'a self, output: &Output<'a>) -> Result<&'a [u8], EvalError> {
        text_of(output, self.value(output)?)
    }

    /// Like [`Template::render`], but a template that is one placeholder keeps the value's type.
    ///
    /// # Errors
    ///
    /// As for [`Template::render`].
    pub fn value<'a>(&'a self, output: &Output<'a>) -> Result<Value<'a>, EvalError> {
        if let [part] = self.parts.as_slice() {
            return part.value(output);
        }
        self.concatenate(output)
    }

    fn concatenate<'a>(&'a self, output: &Output<'a>) -> Result<Value<'a>> {
        let mut text = Buffer::new(output.context);
        for part in &self.parts {
            write_text(&mut text, &part.value(output)?)?;
        }
        Ok(text.into())
    }

    /// The top-level fields of an output that its placeholders read.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Path(steps) => match steps.first()? {
                Step::Key(key) => Some(key.as_str()),
                Step::Index(_) => None,
            },
            Part::Text(_) => None,
        })
    }

    /// Its text, if it has no placeholder.
    pub(crate) fn constant(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }
}

/// `value` as a template shows it. A string is not copied, but it is charged as the copy that
/// the action will make, which bounds the sum of all rendered outputs.
pub(crate) fn text_of<'a>(output: &Output<'a>, value: Value<'a>) -> Result<&'a [u8]> {
    if let Value::String(bytes) = value {
        output.context.read(bytes.len())?;
        return Ok(bytes);
    }
    let mut text = Buffer::new(output.context);
    write_text(&mut text, &value)?;
    Ok(text.finish())
}

impl Part {
    fn value<'a>(&'a self, output: &Output<'a>) -> Result<Value<'a>> {
        let cx = output.context;
        cx.step(1)?;
        let steps = match self {
            Self::Text(text) => return Ok(Value::text(text)),
            Self::Path(steps) => steps,
        };
        let mut cursor = Cursor::Value(output.value());
        for step in steps {
            match step {
                Step::Key(key) => cursor.key(cx, key.as_bytes())?,
                Step::Index(index) => cursor.index(cx, (*index).into())?,
            }
        }
        cursor.value(cx)
    }
}

/// Consumes what follows `${`. On an error, `rest` starts where it is.
fn placeholder(rest: &mut &str) -> Result<Part, String> {
    if take(rest, "$}") {
        return Ok(Part::Text("$".to_owned()));
    }
    if take(rest, ".}") {
        return Ok(Part::Path(Vec::new()));
    }
    take(rest, ".");
    let mut steps = vec![key(rest)?];
    while !take(rest, "}") {
        if steps.len() == PATH_STEPS_MAX {
            return Err(format!("the path has more than {PATH_STEPS_MAX} steps"));
        }
        if take(rest, ".") {
            steps.push(key(rest)?);
        } else if take(rest, "[") {
            let (index, after) = rest.split_once(']').ok_or("expected an index and `]`")?;
            steps.push(Step::Index(index.parse().or(Err("expected an integer"))?));
            *rest = after;
        } else {
            return Err("expected `.`, `[` or `}`".to_owned());
        }
    }
    Ok(Part::Path(steps))
}

fn key(rest: &mut &str) -> Result<Step, &'static str> {
    let (key, after) = if let Some(quote @ ('\'' | '"')) = rest.chars().next() {
        rest[1..]
            .split_once(quote)
            .ok_or("expected a closing quote")?
    } else {
        let ends_key = |c: char| c.is_whitespace() || ".[]{}'\"".contains(c);
        match rest.find(ends_key).unwrap_or(rest.len()) {
            0 => return Err("expected a key"),
            length => rest.split_at(length),
        }
    };
    *rest = after;
    Ok(Step::Key(key.to_owned()))
}

fn take(rest: &mut &str, prefix: &str) -> bool {
    let after = rest.strip_prefix(prefix);
    *rest = after.unwrap_or(rest);
    after.is_some()
}
