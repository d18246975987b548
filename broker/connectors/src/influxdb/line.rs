//! Templates for the line protocol. Values are escaped, or refused where it has no escape.

use core::fmt::Write as _;
use core::ops::Range;
use std::vec::IntoIter;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shard_rules::{Output, Template};
use utoipa::ToSchema;

use super::ready::{is_constant, points};
use crate::setting::Templated;
use crate::skeleton::{Datum, HOLE, Skeleton};

/// The years 1973 to 5138 in milliseconds. In another unit, these numbers are times before 1974 or out of range.
const MILLISECONDS: Range<i128> = 100_000_000_000..100_000_000_000_000;

/// Unit of the timestamps in `write_syntax`.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Precision {
    Ns,
    Us,
    #[default]
    Ms,
    S,
}

/// A compiled `write_syntax`.
#[derive(Debug)]
pub(super) struct Lines {
    templates: Vec<Line>,
    /// The lines that are a placeholder alone, whose value is line protocol.
    ready: Vec<Text>,
    unit_ns: i128,
}

#[derive(Debug)]
struct Line {
    measurement: Text,
    tags: Vec<(Text, Text)>,
    fields: Vec<(Text, Field)>,
    /// Placeholders whose members become fields.
    objects: Vec<Text>,
    timestamp: Option<Text>,
    /// Whether the timestamp is `${timestamp}`, which is in milliseconds unless the rule replaces it.
    has_event_time: bool,
}

/// Unescaped text with placeholders.
#[derive(Debug)]
struct Text(Skeleton);

#[derive(Debug)]
enum Field {
    /// A number or a boolean in the template.
    Constant(String),
    /// `${a}`: the type of the value decides, and every number is a float.
    Any(Text),
    /// `${a}i` or `${a}u`.
    Integer(Text, char),
    /// Text in quotes, or text beside a placeholder.
    String(Text),
}

impl Lines {
    pub(super) fn new(syntax: &Templated, precision: Precision) -> Result<Self, String> {
        let Skeleton { text, fields } = Skeleton::new(syntax)?;
        let mut fields = fields.into_iter();
        let (mut templates, mut ready) = (Vec::new(), Vec::new());
        for line in split(&text, '\n') {
            if line.trim() == "\0" {
                ready.push(Text::new("\0", &mut fields));
            } else {
                templates.push(Line::new(line, &mut fields)?);
            }
        }
        if templates.is_empty() && ready.is_empty() {
            return Err("must not be empty".to_owned());
        }
        let unit_ns = match precision {
            Precision::Ns => 1,
            Precision::Us => 1000,
            Precision::Ms => 1_000_000,
            Precision::S => 1_000_000_000,
        };
        Ok(Self {
            templates,
            ready,
            unit_ns,
        })
    }

    /// The lines that have a field, with timestamps in nanoseconds.
    pub(super) fn render(&self, output: &Output<'_>, default_ns: i128) -> Result<String, String> {
        let mut text = String::new();
        let nanoseconds = |time: Option<i128>| {
            let time_ns = time.map_or(default_ns, |time| time.saturating_mul(self.unit_ns));
            i64::try_from(time_ns).map_err(|_| "the timestamp is out of range: check `precision`")
        };
        for placeholder in &self.ready {
            let lines = placeholder.value(output)?.into_text()?.unwrap_or_default();
            for point in points(&lines)? {
                _ = writeln!(text, "{} {}", point.body, nanoseconds(point.timestamp)?);
            }
        }
        for line in &self.templates {
            let fields = line.field_set(output)?;
            if fields.is_empty() {
                continue;
            }
            let time = line.timestamp.as_ref().map(|it| it.value(output));
            let mut time = integer(time.transpose()?.unwrap_or(Datum::Missing))?;
            if let Some(time_ms) =
                time.filter(|it| line.has_event_time && MILLISECONDS.contains(it))
            {
                time = Some(time_ms * 1_000_000 / self.unit_ns);
            }
            let time_ns = nanoseconds(time)?;
            _ = writeln!(text, "{} {fields} {time_ns}", line.series(output)?);
        }
        if text.is_empty() {
            return Err("no field has a value".to_owned());
        }
        Ok(text)
    }
}

impl Line {
    fn new(line: &str, holes: &mut IntoIter<Template>) -> Result<Self, String> {
        let (series, fields, timestamp) = match split(line, ' ').collect::<Vec<_>>()[..] {
            [series, fields] => (series, fields, None),
            [series, fields, timestamp] => (series, fields, Some(timestamp)),
            _ => return Err("expected `measurement,tags fields` and an optional timestamp".into()),
        };
        let mut series = split(series, ',');
        let measurement = Text::new(series.next().ok_or("expected a measurement")?, holes);
        let tags = series.map(|tag| {
            let (key, value) = pair(tag)?;
            Ok((Text::new(key, holes), Text::new(value, holes)))
        });
        let tags = tags.collect::<Result<_, String>>()?;
        let (mut named, mut objects) = (Vec::new(), Vec::new());
        for field in split(fields, ',') {
            if field == "\0" {
                objects.push(Text::new(field, holes));
            } else {
                let (key, value) = pair(field)?;
                named.push((Text::new(key, holes), Field::new(value, holes)));
            }
        }
        let timestamp = timestamp.map(|it| Text::new(it, holes));
        let is_event_time = |Text(time): &Text| {
            let spellings = ["${timestamp}", "${.timestamp}"].map(Templated::literal);
            time.text == "\0"
                && spellings
                    .iter()
                    .any(|it| time.fields.contains(it.template()))
        };
        Ok(Self {
            measurement,
            tags,
            fields: named,
            objects,
            has_event_time: timestamp.as_ref().is_some_and(is_event_time),
            timestamp,
        })
    }

    /// The measurement, and the tags that have a value.
    fn series(&self, output: &Output<'_>) -> Result<String, String> {
        let measurement = self.measurement.name(output, ", ")?;
        let measurement = measurement.filter(|name| !name.starts_with('#'));
        let mut series = measurement.ok_or("the measurement is empty or starts with `#`")?;
        for (key, value) in &self.tags {
            if let Some((key, value)) = key.name(output, ",= ")?.zip(value.name(output, ",= ")?) {
                _ = write!(series, ",{key}={value}");
            }
        }
        Ok(series)
    }

    fn field_set(&self, output: &Output<'_>) -> Result<String, String> {
        let (mut fields, mut unset) = (Vec::new(), Vec::new());
        for (key, value) in &self.fields {
            match (key.name(output, ",= ")?, value.render(output)?) {
                (Some(key), Some(value)) => fields.push((key, value)),
                (key, _) => unset.extend(key),
            }
        }
        let mut members = Map::new();
        for object in &self.objects {
            members.extend(object.members(output)?);
        }
        let named = fields.len();
        for (key, value) in members {
            let value = match value {
                Value::Null => None,
                Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
                Value::String(text) => Some(quote(&text)),
                Value::Array(_) | Value::Object(_) => Some(quote(&value.to_string())),
            };
            // A message must not set a field that the template names, even one without a value.
            let key = escape_name(&key, ",= ")?.filter(|key| {
                !unset.contains(key) && fields[..named].iter().all(|it| it.0 != *key)
            });
            fields.extend(key.zip(value));
        }
        // The server would take it for the start of a string.
        if fields.iter().any(|(key, _)| key.contains('"')) {
            return Err("a field key contains a double quote".to_owned());
        }
        let fields: Vec<_> = fields
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        Ok(fields.join(","))
    }
}

impl Text {
    fn new(escaped: &str, holes: &mut IntoIter<Template>) -> Self {
        let (mut text, mut chars) = (String::new(), escaped.chars().peekable());
        while let Some(c) = chars.next() {
            let next = chars.next_if(|&next| c == '\\' && ",= \"\\".contains(next));
            text.push(next.unwrap_or(c));
        }
        let fields = holes.take(text.matches(HOLE).count()).collect();
        Self(Skeleton { text, fields })
    }

    /// Missing if any of its placeholders is.
    fn value(&self, output: &Output<'_>) -> Result<Datum, String> {
        if let ("\0", [field]) = (self.0.text.as_str(), self.0.fields.as_slice()) {
            return Datum::of(field, output);
        }
        let (mut bytes, mut fields) = (Vec::new(), self.0.fields.iter());
        for literal in self.0.text.split(HOLE) {
            bytes.extend_from_slice(literal.as_bytes());
            if let Some(field) = fields.next() {
                match Datum::of(field, output)?.into_bytes() {
                    Some(value) => bytes.extend(value),
                    None => return Ok(Datum::Missing),
                }
            }
        }
        Ok(Datum::Bytes(bytes))
    }

    /// A measurement, a key or a tag value, unless it is missing or empty.
    fn name(&self, output: &Output<'_>, special: &str) -> Result<Option<String>, String> {
        let Some(text) = self.value(output)?.into_text()? else {
            return Ok(None);
        };
        escape_name(&text, special)
    }

    /// The members of a map, or of a JSON object in text.
    fn members(&self, output: &Output<'_>) -> Result<Map<String, Value>, String> {
        let Some(json) = self.value(output)?.into_bytes() else {
            return Ok(Map::new());
        };
        serde_json::from_slice(&json)
            .map_err(|_| "the value for the fields is not a JSON object".to_owned())
    }
}

impl Field {
    fn new(value: &str, holes: &mut IntoIter<Template>) -> Self {
        match value {
            "\0" => Self::Any(Text::new(value, holes)),
            "\0i" => Self::Integer(Text::new("\0", holes), 'i'),
            "\0u" => Self::Integer(Text::new("\0", holes), 'u'),
            _ if is_constant(value) => Self::Constant(value.to_owned()),
            _ => {
                let inner = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
                Self::String(Text::new(inner.unwrap_or(value), holes))
            }
        }
    }

    fn render(&self, output: &Output<'_>) -> Result<Option<String>, String> {
        let string = |datum: Datum| {
            let text = datum.into_text()?;
            Ok(text.as_deref().map(quote))
        };
        match self {
            Self::Constant(text) => Ok(Some(text.clone())),
            Self::Any(text) => match text.value(output)? {
                datum @ (Datum::Bytes(_) | Datum::Json(_)) => string(datum),
                datum @ (Datum::Missing | Datum::Bool(_) | Datum::Integer(_) | Datum::Float(_)) => {
                    datum.into_text()
                }
            },
            Self::Integer(text, suffix) => {
                Ok(integer(text.value(output)?)?.map(|number| format!("{number}{suffix}")))
            }
            Self::String(text) => string(text.value(output)?),
        }
    }
}

/// An integer, a float without a fraction, or text that spells one.
fn integer(datum: Datum) -> Result<Option<i128>, String> {
    let text = datum.into_text()?;
    let number = text.map(|text| text.strip_suffix(".0").unwrap_or(&text).parse());
    let number = number.transpose();
    number.map_err(|_| "a timestamp or an integer field is not an integer".to_owned())
}

fn escape_name(text: &str, special: &str) -> Result<Option<String>, String> {
    // The versions of the server disagree on what such a backslash escapes.
    let mut after_backslash = text.split('\\').skip(1);
    if after_backslash.any(|rest| rest.is_empty() || rest.starts_with([',', '=', ' ', '"']))
        || text.contains(char::is_control)
    {
        let why = "a name or a tag contains a control character or an ambiguous backslash";
        return Err(why.to_owned());
    }
    Ok((!text.is_empty()).then(|| escape(text, special)))
}

fn quote(text: &str) -> String {
    format!("\"{}\"", escape(text, "\"\\"))
}

fn escape(text: &str, special: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        escaped.extend(special.contains(c).then_some('\\'));
        escaped.push(c);
    }
    escaped
}

/// The parts between the separators that are neither escaped nor in quotes, without empty ones.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let parts = text.split(move |c| {
        let is_syntax = !is_escaped;
        is_escaped = is_syntax && c == '\\';
        is_quoted ^= is_syntax && c == '"';
        is_syntax && !is_quoted && c == separator
    });
    let parts = parts.map(|part| part.trim_matches(['\t', '\r']));
    parts.filter(|part| !part.trim().is_empty())
}

fn pair(text: &str) -> Result<(&str, &str), String> {
    match split(text, '=').collect::<Vec<_>>()[..] {
        [key, value] => Ok((key, value)),
        _ => Err(format!(
            "expected `key=value`: {}",
            text.replace(HOLE, "${...}")
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::with_output;

    fn render(syntax: &'static str, fields: &Value) -> Result<String, String> {
        let lines = Lines::new(&Templated::literal(syntax), Precision::Ms).unwrap();
        with_output(fields, |output| lines.render(output, 7))
    }

    #[test]
    fn a_field_has_the_type_of_its_value_or_suffix() {
        let fields = json!({"n": 2, "f": 3.0, "s": "4", "b": true, "m": {"a": 1}});
        let syntax = r#"m\ 1 a=${n},b=${f}i,c=${s},d=${s}u,e=${b},f=${m},g="${n}, =",h=5i ${n}"#;
        let line = r#"m\ 1 a=2,b=3i,c="4",d=4u,e=true,f="{\"a\":1}",g="2, =",h=5i 2000000"#;
        assert_eq!(render(syntax, &fields).unwrap(), format!("{line}\n"));
    }

    #[test]
    fn the_field_timestamp_may_be_in_milliseconds_with_every_precision() {
        let (millis, time_ns) = (1_704_067_200_123_i64, 1_704_067_200_123_000_000_i64);
        let whole_ns = 1_704_067_200_000_000_000;
        for (syntax, precision, time, expected) in [
            ("m v=1 ${timestamp}", Precision::Ns, millis, time_ns),
            ("m v=1 ${.timestamp}", Precision::Us, millis, time_ns),
            ("m v=1 ${timestamp}", Precision::S, millis, whole_ns),
            ("m v=1 ${timestamp}", Precision::S, 1_704_067_200, whole_ns),
            ("m v=1 ${timestamp}", Precision::Ns, time_ns, time_ns),
            ("m v=1 ${timestamp}000", Precision::Us, millis, time_ns),
            ("m v=1 ${other}", Precision::Ns, millis, millis),
        ] {
            let lines = Lines::new(&Templated::literal(syntax), precision).unwrap();
            let fields = json!({"timestamp": time, "other": time});
            let line = with_output(&fields, |output| lines.render(output, 7));
            assert_eq!(line.unwrap(), format!("m v=1 {expected}\n"), "{syntax}");
        }
    }

    #[test]
    fn what_has_no_value_is_left_out() {
        let (syntax, fields) = (
            "m,a=${x},b=${e} v=${n},w=${x} ${x}\n n v=${x}\n",
            json!({"n": 1, "e": ""}),
        );
        assert_eq!(render(syntax, &fields).unwrap(), "m v=1 7\n");
        assert!(render("m v=${x}", &fields).is_err());
    }

    #[test]
    fn a_value_cannot_add_tags_fields_or_points() {
        let line = render(
            "${v},t=${v} ${v}=${s}",
            &json!({"v": r"a\b,c=d e", "s": "\\\"\nm v=1"}),
        );
        let name = r"a\b\,c\=d\ e";
        let expected = format!("a\\b\\,c=d\\ e,t={name} {name}=\"\\\\\\\"\nm v=1\" 7\n");
        assert_eq!(line.unwrap(), expected);
        for (syntax, text) in [
            ("m,t=${v} v=1", "a\nb"),
            ("m,t=${v} v=1", "a\\"),
            ("m,t=${v} v=1", "a\\,b=c"),
            ("${v} v=1", "#a"),
            ("m ${v}=1", "a\""),
            ("m v=${v}i", "1i,w=2"),
            ("m v=1 ${v}", "1\nm v=2"),
            ("m v=1 ${v}", "1704067200000000"),
        ] {
            assert!(
                render(syntax, &json!({"v": text})).is_err(),
                "{syntax}: {text}"
            );
        }
    }

    #[test]
    fn malformed_syntax_is_refused() {
        for syntax in ["", "m", "m v", "m,t v=1", "m v=", "m v=1 2 3"] {
            let lines = Lines::new(&Templated::literal(syntax), Precision::Ms);
            assert!(lines.is_err(), "{syntax}");
        }
    }
}
