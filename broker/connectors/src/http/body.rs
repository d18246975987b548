//! The `body` of an HTTP action.

use bytes::Bytes;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use shard_rules::Output;

use crate::json_template::JsonTemplate;
use crate::setting::Templated;
use crate::skeleton::Skeleton;

/// A template whose values are escaped if it is written as JSON and sent as JSON.
pub(super) struct Body {
    plain: Templated,
    json: Option<JsonTemplate>,
}

impl Body {
    pub(super) fn new(plain: Templated) -> Self {
        let json = Skeleton::new(&plain).ok().and_then(JsonTemplate::of_body);
        Self { plain, json }
    }

    pub(super) fn render(&self, output: &Output<'_>, is_json: bool) -> Result<Bytes, String> {
        match &self.json {
            Some(json) if is_json => json.text(output).map(Bytes::from),
            Some(_) | None => self.plain.bytes(output).map(Bytes::from),
        }
    }
}

/// Whether the content type in `headers` is some kind of JSON.
pub(super) fn is_json(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    media_type.is_some_and(|it| it.to_ascii_lowercase().contains("json"))
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;
    use serde_json::json;

    use super::*;
    use crate::harness::{with_binary, with_output};

    const JSON: &str = "application/json";

    fn render(source: &'static str, kind: &'static str, it: &Output<'_>) -> Result<Bytes, String> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]);
        Body::new(Templated::literal(source)).render(it, is_json(&headers))
    }

    #[test]
    fn values_are_escaped_only_in_json_that_is_sent_as_json() {
        let fields = json!({"v": "\",\"", "n": 7, "doc": "[1,\n2]"});
        for (source, kind, expected) in [
            (
                r#"{"a": "${v}", "b": ${v}}"#,
                JSON,
                // Outside of quotes, text that is JSON is inserted as that one value.
                r#"{"a": "\",\"", "b": ","}"#,
            ),
            (
                r#"[${none}, "${none}", ${n}000]"#,
                JSON,
                "[null, null, 7000]",
            ),
            (r#"["c:\${v}"]"#, JSON, r#"["c:\\\",\""]"#),
            ("{}\n[${doc}]\n", "application/x-ndjson", "{}\n[[1, 2]]\n"),
            (r#"{"a": "${v}"}"#, "text/plain", r#"{"a": "",""}"#),
            ("${v}", JSON, r#"",""#),
            ("[${n}] ${v}", JSON, r#"[7] ",""#),
        ] {
            let body = with_output(&fields, |output| render(source, kind, output));
            assert_eq!(body.unwrap(), expected, "{source}");
        }
    }

    #[test]
    fn binary_data_is_sent_unchanged_or_rejected() {
        let body = |source| with_binary(|output| render(source, JSON, output));
        assert_eq!(body("${raw}").unwrap(), &b"\xff\x01"[..]);
        assert!(body("${.}").unwrap_err().contains("`raw` is not UTF-8"));
        assert!(body(r#"{"a": "${raw}"}"#).is_err());
    }
}
