//! Parses HOCON text into a tree.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the enums are the parser's and may grow"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hocon::parser::{AstNode, parse_tokens};
use hocon::resolver::{InternalResolveOptions, resolve};
use hocon::{HoconValue, ScalarType};

use crate::grouping::group_fields;
use crate::limits::{self, LimitCheck};
use crate::locations::{self, Locations};
use crate::node::{Content, Form, Node, Scalar};
use crate::{Finding, Origin, json};

/// A file's text and its name.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// Parts of the parser's messages, and advice to add to them.
const HINTS: [(&str, &str); 3] = [
    ("unexpected character", "put the value in double quotes"),
    (
        "unexpected token after key",
        "write `key = value`; a mosquitto.conf must be translated first",
    ),
    (
        "same-kind operands",
        "is a value missing on the line above?",
    ),
];

/// Reads the text of an included file; none if it is not there.
pub(crate) type Reader<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// The tree of a configuration file and the files that it includes.
///
/// `environment` resolves `${NAME}` substitutions. `reader` reads the included files again, to find the
/// line of each key.
pub(crate) fn parse(
    source: &Source,
    environment: &BTreeMap<String, String>,
    reader: Reader<'_>,
) -> Result<Node, Vec<Finding>> {
    let origin = Origin::File {
        path: Arc::new(source.path.clone()),
        line: None,
    };
    let folder = source.path.parent().unwrap_or(Path::new(""));
    let tree = resolved(&source.text, (&origin, folder), environment).map_err(|it| vec![it])?;
    let locations = locations::find(source, reader);
    if !locations.findings.is_empty() {
        return Err(locations.findings);
    }
    Ok(node(tree, &mut Vec::new(), &locations, &origin))
}

/// The syntax tree of one text, which must be an object.
pub(crate) fn syntax(text: &str, origin: &Origin) -> Result<AstNode, Finding> {
    match hocon::tokenize(text).and_then(|tokens| parse_tokens(&tokens)) {
        Ok(tree @ AstNode::Object { .. }) => Ok(tree),
        Ok(_) => Err(Finding::new(
            origin,
            "expected keys and values, found a list",
        )),
        // The parser has a higher limit of its own.
        Err(error) if error.message.contains("nests deeper") => {
            Err(syntax_error(&limits::too_deep(), origin, error.line))
        }
        Err(error) => {
            let message = format!("{}, column {}", error.message, error.col);
            Err(syntax_error(&message, origin, error.line))
        }
    }
}

/// The value of a text, with includes and substitutions resolved.
fn resolved(
    text: &str,
    (origin, folder): (&Origin, &Path),
    environment: &BTreeMap<String, String>,
) -> Result<HoconValue, Finding> {
    let mut tree = LimitCheck::parse(text, (origin, folder), environment)?;
    group_fields(&mut tree);
    let options = InternalResolveOptions::new(environment.clone().into_iter().collect());
    resolve(tree, &options).map_err(|error| syntax_error(&error.message, origin, error.line))
}

/// The tree of a value alone, as in an environment variable.
pub(crate) fn parse_value(text: &str, origin: &Origin) -> Result<Node, Finding> {
    let is_quoted = text.starts_with(['{', '[', '"']);
    let plain = || Node {
        content: Content::Scalar(Scalar::text(text)),
        origin: origin.clone(),
    };
    if text.len() > limits::BYTES_MAX {
        return Err(Finding::new(origin, limits::too_large()));
    }
    // HOCON would read the `//` in a URL or in base64 as the start of a comment.
    if (text.contains("://") || text.contains("-----BEGIN")) && !is_quoted {
        return Ok(plain());
    }
    if let Some(node) = json::plain_object(text, origin) {
        return Ok(node);
    }
    // On a line of its own, so that a comment in the value ends with it.
    let field = format!("value = {text}\n");
    match resolved(&field, (origin, Path::new("")), &BTreeMap::new()) {
        Ok(HoconValue::Object(fields)) if fields.len() == 1 && fields.contains_key("value") => {
            let value = fields["value"].clone();
            Ok(node(value, &mut Vec::new(), &Locations::default(), origin))
        }
        Ok(_) => Err(Finding::new(origin, "holds more than one value")),
        // Accept unquoted text with reserved characters, such as `skein@host`, as a string.
        Err(_) if !is_quoted && !text.contains("${") => Ok(plain()),
        Err(finding) => Err(finding),
    }
}

fn syntax_error(message: &str, origin: &Origin, line: usize) -> Finding {
    let hint = HINTS.iter().find(|(part, _)| message.contains(part));
    let hint = hint.map_or_else(String::new, |(_, hint)| format!(": {hint}"));
    Finding::new(&origin.at_line(line), format!("{message}{hint}"))
}

/// Converts a parsed value to a tree with origins. `inherited` is used where a key has no location.
fn node(
    value: HoconValue,
    path: &mut Vec<String>,
    locations: &Locations,
    inherited: &Origin,
) -> Node {
    let origin = locations.at(path).unwrap_or_else(|| inherited.clone());
    let content = match value {
        HoconValue::Object(fields) => {
            return object(fields.into_iter().collect(), path, locations, &origin);
        }
        // A list can be concatenated from several places, so its items get the list's origin.
        HoconValue::Array(items) => Content::List(
            items
                .into_iter()
                .map(|item| node(item, &mut Vec::new(), &Locations::default(), &origin))
                .collect(),
        ),
        HoconValue::Scalar(scalar) => {
            let form = match scalar.value_type {
                ScalarType::Boolean => Form::Boolean,
                ScalarType::Null => Form::Null,
                ScalarType::Number => Form::Number,
                // Text, and whatever a later parser may add.
                _ => Form::Text,
            };
            Content::Scalar(Scalar {
                raw: scalar.raw,
                form,
            })
        }
        // Substitutions are resolved or an error; the rest of the enum is empty today.
        _ => Content::Scalar(Scalar {
            raw: String::new(),
            form: Form::Null,
        }),
    };
    Node { content, origin }
}

fn object(
    fields: BTreeMap<String, HoconValue>,
    path: &mut Vec<String>,
    locations: &Locations,
    origin: &Origin,
) -> Node {
    let field = |(name, value): (String, HoconValue)| {
        path.push(name.clone());
        let field = node(value, path, locations, origin);
        path.pop();
        (name, field)
    };
    let fields = fields.into_iter().map(field).collect();
    Node::object(fields, origin.clone())
}
