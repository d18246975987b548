//! Templates of JSON payloads.

use core::fmt::{self, Write};
use core::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use thiserror::Error;

use crate::limits::{ARRAY_BYTES_MAX, PAYLOAD_BYTES_MIN, PAYLOAD_TEMPLATE_BYTES_MAX};
use crate::random::mix;
use crate::{RunId, Size, Template, TemplateContext, TemplateError};

/// The member that the generator adds to each JSON payload, to identify and time the message.
pub const STAMP_MEMBER: &str = "loadgen";

/// A JSON object with the variables of a [`Template`], `${random:A..B}` and `${array:SIZE}`.
///
/// The first is a number from A to B with as many decimals as they have. The second is an array of
/// numbers, whose length in bytes is drawn from a [`Size`]. Both differ from message to message, but
/// are the same in a retransmission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadTemplate {
    text: Box<str>,
    /// What follows the opening brace: texts, with a random value after each but the last.
    parts: Box<[(Template, Option<Drawn>)]>,
}

/// A value that is drawn for each message.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Drawn {
    Number(Random),
    Array(Size),
}

/// An inclusive range of fixed-point numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Random {
    min: i64,
    max: i64,
    decimals: u32,
}

/// An invalid payload template.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the messages say what is wrong")]
pub enum PayloadError {
    #[error("a payload template must be a JSON object, such as {{\"device\": ${{i}}}}")]
    NotAnObject,
    #[error("a payload template has at most {PAYLOAD_TEMPLATE_BYTES_MAX} bytes")]
    Long,
    #[error("line {line}: {error}; payloads also have random:A..B and array:SIZE")]
    Variable { line: usize, error: TemplateError },
    #[error("line {line}: `${{` without `}}`")]
    Open { line: usize },
    #[error(
        "line {line}: a random number is written `${{random:1..6}}` or `${{random:-5.0..40.0}}`"
    )]
    Random { line: usize },
    #[error(
        "line {line}: an array is written `${{array:64..512}}` or `${{array:64:9,1024:1}}`; each has \
         at least {PAYLOAD_BYTES_MIN} bytes, and all together at most {ARRAY_BYTES_MAX}"
    )]
    Array { line: usize },
    #[error("the payload is not JSON once its variables are replaced: {_0}")]
    Json(String),
    #[error("the member `{STAMP_MEMBER}` is reserved for the generator")]
    Reserved,
}

impl PayloadTemplate {
    /// Writes the object without its opening brace, so that it can follow another member.
    ///
    /// # Errors
    ///
    /// If `out` fails.
    pub fn write_members(&self, variables: &TemplateContext, out: &mut impl Write) -> fmt::Result {
        let draw = |random: Random, bits: u64| {
            let offset = bits % (random.max.abs_diff(random.min) + 1);
            random.min.saturating_add_unsigned(offset)
        };
        self.write(variables, draw, out)
    }

    fn write(
        &self,
        variables: &TemplateContext,
        draw: impl Fn(Random, u64) -> i64,
        out: &mut impl Write,
    ) -> fmt::Result {
        let mut variables = *variables;
        let message = mix(u64::from(variables.number) << 32 | u64::from(variables.sequence));
        for (text, drawn) in &self.parts {
            text.write(&variables, out)?;
            // Each part has its own seed, so that its random numbers are independent.
            variables.seed = mix(variables.seed);
            let bits = mix(variables.seed ^ message);
            match drawn {
                Some(Drawn::Number(random)) => random.write(draw(*random, bits), out)?,
                Some(Drawn::Array(size)) => write_array(size.pick(bits), bits, out)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Checks that the lowest and the highest values of the variables both give valid JSON.
    fn check(&self, opening: &str) -> Result<(), PayloadError> {
        for number in [0, u32::MAX] {
            let variables = TemplateContext {
                index: number,
                number,
                run: RunId(number),
                seed: 0,
                sequence: number,
            };
            let draw = |random: Random, _| if number == 0 { random.min } else { random.max };
            let mut sample = opening.to_owned();
            let written = self.write(&variables, draw, &mut sample);
            written.expect("writing to a string cannot fail");
            let object = serde_json::from_str::<Map<String, Value>>(&sample);
            let object = object.map_err(|error| PayloadError::Json(error.to_string()))?;
            if object.is_empty() {
                return Err(PayloadError::NotAnObject);
            }
            if object.contains_key(STAMP_MEMBER) {
                return Err(PayloadError::Reserved);
            }
        }
        Ok(())
    }
}

impl Random {
    /// Parses `A..B`, each with up to 12 digits before the point and 6 after it.
    fn parse(range: &str) -> Option<Self> {
        let (min, max) = range.split_once("..")?;
        let [min, max] = [min, max].map(|end| end.split_once('.').unwrap_or((end, "")));
        let decimals = min.1.len().max(max.1.len());
        let scaled = |(whole, fraction): (&str, &str)| {
            let digits = whole.strip_prefix('-').unwrap_or(whole).len();
            let fits = (1..=12).contains(&digits) && decimals <= 6;
            fits.then(|| format!("{whole}{fraction:0<decimals$}").parse::<i64>().ok())?
        };
        let (min, max) = (scaled(min)?, scaled(max)?);
        let decimals = u32::try_from(decimals).ok()?;
        (min <= max).then_some(Self { min, max, decimals })
    }

    fn write(self, value: i64, out: &mut impl Write) -> fmt::Result {
        if self.decimals == 0 {
            return write!(out, "{value}");
        }
        let sign = if value < 0 { "-" } else { "" };
        let (size, unit) = (value.unsigned_abs(), 10_u64.pow(self.decimals));
        let width = self.decimals as usize;
        write!(out, "{sign}{}.{:0width$}", size / unit, size % unit)
    }
}

/// Writes an array of exactly `bytes` bytes, which must be at least three.
fn write_array(bytes: u32, mut bits: u64, out: &mut impl Write) -> fmt::Result {
    out.write_char('[')?;
    let mut left = bytes - 2;
    while left > 0 {
        // The last number takes the digits that remain.
        let (digits, end) = if left > 4 { (3, ',') } else { (left, ']') };
        let least = 10_u64.pow(digits - 1);
        bits = mix(bits);
        write!(out, "{}{end}", least + bits % (9 * least))?;
        left = left.saturating_sub(4);
    }
    Ok(())
}

impl FromStr for PayloadTemplate {
    type Err = PayloadError;

    fn from_str(text: &str) -> Result<Self, PayloadError> {
        if text.len() > PAYLOAD_TEMPLATE_BYTES_MAX {
            return Err(PayloadError::Long);
        }
        let text = text.trim_start_matches('\u{feff}').trim_end();
        let members = text.trim_start().strip_prefix('{');
        let members = members.ok_or(PayloadError::NotAnObject)?;
        let begin = text.len() - members.len();
        let (mut parts, mut start, mut array_bytes) = (Vec::new(), begin, 0);
        let part = |text: &str| text.parse().expect("its variables have been checked");
        for (at, _) in members.match_indices("${") {
            let at = begin + at;
            let line = || text[..at].split('\n').count();
            let end = text[at..].find(['}', '\n']).map(|length| at + length + 1);
            let end = end.filter(|end| text[..*end].ends_with('}'));
            let end = end.ok_or_else(|| PayloadError::Open { line: line() })?;
            if let Some(range) = text[at..end - 1].strip_prefix("${random:") {
                let random = Random::parse(range);
                let random = random.ok_or_else(|| PayloadError::Random { line: line() })?;
                parts.push((part(&text[start..at]), Some(Drawn::Number(random))));
                start = end;
            } else if let Some(size) = text[at..end - 1].strip_prefix("${array:") {
                let size = size.parse::<Size>().ok().filter(|it| it.check().is_ok());
                array_bytes += size.as_ref().map_or(0, |it| u64::from(it.max()));
                let size = size.filter(|_| array_bytes <= ARRAY_BYTES_MAX);
                let size = size.ok_or_else(|| PayloadError::Array { line: line() })?;
                parts.push((part(&text[start..at]), Some(Drawn::Array(size))));
                start = end;
            } else if let Err(error) = text[at..end].parse::<Template>() {
                let line = line();
                return Err(PayloadError::Variable { line, error });
            }
        }
        parts.push((part(&text[start..]), None));
        let template = Self {
            text: text.into(),
            parts: parts.into(),
        };
        template.check(&text[..begin])?;
        Ok(template)
    }
}

impl Serialize for PayloadTemplate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for PayloadTemplate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn members(template: &str, sequence: u32) -> String {
        let variables = TemplateContext {
            index: 3,
            sequence,
            ..TemplateContext::default()
        };
        let (template, mut out) = (template.parse::<PayloadTemplate>(), String::new());
        let written = template.unwrap().write_members(&variables, &mut out);
        written.map(|()| out).unwrap()
    }

    #[test]
    fn variables_are_replaced_inside_and_outside_strings() {
        let template = "\u{feff} {\"id\": \"d-${i}\", \"a\": {\"n\": ${s}}}\r\n";
        assert_eq!(members(template, 9), "\"id\": \"d-3\", \"a\": {\"n\": 9}}");
    }

    #[test]
    fn random_numbers_cover_their_range_independently() {
        let template = "{\"a\":[${random:-0.1..0.1},${random:9..10}]}";
        let drawn = (0..200).map(|sequence| members(template, sequence));
        let both = |a| [9, 10].map(|b| format!("\"a\":[{a},{b}]}}"));
        let expected = ["-0.1", "0.0", "0.1"].into_iter().flat_map(both);
        assert_eq!(drawn.collect::<BTreeSet<_>>(), expected.collect());
    }

    #[test]
    fn an_array_is_json_of_each_size_that_is_drawn() {
        let size = |sequence| {
            let text = members("{\"a\":${array:16..23}}", sequence);
            let array = &text["\"a\":".len()..text.len() - 1];
            assert!(serde_json::from_str::<Vec<u32>>(array).is_ok(), "{array}");
            array.len()
        };
        let sizes = (0..200).map(size).collect::<BTreeSet<_>>();
        assert_eq!(sizes, (16..=23).collect());
    }

    #[test]
    fn an_invalid_template_is_refused_with_its_line() {
        for (text, part) in [
            ("[1]", "must be a JSON object"),
            ("{ }", "must be a JSON object"),
            ("{\"loadgen\": 1}", "reserved"),
            ("\n{\n\"a\": ${x}}", "line 3: variable `${x}`"),
            ("{\n\"a\": ${i\n}", "line 2: `${` without"),
            ("{\n\"a\": ${random:5..1}}", "line 2: a random number"),
            ("{\"a\": ${random:${i}..1}}", "line 1: a random number"),
            ("\n{\"a\": 1,\n\"b\" 2}", "at line 3"),
            ("{\"a\": ${array:2}}", "line 1: an array"),
            (
                "{\"a\": [${array:16},\n${array:1048576}]}",
                "line 2: an array",
            ),
            ("{\"a\": ${r}}", "not JSON"),
            ("{\"a\": ${i}5}", "not JSON"),
        ] {
            let error = text.parse::<PayloadTemplate>().unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
