//! Functions that build strings from other values.

use super::convert::write_str;
use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::json::{write_json, write_text};

pub(super) const GROUP: Group = Group {
    title: "Formatting",
    introduction: "String literals have no backslash escapes; `unescape` interprets them.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "concat(values[, more])",
        "Joins two values, or the elements of one array, as `str` shows them.",
        "concat('line-', 4)",
        concat,
    ),
    function(
        "join_to_string([separator, ]array)",
        "Joins the elements as `str` shows them. The default separator is `', '`.",
        "join_to_string('/', ['a', 1])",
        join_to_string,
    ),
    function(
        "join_to_sql_values_string(array)",
        "The elements as SQL literals with commas between them. Quotes and backslashes in \
         strings are doubled; undefined and `null` become `NULL`.",
        "join_to_sql_values_string(['a', 1])",
        join_to_sql_values_string,
    ),
    function(
        "map_to_redis_hset_args(map)",
        "The keys and values in turn, as strings for the `HSET` of a \
         [Redis action](bridge-targets.md#redis). Members that are not \
         strings, numbers or booleans are left out.",
        "map_to_redis_hset_args(payload)",
        map_to_redis_hset_args,
    ),
    function(
        "sprintf(format, ...)",
        "Replaces `~s` or `~ts` by the next argument as text, `~p` or `~w` by it in Erlang's \
         notation (JSON for maps and arrays), `~n` by a line feed and `~~` by a tilde.",
        "sprintf('~s is ~p', 'qos', qos)",
        sprintf,
    ),
    function(
        "unescape(text)",
        "Interprets C's single-character escapes, and the hexadecimal escape of any code point.",
        r"unescape('\x32\xB0')",
        unescape,
    ),
];

fn concat<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let values = if call.has(1) {
        call.arguments
    } else {
        call.array(0)?
    };
    join(call, values, b"")
}

fn join_to_string<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let separator = if call.has(1) { call.bytes(0)? } else { b", " };
    join(call, call.array(call.last())?, separator)
}

fn join<'a>(call: &Call<'a>, values: &[Value<'a>], separator: &[u8]) -> Result<Value<'a>> {
    call.cx.step(values.len())?;
    let mut text = call.buffer();
    for (at, value) in values.iter().enumerate() {
        text.extend(if at == 0 { b"" } else { separator })?;
        write_str(&mut text, value)?;
    }
    Ok(text.into())
}

fn join_to_sql_values_string<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut sql = call.buffer();
    for (at, value) in call.array(0)?.iter().enumerate() {
        call.cx.step(1)?;
        sql.extend(if at == 0 { b"" } else { b", " })?;
        match value {
            Value::Undefined | Value::Null => sql.extend(b"NULL")?,
            Value::Bool(_) | Value::Integer(_) | Value::Float(_) => write_json(&mut sql, value)?,
            Value::String(_) | Value::Array(_) | Value::Map(_) => {
                let mut text = call.buffer();
                write_text(&mut text, value)?;
                sql.push(b'\'')?;
                for &byte in &*text.finish() {
                    sql.extend(&[byte; 2][..=usize::from(matches!(byte, b'\'' | b'\\'))])?;
                }
                sql.push(b'\'')?;
            }
        }
    }
    Ok(sql.into())
}

fn map_to_redis_hset_args<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut arguments = call.buffer();
    for (key, value) in call.map(0)? {
        call.cx.step(1)?;
        let mut text = call.buffer();
        match value {
            Value::Bool(_) | Value::Integer(_) | Value::Float(_) | Value::String(_) => {
                write_text(&mut text, value)?;
            }
            _ => continue,
        }
        arguments.extend(&[Value::String(key), text.into()])?;
    }
    Ok(Value::Array(arguments.finish()))
}

fn sprintf<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut arguments = call.arguments[1..].iter();
    let mut next = || {
        arguments
            .next()
            .ok_or_else(|| call.invalid("too few arguments for the format"))
    };
    let mut text = call.buffer();
    let mut rest = call.bytes(0)?;
    while let Some(at) = memchr::memchr(b'~', rest) {
        call.cx.step(1)?;
        text.extend(&rest[..at])?;
        rest = &rest[at + 1..];
        rest = rest.strip_prefix(b"t").unwrap_or(rest);
        match rest.split_off_first() {
            Some(b'~') => text.push(b'~')?,
            Some(b'n') => text.push(b'\n')?,
            Some(b's') => write_text(&mut text, next()?)?,
            Some(b'p' | b'w') => match next()? {
                string @ Value::String(_) => {
                    text.extend(b"<<")?;
                    write_json(&mut text, string)?;
                    text.extend(b">>")?;
                }
                other => write_text(&mut text, other)?,
            },
            _ => return Err(call.invalid("the format knows only ~s, ~ts, ~p, ~w, ~n and ~~")),
        }
    }
    if arguments.next().is_some() {
        return Err(call.invalid("too many arguments for the format"));
    }
    text.extend(rest)?;
    Ok(text.into())
}

fn unescape<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut text = call.buffer();
    let mut rest = call.bytes(0)?;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        call.cx.step(1)?;
        text.extend(&rest[..at])?;
        rest = &rest[at + 1..];
        let character = match rest.split_off_first() {
            Some(b'a') => Some('\x07'),
            Some(b'b') => Some('\x08'),
            Some(b'f') => Some('\x0c'),
            Some(b'n') => Some('\n'),
            Some(b'r') => Some('\r'),
            Some(b't') => Some('\t'),
            Some(b'v') => Some('\x0b'),
            Some(&byte @ (b'\'' | b'"' | b'\\' | b'?')) => Some(char::from(byte)),
            Some(b'x') => code_point(&mut rest),
            _ => None,
        };
        text.push_char(character.ok_or_else(|| call.invalid("invalid escape sequence"))?)?;
    }
    text.extend(rest)?;
    Ok(text.into())
}

/// Consumes all hexadecimal digits at the start of `rest`.
fn code_point(rest: &mut &[u8]) -> Option<char> {
    let length = rest
        .iter()
        .take_while(|byte| byte.is_ascii_hexdigit())
        .count();
    let digits = str::from_utf8(rest.split_off(..length)?).ok()?;
    char::from_u32(u32::from_str_radix(digits, 16).ok()?)
}
