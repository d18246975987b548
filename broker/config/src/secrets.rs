//! Hiding the secrets in a document, and putting them back into one that was edited.

mod shown;

use serde_json::Value;
use wire_text::is_inline_pem;

pub use self::shown::{for_viewer, scrubbed};
use crate::files::is_private_key_field;

pub use broker_values::REDACTED;

/// A field holds a secret if its name contains one of these, in any case and with `-` for `_`.
const SECRET_NAMES: [&str; 10] = [
    "password",
    "passphrase",
    "secret",
    "token",
    "authorization",
    "cookie",
    "api_key",
    "apikey",
    "credential",
    "private_key",
];

/// Fields whose values are sent to a server, and can be credentials whatever they are called.
const REQUEST_FIELDS: [&str; 2] = ["body", "headers"];

fn has_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('-', "_");
    SECRET_NAMES.iter().any(|part| name.contains(part))
}

/// Whether the text at a field is a private key, even a damaged or misplaced one.
pub(crate) fn is_private_key(name: &str, text: &str) -> bool {
    is_inline_pem(text) && (is_private_key_field(name) || text.contains("PRIVATE KEY"))
}

/// Whether an error message may quote `text`, an invalid value of the field `name`.
pub(crate) fn is_quotable(name: &str, text: &str) -> bool {
    !REQUEST_FIELDS.contains(&name) && !is_inline_pem(text)
}

/// Whether the text at a field must not be shown.
pub(crate) fn is_secret(name: &str, text: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let authority = text
        .split_once("://")
        .and_then(|(_, rest)| rest.split('/').next());
    let has_userinfo = ["url", "uri", "server"]
        .iter()
        .any(|part| name.contains(part))
        && authority.is_some_and(|authority| authority.contains('@'));
    let is_reference = text.is_empty() || text.starts_with("file://");
    (has_secret_name(&name) && !is_reference) || has_userinfo || is_private_key(&name, text)
}

/// `value` with [`REDACTED`] in place of its secrets.
#[must_use]
pub fn redacted(value: &Value) -> Value {
    redact("", value)
}

fn redact(name: &str, value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            // Everything nested in a secret field is secret.
            let outer = has_secret_name(name).then_some(name);
            let field = |(name, value): (&String, &Value)| {
                (name.clone(), redact(outer.unwrap_or(name), value))
            };
            Value::Object(fields.iter().map(field).collect())
        }
        Value::Array(items) => items.iter().map(|item| redact(name, item)).collect(),
        Value::String(text) if is_secret(name, text) => REDACTED.into(),
        Value::Number(number) if is_secret(name, &number.to_string()) => REDACTED.into(),
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => value.clone(),
    }
}

/// Replaces each [`REDACTED`] in `edited` by what `former` has at the same place.
pub fn restore_secrets(edited: &mut Value, former: &Value) {
    match edited {
        Value::Object(fields) => {
            for (name, value) in fields {
                restore_secrets(value, &former[name]);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                restore_secrets(item, &former[index]);
            }
        }
        Value::String(text) if text == REDACTED && !former.is_null() => *edited = former.clone(),
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

pub(crate) fn has_redacted(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().any(has_redacted),
        Value::Array(items) => items.iter().any(has_redacted),
        Value::String(text) => text == REDACTED,
        Value::Number(_) | Value::Bool(_) | Value::Null => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_hidden_and_restored() {
        let document = json!({
            "password": 1234,
            "url": "http://ada:pw@db/x",
            "server": "db:5432",
            "headers": {"X-Api-Key": "k", "Authorization": "Bearer b", "accept": "a@b"},
            "secret_access_key": "file:///run/key",
            "ssl": {"keyfile": "Bag Attributes\n-----BEGIN PRIVATE KEY-----"},
            "credentials": {"id": "k"},
        });
        let mut shown = redacted(&document);
        let expected = json!({
            "password": REDACTED,
            "url": REDACTED,
            "server": "db:5432",
            "headers": {"X-Api-Key": REDACTED, "Authorization": REDACTED, "accept": "a@b"},
            "secret_access_key": "file:///run/key",
            "ssl": {"keyfile": REDACTED},
            "credentials": {"id": REDACTED},
        });
        assert_eq!(shown, expected);
        restore_secrets(&mut shown, &document);
        assert_eq!(shown, document);
    }
}
