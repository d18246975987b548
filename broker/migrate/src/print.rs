//! Writes settings as HOCON.

use serde_json::Value;

/// The members of `tree`, each after a blank line.
pub(crate) fn print(tree: &Value) -> String {
    let mut out = String::new();
    for (name, value) in tree.as_object().into_iter().flatten() {
        out.push('\n');
        member(name, value, "", &mut out);
    }
    out
}

/// An upper bound on the keys that [`print`] writes.
pub(crate) fn count_keys(value: &Value) -> usize {
    let items = value.as_array().into_iter().flatten().map(count_keys);
    let members = value.as_object().into_iter().flatten();
    let members = members.map(|(_, value)| 1 + count_keys(value));
    items.chain(members).sum()
}

fn member(name: &str, mut value: &Value, indent: &str, out: &mut String) {
    out.extend([indent, &quote_if_needed(name)]);
    while let Some(fields) = value.as_object().filter(|fields| fields.len() == 1)
        && let Some((name, only)) = fields.iter().next()
    {
        out.extend([".", &quote_if_needed(name)]);
        value = only;
    }
    out.push_str(if value.is_object() { " " } else { " = " });
    write(value, indent, out);
    out.push('\n');
}

fn write(value: &Value, indent: &str, out: &mut String) {
    let deeper = format!("{indent}  ");
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            out.push_str("{\n");
            for (name, value) in fields {
                member(name, value, &deeper, out);
            }
            out.extend([indent, "}"]);
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            out.push_str("[\n");
            for item in items {
                out.push_str(&deeper);
                write(item, &deeper, out);
                out.push('\n');
            }
            out.extend([indent, "]"]);
        }
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                write(item, indent, out);
            }
            out.push(']');
        }
        Value::String(text) if is_block(text) => out.extend(["\"\"\"", text, "\"\"\""]),
        Value::String(text) => out.push_str(&quote_if_needed(text)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => {
            out.push_str(&value.to_string());
        }
    }
}

/// Whether a text has several lines, and needs no escaping between triple quotes.
fn is_block(text: &str) -> bool {
    let is_special = |it: char| it.is_control() && it != '\n';
    let has_quotes = text.contains("\"\"\"") || text.ends_with('"');
    text.contains('\n') && !has_quotes && !text.contains(is_special)
}

fn quote_if_needed(text: &str) -> String {
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphabetic())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
        && !["false", "include", "null", "true"]
            .iter()
            .any(|keyword| text.starts_with(keyword));
    if is_plain {
        text.to_owned()
    } else {
        Value::from(text).to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn any_text_reads_back(name in "[a-z.\" $-]{1,6}", text in "(true|null|[a-z0-9_\"\\\\\n\r #/${}~]){0,8}") {
            let tree = json!({"a": {&name: text, "list": [{"b": text}, {"c": [text, 1]}]}});
            let read = broker_config::json_of(&format!("{{{}}}", print(&tree)));
            prop_assert_eq!(read.ok(), Some(tree));
        }
    }
}
