//! Converts between configuration trees and JSON.

use serde_json::{Map, Value};

use crate::document::parse_value;
use crate::limits::DEPTH_MAX;
use crate::node::{Content, Form, Node, Scalar};
use crate::{KEYS_MAX, LoadError, Origin};

/// Parses a HOCON value and converts it to JSON.
///
/// # Errors
///
/// If `text` is not a valid value.
pub fn json_of(text: &str) -> Result<Value, LoadError> {
    let node = parse_value(text, &Origin::Default);
    node.map(json).map_err(|finding| LoadError {
        findings: vec![finding],
    })
}

/// Parses a compact JSON object, as the API stores it, several times faster than the HOCON parser.
///
/// `None` if that parser could read it differently, or refuse it.
pub(crate) fn plain_object(text: &str, origin: &Origin) -> Option<Node> {
    // A text shorter than `KEYS_MAX` bytes cannot exceed the key limit.
    if !text.starts_with("{\"") || text.len() >= KEYS_MAX {
        return None;
    }
    let value: Value = serde_json::from_str(text).ok()?;
    // Then no key is repeated, and numbers are as they were written.
    let is_canonical = serde_json::to_vec(&value).ok()? == text.as_bytes();
    is_canonical.then(|| node(value, origin, 1))?
}

fn node(value: Value, origin: &Origin, depth: usize) -> Option<Node> {
    if depth >= DEPTH_MAX {
        return None;
    }
    let scalar = |raw, form| Content::Scalar(Scalar { raw, form });
    let below = |value| node(value, origin, depth + 1);
    let content = match value {
        Value::Null => scalar("null".to_owned(), Form::Null),
        Value::Bool(value) => scalar(value.to_string(), Form::Boolean),
        Value::Number(number) => scalar(number.as_i64()?.to_string(), Form::Number),
        Value::String(text) => scalar(text, Form::Text),
        Value::Array(items) => Content::List(items.into_iter().map(below).collect::<Option<_>>()?),
        Value::Object(fields) => {
            let fields = fields
                .into_iter()
                .map(|(name, it)| Some((name, below(it)?)));
            Content::Object(fields.collect::<Option<_>>()?)
        }
    };
    let origin = origin.clone();
    Some(Node { content, origin })
}

pub(crate) fn json(node: Node) -> Value {
    match node.content {
        Content::List(items) => items.into_iter().map(json).collect(),
        Content::Object(fields) => {
            let fields = fields.into_iter();
            let fields = fields.map(|(name, node)| (name, json(node)));
            Value::Object(fields.collect::<Map<_, _>>())
        }
        Content::Scalar(Scalar { raw, form }) => match form {
            Form::Boolean | Form::Null | Form::Number => {
                // Keep it as a string if JSON would change its spelling.
                let value = serde_json::from_str::<Value>(&raw).ok();
                let written = value.as_ref().map(Value::to_string);
                let value = value.filter(|_| written.as_ref() == Some(&raw));
                value.unwrap_or(Value::String(raw))
            }
            Form::Text => Value::String(raw),
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_of_the_api_is_read_as_the_hocon_parser_reads_it() {
        let origin = Origin::Default;
        let object = json!({"a.b": [-1, null, {"c": true}, []], "d": "${x}\n\"é\u{1} #//", "e": {}, "f": "1"});
        let by_parser = parse_value(&format!("{object:#}"), &origin).ok();
        assert!(by_parser.is_some());
        assert_eq!(plain_object(&object.to_string(), &origin), by_parser);
        let deep = format!("{}1{}", "{\"a\":".repeat(DEPTH_MAX), "}".repeat(DEPTH_MAX));
        for text in [r#"{"a":{"b":1},"a":{"c":2}}"#, r#"{"a":1.50}"#, &deep] {
            assert_eq!(plain_object(text, &origin), None, "{text}");
        }
    }

    #[test]
    fn values_are_written_as_in_a_file() {
        for (text, expected) in [
            (
                "[{ file = users, enable = true }, { file = \"a b\" }]",
                json!([{"file": "users", "enable": true}, {"file": "a b"}]),
            ),
            ("[3.1.1, 5.0]", json!(["3.1.1", 5.0])),
            (
                "{ a { b : 10MB }, c : 1.50 }",
                json!({"a": {"b": "10MB"}, "c": "1.50"}),
            ),
            ("null", json!(null)),
        ] {
            assert_eq!(json_of(text).ok(), Some(expected), "{text}");
        }
        for text in ["[a", "{ a = }}", "[${HOME}]"] {
            assert!(json_of(text).is_err(), "{text}");
        }
    }
}
