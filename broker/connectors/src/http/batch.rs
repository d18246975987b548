//! Request bodies that carry several messages.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::json_template::{one_line, quoted};

/// How the bodies of messages are joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum BatchFormat {
    JsonArray,
    Lines,
}

impl BatchFormat {
    /// Joins [elements](element). The result has at most one more byte for each, and one besides.
    pub(super) fn join<'a>(self, elements: impl Iterator<Item = &'a [u8]>) -> Bytes {
        let (mut body, separator, end) = match self {
            Self::JsonArray => (vec![b'['], b',', b']'),
            Self::Lines => (Vec::new(), b'\n', b'\n'),
        };
        for (index, element) in elements.enumerate() {
            body.extend((index > 0).then_some(separator));
            body.extend_from_slice(element);
        }
        body.push(end);
        body.into()
    }
}

/// A message's body as exactly one line, and with `is_json` as exactly one JSON value.
pub(super) fn element(body: &Bytes, is_json: bool) -> Result<Bytes, String> {
    let has_break = |bytes: &[u8]| bytes.contains(&b'\n') || bytes.contains(&b'\r');
    if !is_json {
        let line = body
            .strip_suffix(b"\r\n")
            .or_else(|| body.strip_suffix(b"\n"));
        let line = line.unwrap_or(body);
        if has_break(line) {
            return Err(
                "the body has a line break, so it cannot be one line of a batch".to_owned(),
            );
        }
        return Ok(body.slice_ref(line));
    }
    let text = str::from_utf8(body)
        .map_err(|_| "the body is not UTF-8, so it cannot be part of a JSON batch")?;
    Ok(if serde_json::from_str::<IgnoredAny>(text).is_err() {
        quoted(text).into()
    } else if has_break(body) {
        one_line(text).into()
    } else {
        body.clone()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn each_body_is_exactly_one_value() {
        let bodies = ["{\"a\":\r\n1}", "1,2", "{}\n{}", "],[", "\"", ""];
        let expected = json!([{"a": 1}, "1,2", "{}\n{}", "],[", "\"", ""]);
        let elements = bodies.map(|it| element(&it.into(), true).unwrap());
        let join = |format: BatchFormat| format.join(elements.iter().map(|it| &it[..]));
        let parse = |json: &[u8]| serde_json::from_slice::<Value>(json).unwrap();
        assert_eq!(parse(&join(BatchFormat::JsonArray)), expected);
        let lines = join(BatchFormat::Lines);
        let lines = lines.split_inclusive(|it| *it == b'\n');
        assert_eq!(lines.map(parse).collect::<Value>(), expected);
        assert!(element(&vec![0xff].into(), true).is_err());
    }

    #[test]
    fn plain_text_is_unchanged_and_cannot_add_a_line() {
        let line = |text: &'static str| element(&text.into(), false);
        for text in ["a \"b\"", "a \"b\"\n", "a \"b\"\r\n"] {
            assert_eq!(line(text).unwrap(), "a \"b\"");
        }
        for text in ["a\nb", "a\rb", "a\n\n"] {
            assert!(line(text).is_err(), "{text:?}");
        }
    }
}
