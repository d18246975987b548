//! Named objects whose fields another component defines and validates: rules, schemas, connectors.
//!
//! A document is replaced or deleted as a whole by a runtime change, where ordinary sections merge key by key.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::decoder::Decoder;
use crate::field::{Field, join, key};
use crate::json::json;
use crate::key::Declaration;
use crate::node::{Content, Form, Node};
use crate::secrets::{REDACTED, has_redacted, redacted};
use crate::{Change, Finding, Key, Origin};

/// Ends the declared path of every collection of documents.
const ID: &str = "<id>";

/// Bytes of a document's name. Full: the configuration is refused.
const NAME_BYTES_MAX: usize = 128;

/// One named object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    /// Its full key, such as `rule_engine.rules.hot`.
    pub path: String,
    /// Its fields.
    pub value: Value,
    /// Where it was defined.
    pub origin: Origin,
    /// Its fields as JSON text, without secrets.
    pub(crate) shown: String,
    /// The change that defines all of it, if [`crate::load_incremental`] may reuse it.
    pub(crate) source: Option<Change>,
}

/// Documents by name. Clones of a configuration share them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Documents(pub BTreeMap<String, Arc<Document>>);

/// Documents below `<type>.<name>`, by `type:name`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypedDocuments(pub BTreeMap<String, Arc<Document>>);

/// Documents in an order. A runtime change replaces the whole list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DocumentList(pub Vec<Document>);

/// Checks the name of a document, which appears in keys, URLs and metric labels.
///
/// # Errors
///
/// If the name is invalid; the message states the rules.
pub fn check_document_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "a name consists of 1 to {NAME_BYTES_MAX} letters, digits, `_` and `-`"
    ))
}

/// The declared collections of documents.
pub(crate) fn collections() -> Vec<Key> {
    let mut keys = crate::keys();
    keys.retain(|key| key.path.ends_with(ID));
    keys
}

/// Whether `path` names a whole document of one of the [`collections`].
pub(crate) fn is_document(path: &[String], collections: &[Key]) -> bool {
    let matches = |key: &Key| {
        let declared = key.path.split('.');
        let fits =
            |(declared, name): (&str, &String)| declared.starts_with('<') || declared == name;
        declared.clone().count() == path.len() && declared.zip(path).all(fits)
    };
    collections.iter().any(matches)
}

fn read_all(node: Option<Node>, decoder: &mut Decoder) -> BTreeMap<String, Arc<Document>> {
    let mut documents = BTreeMap::new();
    for (name, node) in decoder.fields(node) {
        if let Some(document) = decoder.at(&name, |decoder| read_one(&name, node, decoder)) {
            documents.insert(name, Arc::new(document));
        }
    }
    documents
}

fn read_one(name: &str, node: Node, decoder: &mut Decoder) -> Option<Document> {
    match &node.content {
        Content::Object(_) => {}
        // A later layer has deleted it.
        Content::Scalar(scalar) if scalar.form == Form::Null => return None,
        Content::Scalar(_) | Content::List(_) => {
            decoder.refuse(&node, "an object");
            return None;
        }
    }
    let (path, origin) = (decoder.path(), node.origin.clone());
    let value = json(node);
    let problem = check_document_name(name).err().or_else(|| {
        has_redacted(&value)
            .then(|| format!("`{REDACTED}` stands for a hidden secret; give the secret itself"))
    });
    if let Some(problem) = problem {
        let finding = Finding::new(&origin, format!("`{path}`: {problem}"));
        decoder.findings.push(finding);
        return None;
    }
    let shown = redacted(&value).to_string();
    decoder.accept_text(shown.clone(), &origin);
    Some(Document {
        path,
        value,
        origin,
        shown,
        source: None,
    })
}

/// The reference entry of a collection; `below` is the placeholder for its documents' names.
fn declare(declaration: &Declaration, path: &str, below: &str) -> Key {
    Key {
        path: format!("{}.{below}", join(path, declaration.name)),
        ..key(declaration, path, "an object".to_owned())
    }
}

impl Field for Documents {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(declare(declaration, path, ID));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        Self(decoder.at(declaration.name, |decoder| read_all(node, decoder)))
    }
}

impl Field for TypedDocuments {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(declare(declaration, path, &format!("<type>.{ID}")));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let mut documents = BTreeMap::new();
            for (kind, node) in decoder.fields(node) {
                let of_kind = decoder.at(&kind, |decoder| read_all(Some(node), decoder));
                let named = |(name, document)| (format!("{kind}:{name}"), document);
                documents.extend(of_kind.into_iter().map(named));
            }
            Self(documents)
        })
    }
}

impl Field for DocumentList {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(Key {
            path: format!("{}[]", join(path, declaration.name)),
            ..key(declaration, path, "an object".to_owned())
        });
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                decoder.accept_text("[]".to_owned(), &Origin::Default);
                return Self::default();
            };
            let Content::List(items) = node.content else {
                decoder.refuse(&node, "a list of objects");
                return Self::default();
            };
            if items.is_empty() {
                decoder.accept_text("[]".to_owned(), &node.origin);
            }
            // The component checks the name, which is a field here.
            let item = |(index, node)| decoder.at_item(index, |it| read_one("item", node, it));
            Self(items.into_iter().enumerate().filter_map(item).collect())
        })
    }
}
