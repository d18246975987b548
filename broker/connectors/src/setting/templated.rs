//! A setting that is a template.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_rules::{Output, Template};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// Text with `${...}` placeholders for the fields of a rule's output.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct Templated {
    /// A string, or a number or a boolean, which stands for its text.
    written: Value,
    template: Template,
}

/// A part of a template.
#[derive(Clone, Debug)]
pub enum Piece {
    /// Literal text.
    Text(String),
    /// One placeholder.
    Placeholder(Templated),
}

impl Templated {
    /// A default value.
    ///
    /// # Panics
    ///
    /// If `source` is malformed.
    #[must_use]
    pub fn literal(source: &'static str) -> Self {
        Self::try_from(Value::from(source)).expect("a default is well-formed")
    }

    /// The text as it was written.
    #[must_use]
    pub fn source(&self) -> String {
        let text = self.written.as_str();
        text.map_or_else(|| self.written.to_string(), str::to_owned)
    }

    /// The compiled template.
    #[must_use]
    pub const fn template(&self) -> &Template {
        &self.template
    }

    /// Its literal text and its placeholders, in order, for an action that escapes or binds values.
    #[must_use]
    pub fn pieces(&self) -> Vec<Piece> {
        let source = self.source();
        let (mut pieces, mut rest) = (Vec::new(), source.as_str());
        while let Some(start) = rest.find("${") {
            pieces.extend((start > 0).then(|| Piece::Text(rest[..start].to_owned())));
            rest = &rest[start..];
            // A quoted key may contain a brace: the placeholder is the shortest prefix that compiles.
            let mut prefixes = rest.match_indices('}').map(|(end, _)| &rest[..=end]);
            let found = prefixes.find_map(|it| Some((it, Self::try_from(Value::from(it)).ok()?)));
            let Some((text, placeholder)) = found else {
                break;
            };
            pieces.push(match text {
                "${$}" => Piece::Text("$".to_owned()),
                _ => Piece::Placeholder(placeholder),
            });
            rest = &rest[text.len()..];
        }
        pieces.extend((!rest.is_empty()).then(|| Piece::Text(rest.to_owned())));
        pieces
    }

    /// The bytes for `output`.
    ///
    /// # Errors
    ///
    /// A limit of the rule language is exceeded, or a path enters malformed JSON.
    pub fn bytes(&self, output: &Output<'_>) -> Result<Vec<u8>, String> {
        let bytes = self.template.render(output).map(<[u8]>::to_vec);
        bytes.map_err(|error| error.to_string())
    }

    /// The text for `output`.
    ///
    /// # Errors
    ///
    /// As for [`Templated::bytes`], or the result is not UTF-8.
    pub fn text(&self, output: &Output<'_>) -> Result<String, String> {
        let text = String::from_utf8(self.bytes(output)?);
        text.map_err(|_| format!("`{}` does not give UTF-8 text", self.source()))
    }
}

impl TryFrom<Value> for Templated {
    type Error = String;

    fn try_from(written: Value) -> Result<Self, String> {
        let template = match &written {
            Value::String(text) => Template::compile(text),
            Value::Number(_) | Value::Bool(_) => Template::compile(&written.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => {
                return Err("expected a template string".to_owned());
            }
        };
        let template = template.map_err(|error| error.to_string())?;
        Ok(Self { written, template })
    }
}

impl PartialSchema for Templated {
    fn schema() -> RefOr<Schema> {
        broker_values::string_schema("template")
    }
}

impl ToSchema for Templated {}

impl From<Templated> for Value {
    fn from(templated: Templated) -> Self {
        templated.written
    }
}
