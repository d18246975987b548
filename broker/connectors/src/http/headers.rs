//! The `headers` of an HTTP connector or action.

use std::collections::BTreeMap;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_rules::Output;
use utoipa::ToSchema;

use crate::setting::{Piece, REDACTED, Secret, Templated};

/// A header is a secret if its name contains one of these.
const SECRET_NAMES: [&str; 7] = [
    "authorization",
    "cookie",
    "password",
    "secret",
    "token",
    "api-key",
    "apikey",
];

/// The client derives these from the body.
const RESERVED: [&str; 2] = ["content-length", "transfer-encoding"];

/// HTTP headers. Values are templates.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "BTreeMap<String, Value>", into = "BTreeMap<String, Value>")]
#[schema(value_type = BTreeMap<String, String>)]
pub(super) struct Headers(Vec<Header>);

#[derive(Clone, Debug)]
struct Header {
    written: String,
    name: HeaderName,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Secret(Templated),
    Plain(Templated),
}

impl Headers {
    /// The text and the placeholders of all values.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece> {
        self.0.iter().flat_map(|header| {
            let (Content::Secret(template) | Content::Plain(template)) = &header.content;
            template.pieces()
        })
    }

    /// Sets these headers in `map`. A value that would end its line is an error.
    pub(super) fn render(&self, output: &Output<'_>, map: &mut HeaderMap) -> Result<(), String> {
        for Header { name, content, .. } in &self.0 {
            let (Content::Secret(template) | Content::Plain(template)) = content;
            let value = HeaderValue::from_bytes(&template.bytes(output)?);
            map.insert(name, value.map_err(|_| control_character(name))?);
        }
        Ok(())
    }
}

impl TryFrom<BTreeMap<String, Value>> for Headers {
    type Error = String;

    fn try_from(all: BTreeMap<String, Value>) -> Result<Self, String> {
        let header = |(written, value): (String, Value)| {
            let name = HeaderName::try_from(&written).ok();
            let name = name.filter(|name| !RESERVED.contains(&name.as_str()));
            let name = name.ok_or_else(|| format!("`{written}` cannot be set as a header"))?;
            let dashed = name.as_str().replace('_', "-");
            let content = if SECRET_NAMES.iter().any(|part| dashed.contains(part)) {
                // The template's own error would quote the secret.
                let template = |secret: Secret| {
                    Templated::try_from(Value::from(secret.expose()))
                        .map_err(|_| "the value has an invalid `${...}` placeholder".to_owned())
                };
                Secret::try_from(value)
                    .and_then(template)
                    .map(Content::Secret)
            } else {
                Templated::try_from(value).map(Content::Plain)
            };
            let content = content.map_err(|error| format!("{written}: {error}"))?;
            let (Content::Secret(template) | Content::Plain(template)) = &content;
            let is_bad =
                |it: &Piece| matches!(it, Piece::Text(it) if HeaderValue::from_str(it).is_err());
            if template.pieces().iter().any(is_bad) {
                return Err(control_character(&name));
            }
            Ok(Header {
                written,
                name,
                content,
            })
        };
        all.into_iter()
            .map(header)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl From<Headers> for BTreeMap<String, Value> {
    fn from(headers: Headers) -> Self {
        let shown = |header: Header| match header.content {
            Content::Secret(_) => (header.written, REDACTED.into()),
            Content::Plain(template) => (header.written, template.into()),
        };
        headers.0.into_iter().map(shown).collect()
    }
}

fn control_character(name: &HeaderName) -> String {
    format!("the value of the header `{name}` contains a control character")
}
