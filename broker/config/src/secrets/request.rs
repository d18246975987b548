//! The parts of outgoing requests that may authenticate them, whatever they are called.

use serde_json::Value;

use super::{REDACTED, REQUEST_FIELDS, masked};
use crate::check::segment;
use crate::field::join;
use crate::value::{Pairs, literal};
use crate::{Effective, json_of};

/// Any other header can be a credential.
const PUBLIC_HEADERS: [&str; 2] = ["accept", "content-type"];

/// What is shown in place of the scalar at `path`, if it may authenticate an outgoing request. An export hides all of it.
pub(crate) fn masked_request(path: &str, text: &str, is_string: bool) -> Option<String> {
    if text.is_empty() || text.starts_with("file://") {
        return None;
    }
    let name = path.rsplit('.').next().unwrap_or_default();
    // Chat services keep their secret in the path.
    if name == "url" && path.starts_with("connectors.http.") {
        return Some(without_path(text));
    }
    let is_path = name == "path" && path.starts_with("actions.http.");
    // A rule or connector can be named `headers`, and a mask cannot stand for its numbers and booleans.
    let is_header = is_string
        && path.contains(".headers.")
        && !PUBLIC_HEADERS.contains(&name.to_ascii_lowercase().as_str());
    // An action's body is a template in any format, so each word may be the name of a field.
    let mut words = text.split(|it: char| !it.is_ascii_alphanumeric());
    let is_body = name == "body" && words.any(|word| masked(word, text, true).is_some());
    (is_path || is_header || is_body).then(|| REDACTED.to_owned())
}

/// `url` with [`REDACTED`] in place of its path and query, if it has any.
pub(super) fn without_path(url: &str) -> String {
    let host = url.find("://").map_or(0, |at| at + 3);
    match url[host..]
        .find(['/', '?'])
        .map(|at| url.split_at(host + at))
    {
        Some((origin, rest)) if rest != "/" => format!("{origin}/{REDACTED}"),
        Some(_) | None => url.to_owned(),
    }
}

impl Effective {
    /// The value as it may leave the broker: without anything that [`crate::Export`] treats as a secret.
    #[must_use]
    pub fn masked(&self) -> Self {
        let name = self.path.rsplit('.').next().unwrap_or_default();
        let text = match serde_json::from_str(&self.text) {
            Ok(document @ Value::Object(_)) => mask(&self.path, &document).to_string(),
            _ if REQUEST_FIELDS.contains(&name) => {
                self.masked_field().unwrap_or_else(|| self.text.clone())
            }
            _ => self.text.clone(),
        };
        Self {
            text,
            ..self.clone()
        }
    }

    /// The masked headers or body of a section as HOCON, if they have a secret.
    fn masked_field(&self) -> Option<String> {
        // What cannot be parsed cannot be shown in part.
        let Ok(value) = json_of(&self.text) else {
            return Some(literal(REDACTED));
        };
        let shown = Some(mask(&self.path, &value)).filter(|it| *it != value)?;
        let Value::Object(fields) = shown else {
            return Some(literal(REDACTED));
        };
        let pairs = fields.into_iter().map(|(name, value)| {
            let text = value.as_str().map(str::to_owned);
            (name, text.unwrap_or_else(|| value.to_string()))
        });
        Some(Pairs(pairs.collect()).to_string())
    }
}

fn mask(path: &str, value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(name, it)| (name.clone(), mask(&join(path, &segment(name)), it)))
            .collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, it)| mask(&format!("{path}[{index}]"), it))
            .collect(),
        Value::String(text) => {
            masked_request(path, text, true).map_or_else(|| value.clone(), Value::String)
        }
        Value::Bool(_) | Value::Null | Value::Number(_) => value.clone(),
    }
}
