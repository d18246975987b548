//! Hiding the secrets in a document, and putting them back into one that was edited.

mod pasted;
mod request;
mod shown;
mod url;

use serde_json::Value;
use wire_text::is_inline_pem;

pub(crate) use self::pasted::pasted_masks;
pub(crate) use self::request::masked_request;
use self::request::without_path;
pub use self::shown::{for_viewer, scrubbed};
use self::url::masked_url;
use crate::files::is_private_key_field;

pub use broker_values::REDACTED;

/// A field holds a secret if its name contains one of these, in any case and with `-` for `_`.
const SECRET_NAMES: [&str; 11] = [
    "passwd",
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

/// A header, a field of a body or a query parameter is also a secret if a word of its name ends with one of these.
const SECRET_WORDS: [&str; 8] = [
    "auth",
    "authentication",
    "jwt",
    "key",
    "pass",
    "pwd",
    "sig",
    "signature",
];

/// Fields whose values are sent to a server, and can be credentials whatever they are called.
const REQUEST_FIELDS: [&str; 2] = ["body", "headers"];

/// Fields with prose for people, which is never sent to a server.
const DESCRIPTIONS: [&str; 2] = ["desc", "description"];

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

/// Whether `text` is a secret as the header, body field or query parameter `name`.
fn is_secret_parameter(name: &str, text: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(['-', '_', '.']);
    let is_named = has_secret_name(&name)
        || words.any(|word| SECRET_WORDS.iter().any(|it| word.ends_with(it)));
    let is_placeholder = text.starts_with("${") && text.find('}') == Some(text.len() - 1);
    is_named && !is_placeholder
}

/// What is shown in place of text that is a secret in any field: a private key, or a URL with credentials.
pub(crate) fn masked_content(name: &str, text: &str) -> Option<String> {
    if is_private_key(name, text) {
        return Some(REDACTED.to_owned());
    }
    masked_url(text)
}

/// What is shown in place of the text at a field, if it has a secret. `in_request` is true inside headers or a body.
pub(crate) fn masked(name: &str, text: &str, in_request: bool) -> Option<String> {
    let is_named = if in_request {
        is_secret_parameter(name, text)
    } else {
        has_secret_name(name)
    };
    let is_reference = text.is_empty() || text.starts_with("file://");
    if is_named && !is_reference {
        return Some(REDACTED.to_owned());
    }
    if !in_request && DESCRIPTIONS.contains(&name) && !is_private_key(name, text) {
        return None;
    }
    masked_content(&name.to_ascii_lowercase(), text)
}

/// Whether `text` is [`REDACTED`], or a URL with that in place of a credential or of its path.
#[must_use]
pub fn is_masked(text: &str) -> bool {
    let start = text.strip_suffix(REDACTED);
    start.is_some_and(|it| it.is_empty() || it.ends_with('/'))
        || text.contains(REDACTED) && masked_url(text).is_some()
}

/// `value` with [`REDACTED`] in place of its secrets.
#[must_use]
pub fn redacted(value: &Value) -> Value {
    redact("", value, false)
}

fn redact(name: &str, value: &Value, in_request: bool) -> Value {
    let shown =
        |text: &str| masked(name, text, in_request).map_or_else(|| value.clone(), Value::String);
    match value {
        Value::Object(fields) => {
            // Everything nested in a secret field is secret.
            let outer = has_secret_name(name).then_some(name);
            let in_request = in_request || REQUEST_FIELDS.contains(&name);
            let field = |(name, value): (&String, &Value)| {
                (
                    name.clone(),
                    redact(outer.unwrap_or(name), value, in_request),
                )
            };
            Value::Object(fields.iter().map(field).collect())
        }
        Value::Array(items) => items
            .iter()
            .map(|it| redact(name, it, in_request))
            .collect(),
        Value::String(text) => shown(text),
        Value::Number(number) => shown(&number.to_string()),
        Value::Bool(_) | Value::Null => value.clone(),
    }
}

/// Replaces each [`REDACTED`] in `edited` by what `former` has at the same place. A masked URL must be otherwise unchanged.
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
        Value::String(text) if former.as_str().is_some_and(|url| stands_for(text, url)) => {
            *edited = former.clone();
        }
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

/// Whether `shown` is a masked form of `url`.
fn stands_for(shown: &str, url: &str) -> bool {
    masked_url(url).as_deref() == Some(shown) || without_path(url) == shown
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
mod tests;
