//! Regular expressions.

use std::borrow::Cow;

use regex::bytes::{Captures, Regex, RegexBuilder};

use super::{Call, Function, Group, function};
use crate::Value;
use crate::buffer::Buffer;
use crate::error::Result;
use crate::limits::PATTERN_BYTES_MAX;

pub(super) const GROUP: Group = Group {
    title: "Regular expressions",
    introduction: "Patterns match bytes and never backtrack, so look-around and backreferences \
        are not available. A constant pattern is compiled with the rule; any other \
        is compiled at each call, which is slow.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "regex_match(text, regex)",
        "Whether the pattern matches anywhere in the text.",
        r"regex_match('dev-17', '\d+$')",
        regex_match,
    ),
    function(
        "regex_replace(text, regex, new)",
        "Replaces each match. In `new`, `&` is the match, a backslash with a number is that \
         group, and a backslash escapes any other character.",
        r"regex_replace('a1b22', '\d+', '<&>')",
        regex_replace,
    ),
    function(
        "regex_extract(text, regex)",
        "The groups of the first match, or `[]`.",
        r"regex_extract('v2.14', '(\d+)\.(\d+)')",
        regex_extract,
    ),
];

/// The compiled size up to which a pattern has the weight 1.
const LIGHT_BYTES: usize = PATTERN_BYTES_MAX / 16;

/// Steps for compiling a pattern of weight 1 during a call.
const COMPILE_STEPS: usize = 10_000;

/// Steps for each byte of a pattern that is compiled during a call.
const COMPILE_STEPS_PER_BYTE: usize = 100;

/// A compiled regular expression.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    regex: Regex,
    /// Proportional to the compiled size, and so to the worst-case time per byte searched.
    weight: usize,
}

impl Pattern {
    pub(crate) fn new(source: &str) -> Result<Self, String> {
        let mut builder = RegexBuilder::new(source);
        builder
            .unicode(false)
            .nest_limit(32)
            .dfa_size_limit(PATTERN_BYTES_MAX);
        for weight in [1, 4, 16] {
            match builder.size_limit(weight * LIGHT_BYTES).build() {
                Ok(regex) => return Ok(Self { regex, weight }),
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(error) => {
                    let report = error.to_string();
                    let cause = report.rsplit("error: ").next().unwrap_or_default();
                    return Err(format!("invalid regular expression: {cause}"));
                }
            }
        }
        Err(format!(
            "the regular expression compiles to more than {PATTERN_BYTES_MAX} bytes"
        ))
    }
}

/// The text and the pattern of `call`, with one search charged.
fn prepare<'a>(call: &Call<'a>) -> Result<(&'a [u8], Cow<'a, Pattern>)> {
    let text = call.bytes(0)?;
    let pattern = if let Some(constant) = call.pattern {
        Cow::Borrowed(constant)
    } else {
        let source = call.text(1)?;
        call.cx
            .step(COMPILE_STEPS_PER_BYTE.saturating_mul(source.len()))?;
        let invalid = |_| call.invalid("the regular expression is invalid or too large");
        let pattern = Pattern::new(source).map_err(invalid)?;
        call.cx.step(COMPILE_STEPS * pattern.weight)?;
        Cow::Owned(pattern)
    };
    call.cx.read(4 * pattern.weight * text.len())?;
    Ok((text, pattern))
}

fn regex_match<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, pattern) = prepare(call)?;
    Ok(pattern.regex.is_match(text).into())
}

fn regex_extract<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, pattern) = prepare(call)?;
    let Some(captures) = pattern.regex.captures(text) else {
        return Ok(Value::Array(&[]));
    };
    // As in PCRE, the groups after the last one that took part are left out.
    let count = (0..captures.len()).rfind(|&at| captures.get(at).is_some());
    let groups = (1..=count.unwrap_or(0)).map(|at| group(&captures, at).into());
    call.cx.array(groups)
}

fn regex_replace<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (text, pattern) = prepare(call)?;
    let new = call.bytes(2)?;
    let mut replaced = call.buffer();
    let mut copied = 0;
    for captures in pattern.regex.captures_iter(text) {
        let found = captures.get_match();
        // In the worst case each search reads all of the remaining text.
        call.cx.read(pattern.weight * (text.len() - copied) / 4)?;
        call.cx.step(4 + new.len())?;
        replaced.extend(&text[copied..found.start()])?;
        expand(&mut replaced, new, &captures)?;
        copied = found.end();
    }
    replaced.extend(&text[copied..])?;
    Ok(replaced.into())
}

/// Appends the replacement `rest` for one match.
fn expand(out: &mut Buffer<'_, '_, u8>, mut rest: &[u8], captures: &Captures<'_>) -> Result<()> {
    while let Some(&byte) = rest.split_off_first() {
        match byte {
            b'&' => out.extend(group(captures, 0)),
            b'\\' => match group_number(&mut rest) {
                Some(number) => out.extend(group(captures, number)),
                None => out.push(rest.split_off_first().copied().unwrap_or(byte)),
            },
            _ => out.push(byte),
        }?;
    }
    Ok(())
}

/// Consumes `N`, `gN` or `g{N}`.
fn group_number(rest: &mut &[u8]) -> Option<usize> {
    let (text, end) = match rest.strip_prefix(b"g{") {
        Some(text) => (text, &b"}"[..]),
        None => (rest.strip_prefix(b"g").unwrap_or(rest), &b""[..]),
    };
    let length = text
        .iter()
        .take(5)
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    let number = str::from_utf8(&text[..length]).ok()?.parse().ok()?;
    *rest = text[length..].strip_prefix(end)?;
    Some(number)
}

fn group<'t>(captures: &Captures<'t>, number: usize) -> &'t [u8] {
    captures.get(number).map_or(&[], |group| group.as_bytes())
}
