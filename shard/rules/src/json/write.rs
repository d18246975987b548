//! Writes values as JSON or as text.

use super::search::{is_plain, skip_unescaped};
use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::limits::VALUE_DEPTH_MAX;
use crate::number::write_float;
use crate::{EvalError, Value};

/// What becomes of a string that is not UTF-8.
#[derive(Clone, Copy)]
enum Binary<'k> {
    /// It is an error, which names the innermost member around the string.
    Refuse(&'k [u8]),
    /// Its invalid bytes become U+FFFD.
    Replace,
}

/// Appends `value` as compact JSON.
///
/// An undefined member of a map is left out; elsewhere undefined is `null`. A string that is
/// not UTF-8 is an error. A float always has a fraction or an exponent.
pub(crate) fn write_json(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>) -> Result<()> {
    write_nested(out, value, 0, Binary::Refuse(b""))
}

/// `value` as JSON for people to read, in which bytes that are not UTF-8 become U+FFFD.
pub(crate) fn to_lossy_json<'a>(cx: &Context<'a>, value: &Value<'_>) -> Result<&'a [u8]> {
    let mut text = Buffer::new(cx);
    write_nested(&mut text, value, 0, Binary::Replace)?;
    Ok(text.finish())
}

/// Appends a string unchanged, undefined as `undefined`, and any other value as JSON.
pub(crate) fn write_text(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>) -> Result<()> {
    match value {
        Value::String(bytes) => out.extend(bytes),
        Value::Undefined => out.extend(b"undefined"),
        _ => write_json(out, value),
    }
}

fn write_nested(
    out: &mut Buffer<'_, '_, u8>,
    value: &Value<'_>,
    depth: usize,
    binary: Binary<'_>,
) -> Result<()> {
    if depth > VALUE_DEPTH_MAX {
        return Err(EvalError::Depth);
    }
    out.context.step(1)?;
    match value {
        Value::Undefined | Value::Null => out.extend(b"null"),
        Value::Bool(true) => out.extend(b"true"),
        Value::Bool(false) => out.extend(b"false"),
        Value::Integer(number) => match i64::try_from(*number) {
            Ok(number) => out.extend(itoa::Buffer::new().format(number).as_bytes()),
            Err(_) => write!(out, "{number}"),
        },
        Value::Float(number) => write_float(out, *number),
        Value::String(bytes) => write_string(out, bytes, binary),
        Value::Array(items) => {
            out.push(b'[')?;
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(b',')?;
                }
                write_nested(out, item, depth + 1, binary)?;
            }
            out.push(b']')
        }
        Value::Map(entries) => {
            out.context.read(entries.len())?;
            out.push(b'{')?;
            let defined = entries.iter().filter(|(_, value)| value.is_defined());
            for (at, (key, value)) in defined.enumerate() {
                if at > 0 {
                    out.push(b',')?;
                }
                write_string(out, key, binary)?;
                out.push(b':')?;
                let inner = match binary {
                    Binary::Refuse(_) => Binary::Refuse(key),
                    Binary::Replace => Binary::Replace,
                };
                write_nested(out, value, depth + 1, inner)?;
            }
            out.push(b'}')
        }
    }
}

fn write_string(out: &mut Buffer<'_, '_, u8>, bytes: &[u8], binary: Binary<'_>) -> Result<()> {
    out.context.read(bytes.len())?;
    out.push(b'"')?;
    if is_plain(bytes) {
        out.extend(bytes)?;
    } else if simdutf8::basic::from_utf8(bytes).is_ok() {
        write_escaped(out, bytes)?;
    } else {
        write_binary(out, bytes, binary)?;
    }
    out.push(b'"')
}

fn write_escaped(out: &mut Buffer<'_, '_, u8>, mut text: &[u8]) -> Result<()> {
    loop {
        let at = skip_unescaped(text, 0);
        out.extend(&text[..at])?;
        match text.get(at) {
            None => return Ok(()),
            Some(b'\n') => out.extend(b"\\n"),
            Some(b'\r') => out.extend(b"\\r"),
            Some(b'\t') => out.extend(b"\\t"),
            Some(&byte @ (b'"' | b'\\')) => out.extend(&[b'\\', byte]),
            Some(byte) => write!(out, "\\u{byte:04x}"),
        }?;
        text = &text[at + 1..];
    }
}

fn write_binary(out: &mut Buffer<'_, '_, u8>, bytes: &[u8], binary: Binary<'_>) -> Result<()> {
    for chunk in bytes.utf8_chunks() {
        write_escaped(out, chunk.valid().as_bytes())?;
        if !chunk.invalid().is_empty() {
            if let Binary::Refuse(member) = binary {
                return Err(not_text(member));
            }
            out.push_char(char::REPLACEMENT_CHARACTER)?;
        }
    }
    Ok(())
}

fn not_text(member: &[u8]) -> EvalError {
    EvalError::NotText(match member {
        b"" => "a string".into(),
        name => format!("`{:.64}`", String::from_utf8_lossy(name)).into(),
    })
}
