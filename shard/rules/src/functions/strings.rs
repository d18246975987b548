//! Functions that search, cut and change strings.

use memchr::memmem;

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;

pub(super) const GROUP: Group = Group {
    title: "Strings",
    introduction: "Positions in strings count from 0. Where a function has a choice of words, \
        the first is the default.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "lower(text)",
        "The text in lower case.",
        "lower('MQTT')",
        |call| collect(call, call.text(0)?.chars().flat_map(char::to_lowercase)),
    ),
    function(
        "upper(text)",
        "The text in upper case.",
        "upper('mqtt')",
        |call| collect(call, call.text(0)?.chars().flat_map(char::to_uppercase)),
    ),
    function(
        "reverse(text)",
        "The characters in reverse order.",
        "reverse('abc')",
        |call| collect(call, call.text(0)?.chars().rev()),
    ),
    function(
        "trim(text)",
        "Removes white space from both ends.",
        "trim(' a b ')",
        |call| Ok(call.text(0)?.trim_matches(is_space).into()),
    ),
    function(
        "ltrim(text)",
        "Removes white space from the start.",
        "ltrim(' a b ')",
        |call| Ok(call.text(0)?.trim_start_matches(is_space).into()),
    ),
    function(
        "rtrim(text)",
        "Removes white space from the end.",
        "rtrim(' a b ')",
        |call| Ok(call.text(0)?.trim_end_matches(is_space).into()),
    ),
    function(
        "rm_prefix(text, prefix)",
        "Removes `prefix` if the text starts with it.",
        "rm_prefix('dev-17', 'dev-')",
        rm_prefix,
    ),
    function(
        "strlen(text)",
        "The number of characters.",
        "strlen('25 °C')",
        |call| Ok(Value::count(call.text(0)?.chars().count())),
    ),
    function(
        "ascii(text)",
        "The first byte, as an integer.",
        "ascii('A')",
        ascii,
    ),
    function(
        "substr(text, start[, length])",
        "The characters from `start` on, at most `length` of them.",
        "substr('sensor-17', 7, 2)",
        substr,
    ),
    function(
        "find(text, part[, direction])",
        "The text from the first (`'leading'`) or last (`'trailing'`) occurrence of `part` on, \
         or `''`.",
        "find('a/b/c', '/', 'trailing')",
        find,
    ),
    function(
        "replace(text, old, new[, where])",
        "Replaces `'all'` occurrences of `old`, or only the `'leading'` or `'trailing'` one.",
        "replace('a/b/c', '/', '.')",
        replace,
    ),
    function(
        "split(text, separator[, mode])",
        "Splits at each separator and drops empty parts. `'leading'` and `'trailing'` split \
         only once. `'notrim'`, `'leading_notrim'` and `'trailing_notrim'` keep empty parts.",
        "split('a//b', '/')",
        split,
    ),
    function(
        "tokens(text, separators[, mode])",
        "Splits at each of the characters in `separators` and drops empty parts. `'nocrlf'` \
         also splits at CR and LF.",
        "tokens('a=1;b=2', '=;')",
        tokens,
    ),
    function(
        "pad(text, length[, side[, fill]])",
        "Pads to `length` characters on the `'trailing'` or `'leading'` side or on `'both'`, \
         with one `fill` (a space) per missing character.",
        "pad('7', 3, 'leading', '0')",
        pad,
    ),
];

/// Unicode's pattern white space, which does not include no-break spaces.
const fn is_space(character: char) -> bool {
    matches!(
        character,
        '\t'..='\r' | ' ' | '\u{85}' | '\u{200e}' | '\u{200f}' | '\u{2028}' | '\u{2029}'
    )
}

fn collect<'a>(call: &Call<'a>, characters: impl Iterator<Item = char>) -> Result<Value<'a>> {
    // Work on each character costs several times as much as reading it.
    call.cx.read(3 * call.bytes(0)?.len())?;
    let mut text = call.buffer();
    for character in characters {
        text.push_char(character)?;
    }
    Ok(text.into())
}

fn rm_prefix<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let text = call.bytes(0)?;
    Ok(text.strip_prefix(call.bytes(1)?).unwrap_or(text).into())
}

fn ascii<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let first = call.bytes(0)?.first().map(|&byte| byte.into());
    first.ok_or_else(|| call.invalid("the string is empty"))
}

fn substr<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let offset = |text: &str, count| text.char_indices().nth(count).map_or(text.len(), |at| at.0);
    let mut text = call.text(0)?;
    text = &text[offset(text, call.size(1)?)..];
    if call.has(2) {
        text = &text[..offset(text, call.size(2)?)];
    }
    Ok(text.into())
}

fn find<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, part) = (call.bytes(0)?, call.bytes(1)?);
    let found = match call.choice(2, "'leading' or 'trailing'")? {
        "leading" => memmem::find(text, part),
        _ => memmem::rfind(text, part),
    };
    Ok(Value::String(&text[found.unwrap_or(text.len())..]))
}

/// Passes on the parts of the first argument between occurrences of the second: all occurrences,
/// or only one if `mode` starts with `leading` or `trailing`. An empty separator occurs nowhere.
fn cut<'a>(
    call: &Call<'a>,
    mode: &str,
    mut part: impl FnMut(&'a [u8]) -> Result<()>,
) -> Result<()> {
    let (text, separator) = (call.bytes(0)?, call.bytes(1)?);
    let mut start = 0;
    let mut cut_at = |at: usize| {
        call.cx.step(1)?;
        part(&text[core::mem::replace(&mut start, at + separator.len())..at])
    };
    match mode.split('_').next() {
        _ if separator.is_empty() => Ok(()),
        Some("leading") => memmem::find(text, separator).map_or(Ok(()), &mut cut_at),
        Some("trailing") => memmem::rfind(text, separator).map_or(Ok(()), &mut cut_at),
        _ => memmem::find_iter(text, separator).try_for_each(&mut cut_at),
    }?;
    cut_at(text.len())
}

fn replace<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (new, mut before) = (call.bytes(2)?, &[][..]);
    let mode = call.choice(3, "'all', 'leading' or 'trailing'")?;
    let mut text = call.buffer();
    cut(call, mode, |part| {
        text.extend(core::mem::replace(&mut before, new))?;
        text.extend(part)
    })?;
    Ok(text.into())
}

fn split<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let modes = "'all', 'leading', 'trailing', 'notrim', 'leading_notrim' or 'trailing_notrim'";
    let mode = call.choice(2, modes)?;
    let mut parts = call.buffer();
    cut(call, mode, |part| match part {
        [] if !mode.ends_with("notrim") => Ok(()),
        _ => parts.push(part.into()),
    })?;
    Ok(Value::Array(parts.finish()))
}

fn tokens<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, separators) = (call.text(0)?, call.text(1)?);
    let at_lines = call.has(2) && call.choice(2, "'nocrlf'").map(|_| true)?;
    call.cx
        .read(text.len().saturating_mul(3 + separators.len() / 8))?;
    let parts = text.split(|c| separators.contains(c) || at_lines && matches!(c, '\r' | '\n'));
    call.cx
        .array(parts.filter(|part| !part.is_empty()).map(Value::text))
}

fn pad<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, fill) = (call.text(0)?, call.bytes_or(3, " ")?);
    let missing = call.size(1)?.saturating_sub(text.chars().count());
    let before = match call.choice(2, "'trailing', 'leading' or 'both'")? {
        "trailing" => 0,
        "leading" => missing,
        _ => missing / 2,
    };
    call.cx.step(missing)?;
    let mut padded = call.buffer();
    (0..before).try_for_each(|_| padded.extend(fill))?;
    padded.extend(text.as_bytes())?;
    (before..missing).try_for_each(|_| padded.extend(fill))?;
    Ok(padded.into())
}
