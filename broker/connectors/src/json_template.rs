//! A template for a JSON object, in which a placeholder is part of a string or exactly one value.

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
    is_in_string: bool,
}

impl JsonTemplate {
    pub(crate) fn new(Skeleton { text, fields }: Skeleton) -> Result<Self, String> {
        let (mut is_in_string, mut is_escaped) = (false, false);
        let (mut literals, mut sample) = (text.split(HOLE), String::new());
        let mut compiled = Vec::new();
        for (template, before) in fields.into_iter().zip(&mut literals) {
            for c in before.chars() {
                is_in_string ^= c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
            }
            sample.push_str(before);
            // No escape sequence can take an `x`, and no number a brace.
            sample.push_str(if is_in_string { "x" } else { "{}" });
            compiled.push(Field {
                before: before.to_owned(),
                template,
                is_in_string,
            });
        }
        let tail = literals.next().unwrap_or_default().to_owned();
        serde_json::from_str::<serde_json::Map<_, _>>(&(sample + &tail))
            .map_err(|error| format!("expected a JSON object: {error}"))?;
        Ok(Self {
            fields: compiled,
            tail,
        })
    }

    /// The object, on one line.
    ///
    /// Outside of quotes, a string that is valid JSON is inserted as that value.
    pub(crate) fn render(&self, output: &Output<'_>) -> Result<String, String> {
        let mut json = String::new();
        for field in &self.fields {
            json.push_str(&field.before);
            let text = Datum::of(&field.template, output)?.into_text()?;
            match text {
                _ if field.is_in_string => {
                    let string = quoted(text.as_deref().unwrap_or("undefined"));
                    json.push_str(&string[1..string.len() - 1]);
                }
                None => json.push_str("null"),
                Some(text) if serde_json::from_str::<IgnoredAny>(&text).is_ok() => {
                    json.push_str(&text);
                }
                Some(text) => json.push_str(&quoted(&text)),
            }
        }
        json.push_str(&self.tail);
        if !json.trim_start().starts_with('{') {
            return Err("the template does not give a JSON object".to_owned());
        }
        // In valid JSON these are white space.
        Ok(json.replace(['\n', '\r'], " "))
    }
}

/// `text` as a JSON string.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::harness::with_output;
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
