//! A template for JSON, in which a placeholder is part of a string or exactly one value.

use serde::de::IgnoredAny;
use shard_rules::{Output, Template};

use crate::skeleton::{Datum, HOLE, Skeleton};

/// A compiled template.
#[derive(Debug)]
pub(crate) struct JsonTemplate {
    fields: Vec<Field>,
    tail: String,
}

#[derive(Debug)]
struct Field {
    before: String,
    template: Template,
    place: Place,
}

/// Where a placeholder stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// Outside of quotes.
    Value,
    /// Alone in the quotes of a value, which are not part of the text around it.
    WholeString,
    InString,
    /// In a string, after a backslash that would escape its first character.
    AfterBackslash,
}

impl JsonTemplate {
    /// A template that always gives a JSON object.
    pub(crate) fn new(skeleton: Skeleton) -> Result<Self, String> {
        let (template, mut sample) = (Self::split(skeleton), String::new());
        for field in &template.fields {
            sample.push_str(&field.before);
            // These samples make the JSON invalid if the placeholder is inside an escape sequence or a number.
            sample.push_str(match field.place {
                Place::Value | Place::WholeString => "{}",
                Place::InString | Place::AfterBackslash => "x",
            });
        }
        serde_json::from_str::<serde_json::Map<_, _>>(&(sample + &template.tail))
            .map_err(|error| format!("expected a JSON object: {error}"))?;
        Ok(template)
    }

    /// The template of a request body, if its text begins and ends like JSON. It may have several documents.
    pub(crate) fn of_body(skeleton: Skeleton) -> Option<Self> {
        let text = skeleton.text.trim();
        let is_json = text.starts_with(['{', '[', '"']) && text.ends_with(['}', ']', '"']);
        is_json.then(|| Self::split(skeleton))
    }

    fn split(Skeleton { text, fields }: Skeleton) -> Self {
        let (mut is_in_string, mut compiled) = (false, Vec::new());
        let mut literals = text.split(HOLE);
        let mut before = literals.next().unwrap_or_default();
        for (template, mut after) in fields.into_iter().zip(literals) {
            let (mut is_escaped, mut is_quote) = (false, false);
            for c in before.chars() {
                is_quote = c == '"' && !is_escaped;
                is_in_string ^= is_quote;
                is_escaped = c == '\\' && !is_escaped;
            }
            let closed = after.strip_prefix('"');
            let closed = closed.filter(|rest| is_quote && !rest.trim_start().starts_with(':'));
            let place = match closed {
                _ if !is_in_string => Place::Value,
                Some(rest) => {
                    (before, after, is_in_string) = (&before[..before.len() - 1], rest, false);
                    Place::WholeString
                }
                None if is_escaped => Place::AfterBackslash,
                None => Place::InString,
            };
            compiled.push(Field {
                before: before.to_owned(),
                template,
                place,
            });
            before = after;
        }
        Self {
            fields: compiled,
            tail: before.to_owned(),
        }
    }

    /// The object, on one line.
    pub(crate) fn render(&self, output: &Output<'_>) -> Result<String, String> {
        let json = self.text(output)?;
        if !json.trim_start().starts_with('{') {
            return Err("the template does not give a JSON object".to_owned());
        }
        Ok(one_line(&json))
    }

    /// The text, with only the template's own line breaks.
    ///
    /// Outside of quotes, a string that is valid JSON is inserted as that value.
    pub(crate) fn text(&self, output: &Output<'_>) -> Result<String, String> {
        let mut json = String::new();
        for field in &self.fields {
            json.push_str(&field.before);
            if field.place == Place::AfterBackslash {
                json.push('\\');
            }
            let Some(text) = Datum::of(&field.template, output)?.into_text()? else {
                json.push_str("null");
                continue;
            };
            match field.place {
                Place::Value if serde_json::from_str::<IgnoredAny>(&text).is_ok() => {
                    json.push_str(&one_line(&text));
                }
                Place::Value | Place::WholeString => json.push_str(&quoted(&text)),
                Place::InString | Place::AfterBackslash => {
                    let string = quoted(&text);
                    json.push_str(&string[1..string.len() - 1]);
                }
            }
        }
        json.push_str(&self.tail);
        Ok(json)
    }
}

/// In valid JSON, line breaks are white space.
pub(crate) fn one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// `text` as a JSON string.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::harness::{with_binary, with_output};
    use crate::setting::Templated;

    fn compile(source: &'static str) -> Result<JsonTemplate, String> {
        JsonTemplate::new(Skeleton::new(&Templated::literal(source))?)
    }

    fn render(source: &'static str, fields: &Value) -> Result<String, String> {
        with_output(fields, |output| compile(source).unwrap().render(output))
    }

    #[test]
    fn a_value_cannot_add_members_or_rows() {
        for text in [r#"", "admin": "1"#, "1, \"admin\": 1", "{}}\n{", "\\", ""] {
            let json = render(r#"{"a": "\"${v}", "b": ${v}}"#, &json!({"v": text})).unwrap();
            let parsed: Value = serde_json::from_str(&json).unwrap();
            assert_eq!(parsed, json!({"a": format!("\"{text}"), "b": text}));
        }
    }

    #[test]
    fn a_value_keeps_its_type_and_json_text_is_embedded() {
        let fields = json!({"n": 1.5, "map": {"a": [true]}, "text": "{\"b\":\n2}"});
        let json = render(r#"{"x": [${n}, ${map}, ${text}, ${none}]}"#, &fields);
        assert_eq!(
            json.unwrap(),
            r#"{"x": [1.5, {"a":[true]}, {"b": 2}, null]}"#
        );
        assert_eq!(render("${text}", &fields).unwrap(), r#"{"b": 2}"#);
        assert!(render("${n}", &fields).is_err());
    }

    #[test]
    fn a_missing_value_is_null_also_in_quotes() {
        let source = r#"{"a": "${x}", "${k}": "${n}", "c": "<${x}>", "d": "${n}${n}"}"#;
        let json = render(source, &json!({"k": "b", "n": 1})).unwrap();
        assert_eq!(json, r#"{"a": null, "b": "1", "c": "<null>", "d": "11"}"#);
    }

    #[test]
    fn bytes_that_are_not_text_are_rejected_wherever_they_are() {
        for source in [
            "${.}",
            r#"{"a": ${raw}}"#,
            r#"{"a": "${raw}"}"#,
            r#"{"a": "${.}"}"#,
        ] {
            let error = with_binary(|output| compile(source).unwrap().render(output));
            assert!(error.unwrap_err().contains("not UTF-8"), "{source}");
        }
    }

    #[test]
    fn a_template_that_a_value_could_break_is_refused() {
        for source in [
            r#"{"a": "\${v}"}"#,
            r#"{"a": "\u00${v}"}"#,
            r#"{"a": 1${v}}"#,
            "{${v}: 1}",
            "[${v}]",
            "",
        ] {
            assert!(compile(source).is_err(), "{source}");
        }
    }
}
