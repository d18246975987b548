//! Writes values as JSON or as text.

use crate::buffer::Buffer;
use crate::error::Result;
use crate::limits::VALUE_DEPTH_MAX;
use crate::{EvalError, Value};

/// Appends `value` as compact JSON.
///
/// An undefined member of a map is left out; elsewhere undefined is `null`. Bytes that are not
/// UTF-8 become U+FFFD. A float always has a fraction or an exponent.
pub(crate) fn write_json(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>) -> Result<()> {
    write_nested(out, value, 0)
}

/// Appends a string unchanged, undefined as `undefined`, and any other value as JSON.
pub(crate) fn write_text(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>) -> Result<()> {
    match value {
        Value::String(bytes) => out.extend(bytes),
        Value::Undefined => out.extend(b"undefined"),
        _ => write_json(out, value),
    }
}

fn write_nested(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>, depth: usize) -> Result<()> {
    if depth > VALUE_DEPTH_MAX {
        return Err(EvalError::Depth);
    }
    out.context.step(1)?;
    match value {
        Value::Undefined | Value::Null => out.extend(b"null"),
        Value::Bool(true) => out.extend(b"true"),
        Value::Bool(false) => out.extend(b"false"),
        Value::Integer(number) => write!(out, "{number}"),
        Value::Float(number) => write!(out, "{number:?}"),
        Value::String(bytes) => write_string(out, bytes),
        Value::Array(items) => {
            out.push(b'[')?;
            for (at, item) in items.iter().enumerate() {
                out.extend(if at == 0 { b"" } else { b"," })?;
                write_nested(out, item, depth + 1)?;
            }
            out.push(b']')
        }
        Value::Map(entries) => {
            out.context.read(entries.len())?;
            out.push(b'{')?;
            let defined = entries.iter().filter(|(_, value)| value.is_defined());
            for (at, (key, value)) in defined.enumerate() {
                out.extend(if at == 0 { b"" } else { b"," })?;
                write_string(out, key)?;
                out.push(b':')?;
                write_nested(out, value, depth + 1)?;
            }
            out.push(b'}')
        }
    }
}

fn write_string(out: &mut Buffer<'_, '_, u8>, bytes: &[u8]) -> Result<()> {
    let needs_escape = |&byte: &u8| byte < 0x20 || byte == b'"' || byte == b'\\';
    out.context.read(bytes.len())?;
    out.push(b'"')?;
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid().as_bytes();
        while let Some(at) = rest.iter().position(needs_escape) {
            out.extend(&rest[..at])?;
            match rest[at] {
                b'\n' => out.extend(b"\\n"),
                b'\r' => out.extend(b"\\r"),
                b'\t' => out.extend(b"\\t"),
                byte @ (b'"' | b'\\') => out.extend(&[b'\\', byte]),
                byte => write!(out, "\\u{byte:04x}"),
            }?;
            rest = &rest[at + 1..];
        }
        out.extend(rest)?;
        if !chunk.invalid().is_empty() {
            out.push_char(char::REPLACEMENT_CHARACTER)?;
        }
    }
    out.push(b'"')
}
