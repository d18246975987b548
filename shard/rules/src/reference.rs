//! The reference page of functions, events and limits, made from the code.

use core::fmt::{Formatter, Result, from_fn};

use crate::functions::{GROUPS, UNSUPPORTED};
use crate::{Environment, Event, EventKind, Formats, Rule, Scratch, Value, limits};

const INTRODUCTION: &str = "\
# Rule SQL functions

This page is generated from the code of `shard/rules`, which also computes each result on it.
The examples run at 2024-01-01T00:00:00Z on a message to `t/a` with the payload
`{\"msg\":\"hello\"}`. Parameters in brackets are optional. An argument of the wrong type fails the
rule for that message.

## Values

- Strings hold text or binary data. A character is a Unicode code point.
- Integers have 128 bits, and overflow is an error. Floats are doubles, with about 16 digits. `/` always gives a float.
- A missing column, key or index is *undefined*. It is left out of a JSON object, is `null` in a
  JSON array, and is `undefined` in text. Comparing it with a defined value is false, even by `!=`.
- A string that is compared with a number must be numeric, and one that is compared with a boolean
  or `null` is compared with its name. Other types are ordered as in EMQX: numbers, `false`, `null`,
  `true`, maps, arrays, strings. So `payload.t > 40` holds if `t` is `null`; `is_num` excludes that.
- In JSON, a bare `nan`, `inf` or `infinity`, in any case and with or without `-`, reads as `null`.
  NUL bytes after the JSON text are ignored. A JSON Schema accepts neither.
- `IN`, `CASE x WHEN` and `contains` convert nothing: 1 differs from 1.0 and from `'1'`.
- `plugin_call(function[, argument, ...])` calls a function of a running [plugin](plugins.md).
";

const LIMITS: [(&str, usize); 11] = [
    ("Bytes of a statement or template", limits::SOURCE_BYTES_MAX),
    ("Nesting of expressions", limits::NESTING_MAX),
    ("Keys and indexes in a path", limits::PATH_STEPS_MAX),
    ("Fields, with `*` expanded", limits::FIELDS_MAX),
    ("Constant regular expressions", limits::PATTERNS_MAX),
    ("Bytes of a compiled pattern", limits::PATTERN_BYTES_MAX),
    ("Bytes of JSON input", limits::JSON_BYTES_MAX),
    ("Nesting of JSON input", limits::JSON_DEPTH_MAX),
    ("Nesting of a computed value", limits::VALUE_DEPTH_MAX),
    (
        "Steps per rule and message (default)",
        limits::STEPS_DEFAULT,
    ),
    (
        "Bytes per rule and message (default)",
        limits::BYTES_DEFAULT,
    ),
];

/// The reference of all functions, events and limits, in Markdown.
///
/// `formats` must have jq, and the schema `demo` that the page describes.
#[must_use]
pub fn reference_page(formats: &dyn Formats) -> String {
    from_fn(|f| write_page(f, formats)).to_string()
}

fn write_page(f: &mut Formatter<'_>, formats: &dyn Formats) -> Result {
    f.write_str(INTRODUCTION)?;
    for group in GROUPS {
        writeln!(f, "\n## {}\n\n{}\n", group.title, group.introduction)?;
        writeln!(f, "| Function | Description | Example | Result |")?;
        writeln!(f, "| --- | --- | --- | --- |")?;
        for function in group.functions {
            let (signature, summary) = (function.signature, function.summary);
            let example = function.example;
            let result =
                result_of(example, formats).unwrap_or_else(|error| format!("failed: {error}"));
            writeln!(
                f,
                "| `{signature}` | {summary} | `{example}` | `{result}` |"
            )?;
        }
    }
    writeln!(f, "\n## Unsupported EMQX functions\n")?;
    for (names, reason) in UNSUPPORTED {
        writeln!(f, "- `{}`: {reason}.", names.join("`, `"))?;
    }
    writeln!(
        f,
        "\n## Events and columns\n\n| `FROM` | Columns |\n| --- | --- |"
    )?;
    for &kind in EventKind::ALL {
        let from = match kind {
            EventKind::Publish => "a topic filter".to_owned(),
            EventKind::Source => "`$bridges/<type>:<name>`".to_owned(),
            _ => format!("`{}`", kind.topics().join("` or `")),
        };
        let columns: Vec<_> = kind.column_names().collect();
        writeln!(f, "| {from} | `{}` |", columns.join("`, `"))?;
    }
    writeln!(
        f,
        "\nA source has only the columns of its type; the others are undefined."
    )?;
    writeln!(f, "\n## Limits\n\n| Limit | Value |\n| --- | --- |")?;
    for (what, limit) in LIMITS {
        writeln!(f, "| {what} | {limit} |")?;
    }
    Ok(())
}

/// The value of `example` as JSON.
fn result_of(
    example: &str,
    formats: &dyn Formats,
) -> core::result::Result<String, Box<dyn core::error::Error>> {
    let rule = Rule::compile("example", &format!("SELECT {example} AS v FROM '#'"))?;
    let event = Event::Simulated {
        kind: EventKind::Publish,
        columns: b"{}",
    };
    let environment = Environment {
        formats: Some(formats),
        ..Environment::default()
    };
    let mut scratch = Scratch::new([1; 32]);
    let mut evaluation = scratch.begin(&event, &environment);
    let output = evaluation.run(&rule)?.next().ok_or("no output")?;
    if matches!(output.value().member(b"v"), Value::Undefined) {
        return Ok("undefined".to_owned());
    }
    let json = str::from_utf8(output.to_json()?)?;
    Ok(json[r#"{"v":"#.len()..json.len() - 1].to_owned())
}
